"""The producers of one caller. The event loop polls their acknowledgments: a thread would wait for the GIL for each record."""

import asyncio
import contextlib
import threading
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple
from weakref import WeakValueDictionary

from anyio import to_thread
from confluent_kafka import KafkaError, KafkaException, Message, Producer

from quorumlog.admin import Admin, AdminError, ErrorCode, Refused, Unavailable
from quorumlog.admin.errors import if_permitted
from quorumlog.admin.metadata import Topic
from quorumlog.admin.records import clients
from quorumlog.admin.records.clients import sentence
from quorumlog.web.cache import ResultCache

from . import CLIENT_ID
from .failures import GatewayError

EVENT_ID = "event-id"
WINDOW = "quorumlog.dedup.window.ms"
TOPIC_AGE_S = 2.0
TOPICS_MAX = 1_000
DELIVERY_S = 30.0  # longer than a failover
POLL_S = 0.001
ALONE = 1  # the size of batches with one record
SETTINGS = {
    "client.id": CLIENT_ID,
    "acks": "all",
    "partitioner": "murmur2_random",  # as in Java, and so in Confluent's proxy
    "linger.ms": 1,
    "socket.nagle.disable": True,
    "message.max.bytes": 16 << 20,  # more than a body: the topic has the limit
    "message.timeout.ms": int(1000 * DELIVERY_S),
    "queue.buffering.max.kbytes": 64 << 10,
    "allow.auto.create.topics": False,
}
OF_ANOTHER_RECORD = "_INVALID_DIFFERENT_RECORD"  # older versions of librdkafka lack this error
OF_WHOLE_BATCH = {  # refusals that one record causes for all records of its batch
    *(ErrorCode.invalid_record, ErrorCode.invalid_timestamp, ErrorCode.corrupt_message, ErrorCode.policy_violation),
    *(ErrorCode.message_too_large, ErrorCode.record_list_too_large, ErrorCode.duplicate_resource),
}
Headers = list[tuple[str, Any]]
Outgoing = tuple[bytes | None, bytes | None, int | None, Headers | None]  # key, value, partition, headers
Outcome = Message | AdminError


@dataclass(frozen=True, slots=True)
class ProduceTarget:
    """A topic to produce to, with its settings. `settings` is None if the caller may not describe them."""

    topic: Topic
    settings: dict[str, str] | None

    @property
    def deduplicates(self) -> bool:
        return self.window_s > 0

    @property
    def window_s(self) -> float:
        """The topic's deduplication window; 0 if it has none, or if its settings are hidden."""
        return int((self.settings or {}).get(WINDOW, 0)) / 1000

    @property
    def batch_size(self) -> int:
        """The producer's batch size in bytes that fits the topic's limit.

        It is one of three values, so a caller has few producers.
        """
        fitting = clients.batch_size(None if self.settings is None else int(self.settings["max.message.bytes"]))
        return max(size for size in (ALONE, clients.CAUTIOUS_BATCH_BYTES, clients.BATCH_BYTES) if size <= fitting)


class _Kind(NamedTuple):
    """The settings that distinguish a caller's producers. An exclusive producer serves one request at a time for each topic."""

    batch_size: int
    is_idempotent: bool = True
    is_exclusive: bool = False


class _SharedRefusal(Unavailable):
    """The error of a record whose batch was refused, possibly because of a record of another request."""

    def __init__(self, partition: int) -> None:
        super().__init__("not stored: the cluster has refused a batch with records of several requests; send it again")
        self.partition = partition


class Producers:
    """The Kafka producers of one caller, and a cache of the topics that it writes to."""

    def __init__(self, admin: Admin) -> None:
        self._admin = admin
        self._targets = ResultCache(TOPICS_MAX)
        self._senders: dict[_Kind, _Sender] = {}
        self._turns = WeakValueDictionary[str, asyncio.Lock]()  # the lock of the exclusive producers, by topic
        self._lock = threading.Lock()

    def known(self, name: str) -> ProduceTarget | None:
        """Return the topic's cached metadata and settings, or None. Sends no request to the cluster."""
        target: ProduceTarget | None = self._targets.peek(name, TOPIC_AGE_S)
        return target

    def target(self, name: str, describe: Callable[[str], Topic], max_age_s: float = TOPIC_AGE_S) -> ProduceTarget:
        """Return the topic's metadata and settings, from the cluster if the cached ones are older than `max_age_s`."""
        return self._targets(name, max_age_s, lambda: ProduceTarget(describe(name), self._settings(name)))

    def _settings(self, name: str) -> dict[str, str] | None:
        return if_permitted(lambda: self._admin.configs.of_topic(name))

    async def send(self, target: ProduceTarget, records: Sequence[Outgoing], *, has_event_ids: bool = False) -> list[Outcome]:
        """Produce the records, and return the acknowledged message or the error of each one.

        Records with event ids for a deduplicating topic go in batches of one, without idempotence. Only then is a duplicate
        acknowledged with the offset of its original.

        The topic then drops the producer's retries, too. With idempotence, each duplicate would use up an offset.
        """
        kind = _Kind(ALONE, is_idempotent=False) if has_event_ids and target.deduplicates else _Kind(target.batch_size)
        outcomes = await self._send(kind, target.topic, records)
        if again := _to_resend(records, outcomes):
            with contextlib.suppress(TimeoutError, GatewayError, AdminError):  # nothing was sent, so the outcomes are still true
                resent = await self._send_exclusively(kind, target.topic, [*again.values()])
                for index, outcome in zip(again, resent, strict=True):
                    outcomes[index] = outcome
        return outcomes

    async def _send_exclusively(self, kind: _Kind, topic: Topic, records: Sequence[Outgoing]) -> list[Outcome]:
        """Send the records in batches that contain no record of another request."""
        turn = self._turns.setdefault(topic.name, asyncio.Lock())
        await asyncio.wait_for(turn.acquire(), DELIVERY_S)
        try:
            return await self._send(kind._replace(is_exclusive=True), topic, records)
        finally:
            turn.release()

    async def _send(self, kind: _Kind, topic: Topic, records: Sequence[Outgoing]) -> list[Outcome]:
        sender = self._senders.get(kind)
        if sender is None or not sender.is_ready_for(topic):
            sender = await to_thread.run_sync(self._prepared, kind, topic)
        return await sender.send(topic.name, records)

    def _prepared(self, kind: _Kind, topic: Topic) -> _Sender:
        """Return a working producer of this kind, created if needed, with fresh metadata of the topic."""
        settings = SETTINGS | {"batch.size": kind.batch_size, "enable.idempotence": kind.is_idempotent}
        with self._lock:
            if kind not in self._senders or self._senders[kind].is_broken:
                self._senders[kind] = _Sender(clients.producer(self._admin.servers, settings))
            sender = self._senders[kind]
        sender.learn(topic)
        return sender

    def close(self) -> None:
        self._senders.clear()  # this destroys them; no request waits for one


def _to_resend(records: Sequence[Outgoing], outcomes: Sequence[Outcome]) -> dict[int, Outgoing]:
    """Return the records to send again after a shared refusal, by index.

    A record is left out if a later one of its request is stored in its partition, because the order would change.
    """
    refused = {index: outcome.partition for index, outcome in enumerate(outcomes) if isinstance(outcome, _SharedRefusal)}
    if not refused:
        return {}
    last_stored = {outcome.partition(): index for index, outcome in enumerate(outcomes) if not isinstance(outcome, AdminError)}
    return {
        index: (key, value, refused[index], headers)
        for index, (key, value, _, headers) in enumerate(records)
        if index in refused and index > last_stored.get(refused[index], -1)
    }


class _Sender:
    """One Kafka producer, which the event loop polls while requests wait for it."""

    def __init__(self, producer: Producer) -> None:
        self._producer = producer
        self._shapes: dict[str, tuple[object, int]] = {}  # the id of each topic, and its number of partitions
        self._refusals = defaultdict[str, Counter[int]](Counter)  # records of refused batches, by topic and partition
        self._requests = 0
        self._timer: asyncio.TimerHandle | None = None
        self._fatal: AdminError | None = None

    @property
    def is_broken(self) -> bool:
        return self._fatal is not None

    def is_ready_for(self, topic: Topic) -> bool:
        if self._timer is None:
            self._poll_once()  # it may have failed since the last request, for a cause that is gone
        return not self.is_broken and self._shapes.get(topic.name) == (topic.id, len(topic.partitions))

    def learn(self, topic: Topic) -> None:
        """Refresh the producer's metadata of the topic. librdkafka would use an old number of partitions for minutes."""
        try:
            self._producer.list_topics(topic.name, DELIVERY_S / 3)
        except KafkaException as error:
            raise Unavailable(f"no record was sent: topic {topic.name!r}: {error.args[0].str()}") from None
        self._shapes[topic.name] = topic.id, len(topic.partitions)

    async def send(self, topic: str, records: Sequence[Outgoing]) -> list[Outcome]:
        receipts = _Receipts(len(records), self._refusals[topic])
        produce = self._producer.produce
        for index, (key, value, partition, headers) in enumerate(records):
            note = partial(receipts.note, index)
            try:
                produce(topic, value, key, -1 if partition is None else partition, note, headers=headers)
            except BufferError:
                if not index:
                    raise GatewayError(429, "too many records of this user wait for the cluster; none was sent") from None
                receipts.fail_from(index, Unavailable("not sent: too many records of this user wait for the cluster"))
                break
            except KafkaException as error:
                if error.args[0].code() == KafkaError._FATAL:
                    self._fatal = self._fatal or _failure(clients.cause_of(error.args[0], self._producer))
                receipts.fail_from(index, self._fatal or _failure(error.args[0]))
                break
        await self._wait(receipts)
        receipts.mark_shared_refusals()
        unknown = self._fatal or Unavailable("the record was not acknowledged in time; it may have been stored")
        return [unknown if outcome is None else outcome for outcome in receipts.outcomes]

    async def _wait(self, receipts: _Receipts) -> None:
        self._requests += 1
        try:
            if self._timer is None:
                self._poll()
            await asyncio.wait([receipts.complete], timeout=DELIVERY_S + 5)
        finally:
            self._requests -= 1

    def _poll(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(POLL_S, self._poll) if self._requests else None
        self._poll_once()

    def _poll_once(self) -> None:
        try:
            self._producer.poll(0)
        except KafkaException as error:
            self._fatal = self._fatal or _failure(error.args[0])


class _Receipts:
    """The outcomes of the records of one request. All requests for a topic count their refused records in `refusals`."""

    def __init__(self, count: int, refusals: Counter[int]) -> None:
        self.outcomes: list[Outcome | None] = [None] * count
        self.complete = asyncio.get_running_loop().create_future()
        self._missing = count
        self._refusals = refusals
        self._earlier = refusals.copy()
        self._refused: dict[int, int] = {}  # the partitions of this request's refused records, by index

    def note(self, index: int, error: KafkaError | None, message: Message) -> None:
        """Record the delivery report of the record at `index`."""
        if error is None:
            self.outcomes[index] = message
        elif error.code() not in (KafkaError._PURGE_QUEUE, KafkaError._PURGE_INFLIGHT):  # those follow a fatal error
            self.outcomes[index] = failure = _failure(error)
            if failure.code in OF_WHOLE_BATCH:
                self._refused[index] = partition = message.partition() or 0
                self._refusals[partition] += 1
        self._missing -= 1
        if not self._missing:
            self.complete.set_result(None)

    def mark_shared_refusals(self) -> None:
        """Replace the errors of refused records with `_SharedRefusal` if their batch may have had records of another request.

        One poll reports all records of a batch. If no other request has got a refusal meanwhile, no batch was shared.
        """
        if self._refused:
            of_others = self._refusals - self._earlier - Counter(self._refused.values())
            for index, partition in self._refused.items():
                if of_others[partition]:
                    self.outcomes[index] = _SharedRefusal(partition)

    def fail_from(self, index: int, error: AdminError) -> None:
        """Fail the record at `index` and all later ones, which were not sent."""
        count = len(self.outcomes) - index
        self.outcomes[index:] = [error] * count
        self._missing -= count
        if not self._missing:
            self.complete.set_result(None)


def _failure(error: KafkaError) -> AdminError:
    if error.code() > 0:  # the others are librdkafka's own
        return Refused(error.code(), error.str())
    if error.name() == OF_ANOTHER_RECORD:
        return Refused(ErrorCode.invalid_record, "not stored: another record of this request is invalid")
    if error.code() in (KafkaError._UNKNOWN_TOPIC, KafkaError._UNKNOWN_PARTITION):
        return Refused(ErrorCode.unknown_topic_or_partition, error.str())
    return Unavailable(f"{sentence(error)}; the record may have been stored")
