"""Kills cluster nodes, selected by their current role, and engine instances, in a seeded random order."""

import random
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

from tests.clients.peers import Peer
from tests.cluster.raw import RawConnection
from tests.streams.engines import Instance
from tests.support.waiting import wait_until

VICTIMS = ("coordinator", "engine", "controller", "node")
DEAD_S = (0.5, 3.0)
PAUSE_S = (1.0, 4.0)
IN_SYNC_TIMEOUT_S = 90.0


def shuffled_cycle(chance: random.Random, among: Sequence[str] = VICTIMS) -> Iterator[str]:
    """Yield the items of `among` endlessly in random order, each once before any repeats."""
    while True:
        kinds = list(among)
        chance.shuffle(kinds)
        yield from kinds


@dataclass(slots=True)
class Killer:
    """Kills and restarts nodes and engine processes one at a time, waiting for recovery after each.

    `prefixes` begin the transactional ids whose coordinators are killed; `instances` are the processes beside the nodes.
    """

    peer: Peer
    prefixes: Sequence[str]
    instances: Sequence[Instance]
    chance: random.Random
    most: int
    say: Callable[[str], None]
    strikes: list[str] = field(default_factory=list)
    error: BaseException | None = None
    ended: threading.Event = field(default_factory=threading.Event)
    kinds: Sequence[str] = VICTIMS
    group: str = ""  # its coordinator is the victim of the kind "group"
    _thread: threading.Thread | None = None
    _drawn: Iterator[str] | None = None

    def start(self) -> None:
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def join(self) -> None:
        """Wait until the killer thread has ended, and so has restarted its last victim."""
        if self._thread is not None:
            self._thread.join()

    def wrong(self) -> list[str]:
        return [] if self.error is None else [f"faults: {self.error!r}"]

    def _run(self) -> None:
        try:
            while len(self.strikes) < self.most and not self.ended.wait(self.chance.uniform(*PAUSE_S)):
                self.strike_next()
        except BaseException as error:
            self.error = error

    def strike_next(self) -> None:
        """Kill the next random victim, and wait until it has recovered."""
        self._drawn = self._drawn or shuffled_cycle(self.chance, self.kinds)
        self.strike(next(self._drawn))

    def strike(self, kind: str) -> None:
        """Kill a process of this kind, which is one of `kinds`, and wait until it is back."""
        if kind == "engine":
            instance = self.chance.choice(self.instances)
            self.strike_other(instance.name, instance.kill_for)
        else:
            self._kill_node(*self._node(kind), self.chance.uniform(*DEAD_S))

    def strike_other(self, name: str, kill_for: Callable[[float], None]) -> None:
        """Kill a process that is not a cluster node, by calling `kill_for` with a random downtime in seconds."""
        dead_s = self.chance.uniform(*DEAD_S)
        self._record_kill(f"kill -9 {name}, for {dead_s:.1f} s")
        kill_for(dead_s)

    def _kill_node(self, node_id: int, why: str, dead_s: float) -> None:
        self._record_kill(f"kill -9 node {node_id} ({why}), for {dead_s:.1f} s")
        self.peer.kill(node_id)
        time.sleep(dead_s)
        self.peer.start(node_id)
        wait_until(self._in_sync, f"everything is in sync after node {node_id} came back", timeout_s=IN_SYNC_TIMEOUT_S)

    def _record_kill(self, text: str) -> None:
        self.strikes.append(text)
        self.say(text)

    def _node(self, kind: str) -> tuple[int, str]:
        if kind == "controller":
            return controller(self.addresses[1]), "the active controller"
        if kind == "group":
            with RawConnection(self.addresses[1]) as node:
                return node.ask("find_coordinator", 0, key=self.group).node_id, f"coordinator of group {self.group}"
        if kind == "coordinator" and (node_by_id := coordinators(self.addresses, self.prefixes)):
            name = self.chance.choice(sorted(node_by_id))
            return node_by_id[name], f"coordinator of transactions of {name}"
        return self.chance.choice(sorted(self.addresses)), "any"

    @property
    def addresses(self) -> dict[int, str]:
        return dict(enumerate(self.peer.bootstrap_servers.split(","), 1))

    def _in_sync(self) -> bool:
        topics = self.peer.admin.list_topics(timeout=30).topics.values()
        return all(len(place.isrs) == 3 for topic in topics for place in topic.partitions.values())


def coordinators(addresses: dict[int, str], prefixes: Sequence[str]) -> dict[str, int]:
    """Return the coordinator node of each transactional id that starts with one of `prefixes`."""
    node_by_id: dict[str, int] = {}
    for node_id, address in sorted(addresses.items()):
        with RawConnection(address) as node:
            states = node.ask("list_transactions", 0, state_filters=[], producer_id_filters=[]).transaction_states
        names = [state.transactional_id for state in states]
        node_by_id |= {name: node_id for name in names if name.startswith(tuple(prefixes))}
    return node_by_id


def controller(address: str) -> int:
    requested = [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]
    with RawConnection(address) as node:
        (topic,) = node.ask("describe_quorum", 0, topics=requested).topics
        return int(topic.partitions[0].leader_id)
