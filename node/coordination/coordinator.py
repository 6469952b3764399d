"""The common part of the coordinators of groups and of transactions: one shard for each partition of their topic that this node
leads.

    FindCoordinator:  key -> partition of the topic -> its leader, once the topic is there
    all other APIs:   key -> partition -> LedShard.submit -> answer

A shard exists as long as this node leads its partition. Shards are loaded one after the other, requested ones first.
"""

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping
from struct import unpack
from typing import Any

from quorumlog.metadata.image import NO_LEADER, Broker, Image
from quorumlog.metadata.records import Record, RemoveTopic
from quorumlog.metadata.requests import ConfigEntry, CreateTopics, CreateTopicsReply, NewTopic
from quorumlog.metadata.topics import USE_DEFAULT
from quorumlog.partitions.partition import Partition
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId, TopicPartition

from ..config import NodeConfig
from ..controller.client import ControllerClient
from ..leading.leading import Leading
from .led_shard import LedShard, ShardState
from .replies import Answer

logger = logging.getLogger(__name__)

CREATE_TIMEOUT_S = 5.0


class Coordinator[LedT: LedShard[Any]](ABC):
    """The base class of the group and transaction coordinators, which keeps a shard for each led partition of its topic.

    It maps keys to shards, creates the internal topic on first use, and loads the shards. It lives as long as the node.
    """

    def __init__(self, topic: NewTopic, config: NodeConfig, leading: Leading, controller: ControllerClient) -> None:
        self._topic = topic
        self._config = config
        self._leading = leading
        self._controller = controller
        self._cluster = leading.cluster
        self._clock = leading.clock
        self._tasks = leading.tasks
        self._led = leading.partition_tasks.register(self._begin_shard, lambda partition: partition.tp.topic == topic.name)
        self._to_load: dict[LedT, None] = {}
        self._loading: asyncio.Task[None] | None = None
        self._creation: asyncio.Task[None] | None = None
        leading.cluster.subscribe(self.on_image)

    def close(self) -> None:
        """Drop all shards, before the node closes its partitions. Waiting requests get NOT_COORDINATOR."""
        self._to_load.clear()
        self._led.close()

    @abstractmethod
    def make_led(self, partition: Partition) -> LedT:
        """Create the shard, not yet loaded, for a partition that this node now leads."""

    # --- operations

    def stamp_ms(self) -> int:
        """Return the wall time for a new record, from which the age of offsets, groups and transactional ids counts."""
        return self._leading.agreed_clock.stamp_ms()

    def partition_of(self, key: str) -> int | None:
        """The partition of this coordinator's topic that a key belongs to; None while there is no such topic."""
        return partition_of(key, self._cluster.image, self._topic.name)

    def node_of(self, key: str) -> NodeId:
        """Return the id of the node that coordinates `key`, by this node's image; NO_LEADER if there is none."""
        index = self.partition_of(key)
        return NO_LEADER if index is None else self._cluster.image.leader_of(self._topic.name, index)

    def require_led_shard(self, key: str) -> LedT:
        """Return this node's shard for `key`, and give it priority if it waits to be loaded. Raises NOT_COORDINATOR."""
        index = self.partition_of(key)
        partitions = self._leading.replicas.partitions
        led = None if index is None else self._led.get(partitions.get(TopicPartition(self._topic.name, index)))
        if led is None:
            raise ClusterError(ErrorCode.not_coordinator, f"node {self._config.node_id} is not the coordinator of {key!r}")
        if led in self._to_load:  # a request waits for it: load it before the others
            self._to_load = {led: None} | self._to_load
        return led

    def led_shards(self) -> list[LedT]:
        """Return the shards that this node leads, loaded or still loading, in the order of their partitions.

        Broken ones are left out.
        """
        return sorted((led for led in self._led if led.state is not ShardState.BROKEN), key=lambda led: led.partition.tp)

    def held_bytes(self) -> int:
        """Estimate the memory of all shards. Safe to call from any thread."""
        return sum(led.shard_in_memory.held_bytes for led in self._led)

    # --- finding

    async def find(self, key: str) -> Broker:
        """Return the broker that coordinates `key`, creating the internal topic if necessary.

        Raises COORDINATOR_NOT_AVAILABLE.
        """
        if self._topic.name not in self._cluster.image.topics:
            await self._create_topic()
        image = self._cluster.image
        index = partition_of(key, image, self._topic.name)
        state = image.partition(self._topic.name, index) if index is not None else None
        if state is None or state.leader == NO_LEADER or not image.is_live(state.leader):
            raise ClusterError(ErrorCode.coordinator_not_available, f"{self._topic.name}-{index} has no leader")
        return image.brokers[state.leader]

    async def _create_topic(self) -> None:
        """Create the topic once for all requests that need it."""
        if self._creation is None or self._creation.done():
            self._creation = self._tasks.spawn(self._request_topic(), f"create {self._topic.name}")
        await asyncio.wait({self._creation})

    async def _request_topic(self) -> None:
        try:
            reply = await self._controller.request(CreateTopics((self._topic,)), timeout_s=CREATE_TIMEOUT_S)
        except ClusterError as error:
            logger.warning("%s is not created yet: %s", self._topic.name, error)
            return
        assert isinstance(reply, CreateTopicsReply)
        created = reply.topics[0]
        if created.error_code not in (ErrorCode.none, ErrorCode.topic_already_exists):
            logger.warning("%s is not created yet: %s", self._topic.name, created.error_message)

    # --- changes of leadership and metadata

    def _begin_shard(self, partition: Partition) -> LedT:
        self.load_later(led := self.make_led(partition))
        return led

    def on_image(self, old: Image, image: Image, records: tuple[Record, ...] | None) -> None:
        """Notify the shards if topics, their settings, or the cluster's fence have changed."""
        has_changed = image.topics is not old.topics or image.topic_configs is not old.topic_configs
        if self._led and (has_changed or image.standbys is not old.standbys or image.level != old.level):
            deleted = _deleted_topics(old, image, records)
            for led in self.led_shards():
                led.on_image(image, deleted)

    # --- loading

    def load_later(self, led: LedT) -> None:
        """Queue a shard for loading in the background, if it still has to be loaded."""
        if led.state is ShardState.LOADING:
            self._to_load[led] = None
            if self._loading is None:
                self._loading = self._tasks.spawn(self._load(), f"load {self._topic.name}")

    async def _load(self) -> None:
        loaded = 0
        started = self._clock.now()
        try:
            while self._to_load:
                led = next(iter(self._to_load))
                del self._to_load[led]
                if led.state is ShardState.LOADING:  # otherwise another node leads now
                    await led.load()
                    loaded += led.state is not ShardState.LOADING
            if loaded:
                logger.info("loaded %d partitions of %s in %.2f s", loaded, self._topic.name, self._clock.now() - started)
        finally:
            self._loading = None


def partition_of(key: str, image: Image, topic_name: str) -> int | None:
    """Return the partition of an internal topic to which a group id or transactional id hashes, as in Kafka.

    None if the topic does not exist yet.
    """
    topic = image.topics.get(topic_name)
    if topic is None:
        return None
    return partition_among(key, len(topic.partitions))


def partition_among(key: str, count: int) -> int:
    """Return the partition to which a group id or transactional id hashes, in a topic with `count` partitions."""
    return abs(_java_hash(key)) % count


def internal_topic(name: str, *, partitions: int, replication_factor: int, configs: Mapping[str, str]) -> NewTopic:
    """Describe an internal topic for a CreateTopics request. With a `replication_factor` of 0, the controller chooses."""
    entries = tuple(ConfigEntry(key, value) for key, value in configs.items())
    return NewTopic(name, num_partitions=partitions, replication_factor=replication_factor or USE_DEFAULT, configs=entries)


def completed_future(error: ClusterError) -> Answer:
    """Return a future that is already done, with `error` as its result."""
    answer: Answer = asyncio.get_running_loop().create_future()
    answer.set_result(error)
    return answer


def _java_hash(text: str) -> int:
    """Compute Java's hashCode of a string: over UTF-16 units, in 32 signed bits. As in Kafka, -2**31 becomes 0."""
    data = text.encode("utf-16-be", "surrogatepass")
    value = 0
    for unit in unpack(f">{len(data) // 2}H", data):
        value = (31 * value + unit) & 0xFFFFFFFF
    signed = value - (value >> 31 << 32)
    return 0 if signed == -(1 << 31) else signed


def _deleted_topics(old: Image, image: Image, records: Iterable[Record] | None) -> list[str]:
    """Return the names of the topics that were deleted between two images."""
    if image.topic_names is old.topic_names:
        return []
    if records is None:
        return sorted(name for topic_id, name in old.topic_names.items() if topic_id not in image.topic_names)
    removed = [old.topic_names.get(record.topic_id) for record in records if isinstance(record, RemoveTopic)]
    return [name for name in removed if name is not None]
