"""Takes a consistent cut through the transactions of a running cluster, with Kafka's protocol alone. cut.py has the rule."""

import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field, replace
from functools import partial

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, Unavailable, if_offered, partly
from quorumlog.admin.fetching import BATCH_BYTES_MAX, fetch
from quorumlog.admin.groups import Commit
from quorumlog.admin.mirrors.status import visible_mirrors
from quorumlog.admin.topics import LATEST
from quorumlog.host.waiting import attempts
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from quorumlog.wire.batches import HEADER_SIZE, BatchError, BatchHeader, read_header
from quorumlog.wire.cursor import DecodeError
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.markers import read_marker
from quorumlog.wire.records.record import iterate_records

from .coordinator_logs import LoggedCommit, decode_commit, decode_transaction
from .cut import Ambiguous, Offsets, ProducerTrace, Sample, StateChange, count_early, late_ranges

CUT_S = 90.0  # for all attempts together
OPEN_S = 10.0  # how long an open transaction is awaited. It may stay open for hours, and must not delay each run by CUT_S.
BACKLOG_S = 20.0  # for reading what follows an open transaction in one partition
PAUSE_S = 0.05
SAMPLES_AT_ONCE = 4
SAMPLES_MAX = 1000  # of one attempt; they take longer than OPEN_S
ENTRIES_MAX = 1_000_000  # batches, offset commits and partitions of transactions that one attempt reads

Commits = dict[str, dict[TopicPartition, Commit]]  # by group


@dataclass(frozen=True, slots=True)
class Cut:
    """The records and the group offsets that belong together. A partition that could not be read has no end."""

    ends: Offsets
    commits: Commits
    late: dict[TopicPartition, list[tuple[int, int]]] = field(default_factory=dict)  # offset ranges that do not belong to it
    has_transactions: bool = False
    doubt: str = ""  # why it may have a part of a transaction
    mirrored: Collection[str] = ()  # the topics that a mirror writes, in which it may have one, too


def take_cut(admin: Admin, topics: Collection[str], read_commits: Callable[[], Commits]) -> Cut:
    """Return a cut through these topics. If no consistent one is found in CUT_S, the result says why. Raises AdminError."""
    mirrored = {topic for mirror in visible_mirrors(admin) for topic in mirror.topics if topic in topics}
    cut = _local_cut(admin, set(topics) - mirrored, read_commits)
    if not mirrored:
        return cut
    # Only the coordinators of the source know which of the mirrored batches belong together.
    ends = {**cut.ends, **_plain_cut(admin, mirrored, lambda: cut.commits).ends}
    return replace(cut, ends=ends, mirrored=sorted(mirrored))


def _local_cut(admin: Admin, topics: Collection[str], read_commits: Callable[[], Commits]) -> Cut:
    """Return a cut through topics whose transactions this cluster coordinates."""
    deadline_s = time.monotonic() + CUT_S
    plain = _plain_cut(admin, topics, read_commits)
    internal = admin.metadata([TRANSACTIONS_TOPIC, OFFSETS_TOPIC])
    doubt = f"the user needs READ on {TRANSACTIONS_TOPIC} and {OFFSETS_TOPIC}"
    if any(error.is_not_permitted for error in internal.errors.values()):
        return replace(plain, doubt=doubt)
    visible = admin.metadata().topics
    hides_offsets = OFFSETS_TOPIC not in visible and any(plain.commits.values())
    if hides_offsets or (TRANSACTIONS_TOPIC not in visible and _lists_transactions(admin)):
        return replace(plain, doubt=f"the cluster hides {OFFSETS_TOPIC if hides_offsets else TRANSACTIONS_TOPIC}")
    if TRANSACTIONS_TOPIC not in visible:
        return plain
    for _ in attempts(deadline_s - time.monotonic(), pause_s=PAUSE_S):
        try:
            return _Attempt(admin, topics, deadline_s).run(read_commits)
        except (Ambiguous, AdminError, BatchError, DecodeError) as error:
            doubt = str(error)
            if not isinstance(error, Ambiguous):
                break
    return replace(_plain_cut(admin, topics, read_commits), has_transactions=True, doubt=doubt)


def _lists_transactions(admin: Admin) -> bool:
    """Return whether the cluster lists a transactional id. A cluster that fails to respond does not fail the backup."""
    try:
        return bool(admin.transactions.all())
    except AdminError:
        return False


def _plain_cut(admin: Admin, topics: Collection[str], read_commits: Callable[[], Commits]) -> Cut:
    """Read the group offsets and then the ends, so that the cut has all records below a committed offset."""
    commits = read_commits()
    ends, _ = partly(lambda: admin.topics.offsets(_partitions(admin, topics), LATEST, committed=True))
    return Cut({partition: end or 0 for partition, end in ends.items()}, commits)


def _partitions(admin: Admin, topics: Collection[str]) -> set[TopicPartition]:
    return {partition for name, topic in admin.metadata().topics.items() if name in topics for partition in topic.places()}


class _Attempt:
    """One attempt to take a cut, with what it has read of the logs.

    Its methods raise Ambiguous if another attempt may succeed, and otherwise AdminError.
    """

    def __init__(self, admin: Admin, topics: Collection[str], deadline_s: float) -> None:
        self._admin = admin
        self._topics = {*topics, OFFSETS_TOPIC}
        self._deadline_s = deadline_s
        self._shards = _partitions(admin, [TRANSACTIONS_TOPIC])
        self._positions: dict[TopicPartition, int] = {}  # up to which each log is read
        self._entry_count = 0
        self._doubt = ""
        self._traces: defaultdict[tuple[TopicPartition, int], ProducerTrace] = defaultdict(ProducerTrace)
        self._changes: defaultdict[int, list[StateChange]] = defaultdict(list)  # by producer id
        self._logged_commits: list[tuple[TopicPartition, BatchHeader, LoggedCommit]] = []

    def run(self, read_commits: Callable[[], Commits]) -> Cut:
        """Fix the cut, and classify the batches around it. The order of the first requests matters."""
        partitions = _partitions(self._admin, self._topics)
        self._positions = self._ends(partitions, committed=True)  # all transactions below are decided, and so are early
        commits = read_commits()
        ends_before = self._ends(partitions)
        self._positions |= self._ends(self._shards)  # the cut
        ends_after = self._ends(partitions)  # all records of early transactions are below
        if partitions != _partitions(self._admin, self._topics):
            raise Ambiguous("partitions were added or deleted")
        self._read(ends_after)
        early = self._count_early(ends_before)
        late = late_ranges(self._traces, early)
        self._apply_commits(commits, early, late, ends_before)
        return Cut(self._readable_ends(ends_after, early), commits, late, has_transactions=True, doubt=self._doubt)

    def _count_early(self, ends_before: Offsets) -> dict[tuple[TopicPartition, int], int]:
        """Take samples until the number of early transactions is known for each partition and producer."""
        pending = {key: trace.transaction_at(trace.batches[-1][0]) + 1 for key, trace in self._traces.items() if trace.batches}
        listings = (if_offered(self._admin.transactions.all) or []) if pending else []
        settled = {listing.producer_id for listing in listings if not listing.state.startswith("Prepare")}
        listed = {listing.producer_id for listing in listings}
        waits_until_s = time.monotonic() + OPEN_S
        early = {}
        samples: list[Sample] = []
        while pending:
            partitions = {partition for partition, _ in pending}
            reason = f"the state of a transaction in {min(partitions)} stays unknown"
            if len(samples) >= SAMPLES_MAX or time.monotonic() > self._deadline_s:
                raise Ambiguous(reason)
            time.sleep(PAUSE_S)
            before: Offsets = self._ends(self._shards)
            for _ in range(SAMPLES_AT_ONCE):
                samples.append(Sample(before, self._ends(partitions), self._ends(self._shards)))
                before = samples[-1].after
            self._read({**samples[-1].ends, **samples[-1].after})
            for key, transaction_count in list(pending.items()):
                partition, producer_id = key
                least, most = count_early(
                    partition,
                    self._traces[key],
                    self._changes[producer_id],
                    samples,
                    end_before_cut=ends_before[partition],
                    is_settled=producer_id in settled,
                )
                if least == most or least >= transaction_count:
                    early[key] = min(least, pending.pop(key))
                elif producer_id not in listed and not self._changes[producer_id] and time.monotonic() > waits_until_s:
                    # All its markers are early. The transaction after them is open, unless its marker is very late.
                    early[key] = min(least, pending.pop(key))
                    self._doubt = f"a transaction in {partition} hangs, or the user needs DESCRIBE on its transactional id"
        return early

    def _apply_commits(
        self,
        commits: Commits,
        early: dict[tuple[TopicPartition, int], int],
        late: dict[TopicPartition, list[tuple[int, int]]],
        ends_before: Offsets,
    ) -> None:
        """Advance the group offsets to the cut.

        The shards of `__transaction_state` are not read at one instant, so an early transaction can depend on a late one: it has
        consumed its records, or continued at its offsets. Such a cut is rejected.
        """
        committed_late = set()
        for shard, header, (group, partition, commit) in self._logged_commits:
            if header.is_transactional:
                trace = self._traces[shard, header.producer_id]
                index = trace.transaction_at(header.base_offset)
                if index >= early.get((shard, header.producer_id), 0):
                    committed_late.add((group, partition))
                    continue
                if trace.markers[index] not in trace.commits:
                    continue
                has_read_late = commit is not None and partition in late and late[partition][0][0] < commit.offset
                if has_read_late or (group, partition) in committed_late:
                    raise Ambiguous(f"group {group!r} has passed an undecided transaction in {partition}")
            elif header.base_offset >= ends_before[shard]:
                continue
            if commit is None:
                commits.get(group, {}).pop(partition, None)
            else:
                commits.setdefault(group, {})[partition] = commit

    def _readable_ends(self, ends: Offsets, early: dict[tuple[TopicPartition, int], int]) -> Offsets:
        """Wait until no open transaction hides committed records of the cut, and return `ends`, limited to what is visible."""
        needed = {partition: 0 for partition in ends if partition.topic != OFFSETS_TOPIC}
        for (partition, producer_id), count in early.items():
            trace = self._traces[partition, producer_id]
            for start, end in trace.batches if partition in needed else ():
                index = trace.transaction_at(start)
                if index < count and trace.markers[index] in trace.commits:
                    needed[partition] = max(needed[partition], end)
        waits_until_s = time.monotonic() + OPEN_S
        for _ in attempts(self._deadline_s - time.monotonic(), pause_s=PAUSE_S):
            stable = self._ends(needed, committed=True)
            hidden = [partition for partition, end in needed.items() if stable[partition] < end]
            if not hidden:
                return {partition: min(end, ends[partition]) for partition, end in stable.items()}
            reason = f"an open transaction hides committed records of {min(hidden)}; see `quorumlog transactions list`"
            if time.monotonic() > waits_until_s:
                raise AdminError(reason)
        raise Ambiguous(reason)

    def _ends(self, partitions: Collection[TopicPartition], *, committed: bool = False) -> dict[TopicPartition, int]:
        ends = self._admin.topics.offsets(partitions, LATEST, committed=committed)
        return {partition: end or 0 for partition, end in ends.items()}

    def _read(self, ends: Offsets) -> None:
        """Read the logs up to these offsets, and remember their transactions and the coordinators' records."""
        for partition, end in ends.items():
            for header, batch in self._batches(partition, end):
                if header.is_transactional and not header.is_control:
                    self._traces[partition, header.producer_id].batches.append((header.base_offset, header.next_offset))
                elif header.is_transactional and (marker := read_marker(batch, header)):
                    trace = self._traces[partition, header.producer_id]
                    trace.markers.append(header.base_offset)
                    if marker.is_commit:
                        trace.commits.add(header.base_offset)
                if partition.topic in (OFFSETS_TOPIC, TRANSACTIONS_TOPIC) and not header.is_control:
                    self._decode(partition, header, batch)

    def _decode(self, shard: TopicPartition, header: BatchHeader, batch: memoryview) -> None:
        """Remember the offset commits, or the changes of transactions, in one batch of a coordinator."""
        if header.base_offset > self._positions[shard] or header.record_count <= header.last_offset_delta:
            raise Ambiguous(f"{shard} was compacted meanwhile")
        for record in iterate_records(batch, header, decompressed_bytes_max=BATCH_BYTES_MAX):
            if shard.topic == OFFSETS_TOPIC:
                if logged := decode_commit(record.key or b"", record.value):
                    self._logged_commits.append((shard, header, logged))
                    self._entry_count += 1
            elif record.value is not None:
                producer_id, is_decision, partitions = decode_transaction(record.value)
                self._changes[producer_id].append(StateChange(shard, record.offset, is_decision, partitions))
                self._entry_count += 1 + len(partitions)

    def _batches(self, partition: TopicPartition, end: int) -> Iterator[tuple[BatchHeader, memoryview]]:
        """Yield the unread batches of a partition below `end`. The position advances after each."""
        deadline_s = min(self._deadline_s, time.monotonic() + BACKLOG_S)
        while self._positions[partition] < end:
            for header, batch in self._admin.transport.persist(partial(self._fetch, partition)):
                if self._positions[partition] >= end:
                    return
                self._entry_count += 1
                if self._entry_count > ENTRIES_MAX or time.monotonic() > deadline_s:
                    raise AdminError(f"the open transactions of {partition} are too long to follow")
                yield header, batch
                self._positions[partition] = header.next_offset

    def _fetch(self, partition: TopicPartition) -> list[tuple[BatchHeader, memoryview]]:
        """Fetch the next complete batches of a partition, at least one."""
        data = memoryview(fetch(self._admin, partition, self._positions[partition]))
        batches = []
        while len(data) >= HEADER_SIZE:
            header = read_header(data)
            if header.size <= len(data):
                batches.append((header, data[: header.size]))
            data = data[header.size :]
        if not batches:
            raise Unavailable(f"{partition} does not return offset {self._positions[partition]} yet")
        return batches
