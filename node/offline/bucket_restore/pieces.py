"""Copies the pieces of backups to the new prefix.

They are *pinned* there before the plan names their lists. A later backup cannot replace a piece that a running cluster has
deleted, because compaction may have removed its records.
"""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress

from quorumlog.host.objects import NoSuchObject, ObjectStore
from quorumlog.host.parallel import in_parallel
from quorumlog.partitions.remote.backup import BACKUPS, EVENT_IDS_MAGIC, PIECE_MAGIC, PartitionBackup
from quorumlog.partitions.remote.sealed import CorruptObject, crc_of, verify_and_strip_seal

from .plan import PIECES

PIECES_AT_ONCE = 4  # of one partition
ALL_PIECES_AT_ONCE = 32


def pinned_key(key: str) -> str:
    """Return the key under the new prefix to which a backup's piece with this old key is copied."""
    return PIECES + key.removeprefix(BACKUPS)


class Pieces:
    """The copier of the backups' pieces from the old prefix to the new one, for one run of a restore.

    `present` are the keys that other runs have already put there. `advance` gets the bytes of each pinned piece.
    """

    def __init__(self, old: ObjectStore, new: ObjectStore, present: Iterable[str], advance: Callable[[int], None]) -> None:
        self._old = old
        self._new = new
        self._present = set(present)
        self._advance = advance
        self._pinned: set[str] = set()  # the old keys of the pieces that `pin` has copied or verified
        self._request_slots = asyncio.Semaphore(ALL_PIECES_AT_ONCE)
        self.size = 0  # the total bytes of those pieces

    async def pin(self, backup: PartitionBackup) -> bool:
        """Copy a backup's pieces and event ids to the new prefix, and return whether all of them are there and valid.

        The last piece comes first, because the next backup replaces it.
        """
        crcs = {piece.key: piece.crc for piece in reversed(backup.pieces)}
        keys = [key for key in (*crcs, *backup.event_ids) if key not in self._pinned]

        async def pin(key: str) -> None:
            async with self._request_slots:
                with suppress(NoSuchObject, CorruptObject):
                    size = len(await (self.read if pinned_key(key) in self._present else self._copy)(key, crcs.get(key)))
                    self._pinned.add(key)
                    self.size += size
                    self._advance(size)

        await in_parallel(keys, pin, PIECES_AT_ONCE)
        return self._pinned.issuperset(keys)

    async def read(self, key: str, crc: int | None) -> memoryview:
        """Return the content of a piece from the new prefix. If it is missing or damaged there, copy it from the old one first.

        `crc` is None for an object with event ids. Raises NoSuchObject or CorruptObject.
        """
        with suppress(NoSuchObject, CorruptObject):
            return _content(await self._new.get(pinned_key(key)), crc)
        return await self._copy(key, crc)

    async def _copy(self, key: str, crc: int | None) -> memoryview:
        """Verify a piece under the old prefix, store it under the new one, and return its content."""
        content = _content(data := await self._old.get(key), crc)
        await self._new.put_verified(pinned_key(key), data)
        return content


def _content(data: bytes, crc: int | None) -> memoryview:
    """Return the payload of a piece, or of event ids if `crc` is None. Raises CorruptObject if its seal or CRC is wrong."""
    content = verify_and_strip_seal(data, EVENT_IDS_MAGIC if crc is None else PIECE_MAGIC)
    if crc not in (None, crc_of(data)):
        raise CorruptObject("it is not the piece that the list names")
    return content
