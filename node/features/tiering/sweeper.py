"""Deletes the objects of deleted topics, and of topics whose tiering was switched off. The active controller does this."""

import asyncio
import logging
import re
from uuid import UUID

from quorumlog.host.objects import ObjectStoreError
from quorumlog.host.sleep import sleep
from quorumlog.metadata.image import Image
from quorumlog.metadata.records import Record, RemoteRecord, RemoveTopic
from quorumlog.partitions.remote.layout import TOPICS, partition_directory, topic_directory
from quorumlog.partitions.remote.orphans import abandoned, has_manifest
from quorumlog.wire.errors import ClusterError

from ...slices import InParts
from ..feature import NodeParts
from .bucket import ClaimedBucket
from .health import TieringHealth
from .inventory import PARSED_AT_ONCE

logger = logging.getLogger(__name__)

INTERVALS_BETWEEN = 5  # at least, between two sweeps


class Sweeper:
    """The active controller's task that deletes the objects of deleted topics, and of partitions without a manifest.

    The node's tiering owns and runs it.
    """

    def __init__(self, bucket: ClaimedBucket, parts: NodeParts, health: TieringHealth) -> None:
        self._bucket = bucket
        self._cluster = parts.leading.cluster
        self._health = health
        self._is_controller = parts.is_controller
        self._is_due = True

    def on_image(self, old: Image, _image: Image, records: tuple[Record, ...] | None) -> None:
        """Request a sweep if a change of the metadata has removed a tiered topic or a partition's remote log."""
        for record in records or ():
            is_removed = isinstance(record, RemoveTopic) and record.topic_id in old.remotes
            self._is_due |= is_removed or (isinstance(record, RemoteRecord) and record.remote is None)

    async def run(self, *, check_interval_s: float, sweep_interval_s: float) -> None:
        """Sweep on request and every `sweep_interval_s`, while this node is the active controller. Runs until cancelled."""
        now = asyncio.get_running_loop().time
        swept_at = now()
        while True:
            await sleep(INTERVALS_BETWEEN * check_interval_s)
            if not self._is_controller():
                self._is_due = True
                self._health.on_end(self)
            elif self._bucket.is_ours and (self._is_due or now() - swept_at >= sweep_interval_s):
                self._is_due = False
                swept_at = now()
                try:
                    await self._sweep()
                    self._health.on_end(self)
                except ObjectStoreError as error:
                    self._is_due = True
                    self._health.on_failure(self, error)
                except ClusterError:  # there is no controller
                    self._is_due = True

    async def _sweep(self) -> None:
        """Go through the topics in the bucket once, and delete the objects that belong to no log."""
        store = self._bucket.store
        topic_ids = [UUID(hex=name) for name in await store.folders(TOPICS) if re.fullmatch("[0-9a-f]{32}", name)]
        if not topic_ids or not await self._is_image_current():
            return
        for topic_id in topic_ids:
            for folder in await self._folders_to_list(topic_id):
                if count := await self._delete_abandoned(folder):
                    logger.info("deleted %d objects in %s, which belong to no log", count, folder)

    async def _delete_abandoned(self, folder: str) -> int:
        """Delete the objects in a folder that belong to no log, and return their number.

        A listing has the manifests of a partition before its segments, so these are deleted first.
        """
        count = 0
        async for listed in self._bucket.store.list_pages(folder):
            parts = InParts((info.key for info in listed), PARSED_AT_ONCE)
            keys = [key async for part in parts for key in abandoned(part, self._cluster.image)]
            await self._bucket.delete(keys)
            count += len(keys)
        return count

    async def _is_image_current(self) -> bool:
        """Return whether this node has all metadata that was committed before this call. Older metadata may lack a new topic."""
        index = await self._bucket.barrier()
        self._is_due |= self._cluster.image.index < index
        return self._cluster.image.index >= index and self._bucket.is_ours

    async def _folders_to_list(self, topic_id: UUID) -> list[str]:
        """Return the folders of a topic to sweep: the whole of a deleted topic, or else its partitions without a manifest.

        The leader of a partition that has a manifest deletes its orphans itself.
        """
        image = self._cluster.image
        topic = image.topic(image.topic_names.get(topic_id, ""))
        if topic is None:
            return [topic_directory(topic_id)]
        without_manifest = {str(number): number for number in topic.partitions if not has_manifest(image, topic_id, number)}
        names = await self._bucket.store.folders(topic_directory(topic_id)) if without_manifest else ()
        return [partition_directory(topic_id, without_manifest[name]) for name in names if name in without_manifest]
