"""Iterates over the objects of a tiered partition under the old prefix, with a few pages of its manifest in memory.

A running cluster deletes objects and pages when it has merged them, or when they expire. An object is therefore lost only if a
manifest that was read after the failure still lists it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from itertools import takewhile
from sys import maxsize
from typing import NamedTuple

from quorumlog.host.objects import NoSuchObject, ObjectStore
from quorumlog.host.parallel import in_parallel
from quorumlog.host.sleep import sleep
from quorumlog.metadata.machine import load_image
from quorumlog.partitions.remote.manifest import (
    NO_STAMP,
    EpochStart,
    Manifest,
    ManifestPage,
    PageEntries,
    RemoteSegment,
    decode_head,
)
from quorumlog.partitions.remote.sealed import CorruptObject
from quorumlog.wire.ids import Offset

from .heads import ATTEMPTS_MAX, newest_manifest, outpaced_error, read_metadata
from .parallel import REQUESTS_AT_ONCE
from .plan import decoded
from .salvaging import hole, salvage_entry, salvage_page, with_holes
from .survey import SourcePartition, cause_of

PAGES_AT_ONCE = 8
SEARCHES_AT_ONCE = 4  # for substitutes; each reads many objects at once
ENTRIES_AT_ONCE = 4096
PAUSE_S = 1.0


class LostObject(NamedTuple):
    """An object of the old log that cannot be read: its entry, limited to the needed offsets, and a line for the report."""

    segment: RemoteSegment
    line: str


class OldLog:
    """A cursor over the objects of a tiered partition under the old prefix, which a running cluster may merge or delete.

    It moves from `offset` to the end that the plan has. Call `entries` and `read` in turn, until there are no entries. If the old
    cluster deletes records before they are read, `start_offset` rises, and what was read below it is of no use.
    """

    def __init__(self, old: ObjectStore, source: SourcePartition, request_slots: asyncio.Semaphore) -> None:
        assert source.manifest is not None
        self._old = old
        self._source = source
        self._request_slots = request_slots
        self._planned = self._manifest = source.manifest  # `_planned` stays fixed; `_manifest` is the newest that was read
        self.start_offset = self.offset = source.manifest.start_offset  # invariant: start_offset <= offset <= end_offset
        self.end_offset = source.end_offset
        self._pages: dict[ManifestPage, list[RemoteSegment]] = {}  # the entries of the pages around `offset`
        self._substitutes: dict[RemoteSegment, list[RemoteSegment]] = {}  # the entries that replace gaps and lost objects
        self.epochs: list[EpochStart] = []  # the starts of leader epochs that were found in the substitutes
        # The pages and objects that could not be read, with the cause. The manifest was read again after each failure, so they
        # are lost if it still lists them.
        self._failed: dict[ManifestPage | RemoteSegment, str] = {}
        self._attempts = 0  # how often the manifest was read again at this offset
        self._pauses = 0  # how often this cursor has waited for a usable manifest

    def continue_after(self, copied: Manifest) -> None:
        """Move the cursor past the last object of `copied`, the manifest that an interrupted run has saved."""
        self.start_offset = copied.start_offset
        self.offset = copied.segments[-1].end_offset
        self.end_offset = copied.end_offset

    async def entries(self, bytes_max: int = maxsize) -> list[RemoteSegment]:
        """Return the manifest's next entries from the cursor on, for about `bytes_max` of objects. Empty at the end of the log.

        After a merge or a loss, the first can begin below `offset`, and the last can end above `end_offset`.
        """
        chosen: list[RemoteSegment] = []
        while not chosen:
            if self.offset < self._manifest.start_offset and self.offset < self.end_offset:
                self.start_offset = self.offset = min(self._manifest.start_offset, self.end_offset)
            if self.offset >= self.end_offset:
                break
            for entry in await self._entries_at_cursor():
                if chosen and entry.base_offset < chosen[-1].end_offset:
                    break
                if entry.end_offset > self.offset and entry.base_offset < self.end_offset and bytes_max > 0:
                    chosen.append(entry)
                    bytes_max -= entry.object_size
        return chosen

    async def read[T](
        self, entries: Sequence[RemoteSegment], fetch: Callable[[RemoteSegment], Awaitable[T]]
    ) -> list[T | LostObject]:
        """Call `fetch` for the entries in parallel, advance the cursor, and return a result or LostObject for each entry passed.

        `fetch` raises NoSuchObject or CorruptObject for an unusable object. If a newer manifest or a substitute may replace that
        object, the cursor and the results stop before it.
        """
        failed: dict[ManifestPage | RemoteSegment, str] = {}

        async def attempt(entry: RemoteSegment) -> T | LostObject:
            if (cause := self._failed.get(entry)) is not None:
                return self._lost(entry, cause)
            try:
                if entry.stamp == NO_STAMP:
                    raise NoSuchObject
                self._check_epoch(entry)
                async with self._request_slots:
                    return await fetch(entry)
            except (NoSuchObject, CorruptObject) as error:
                return self._lost(entry, failed.setdefault(entry, cause_of(error)))

        results = await in_parallel(entries, attempt, REQUESTS_AT_ONCE)
        if failed and (await self._renew(failed) or await self._substitute([entry for entry in entries if entry in failed])):
            del results[next(index for index, entry in enumerate(entries) if entry in failed) :]
        if results:
            self.offset = self.span(entries[len(results) - 1])[1]
            self._attempts = 0
            self._failed = {
                page_or_entry: cause for page_or_entry, cause in self._failed.items() if page_or_entry.end_offset > self.offset
            }
        return results

    def span(self, entry: RemoteSegment) -> tuple[Offset, Offset]:
        """Return the start and end of the offsets that are needed from an object. The first object may begin below the log."""
        start = entry.base_offset if self.offset == self.start_offset else max(entry.base_offset, self.offset)
        return start, min(entry.end_offset, self.end_offset)

    def _check_epoch(self, entry: RemoteSegment) -> None:
        """Raise CorruptObject if a newer manifest gives the entry's last needed record another leader epoch than the plan does.

        The plan can have a manifest that was never recorded, and an unclean election can replace its last records.
        """
        last = min(entry.end_offset, self.end_offset) - 1
        if self._manifest is not self._planned and self._manifest.epoch_at(last) != self._planned.epoch_at(last):
            raise CorruptObject("its records have another leader epoch than when the restore began")

    def _lost(self, entry: RemoteSegment, cause: str) -> LostObject:
        source, (start, end) = self._source, self.span(entry)
        line = source.loss(self._old.url, source.directory + entry.name, cause, start, end)
        if entry.stamp == NO_STAMP:
            line = f"{self._old.url}/{source.directory} has no sound object with offsets {start} to {end - 1} of {source.name}"
        return LostObject(entry._replace(base_offset=start, end_offset=end), line)

    async def _entries_at_cursor(self) -> Sequence[RemoteSegment]:
        """Load the manifest's entries around the cursor, with substitutes in place of gaps and lost objects.

        The result is empty if their page could not be read, and must be looked up again.
        """
        manifest = self._manifest
        if self.offset >= manifest.end_offset:
            return [hole(self.offset, self.end_offset, self._planned.written_ms)]
        pages = manifest.pages[(first := manifest.page_number(self.offset)) : first + PAGES_AT_ONCE]
        loaded = await in_parallel(pages, self._page, PAGES_AT_ONCE)
        self._pages = {page: entries for page, entries in zip(pages, loaded, strict=True) if entries}
        if pages and not loaded[0]:
            await self._renew({pages[0]: "is missing or damaged"})
        if len(pages) < PAGES_AT_ONCE:
            loaded.append(list(manifest.segments[(position := manifest.position_of(self.offset)) : position + ENTRIES_AT_ONCE]))
        listed = [entry for entries in takewhile(bool, loaded) for entry in entries]
        await self._substitute([entry for entry in listed if entry.is_gap or entry in self._failed])
        return [part for entry in listed for part in self._substitutes.get(entry) or (entry,)]

    async def _substitute(self, lost: Sequence[RemoteSegment]) -> bool:
        """Search for other objects with the records of these entries. Return whether new ones were found."""

        async def search(entry: RemoteSegment) -> bool:
            substitutes = await salvage_entry(self._old, self._source.directory, self._manifest, entry)
            self.epochs += (epoch for packed in substitutes for epoch in packed.epochs)
            parts = with_holes((packed.segment for packed in substitutes), entry.base_offset, entry.end_offset, entry.newest_ms)
            self._substitutes[entry] = list(parts) if substitutes or entry.is_gap else []
            return bool(substitutes)

        unknown = [entry for entry in lost if entry.stamp != NO_STAMP and entry not in self._substitutes]
        return any(await in_parallel(unknown, search, SEARCHES_AT_ONCE))

    async def _page(self, page: ManifestPage) -> list[RemoteSegment]:
        """Return the entries of a page of the manifest, or none if it is unreadable. A page that has failed before is rebuilt."""
        if page in self._pages:
            return self._pages[page]
        if page in self._failed:
            return await salvage_page(self._old, self._source.directory, self._manifest, page)
        try:
            return list(PageEntries(page, await self._old.get(self._source.directory + page.name)).after(0))
        except NoSuchObject, CorruptObject:
            return []

    async def _renew(self, failed: dict[ManifestPage | RemoteSegment, str]) -> bool:
        """Record these failures, and read the partition's manifest again. Return whether a newer one has replaced ours.

        Raises RestoreRefused after too many attempts at one offset.
        """
        self._failed |= failed
        self._attempts += 1
        if self._attempts > ATTEMPTS_MAX:
            raise outpaced_error(self._old, self._source.directory)
        # The metadata shows a deletion a second later, and an upload that was not recorded is repeated.
        while ((newest := await self._newest()) is None or newest.end_offset < self.end_offset) and self._pauses < ATTEMPTS_MAX:
            self._pauses += 1
            await sleep(PAUSE_S)
        before, self._manifest = self._manifest, newest or self._manifest
        return self._manifest is not before

    async def _newest(self) -> Manifest | None:
        """Return the partition's newest manifest under the old prefix, or the current one if none is newer.

        If the partition was deleted, the result is an empty log. It is None if all manifests have vanished, and the metadata does
        not say why.
        """
        source = self._source
        current = self._manifest
        manifests = await newest_manifest(self._old, source.partition_id)
        if manifests.sound or manifests.damaged or source.lacks_head:
            heads = (decoded(self._old.url, key, data, decode_head) for key, data in manifests.sound.items())
            return next((head for head in heads if head.stamp > current.stamp), current)
        is_deleted = load_image((await read_metadata(self._old))[0]).remote(*source.partition_id) is None
        return current.starting_at(self.end_offset) if is_deleted else None
