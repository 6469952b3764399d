"""A table in the memory of a service, or on its disk, that has the latest value of each key of a compacted topic.

    with View("customers", {"bootstrap.servers": "localhost:9092"}, decode=json.loads) as customers:
        name = customers["c1"]["name"]

A thread follows the topic. The view uses no consumer group: each process reads all partitions.
"""

import base64
import logging
import threading
import time
from collections.abc import Callable, ItemsView, Iterator, Mapping, ValuesView
from contextlib import closing
from pathlib import Path
from typing import Any, Self, overload

from confluent_kafka import KafkaError, KafkaException

from quorumlog.admin import AdminError, NotFound, TopicPartition, Unavailable
from quorumlog.admin.records.history import Diverged, StoredPosition
from quorumlog.admin.records.positions import START, Span
from quorumlog.admin.records.reading import GATHER_S, Batching, Polled, Reader
from quorumlog.admin.records.tombstones import may_be_purged
from quorumlog.clients.histories import Histories
from quorumlog.clients.projections.entries import Change, Entries, MemoryEntries, ViewError, decoded, open_entries
from quorumlog.clients.projections.topics import TopicEnds, TopicInfo, TopicInspector, now_ms, retry_until_closing

MEMORY_BYTES_MAX = 2**30
TIMEOUT_S = 30.0
BATCHING = Batching(5000, 16 << 20, wait_s=0.1, gather_s=GATHER_S)  # between two transactions
SETTINGS = {"group.id": "quorumlog-view", "fetch.wait.max.ms": 500}  # a view is idle most of the time
NEEDED = {"enable.auto.commit": False, "auto.offset.reset": "error"}
REFRESH_S = 60.0  # between two checks for new partitions, and whether the end is still reached. Less if tombstones stay briefly.
REFUSALS = {KafkaError.TOPIC_AUTHORIZATION_FAILED, KafkaError.TOPIC_EXCEPTION, KafkaError._AUTHENTICATION}

log = logging.getLogger(__name__)


def as_bytes(value: bytes) -> Any:
    return value


class View[Value_co](Mapping[str, Value_co]):
    """A read-only mapping with the latest value of each key of a compacted topic, kept current by a background thread.

    All threads can read it. Every read raises ViewError if the background thread has failed.
    """

    @overload
    def __init__(
        self: View[bytes],
        topic: str,
        settings: Mapping[str, Any],
        *,
        path: str | Path | None = None,
        memory_max_bytes: int = MEMORY_BYTES_MAX,
        timeout_s: float = TIMEOUT_S,
    ) -> None: ...

    @overload
    def __init__(
        self,
        topic: str,
        settings: Mapping[str, Any],
        *,
        decode: Callable[[bytes], Value_co],
        path: str | Path | None = None,
        memory_max_bytes: int = MEMORY_BYTES_MAX,
        timeout_s: float = TIMEOUT_S,
    ) -> None: ...

    def __init__(
        self,
        topic: str,
        settings: Mapping[str, Any],
        *,
        decode: Callable[[bytes], Value_co] = as_bytes,
        path: str | Path | None = None,
        memory_max_bytes: int = MEMORY_BYTES_MAX,
        timeout_s: float = TIMEOUT_S,
    ) -> None:
        """Start following the topic, and wait until the view has every record that the topic has now.

        settings    confluent-kafka's: where the cluster is, and how to authenticate
        decode      converts the stored bytes to a value, at each read
        path        a file that keeps the view on disk. The next start continues with it.
        timeout_s   ViewError is raised if no record arrives for this long before the view is ready
        """
        self._topic = topic
        self._decode = decode
        self._changed = threading.Condition()
        self._closing = threading.Event()
        self._error: Exception | None = None
        self._entries: Entries = open_entries(path, topic) if path else MemoryEntries(memory_max_bytes)
        self._is_ready = False
        self._received = 0
        self._topics = TopicInspector(topic, settings)
        self._settings = dict(settings)
        self._thread = threading.Thread(target=self._run, name=f"view of {topic}", daemon=True)
        self._thread.start()
        try:
            self._wait_until_ready(timeout_s)
        except BaseException:
            self.close()
            raise

    def _wait_until_ready(self, timeout_s: float) -> None:
        with self._changed:
            while not self._is_ready:
                before = self._received
                self._changed.wait_for(lambda: self._is_ready or self._error or self._received > before, timeout_s)  # noqa: B023
                self._check()
                if not self._is_ready and self._received == before:
                    raise ViewError(
                        f"the view of {self._topic} is not ready: no record for {timeout_s:g} s, {before} before that"
                    )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._closing.set()
        with self._changed:
            self._changed.notify_all()
        self._thread.join()
        self._entries.close()

    # Reading.

    def __getitem__(self, key: str) -> Value_co:
        self._check()
        value = self._entries.get(key)
        if value is None:
            raise KeyError(key)
        return self._decode(value)

    def __iter__(self) -> Iterator[str]:
        """Iterate over a snapshot of the current keys."""
        self._check()
        return iter(self._entries.keys())

    def items(self) -> ItemsView[str, Value_co]:
        """Return the keys with their decoded values. Keys that are deleted during an iteration are skipped."""
        return _Items(self)

    def values(self) -> ValuesView[Value_co]:
        return _Values(self)

    def _present(self) -> Iterator[tuple[str, Value_co]]:
        for key in self:
            value = self._entries.get(key)
            if value is not None:
                yield key, self._decode(value)

    def __len__(self) -> int:
        self._check()
        return len(self._entries)

    def __contains__(self, key: object) -> bool:
        self._check()
        return isinstance(key, str) and self._entries.get(key) is not None

    def wait_for(self, partition: int, offset: int, timeout_s: float = TIMEOUT_S) -> None:
        """Block until the view has applied the record at this offset, so that a service can read its own write.

        Raises TimeoutError.
        """
        with self._changed:
            self._changed.wait_for(
                lambda: self._error or self._closing.is_set() or self._entries.positions.get(partition, 0) > offset, timeout_s
            )
            self._check()
            position = self._entries.positions.get(partition, 0)
            if position <= offset:
                raise TimeoutError(
                    f"{self._topic}-{partition}: the view is at offset {position}, and has not passed offset {offset}"
                )

    def _check(self) -> None:
        """Raise ViewError if the view has failed or is closed."""
        if self._error:
            raise ViewError(f"the view of {self._topic} has ended: {reason_of(self._error)}") from self._error
        if self._closing.is_set():
            raise ViewError(f"the view of {self._topic} is closed")

    # The thread.

    def _run(self) -> None:
        """Follow the topic until the view is closed, and rebuild the entries whenever they are outdated."""
        try:
            entries = self._entries
            info = self._topics.info()
            self._info = info
            self._refresh_s = min(REFRESH_S, info.delete_retention_ms / 10_000)
            if not entries.positions:
                entries.topic_id = info.topic_id
                entries.complete_ms = now_ms()
            elif not retry_until_closing(lambda: self._resume(info), self._closing) or is_outdated(entries, info):
                entries = self._successor(info)
            while not self._closing.is_set():
                self._follow(entries)
                if not self._closing.is_set():
                    entries = self._successor(retry_until_closing(self._topics.info, self._closing))
        except Exception as error:
            with self._changed:
                self._error = error
                self._changed.notify_all()

    def _resume(self, info: TopicInfo) -> bool:
        """Check the stored positions with the cluster, and return whether the stored entries can be continued.

        Raises Unavailable if that is not known yet.
        """
        entries = self._entries
        stored = {number: position_in(entries, number)._replace(topic_id=topic_id_of(entries)) for number in entries.positions}
        with closing(Histories(self._settings)) as histories:
            outcomes = histories.resume(self._topic, stored)
        positions = {}
        for number, outcome in outcomes.items():
            if isinstance(outcome, Diverged | NotFound):
                log.warning("%s", outcome)
                return False
            if isinstance(outcome, AdminError):
                raise Unavailable(str(outcome))
            positions[number] = outcome
        entries.topic_id = info.topic_id
        store(entries, [], positions)
        return True

    def _successor(self, info: TopicInfo) -> Entries:
        """Create empty entries in which to rebuild the view. Readers see the former entries until these are complete."""
        log.info("the view of %s is built anew", self._topic)
        entries = self._entries.successor()
        entries.topic_id = info.topic_id
        entries.complete_ms = now_ms()
        return entries

    def _follow(self, entries: Entries) -> None:
        """Apply records until the view is closed, or must be built anew."""
        ends = retry_until_closing(self._topics.ends, self._closing)
        self._settings = self._topics.with_known_nodes(self._settings)
        with (
            closing(Histories(self._settings)) as histories,
            Reader(self._settings, SETTINGS, needed=NEEDED, batching=BATCHING, tolerates=is_transient) as reader,
        ):
            reader.assign(self._spans(entries, ends))
            refresh_at = time.monotonic() + self._refresh_s
            deleted: dict[str, int] | None = {}  # while the view loads, partitions arrive in any order
            while not self._closing.is_set():
                polled = reader.poll()
                if polled.gaps or (has_advanced(entries, polled) and not self._is_same_topic(entries, histories)):
                    return
                self._apply(entries, polled, deleted)
                if deleted is not None and ends.are_reached(entries.positions):
                    deleted = None
                    self._show(entries, ends)
                if time.monotonic() > refresh_at:
                    refresh_at = time.monotonic() + self._refresh_s
                    ends = self._refresh(reader, entries, ends)
                    if is_outdated(entries, self._info):
                        return

    def _is_same_topic(self, entries: Entries, histories: Histories) -> bool:
        """Wait until the cluster names the topic's id, and return whether it is that of the entries.

        Call it after reading: librdkafka knows a topic only by its name, and continues at the same offsets in a new one.
        """

        def request() -> str:
            try:
                return histories.topic_id(self._topic)
            except AdminError as error:
                if error.is_not_permitted:
                    raise
                raise Unavailable(str(error)) from error  # a deleted topic may return

        return not entries.topic_id or retry_until_closing(request, self._closing) == topic_id_of(entries)

    def _spans(self, entries: Entries, ends: TopicEnds) -> dict[TopicPartition, Span]:
        return {TopicPartition(self._topic, number): position_in(entries, number).rest() for number in ends.offsets}

    def _apply(self, entries: Entries, polled: Polled, deleted: dict[str, int] | None) -> None:
        changes: list[Change] = [
            (decoded(key), record.value(), record.partition() or 0)
            for record in polled.records
            if (key := record.key()) is not None
        ]
        require_one_partition(entries, changes, {} if deleted is None else deleted)
        if polled.positions:
            positions = {
                tp.partition: position_in(entries, tp.partition).advanced(position.offset, polled.lasts.get(tp))
                for tp, position in polled.positions.items()
            }
            store(entries, changes, positions)
            with self._changed:
                self._received += len(changes)
                self._changed.notify_all()

    def _show(self, entries: Entries, ends: TopicEnds) -> None:
        """Publish complete entries, so that readers use them from now on."""
        entries.complete_ms = ends.at_ms
        entries.publish()
        with self._changed:
            self._entries = entries
            self._is_ready = True
            self._changed.notify_all()

    def _refresh(self, reader: Reader, entries: Entries, ends: TopicEnds) -> TopicEnds:
        """Start reading new partitions, record up to what time the entries are complete, and return the new end offsets.

        The entries are compared with the former ends. A topic that is always written has new ends that they have not reached.
        """
        if ends.are_reached(entries.positions):
            entries.complete_ms = max(entries.complete_ms, ends.at_ms)
            entries.apply([], {})
        try:
            self._info, new_ends = self._topics.info(), self._topics.ends()
        except KafkaException as error:
            log.warning("%s: %s", self._topic, error)
            return ends
        reader.add(self._spans(entries, new_ends))
        return new_ends


class _Items[Value_co](ItemsView[str, Value_co]):
    _mapping: View[Value_co]

    def __iter__(self) -> Iterator[tuple[str, Value_co]]:
        return self._mapping._present()


class _Values[Value_co](ValuesView[Value_co]):
    _mapping: View[Value_co]

    def __iter__(self) -> Iterator[Value_co]:
        return (value for _, value in self._mapping._present())


def topic_id_of(entries: Entries) -> str:
    """Return the id of the topic from which the entries were read, in hexadecimal."""
    return base64.urlsafe_b64decode(entries.topic_id + "==").hex()


def has_advanced(entries: Entries, polled: Polled) -> bool:
    """Return whether a poll has gone beyond the positions of the entries."""
    return any(position.offset != entries.positions.get(tp.partition) for tp, position in polled.positions.items())


def position_in(entries: Entries, partition: int) -> StoredPosition:
    return StoredPosition(entries.positions.get(partition, START), "", *entries.epochs.get(partition, ()))


def store(entries: Entries, changes: list[Change], positions: Mapping[int, StoredPosition]) -> None:
    """Apply changes to a view's entries, together with the offsets and leader epochs of the new positions."""
    entries.epochs |= {number: (position.epoch, position.epoch_offset) for number, position in positions.items()}
    entries.apply(changes, {number: position.offset for number, position in positions.items()})


def require_one_partition(entries: Entries, changes: list[Change], deleted: dict[str, int]) -> None:
    """Raise ViewError if a key has records in two partitions, because they have no order.

    `deleted` has the partitions of earlier tombstones, and gets those of the changes.
    """
    partitions = entries.partitions_of({key for key, _, _ in changes})
    for key, value, partition in changes:
        other = partitions.setdefault(key, deleted.get(key, partition))
        if other != partition:
            raise ViewError(
                f"the key {key!r} is in the partitions {min(other, partition)} and {max(other, partition)}, so its latest value "
                "is unknown. The topic has got more partitions, or its producers use different partitioners. Write the current "
                "values to a new topic, with one partitioner"
            )
        if value is None:
            deleted[key] = partition


def is_outdated(entries: Entries, info: TopicInfo) -> bool:
    """Return whether a view must be rebuilt: the topic was recreated, or compaction may have removed unread tombstones."""
    is_other = "" not in (entries.topic_id, info.topic_id) and entries.topic_id != info.topic_id
    return is_other or may_be_purged(complete_ms=entries.complete_ms, retention_ms=info.delete_retention_ms, now_ms=now_ms())


def is_transient(error: KafkaError) -> bool:
    """Return whether a Kafka error is transient."""
    return not error.fatal() and error.code() not in REFUSALS


def reason_of(error: Exception) -> str:
    return str(error.args[0].str()) if isinstance(error, KafkaException) else str(error)
