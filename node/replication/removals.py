"""Closes the partitions that leave this node or are opened again, as soon as nothing uses their files, and deletes the former."""

import asyncio
from collections.abc import Callable, Container
from uuid import UUID

from quorumlog.host.sleep import sleep
from quorumlog.partitions.partition import Partition, begin_deletion
from quorumlog.wire.ids import TopicIdPartition

from ..tasks import Tasks
from .deletions import Deletions
from .effects import Effects

DELETED_AT_ONCE_MAX = 50


class Removals:
    """The partitions that are out of use, but whose files are not closed or deleted yet. `Replicas` owns it.

    None of them may be opened until `on_removed` is called with its key and a cause for the log. `existing_topics` returns the
    topic ids of the present image.
    """

    def __init__(
        self,
        effects: Effects,
        deletions: Deletions,
        tasks: Tasks,
        *,
        existing_topics: Callable[[], Container[UUID]],
        on_removed: Callable[[list[TopicIdPartition], str], None],
    ) -> None:
        self._effects = effects
        self._deletions = deletions
        self._tasks = tasks
        self._existing_topics = existing_topics
        self._on_removed = on_removed
        self._keys: set[TopicIdPartition] = set()
        self.reopening: set[Partition] = set()  # repaired, and not closed yet
        self._idle: list[Partition] = []  # to be deleted; their files are no longer in use
        self._deletion: asyncio.Task[None] | None = None
        self._is_stopping = False

    def __contains__(self, key: TopicIdPartition) -> bool:
        return key in self._keys

    def delete(self, partition: Partition) -> None:
        """Delete a detached partition when no flush and no other work holds its files."""
        self._keys.add(_key_of(partition))
        self._tasks.spawn(self._delete_when_idle(partition), f"delete {partition.tp}")

    def delete_unused(self, partition: Partition) -> None:
        """Delete a partition that was recovered, but never put into use."""
        self._keys.add(_key_of(partition))
        self._delete_soon(partition)

    def close_to_reopen(self, partition: Partition) -> None:
        """Close a detached partition when no flush and no other work holds its files, and keep them."""
        self._keys.add(_key_of(partition))
        self.reopening.add(partition)
        self._tasks.spawn(self._close_when_idle(partition), f"open {partition.tp} again")

    def stop(self) -> None:
        """Begin no further deletion before `delete_remaining`, and report no running one to `on_removed`."""
        self._is_stopping = True

    async def wait_for_deletion(self) -> None:
        """Return when the running deletion has ended, after `stop`."""
        if self._deletion is not None:
            await asyncio.wait({self._deletion})

    async def delete_remaining(self) -> None:
        """Delete the partitions that have become idle since `stop`."""
        if self._idle:
            await self._delete_files(self._idle)

    # --- inside

    async def _close_when_idle(self, partition: Partition) -> None:
        await self._effects.before_deletion(partition)
        partition.close()
        self._deletions.forget(partition)
        self._keys.discard(_key_of(partition))
        self.reopening.discard(partition)
        self._on_removed([_key_of(partition)], "it was repaired")

    async def _delete_when_idle(self, partition: Partition) -> None:
        await self._effects.before_deletion(partition)
        self._delete_soon(partition)

    def _delete_soon(self, partition: Partition) -> None:
        self._idle.append(partition)
        if self._deletion is None and not self._is_stopping:
            self._deletion = self._tasks.spawn(self._delete_idle(), "delete partitions")

    async def _delete_idle(self) -> None:
        """Delete the files of removed partitions in parts, because thousands of them take seconds."""
        while self._idle:
            part = self._idle[:DELETED_AT_ONCE_MAX]
            self._idle = self._idle[DELETED_AT_ONCE_MAX:]
            await self._delete_files(part)
            for partition in part:
                self._deletions.forget(partition)
            keys = [_key_of(partition) for partition in part]
            self._keys.difference_update(keys)
            if not self._is_stopping:
                self._on_removed(keys, "")  # they may have been moved back here
            await sleep(0)
        self._deletion = None

    async def _delete_files(self, partitions: list[Partition]) -> None:
        await self._deletions.delete_directories(begin_deletion(partitions, self._existing_topics()))


def _key_of(partition: Partition) -> TopicIdPartition:
    return partition.topic_id, partition.tp.partition
