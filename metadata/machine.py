"""The cluster image as the quorum's state machine: committed commands change it, and snapshots save and load it.

The machine lives as long as the node. A snapshot (proto `Snapshot`) contains the records that recreate the image, in a fixed
order, so that equal images have equal bytes on every node. The format of a snapshot is the cluster's level (wire/levels.py).
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from hashlib import sha256
from typing import Any

from quorumlog.host.pausable import Pausable, run_to_end
from quorumlog.proto import metadata_pb2
from quorumlog.wire.identity import FORMATTED, UPGRADED
from quorumlog.wire.ids import Term
from quorumlog.wire.levels import SUPPORTED, Levels

from .access.records import records_that_make_access
from .codec import decode_batch, record_messages, records_of
from .dataclass_protobuf import parse
from .image import FIRST_BROKER_EPOCH, Image
from .links.broken import LinksRecord
from .old_levels import DISASTER_RECOVERY, INCARNATIONS, PSEUDONYMS
from .persistent import PersistentMap
from .receipts import Receipts
from .records import (
    BrokerRecord,
    BucketRecord,
    ConfigRecord,
    CopiedRecord,
    CorruptRecord,
    LineageRecord,
    MirroredRecord,
    PartitionRecord,
    ProducerIds,
    Record,
    RemoteRecord,
    ResourceKind,
    StandbyRecord,
    TopicRecord,
    TruncationRecord,
)
from .replay import replay_all
from .snapshot_parts import split_snapshot

NOBODY = -1
RECORDS_AT_ONCE_MAX = 1_000  # of a snapshot that is being loaded

OnImage = Callable[[Image, tuple[Record, ...] | None], None]


class UnsupportedLevel(CorruptRecord):
    """The cluster uses newer formats than this version can read."""

    def __init__(self, level: int, supported: Levels) -> None:
        super().__init__(
            f"the cluster has level {level}, and this version supports {supported}: start a newer version of quorumlog"
        )


class MetadataMachine:
    """The Raft state machine that applies committed commands and snapshots to the cluster image.

    It calls `on_image(image, records)` after each entry. `records` is None if a snapshot has replaced the image.
    """

    def __init__(self, cluster_id: str, on_image: OnImage, *, supported: Levels = SUPPORTED) -> None:
        self.image = Image(cluster_id=cluster_id)
        self._on_image = on_image
        self._supported = supported

    def apply(self, index: int, term: Term, command: bytes) -> None:
        """Apply one committed log entry to the image. Raises CorruptRecord, after which the node must stop."""
        assert index > self.image.index, (index, self.image.index, term)
        records, time_ms = decode_batch(command)
        image = replay_all(self.image, records, index, time_ms)
        if image.level > self._supported.most:
            raise UnsupportedLevel(image.level, self._supported)
        # Derived state begins with the level that introduced it, so that all versions get the same image from a stored log.
        if self.image.level < DISASTER_RECOVERY <= image.level and image.bucket is not None:
            image = replace(image, notes_from=index)
        if image.level >= PSEUDONYMS and image.access.tenants and not image.pseudonym_key:
            image = replace(image, pseudonym_key=pseudonym_key_of(image))
        if image.level >= INCARNATIONS and image.brokers and not image.incarnation:
            image = replace(image, incarnation=_new_incarnation(self.image, image))
        self.image = image
        self._on_image(image, records)

    def dump(self) -> Iterator[bytes]:
        """Serialize the current image as a snapshot, lazily, with one piece per record. Later entries do not affect it."""
        return pieces_of(self.image)

    def restore(self, index: int, data: bytes) -> None:
        """Replace the image with a snapshot of the state after entry `index`. Raises CorruptRecord."""
        run_to_end(self.restore_in_steps(index, data))

    def restore_in_steps(self, index: int, data: bytes, records_at_once_max: int = RECORDS_AT_ONCE_MAX) -> Pausable[None]:
        """Do what `restore` does, with pauses. The image changes only in the last step, and nothing may be applied meanwhile."""
        image = yield from _loading(data, self._supported, records_at_once_max)
        if image.cluster_id != self.image.cluster_id:
            raise CorruptRecord(
                f"the snapshot belongs to cluster {image.cluster_id!r}, but this is cluster {self.image.cluster_id!r}"
            )
        self.image = replace(image, index=index)
        self._on_image(self.image, None)


def _new_incarnation(before: Image, image: Image) -> str:
    """Derive the cluster's incarnation, equally on all nodes, from the random ids of a broker's disk and process."""
    broker = image.brokers[min(image.brokers)]
    origin = FORMATTED if before.next_broker_epoch == FIRST_BROKER_EPOCH else UPGRADED
    return f"{origin}-{sha256(broker.incarnation_id.bytes + broker.storage_id.bytes).hexdigest()[:32]}"


def pseudonym_key_of(image: Image) -> bytes:
    """Return the secret key that hides names in metrics, deriving one if the image has none yet.

    A new key comes from a broker's storage id, which is random. Only a user who may describe the cluster can read it.
    """
    if image.pseudonym_key or not image.brokers:
        return image.pseudonym_key
    return sha256(image.brokers[min(image.brokers)].storage_id.bytes).digest()


def dump_image(image: Image) -> bytes:
    """Serialize an image as a snapshot."""
    return b"".join(pieces_of(image))


def pieces_of(image: Image) -> Iterator[bytes]:
    """Yield the snapshot of an image as a series of small Protobuf messages.

    Protobuf reads concatenated messages as one. The fields are in the order of their numbers, as in a single message.
    """
    yield _piece(format=image.level, cluster_id=image.cluster_id, index=image.index, next_broker_epoch=image.next_broker_epoch)
    for record in records_that_make(image):
        yield _piece(records=record_messages([record]))
    yield _piece(time_ms=image.time_ms, notes_from=image.notes_from, pseudonym_key=image.pseudonym_key)
    yield _piece(incarnation=image.incarnation, receipts_complete_from=image.receipts.complete_from)


def _piece(**fields: Any) -> bytes:
    return metadata_pb2.Snapshot(**fields).SerializeToString(deterministic=True)


def load_image(data: bytes, supported: Levels = SUPPORTED) -> Image:
    """Parse a snapshot into an image. Raises CorruptRecord or UnsupportedLevel."""
    return run_to_end(_loading(data, supported, RECORDS_AT_ONCE_MAX))


def _loading(data: bytes, supported: Levels, records_at_once_max: int) -> Pausable[Image]:
    """Parse and replay a snapshot in parts. Even on a thread, one call of Protobuf for all of it would stop the event loop."""
    try:
        own_fields, parts = yield from split_snapshot(data, records_at_once_max)
        snapshot = parse(metadata_pb2.Snapshot, own_fields)
        if snapshot.format > supported.most:  # before its records, which can be of unknown kinds
            raise UnsupportedLevel(snapshot.format, supported)
        receipts = Receipts(complete_from=snapshot.receipts_complete_from)
        image = Image(cluster_id=snapshot.cluster_id, index=snapshot.index, level=snapshot.format, receipts=receipts)
        for number, part in enumerate(parts):
            if number:
                yield
            image = replay_all(image, records_of(parse(metadata_pb2.Snapshot, data[part]).records), snapshot.index)
    except ValueError as error:
        raise CorruptRecord(f"cannot decode a metadata snapshot of {len(data)} bytes: {error}") from error
    return replace(
        image,
        next_broker_epoch=snapshot.next_broker_epoch,
        time_ms=snapshot.time_ms,
        notes_from=snapshot.notes_from,
        pseudonym_key=snapshot.pseudonym_key,
        incarnation=snapshot.incarnation,
    )


def records_that_make(image: Image) -> Iterator[Record]:
    """Yield, in a fixed order, the records whose replay recreates the image.

    They omit the cluster id, level, indexes, time, next broker epoch, pseudonym key and incarnation: the snapshot's own fields.
    """
    # Sort by epoch: replay requires rising broker epochs.
    for broker in sorted(image.brokers.values(), key=lambda broker: broker.broker_epoch):
        yield BrokerRecord(**{name: getattr(broker, name) for name in broker.__slots__})
    for name in sorted(image.topics):
        topic = image.topics[name]
        yield TopicRecord(name, topic.topic_id)
        for number in sorted(topic.partitions):
            yield PartitionRecord(topic.partitions[number])
        for partition, remote in sorted(image.remotes.get(topic.topic_id, {}).items()):
            yield RemoteRecord(topic.topic_id, partition, remote)
        if name in image.mirrored:
            yield MirroredRecord(topic.topic_id, image.mirrored[name])
        if name in image.lineages:
            yield LineageRecord(topic.topic_id, image.lineages[name])
        if name in image.truncations:
            yield TruncationRecord(topic.topic_id, image.truncations[name])
        yield from _configs_that_make(ResourceKind.TOPIC, name, image.topic_configs)
    for name in sorted(image.broker_configs):
        yield from _configs_that_make(ResourceKind.BROKER, name, image.broker_configs)
    for name in sorted(image.group_configs):
        yield from _configs_that_make(ResourceKind.GROUP, name, image.group_configs)
    for name in sorted(image.client_metrics_configs):
        yield from _configs_that_make(ResourceKind.CLIENT_METRICS, name, image.client_metrics_configs)
    for name in sorted(image.mirror_configs):
        yield from _configs_that_make(ResourceKind.MIRROR, name, image.mirror_configs)
    for name in sorted(image.subscription_configs):
        yield from _configs_that_make(ResourceKind.SUBSCRIPTION, name, image.subscription_configs)
    for name in sorted(image.access.tenants):
        yield from _configs_that_make(ResourceKind.TENANT, name, image.access.tenants)
    yield from records_that_make_access(image.access)
    yield from (CopiedRecord(key, mirror) for key, mirror in sorted(image.copied.items()))
    yield from (StandbyRecord(standby_id, standby) for standby_id, standby in sorted(image.standbys.items()))
    if image.bucket is not None:
        yield BucketRecord(image.bucket)
    if image.next_producer_id:
        yield ProducerIds(image.next_producer_id, NOBODY)
    if image.links.broken:
        yield LinksRecord(image.links)
    yield from image.receipts.kept


def _configs_that_make(kind: ResourceKind, name: str, configs: PersistentMap[str, PersistentMap[str, str]]) -> Iterator[Record]:
    for key, value in sorted(configs.get(name, {}).items()):
        yield ConfigRecord(kind, name, key, value)
