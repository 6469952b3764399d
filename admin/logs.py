"""The logs of replicas on the disks of the nodes, their compaction and their verification: `Admin.logs`.

A setting of the topic requests a compaction or a verification. It reaches every replica, also those that are down now.
"""

import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from uuid import UUID

import msgspec

from quorumlog.wire.actions import FLUSH_TO_BUCKET
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.flushes import FlushState
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.reports import (
    BUCKET_CHECKS,
    COMPACTIONS,
    COMPARISONS,
    CORRUPT_RECORDS,
    VERIFICATIONS,
    BucketCheck,
    Compaction,
    CorruptRecords,
    ReplicaComparison,
    ReportName,
    Verification,
)

from .actions import perform
from .configs import Configs, Resource
from .errors import AdminError, InvalidInput, Refused, Unsupported, checked, error_in
from .flushing import Flushed, flush
from .giving_up import GivingUp
from .json_values import typed
from .metadata import by_place, by_topic
from .observer import SILENT, Observer
from .topics import Topics
from .transport import Transport
from .waiting import BLOCKED_S, STALLED_S, Stalled, Standstill
from .wording import counted, ids_text

__all__ = [
    "BucketCheck",
    "Compaction",
    "CorruptRecords",
    "Directory",
    "Flushed",
    "Log",
    "Logs",
    "ReplicaComparison",
    "Verification",
]

COMPACTION, SCRUB = "quorumlog.compaction", "quorumlog.scrub"  # each has the setting .request
COMPACTION_S = 3600.0  # for one pass over one replica, whose progress is not visible
CHECK_S = 0.3
LEADER_CHECKS = 5  # while a partition changes its leader, no node reports its comparison


@dataclass(frozen=True, slots=True)
class Log:
    """The size in bytes of one replica's log. `behind` counts the records that it lacks up to the high watermark."""

    size: int
    behind: int


@dataclass(frozen=True, slots=True)
class Directory:
    """One data directory of a node, with its logs.

    Servers before Kafka 3.3 do not say how large its volume is. With an `error`, it lists no logs.
    """

    node: int
    path: str
    total_bytes: int | None
    free_bytes: int | None
    logs: Mapping[TopicPartition, Log]
    error: str | None = None

    @property
    def is_full(self) -> bool:
        """Whether the volume has no room for records."""
        return self.free_bytes == 0


class Logs:
    """Describes the logs on the nodes' disks, and has them compacted, verified or flushed to the bucket.

    Each method raises AdminError. Nodes that do not respond are left out of the results.
    """

    def __init__(self, transport: Transport, topics: Topics, configs: Configs) -> None:
        self._transport = transport
        self._topics = topics
        self._configs = configs

    def directories(self, places: Iterable[TopicPartition] | None = None, nodes: Iterable[int] | None = None) -> list[Directory]:
        """Return the data directories of these nodes or of all, with the logs of these partitions or of all."""
        named = None if places is None else [{"topic": name, "partitions": numbers} for name, numbers in by_topic(places).items()]

        def attempt(node: int) -> Struct:
            response = checked(self._transport.send(ApiKey.DESCRIBE_LOG_DIRS, {"topics": named}, node=node), "log directories")
            if not response.results and (self._transport.version_of(ApiKey.DESCRIBE_LOG_DIRS, node=node) or 0) < 3:
                raise Refused(ErrorCode.cluster_authorization_failed, subject="log directories")  # these versions have no code
            return response

        responses = self._transport.try_each(self._topics.metadata(()).brokers if nodes is None else nodes, attempt)
        return [_directory(node, result) for node, response in responses.items() for result in response.results]

    def sizes(self, places: Iterable[TopicPartition]) -> dict[TopicPartition, dict[int, int]]:
        """Return the size in bytes of each partition, by node.

        If a log has an unfinished copy on another disk, the larger of the two counts.
        """
        sizes: dict[TopicPartition, dict[int, int]] = {partition: {} for partition in places}
        for directory in self.directories(sizes):
            for partition in directory.logs.keys() & sizes.keys():
                sizes[partition][directory.node] = max(directory.logs[partition].size, sizes[partition].get(directory.node, 0))
        return sizes

    def flush(self, observer: Observer = SILENT, timeout_s: float = STALLED_S) -> Flushed:
        """Upload the metadata, the offsets, and all that tiered and compacted topics have committed, and wait for it."""

        def step(flush_id: str) -> dict[int, FlushState | None]:
            return self._transport.try_each(self._topics.metadata(()).brokers, lambda node: step_at(node, flush_id))

        def step_at(node: int, flush_id: str) -> FlushState | None:
            if self._transport.version_of(ApiKey.PERFORM_ACTION, node=node) is None:  # a broker of Kafka
                return None
            return perform(self._transport, FLUSH_TO_BUCKET, UUID(flush_id), node=node)

        return flush(step, observer, timeout_s)

    def compactions(self, topic: str) -> list[Compaction]:
        """Return the compaction state of each replica of a topic, in order. Empty with Apache Kafka."""
        return self._states(topic, COMPACTIONS, Compaction)

    def compact(self, topic: str) -> int:
        """Request that each replica of a topic compacts all records that it has now. Return the number of the request."""
        self.check_compaction(topic)
        return self._request(topic, COMPACTION)

    def check_compaction(self, topic: str) -> None:
        """Raise AdminError unless the topic exists and is compacted."""
        self._topics.describe(topic)
        if "compact" not in (policy := self._configs.of_topic(topic)["cleanup.policy"]):
            raise InvalidInput(f"topic {topic!r} is not compacted: its cleanup.policy is {policy or 'empty'}")

    def wait_for_compaction(
        self, topic: str, request: int, observer: Observer = SILENT, stalled_s: float | None = COMPACTION_S
    ) -> list[Compaction]:
        """Wait until all replicas that respond have compacted as requested, and return their states.

        The observer learns why a replica waits. Raises Stalled if no compaction pass succeeds for `stalled_s`.
        """

        def left(state: Compaction) -> int:
            return int(state.request_met < request)

        shown: set[tuple[int, str]] = set()

        def read() -> list[Compaction]:
            states = self.compactions(topic)
            for state in states:
                if left(state) and state.problem and (state.node, state.problem) not in shown:
                    shown.add((state.node, state.problem))
                    observer.notify(f"{topic}-{state.partition} on node {state.node} waits: {state.problem}")
            return states

        def progress(state: Compaction) -> int:
            return -1 if state.problem else state.last_run_ms

        states = self._wait(topic, read, left, progress, observer, stalled_s)
        self._notify_missing(topic, states, observer)
        return states

    def verify(self, topic: str) -> int:
        """Request that each replica checks every batch of its log, and each leader its objects in the bucket.

        The leaders then compare the replicas. Returns the number of the request.
        """
        self._topics.describe(topic)
        return self._request(topic, SCRUB)

    def wait_for_verification(
        self, topic: str, request: int, observer: Observer = SILENT, stalled_s: float | None = STALLED_S
    ) -> list[Verification]:
        """Wait until all replicas that respond have verified their logs, and return their results.

        Raises Stalled if nothing is read for `stalled_s`.
        """

        def left(state: Verification) -> int:
            if state.request < request:
                return state.size + 1
            return state.left_bytes + 1 if state.is_requested and not state.is_irreplaceable else 0

        def read() -> list[Verification]:
            return self._states(topic, VERIFICATIONS, Verification)

        states = self._wait(topic, read, left, lambda state: state.left_bytes, observer, stalled_s)
        self._notify_missing(topic, states, observer)
        return states

    def wait_for_comparison(
        self, topic: str, request: int, observer: Observer = SILENT, stalled_s: float | None = STALLED_S
    ) -> list[ReplicaComparison]:
        """Wait until the leaders have compared the replicas for a request of `verify`, and return the result of each partition.

        A partition is missing if its leader does not respond, or is not quorumlog. Raises Stalled if nothing is read for
        `stalled_s`.
        """
        partition_count = len(self._topics.describe(topic).partitions)

        def left(state: ReplicaComparison) -> int:
            return int(state.request < request or state.is_running)

        def read() -> list[ReplicaComparison]:
            states = comparison_states(self._transport, topic, nodes=self._topics.metadata(()).brokers)
            return sorted(states, key=lambda state: state.partition)

        for _ in range(LEADER_CHECKS):
            states = read() and self._wait(topic, read, left, lambda state: state.bytes_read, observer, stalled_s)
            if len({state.partition for state in states}) >= partition_count:
                break
            time.sleep(CHECK_S)
        return states

    def corrupt_records(self, topic: str) -> list[CorruptRecords]:
        """Return the ranges of offsets that replicas of the topic have found corrupt, and have not repaired yet."""
        self._topics.describe(topic)
        return self._states(topic, CORRUPT_RECORDS, CorruptRecords)

    def give_up(self, ranges: Sequence[CorruptRecords], observer: Observer = SILENT, stalled_s: float = STALLED_S) -> None:
        """Replace these results of `corrupt_records` with empty batches, which consumers skip, and wait until that is done.

        The replicas of a partition take turns, and each first searches for a copy once more. Afterwards the topics are verified
        in the background, because their replicas may have kept different records. If a replica cannot give a range up, the others
        still do, and its AdminError is raised: Stalled if it has finished no range for `stalled_s`.
        """
        GivingUp(self._transport, self._topics, self._configs, stalled_s).run(ranges, observer)
        for topic in sorted({records.topic for records in ranges}):
            try:
                self.verify(topic)
            except AdminError as error:
                observer.notify(f"the replicas of {topic} may differ now; run `quorumlog partitions verify {topic}` ({error})")

    def wait_for_bucket_check(
        self, topic: str, request: int, observer: Observer = SILENT, stalled_s: float | None = STALLED_S
    ) -> list[BucketCheck]:
        """Wait until each leader that responds has verified the topic's objects in the bucket, and return the results.

        The list is empty if the topic is not in a bucket. Raises Stalled if nothing is read for `stalled_s`.
        """

        def left(state: BucketCheck) -> int:
            return state.left_bytes + 1 if state.request < request or state.is_requested else 0

        def read() -> list[BucketCheck]:
            return self._states(topic, BUCKET_CHECKS, BucketCheck)

        return read() and self._wait(topic, read, left, lambda state: state.left_bytes, observer, stalled_s)

    def _request(self, topic: str, work: str) -> int:
        """Request a compaction or a verification through a setting of the topic, and return the request's number.

        The numbers increase whatever the clocks say, so that a later request satisfies an earlier one.
        """
        last = int(self._configs.of_topic(topic).get(f"{work}.request") or 0)
        request = max(int(time.time() * 1000), last + 1)
        self._configs.alter(Resource.topic(topic), {f"{work}.request": str(request)})
        return request

    def _states[State: (Compaction, Verification, BucketCheck, CorruptRecords, ReplicaComparison)](
        self, topic: str, report: ReportName[list[State]], kind: type[State]
    ) -> list[State]:
        """Collect a report about the topic's replicas from all nodes that respond, sorted by partition and node."""
        states = replica_states(self._transport, topic, report, kind, nodes=self._topics.metadata(()).brokers)
        return sorted(states, key=lambda state: (state.partition, state.node))

    def _wait[State: (Compaction, Verification, BucketCheck, CorruptRecords, ReplicaComparison)](
        self,
        topic: str,
        read: Callable[[], list[State]],
        left: Callable[[State], int],
        progress: Callable[[State], int],
        observer: Observer,
        stalled_s: float | None,
    ) -> list[State]:
        """Poll the states of the replicas until none has work left, and return them.

        `left` returns the work that a replica still has. `progress` returns a value that changes while it works.
        """
        standstill = Standstill(stalled_s)
        silence = Standstill(stalled_s and min(stalled_s, BLOCKED_S))
        rest = sum(map(left, states := read()))
        with observer.progress(topic, rest) as advance:
            while (busy := [state for state in states if left(state)]) or not states:
                if silence.is_over(bool(states)) and not states:
                    raise Stalled(f"no replica of {topic} responds. Each one does the work when its node returns")
                if standstill.is_over([(state.partition, state.node, progress(state)) for state in busy]) and busy:
                    raise Stalled(
                        f"{counted(len(busy), 'replica has', 'replicas have')} not progressed for {stalled_s:g} s, "
                        f"such as {topic}-{busy[0].partition} on "
                        f"node {busy[0].node}. The request stays; the log of that node may show the cause"
                    )
                time.sleep(CHECK_S)
                self._topics.describe(topic)  # it may have been deleted
                advance(step := max(0, rest - sum(map(left, states := read()))))
                rest -= step
        return states

    def _notify_missing[State: (Compaction, Verification, BucketCheck, CorruptRecords, ReplicaComparison)](
        self, topic: str, states: Sequence[State], observer: Observer
    ) -> None:
        if missing := self.without_state(topic, states):
            observer.notify(f"the replicas on node {', '.join(map(str, missing))} do not respond; they do the work later")

    def without_state[State: (Compaction, Verification, BucketCheck, CorruptRecords, ReplicaComparison)](
        self, topic: str, states: Sequence[State]
    ) -> list[int]:
        """Return the nodes that have replicas of the topic, but are missing in `states`."""
        nodes = {node for partition in self._topics.describe(topic).partitions for node in partition.replicas}
        return sorted(nodes - {state.node for state in states})


def _directory(node: int, result: Struct) -> Directory:
    total, free = (size if size >= 0 else None for size in (result.total_bytes, result.usable_bytes))
    logs = {partition: Log(entry.partition_size, entry.offset_lag) for partition, entry in by_place(result.topics).items()}
    error = error_in(result, result.log_dir)
    return Directory(node, result.log_dir, total, free, logs, str(error) if error else None)


def full_disks(logs: Logs, nodes: Collection[int] | None = None) -> tuple[list[int], AdminError | None]:
    """Return those of these nodes, or of all, whose disks refuse records, and why the others are not all known to have room."""
    try:
        directories = logs.directories((), nodes)
    except AdminError as error:
        return [], error
    return sorted({directory.node for directory in directories if directory.is_full}), missing_disks(directories, nodes or ())


def missing_disks(directories: Iterable[Directory], nodes: Collection[int]) -> AdminError | None:
    """Return an error that names the nodes which have described no directory, or None."""
    silent = sorted(set(nodes) - {directory.node for directory in directories})
    return AdminError(f"there is no description of the disk of node {ids_text(silent)}") if silent else None


def comparison_states(
    transport: Transport, topic: str, *, nodes: Iterable[int], timeout_s: float | None = None
) -> list[ReplicaComparison]:
    """Collect the comparisons of the topic's partitions from those of the nodes that lead one, and respond."""
    configs = Configs(transport)
    by_node = transport.try_each(
        nodes, lambda node: configs.state(Resource.topic(topic), COMPARISONS.name, node=node, timeout_s=timeout_s)
    )
    return [comparison for entries in by_node.values() for comparison in _comparisons_in(entries)]


def _comparisons_in(entries: Any) -> list[ReplicaComparison]:
    """Parse a node's report of comparisons. Apache Kafka has none. Raises AdminError."""
    try:
        return msgspec.convert(entries or [], list[ReplicaComparison])
    except msgspec.ValidationError as error:
        raise Unsupported(f"the node describes its state in a form that this version cannot read: {error}") from None


def comparison_gaps(topic: str, partitions: Iterable[int], comparisons: Sequence[ReplicaComparison]) -> list[str]:
    """Return a sentence for each of these partitions, and each replica, that the comparisons have left out."""
    missing = sorted(set(partitions) - {comparison.partition for comparison in comparisons})
    return [
        *(f"{topic}-{number} is not compared: its leader is missing, or is not quorumlog" for number in missing),
        *(
            f"{topic}-{comparison.partition} on node {node} is not compared: {reason}"
            for comparison in comparisons
            for node, reason in comparison.uncompared.items()
        ),
    ]


def replica_states[State: (Compaction, Verification, BucketCheck, CorruptRecords, ReplicaComparison)](
    transport: Transport,
    topic: str,
    report: ReportName[list[State]],
    kind: type[State],
    *,
    nodes: Iterable[int],
    timeout_s: float | None = None,
) -> list[State]:
    """Collect a report about the topic's replicas from those of the nodes that respond. Apache Kafka has no such reports."""
    configs = Configs(transport)
    reports = transport.try_each(
        nodes, lambda node: configs.state(Resource.topic(topic), report.name, node=node, timeout_s=timeout_s)
    )
    return [typed(kind, entry | {"node": node}) for node, entries in reports.items() for entry in entries or ()]
