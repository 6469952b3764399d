"""Writes one node's data directory. It is formatted last, so a node does not start on an incomplete one.

b"restore/id"                       the id of the restore, and a random one for this directory
b"restore/log/" topic id, number    the log of this partition is complete; deleted at the end
"""

from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from typing import NamedTuple
from uuid import uuid4

from quorumlog.host.objects import NoSuchObject, ObjectExists, ObjectLocked, ObjectStore
from quorumlog.host.ports import Disk, KVStore, WriteBatch
from quorumlog.metadata.configs.topic import effective_topic_config
from quorumlog.metadata.image import Image
from quorumlog.metadata.machine import dump_image
from quorumlog.partitions.keys import Keys
from quorumlog.partitions.log.directory import Location, directory_name
from quorumlog.partitions.log.log import open_log
from quorumlog.partitions.log.segment import file_name
from quorumlog.partitions.remote.backup import EVENT_IDS_MAGIC, PIECE_MAGIC
from quorumlog.partitions.remote.sealed import CorruptObject, verify_and_strip_seal
from quorumlog.raft.identity import RESTORE_KEY, format_quorum, read_identity
from quorumlog.raft.snapshots import RaftSnapshot, SnapshotStore
from quorumlog.raft.voter_configuration import VoterConfiguration
from quorumlog.wire.batches import iterate_headers, read_header
from quorumlog.wire.ids import NodeId, Offset, TopicPartition

from ...config import NodeConfig
from ...config.partition_settings import partition_settings
from .plan import NODES, PIECES, RestorePlan, RestoreRefused

LOG_KEYS, LOG_KEYS_END = b"restore/log/", b"restore/log0"


class LocalLog(NamedTuple):
    """The description of the log that each replica of a partition gets on its disk."""

    topic: str
    partition: int
    start_offset: Offset
    pieces: Sequence[str]  # keys under the new prefix; each piece becomes a segment file
    event_ids: Sequence[str] = ()  # keys of the objects with the event ids of compacted records


def restore_id_of(store: KVStore) -> str | None:
    """Return the id of the restore that has begun in this data directory, or None if none has."""
    value = store.get(RESTORE_KEY)
    return value.decode().split()[0] if value else None


async def check_first_directory(new: ObjectStore, node_id: NodeId, own: bytes | None) -> None:
    """Raise RestoreRefused if this node was already restored into another data directory. `own` is this one's RESTORE_KEY value.

    A second directory would have the storage id of the first, and the cluster would rely on data that only the first one has.
    """
    with suppress(NoSuchObject):
        if await new.get(f"{NODES}{node_id}") != own:
            raise RestoreRefused(
                f"node {node_id} was already restored into another directory. To replace its disk, use "
                "`quorumlog format --config FILE`. "
                "To restore all nodes again, give them another remote_storage_url"
            )


class DataDirectory:
    """The writer of one node's restored data directory: its local logs, the metadata snapshot and its identity.

    The caller owns the disk and the stores. Methods raise RestoreRefused, StorageError or ObjectStoreError.
    """

    def __init__(self, config: NodeConfig, disk: Disk, store: KVStore, new: ObjectStore, plan: RestorePlan) -> None:
        self._config = config
        self._disk = disk
        self._store = store
        self._new = new
        self._plan = plan

    def begin(self) -> None:
        """Record in the store that this directory belongs to the restore, unless an earlier run has done so."""
        if self._store.get(RESTORE_KEY) is None:
            self._write(RESTORE_KEY, f"{self._plan.restore_id} {uuid4()}".encode())

    async def fill(self, image: Image, logs: Sequence[LocalLog], advance: Callable[[int], None]) -> None:
        """Write the logs of this node's replicas and format the directory, unless it is formatted already.

        If all nodes are restored by then, it deletes the pieces under the new prefix.
        """
        if read_identity(self._store) is None:
            for log in logs:
                if self._config.node_id in image.topics[log.topic].partitions[log.partition].replicas:
                    await self._write_log(image, log, advance)
            await self._format(image)
        batch = WriteBatch()
        batch.delete_range(LOG_KEYS, LOG_KEYS_END)
        self._store.write(batch)
        if {listed.key for listed in await self._new.list(NODES)} >= {f"{NODES}{node}" for node in self._plan.nodes}:
            async for page in self._new.list_pages(PIECES):
                with suppress(ObjectLocked):
                    await self._new.delete_many([piece.key for piece in page])

    async def _write_log(self, image: Image, log: LocalLog, advance: Callable[[int], None]) -> None:
        """Write the segment files and the keys of one partition from its pieces, unless an earlier run has completed them."""
        tp = TopicPartition(log.topic, log.partition)
        start_offset = log.start_offset
        topic_id = image.topics[tp.topic].topic_id
        disk = self._disk
        done_key = b"%b%b-%d" % (LOG_KEYS, topic_id.bytes, tp.partition)
        if self._store.get(done_key) is not None:
            return
        location = Location(tp, disk, directory_name(tp, topic_id), self._store, Keys(topic_id, tp.partition))
        batch = WriteBatch()
        batch.delete_range(*location.keys.everything())
        self._store.write(batch)
        disk.delete(location.directory)
        disk.make_directory(location.directory)
        end = None
        for key in log.pieces:
            batches = await self._read(key, PIECE_MAGIC)
            base = min(start_offset, read_header(batches).base_offset) if end is None else end
            disk.write_atomic(f"{location.directory}/{file_name(base)}", bytes(batches))
            end = max(header.next_offset for _, header in iterate_headers(batches))
            advance(len(batches))
        if end is None:
            disk.write_atomic(f"{location.directory}/{file_name(start_offset)}", b"")
        self._index(location, image, start_offset, [bytes(await self._read(key, EVENT_IDS_MAGIC)) for key in log.event_ids])
        self._write(done_key, b"")

    async def _read(self, key: str, magic: bytes) -> memoryview:
        """Return the payload of a sealed object under the new prefix. Raises RestoreRefused if it is damaged."""
        try:
            return verify_and_strip_seal(await self._new.get(key), magic)
        except CorruptObject as error:
            raise RestoreRefused(f"{self._new.url}/{key} is damaged: {error}. Begin again with an empty prefix") from error

    def _index(self, location: Location, image: Image, start_offset: Offset, event_ids: Sequence[bytes]) -> None:
        """Derive a partition's keys in the store from its segment files, as `quorumlog rebuild` does, and add its event ids.

        Raises RestoreRefused if the log is not valid.
        """
        config = effective_topic_config(image, location.tp.topic, self._config.broker_defaults, self._config.node_id)
        log, _, damage = open_log(location, config, partition_settings(self._config), wall_ms=self._plan.wall_ms)
        with closing(log):
            if damage is not None:
                raise RestoreRefused(f"the restored log of {location.tp} is not valid: {damage.reason}")
            log.raise_start(start_offset)
            batch = WriteBatch()
            dedup = log.derived.dedup
            if dedup is not None and event_ids:
                dedup.add_exported(event_ids, log.end_offset, self._plan.wall_ms)
            log.put_final(batch)
            self._store.write(batch)

    async def _format(self, image: Image) -> None:
        """Save the metadata snapshot on a voter, claim the node id under the new prefix, and format the directory."""
        plan = self._plan
        node_id = self._config.node_id
        storages = {voter: str(plan.storage_id(voter)) for voter in plan.voters}
        if node_id in plan.voters:
            SnapshotStore(self._disk).save(RaftSnapshot(image.index, 0, dump_image(image), VoterConfiguration.of(storages)))
        directory_id = self._store.get(RESTORE_KEY)
        assert directory_id is not None, "`begin` comes first"
        with suppress(ObjectExists):
            await self._new.put(f"{NODES}{node_id}", directory_id, create_only=True)
            await self._new.put_verified(f"{NODES}{node_id}", directory_id)  # a put with a condition is not verified
        await check_first_directory(self._new, node_id, directory_id)
        format_quorum(
            self._store,
            cluster_id=plan.cluster_id,
            node_id=node_id,
            storage_id=str(plan.storage_id(node_id)),
            voters=plan.voters,
            storages=storages if node_id in plan.voters else None,
        )

    def _write(self, key: bytes, value: bytes) -> None:
        """Durably put one key into the node's store."""
        batch = WriteBatch()
        batch.put(key, value)
        self._store.write(batch)
        self._store.sync()
