"""Requests a topic's first and end offsets, its id, and how long it keeps tombstones."""

import logging
import math
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from confluent_kafka import IsolationLevel, KafkaException, TopicCollection, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, OffsetSpec

from quorumlog.admin import Unavailable
from quorumlog.admin.records.clients import with_known_nodes
from quorumlog.admin.retry import persist

TIMEOUT_S = 10.0
DAY_MS = 24 * 3600 * 1000  # Kafka's default of delete.retention.ms

log = logging.getLogger(__name__)


def now_ms() -> int:
    return time.time_ns() // 1_000_000


@dataclass(frozen=True, slots=True)
class TopicInfo:
    topic_id: str  # empty if the cluster does not say it
    delete_retention_ms: int


@dataclass(frozen=True, slots=True)
class TopicEnds:
    """The offset after the last committed record of each partition of a topic, as of the time `at_ms`."""

    at_ms: int
    offsets: Mapping[int, int]

    def are_reached(self, positions: Mapping[int, int]) -> bool:
        return all(positions.get(partition, 0) >= end for partition, end in self.offsets.items())


class TopicInspector:
    """A client that requests the offsets, id and tombstone retention of one topic. Every method can raise KafkaException."""

    def __init__(self, topic: str, settings: Mapping[str, Any]) -> None:
        self.topic = topic
        self._client = AdminClient(dict(settings))

    def with_known_nodes(self, settings: Mapping[str, Any]) -> dict[str, Any]:
        """Return the settings for further clients, with the addresses of all nodes."""
        return with_known_nodes(settings, self._client)

    def ends(self) -> TopicEnds:
        at_ms = now_ms()
        return TopicEnds(at_ms, self._offsets(OffsetSpec.latest()))

    def starts(self) -> dict[int, int]:
        """Request the log start offset of each partition."""
        return self._offsets(OffsetSpec.earliest())

    def _offsets(self, which: OffsetSpec) -> dict[int, int]:
        requests = {TopicPartition(self.topic, partition.id): which for partition in self._described().partitions}
        futures = self._client.list_offsets(requests, isolation_level=IsolationLevel.READ_COMMITTED, request_timeout=TIMEOUT_S)
        return {tp.partition: int(future.result(2 * TIMEOUT_S).offset) for tp, future in futures.items()}

    def _described(self) -> Any:
        """Describe the topic. Unlike a metadata request, this never creates it."""
        request = self._client.describe_topics(TopicCollection([self.topic]), request_timeout=TIMEOUT_S)
        return request[self.topic].result(2 * TIMEOUT_S)

    def topic_id(self) -> str:
        """Request the topic's id. It is empty if the cluster does not say it."""
        return str(self._described().topic_id or "")

    def info(self) -> TopicInfo:
        """Request the topic's id and `delete.retention.ms`. Assume Kafka's default if the settings cannot be read."""
        topic_id = self.topic_id()
        resource = ConfigResource(ConfigResource.Type.TOPIC, self.topic)
        try:
            settings = self._client.describe_configs([resource], request_timeout=TIMEOUT_S)[resource].result(2 * TIMEOUT_S)
        except KafkaException:  # the client may not read them
            return TopicInfo(topic_id, DAY_MS)
        return TopicInfo(topic_id, int(settings["delete.retention.ms"].value or DAY_MS))


def retry_until_closing[Result](request: Callable[[], Result], closing: threading.Event) -> Result:
    """Call `request`, and retry after errors of the cluster until it succeeds or `closing` is set."""

    def may_pass(error: BaseException) -> bool:
        if isinstance(error, KafkaException | Unavailable):
            log.warning("%s", error)
        return isinstance(error, KafkaException | Unavailable) and not closing.is_set()

    return persist(request, math.inf, may_pass)
