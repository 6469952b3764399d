"""Finds the logs whose topics were deleted or moved while this node was down, and moves them to `stray/`.

They are not deleted, in case the image is wrong.
"""

from collections.abc import Iterable, Mapping
from uuid import UUID

from quorumlog.host.ports import Disk, KVStore, WriteBatch
from quorumlog.metadata.image import Image
from quorumlog.partitions.keys import Keys, stored_partitions
from quorumlog.partitions.log.directory import LOGS_DIRECTORY, parse_directory_name
from quorumlog.wire.ids import TopicIdPartition

from ..replication.replicas import Replicas
from ..slices import InParts
from .strays import Strays


class StraySearch:
    """The search for logs that belong to no partition of this node. It examines `part_size` logs between two pauses."""

    def __init__(self, replicas: Replicas, strays: Strays, disk: Disk, store: KVStore, *, part_size: int) -> None:
        self._replicas = replicas
        self._strays = strays
        self._disk = disk
        self._store = store
        self._part_size = part_size

    async def run(self) -> None:
        """Set all such logs aside. Call it only when the image is known to be current."""
        is_in_use = self._replicas.is_in_use
        await self._replicas.finish_interrupted_deletion()
        keys = list[TopicIdPartition]()
        directories = dict[str, TopicIdPartition]()
        async for stored in InParts(stored_partitions(self._store), self._part_size):  # an empty log has no directory
            keys += (key for key in stored if not is_in_use(key))
        async for listed in InParts(self._disk.list(LOGS_DIRECTORY), self._part_size):
            directories |= {name: key for name in listed if (key := _key_of_directory(name)) is not None and not is_in_use(key)}
        self._set_aside(keys, directories)

    def _set_aside(self, keys: Iterable[TopicIdPartition], directories: Mapping[str, TopicIdPartition]) -> None:
        """Delete the store's entries of stray partitions, and move their directories to `stray/`.

        Each is checked again, because partitions come and go during the search. The entries are deleted first: if such a
        partition returns, keys without files would count as damage.
        """
        is_in_use = self._replicas.is_in_use
        batch = WriteBatch()
        for key in dict.fromkeys((*keys, *directories.values())):
            if not is_in_use(key):
                batch.delete_range(*Keys(*key).everything())
        reasons = {
            name: _reason_of(self._replicas.image, *key)
            for name, key in directories.items()
            if not is_in_use(key) and self._disk.exists(f"{LOGS_DIRECTORY}/{name}")
        }
        if batch:
            self._store.write(batch)
        if reasons:
            self._store.sync()
            self._strays.move_logs(reasons)


def _key_of_directory(directory: str) -> TopicIdPartition | None:
    """Return the topic id and partition index in the name of a log directory, or None for any other name."""
    parsed_name = parse_directory_name(directory)
    return None if parsed_name is None else (parsed_name[1], parsed_name[0].partition)


def _reason_of(image: Image | None, topic_id: UUID, partition: int) -> str:
    """Return a text that says why a partition is not assigned to this node. `image` must be the newest one."""
    name = image.topic_names.get(topic_id) if image is not None else None
    state = image.partition(name, partition) if image is not None and name is not None else None
    if state is None:
        return "the topic was deleted"
    return f"moved to nodes {', '.join(map(str, state.replicas))}"
