"""A channel of kombu: it publishes messages, passes them to consumers, and acknowledges them."""

import logging
import os
import time
from collections import deque
from collections.abc import Callable, Iterable
from itertools import count
from math import inf
from typing import Any, NamedTuple, Protocol

from kombu.message import Message
from kombu.transport.base import StdChannel

from quorumlog.admin.retry import attempts
from quorumlog.admin.sharing.client import ShareClient
from quorumlog.admin.sharing.holding import OnAnswer
from quorumlog.admin.sharing.locked import ACCEPT, GIVE_BACK, Acknowledgment, LockedRecord, reject, release
from quorumlog.admin.transport import in_parallel

from .declarations import Declarations
from .envelope import Envelope, envelope_of
from .errors import as_kombu_errors
from .events import events_of
from .mailboxes import Mailbox
from .publication import publish
from .routing import is_command_queue, is_reply_queue
from .stock import REFILL_S, Stock
from .topics import CLIENT_ID
from .unsupported import PRIORITIES, warn_of
from .url import BrokerAddress

logger = logging.getLogger(__name__)

PREFETCH_DEFAULT = 2_000  # for a prefetch count of 0, which means no limit in AMQP
PREFETCH_MAX = 10_000  # the locks of a queue's partition
CONFIRM_S = 20.0  # longer than a failover
CONFIRM_IN_OUTAGE_S = 1.0
LINGER_S = 0.01  # a few replicated writes
GET_S, GET_CHECK_S = 2.0, 0.005
NOT_OF_KOMBU = reject("the record is no message of Celery: it lacks a valid header `kombu`")
REJECTED = reject(
    "the Celery worker has rejected the task, as when it is not registered, or its retry cannot be sent; see the worker's log"
)
REQUEUED = release("the Celery worker has requeued the task in each attempt, for example because its process died")


class Consumer(NamedTuple):
    queue: str
    job_queue: str  # its name in the cluster
    mailbox: Mailbox | None  # None for a task queue
    callback: Callable[[Message], None]
    no_ack: bool


class Connection(Protocol):
    """What a channel uses of the `Transport` that has created it."""

    channels: list[Channel]  # the open ones; a channel removes itself
    command_queues: set[str]

    @property
    def address(self) -> BrokerAddress: ...

    @property
    def timeout_s(self) -> float: ...

    def wake(self) -> None:
        """Signal that a channel may have a message. Safe to call from any thread."""


class Channel(Declarations, StdChannel):  # type: ignore[misc]  # kombu is untyped for mypy
    """One channel of a `Transport`. Its method names and arguments are AMQP's.

    The tasks that it has passed on stay locked until they are acknowledged, or until the channel is closed.
    """

    def __init__(self, connection: Connection, channel_id: int) -> None:
        super().__init__(connection.address, connection.timeout_s)
        self.connection: Connection | None = connection  # kombu takes None as closed
        self.channel_id = channel_id
        self._wake = connection.wake
        self._command_queues = connection.command_queues
        self._process = os.getpid()
        self._consumers: dict[str, Consumer] = {}  # by tag
        self._requested_count = 0
        self._prefetch_count = PREFETCH_DEFAULT
        self._usual_count = self._usual_count_max = PREFETCH_MAX
        self._uncertain_since = inf
        self._confirm_s = CONFIRM_S
        self._client: ShareClient | None = None  # from the first use of a task queue
        self._fetched: deque[LockedRecord] = deque()  # the prefetch count and the stock bound it
        self._stock: Stock | None = None
        self._delivery_tags = count(1)
        self._unacknowledged_tasks: dict[int, LockedRecord] = {}  # by delivery tag
        self._unacknowledged_mail: dict[int, tuple[Mailbox, Envelope]] = {}

    def close(self) -> None:
        """Confirm the acknowledgments, and give the unacknowledged tasks back to their queues."""
        if self.connection is None:
            return
        self.connection.channels.remove(self)
        self.connection = None
        if self._process != os.getpid():  # the tasks belong to the parent
            return
        for tag in list(self._consumers):
            self.basic_cancel(tag)
        if self._client is not None and (unconfirmed := self._client.close(self._confirm_s)):
            logger.warning("the cluster has not confirmed the end of %d tasks, which may therefore run again", unconfirmed)

    # --- publishing

    def prepare_message(
        self,
        body: str | bytes,
        priority: int | None = None,
        content_type: str | None = None,
        content_encoding: str | None = None,
        headers: dict[str, Any] | None = None,
        properties: dict[str, Any] | None = None,
    ) -> Envelope:
        data = body.encode() if isinstance(body, str) else body
        self.is_publishing = True
        if priority:
            warn_of(PRIORITIES)
        headers = {} if headers is None else headers  # a retry is recognized by this object
        return Envelope(data, content_type, content_encoding, headers, {"priority": priority or 0, **(properties or {})})

    @as_kombu_errors
    def basic_publish(
        self,
        message: Envelope,
        exchange: str = "",
        routing_key: str = "",
        timeout: float | None = None,
        confirm_timeout: float | None = None,
        **_: Any,
    ) -> None:
        """Store a message, and return when it is committed. An event is only queued."""
        self.is_publishing = False
        message.exchange = exchange or ""
        message.routing_key = routing_key or ""
        if message.is_event:
            events_of(self.broker).send(message)
        else:
            publish(self.broker, message, min(filter(None, (timeout, confirm_timeout)), default=self._timeout_s))

    # --- consuming

    def basic_qos(self, prefetch_size: int = 0, prefetch_count: int = 0, apply_global: bool = False) -> None:
        """Set how many tasks the channel may hold unacknowledged."""
        self._requested_count = prefetch_count
        wanted = prefetch_count or PREFETCH_DEFAULT
        beyond_usual = max(0, wanted - self._usual_count)  # Celery adds one for each task that waits for its eta
        self._prefetch_count = min(wanted, self._usual_count_max + beyond_usual, PREFETCH_MAX)
        if self._client is not None:
            self._client.set_capacity(self._prefetch_count + (self._stock.size if self._stock else 0))

    def keep_stock(self) -> None:
        """Fetch beyond the prefetch count while tasks are very short. `deliver_next` must then be called regularly."""
        self._stock = Stock(time.monotonic())

    def limit_prefetch(self, *, usual: int, most: int) -> None:
        """Treat a prefetch count of up to `usual` as at most `most`."""
        self._usual_count = usual
        self._usual_count_max = most
        self.basic_qos(prefetch_count=self._requested_count)

    @as_kombu_errors
    def prepare_queues(self, queues: Iterable[str]) -> None:
        """Check or create the parts of several queues at once. `basic_consume` would do that for one after the other."""
        in_parallel(self.broker.topics.complete_queue, [queue for queue in queues if self.broker.mailboxes.find(queue) is None])

    @as_kombu_errors
    def basic_consume(self, queue: str, no_ack: bool, callback: Callable[[Message], None], consumer_tag: str, **_: Any) -> None:
        mailbox = self.broker.mailboxes.find(queue)
        if mailbox is None:
            name = self.broker.topics.complete_queue(queue)
            self._subscribe(name, self._prefetch_count)
        else:
            name = queue
            mailbox.wake_consumer = self._wake
        self._consumers[consumer_tag] = Consumer(queue, name, mailbox, callback, no_ack)
        self._wake()

    def _subscribe(self, name: str, capacity: int) -> ShareClient:
        if self._client is None:
            self._client = ShareClient(
                self.broker.admin, client_id=CLIENT_ID, capacity=0, on_records=self._on_records, linger_s=LINGER_S
            )
        self._client.set_capacity(capacity)
        self._client.subscribe(name, name)
        return self._client

    def _on_records(self, _node: str, records: list[LockedRecord]) -> None:
        self._fetched.extend(records)
        self._wake()

    def basic_cancel(self, consumer_tag: str) -> None:
        """Stop a consumer. Its unacknowledged tasks stay locked, because a stopping worker still finishes them."""
        consumer = self._consumers.pop(consumer_tag, None)
        if consumer is None or self._consumer_of(consumer.job_queue) is not None:
            return
        if consumer.mailbox is not None:
            consumer.mailbox.wake_consumer = None
            if is_command_queue(consumer.queue):  # a worker replaces its channel after a failed command, while others may wait
                self._command_queues.add(consumer.queue)
            elif not is_reply_queue(consumer.queue):  # results can arrive between two waits for them
                self.broker.mailboxes.delete(consumer.queue)
        elif self._client is not None:
            self._client.pause(consumer.job_queue)

    def _consumer_of(self, job_queue: str) -> Consumer | None:
        return next((consumer for consumer in list(self._consumers.values()) if consumer.job_queue == job_queue), None)

    def deliver_next(self) -> bool:
        """Pass one message to its consumer, and return False if none is waiting."""
        for consumer in list(self._consumers.values()):
            if consumer.mailbox is not None and consumer.mailbox.messages:
                consumer.callback(self._take_mail(consumer.mailbox, no_ack=consumer.no_ack))
                return True
        if self._client is None:
            return False
        self._client.check()
        if self._stock is not None:
            self._adjust_stock(self._client, self._stock)
        while self._fetched:
            if (receiver := self._consumer_of(self._fetched[0].group)) is None:
                self._client.acknowledge(self._fetched.popleft(), GIVE_BACK)
            elif self._stock is not None and len(self._unacknowledged_tasks) >= self._prefetch_count:
                break
            elif (message := self._take_task(self._client, self._fetched.popleft(), no_ack=receiver.no_ack)) is not None:
                receiver.callback(message)
                return True
        return False

    def _adjust_stock(self, client: ShareClient, stock: Stock) -> None:
        if stock.update(time.monotonic()):
            client.set_capacity(self._prefetch_count + stock.size)
            while (
                not stock.size and self._fetched and len(self._fetched) + len(self._unacknowledged_tasks) > self._prefetch_count
            ):
                client.acknowledge(self._fetched.pop(), GIVE_BACK)
        client.set_interval(REFILL_S if stock.size and len(self._fetched) > self._prefetch_count else 0.0)

    @as_kombu_errors
    def basic_get(self, queue: str, no_ack: bool = False, **_: Any) -> Message | None:
        """Return the next message of a queue, or None. An empty task queue takes `GET_S` to tell."""
        if (mailbox := self.broker.mailboxes.find(queue)) is not None:
            return self._take_mail(mailbox, no_ack=no_ack) if mailbox.messages else None
        name = self.broker.topics.complete_queue(queue)
        client = self._subscribe(name, len(self._unacknowledged_tasks) + len(self._fetched) + 1)
        for _attempt in attempts(GET_S, pause_s=GET_CHECK_S):
            locked = next((fetched for fetched in list(self._fetched) if fetched.group == name), None)
            if locked is not None:
                break
        if self._consumer_of(name) is None:
            client.pause(name)
        client.set_capacity(self._prefetch_count)
        if locked is None:
            return None
        self._fetched.remove(locked)
        return self._take_task(client, locked, no_ack=no_ack)

    def _take_mail(self, mailbox: Mailbox, *, no_ack: bool) -> Message:
        envelope = mailbox.messages.popleft()
        message = self._message_of(envelope, is_redelivered=False)
        if not no_ack:
            self._unacknowledged_mail[message.delivery_tag] = mailbox, envelope
        return message

    def _take_task(self, client: ShareClient, locked: LockedRecord, *, no_ack: bool) -> Message | None:
        if (envelope := envelope_of(locked.record)) is None:
            logger.warning("record %d:%d of queue %s is no message of Celery, and is rejected", *locked.position, locked.group)
            client.acknowledge(locked, NOT_OF_KOMBU)
            return None
        message = self._message_of(envelope, is_redelivered=locked.is_retry)
        if no_ack:
            client.acknowledge(locked, ACCEPT)
        else:
            self._unacknowledged_tasks[message.delivery_tag] = locked
        return message

    def _message_of(self, envelope: Envelope, *, is_redelivered: bool) -> Message:
        return Message(
            envelope.body,
            delivery_tag=next(self._delivery_tags),
            content_type=envelope.content_type,
            content_encoding=envelope.content_encoding,
            delivery_info={"exchange": envelope.exchange, "routing_key": envelope.routing_key, "redelivered": is_redelivered},
            properties=dict(envelope.properties),
            headers=dict(envelope.headers),
            channel=self,
        )

    def message_to_python(self, message: Message) -> Message:
        """Return the message as it is. kombu applies `accept_content` only if a channel has this method."""
        return message

    # --- locks

    def locked_record(self, delivery_tag: int) -> LockedRecord | None:
        return self._unacknowledged_tasks.get(delivery_tag)

    def is_lock_in_doubt(self, delivery_tag: int) -> bool:
        locked = self._unacknowledged_tasks.get(delivery_tag)
        if locked is None or self._client is None or self.connection is None:
            return False
        # After a lost lock the worker reconnects, and so gives back the task's new delivery, too.
        return self._client.is_in_doubt(locked) or (locked.is_retry and self._client.has_lost_lock())

    def failure(self, outage_max_s: float) -> str | None:
        """Return why other consumers may have this channel's messages, or None. Call it regularly to measure an outage."""
        if self._client is None:
            return None
        if self._client.has_lost_lock():
            return "the cluster has ended the lock of an unacknowledged message, as after a broken connection"
        now = time.monotonic()
        self._uncertain_since = min(self._uncertain_since, now) if self._client.has_uncertain_locks() else inf
        if now - self._uncertain_since > outage_max_s:
            self._confirm_s = CONFIRM_IN_OUTAGE_S
            return f"the locks of unacknowledged messages could not be renewed for {outage_max_s:g} s"
        return None

    # --- acknowledging

    def acknowledge_with_answer(self, delivery_tag: int, on_answer: OnAnswer) -> None:
        """Acknowledge a locked task, and report the leader's response to a callback in another thread."""
        assert self._client is not None, "a locked task has come from the client"
        self._client.acknowledge(self._unacknowledged_tasks.pop(delivery_tag), ACCEPT, on_answer)

    def basic_ack(self, delivery_tag: int, multiple: bool = False) -> None:
        earlier = [*self._unacknowledged_tasks, *self._unacknowledged_mail] if multiple else []
        for tag in [*(tag for tag in earlier if tag < delivery_tag), delivery_tag]:
            self._settle(tag, ACCEPT)

    def basic_reject(self, delivery_tag: int, requeue: bool = False) -> None:
        """Retry a task after the queue's backoff, or without `requeue` move it to the dead-letter topic."""
        if requeue and delivery_tag in self._unacknowledged_mail:
            mailbox, envelope = self._unacknowledged_mail[delivery_tag]
            mailbox.messages.appendleft(envelope)
        self._settle(delivery_tag, REQUEUED if requeue else REJECTED)

    def basic_recover(self, requeue: bool = False) -> None:
        """Give all unacknowledged tasks back to their queues."""
        for tag in list(self._unacknowledged_tasks):
            self._settle(tag, GIVE_BACK)

    def _settle(self, delivery_tag: int, acknowledgment: Acknowledgment) -> None:
        self._unacknowledged_mail.pop(delivery_tag, None)
        locked = self._unacknowledged_tasks.pop(delivery_tag, None)
        if locked is not None and self._client is not None:
            self._client.acknowledge(locked, acknowledgment)
            if self._stock is not None:
                self._stock.acknowledged_count += 1
            if self._fetched:
                self._wake()
