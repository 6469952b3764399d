"""An in-process Raft cluster in virtual time, whose links, disks and crashes a test controls."""

import json
import random
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from quorumlog.raft.config import QuorumConfig
from quorumlog.raft.identity import format_quorum
from quorumlog.raft.journal import RaftJournal
from quorumlog.raft.ports import ChangeOutcome, ProposeOutcome, VoterChange
from quorumlog.raft.pysyncobj_core import AT_ONCE, Core
from quorumlog.raft.quorum import Quorum
from quorumlog.raft.voter_configuration import VoterConfiguration
from tests.fakes.clock import SimClock
from tests.fakes.disk import SimDisk
from tests.fakes.store import SimStore

START_S = 1000.0
FRAMES_ON_ONE_LINK_MAX = 20_000


class MessageStormError(Exception):
    """Raised when one link has queued far more frames than a correct Raft exchange needs."""


class ListMachine:
    """A Raft state machine that appends each command to a list, and passes it to the `observe` callback."""

    def __init__(self, observe: Callable[[int, str], None] = lambda index, item: None) -> None:
        self.items: list[str] = []
        self._observe = observe

    def apply(self, index: int, term: int, command: bytes) -> None:
        self._observe(index, command.decode())
        self.items.append(command.decode())

    def dump(self) -> Iterator[bytes]:
        return (bytes([byte]) for byte in json.dumps(self.items).encode())

    def restore(self, index: int, data: bytes) -> None:
        self.items = json.loads(data)


class EventListener:
    """A quorum listener that records the events that it receives."""

    def __init__(self) -> None:
        self.events: list[tuple[Any, ...]] = []

    def on_active(self, term: int) -> None:
        self.events.append(("active", term))

    def on_inactive(self) -> None:
        self.events.append(("inactive",))

    def on_voters(self, voters: tuple[int, ...], addresses: Mapping[int, str]) -> None:
        self.events.append(("voters", voters, *sorted(addresses.items())))

    def on_voters_committed(self, index: int, time_ms: int, before: VoterConfiguration | None, after: VoterConfiguration) -> None:
        pass

    def on_leader(self, leader: int | None, term: int) -> None:
        self.events.append(("leader", leader, term))


class Links:
    """The simulated links between Raft nodes: one FIFO queue of frames per direction, and the set of failed links."""

    def __init__(self) -> None:
        self.queues: dict[tuple[int, int], deque[bytes]] = defaultdict(deque)
        self.down: set[frozenset[int]] = set()

    def carry(self, source: int, destination: int, frame: bytes) -> bool:
        if frozenset((source, destination)) in self.down:
            return False
        queue = self.queues[source, destination]
        if len(queue) >= FRAMES_ON_ONE_LINK_MAX:
            raise MessageStormError(f"{len(queue)} frames from {source} to {destination}")
        queue.append(frame)
        return True

    def clear(self, a: int, b: int) -> None:
        self.queues[a, b].clear()
        self.queues[b, a].clear()


class RaftCluster:
    """A simulated Raft cluster of voters and learners, whose ticks and message deliveries a test drives.

    `nodes` holds the running members. A started member is linked to all others.
    """

    def __init__(
        self,
        size: int = 3,
        *,
        learners: int = 0,
        seed: int = 1,
        strangers: bool = False,
        **settings: Any,
    ) -> None:
        """Format the storage of all voters and learners, without starting them.

        With `strangers`, the voters are formatted separately and do not yet know each other's storage ids.
        """
        self.voters = tuple(range(1, size + 1))  # at the beginning
        self.members = tuple(range(1, size + learners + 1))
        self.formatted_for: dict[int, tuple[int, ...]] = {}
        self.clock = SimClock(start_s=START_S)
        self.links = Links()
        self.nodes: dict[int, Quorum] = {}
        self.machines: dict[int, ListMachine] = {}
        self.listeners: dict[int, EventListener] = {}
        self.stores = {voter: self.make_store(random.Random(f"{seed} store {voter}")) for voter in self.members}
        self.disks = {voter: self.make_disk(random.Random(f"{seed} disk {voter}")) for voter in self.members}
        self.make_machine: Callable[[int], ListMachine] = lambda voter: ListMachine()
        self._seed, self._starts, self._replacements = seed, 0, 0
        self._settings = settings
        storages = None if strangers else {voter: f"s{voter}" for voter in self.voters}
        for voter in self.members:
            self.format(voter, f"s{voter}", storages=storages)

    def make_store(self, rng: random.Random) -> SimStore:
        return SimStore(rng)

    def make_disk(self, rng: random.Random) -> SimDisk:
        return SimDisk(rng)

    def format(self, voter: int, storage_id: str, **options: Any) -> None:
        self.formatted_for[voter] = options.setdefault("voters", self.voters)
        format_quorum(self.stores[voter], cluster_id="c", node_id=voter, storage_id=storage_id, **options)

    def replace_disk(self, voter: int, storage_id: str, **options: Any) -> None:
        """Replace the disk of a stopped voter with an empty, freshly formatted one."""
        self._replacements += 1
        rng = random.Random(f"{self._seed} replacement {self._replacements}")
        self.stores[voter], self.disks[voter] = self.make_store(rng), self.make_disk(rng)
        self.format(voter, storage_id, **options)

    def start_all(self) -> RaftCluster:
        for voter in self.members:
            self.start(voter)
        return self

    def start(self, voter: int) -> Quorum:
        self._starts += 1
        self.stores[voter].reopen()
        self.machines[voter], self.listeners[voter] = self.make_machine(voter), EventListener()
        node = Quorum(
            QuorumConfig(node_id=voter, voters=self.formatted_for[voter], **self._settings),
            store=self.stores[voter],
            disk=self.disks[voter],
            machine=self.machines[voter],
            listener=self.listeners[voter],
            send=lambda peer, frame: peer in self.nodes and self.links.carry(voter, peer, frame),
            clock=self.clock,
            rng=random.Random(f"{self._seed} node {voter} {self._starts}"),
        )
        self.nodes[voter] = node
        for other in self.running():
            if other != voter and frozenset((voter, other)) not in self.links.down:
                self._connect(voter, other)
        return node

    def _connect(self, a: int, b: int) -> None:
        self.nodes[a].on_peer_connected(b)
        self.nodes[b].on_peer_connected(a)

    def running(self) -> list[int]:
        return sorted(self.nodes)

    def kill(self, voter: int, *, power: bool = False, process_gone: bool = False) -> None:
        """Kill a voter's process; with `power`, simulate a power cut that can lose its unsynced writes."""
        self.nodes.pop(voter)
        self.crash_storage(voter, power=power)
        for other in self.running():
            self.links.clear(voter, other)
            self.nodes[other].on_peer_disconnected(voter, process_gone=process_gone)

    def crash_storage(self, voter: int, *, power: bool) -> None:
        self.stores[voter].crash(power=power)
        self.disks[voter].crash(power=power)

    def cut(self, a: int, b: int) -> None:
        self.links.down.add(frozenset((a, b)))
        self.links.clear(a, b)
        for own, peer in ((a, b), (b, a)):
            if own in self.nodes:
                self.nodes[own].on_peer_disconnected(peer, process_gone=False)

    def join(self, a: int, b: int) -> None:
        self.links.down.discard(frozenset((a, b)))
        if a in self.nodes and b in self.nodes:
            self._connect(a, b)

    def isolate(self, voter: int) -> None:
        for other in self.members:
            if other != voter:
                self.cut(voter, other)

    def deliver(self, source: int, destination: int, count: int = 1 << 30) -> None:
        queue = self.links.queues[source, destination]
        while count > 0 and queue and destination in self.nodes:
            self.nodes[destination].on_message(source, queue.popleft())
            count -= 1

    def deliver_all(self) -> None:
        for source, destination in sorted(self.links.queues):
            self.deliver(source, destination)

    def tick(self, *voters: int, seconds: float = 0.11) -> None:
        self.clock.advance(seconds)
        for voter in voters or self.running():
            self.nodes[voter].tick()

    def settle(self, rounds: int = 12, *voters: int) -> None:
        """Tick the given voters, or all running nodes, and deliver all messages, for `rounds` rounds."""
        for _ in range(rounds):
            self.tick(*voters)
            self.deliver_all()

    def run(self, seconds: float, step_s: float = 0.02) -> None:
        for _ in range(round(seconds / step_s)):
            self.tick(seconds=step_s)
            self.deliver_all()

    def elect(self, candidate: int, among: Iterable[int], after_s: float = 1.2) -> bool:
        """Start an election at `candidate` after `after_s` seconds, and return whether the candidate wins.

        Only messages between the candidate and the voters in `among` are delivered.
        """
        self.clock.advance(after_s)
        core_of(self.nodes[candidate]).schedule_election(AT_ONCE)
        for _ in range(4):
            self.nodes[candidate].tick()
            for voter in among:
                self.deliver(candidate, voter)
            for voter in among:
                self.deliver(voter, candidate)
            if self.leads(candidate):
                return True
        return False

    def leads(self, voter: int) -> bool:
        return core_of(self.nodes[voter]).is_leader

    def leaders(self) -> list[int]:
        return [voter for voter in self.running() if self.leads(voter)]

    def propose(self, voter: int, item: str, **arguments: Any) -> list[ProposeOutcome]:
        """Propose a command at a voter, and return a list that receives the outcome once it is known."""
        outcomes: list[ProposeOutcome] = []
        self.nodes[voter].propose(item.encode(), lambda outcome, index: outcomes.append(outcome), **arguments)
        return outcomes

    def change(self, voter: int, change: VoterChange, *, timeout_s: float = 5.0) -> list[tuple[ChangeOutcome, str]]:
        """Request a voter change at a node, and return a list that receives the outcome and its reason."""
        outcomes: list[tuple[ChangeOutcome, str]] = []
        self.nodes[voter].change_voters(change, lambda *outcome: outcomes.append(outcome), timeout_s=timeout_s)
        return outcomes

    def items(self, voter: int) -> list[str]:
        return self.machines[voter].items

    def log_of(self, voter: int) -> list[tuple[int, int]]:
        """Return the index and term of each entry in the voter's Raft log."""
        return [(entry.index, entry.term) for entry in journal_of(self.nodes[voter])[:]]


def core_of(quorum: Quorum) -> Core:
    return quorum._engine.core


def journal_of(quorum: Quorum) -> RaftJournal:
    return quorum._engine._journal


def led_by_one(size: int = 3, **settings: Any) -> RaftCluster:
    cluster = RaftCluster(size, **settings).start_all()
    assert cluster.elect(1, among=range(2, size + 1))
    cluster.settle()
    return cluster
