"""Faults that move leaderships and replicas with the operator's commands while clients are active."""

import random
import subprocess
import sys
from dataclasses import dataclass
from typing import ClassVar, Self

from tests.chaos.faults.fault import Fault, FaultImpact
from tests.chaos.stage import ClusterMisbehaved, FaultContext, Victim

COMMAND_TIMEOUT_S = 60
IN_SYNC_TIMEOUT_S = 30.0


@dataclass
class Drain(Fault):
    """A fault that drains and undrains a node, up to three times in a row."""

    name: ClassVar[str] = "drain"
    victim: Victim
    times: int

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.uniform(0.0, 1.0), victim=Victim.draw(rng), times=rng.randint(1, 3))

    def begin(self, stage: FaultContext) -> FaultImpact:
        stage.wait_in_sync(IN_SYNC_TIMEOUT_S)
        self._node = stage.node_of(self.victim)
        for _ in range(self.times - 1):
            command(stage, "nodes", "drain", self._node)
            self.end(stage)
        command(stage, "nodes", "drain", self._node)
        stage.wait_for(f"no leadership at the drained node {self._node}", lambda: self._leads_nothing(stage), IN_SYNC_TIMEOUT_S)
        return FaultImpact((self._node,), f"{self.times} times")

    def end(self, stage: FaultContext) -> None:
        command(stage, "nodes", "undrain", self._node)

    def _leads_nothing(self, stage: FaultContext) -> bool:
        return all(place.leader != self._node for place in stage.places())


@dataclass
class Reassign(Fault):
    """A fault that moves a topic's replicas off a node and back. With `kill`, the node is killed as it begins to copy."""

    name: ClassVar[str] = "reassign"
    victim: Victim
    kill: bool

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.uniform(0.0, 2.0), victim=Victim.draw(rng), kill=rng.random() < 0.5)

    def begin(self, stage: FaultContext) -> FaultImpact:
        stage.wait_in_sync(IN_SYNC_TIMEOUT_S)
        self._node = stage.node_of(self.victim)
        topics = sorted({place.topic for place in stage.places() if not place.topic.startswith("_")})
        self._topic = topics[self.victim.number % len(topics)]
        self._move(stage, stage.others(self._node), "--wait")
        self._wait_for_replicas(stage, stage.others(self._node))
        return FaultImpact((self._node,), f"{self._topic}{', then killed' if self.kill else ''}")

    def end(self, stage: FaultContext) -> None:
        self._move(stage, stage.target.nodes)
        if self.kill:
            stage.target.kill(self._node)
            stage.target.start_node(self._node)
        self._wait_for_replicas(stage, stage.target.nodes)

    def _move(self, stage: FaultContext, nodes: tuple[int, ...], *options: str) -> None:
        command(stage, "topics", "reassign", self._topic, "--to", ",".join(map(str, nodes)), *options)

    def _wait_for_replicas(self, stage: FaultContext, nodes: tuple[int, ...]) -> None:
        def have_moved() -> bool:
            places = [place for place in stage.places() if place.topic == self._topic]
            return all(set(place.replicas) == set(place.in_sync) == set(nodes) for place in places)

        stage.wait_for(f"{self._topic} in sync on the nodes {nodes}", have_moved, IN_SYNC_TIMEOUT_S)


def command(stage: FaultContext, *words: object) -> None:
    quorumlog(stage.target.bootstrap, *words)


def quorumlog(bootstrap: str, *words: object, stdin: str = "") -> str:
    """Run a `quorumlog` command against the cluster, and return its output. Raises ClusterMisbehaved if it fails."""
    arguments = [*map(str, words), "--bootstrap-server", bootstrap, "--timeout", str(COMMAND_TIMEOUT_S)]
    program = [sys.executable, "-c", "from quorumlog.cli.main import main; main()"]
    try:
        done = subprocess.run(
            [*program, *arguments], input=stdin, capture_output=True, text=True, timeout=2 * COMMAND_TIMEOUT_S, check=False
        )
    except subprocess.TimeoutExpired:
        raise ClusterMisbehaved(f"quorumlog {' '.join(arguments)} did not end") from None
    if done.returncode:
        raise ClusterMisbehaved(
            f"quorumlog {' '.join(arguments)} ended with status {done.returncode}: {done.stdout}{done.stderr.strip()}"
        )
    return done.stdout
