"""Delayed records that are not due yet: `Admin.delays`."""

import heapq
import json
import math
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import batched, islice
from typing import Any

from quorumlog.wire.delays import DELIVER_AFTER, DELIVER_CANCEL, ID_BYTES_MAX, OFFSET_ID, REQUEST_HEADERS
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.reports import ENTRY_RANGES, WAITING_COUNTS, WAITING_RECORDS, EntryRange, Waiting

from .configs import Configs, Resource
from .errors import InvalidInput, Unavailable, Unsupported
from .json_values import typed
from .producing import produce_batch
from .topics import Topics
from .transport import Transport
from .wording import counted

__all__ = ["Cancellation", "DelayedRecord", "Delays", "EntryRange", "Waiting"]

ENABLE = "quorumlog.delay.enable"
IGNORE_HEADERS = "quorumlog.delay.ignore.headers"
CANCELLATIONS_MAX = 1_000  # in one batch


@dataclass(frozen=True, slots=True)
class DelayedRecord:
    """A record that waits in a partition until it is due.

    `offset` is the offset that its producer received. Without a `deliver-id`, `id` is @ and that offset.

    `key` has at most 200 bytes of the key. In both, bytes that are not UTF-8 are escaped.
    """

    partition: int
    offset: int
    due_ms: int
    id: str
    key: str | None
    bytes: int


@dataclass(frozen=True, slots=True)
class Cancellation:
    """The result of cancelling delayed records.

    The records in `too_late` became due during the cancellation, so they may have been delivered.
    """

    cancelled: list[DelayedRecord]
    too_late: list[DelayedRecord]


def refuses_delays(settings: Mapping[str, str]) -> bool:
    """Return whether a topic's described settings show that it refuses a record with a delay header."""
    return settings.get(ENABLE) == "false" == settings.get(IGNORE_HEADERS)


def is_delay_header(name: str) -> bool:
    """Return whether a header of this name asks for a delay or a cancellation."""
    return name.lower() in REQUEST_HEADERS


def delay_header(delay_s: float) -> tuple[str, bytes]:
    """Return the header with which a record is delivered after this time."""
    return DELIVER_AFTER, b"%d" % math.ceil(delay_s * 1000)


class Delays:
    """Counts, lists and cancels delayed records that are not due yet. Each method raises AdminError."""

    def __init__(self, transport: Transport, topics: Topics, configs: Configs) -> None:
        self._transport = transport
        self._topics = topics
        self._configs = configs

    def are_enabled(self, topic: str) -> bool:
        """Return whether a topic holds delayed records back. Otherwise it delivers them at once."""
        return self._configs.of_topic(topic).get(ENABLE) == "true"

    def counts(self, topic: str) -> list[Waiting]:
        """Return the number of waiting records for each partition of a topic, in order.

        It needs DESCRIBE_CONFIGS on the topic.
        """
        return self._of_leaders(topic, WAITING_COUNTS.name, Waiting)

    def entry_ranges(self, topic: str) -> list[EntryRange]:
        """Return for each partition of a topic, in order, where its log has the entries of waiting records."""
        return self._of_leaders(topic, ENTRY_RANGES.name, EntryRange)

    def _of_leaders[Report](self, topic: str, name: str, kind: type[Report]) -> list[Report]:
        """Return a report for each partition of a topic, in order, from its leader."""

        def attempt() -> list[Report]:
            described = self._topics.describe(topic)
            by_partition = {
                entry["partition"]: typed(kind, entry)
                for node in sorted(set(described.leaders().values()))
                for entry in self._state(topic, name, node)
            }
            if missing := [place for place in described.places() if place.partition not in by_partition]:
                raise Unavailable(f"{missing[0]} has no leader")
            return [by_partition[partition.number] for partition in described.partitions]

        return self._transport.persist(attempt)

    def left_out(self, topic: str, settings: Mapping[str, str]) -> str | None:
        """Return a warning that a copy of the topic omits its waiting records, or None if none waits."""
        try:
            # Records may wait although the setting is off.
            waiting = sum(count.waiting for count in self.counts(topic)) if ENABLE in settings else 0
        except Unsupported:
            return None
        if not waiting:
            return None
        due = "it is not due yet" if waiting == 1 else "they are not due yet"
        return f"{topic}: {counted(waiting, 'delayed record is', 'delayed records are')} left out, because {due}"

    def records(
        self, topic: str, partitions: Sequence[int] = (), *, record_id: str | None = None, limit: int | None = None
    ) -> list[DelayedRecord]:
        """Return the waiting records of these partitions, or of all, in the order in which they become due.

        It needs READ on the topic, too.

        Records of an open transaction are found only by their id.
        """
        name = None if record_id is None else _encoded(record_id)
        wanted = {topic_partition.partition for topic_partition in self._topics.describe(topic).places(partitions)}
        per_partition = [
            self._records(topic, count.partition, name)
            for count in self.counts(topic)
            if count.waiting and count.partition in wanted
        ]
        if name is not None:  # they come in the order of their offsets
            per_partition = [iter(sorted(records, key=_order)) for records in per_partition]
        return list(islice(heapq.merge(*per_partition, key=_order), limit))

    def cancel(self, topic: str, record_id: str, partitions: Sequence[int] = (), *, validate_only: bool = False) -> Cancellation:
        """Cancel the waiting records with this id; the result is empty if there are none. It needs WRITE on the topic, too."""
        if record_id.startswith(OFFSET_ID) and len(self._topics.describe(topic).places(partitions)) != 1:
            raise InvalidInput(f"{record_id} is an offset, which each partition has: name one partition")
        waiting = self.records(topic, partitions, record_id=record_id)
        if waiting:
            self._check_enabled(topic)
        for number in () if validate_only else sorted({record.partition for record in waiting}):
            self._send_cancellations(TopicPartition(topic, number), [_encoded(record_id)])
        return self._outcome(topic, waiting)

    def cancel_all(self, topic: str, ends: Mapping[TopicPartition, int] | None = None) -> Cancellation:
        """Cancel the records that wait in a topic, except those of open transactions. It needs the permissions of `cancel`.

        With `ends`, only the records that were produced below these offsets are cancelled.
        """
        waiting: list[DelayedRecord] = []
        for count in self.counts(topic):
            if count.waiting:
                self._check_enabled(topic)
                partition = TopicPartition(topic, count.partition)
                end = math.inf if ends is None else ends.get(partition, 0)
                records = [record for record in self._records(topic, count.partition, None) if record.offset < end]
                for batch in batched(records, CANCELLATIONS_MAX, strict=False):
                    self._send_cancellations(partition, [_encoded(f"{OFFSET_ID}{record.offset}") for record in batch])
                waiting += records
        return self._outcome(topic, waiting)

    def _outcome(self, topic: str, waiting: Sequence[DelayedRecord]) -> Cancellation:
        """Return the result for records whose cancellations have just been sent."""
        now_ms = {count.partition: count.now_ms for count in self.counts(topic)} if waiting else {}
        return Cancellation(
            cancelled=[record for record in waiting if record.due_ms > now_ms[record.partition]],
            too_late=[record for record in waiting if record.due_ms <= now_ms[record.partition]],
        )

    def _check_enabled(self, topic: str) -> None:
        if not self.are_enabled(topic):
            raise InvalidInput(f"topic {topic!r} would take a cancellation for an ordinary record: set {ENABLE}=true first")

    def _records(self, topic: str, number: int, name: bytes | None) -> Iterator[DelayedRecord]:
        """Yield the waiting records of one partition, page by page: all, or those with an id."""
        query: dict[str, Any] = {"partition": number} | ({"id": name.hex()} if name else {})

        def attempt() -> Any:
            return self._state(topic, f"{WAITING_RECORDS.name}:{json.dumps(query)}", self._leader(TopicPartition(topic, number)))

        while page := self._transport.persist(attempt):
            for entry in page:
                shown = _text(entry["id"]) or f"{OFFSET_ID}{entry['offset']}"
                key = None if entry["key"] is None else _text(entry["key"])
                yield typed(DelayedRecord, entry | {"partition": number, "id": shown, "key": key})
            query["after"] = page[-1]["due_ms"], page[-1]["offset"]

    def _send_cancellations(self, partition: TopicPartition, names: Sequence[bytes]) -> None:
        """Produce the records that cancel the partition's delayed records with these ids."""
        from quorumlog.wire.records.record import Record, build_batch  # it loads the libraries for compression

        # A compacted topic needs a key. An empty one limits the cancellation to this partition.
        now_ms = int(time.time() * 1000)
        batch = build_batch(
            [
                Record(offset=index, timestamp=now_ms, key=b"", headers=((DELIVER_CANCEL, name),))
                for index, name in enumerate(names)
            ]
        )
        self._transport.persist(lambda: produce_batch(self._transport, partition, batch, leader=self._leader(partition)))

    def _state(self, topic: str, name: str, node: int) -> Any:
        """Read a report about the topic's delayed records from a node. Raises Unsupported if the node has none."""
        state = self._configs.state(Resource.topic(topic), name, node=node)
        if state is None:
            raise Unsupported("this cluster has no delayed records")
        return state

    def _leader(self, partition: TopicPartition) -> int:
        leader = self._topics.describe(partition.topic).leaders().get(partition)
        if leader is None:
            raise Unavailable(f"{partition} has no leader")
        return leader


def _order(record: DelayedRecord) -> tuple[int, int, int]:
    return record.due_ms, record.partition, record.offset


def _encoded(record_id: str) -> bytes:
    name = record_id.encode(errors="surrogateescape")
    if not 0 < len(name) <= ID_BYTES_MAX:
        raise InvalidInput(f"an id has 1 to {ID_BYTES_MAX} bytes, not {len(name)}")
    return name


def _text(digits: str) -> str:
    """Decode hexadecimal digits to text, escaping bytes that are not UTF-8."""
    return bytes.fromhex(digits).decode(errors="backslashreplace")
