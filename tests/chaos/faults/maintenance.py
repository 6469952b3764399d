"""Leaderships and replicas that an operator moves with the commands, while clients use them."""

import random
import subprocess
import sys
from dataclasses import dataclass
from typing import ClassVar, Self

from tests.chaos.faults.fault import Fault, Struck
from tests.chaos.stage import Disorder, FaultContext, Victim

COMMAND_TIMEOUT_S = 60
IN_SYNC_TIMEOUT_S = 30.0


@dataclass
class Drain(Fault):
    """A node is drained and undrained, up to three times in a row."""

    name: ClassVar[str] = "drain"
    victim: Victim
    times: int

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.uniform(0.0, 1.0), victim=Victim.draw(rng), times=rng.randint(1, 3))

    def begin(self, stage: FaultContext) -> Struck:
        stage.wait_in_sync(IN_SYNC_TIMEOUT_S)
        self._node = stage.node_of(self.victim)
        for _ in range(self.times - 1):
            command(stage, "nodes", "drain", self._node)
            self.end(stage)
        command(stage, "nodes", "drain", self._node)
        stage.wait_for(f"no leadership at the drained node {self._node}", lambda: self._leads_nothing(stage), IN_SYNC_TIMEOUT_S)
        return Struck((self._node,), f"{self.times} times")

    def end(self, stage: FaultContext) -> None:
        command(stage, "nodes", "undrain", self._node)

    def _leads_nothing(self, stage: FaultContext) -> bool:
        return all(place.leader != self._node for place in stage.places())


@dataclass
class Reassign(Fault):
    """A node loses its replicas of one topic, and copies them again. With `kill`, it is killed when the copy has begun."""

    name: ClassVar[str] = "reassign"
    victim: Victim
    kill: bool

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.uniform(0.0, 2.0), victim=Victim.draw(rng), kill=rng.random() < 0.5)

    def begin(self, stage: FaultContext) -> Struck:
        stage.wait_in_sync(IN_SYNC_TIMEOUT_S)
        self._node = stage.node_of(self.victim)
        topics = sorted({place.topic for place in stage.places() if not place.topic.startswith("_")})
        self._topic = topics[self.victim.number % len(topics)]
        self._move(stage, stage.others(self._node), "--wait")
        self._wait_for_replicas(stage, stage.others(self._node))
        return Struck((self._node,), f"{self._topic}{', then killed' if self.kill else ''}")

    def end(self, stage: FaultContext) -> None:
        self._move(stage, stage.target.nodes)
        if self.kill:
            stage.target.kill(self._node)
            stage.target.start_node(self._node)
        self._wait_for_replicas(stage, stage.target.nodes)

    def _move(self, stage: FaultContext, nodes: tuple[int, ...], *options: str) -> None:
        command(stage, "topics", "move", self._topic, "--to", ",".join(map(str, nodes)), *options)

    def _wait_for_replicas(self, stage: FaultContext, nodes: tuple[int, ...]) -> None:
        def have_moved() -> bool:
            places = [place for place in stage.places() if place.topic == self._topic]
            return all(set(place.replicas) == set(place.in_sync) == set(nodes) for place in places)

        stage.wait_for(f"{self._topic} in sync on the nodes {nodes}", have_moved, IN_SYNC_TIMEOUT_S)


def command(stage: FaultContext, *words: object) -> None:
    quorumlog(stage.target.bootstrap, *words)


def quorumlog(bootstrap: str, *words: object, stdin: str = "") -> str:
    """Run the command, and return its output. Raises Disorder unless it succeeds."""
    arguments = [*map(str, words), "--bootstrap-server", bootstrap, "--timeout", str(COMMAND_TIMEOUT_S)]
    program = [sys.executable, "-c", "from quorumlog.cli.main import main; main()"]
    try:
        done = subprocess.run(
            [*program, *arguments], input=stdin, capture_output=True, text=True, timeout=2 * COMMAND_TIMEOUT_S, check=False
        )
    except subprocess.TimeoutExpired:
        raise Disorder(f"quorumlog {' '.join(arguments)} did not end") from None
    if done.returncode:
        raise Disorder(f"quorumlog {' '.join(arguments)} ended with status {done.returncode}: {done.stdout}{done.stderr.strip()}")
    return done.stdout
