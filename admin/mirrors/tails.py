"""Sets the diverged tail of a topic aside: copies the records that only this cluster has into a topic of their own.

The tail of a partition is what was committed from the offset at which the clusters have parted. That includes the earlier
records of a transaction that was open there, because the other cluster has aborted it. A delayed record or a cancellation gets
its headers again, and the deliveries of delayed records are left out: the other cluster delivers those that it has.
"""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import NotFound, Refused, Unavailable
from quorumlog.admin.fetching import BATCH_BYTES_MAX, committed_batches, fetch_committed
from quorumlog.admin.metadata import Topic, leaders
from quorumlog.admin.observer import Observer
from quorumlog.admin.producing import produce_batch
from quorumlog.admin.records import targets
from quorumlog.admin.topics import Watermarks
from quorumlog.metadata.topics import NAME_LENGTH_MAX
from quorumlog.wire.batches import BatchError, BatchHeader, Buffer
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.fetch import MIRROR_CLIENT_ID_PREFIX
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.delay_entries import (
    PAIRED,
    EntryType,
    as_sent,
    is_completed,
    is_entry,
    read_entry,
)
from quorumlog.wire.records.record import Record, build_batch, iterate_records

from .status import TAIL_PREFIX

WRITTEN_BYTES = 512 << 10  # a batch ends with the record that exceeds this
RECORD_OVERHEAD = 64


@dataclass(frozen=True, slots=True)
class Tail:
    """The offsets of a topic that only this cluster has, by partition."""

    topic: Topic
    offsets: Mapping[TopicPartition, range]
    is_continued: bool  # the source has the records before them, and has ended the transactions that were open there

    @property
    def target(self) -> str:
        """The name of the topic that gets the records. It is the same in a repeated run."""
        digest = hashlib.sha256(f"{self.topic.id} {sorted(self.offsets.items(), key=lambda item: item[0])}".encode()).hexdigest()
        suffix = f".{digest[:8]}"
        return f"{TAIL_PREFIX}{self.topic.name}"[: NAME_LENGTH_MAX - len(suffix)] + suffix


@dataclass(frozen=True, slots=True)
class SavedTail:
    """A topic with the records that were set aside from another one."""

    topic: str
    target: str
    records: int


def plan_target(admin: Admin, tail: Tail) -> targets.NewTarget:
    """Plan the topic for a tail, which keeps its records forever. Raises AdminError if the cluster would not create it."""
    settings = {targets.SIZE_MAX: str(BATCH_BYTES_MAX)}
    replicas = tail.topic.replication_factor
    return targets.plan_topic(
        admin, tail.target, partitions=len(tail.topic.partitions), replicas=replicas, settings=settings, largest=0
    )


def save_tail(admin: Admin, source: Admin, tail: Tail, observer: Observer) -> SavedTail | None:
    """Copy the committed records of a tail into a new topic, and return None if it has none. Raises AdminError.

    The topic of an interrupted run is replaced. That loses nothing, because the tail is still in place.
    """
    if admin.topics.find(tail.target) is not None:
        admin.topics.delete(tail.target)
    writer = None
    with (
        Admin(admin.servers, client_id=f"{MIRROR_CLIENT_ID_PREFIX}tail") as reader,  # it also gets delayed records
        observer.progress(f"setting aside the tail of {tail.topic.name}", len(tail.offsets)) as advance,
    ):
        watermarks = reader.topics.watermarks(tail.offsets)
        for partition, offsets in tail.offsets.items():
            begun = _open_transactions(source, partition, offsets.start) if tail.is_continued else {}
            for records in _in_batches(_records(reader, partition, offsets, begun, watermarks[partition])):
                writer = writer or _Writer(admin, plan_target(admin, tail))
                writer.write(TopicPartition(tail.target, partition.partition), records)
            advance(1)
    return None if writer is None else SavedTail(tail.topic.name, tail.target, writer.count)


def _open_transactions(source: Admin, partition: TopicPartition, offset: int) -> dict[int, int]:
    """Return the first offset of each transaction that the source has aborted when it took over at `offset`, by producer."""
    try:
        _, aborted = source.transport.persist(partial(fetch_committed, source, partition, offset))
    except NotFound:  # the partition was added here
        return {}
    except Refused as error:
        if error.code not in (ErrorCode.offset_out_of_range, ErrorCode.unknown_topic_or_partition):
            raise
        return {}
    return {producer_id: first_offset for first_offset, producer_id in aborted if first_offset < offset}


def _records(admin: Admin, partition: TopicPartition, tail: range, begun: Mapping[int, int], log: Watermarks) -> Iterator[Record]:
    """Yield the records of a tail, and the earlier ones of the transactions in `begun`."""
    start = max(log.start, min([tail.start - 1, *begun.values()]))  # the tail may begin with the batch of an entry
    previous: tuple[BatchHeader, Buffer] | None = None
    try:
        for header, batch, is_aborted in committed_batches(admin, partition, range(start, tail.stop)):
            is_wanted = header.base_offset >= (
                begun.get(header.producer_id, tail.start) if header.is_transactional else tail.start
            )
            if is_wanted and not is_aborted and not header.is_control:
                yield from _records_of(header, batch, previous)
            previous = header, batch
    except BatchError as error:
        raise Refused(ErrorCode.corrupt_message, f"the tail of {partition} cannot be read: {error}") from error


def _records_of(header: BatchHeader, batch: Buffer, previous: tuple[BatchHeader, Buffer] | None) -> Iterator[Record]:
    """Return the records that a producer has sent in a batch, including those that the entry before it has delayed."""
    records = iterate_records(batch, header, decompressed_bytes_max=BATCH_BYTES_MAX)
    if previous is None or not is_entry(previous[0]) or not is_completed(previous[0], header):
        return records
    entry = read_entry(previous[1])
    if entry.kind not in PAIRED:
        return records
    if entry.kind is EntryType.DELIVERED:
        return iter(())
    return chain((as_sent(item, previous[0].max_timestamp) for item in entry.items), records)


def _in_batches(records: Iterator[Record]) -> Iterator[list[Record]]:
    batch: list[Record] = []
    size = 0
    for record in records:
        batch.append(record)
        size += RECORD_OVERHEAD + len(record.key or b"") + len(record.value or b"")
        size += sum(len(name) + len(value or b"") for name, value in record.headers)
        if size >= WRITTEN_BYTES:
            yield batch
            batch = []
            size = 0
    if batch:
        yield batch


class _Writer:
    """Creates the topic of a tail, and appends to it as an idempotent producer."""

    def __init__(self, admin: Admin, target: targets.NewTarget) -> None:
        self._admin = admin
        targets.create_for_copying(admin, target)
        body = {"transactional_id": None, "producer_id": -1, "producer_epoch": -1}
        self._producer = admin.transport.request(ApiKey.INIT_PRODUCER_ID, body)
        self._sequences: dict[TopicPartition, int] = {}
        self.count = 0

    def write(self, partition: TopicPartition, records: Sequence[Record]) -> None:
        """Append records, and return when they are committed."""
        sequence = self._sequences.get(partition, 0)
        numbered = [replace(record, offset=number) for number, record in enumerate(records)]
        producer = self._producer
        batch = build_batch(
            numbered, producer_id=producer.producer_id, producer_epoch=producer.producer_epoch, base_sequence=sequence
        )
        self._admin.transport.persist(partial(self._send, partition, batch))
        self._sequences[partition] = (sequence + len(records)) % 2**31
        self.count += len(records)

    def _send(self, partition: TopicPartition, batch: bytes) -> None:
        leader = leaders(self._admin.transport, [partition])[partition]
        if not isinstance(leader, int):
            raise Unavailable(f"{partition} has no leader: {leader}")
        produce_batch(self._admin.transport, partition, batch, leader=leader)
