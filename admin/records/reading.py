"""Reads partitions from given offsets to given ends, outside any consumer group.

The end of a span is not always behind a record: transaction markers, aborted records, empty batches and compaction leave offsets
without one. So a partition is complete when a record, or librdkafka's notice of the present end, has reached that offset.
A notice of an earlier end completes nothing: a transaction may be open, or a new leader may know a lower high watermark.
"""

import math
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from operator import methodcaller
from types import TracebackType
from typing import Any, NamedTuple, Self

import confluent_kafka
from confluent_kafka import KafkaError, KafkaException, Message

from quorumlog.admin.errors import Unavailable
from quorumlog.admin.settings.servers import Servers
from quorumlog.wire.ids import TopicPartition

from . import clients
from .continuity import OUT_OF_RANGE, UNKNOWN, Gap, OnDeleted, Position, RecordsLost, TopicWatch, explain
from .member import Member
from .polling import BATCH_MAX, POLL_S, partition_of
from .positions import Span

__all__ = ["Batching", "Gap", "Member", "Polled", "Reader", "partition_of"]

QUIET_S = 30.0  # longer than a failover; a partition without a leader sends nothing
SETTINGS = {
    "auto.offset.reset": "error",
    "fetch.queue.backoff.ms": 10,  # a full queue would wait for a second,
    "fetch.wait.max.ms": 100,  # and a request at the end of a partition for half a second
}
GAPLESS = {  # `needed` by a reader that must notice each missing record
    "isolation.level": "read_committed",
    "auto.offset.reset": "error",
    "check.crcs": True,
}
SKIPS_DELETED = {"auto.offset.reset": "earliest"}  # for a reader that only shows what a topic has now
SMALL_QUEUE = {
    "queued.max.messages.kbytes": 4 << 10,
    "queued.min.messages": 10_000,
    "fetch.queue.backoff.ms": 2,
    "fetch.wait.max.ms": 20,
}
FETCH_BYTES = 256 << 10  # a response is decompressed at once; a larger batch is still sent
_error, _topic, _number = map(methodcaller, ("error", "topic", "partition"))


class Batching(NamedTuple):
    """The limits of one poll of a `Reader`. With `lingers`, it waits for more records after the first one.

    After a poll with records, the next one waits up to `gather_s` for a full batch. That limits the rate of small polls.
    """

    records_max: int = BATCH_MAX
    bytes_max: int = 2 << 20
    wait_s: float = POLL_S
    lingers: bool = False
    gather_s: float = 0.0


GATHER_S = 0.02  # for a reader that sends a request after each poll
SMALL_BATCHES = Batching()
WATCHED_BATCHES = Batching(10_000, 8 << 20, gather_s=GATHER_S)


class Polled(NamedTuple):
    """The result of one poll. `positions` has the partitions that have sent records, or have reported their present end."""

    records: list[Message]
    positions: dict[TopicPartition, Position]
    gaps: dict[TopicPartition, Gap]
    lasts: dict[TopicPartition, Message]  # the last record of each partition; a position behind a marker lacks its epoch


class Reader:
    """A consumer outside any group, for one pass after another. Use it in a `with` statement. Raises AdminError.

    A pass stops with an error if the cluster has deleted records before they were read, or has lost records that were read.

    ```python
    with Reader(admin.servers) as reader:
        for message in reader.read(spans(admin, admin.topics.describe("orders").places())):
            print(message.key(), message.value())
    ```

    Args:
        servers: The cluster. If it is a configuration of librdkafka, errors of librdkafka are raised as KafkaException.
        settings: Settings of librdkafka, which those of `servers` override.
        needed: Settings of librdkafka that the result depends on.
        tolerates: Selects errors that are ignored, so that librdkafka tries again. After OFFSET_OUT_OF_RANGE, it does so at
            the start of the log.
        watch: Lets a pass stop if its topic is created again. That takes one request for each poll with records.
    """

    def __init__(
        self,
        servers: clients.Target,
        settings: Mapping[str, Any] | None = None,
        *,
        needed: Mapping[str, Any] | None = None,
        batching: Batching = SMALL_BATCHES,
        tolerates: Callable[[KafkaError], bool] = lambda _error: False,
        watch: TopicWatch | None = None,
    ) -> None:
        self._servers = servers
        self._batching = batching
        self._tolerates = tolerates
        self._watch = watch
        needed = {**(needed or {}), "enable.partition.eof": True}
        skipping = SKIPS_DELETED if tolerates(KafkaError(KafkaError.OFFSET_OUT_OF_RANGE)) else {}
        self._consumer = clients.consumer(servers, {**SETTINGS, **skipping, **(settings or {})}, needed)
        self._ends: dict[TopicPartition, int] = {}  # of the partitions that are not complete
        self._positions: dict[TopicPartition, Position] = {}
        self._at_once = 8  # until the size of the records is known
        self._is_busy = False  # the last poll had messages
        self._check_s = QUIET_S  # how long a poll waits for the topic ids

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None, /) -> None:
        self._consumer.close()

    @property
    def is_complete(self) -> bool:
        """Whether the current pass has reached the end of each of its spans."""
        return not self._ends

    @property
    def offsets(self) -> dict[TopicPartition, int]:
        """The next offset in each partition of the pass. It is negative while it is not known."""
        return {partition: position.offset for partition, position in self._positions.items()}

    def span_of(self, partition: TopicPartition) -> Span:
        """Request the range of offsets that this reader can read now in a partition.

        With an `Admin`, `spans` does so for many partitions at once.
        """
        with clients.translated(self._servers):
            return Span(*self._consumer.get_watermark_offsets(confluent_kafka.TopicPartition(*partition), QUIET_S))

    # --- a whole pass

    def read(self, wanted: Mapping[TopicPartition, Span], quiet_s: float = QUIET_S) -> Iterator[Message]:
        """Yield all records of the spans, in order within each partition. Raises Unavailable if none arrives for `quiet_s`."""
        return (message for batch in self.batches(wanted, quiet_s) for message in batch)

    def batches(
        self, wanted: Mapping[TopicPartition, Span], quiet_s: float | None = QUIET_S, skip: OnDeleted | None = None
    ) -> Iterator[list[Message]]:
        """Yield all records of the spans in lists of a limited size. While nothing arrives, an empty list follows each poll.

        `skip` is called with the error about deleted records. If it returns, the pass continues after them.
        """
        yield from self._pass(wanted, quiet_s, skip)
        if self._ends:
            reason = clients.complaint(self._servers) or "it may have no leader; see `quorumlog cluster health`"
            raise Unavailable(f"{min(self._ends)} sends no records for {quiet_s:g} s: {reason}")

    def follow(
        self, wanted: Mapping[TopicPartition, Span], quiet_s: float | None = None, skip: OnDeleted | None = None
    ) -> Iterator[Message]:
        """Yield the records of the spans, and stop without an error if none arrives for `quiet_s`. A span can end at ENDLESS."""
        return (message for batch in self._pass(wanted, quiet_s, skip) for message in batch)

    def _pass(
        self, wanted: Mapping[TopicPartition, Span], quiet_s: float | None, skip: OnDeleted | None
    ) -> Iterator[list[Message]]:
        """Assign the spans, and yield the records of each poll until all are complete, or none arrives for `quiet_s`."""
        self.assign(wanted)
        self._check_s = math.inf if quiet_s is None else max(quiet_s, QUIET_S)
        last_s = time.monotonic()
        while self._ends and not self._is_idle(last_s, quiet_s):
            polled = self.poll()
            yield polled.records  # before an error at a gap, because the positions are past them
            for gap in polled.gaps.values():
                if gap.partition in self._ends:  # the caller may have removed it
                    self._on_gap(gap, skip)
            if polled.gaps and self.is_complete:
                yield []  # the caller sees `is_complete` with the last list
            last_s = time.monotonic() if polled.records else last_s
        if self._watch and self.is_complete:
            self._watch.check()

    def _is_idle(self, since_s: float, quiet_s: float | None) -> bool:
        return quiet_s is not None and time.monotonic() - since_s > quiet_s

    def _on_gap(self, gap: Gap, skip: OnDeleted | None) -> None:
        """Raise the error that explains a gap, or continue the partition after it if `skip` allows that."""
        if self._watch:
            self._watch.check()
        with clients.translated(self._servers):
            if gap.is_unknown:
                raise KafkaException(gap.error)
        start = gap.offset
        if gap.offset >= 0:  # otherwise librdkafka has failed to find the start or the end of the log, and tries again
            log = self.span_of(gap.partition)
            cause = explain(gap.partition, gap.offset, start=log.start, end=log.end)
            if skip is None or isinstance(cause, RecordsLost):
                raise cause
            skip(cause)
            start = log.start
        rest = Span(start, self._ends[gap.partition])
        self.remove(gap.partition)
        self.add({gap.partition: rest})

    # --- single steps, for a program with a loop of its own

    def assign(self, wanted: Mapping[TopicPartition, Span]) -> None:
        """Begin a pass over these spans, and end the previous one."""
        self._ends = {}
        self._positions = {}
        with clients.translated(self._servers):
            self._consumer.assign(self._register(wanted))

    def add(self, wanted: Mapping[TopicPartition, Span]) -> None:
        """Add partitions to the pass. Those that it reads already continue as before."""
        with clients.translated(self._servers):
            if added := self._register(wanted):
                self._consumer.incremental_assign(added)

    def remove(self, partition: TopicPartition) -> None:
        """Stop fetching a partition. It counts as complete."""
        if self._ends.pop(partition, None) is not None:
            with clients.translated(self._servers):
                self._consumer.incremental_unassign([confluent_kafka.TopicPartition(*partition)])

    def poll(self) -> Polled:
        """Fetch the next records, and return them with the new positions and any gaps.

        After a gap, the position of its partition stays correct.
        """
        with clients.translated(self._servers):
            records = self._take()
            if events := list(filter(_error, records)):
                records = [record for record in records if record.error() is None]
            if self._watch and records:
                self._watch.check(map(_topic, records), timeout_s=self._check_s)
            polled = self._on_records(records)
            for event in events:
                self._on_event(event, polled)
        return polled

    def _register(self, wanted: Mapping[TopicPartition, Span]) -> list[confluent_kafka.TopicPartition]:
        """Record the spans that are new and not empty, and return their starts for librdkafka."""
        new = {partition: span for partition, span in wanted.items() if span.start < span.end and partition not in self._ends}
        for partition, span in new.items():
            self._positions[partition], self._ends[partition] = Position(span.start, span.epoch), span.end
        # With the epoch, the leader notices if its log was truncated and written anew below the position (KIP-320).
        return [
            confluent_kafka.TopicPartition(*partition, span.start, leader_epoch=-1 if span.epoch is None else span.epoch)
            for partition, span in new.items()
        ]

    def _take(self) -> list[Message]:
        """Take a batch from librdkafka. `consume` waits until it has its whole number of messages."""
        records_max, bytes_max, wait_s, lingers, gather_s = self._batching
        if lingers:
            messages = self._consumer.consume(self._at_once, wait_s)
        elif gather_s and self._is_busy:
            messages = self._consumer.consume(self._at_once, gather_s)
        else:
            messages = self._consumer.consume(self._at_once, 0) or self._consumer.consume(1, wait_s)
        self._is_busy = bool(messages)
        if messages:
            self._at_once = max(1, min(records_max, 4 * self._at_once, bytes_max // (1 + max(map(len, messages)))))
        return messages

    def _on_records(self, records: list[Message]) -> Polled:
        """Advance the positions, and drop records behind the ends. Usually this needs no step in Python for each record."""
        kept = lasts = _last_records(records)
        if any((last.offset() or 0) >= self._ends.get(partition, 0) for partition, last in lasts.items()):
            records = [record for record in records if (record.offset() or 0) < self._ends.get(partition_of(record), 0)]
            kept = _last_records(records)
        positions = {
            partition: self._advance(partition, Position((last.offset() or 0) + 1, last.leader_epoch()))
            for partition, last in lasts.items()
            if partition in self._ends
        }
        return Polled(records, positions, {}, kept)

    def _on_event(self, event: Message, polled: Polled) -> None:
        """Add the present end of a partition, or a gap, to the result. Raises KafkaException for other errors."""
        error = event.error()
        partition = partition_of(event)
        assert error is not None
        code = error.code()
        position = self._positions[partition] if partition in self._ends else None
        if code == KafkaError.GROUP_AUTHORIZATION_FAILED:
            return  # librdkafka requests the coordinator of a group that is not used
        if code == KafkaError._PARTITION_EOF:
            if position is not None:
                end = event.offset() or 0
                polled.positions[partition] = self._advance(partition, Position(end)) if end > position.offset else position
        elif code in OUT_OF_RANGE or (code in UNKNOWN and not self._tolerates(error)):
            if position is not None:
                polled.gaps[partition] = Gap(partition, position.offset, error)
        elif not self._tolerates(error):
            raise KafkaException(error)

    def _advance(self, partition: TopicPartition, position: Position) -> Position:
        """Move a position, at most to the end of its span. A complete partition is not fetched: producers may still write."""
        end = self._ends[partition]
        if position.offset >= end:
            self.remove(partition)
        self._positions[partition] = position if position.offset <= end else Position(end)
        return self._positions[partition]


def _last_records(records: list[Message]) -> dict[TopicPartition, Message]:
    """Return the last record of each partition in the list."""
    names: Iterable[object] = map(_number, records)
    if len(set(map(_topic, records))) > 1:  # pairs take twice as long
        names = zip(map(_topic, records), names, strict=True)
    return {partition_of(last): last for last in dict(zip(names, records, strict=True)).values()}


def low_memory_settings(servers: Servers) -> dict[str, Any]:
    """Return settings for a `Reader` that uses little memory.

    By default, librdkafka prefetches 64 MB, and 50 MB more from each node.
    """
    sizes = dict.fromkeys(("fetch.max.bytes", "message.max.bytes"), FETCH_BYTES)  # the second must not exceed the first
    return SMALL_QUEUE | ({} if sizes.keys() & dict(servers.tuning) else sizes)


def reads_committed(servers: Servers) -> bool:
    """Return whether consumers with these settings read only committed records, and so stop at an open transaction."""
    return dict(servers.tuning).get("isolation.level", "").lower() != "read_uncommitted"
