"""Finds or creates the topics of queues and exchanges.

A queue has the topic with its own name. If that name is used for another purpose, or is not allowed, the queue has its *spare
topic*, whose name ends with a hash. An existing spare topic always wins, so all processes agree also after that obstacle is gone.
"""

import logging
from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from quorumlog.admin import Admin, ErrorCode, InvalidInput, Refused
from quorumlog.admin.configs import Resource, values_of
from quorumlog.admin.errors import if_permitted
from quorumlog.admin.fetching import PartitionPoller
from quorumlog.admin.metadata import Topic
from quorumlog.admin.queue_creation import is_queue
from quorumlog.admin.sharing.locked import Record

from .envelope import envelope_of
from .url import BrokerAddress

logger = logging.getLogger(__name__)

CLIENT_ID = "quorumlog-celery"
HOUR_MS = 3600 * 1000
EXCHANGE_SETTINGS: dict[str, str | float] = {"cleanup.policy": "delete", "retention.ms": HOUR_MS, "segment.ms": HOUR_MS}
NAME_REFUSED = (ErrorCode.invalid_topic_exception, ErrorCode.invalid_config)  # the latter for an internal topic
SIZE_LIMIT = "max.message.bytes"
LARGE_MESSAGE_BYTES = 64 << 20
RECORDS_EXAMINED_MAX = 100


class Destination(NamedTuple):
    """A task queue, or the exchange whose mailboxes get a message."""

    name: str
    is_queue: bool


class Topics:
    """The topics of one application. Several threads may use it, and each method but `known` raises AdminError."""

    def __init__(self, admin: Admin, address: BrokerAddress) -> None:
        self._admin = admin
        self._address = address
        self._known: dict[Destination, str] = {}
        self._completed: set[str] = set()

    def known(self, destination: Destination) -> str | None:
        """Return the topic that `ensure` has returned last, without a request."""
        return self._known.get(destination)

    def ensure(self, destination: Destination) -> str:
        """Return the topic of a queue or an exchange, which is created if it is new or was deleted."""
        topic = self._known.get(destination)
        if topic is None or self._admin.topics.find(topic) is None:
            topic = self._ensure_queue(destination.name) if destination.is_queue else self._ensure_exchange(destination.name)
            self._known[destination] = topic
        return topic

    def complete_queue(self, queue: str) -> str:
        """Return the topic of a queue like `ensure`, and create its other parts if they are missing. A consumer needs them."""
        topic = self.ensure(Destination(queue, is_queue=True))
        if topic not in self._completed:
            self._admin.queues.create(topic, has_delays=True)
            self._completed.add(topic)
        return topic

    def find_queue(self, queue: str) -> str | None:
        """Return the name of a queue in the cluster, or None if it does not exist."""
        for name, topic in self._existing(queue).items():
            if self._belongs_to(queue, topic):
                return name
        return None

    def forget_queue(self, queue: str) -> None:
        self._known.pop(Destination(queue, is_queue=True), None)

    def allow_large_messages(self, destination: Destination) -> bool:
        """Raise the size limit of a topic and its dead-letter topic. Return False if an operator has chosen the limit."""
        topic = self.ensure(destination)
        limit = self._admin.configs.describe(Resource.topic(topic))[SIZE_LIMIT]
        if limit.source == "topic" or int(limit.value or 0) >= LARGE_MESSAGE_BYTES:
            return limit.value == str(LARGE_MESSAGE_BYTES)
        if destination.is_queue and (dead_letters := self._admin.queues.describe(topic).dead_letters):
            self._admin.configs.alter(Resource.topic(dead_letters), {SIZE_LIMIT: LARGE_MESSAGE_BYTES + (1 << 20)})  # and a reason
        self._admin.configs.alter(Resource.topic(topic), {SIZE_LIMIT: LARGE_MESSAGE_BYTES})
        return True

    def _ensure_exchange(self, exchange: str) -> str:
        topic = self._address.topic_of(f"kombu.exchange.{exchange}" if exchange else "kombu.replies")
        self._admin.topics.create(topic, partitions=1, configs=EXCHANGE_SETTINGS, exist_ok=True)
        return topic

    def _ensure_queue(self, queue: str) -> str:
        # The topics are read first: a process that is creating the queue configures its group before its topic exists.
        existing = self._existing(queue)
        for name, topic in existing.items():
            if self._belongs_to(queue, topic):
                if not self._has_delays(name):
                    self._admin.queues.create(name, has_delays=True)
                return name
        usual = self._address.topic_of(queue)
        if queue.startswith("kombu."):
            obstacle = "the transport needs names that begin with 'kombu.'"
        elif usual in existing and not (self._has_delays(usual) and self._has_tasks(existing[usual])):  # as a copy does
            obstacle = f"topic {usual!r} has another purpose"
        else:
            try:
                self._admin.queues.create(usual, has_delays=True)
            except (InvalidInput, Refused) as error:
                if isinstance(error, Refused) and error.code not in NAME_REFUSED:
                    raise
                obstacle = str(error)
            else:
                return usual
        spare = self._address.spare_topic_of(queue)
        logger.warning("queue %r gets the topic %r, because it cannot have its own name: %s", queue, spare, obstacle)
        self._admin.queues.create(spare, has_delays=True)
        return spare

    def _existing(self, queue: str) -> dict[str, Topic]:
        """Return the queue's possible topics that exist, the preferred one first."""
        names = [self._address.spare_topic_of(queue), self._address.topic_of(queue)]
        topics = self._admin.topics.metadata(names).topics
        return {name: topics[name] for name in names if name in topics}

    def _belongs_to(self, queue: str, topic: Topic) -> bool:
        """Return whether one of a queue's possible topics is a job queue, and not that of another application."""
        if not self._is_queue(topic.name):
            return False
        if topic.name != self._address.topic_of(queue) and self._has_delays(topic.name):  # the spare topic
            return True
        return self._has_tasks(topic) is not False or self._has_celery_workers(topic.name)

    def _has_celery_workers(self, topic: str) -> bool:
        group = if_permitted(lambda: self._admin.groups.find(topic))
        return group is not None and any(member.client == CLIENT_ID for member in group.members)

    def _is_queue(self, topic: str) -> bool:
        return is_queue(values_of(self._admin.configs.describe(Resource.group(topic))))

    def _has_delays(self, topic: str) -> bool:
        """Return whether a topic has delays, as each one has that Celery has used."""
        return self._admin.delays.are_enabled(topic)

    def _has_tasks(self, topic: Topic) -> bool | None:
        """Return whether a message of kombu is among a topic's first records, or None if it has none that the user may read."""

        def examine() -> bool | None:
            has_tasks = None
            for record in self._first_records(topic):
                if has_tasks := envelope_of(record) is not None:
                    break
            return has_tasks

        return if_permitted(examine)

    def _first_records(self, topic: Topic) -> Iterator[Record]:
        """Yield the first records of each partition."""
        numbers = [0]
        if len(topic.partitions) > 1:  # a few requests spare one for each empty partition
            watermarks = self._admin.topics.watermarks(topic.places())
            numbers = [place.partition for place, (start, end) in watermarks.items() if start < end]
        for number in numbers:
            poller = PartitionPoller(self._admin, topic, from_start=True, partition=number)
            yield from islice(poller.read_to_end(), RECORDS_EXAMINED_MAX)
