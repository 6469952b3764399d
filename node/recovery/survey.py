"""Finds out what the old prefix contains. Like all of a restore, it only reads there."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple
from uuid import UUID

from quorumlog.host.objects import NoSuchObject, ObjectStore
from quorumlog.metadata.configs.topic import TopicConfig, effective_topic_config
from quorumlog.metadata.features.compaction import CLEANUP_POLICY
from quorumlog.metadata.image import Image, PartitionState
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from quorumlog.metadata.levels import JOURNEYS
from quorumlog.metadata.machine import load_image
from quorumlog.metadata.records import CorruptRecord
from quorumlog.partitions.remote.backup import (
    BACKUPS,
    LIST,
    METADATA,
    METADATA_MAGIC,
    BackupKey,
    PartitionBackup,
    decode_backup,
    parse_backup_key,
    parse_metadata_key,
)
from quorumlog.partitions.remote.commits import Place
from quorumlog.partitions.remote.horizons import HORIZONS, Horizons, decode_horizons
from quorumlog.partitions.remote.layout import TOPICS, manifest_name, newest_manifests, parse_key, partition_directory
from quorumlog.partitions.remote.manifest import PAGE_MAGIC, Manifest, completed, decode_head
from quorumlog.partitions.remote.sealed import SEAL, CorruptObject, opened
from quorumlog.wire.ids import LeaderEpoch, Offset

from .cut import Reach
from .plan import Plan, Refused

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
    size: int
    base_offset: Offset
    end_offset: Offset
    newest_ms: int


@dataclass(slots=True)
class Source:
    """One partition of the old cluster. Without `manifest` and `backup` it is restored empty."""

    topic: str
    state: PartitionState
    kind: Kind
    leader_epoch: LeaderEpoch  # of what the restore writes
    manifest: Manifest | None = None
    backup: PartitionBackup | None = None
    is_uploaded: bool = False  # the bucket still got its new records
    dedup_window_ms: int = 0

    @property
    def place(self) -> Place:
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

    def objects(self) -> list[Stored]:
        count = len(self.manifest.segments if self.manifest else self.backup.pieces if self.backup else ())
        return list(map(self.object, range(count)))

    def object(self, number: int) -> Stored:
        if self.manifest is not None:
            one = self.manifest.segments[number]
            return Stored(self.directory + one.name, one.object_size, one.base_offset, one.end_offset, one.newest_ms)
        assert self.backup is not None
        piece = self.backup.pieces[number]
        return Stored(piece.key, piece.size + SEAL.size, piece.base_offset, piece.end_offset, piece.max_timestamp)

    def loss(self, url: str, key: str, cause: str, start: Offset | None = None, end: Offset = 0) -> str:
        records = "all records" if start is None else f"offsets {start} to {end - 1}"
        return f"{url}/{key} {cause}; it has {records} of {self.topic}-{self.state.partition}"


@dataclass(slots=True)
class Survey:
    """`damage` names objects that are missing or damaged. `left_out` names what the bucket never had."""

    image: Image
    sources: list[Source] = field(default_factory=list)
    damage: list[str] = field(default_factory=list)
    left_out: list[str] = field(default_factory=list)
    reach: Reach | None = None  # None if transactions cannot be checked
    forgotten_ms: dict[Place, int] = field(default_factory=dict)  # transactions up to then may have effects there, and no marker

    @property
    def bucket_id(self) -> UUID:
        return UUID(int=0) if self.image.bucket is None else self.image.bucket.bucket_id


async def read_metadata(old: ObjectStore) -> tuple[bytes, int]:
    """The newest snapshot, and when it was written. Raises Refused."""
    keys = [key for one in await old.list(METADATA) if (key := parse_metadata_key(one.key)) is not None]
    if not keys:
        raise Refused(
            f"{old.url} has no {METADATA}: it is not the remote_storage_url of a cluster. "
            "For a backup of `quorumlog backup create`, use `quorumlog backup restore`"
        )
    try:
        data = bytes(opened(await old.get(str(max(keys))), METADATA_MAGIC))
        load_image(data)
    except (CorruptObject, CorruptRecord) as error:
        raise Refused(f"cannot use {old.url}/{max(keys)}: {error}") from error
    return data, max(keys).written_ms


async def read_heads(old: ObjectStore) -> dict[str, bytes]:
    """The horizons, and the newest list and manifest of each partition. In this order, none is ahead of what it refers to."""
    heads = {one.key: await old.get(one.key) for one in await old.list(HORIZONS)}
    lists: dict[tuple[UUID, int], BackupKey] = {}
    for key in sorted(filter(None, (parse_backup_key(one.key) for one in await old.list(BACKUPS)))):
        if key.kind == LIST:
            lists[key.topic_id, key.partition] = key
    heads |= {str(key): await old.get(str(key)) for key in lists.values()}
    for partition, stamp in newest_manifests(one.key for one in await old.list(TOPICS)).items():
        name = partition_directory(*partition) + manifest_name(stamp)
        heads[name] = await old.get(name)
    return heads


async def survey(old: ObjectStore, plan: Plan) -> Survey:
    """Checks that the objects exist. Their contents are checked when they are copied."""
    found = Survey(load_image(plan.metadata))
    manifests = {(key.topic_id, key.partition): name for name in plan.heads if (key := parse_key(name))}
    lists = {(one.topic_id, one.partition): name for name in plan.heads if (one := parse_backup_key(name))}
    backed_up = {topic_id for topic_id, _ in lists}
    for name, topic in sorted(found.image.topics.items()):
        config = effective_topic_config(found.image, name, plan.broker_defaults)
        was_by_default = topic.topic_id in backed_up and CLEANUP_POLICY not in found.image.topic_configs.get(name, {})
        is_backed_up = name != TRANSACTIONS_TOPIC and (config.is_compacted or was_by_default)  # the old nodes' default
        kind = Kind.TIERED if config.remote_storage_enable else Kind.BACKUP if is_backed_up else Kind.NONE
        if kind is Kind.NONE and name != TRANSACTIONS_TOPIC:
            found.left_out.append(f"the records of topic {name}, which was neither tiered nor compacted")
        if kind is Kind.TIERED and config.remote_log_copy_disable:
            found.left_out.append(f"the records that topic {name} got while it had remote.log.copy.disable=true")
        for number, state in sorted(topic.partitions.items()):
            source = Source(
                name, state, kind, state.leader_epoch + EPOCH_MARGIN, dedup_window_ms=config.quorumlog_dedup_window_ms
            )
            source.is_uploaded = kind is Kind.BACKUP or (kind is Kind.TIERED and not config.remote_log_copy_disable)
            found.sources.append(source)
            if kind is not Kind.NONE:
                head = (manifests if kind is Kind.TIERED else lists).get((topic.topic_id, number))
                await _read_log(old, plan, found, source, head)
            if times_ms := list(_forgotten_ms(source, config)):
                found.forgotten_ms[source.place] = max(times_ms) + CLOCK_MARGIN_MS
    found.left_out += _later_partitions(plan, found.image, manifests)
    await _check_objects(old, found)
    found.reach = _reach(old.url, plan, found) if found.image.level >= JOURNEYS else None
    return found


def _forgotten_ms(source: Source, config: TopicConfig) -> Iterator[int]:
    """A delayed record can outlast the marker of its transaction, and so can the deletion of a key."""
    manifest, backup = source.manifest, source.backup
    if manifest and manifest.start_offset and (config.quorumlog_delay_enable or manifest.has_traces_of_delays):
        yield manifest.segments[0].uploaded_ms if manifest.segments else manifest.written_ms
    if backup and backup.start_offset and (config.quorumlog_delay_enable or backup.had_delays):
        yield backup.written_ms
    # A log that was copied does not know how far it is compacted. No transaction deletes an offset.
    if backup and (backup.compacted_to or backup.committed_ms) and source.topic != OFFSETS_TOPIC:
        yield backup.written_ms - config.delete_retention_ms


def _reach(url: str, plan: Plan, found: Survey) -> Reach | None:
    horizons = Horizons()
    for key in (key for key in plan.heads if key.startswith(HORIZONS)):
        try:
            horizons = horizons.merged(decode_horizons(plan.heads[key]))
        except CorruptObject as error:
            found.damage.append(f"{url}/{key} {cause_of(error)}; without it, the last transactions can be restored in part")
            return None
    return Reach(horizons, [one.place for one in found.sources if one.is_uploaded], found.image.index)


async def _read_log(old: ObjectStore, plan: Plan, found: Survey, source: Source, key: str | None) -> None:
    state = source.state
    recorded = found.image.remote(state.topic_id, state.partition)
    if key is None:
        if source.kind is Kind.BACKUP:
            folder = f"{BACKUPS}{state.topic_id.hex}/{state.partition}/"
            found.damage.append(source.loss(old.url, folder, "has no list of a backup"))
        elif recorded is not None and recorded.end_offset > recorded.start_offset:
            found.damage.append(source.loss(old.url, source.directory, "has no manifest"))
        elif recorded is not None:  # all records were deleted
            source.manifest = Manifest(source.topic).starting_at(recorded.start_offset)
        return
    named = parse_key(key) or parse_backup_key(key)
    assert named is not None, key
    source.leader_epoch = max(source.leader_epoch, named.stamp.leader_epoch + EPOCH_MARGIN)
    try:
        if source.kind is Kind.BACKUP:
            source.backup = decode_backup(plan.heads[key])
            return
        head, pages = decode_head(plan.heads[key]), []
        for page in head.pages:
            key = source.directory + page.name
            pages.append(await old.get(key))
            opened(pages[-1], PAGE_MAGIC)
        manifest = completed(head, pages)
    except (NoSuchObject, CorruptObject) as error:
        found.damage.append(source.loss(old.url, key, cause_of(error)))
        return
    if recorded is not None and recorded.end_offset > max(manifest.end_offset, recorded.start_offset):
        cause = "lacks its newest manifest"
        found.damage.append(source.loss(old.url, source.directory, cause, manifest.end_offset, recorded.end_offset))
    source.manifest = manifest.starting_at(recorded.start_offset) if recorded is not None else manifest


def _later_partitions(plan: Plan, image: Image, manifests: Mapping[tuple[UUID, int], str]) -> list[str]:
    """Manifests that the metadata does not know. Older ones are those of deleted topics."""
    later = []
    for (topic_id, number), key in sorted(manifests.items()):
        if image.partition(image.topic_names.get(topic_id, ""), number) is None:
            with suppress(CorruptObject):
                if (head := decode_head(plan.heads[key])).written_ms > plan.metadata_ms:
                    later.append(f"partition {head.topic}-{number}, which was created after the metadata was last saved")
    return later


async def _check_objects(old: ObjectStore, found: Survey) -> None:
    sizes = {one.key: one.size for folder in (TOPICS, BACKUPS) for one in await old.list(folder)}
    for source in found.sources:
        for key, size, start, end, _ in source.objects():
            try:
                actual = sizes[key] if key in sizes else await old.size(key)  # the listing may be out of date
                if actual != size:
                    raise CorruptObject(f"it has {actual} bytes instead of {size}")
            except (NoSuchObject, CorruptObject) as error:
                found.damage.append(source.loss(old.url, key, cause_of(error), start, end))


def cause_of(error: Exception) -> str:
    return "is missing" if isinstance(error, NoSuchObject) else f"is damaged ({error})"
