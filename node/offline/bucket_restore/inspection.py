"""Checks that the objects exist, and measures the logs. Their contents are checked when they are copied."""

import asyncio

from quorumlog.host.objects import NoSuchObject, ObjectStore
from quorumlog.partitions.remote.backup import PartitionBackup, backup_folder, decode_backup
from quorumlog.partitions.remote.layout import SEGMENTS
from quorumlog.partitions.remote.manifest import RemoteSegment
from quorumlog.partitions.remote.sealed import SEAL, CorruptObject

from .heads import newest_list
from .old_log import LostObject, OldLog
from .parallel import REQUESTS_AT_ONCE, map_partitions
from .plan import decoded
from .survey import Extent, SourcePartition, Survey, cause_of


async def find_object_problems(old: ObjectStore, survey: Survey) -> list[str]:
    """Return a line for each object under the old prefix that is missing or has the wrong size.

    It also sets the extent of each tiered source, and updates `Survey.markers_expired_until_ms`.
    """
    request_slots = asyncio.Semaphore(REQUESTS_AT_ONCE)

    async def check(source: SourcePartition) -> list[str]:
        if source.backup is not None:
            return await _inspect_backup(old, source, source.backup)
        return await _inspect_tiered(old, source, OldLog(old, source, request_slots)) if source.manifest else []

    damage = await map_partitions(survey.sources, check)
    survey.update_marker_expiry()
    return [line for lines in damage for line in lines]


async def _inspect_tiered(old: ObjectStore, source: SourcePartition, log: OldLog) -> list[str]:
    """Return a line for each lost object of a tiered partition, and set the source's extent."""
    directory = source.directory
    lines = list[str]()
    listing = _Listing(old, directory + SEGMENTS)

    async def check(entry: RemoteSegment) -> None:
        await listing.check(directory + entry.name, entry.object_size)

    source.extent = Extent()
    while entries := await log.entries():
        await listing.move(directory + entries[0].name, directory + entries[-1].name)
        results = await log.read(entries, check)
        source.extent = source.extent.plus(entries[: len(results)])
        lines += (result.line for result in results if isinstance(result, LostObject))
    return lines


async def _inspect_backup(old: ObjectStore, source: SourcePartition, backup: PartitionBackup) -> list[str]:
    """Return a line for each piece of a backup that is missing or has the wrong size, and that the newest list still names."""
    listing = _Listing(old, backup_folder(*source.partition_id))
    lost = {}
    if backup.pieces:
        await listing.move(backup.pieces[0].key, backup.pieces[-1].key)
    for piece in backup.pieces:
        try:
            await listing.check(piece.key, piece.size + SEAL.size)
        except (NoSuchObject, CorruptObject) as error:
            lost[piece] = source.loss(old.url, piece.key, cause_of(error), piece.base_offset, piece.end_offset)
    lists = (await newest_list(old, source.partition_id)).sound if lost else {}  # a running cluster may have replaced the pieces
    newest = (decoded(old.url, key, data, decode_backup) for key, data in lists.items())
    return [lost[piece] for newest_backup in newest for piece in newest_backup.pieces if piece in lost]


class _Listing:
    """A sliding window over the listing of a folder, which checks the sizes of objects without a request for each.

    The window only moves forward.
    """

    def __init__(self, store: ObjectStore, folder: str) -> None:
        self._store = store
        self._pages = store.list_pages(folder)
        self._sizes: dict[str, int] = {}
        self._listed_to = ""

    async def move(self, first: str, last: str) -> None:
        """Advance the window, so that it has the sizes of the keys from `first` to `last`."""
        self._sizes = {key: size for key, size in self._sizes.items() if key >= first}
        while self._listed_to < last and (page := await anext(self._pages, None)):
            self._sizes.update((listed.key, listed.size) for listed in page if listed.key >= first)
            self._listed_to = page[-1].key

    async def check(self, key: str, size: int) -> None:
        """Verify that an object exists and has `size` bytes. Raises NoSuchObject or CorruptObject."""
        actual = self._sizes[key] if key in self._sizes else await self._store.size(key)  # the listing may be out of date
        if actual != size:
            raise CorruptObject(f"it has {actual} bytes instead of {size}")
