"""Reads the partitions of one topic from given offsets to their present ends, as blocks.

Only committed records are read (`read_committed`). The offsets of a partition can have gaps: compaction removes records, and the
markers of transactions have offsets of their own.
"""

import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import Any

import click
from confluent_kafka import Consumer, IsolationLevel, KafkaError, KafkaException, Message, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli import clients
from quorumlog.cli.connection import reach
from quorumlog.cli.records.backup.blocks import Block

QUIET_S = 60.0  # longer than a fail-over
POLL_S = 0.2
AT_ONCE_MAX = 2_000
BLOCK_BYTES, BLOCK_RECORDS = 8 << 20, 20_000  # of all partitions together: what is in memory at a time
SETTINGS = {
    "isolation.level": "read_committed",
    "enable.partition.eof": True,
    "auto.offset.reset": "error",  # a reset to the end would silently leave out records
    "check.crcs": True,
    "queued.max.messages.kbytes": 32 << 10,
    "fetch.queue.backoff.ms": 50,
}
EARLIEST: OffsetSpec = OffsetSpec.earliest()  # type: ignore[no-untyped-call]
LATEST: OffsetSpec = OffsetSpec.latest()  # type: ignore[no-untyped-call]
RESULT_TIMEOUT_S = 2 * clients.REQUEST_TIMEOUT_S


@dataclass(frozen=True, slots=True)
class Span:
    """Offsets of one partition. The epoch is that of the leader that wrote the record before the start, if it is known."""

    start: int
    end: int
    epoch: int | None = None


def offsets_at(
    client: AdminClient, places: Sequence[tuple[str, int]], spec: Any, *, committed: bool = False
) -> dict[tuple[str, int], int]:
    """An offset of each partition. With `committed`, the end is the last stable offset. Raises KafkaException."""
    level = IsolationLevel.READ_COMMITTED if committed else IsolationLevel.READ_UNCOMMITTED

    def request() -> dict[tuple[str, int], int]:
        wanted = {TopicPartition(*place): spec for place in places}
        found = client.list_offsets(wanted, isolation_level=level, request_timeout=clients.REQUEST_TIMEOUT_S)
        try:
            offsets = {(place.topic, place.partition): one.result(RESULT_TIMEOUT_S).offset for place, one in found.items()}
            if min(offsets.values()) < 0:  # librdkafka's result for a partition without a leader has no error
                raise KafkaException(KafkaError(KafkaError.LEADER_NOT_AVAILABLE))
            return offsets
        except KafkaException:
            clients.metadata(client)  # the next attempt needs the present leaders
            raise

    return clients.patiently(request, passing=clients.LEADER_CODES) if places else {}


def spans(client: AdminClient, topic: str, numbers: Sequence[int], notify: Callable[[str], None]) -> dict[int, Span]:
    """What each partition has now, below its last stable offset. Open transactions that hide records are reported."""
    places = [(topic, number) for number in numbers]
    starts = offsets_at(client, places, EARLIEST)
    ends = offsets_at(client, places, LATEST, committed=True)
    for place, last in offsets_at(client, places, LATEST).items():
        if last - ends[place] > AT_ONCE_MAX:  # a few are normal while transactional producers work
            notify(f"{topic}:{place[1]}: an open transaction hides the records from offset {ends[place]}")
    return {place[1]: Span(starts[place], max(starts[place], ends[place])) for place in places}


class TopicReading:
    """One pass over some partitions of a topic. `epochs` has the leader epoch of the last record of each partition."""

    def __init__(self, servers: Servers, topic: str, wanted: Mapping[int, Span], notify: Callable[[str], None]) -> None:
        self._servers, self._topic, self._notify = servers, topic, notify
        self._wanted = dict(wanted)
        self._open = {number for number, span in wanted.items() if span.start < span.end}
        self._positions = {number: span.start for number, span in wanted.items()}
        self._assigned: set[int] = set()
        self.epochs: dict[int, int | None] = {number: span.epoch for number, span in wanted.items()}

    def blocks(self) -> Iterator[Block]:
        """All records of the spans. Raises ClickException and KafkaException."""
        if not self._open:
            return
        with closing(clients.consumer(self._servers, SETTINGS)) as consumer:
            consumer.assign([self._place(number) for number in sorted(self._open)])
            self._assigned = set(self._open)
            last_s = time.monotonic()
            gathered: defaultdict[int, list[Message]] = defaultdict(list)
            count = size = 0
            while self._open:
                messages = consumer.consume(AT_ONCE_MAX, POLL_S)
                if messages:
                    last_s = time.monotonic()
                elif time.monotonic() - last_s > QUIET_S:
                    raise click.ClickException(self._silence())
                for message in messages:
                    if message.error() is not None:
                        self._on_event(consumer, message)
                    elif self._is_wanted(message):
                        gathered[message.partition() or 0].append(message)
                        count, size = count + 1, size + len(message)
                self._release(consumer)
                if count >= BLOCK_RECORDS or size >= BLOCK_BYTES or not self._open:
                    yield from (self._block(number, found) for number, found in gathered.items())
                    gathered.clear()
                    count = size = 0

    def _release(self, consumer: Consumer) -> None:
        """Stop to fetch partitions that are complete: producers may still write to them."""
        if done := self._assigned - self._open:
            consumer.incremental_unassign([TopicPartition(self._topic, number) for number in done])
            self._assigned -= done

    def _place(self, number: int) -> TopicPartition:
        # With the epoch, the leader notices if its log was truncated and written anew below this position (KIP-320).
        epoch = self.epochs[number]
        return TopicPartition(self._topic, number, self._positions[number], leader_epoch=-1 if epoch is None else epoch)

    def _is_wanted(self, message: Message) -> bool:
        number, offset = message.partition(), message.offset()
        assert number is not None and offset is not None, "a consumed message without its place"
        if number not in self._open:
            return False
        end = self._wanted[number].end
        self._positions[number] = offset + 1
        if offset + 1 >= end:
            self._open.discard(number)
        return offset < end

    def _on_event(self, consumer: Consumer, message: Message) -> None:
        """The end of a partition, or an error. Raises KafkaException and ClickException."""
        error, number, offset = message.error(), message.partition(), message.offset()
        assert error is not None
        if error.code() == KafkaError.GROUP_AUTHORIZATION_FAILED:
            return  # librdkafka requests the coordinator of a group that this command does not use
        if number not in self._open:
            return
        if error.code() == KafkaError._PARTITION_EOF:
            # A new leader can know a lower high watermark for some time: that is not the end.
            if offset is not None and offset >= self._wanted[number].end:
                self._open.discard(number)
            return
        if error.code() not in (KafkaError._AUTO_OFFSET_RESET, KafkaError.OFFSET_OUT_OF_RANGE, KafkaError._LOG_TRUNCATION):
            raise KafkaException(error)
        self._skip_deleted(consumer, number, error)

    def _skip_deleted(self, consumer: Consumer, number: int, error: KafkaError) -> None:
        """Continue at the log start offset, if retention or DeleteRecords has moved it beyond the position."""
        position, place = self._positions[number], TopicPartition(self._topic, number)
        low, high = clients.watermarks(consumer, place)
        if low <= position:
            raise click.ClickException(
                f"{self._topic}:{number} does not continue at offset {position}; it has {low} to {high}. The cluster has lost "
                f"records, or replaced them, after a leader that was not in sync was elected ({error.name()})"
            )
        self._notify(f"{self._topic}:{number}: the cluster deleted offsets {position} to {low - 1} before they were read")
        self._positions[number], self.epochs[number] = low, None
        if low < self._wanted[number].end:
            consumer.incremental_unassign([place])
            consumer.incremental_assign([self._place(number)])
        else:
            self._open.discard(number)

    def _block(self, number: int, found: Sequence[Message]) -> Block:
        self.epochs[number] = found[-1].leader_epoch()
        return Block(
            number,
            [one.offset() or 0 for one in found],
            [one.timestamp()[1] for one in found],
            [one.key() for one in found],
            [one.value() for one in found],
            [one.headers() for one in found],  # type: ignore[misc]
        )

    def _silence(self) -> str:
        reason = reach.complaint(self._servers) or "its partition may have no leader"
        return f"{self._topic}:{min(self._open)} sends no records for {QUIET_S:g} s: {reason}"
