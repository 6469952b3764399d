"""Gives the local partitions their topics' settings from the cluster image, and makes them read-only if it says so."""

import asyncio
from collections.abc import Iterable, Mapping
from itertools import islice

from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.topic import TopicConfig, effective_topic_config
from quorumlog.metadata.image import Image
from quorumlog.metadata.internal_topics import is_internal
from quorumlog.metadata.read_only import ReadOnlyTopics
from quorumlog.partitions.partition import Partition
from quorumlog.wire.ids import NodeId

from ..slices import PAUSE_S
from ..tasks import Tasks, cancel_and_wait
from .effects import Effects

CONFIGURED_AT_ONCE_MAX = 200


class ReplicaSettings:
    """Applies the topics' settings and read-only state to partitions, and notifies listeners. `Replicas` owns it."""

    def __init__(self, node_id: NodeId, broker_defaults: Mapping[str, str], effects: Effects, tasks: Tasks) -> None:
        self._node_id = node_id
        self._broker_defaults = broker_defaults
        self._effects = effects
        self._tasks = tasks
        self._read_only: ReadOnlyTopics | None = None
        self._configs: dict[str, TopicConfig] = {}  # by the present image: the partitions of a topic share one
        # So do topics with equal settings, unless only one of them is internal.
        self._configs_by_overrides: dict[tuple[bool, frozenset[tuple[str, str]]], TopicConfig] = {}
        self._announcement: asyncio.Task[None] | None = None
        self._unannounced: dict[Partition, None] = {}  # partitions whose listeners have yet to learn of new settings

    async def close(self) -> None:
        await cancel_and_wait(self._announcement)

    def on_image(self) -> None:
        """Forget the settings that were computed from the previous image."""
        self._configs.clear()
        self._configs_by_overrides.clear()

    def config_of(self, image: Image, topic: str) -> TopicConfig:
        """Return the effective settings of a topic in the present image."""
        if topic not in self._configs:
            overrides = is_internal(topic), frozenset(image.topic_configs.get(topic, {}).items())
            if overrides not in self._configs_by_overrides:
                self._configs_by_overrides[overrides] = effective_topic_config(image, topic, self._broker_defaults, self._node_id)
            self._configs[topic] = self._configs_by_overrides[overrides]
        return self._configs[topic]

    def apply_to_opened(self, image: Image, partition: Partition) -> None:
        """Give a partition that was just recovered its settings and read-only state, which may have changed meanwhile."""
        if (config := self.config_of(image, partition.tp.topic)) is not partition.config:
            partition.apply_config(config)
        if self._read_only:
            partition.set_read_only(self._read_only.reason(partition.tp.topic))

    def apply_read_only(self, image: Image, partitions: Iterable[Partition]) -> None:
        """Make each partition read-only or writable, as the image says."""
        old = self._read_only
        if old is not None and old.holds_for(image):
            return
        self._read_only = read_only = ReadOnlyTopics(image)
        changed = [
            partition
            for partition in (partitions if old or read_only else ())
            if partition.read_only_reason != read_only.reason(partition.tp.topic)
        ]
        for partition in changed:
            partition.set_read_only(read_only.reason(partition.tp.topic))
        if changed:
            self._announce_soon(changed)

    def apply_configs(self, image: Image, partitions: Iterable[Partition]) -> None:
        """Give partitions their settings, and notify the listeners in parts.

        The settings and write steps cannot wait: the controller already counts by the new min.insync.replicas, and the next batch
        must pass the new checks.
        """
        for count, partition in enumerate(partitions):
            if partition.tp.topic not in image.topics:
                continue
            partition.apply_config(self.config_of(image, partition.tp.topic))
            if count < CONFIGURED_AT_ONCE_MAX:
                self._announce_config(partition)
            else:
                self._effects.configured_early(partition)
                self._unannounced[partition] = None
        self._effects.settings_changed()
        self._announce_soon(())

    def _announce_soon(self, partitions: Iterable[Partition]) -> None:
        """Have the listeners notified of new settings in the background, for these partitions and those that wait for it."""
        self._unannounced |= dict.fromkeys(partitions)
        if self._unannounced and self._announcement is None:
            self._announcement = self._tasks.spawn(self._announce_remaining(), "announce new settings")

    async def _announce_remaining(self) -> None:
        while self._unannounced:
            await sleep(PAUSE_S)
            for partition in list(islice(self._unannounced, CONFIGURED_AT_ONCE_MAX)):
                self._announce_config(partition)
        self._announcement = None
        self._effects.settings_changed()

    def _announce_config(self, partition: Partition) -> None:
        self._unannounced.pop(partition, None)
        if not partition.status.is_retired:
            self._effects.perform(partition)
            self._effects.configured(partition)
