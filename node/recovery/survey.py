"""What the old prefix contains according to the plan. No I/O."""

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
from quorumlog.metadata.levels import DISASTER_RECOVERY
from quorumlog.metadata.machine import load_image
from quorumlog.partitions.remote.backup import (
    PartitionBackup,
    decode_backup,
    parse_backup_key,
    parse_metadata_key,
)
from quorumlog.partitions.remote.commits import TopicIdPartition
from quorumlog.partitions.remote.layout import parse_key, partition_directory
from quorumlog.partitions.remote.manifest import Manifest, RemoteSegment, decode_head
from quorumlog.partitions.remote.sealed import CorruptObject
from quorumlog.partitions.remote.upload_watermarks import WATERMARKS_FOLDER, UploadWatermarks, decode_watermarks
from quorumlog.wire.ids import LeaderEpoch, Offset

from .cut import Reach
from .plan import Plan, decoded

EPOCH_MARGIN = 1000  # elections after the last metadata in the bucket: clients that live on must see the epoch rise
CLOCK_MARGIN_MS = 60_000  # between two nodes


class Kind(StrEnum):
    """Where the records of a topic come from."""

    TIERED = "tiered"
    BACKUP = "back-up"  # a value of the JSON output
    NONE = "none"


class Stored(NamedTuple):
    """An object with batches."""

    key: str
    size: int  # bytes of batches
    base_offset: Offset
    end_offset: Offset
    newest_ms: int
    uploaded_ms: int


class Extent(NamedTuple):
    """What the report and the check of retention need to know about the objects of a log."""

    size: int = 0
    newest_ms: int = -1
    first: Stored | RemoteSegment | None = None

    def plus(self, objects: Sequence[Stored | RemoteSegment]) -> "Extent":
        newest_ms = max([self.newest_ms, *(one.newest_ms for one in objects)])
        return Extent(self.size + sum(one.size for one in objects), newest_ms, self.first or next(iter(objects), None))


@dataclass(slots=True)
class Source:
    """One partition of the old cluster. Without `manifest` and `backup` it is restored empty."""

    topic: str
    state: PartitionState
    config: TopicConfig
    kind: Kind
    leader_epoch: LeaderEpoch  # of what the restore writes
    manifest: Manifest | None = None
    backup: PartitionBackup | None = None
    is_uploaded: bool = False  # the bucket still got its new records
    lacks_head: bool = False  # its list, or the manifest that the metadata names, is lost
    damaged_head: str = ""  # the key of a list or manifest that is newer than the sound one
    extent: Extent = field(default_factory=Extent)
    deleted: range = range(0)  # the offsets that the old cluster has deleted during the restore
    lost_timers: bool = False  # delayed records may have waited there

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.state.partition}"

    @property
    def place(self) -> TopicIdPartition:
        return self.state.topic_id, self.state.partition

    @property
    def directory(self) -> str:
        return partition_directory(self.state.topic_id, self.state.partition)

    @property
    def log(self) -> Manifest | PartitionBackup | None:
        return self.manifest or self.backup

    @property
    def end_offset(self) -> Offset:
        return self.log.end_offset if self.log else 0

    def follow(self, leader_epoch: LeaderEpoch) -> None:
        """The old cluster has used this epoch."""
        self.leader_epoch = max(self.leader_epoch, leader_epoch + EPOCH_MARGIN)

    def measure(self) -> None:
        self.extent = Extent().plus(self.objects())

    def objects(self) -> list[Stored]:
        """Until the transfer, those in pages are missing."""
        count = len(self.manifest.segments if self.manifest else self.backup.pieces if self.backup else ())
        return list(map(self.object, range(count)))

    def object(self, number: int) -> Stored:
        if self.manifest is not None:
            one = self.manifest.segments[number]
            return Stored(self.directory + one.name, one.size, one.base_offset, one.end_offset, one.newest_ms, one.uploaded_ms)
        assert self.backup is not None
        piece = self.backup.pieces[number]
        return Stored(piece.key, piece.size, piece.base_offset, piece.end_offset, piece.max_timestamp, self.backup.written_ms)

    def loss(self, url: str, key: str, cause: str, start: Offset | None = None, end: Offset = 0) -> str:
        records = "all records" if start is None else f"offsets {start} to {end - 1}"
        return f"{url}/{key} {cause}; it has {records} of {self.name}"


@dataclass(slots=True)
class Survey:
    """`damage` names objects that are missing or damaged. `left_out` names what the bucket never had."""

    image: Image
    sources: list[Source] = field(default_factory=list)
    damage: list[str] = field(default_factory=list)
    left_out: list[str] = field(default_factory=list)
    reach: Reach | None = None  # None if transactions cannot be checked
    forgotten_ms: dict[TopicIdPartition, int] = field(
        default_factory=dict
    )  # transactions up to then may have effects there, and no marker

    @property
    def bucket_id(self) -> UUID:
        return UUID(int=0) if self.image.bucket is None else self.image.bucket.bucket_id

    def measure(self) -> None:
        """Call it after the transfer and after the cut, which change the logs."""
        for source in self.sources:
            source.measure()
        self.find_forgotten()

    def find_forgotten(self) -> None:
        times_ms = {source.place: list(_forgotten_ms(source)) for source in self.sources}
        self.forgotten_ms = {place: max(some) + CLOCK_MARGIN_MS for place, some in times_ms.items() if some}


def survey(plan: Plan) -> Survey:
    """Raises Refused."""
    found = Survey(load_image(plan.metadata))
    heads, damaged = _by_place(plan.heads), _by_place(plan.damaged_heads)
    backed_up = {topic_id for topic_id, _ in heads[Kind.BACKUP] | damaged[Kind.BACKUP]}
    for key in filter(parse_metadata_key, plan.damaged_heads):
        found.left_out.append(f"possibly the last changes of the metadata: {plan.source}/{key} is damaged")
    for name, topic in sorted(found.image.topics.items()):
        config = effective_topic_config(found.image, name, plan.broker_defaults)
        was_by_default = topic.topic_id in backed_up and CLEANUP_POLICY not in found.image.topic_configs.get(name, {})
        is_backed_up = name != TRANSACTIONS_TOPIC and (config.is_compacted or was_by_default)  # the old nodes' default
        kind = Kind.TIERED if config.remote_storage_enable else Kind.BACKUP if is_backed_up else Kind.NONE
        if kind is Kind.NONE and name != TRANSACTIONS_TOPIC:
            found.left_out.append(f"the records of topic {name}, which was neither tiered nor compacted")
        if kind is Kind.TIERED and config.remote_log_copy_disable:
            found.left_out.append(f"the records that topic {name} got while it had remote.log.copy.disable=true")
        for _, state in sorted(topic.partitions.items()):
            source = Source(name, state, config, kind, state.leader_epoch + EPOCH_MARGIN)
            source.is_uploaded = kind is Kind.BACKUP or (kind is Kind.TIERED and not config.remote_log_copy_disable)
            found.sources.append(source)
            if kind is not Kind.NONE:
                source.damaged_head = damaged[kind].get(source.place, "")
                _read_head(plan, found.image, source, heads[kind].get(source.place, ""))
    found.left_out += _later_partitions(plan, found.image, heads[Kind.TIERED])
    found.reach = _reach(plan, found) if found.image.level >= DISASTER_RECOVERY else None
    return found


def _by_place(keys: Collection[str]) -> dict[Kind, dict[TopicIdPartition, str]]:
    """The greatest key of each partition's manifests, and of its lists."""
    return {
        Kind.TIERED: {(one.topic_id, one.partition): key for key in sorted(keys) if (one := parse_key(key))},
        Kind.BACKUP: {(its.topic_id, its.partition): key for key in sorted(keys) if (its := parse_backup_key(key))},
    }


def _forgotten_ms(source: Source) -> Iterator[int]:
    """A delayed record can outlast the marker of its transaction, and so can the deletion of a key."""
    manifest, backup, config = source.manifest, source.backup, source.config
    if manifest and manifest.start_offset and (config.quorumlog_delay_enable or manifest.has_traces_of_delays):
        yield source.extent.first.uploaded_ms if source.extent.first else manifest.written_ms
    if backup and backup.start_offset and (config.quorumlog_delay_enable or backup.had_delays):
        yield backup.written_ms
    # A log that was copied does not know how far it is compacted. No transaction deletes an offset.
    if backup and (backup.compacted_to or backup.committed_ms) and source.topic != OFFSETS_TOPIC:
        yield backup.written_ms - config.delete_retention_ms


def _reach(plan: Plan, found: Survey) -> Reach:
    """The plan lacks damaged upload watermarks. With older ones the cut can only remove more, which it reports."""
    stored = (
        decoded(plan.source, key, data, decode_watermarks)
        for key, data in plan.heads.items()
        if key.startswith(WATERMARKS_FOLDER)
    )
    uploaded = [one.place for one in found.sources if one.is_uploaded]
    return Reach(reduce(UploadWatermarks.merged, stored, UploadWatermarks()), uploaded, found.image.index)


def _read_head(plan: Plan, image: Image, source: Source, key: str) -> None:
    if named := parse_key(source.damaged_head or key) or parse_backup_key(source.damaged_head or key):
        source.follow(named.stamp.leader_epoch)
    if source.kind is Kind.BACKUP:
        source.backup = decoded(plan.source, key, plan.heads[key], decode_backup) if key else None
        source.lacks_head = not key
    elif (recorded := image.remote(*source.place)) or key:
        head = decoded(plan.source, key, plan.heads[key], decode_head) if key else Manifest(source.topic)
        source.manifest = head.starting_at(recorded.start_offset) if recorded else head
        source.lacks_head = recorded is not None and head.stamp < recorded.manifest
    source.measure()


def _later_partitions(plan: Plan, image: Image, manifests: Mapping[tuple[UUID, int], str]) -> list[str]:
    """Manifests that the metadata does not know. Older ones are those of deleted topics."""
    later = []
    for (topic_id, number), key in sorted(manifests.items()):
        if image.partition(image.topic_names.get(topic_id, ""), number) is None:
            with suppress(CorruptObject):
                if (head := decode_head(plan.heads[key])).written_ms > plan.metadata_ms:
                    later.append(f"partition {head.topic}-{number}, which was created after the metadata was last saved")
    return later


def cause_of(error: Exception) -> str:
    return "is missing" if isinstance(error, NoSuchObject) else f"is damaged ({error})"
