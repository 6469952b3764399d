"""Checks that stored consumer positions are still valid in a topic's log, given only the settings of a Kafka client.

`Admin` cannot use all settings of librdkafka, for example Kerberos or `oauth_cb`. In that case, librdkafka itself requests the
topic id and validates the leader epoch. It cannot request the lineage.
"""

import contextlib
import logging
import time
from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any

import confluent_kafka
from confluent_kafka import OFFSET_END, KafkaError, KafkaException, TopicCollection
from confluent_kafka.admin import AdminClient

from quorumlog.admin import Admin, AdminError, Servers, TopicPartition, Unavailable
from quorumlog.admin.errors import partly
from quorumlog.admin.records import clients
from quorumlog.admin.records.continuity import OUT_OF_RANGE
from quorumlog.admin.records.history import NO_EPOCH, OtherTopic, StoredPosition, lost, resume
from quorumlog.admin.records.tombstones import PurgeInspector

TIMEOUT_S = 10.0
CLIENT_ID = "quorumlog-positions"
NOT_SHARED = ("on_commit", "stats_cb", "statistics.interval.ms", "group.instance.id")  # they belong to the program's consumer
PROBING = {
    "auto.offset.reset": "error",
    "enable.auto.commit": False,
    "enable.partition.eof": True,
    "isolation.level": "read_uncommitted",
    "fetch.wait.max.ms": 20,
}

Outcomes = dict[int, StoredPosition | AdminError]
log = logging.getLogger(__name__)


def admin_without_retries(servers: Servers | Mapping[str, Any]) -> Admin:
    """Create an admin client that makes one attempt per request, so that a leaderless partition does not delay the others.

    Raises InvalidInput.
    """
    return Admin(servers, timeout_s=0, needs_quorum=False, client_id=CLIENT_ID)


def outcomes_of(admin: Admin, topic: str, positions: Mapping[int, StoredPosition]) -> Outcomes:
    """Check stored positions against the cluster, and return for each partition where to continue, or the error."""
    try:
        resumed, errors = partly(lambda: resume(admin, topic, positions))
    except AdminError as error:
        return dict.fromkeys(positions, error)
    return {**resumed, **errors}


class Histories:
    """A checker of stored consumer positions that connects with confluent-kafka's settings.

    It uses `Admin` if it can, and otherwise librdkafka. One thread uses it, and closes it.
    """

    def __init__(self, settings: Mapping[str, Any]) -> None:
        self._settings = {name: value for name, value in settings.items() if name not in NOT_SHARED}
        self._admin: Admin | None = None
        self._is_decided = False
        self.purges: PurgeInspector | None = None  # from the first request on, if `Admin` can be used

    def close(self) -> None:
        if self._admin is not None:
            self._admin.close()

    def learn_nodes(self, consumer: confluent_kafka.Consumer) -> None:
        """Take over the nodes that a consumer knows, until the first connection: the given ones may be down by then."""
        if not self._is_decided:
            self._settings = clients.with_known_nodes(self._settings, consumer)

    def topic_id(self, topic: str) -> str:
        """Request the current id of a topic, in hexadecimal. Raises AdminError."""
        admin = self._usable_admin(topic)
        return admin.topics.describe(topic).id.hex if admin else self._described_id(topic)

    def resume(self, topic: str, positions: Mapping[int, StoredPosition]) -> Outcomes:
        """Check stored positions against the cluster, and return for each partition where to continue, or the error."""
        try:
            admin = self._usable_admin(topic)
            return outcomes_of(admin, topic, positions) if admin else self._probe(topic, positions)
        except AdminError as error:
            return dict.fromkeys(positions, error)

    def _usable_admin(self, topic: str) -> Admin | None:
        """Return the admin client, or None if only librdkafka can reach the cluster. Raises Unavailable while neither can."""
        if not self._is_decided and self._connect() is not None:
            self._described_id(topic)
            error = self._connect()
            if error is not None:
                log.warning("only librdkafka checks the stored positions, so they will not continue on a mirror: %s", error)
        self._is_decided = True
        return self._admin

    def _connect(self) -> AdminError | None:
        """Try to create and connect the admin client. Return the error, or None on success."""
        try:
            admin = admin_without_retries({"security.protocol": "PLAINTEXT", **self._settings})
            admin.transport.contact()
        except AdminError as error:
            return error
        self._admin = admin
        self.purges = PurgeInspector(admin)
        return None

    @cached_property
    def _client(self) -> AdminClient:
        return AdminClient({**self._settings, **clients.QUIET})

    def _described_id(self, topic: str) -> str:
        """Request a topic's id through librdkafka, in hexadecimal."""
        with _as_unavailable():
            self._client.poll(0)  # it renews a token
            request = self._client.describe_topics(TopicCollection([topic]), request_timeout=TIMEOUT_S)
            uuid = request[topic].result(2 * TIMEOUT_S).topic_id
        return f"{uuid.get_most_significant_bits() % 2**64:016x}{uuid.get_least_significant_bits() % 2**64:016x}"

    def _probe(self, topic: str, positions: Mapping[int, StoredPosition]) -> Outcomes:
        """Check stored positions through librdkafka alone, by their topic id and leader epoch."""
        topic_id = self._described_id(topic)
        same_topic = {
            number: position._replace(topic_id=topic_id)
            for number, position in positions.items()
            if position.topic_id in ("", topic_id)
        }
        with _as_unavailable(), contextlib.closing(clients.consumer(self._settings, {}, PROBING)) as consumer:
            validated = _validate(
                consumer, topic, {number: position for number, position in same_topic.items() if position.epoch != NO_EPOCH}
            )
        return {**dict.fromkeys(positions, OtherTopic(topic)), **same_topic, **validated}


def _validate(consumer: confluent_kafka.Consumer, topic: str, positions: Mapping[int, StoredPosition]) -> Outcomes:
    """Check the leader epoch of each position by seeking to it, and return where to continue, or the error.

    librdkafka validates the epoch of a seek, which is possible only after the first response for the partition.
    """
    consumer.assign([confluent_kafka.TopicPartition(topic, number, OFFSET_END) for number in positions])
    outcomes: Outcomes = {}
    sought = set[int]()
    deadline = time.monotonic() + TIMEOUT_S
    while len(outcomes) < len(positions) and time.monotonic() < deadline:
        message = consumer.poll(0.1)
        if message is None or (number := message.partition() or 0) in outcomes:
            continue
        error = message.error()
        if error and error.code() not in (*OUT_OF_RANGE, KafkaError._PARTITION_EOF):
            continue
        position = positions[number]
        target = confluent_kafka.TopicPartition(topic, number, position.epoch_offset, leader_epoch=position.epoch)
        if number not in sought:
            sought.add(number)
            consumer.seek(target)
            continue
        start, _ = consumer.get_watermark_offsets(target, TIMEOUT_S)
        is_lost = error and error.code() in OUT_OF_RANGE and start <= target.offset
        rewound = position._replace(offset=min(position.offset, max(target.offset, start)))
        outcomes[number] = lost(TopicPartition(topic, number), position) if is_lost else rewound
        consumer.pause([target])
    return {number: outcomes.get(number) or Unavailable(f"{topic}-{number} does not respond") for number in positions}


@contextlib.contextmanager
def _as_unavailable() -> Iterator[None]:
    try:
        yield
    except (KafkaException, TimeoutError) as error:
        raise Unavailable(str(error)) from error
