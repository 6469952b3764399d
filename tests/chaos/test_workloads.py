"""Tests that all chaos workloads run cleanly on real nodes, and that the checker finds bugs planted in the history."""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from quorumlog.checker.analysis import check
from quorumlog.checker.history import HistoryWriter, Operation, Outcome, Poll, Send, read_history
from quorumlog.testing import LocalCluster
from tests.chaos.replicas import compare
from tests.chaos.workloads import GROUPS, Counts, Running, start
from tests.chaos.workloads.queues import queue_counts
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]

PARTITIONS = 2
PROCESSES = {"unkeyed": 5, "idempotent": PARTITIONS + 2, "keyed": 4, "queued": 2}
TRANSACTIONAL = ("transactional", "moved")
FINISH_S = 60.0
TRANSACTIONS = 4  # processes: writers, and one mover at least
Shape = tuple[frozenset[type], str]
SHAPES: set[Shape] = {
    (frozenset({Send}), "transactional"),
    (frozenset({Poll, Send}), "transactional"),  # a writer that reads what others have written
    (frozenset({Poll, Send}), "moved"),
}


class ProgressTrackingHistory(HistoryWriter):
    """A history writer that also tracks which processes have had a send acknowledged or a transaction committed.

    `shapes` collects the kinds of committed transactions.
    """

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.acknowledged: set[int] = set()
        self.committed: set[int] = set()
        self.shapes: set[Shape] = set()

    def write(self, operation: Operation) -> None:
        super().write(operation)
        if operation.kind == "send" and operation.outcome is Outcome.OK:
            self.acknowledged.add(operation.process)
        if operation.kind == "txn" and operation.outcome is Outcome.OK:
            self.committed.add(operation.process)
            self.shapes.add(shape_of(operation))


def shape_of(transaction: Operation) -> Shape:
    """Return the types of a transaction's steps, and the workload name of the topic that it last wrote to."""
    return frozenset(map(type, transaction.steps)), transaction.steps[-1].key.rpartition("-")[0].partition("-")[0]


@dataclass(frozen=True, slots=True)
class Run:
    running: Running
    operations: list[Operation]
    differences: list[str]

    @property
    def counts(self) -> Counts:
        return self.running.counts


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Run]:
    """The history and the replica differences of a short run of all workloads on three healthy nodes."""
    path = tmp_path_factory.mktemp("workloads") / "history.jsonl"
    with LocalCluster(nodes=3) as cluster:
        with ProgressTrackingHistory(path) as history:
            running = start(cluster.bootstrap_servers, history=history, seed=1, partitions=PARTITIONS, records_per_s=2_000)
            wait_until(lambda: len(history.acknowledged) == sum(PROCESSES.values()))
            wait_until(lambda: len(history.committed) >= TRANSACTIONS and history.shapes >= SHAPES)
            running.finish(FINISH_S)
        for node in cluster.nodes:
            cluster.stop(node.node_id)
        data_dirs = {node.node_id: node.data_dir for node in cluster.nodes}
        differences = compare(data_dirs, in_sync=True, replicas_of=dict.fromkeys(running.topics, 3))
    yield Run(running, read_history(path), differences)


def sends_in(operations: list[Operation]) -> Iterator[tuple[Operation, Send]]:
    for operation in operations:
        yield from ((operation, step) for step in operation.steps if isinstance(step, Send))


def polls_in(operations: list[Operation]) -> Iterator[tuple[int, Poll]]:
    for place, operation in enumerate(operations):
        yield from ((place, step) for step in operation.steps if isinstance(step, Poll))


def test_a_healthy_run_is_clean(run: Run) -> None:
    """A run without faults has no anomalies, no inconclusive checks, and identical replicas on all nodes."""
    verdict = check(run.operations)
    assert (verdict.anomalies, verdict.notes, run.differences) == ((), (), [])


def test_the_counts_add_up(run: Run) -> None:
    """The workload's counts of acknowledged, failed, unknown and read records match its history."""
    counts = run.counts
    outcomes = Counter(operation.outcome for operation, _ in sends_in(run.operations))
    assert counts.acknowledged > 0
    assert counts.sent == counts.acknowledged + counts.failed + counts.unknown
    assert outcomes == Counter({Outcome.OK: counts.acknowledged, Outcome.FAIL: counts.failed, Outcome.UNKNOWN: counts.unknown})
    assert counts.read == sum(len(poll.records) for _, poll in polls_in(run.operations))


def test_each_process_does_one_thing_at_a_time(run: Run) -> None:
    """The operations of one process never overlap, except parts of one batch that have different outcomes."""
    last: dict[int, Operation] = {}
    for operation in run.operations:
        before = last.get(operation.process)
        if before is not None and before.invoked != operation.invoked:
            assert before.completed is not None
            assert before.completed <= operation.invoked
        last[operation.process] = operation


def test_every_client_of_every_kind_works(run: Run) -> None:
    """Every producer process gets an acknowledgment, and two readers read each acknowledged non-transactional record."""
    processes = {topic.partition("-")[0]: processes_of(run, topic) for topic in plain_topics(run)}
    assert {kind: len(some) for kind, some in processes.items()} == PROCESSES
    readers = readers_of(run)
    assert {
        len(readers[send.key, send.value])
        for operation, send in sends_in(run.operations)
        if operation.outcome is Outcome.OK and send.key.rpartition("-")[0] in plain_topics(run)
    } == {2}


def plain_topics(run: Run) -> list[str]:
    return [topic for topic in run.running.topics if not topic.startswith(TRANSACTIONAL)]


def test_transactions_are_read_and_moved(run: Run) -> None:
    """Write-only, read-write and copying transactions all commit, and each record is copied exactly once."""
    committed = [operation for operation in run.operations if operation.kind == "txn" and operation.outcome is Outcome.OK]
    assert set(map(shape_of, committed)) >= SHAPES
    assert run.running.unprocessed(run.operations) == []


def test_each_timed_partition_has_acknowledgment_and_read_times(run: Run) -> None:
    """The workload records acknowledgment times and read times for each partition of the idempotent topic."""
    topic = next(topic for topic in run.running.topics if topic.startswith("idempotent"))
    wanted = [f"{topic}-{partition}" for partition in range(PARTITIONS)]
    assert run.running.acks.keys() == run.running.reads.keys() == wanted
    assert all(run.running.acks.times(key) for key in wanted)


def test_groups_of_both_protocols_process_everything(run: Run) -> None:
    """Groups with the classic and the consumer protocol process every acknowledged record, and commit offsets."""
    assert run.running.unprocessed(run.operations) == []
    assert [kind.protocol for kind in GROUPS] == ["classic", "consumer"]
    for protocol, counts in run.running.group_counts.items():
        assert counts.commits > 0, protocol
        assert counts.processed > 0, protocol


def test_both_share_groups_accept_records(run: Run) -> None:
    accepting = [name for name, counts in queue_counts(run.operations).items() if counts["accept"]]
    assert accepting == ["ordered", "unordered"]


def processes_of(run: Run, topic: str) -> set[int]:
    return {
        operation.process
        for operation, send in sends_in(run.operations)
        if operation.outcome is Outcome.OK and send.key.rpartition("-")[0] == topic
    }


def readers_of(run: Run) -> dict[tuple[str, str], set[int]]:
    readers: dict[tuple[str, str], set[int]] = {}
    for place, poll in polls_in(run.operations):
        for _, value in poll.records:
            readers.setdefault((poll.key, value), set()).add(run.operations[place].process)
    return readers


def test_a_keyed_producer_gets_increasing_offsets(run: Run) -> None:
    """Each producer process of the keyed topic gets strictly increasing offsets in each partition."""
    topic = next(topic for topic in run.running.topics if topic.startswith("keyed"))
    told: dict[tuple[int, str], list[int]] = {}
    for operation, send in sends_in(run.operations):
        if send.key.startswith(topic) and send.offset is not None:
            told.setdefault((operation.process, send.key), []).append(send.offset)
    assert len(told) > PARTITIONS
    assert all(offsets == sorted(set(offsets)) for offsets in told.values())


# --- bugs planted between a client and its history


def largest_poll(operations: list[Operation]) -> tuple[int, Poll]:
    """Return the poll step with the most records, preceded by the index of its operation."""
    return max(polls_in(operations), key=lambda found: len(found[1].records))


def with_step(operation: Operation, old: Send | Poll, new: Send | Poll) -> Operation:
    return replace(operation, steps=tuple(new if step is old else step for step in operation.steps))


def drop_a_read_record(operations: list[Operation]) -> None:
    place, poll = largest_poll(operations)
    middle = len(poll.records) // 2
    fewer = Poll(poll.key, poll.records[:middle] + poll.records[middle + 1 :])
    operations[place] = with_step(operations[place], poll, fewer)


def an_acknowledgment(operations: list[Operation]) -> tuple[int, Send]:
    for place, operation in enumerate(operations):
        for step in operation.steps if operation.outcome is Outcome.OK else ():
            if isinstance(step, Send) and step.offset is not None:
                return place, step
    raise AssertionError("nothing was acknowledged")


def call_a_success_a_failure(operations: list[Operation]) -> None:
    place, _ = an_acknowledgment(operations)
    operations[place] = replace(operations[place], outcome=Outcome.FAIL)


def hide_the_last_value(operations: list[Operation]) -> None:
    """Remove one partition's last record from all polls in the history, as if the cluster had lost it."""
    key = next(poll.key for _, poll in polls_in(operations))
    offset, value = max(record for _, poll in polls_in(operations) if poll.key == key for record in poll.records)
    for place, poll in list(polls_in(operations)):
        if poll.key == key and (offset, value) in poll.records:
            fewer = Poll(key, tuple(record for record in poll.records if record != (offset, value)))
            operations[place] = with_step(operations[place], poll, fewer)


def forget_the_acceptances(operations: list[Operation]) -> None:
    operations[:] = [operation for operation in operations if operation.kind != "accept"]


@pytest.mark.parametrize(
    ("plant", "kind"),
    [
        (drop_a_read_record, "int-poll-skip"),
        (call_a_success_a_failure, "aborted-read"),
        (hide_the_last_value, "unseen"),
        (forget_the_acceptances, "queue-loss"),
    ],
)
def test_the_checker_notices_a_planted_bug(run: Run, plant: Callable[[list[Operation]], None], kind: str) -> None:
    """The checker finds a bug planted in each kind of operation of a real history. `tests/checker` covers all anomalies."""
    operations = list(run.operations)
    plant(operations)
    assert kind in {anomaly.kind for anomaly in check(operations).anomalies}
