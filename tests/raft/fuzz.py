"""A Raft fuzzer that mixes crashes, link failures, duplicate frames, snapshots, leadership transfers and reads.

Run it with `python -m tests.raft.fuzz --seeds 0..100 --nodes 3`; `--help` lists the options. `--learners 2` adds two nodes, and
makes the fuzzer add and remove voters.

The seed determines a run. At its end, all faults are removed, and all nodes must agree and have every acknowledged command. With
a guard off (`--off g4,g6`, see unguarded.py), some seeds must fail, which shows that the checks work.
"""

import argparse
import logging
import random
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from quorumlog.host.ports import WriteBatch
from quorumlog.raft.errors import Fatal
from quorumlog.raft.journal import RaftJournal
from quorumlog.raft.ports import AddVoter, ChangeOutcome, ProposeOutcome, RemoveVoter
from quorumlog.raft.voter_configuration import VoterConfiguration
from tests.fakes.disk import SimDisk
from tests.fakes.store import SimStore
from tests.raft.cluster import EventListener, ListMachine, MessageStormError, RaftCluster, core_of, journal_of
from tests.raft.unguarded import unguarded

COMMAND_BYTES_MAX = 60
CRASH_POINT_CHANCE = 0.01
REPLACE_CHANCE = 0.01
CHANGE_CHANCE = 0.02
CHANGE_TIMEOUT_S = 3.0
VOTERS_THAT_CAN_LOSE_A_DISK = 3


class Violation(AssertionError):
    """Raised when a fuzz run violates a safety or liveness invariant of Raft."""


class CrashPoint(BaseException):
    """Raised to simulate that the process crashes at a durable write."""


@dataclass(slots=True)
class CrashPoints:
    """An injector of random crashes just before and after writes to the disk or the store."""

    rng: random.Random
    armed: bool = False

    def maybe_crash(self) -> None:
        if self.armed and self.rng.random() < CRASH_POINT_CHANCE:
            raise CrashPoint


class CrashingStore(SimStore):
    def __init__(self, rng: random.Random, points: CrashPoints) -> None:
        super().__init__(rng)
        self._points = points

    def write(self, batch: WriteBatch) -> None:
        self._points.maybe_crash()
        super().write(batch)
        self._points.maybe_crash()

    def sync(self) -> None:
        super().sync()
        self._points.maybe_crash()


class CrashingDisk(SimDisk):
    def __init__(self, rng: random.Random, points: CrashPoints) -> None:
        super().__init__(rng)
        self._points = points

    def write_atomic(self, path: str, data: bytes) -> None:
        self._points.maybe_crash()
        super().write_atomic(path, data)
        self._points.maybe_crash()


class CountingMachine(ListMachine):
    """A state machine that counts its snapshots and restores, to show that a fuzz run has exercised them."""

    def __init__(self, observe: Callable[[int, str], None], stats: Counter[str]) -> None:
        super().__init__(observe)
        self._stats = stats

    def dump(self) -> Iterator[bytes]:
        self._stats["snapshots"] += 1
        return super().dump()

    def restore(self, index: int, data: bytes) -> None:
        self._stats["restored" if self.items else "restored at start"] += 1
        super().restore(index, data)


class FuzzCluster(RaftCluster):
    def __init__(self, points: CrashPoints, size: int, **arguments: Any) -> None:
        self._points = points
        super().__init__(size, **arguments)

    def make_store(self, rng: random.Random) -> SimStore:
        return CrashingStore(rng, self._points)

    def make_disk(self, rng: random.Random) -> SimDisk:
        return CrashingDisk(rng, self._points)


class RaftInvariantChecker:
    """A checker that records applied commands, acknowledgments and leaders, and raises Violation on a conflict."""

    def __init__(self) -> None:
        self.applied: dict[int, str] = {}
        self.acknowledged: list[str] = []
        self.highest_acknowledged = 0
        self.leaders: dict[int, int] = {}
        self._admitted: tuple[int, VoterConfiguration | None] = (0, None)
        self._changes: dict[int, VoterConfiguration | None] = {}

    def on_commit_index(self, journal: RaftJournal, index: int) -> None:
        if index > self._admitted[0]:
            self._admitted = (index, journal.admitted_at(index))

    def are_all_disks_admitted(self, disks: dict[int, str]) -> bool:
        """Return whether the committed configuration admits every voter with its current disk."""
        admitted = self._admitted[1]
        return admitted is not None and dict(admitted.voters) == {voter: disks[voter] for voter in admitted.voter_ids or disks}

    @property
    def voters(self) -> tuple[int, ...]:
        """The voter ids of the latest committed configuration, or an empty tuple for the initial voters."""
        return () if self._admitted[1] is None else self._admitted[1].voter_ids

    def on_changed(self, journal: RaftJournal) -> None:
        """Record a voter change that the leader has reported as committed."""
        self._changes[journal.admitted_index] = journal.admitted

    def check_changes(self, journal: RaftJournal) -> None:
        """Check that the journal still has each committed voter change that a snapshot has not replaced."""
        for index, admitted in self._changes.items():
            if index >= journal.first.index and journal.admitted_at(index) != admitted:
                raise Violation(f"a change of the voters at {index} was confirmed and is lost: {admitted}")

    def on_applied(self, index: int, item: str) -> None:
        held = self.applied.setdefault(index, item)
        if held != item:
            raise Violation(f"state machine divergence at {index}: {held} and {item}")

    def on_acknowledged(self, item: str, index: int) -> None:
        self.acknowledged.append(item)
        self.highest_acknowledged = max(self.highest_acknowledged, index)

    def on_leader(self, voter: int, term: int) -> None:
        held = self.leaders.setdefault(term, voter)
        if held != voter:
            raise Violation(f"two leaders in term {term}: {held} and {voter}")

    def on_active(self, listener: EventListener) -> None:
        count = sum(1 if event[0] == "active" else -1 for event in listener.events if event[0] in ("active", "inactive"))
        if count not in (0, 1):
            raise Violation(f"on_active and on_inactive do not alternate: {listener.events}")


class RaftFuzzRun:
    """One fuzz run, which drives a Raft cluster through the random steps that a seed determines."""

    def __init__(self, seed: int, *, nodes: int, learners: int, duplicate: bool, crash_points: bool, replace_disks: bool) -> None:
        self.rng = random.Random(seed)
        self.judge = RaftInvariantChecker()
        self.points = CrashPoints(random.Random(f"{seed} points"))
        self.stats: Counter[str] = Counter()
        self._duplicate, self._crash_points = duplicate, crash_points
        self._replacing = random.Random(f"{seed} replaced disks") if replace_disks else None
        self._changing = random.Random(f"{seed} voters") if learners else None
        self.cluster = FuzzCluster(
            self.points,
            nodes,
            learners=learners,
            seed=seed,
            strangers=self._replacing is not None and self._replacing.random() < 0.5,
            command_bytes_max=COMMAND_BYTES_MAX,
            append_batch_bytes=100,
            snapshot_every_entries=10**9,
            snapshot_chunk_bytes=100,
            snapshot_chunks_in_flight=2,
            trailing_entries=self.rng.choice([0, 0, 3, 30]),
        )
        self.cluster.make_machine = lambda voter: CountingMachine(self.judge.on_applied, self.stats)
        self.pairs = [(a, b) for a in self.cluster.members for b in self.cluster.members if a < b]
        self._proposed = 0
        self._disks = {voter: f"s{voter}" for voter in self.cluster.members}

    def execute(self, steps: int) -> Counter[str]:
        self.cluster.start_all()
        chaos, load = self.rng.choice([0.3, 0.6, 1.0]), self.rng.choice([0.05, 0.2, 0.5])
        self.points.armed = self._crash_points
        for _ in range(steps):
            self._step(chaos, load)
        self.points.armed = False
        self._heal()
        self._check_end()
        self.stats["acknowledged"], self.stats["terms"] = len(self.judge.acknowledged), max(self.judge.leaders, default=0)
        return self.stats

    def _step(self, chaos: float, load: float) -> None:
        cluster, rng = self.cluster, self.rng
        cluster.clock.advance(rng.choice([0.005, 0.02, 0.06]))
        for voter in cluster.running():
            if rng.random() < 0.7:
                self._on(voter, lambda voter=voter: cluster.nodes[voter].tick())  # type: ignore[misc]
        for source, destination in sorted(cluster.links.queues):
            if cluster.links.queues[source, destination] and rng.random() < 0.55:
                self._duplicate_or_reorder(source, destination)
                count = rng.choice([1, 1, 2, 5])
                self._on(destination, lambda s=source, d=destination, n=count: cluster.deliver(s, d, n))  # type: ignore[misc]
        if rng.random() < load:
            self._propose_or_read()
        self._inject_fault(rng.random() / chaos)
        if self._replacing is not None and self._replacing.random() < REPLACE_CHANCE:
            self._replace_disk(self._replacing.choice(cluster.members))
        if self._changing is not None and self._changing.random() < CHANGE_CHANCE:
            self._change_voters(self._changing)

    def _replace_disk(self, voter: int) -> None:
        """Replace the voter's disk with an empty one, unless that is unsafe or another new disk is not yet admitted."""
        if not self.judge.are_all_disks_admitted(self._disks) or not self._can_lose_a_disk(voter):
            return
        if voter in self.cluster.nodes:
            self._kill(voter)
        self.stats["replaced disks"] += 1
        self._disks[voter] = f"s{voter}-{self.stats['replaced disks']}"
        armed, self.points.armed = self.points.armed, False
        self.cluster.replace_disk(voter, self._disks[voter], voters=self.judge.voters or self.cluster.voters)
        self.points.armed = armed

    def _can_lose_a_disk(self, voter: int) -> bool:
        """Return whether the quorum can survive the loss of this voter's disk.

        That needs three voters, and no pending change that would leave two.
        """
        if self._changing is None:
            return True
        journals = [journal_of(node) for node in self.cluster.nodes.values()]
        voter_ids = {journal.admitted.voter_ids or self.cluster.voters for journal in journals if journal.admitted is not None}
        is_settled = len(journals) == len(self.cluster.members) and len(voter_ids) == 1
        return is_settled and all(voter in held and len(held) >= VOTERS_THAT_CAN_LOSE_A_DISK for held in voter_ids)

    def _change_voters(self, rng: random.Random) -> None:
        """Request that a leader add or remove a random voter; the leader may refuse or delay the change."""
        leaders, node = self.cluster.leaders(), rng.choice(self.cluster.members)
        if not leaders:
            return
        leader = rng.choice(leaders)
        quorum = self.cluster.nodes[leader]

        def done(outcome: ChangeOutcome, reason: str) -> None:
            self.stats[f"voters: {outcome.value}"] += 1
            if outcome is ChangeOutcome.COMMITTED:
                self.judge.on_changed(journal_of(quorum))

        change = RemoveVoter(node) if node in quorum.status().voters else AddVoter(node)
        self._on(leader, lambda: quorum.change_voters(change, done, timeout_s=CHANGE_TIMEOUT_S))

    def _on(self, voter: int, action: Callable[[], None]) -> None:
        if voter not in self.cluster.nodes:
            return
        try:
            action()
        except CrashPoint:
            self.stats["crash points"] += 1
            self._kill(voter)
            return
        node = self.cluster.nodes[voter]
        self.judge.on_commit_index(journal_of(node), core_of(node).commit_index)
        if self.cluster.leads(voter):
            self.judge.on_leader(voter, self.cluster.nodes[voter].status().term)
        self.judge.on_active(self.cluster.listeners[voter])

    def _duplicate_or_reorder(self, source: int, destination: int) -> None:
        """Occasionally duplicate or reorder a frame on a link, which gRPC never does but Raft must tolerate."""
        queue = self.cluster.links.queues[source, destination]
        if self._duplicate and self.rng.random() < 0.05:
            queue.append(queue[0])
        if self._duplicate and len(queue) > 1 and self.rng.random() < 0.05:
            place = self.rng.randrange(len(queue))
            frame = queue[place]
            del queue[place]
            queue.append(frame)

    def _propose_or_read(self) -> None:
        leaders = self.cluster.leaders()
        if not leaders:
            return
        voter = self.rng.choice(leaders)
        if self.rng.random() < 0.2:
            self._on(voter, lambda: self._read(voter))
            return
        item = f"v{self._proposed}" + "." * self.rng.choice([0, 10, 40])
        self._proposed += 1

        def done(outcome: ProposeOutcome, index: int) -> None:
            if outcome is ProposeOutcome.COMMITTED:
                self.judge.on_acknowledged(item, index)

        self._on(voter, lambda: self.cluster.nodes[voter].propose(item.encode(), done))

    def _read(self, voter: int) -> None:
        seen_by_someone = self.judge.highest_acknowledged
        node = self.cluster.nodes[voter]

        def done(fresh: bool) -> None:
            self.stats["reads"] += fresh
            if fresh and node.status().applied_index < seen_by_someone:
                raise Violation(f"stale read on {voter}: applied {node.status().applied_index} of {seen_by_someone}")

        node.read_barrier(done)

    def _kill(self, voter: int) -> None:
        self.cluster.kill(voter, power=self.rng.random() < 0.5, process_gone=self.rng.random() < 0.5)
        self.stats["crashes"] += 1

    def _start(self, voter: int) -> None:
        try:
            self.cluster.start(voter)
        except CrashPoint:
            self.stats["crashes at start"] += 1
            self.cluster.crash_storage(voter, power=self.rng.random() < 0.5)

    def _inject_fault(self, fate: float) -> None:
        cluster, rng = self.cluster, self.rng
        running = cluster.running()
        down = [voter for voter in cluster.members if voter not in cluster.nodes]
        pair = rng.choice(self.pairs)
        is_cut = frozenset(pair) in cluster.links.down
        if fate < 0.010 and running:
            self._kill(rng.choice(running))
        elif 0.010 <= fate < 0.030 and down:
            self._start(rng.choice(down))
        elif 0.030 <= fate < 0.055 and not is_cut:
            cluster.cut(*pair)
        elif 0.055 <= fate < 0.090 and cluster.links.down:
            cluster.join(*rng.choice(sorted(sorted(cut) for cut in cluster.links.down)))
        elif 0.090 <= fate < 0.100 and not is_cut:
            cluster.cut(*pair)  # a reset: what was under way is lost, the connection is back at once
            cluster.join(*pair)
        elif 0.100 <= fate < 0.115 and running:
            cluster.nodes[rng.choice(running)].snapshot_soon()
        elif 0.115 <= fate < 0.118 and running:
            self._on(voter := rng.choice(running), cluster.nodes[voter].transfer_leadership)

    def _heal(self) -> None:
        for cut in sorted(sorted(cut) for cut in self.cluster.links.down):
            self.cluster.join(*cut)
        for voter in self.cluster.members:
            if voter not in self.cluster.nodes:
                self._start(voter)
        self._run_without_faults(30.0)

    def _run_without_faults(self, seconds: float) -> None:
        for _ in range(int(seconds / 0.05)):
            self.cluster.clock.advance(0.05)
            for voter in self.cluster.members:
                self._on(voter, self.cluster.nodes[voter].tick)
            for source, destination in sorted(self.cluster.links.queues):
                self._on(destination, lambda s=source, d=destination: self.cluster.deliver(s, d, 50))  # type: ignore[misc]

    def _check_end(self) -> None:
        leaders = self.cluster.leaders()
        if not leaders:
            raise Violation("no leader 30 s after everything was healed")
        outcomes = self.cluster.propose(leaders[0], "final")
        self._run_without_faults(5.0)
        for voter in self.cluster.members:
            self._check_items(voter)
            self.judge.check_changes(journal_of(self.cluster.nodes[voter]))
        if outcomes != [ProposeOutcome.COMMITTED]:
            raise Violation(f"not writable after healing: {outcomes}")

    def _check_items(self, voter: int) -> None:
        items = self.cluster.items(voter)
        held = set(items)
        lost = [item for item in self.judge.acknowledged if item not in held]
        if lost:
            raise Violation(f"lost: node {voter} lacks {len(lost)} of {len(self.judge.acknowledged)}, e.g. {lost[:2]}")
        if len(held) != len(items):
            raise Violation(f"applied twice on node {voter}")
        if items != self.cluster.items(self.cluster.members[0]):
            raise Violation(f"nodes differ after healing: {voter} and {self.cluster.members[0]}")
        if core_of(self.cluster.nodes[voter]).applied_index < self.judge.highest_acknowledged:
            raise Violation(f"node {voter} did not catch up")


def run_seed(
    seed: int,
    *,
    nodes: int = 3,
    learners: int = 0,
    off: tuple[str, ...] = (),
    duplicate: bool = False,
    crash_points: bool = False,
    replace_disks: bool = False,
    steps: int = 1500,
) -> Counter[str]:
    """Run the Raft fuzzer with one seed and return its statistics, or raise Violation."""
    try:
        with unguarded(*off):
            run = RaftFuzzRun(
                seed,
                nodes=nodes,
                learners=learners,
                duplicate=duplicate,
                crash_points=crash_points,
                replace_disks=replace_disks,
            )
            return run.execute(steps)
    except Violation:
        raise
    except (Fatal, MessageStormError, AssertionError) as error:
        raise Violation(f"{type(error).__name__}: {error}") from error


def main() -> int:
    arguments = _parse_arguments()
    first, _, last = arguments.seeds.partition("..")
    off = tuple(guard for guard in arguments.off.split(",") if guard)
    options = {
        name: getattr(arguments, name) for name in ("nodes", "learners", "duplicate", "crash_points", "replace_disks", "steps")
    } | {"off": off}
    failures: dict[int, str] = {}
    totals: Counter[str] = Counter()
    seeds = range(int(first), int(last or int(first) + 1))
    for seed in seeds:
        try:
            totals += run_seed(seed, **options)
        except Exception as error:
            failures[seed] = f"{type(error).__name__}: {error}"
    print(f"{len(seeds)} seeds with {options}: {len(failures)} violating; totals {dict(totals)}")
    for seed, failure in list(failures.items())[:10]:
        print(f"  seed {seed}: {failure[:200]}")
    return 1 if failures else 0


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", default="0..100", help="first..end (end excluded), or one seed")
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--learners", type=int, default=0, help="more nodes, which become voters and cease to be some")
    parser.add_argument("--off", default="", help="guards to take out, comma separated")
    parser.add_argument("--duplicate", action="store_true", help="duplicate and delay frames")
    parser.add_argument("--crash-points", action="store_true", help="die around durable writes")
    parser.add_argument("--replace-disks", action="store_true", help="replace voters' disks by empty ones")
    parser.add_argument("--steps", type=int, default=1500, help="of each run, until everything is healed")
    return parser.parse_args()


if __name__ == "__main__":
    logging.disable(logging.CRITICAL)
    sys.exit(main())
