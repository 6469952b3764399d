"""Records the upload watermarks of this node's partitions in the bucket (docs/architecture/restore.md#the-cut).

read the others' objects -> add what this node knows to be decided -> a goal for each partition ... reached -> put, delete

Example, for the partition orders-0 and two shards of `__transaction_state`:

  1. The high watermarks of the shards are (40, 17), and the upload watermark of orders-0 is (31, 17). It needs a goal.
  2. The node confirms that it still leads. So its log has all records of the transactions that were decided below (40, 17).
  3. The high watermark of orders-0 is 900, but a transaction is open from offset 880 on: a marker may still be on its way.
  4. The marker is committed at offset 905. At the next check the high watermark is 906, which becomes the end of the goal.
  5. The uploads reach 906. The next cycle stores (40, 17) for orders-0, with the time of step 2.
"""

import asyncio
from collections.abc import Callable, Sequence
from functools import reduce

from quorumlog.host.objects import NoSuchObject, ObjectStoreError
from quorumlog.host.sleep import sleep
from quorumlog.metadata.internal_topics import TRANSACTIONS_TOPIC
from quorumlog.metadata.remote_logs import is_uploaded
from quorumlog.partitions.remote.sealed import CorruptObject
from quorumlog.partitions.remote.upload_watermarks import WATERMARKS_FOLDER, Decisions, UploadWatermarks, decode_watermarks
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import TopicIdPartition

from ..feature import NodeParts
from .bucket import ClaimedBucket
from .goal import Upload, UploadGoal
from .health import TieringHealth

INTERVAL_MIN_S = 1.0


class WatermarkWriter:
    """The task that advances the upload watermarks of the partitions that this node leads, and stores them in the bucket.

    The node's tiering owns and runs it. It writes only after transactions, flushes, promotions and restores.
    """

    def __init__(
        self, bucket: ClaimedBucket, parts: NodeParts, health: TieringHealth, uploads: Callable[[], Sequence[Upload]]
    ) -> None:
        self._bucket = bucket
        self._health = health
        self._uploads = uploads
        self._clock = parts.leading.clock
        self._cluster = parts.leading.cluster
        self._replicas = parts.leading.replicas
        self._new_uuid = parts.host.new_uuid
        self._interval_s = max(parts.config.remote_upload_interval_ms / 1000, INTERVAL_MIN_S)
        self._known = UploadWatermarks()  # the stored watermarks, merged with what this node has learned since
        self._stored: dict[str, UploadWatermarks] = {}  # the objects in the bucket, by key
        # Each with the upload watermark and the time that count when it is reached.
        self._goals: dict[Upload, tuple[UploadGoal, Decisions, int]] = {}
        self._outdated: set[Upload] = set()  # their upload watermarks need a new time, even without a new decision
        self._mirrored: set[str] = set()  # the topics that were mirrored at the last cycle
        self._lock = asyncio.Lock()

    async def run(self) -> None:
        """Save the upload watermarks at each interval. Runs until cancelled."""
        while True:
            await sleep(self._interval_s)
            try:
                await self.save()
                self._health.on_end(self)
            except ObjectStoreError as error:
                self._health.on_failure(self, error)
            except ClusterError:  # there is no controller
                pass

    async def save(self, *, is_flush: bool = False) -> None:
        """Read the stored upload watermarks, advance those of the led partitions, and store the result if it has changed.

        Only a time covers the commits of another cluster, so a flush and the end of a mirror renew all times. Raises
        ObjectStoreError or ClusterError.
        """
        image = self._cluster.image
        may_have_commits = TRANSACTIONS_TOPIC in image.topics or image.lineages or image.mirrored or self._mirrored
        if not (may_have_commits or is_flush) or not self._bucket.is_ours:
            return
        async with self._lock:
            if is_flush or self._mirrored.difference(image.mirrored):
                self._outdated = set(self._uploads())
            self._mirrored = set(image.mirrored)
            self._stored = {
                listed.key: await self._read(listed.key) for listed in await self._bucket.store.list(WATERMARKS_FOLDER)
            }
            stored = reduce(UploadWatermarks.merged, self._stored.values(), UploadWatermarks())
            self._known = self._known.merged(stored).merged(UploadWatermarks(self._decided()))
            await self._advance()
            topic_ids = self._cluster.image.topic_names
            self._known = self._known.within(topic_ids)
            if self._known != stored.within(topic_ids) or UploadWatermarks() in self._stored.values():
                await self._replace_stored()

    async def _read(self, key: str) -> UploadWatermarks:
        """Return the upload watermarks in one object, or empty ones if it is missing or damaged.

        In that case the leaders record their upload watermarks again.
        """
        try:
            return self._stored.get(key) or decode_watermarks(await self._bucket.store.get(key))
        except NoSuchObject, CorruptObject:
            return UploadWatermarks()

    def _decided(self) -> Decisions:
        """Return the high watermark of each shard of `__transaction_state`; 0 where this node has no replica."""
        if (topic := self._cluster.image.topics.get(TRANSACTIONS_TOPIC)) is None:
            return ()
        shards = (self._replicas.find((topic.topic_id, number)) for number in range(len(topic.partitions)))
        return tuple(0 if shard is None else shard.high_watermark for shard in shards)

    async def _advance(self) -> None:
        """Raise the upload watermarks whose goals are reached, and set new goals for the partitions that are behind."""
        self._collect_reached()
        decided = self._known.decided
        behind = [upload for upload in self._uploads() if upload not in self._goals and self._needs_goal(upload)]
        if behind or self._switched_off(decided):
            wall_ms = self._clock.wall_ms()
            await self._bucket.require_current_metadata()  # a deposed leader may lack records of these transactions
            # A mirror can still copy commits of any time.
            self._goals |= {upload: (UploadGoal(upload), decided, 0 if upload.partition.mirror else wall_ms) for upload in behind}
            self._outdated.difference_update(behind)
            self._known = self._known.merged(UploadWatermarks((), dict.fromkeys(self._switched_off(decided), decided)))
            self._collect_reached()

    def _needs_goal(self, upload: Upload) -> bool:
        """Return whether a partition's upload watermark is behind the known decisions, or needs a new time."""
        watermarks = self._known
        partition = _partition_of(upload)
        needs_time = upload.partition.mirror is None and (upload in self._outdated or not watermarks.times_ms.get(partition))
        return needs_time or watermarks.reached.get(partition) != watermarks.decided

    def _switched_off(self, decided: Decisions) -> list[TopicIdPartition]:
        """Return the partitions whose uploads are switched off, and whose upload watermarks are behind `decided`.

        These watermarks advance without uploads. Otherwise old transactions would be in doubt when the uploads resume.
        """
        image = self._cluster.image
        behind = [partition for partition, watermark in self._known.reached.items() if watermark != decided]
        names = {topic_id: image.topic_names[topic_id] for topic_id, _ in behind if topic_id in image.topic_names}
        switched_off_ids = {
            topic_id for topic_id, name in names.items() if not is_uploaded(image, name, self._replicas.broker_defaults)
        }
        return [partition for partition in behind if partition[0] in switched_off_ids]

    def _collect_reached(self) -> None:
        """Raise the upload watermarks of the partitions that have reached their goals, and drop these goals.

        An upload with an error does not count during a stop: its last manifest may not be recorded, and a shorter one can replace
        it.
        """
        goals = {upload: self._goals[upload] for upload in self._uploads() if upload in self._goals}
        recorded = (upload for upload in goals if upload.error is None or not self._bucket.is_stopping)
        reached = {_partition_of(upload): goals[upload][1] for upload in recorded if goals[upload][0].is_reached()}
        self._goals = {upload: goal for upload, goal in goals.items() if _partition_of(upload) not in reached}
        times_ms = {
            _partition_of(upload): wall_ms for upload, (_, _, wall_ms) in goals.items() if _partition_of(upload) in reached
        }
        self._known = self._known.merged(UploadWatermarks((), reached, times_ms))

    async def _replace_stored(self) -> None:
        """Upload all known watermarks as one new object, and delete the objects that were merged into it."""
        key = WATERMARKS_FOLDER + self._new_uuid().hex
        await self._bucket.store.put_verified(key, self._known.encode())
        merged = list(self._stored)
        self._stored = {key: self._known}
        await self._bucket.delete(merged)


def _partition_of(upload: Upload) -> TopicIdPartition:
    """Return the topic id and the partition number of an upload."""
    return upload.partition.topic_id, upload.partition.tp.partition
