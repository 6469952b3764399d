"""Derives from the plan what the old prefix has of each partition, and what it lacks. No I/O."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum
from functools import reduce
from typing import NamedTuple
from uuid import UUID

from quorumlog.host.objects import NoSuchObject
from quorumlog.metadata.configs.topic import TopicConfig, effective_topic_config
from quorumlog.metadata.features.compaction import CLEANUP_POLICY
from quorumlog.metadata.image import Image, PartitionState
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from quorumlog.metadata.machine import load_image
from quorumlog.metadata.old_levels import DISASTER_RECOVERY
from quorumlog.partitions.remote.backup import (
    PartitionBackup,
    decode_backup,
    parse_backup_key,
    parse_metadata_key,
)
from quorumlog.partitions.remote.layout import parse_key, partition_directory
from quorumlog.partitions.remote.manifest import Manifest, RemoteSegment, decode_head
from quorumlog.partitions.remote.sealed import CorruptObject
from quorumlog.partitions.remote.upload_watermarks import WATERMARKS_FOLDER, UploadWatermarks, decode_watermarks
from quorumlog.wire.ids import LeaderEpoch, Offset, TopicIdPartition

from .cut import UploadCoverage
from .plan import RestorePlan, decoded

EPOCH_MARGIN = 1000  # covers elections after the last metadata in the bucket: surviving clients must see the epoch rise
CLOCK_MARGIN_MS = 60_000  # the assumed limit of the difference between the clocks of two nodes


class BackupForm(StrEnum):
    """The form in which the bucket has a topic's records: tiered objects, the backup of a compacted topic, or not at all."""

    TIERED = "tiered"
    BACKUP = "back-up"  # a value of the JSON output
    NONE = "none"


class StoredObject(NamedTuple):
    """The key, size, offsets and times of one object with batches: a tiered segment, or a piece of a backup."""

    key: str
    size: int  # bytes of batches
    base_offset: Offset
    end_offset: Offset
    newest_ms: int
    uploaded_ms: int


class Extent(NamedTuple):
    """A summary of a log's objects for the report and the check of retention: total bytes, newest time and first object."""

    size: int = 0
    newest_ms: int = -1
    first: StoredObject | RemoteSegment | None = None

    def plus(self, objects: Sequence[StoredObject | RemoteSegment]) -> Extent:
        """Return the summary that also includes these later objects."""
        newest_ms = max([self.newest_ms, *(stored.newest_ms for stored in objects)])
        return Extent(self.size + sum(stored.size for stored in objects), newest_ms, self.first or next(iter(objects), None))


@dataclass(slots=True)
class SourcePartition:
    """One partition of the old cluster, with what the bucket has of it. Without `manifest` and `backup` it is restored empty."""

    topic: str
    state: PartitionState
    config: TopicConfig
    kind: BackupForm
    leader_epoch: LeaderEpoch  # for what the restore writes; EPOCH_MARGIN above all known epochs of the old cluster
    manifest: Manifest | None = None
    backup: PartitionBackup | None = None
    is_uploaded: bool = False  # the old cluster was still uploading its new records
    lacks_head: bool = False  # its list, or the manifest that the metadata names, is lost
    damaged_head: str = ""  # the key of a damaged list or manifest that is newer than the valid one
    extent: Extent = field(default_factory=Extent)
    deleted: range = range(0)  # the offsets that the old cluster has deleted during the restore
    lost_timers: bool = False  # delayed records may have been waiting at the `deleted` offsets

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.state.partition}"

    @property
    def partition_id(self) -> TopicIdPartition:
        """The topic id and the partition number."""
        return self.state.topic_id, self.state.partition

    @property
    def directory(self) -> str:
        """The folder of the partition's tiered objects, which is the same under both prefixes."""
        return partition_directory(self.state.topic_id, self.state.partition)

    @property
    def log(self) -> Manifest | PartitionBackup | None:
        """The manifest or the backup that lists the partition's objects, or None if it has neither."""
        return self.manifest or self.backup

    @property
    def end_offset(self) -> Offset:
        return self.log.end_offset if self.log else 0

    def raise_epoch_above(self, leader_epoch: LeaderEpoch) -> None:
        """Raise the restore's leader epoch for this partition well above an epoch that the old cluster has used."""
        self.leader_epoch = max(self.leader_epoch, leader_epoch + EPOCH_MARGIN)

    def measure(self) -> None:
        """Recompute `extent` from the partition's objects."""
        self.extent = Extent().plus(self.objects())

    def objects(self) -> list[StoredObject]:
        """Return the partition's objects in the order of their offsets. Before the transfer, those in pages are missing."""
        count = len(self.manifest.segments if self.manifest else self.backup.pieces if self.backup else ())
        return list(map(self.object, range(count)))

    def object(self, number: int) -> StoredObject:
        """Return the description of the manifest's segment or the backup's piece at position `number`."""
        if self.manifest is not None:
            segment = self.manifest.segments[number]
            return StoredObject(
                self.directory + segment.name,
                segment.size,
                segment.base_offset,
                segment.end_offset,
                segment.newest_ms,
                segment.uploaded_ms,
            )
        assert self.backup is not None
        piece = self.backup.pieces[number]
        return StoredObject(
            piece.key, piece.size, piece.base_offset, piece.end_offset, piece.max_timestamp, self.backup.written_ms
        )

    def loss(self, url: str, key: str, cause: str, start: Offset | None = None, end: Offset = 0) -> str:
        """Return the report's line for an unusable object: its URL, the cause, and the offsets that are lost with it."""
        records = "all records" if start is None else f"offsets {start} to {end - 1}"
        return f"{url}/{key} {cause}; it has {records} of {self.name}"


@dataclass(slots=True)
class Survey:
    """The inventory of a restore: the old cluster's metadata, its partitions in the bucket, and the known losses."""

    image: Image
    sources: list[SourcePartition] = field(default_factory=list)  # all partitions, sorted by topic and number
    damage: list[str] = field(default_factory=list)  # lines for the report about objects that are missing or damaged
    left_out: list[str] = field(default_factory=list)  # lines for the report about other data that is not restored
    coverage: UploadCoverage | None = None  # None if transactions cannot be checked
    # For each partition with delayed records or deleted keys: the time up to which transactions may still have such effects
    # in it, although their markers have expired.
    markers_expired_until_ms: dict[TopicIdPartition, int] = field(default_factory=dict)

    @property
    def bucket_id(self) -> UUID:
        """The id of the old cluster's bucket, which the notes in its commit markers carry. Zero if it has none."""
        return UUID(int=0) if self.image.bucket is None else self.image.bucket.bucket_id

    def measure(self) -> None:
        """Recompute each partition's extent, and `markers_expired_until_ms`. Call it after the transfer and after the cut."""
        for source in self.sources:
            source.measure()
        self.update_marker_expiry()

    def update_marker_expiry(self) -> None:
        """Recompute up to when each partition may have effects of transactions whose markers have expired."""
        times_ms = {source.partition_id: list(_forgotten_ms(source)) for source in self.sources}
        self.markers_expired_until_ms = {
            partition: max(times) + CLOCK_MARGIN_MS for partition, times in times_ms.items() if times
        }


def survey(plan: RestorePlan) -> Survey:
    """Build the inventory of the old cluster's partitions from the metadata and the heads in the plan. Raises RestoreRefused."""
    inventory = Survey(load_image(plan.metadata))
    heads = _newest_keys(plan.heads)
    damaged = _newest_keys(plan.damaged_heads)
    backed_up = {topic_id for topic_id, _ in heads[BackupForm.BACKUP] | damaged[BackupForm.BACKUP]}
    for key in filter(parse_metadata_key, plan.damaged_heads):
        inventory.left_out.append(f"possibly the last changes of the metadata: {plan.source}/{key} is damaged")
    for name, topic in sorted(inventory.image.topics.items()):
        config = effective_topic_config(inventory.image, name, plan.broker_defaults)
        was_by_default = topic.topic_id in backed_up and CLEANUP_POLICY not in inventory.image.topic_configs.get(name, {})
        is_backed_up = name != TRANSACTIONS_TOPIC and (config.is_compacted or was_by_default)  # the old nodes' default
        kind = BackupForm.TIERED if config.remote_storage_enable else BackupForm.BACKUP if is_backed_up else BackupForm.NONE
        if kind is BackupForm.NONE and name != TRANSACTIONS_TOPIC:
            inventory.left_out.append(f"the records of topic {name}, which was neither tiered nor compacted")
        if kind is BackupForm.TIERED and config.remote_log_copy_disable:
            inventory.left_out.append(f"the records that topic {name} got while it had remote.log.copy.disable=true")
        for _, state in sorted(topic.partitions.items()):
            source = SourcePartition(name, state, config, kind, state.leader_epoch + EPOCH_MARGIN)
            source.is_uploaded = kind is BackupForm.BACKUP or (kind is BackupForm.TIERED and not config.remote_log_copy_disable)
            inventory.sources.append(source)
            if kind is not BackupForm.NONE:
                source.damaged_head = damaged[kind].get(source.partition_id, "")
                _read_head(plan, inventory.image, source, heads[kind].get(source.partition_id, ""))
    inventory.left_out += _later_partitions(plan, inventory.image, heads[BackupForm.TIERED])
    inventory.coverage = _reach(plan, inventory) if inventory.image.level >= DISASTER_RECOVERY else None
    return inventory


def _newest_keys(keys: Collection[str]) -> dict[BackupForm, dict[TopicIdPartition, str]]:
    """Return the greatest key of each partition among `keys`, separately for manifests (TIERED) and lists (BACKUP)."""
    return {
        BackupForm.TIERED: {
            (manifest_key.topic_id, manifest_key.partition): key for key in sorted(keys) if (manifest_key := parse_key(key))
        },
        BackupForm.BACKUP: {
            (backup_key.topic_id, backup_key.partition): key for key in sorted(keys) if (backup_key := parse_backup_key(key))
        },
    }


def _forgotten_ms(source: SourcePartition) -> Iterator[int]:
    """Yield the times up to which the partition may have dropped markers of transactions whose effects it still has.

    A delayed record can outlast the marker of its transaction, and so can the deletion of a key.
    """
    manifest = source.manifest
    backup = source.backup
    config = source.config
    if manifest and manifest.start_offset and (config.quorumlog_delay_enable or manifest.has_traces_of_delays):
        yield source.extent.first.uploaded_ms if source.extent.first else manifest.written_ms
    if backup and backup.start_offset and (config.quorumlog_delay_enable or backup.had_delays):
        yield backup.written_ms
    # A log that was copied does not know how far it is compacted. No transaction deletes an offset.
    if backup and (backup.compacted_to or backup.committed_ms) and source.topic != OFFSETS_TOPIC:
        yield backup.written_ms - config.delete_retention_ms


def _reach(plan: RestorePlan, inventory: Survey) -> UploadCoverage:
    """Merge the plan's upload watermarks into the Reach that says which transactions the bucket may lack.

    The plan omits damaged upload watermarks. With older ones the cut can only remove more, which it reports.
    """
    stored = (
        decoded(plan.source, key, data, decode_watermarks)
        for key, data in plan.heads.items()
        if key.startswith(WATERMARKS_FOLDER)
    )
    uploaded = [source.partition_id for source in inventory.sources if source.is_uploaded]
    return UploadCoverage(reduce(UploadWatermarks.merged, stored, UploadWatermarks()), uploaded, inventory.image.index)


def _read_head(plan: RestorePlan, image: Image, source: SourcePartition, key: str) -> None:
    """Decode the plan's manifest or backup list at `key` into the source, and note whether its head is lost.

    `key` is empty if the plan has none.
    """
    if named := parse_key(source.damaged_head or key) or parse_backup_key(source.damaged_head or key):
        source.raise_epoch_above(named.stamp.leader_epoch)
    if source.kind is BackupForm.BACKUP:
        source.backup = decoded(plan.source, key, plan.heads[key], decode_backup) if key else None
        source.lacks_head = not key
    elif (recorded := image.remote(*source.partition_id)) or key:
        head = decoded(plan.source, key, plan.heads[key], decode_head) if key else Manifest(source.topic)
        source.manifest = head.starting_at(recorded.start_offset) if recorded else head
        source.lacks_head = recorded is not None and head.stamp < recorded.manifest
    source.measure()


def _later_partitions(plan: RestorePlan, image: Image, manifests: Mapping[tuple[UUID, int], str]) -> list[str]:
    """Return a line for the report about each tiered partition that was created after the metadata was last saved.

    An unknown partition whose manifest is older than the metadata belongs to a deleted topic.
    """
    later = []
    for (topic_id, number), key in sorted(manifests.items()):
        if image.partition(image.topic_names.get(topic_id, ""), number) is None:
            with suppress(CorruptObject):
                if (head := decode_head(plan.heads[key])).written_ms > plan.metadata_ms:
                    later.append(f"partition {head.topic}-{number}, which was created after the metadata was last saved")
    return later


def cause_of(error: Exception) -> str:
    """Return the words "is missing" or "is damaged (...)" for an error in reading an object."""
    return "is missing" if isinstance(error, NoSuchObject) else f"is damaged ({error})"
