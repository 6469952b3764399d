"""The manifest of a partition: the objects that make up its remote log, in order, without gap or overlap. No I/O.

Each change is written as a new manifest. Older entries are moved to *pages*, which are written once and read on demand, so that a
longer log costs no more. All numbers are big-endian, and both kinds of object end with a seal (sealed.py).

    manifest  stamp (leader epoch int32, sequence int64), start offset int64, end offset int64, written ms int64,
              bytes of the topic's name uint16, counts of epochs, pages and entries uint32 each; the name;
              for each leader epoch: epoch int32, first offset int64
              for each page: stamp, end offset of its last entry int64
              the entries after the last page
              only with the seal QLM2, which needs level 4: `waiting_from`, `delays_end` and `committed_ms`, int64 each
    page      entries
    entry     base offset int64, end offset int64, stamp, bytes of batches uint32, bytes of the object uint32,
              CRC-32C in the object's seal uint32, max timestamp int64 (ms, -1: none), uploaded ms int64

An entry whose object has 0 bytes is a *gap*: both its object and its true entry were lost. To a reader, its object is missing.
"""

import struct
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from operator import attrgetter, itemgetter
from typing import NamedTuple

from quorumlog.host.ports import Buffer
from quorumlog.metadata.image import RemoteLog
from quorumlog.wire.ids import LeaderEpoch, Offset

from .layout import Stamp, page_name, segment_name
from .sealed import SEAL, CorruptObject, add_seal, verify_and_strip_seal

MANIFEST_MAGIC = b"QLM1"
PAGE_MAGIC = b"QLP1"
DELAYS_MAGIC = b"QLM2"
PAGE_ENTRIES = 512
NO_STAMP = Stamp(-1, -1)
_HEAD = struct.Struct(">iqqqqHIII")
EPOCH = struct.Struct(">iq")
_PAGE = struct.Struct(">iqq")
_ENTRY = struct.Struct(">qqiqIIIqq")
_DELAYS = struct.Struct(">qqq")
_END = attrgetter("end_offset")

EpochStart = tuple[LeaderEpoch, Offset]


class RemoteSegment(NamedTuple):
    """A manifest's entry for one object, which has the batches from `base_offset` to below `end_offset`."""

    base_offset: Offset
    end_offset: Offset
    leader_epoch: LeaderEpoch  # of its stamp
    sequence: int  # of its stamp
    size: int  # bytes of batches
    object_size: int  # bytes of the whole object; 0 for a gap
    crc: int  # as in the object's seal
    max_timestamp: int  # ms; -1 if no record has a timestamp
    uploaded_ms: int

    @property
    def stamp(self) -> Stamp:
        return Stamp(self.leader_epoch, self.sequence)

    @property
    def name(self) -> str:
        """The key of the object, relative to the directory of its partition."""
        return segment_name(self.base_offset, self.stamp)

    @property
    def newest_ms(self) -> int:
        """The time from which retention counts the object's age: its newest timestamp, or else the time of its upload."""
        return self.max_timestamp if self.max_timestamp >= 0 else self.uploaded_ms

    @property
    def is_gap(self) -> bool:
        """Whether this entry is only a placeholder for offsets whose object and original entry are lost."""
        return self.object_size == 0


def gap(start: Offset, end: Offset, stamp: Stamp, newest_ms: int) -> RemoteSegment:
    """Return a placeholder entry for the offsets from `start` to below `end`, whose object and original entry are lost."""
    return RemoteSegment(start, end, *stamp, size=0, object_size=0, crc=0, max_timestamp=-1, uploaded_ms=newest_ms)


class ManifestPage(NamedTuple):
    """A manifest's reference to a separate object with older entries, the last of which ends at `end_offset`."""

    stamp: Stamp
    end_offset: Offset

    @property
    def name(self) -> str:
        return page_name(self.stamp)


@dataclass(frozen=True, slots=True)
class Manifest:
    """The immutable list of the objects that make up a partition's remote log.

    The log has the records from `start_offset` to below `end_offset`. Its first segment may begin earlier.
    """

    topic: str
    stamp: Stamp = NO_STAMP  # NO_STAMP for a manifest that was never written
    start_offset: Offset = 0
    end_offset: Offset = 0
    written_ms: int = 0
    epochs: tuple[EpochStart, ...] = ()  # each leader epoch of the records with its first offset, in rising order
    pages: tuple[ManifestPage, ...] = ()  # the older entries, in the order of their offsets
    segments: tuple[RemoteSegment, ...] = ()  # the entries after the last page. Each begins where the previous one ends
    waiting_from: Offset = 0  # no entry below has a delayed record that waits
    delays_end: Offset = 0  # no object has an entry of delayed records from this offset on
    committed_ms: int = 0  # of the newest commit marker that was uploaded beside such entries, even if it has expired
    paged_size: int = 0  # bytes of batches in the objects of the pages. It is not encoded: the metadata has the total

    @property
    def size(self) -> int:
        """The bytes of batches in all listed objects, including those listed in pages."""
        return self.paged_size + size_of(self.segments)

    @property
    def last_epoch(self) -> LeaderEpoch:
        """The leader epoch of the last record; -1 if there is none."""
        return self.epochs[-1][0] if self.epochs else -1

    @property
    def has_delays(self) -> bool:
        """Whether the retained objects contain entries of delayed records."""
        return self.delays_end > self.start_offset

    @property
    def has_traces_of_delays(self) -> bool:
        """Whether the objects have entries of delayed records, or a commit time is kept from such objects.

        The manifest is then encoded in the format QLM2, which needs format level 4.
        """
        return self.has_delays or self.committed_ms > 0

    def summary(self) -> RemoteLog:
        """Return the summary that the cluster's metadata records: offsets, last leader epoch, size and stamp."""
        return RemoteLog(self.start_offset, self.end_offset, self.last_epoch, self.size, *self.stamp)

    def position_of(self, offset: Offset) -> int:
        """Return the index in `segments` of the first one that ends above `offset`."""
        return bisect_right(self.segments, offset, key=_END)

    def page_number(self, offset: Offset) -> int:
        """Return the index in `pages` of the first one that ends above `offset`."""
        return bisect_right(self.pages, offset, key=_END)

    def page_of(self, offset: Offset) -> ManifestPage | None:
        """Return the page, a separate object with older entries, that lists `offset`; None beyond the last page."""
        return self.pages[self.page_number(offset)] if self.pages and offset < self.paged_to else None

    @property
    def paged_to(self) -> Offset:
        """The end offset of the older segments listed in separate objects (pages); the start offset if there are none."""
        return self.pages[-1].end_offset if self.pages else self.start_offset

    def epoch_at(self, offset: Offset) -> LeaderEpoch:
        """Return the leader epoch of the record at `offset`, or -1 if the manifest does not cover it."""
        index = bisect_right(self.epochs, offset, key=itemgetter(1)) - 1
        return self.epochs[index][0] if index >= 0 and offset < self.end_offset else -1

    # --- changes

    def starting_at(self, offset: Offset) -> Manifest:
        """Return a copy that starts at `offset`, without the segments, pages and epochs that end at or below it.

        If pages remain, the caller corrects `paged_size`.
        """
        if offset <= self.start_offset:
            return self
        first_epoch = max(0, bisect_right(self.epochs, offset, key=itemgetter(1)) - 1)
        return replace(
            self,
            start_offset=offset,
            end_offset=max(offset, self.end_offset),
            epochs=self.epochs[first_epoch:] if offset < self.end_offset else (),  # an unclean leader may go on with older ones
            pages=self.pages[self.page_number(offset) :],
            paged_size=self.paged_size if offset < self.paged_to else 0,
            segments=self.segments[self.position_of(offset) :],
        )

    def with_segment(self, segment: RemoteSegment, epochs: Iterable[EpochStart]) -> Manifest:
        """Return a copy with `segment` appended, and with those of its leader epochs that are new."""
        assert self.end_offset == segment.base_offset < segment.end_offset, (self.end_offset, segment)
        new_epochs = (epoch_start for epoch_start in epochs if epoch_start[0] > self.last_epoch)
        return replace(
            self, end_offset=segment.end_offset, epochs=(*self.epochs, *new_epochs), segments=(*self.segments, segment)
        )

    def with_epochs(self, epochs: Iterable[EpochStart]) -> Manifest:
        """Return a copy with these leader epochs merged in, for objects that fill a gap. The lower first offset counts."""
        starts = dict(self.epochs)
        for epoch, offset in epochs:
            starts[epoch] = min(offset, starts.get(epoch, offset))
        return replace(self, epochs=tuple(sorted(starts.items())))

    def with_page(self, stamp: Stamp, count: int) -> tuple[Manifest, bytes]:
        """Move the first `count` of `segments` to a separate object, a page. Return the new manifest and the page's bytes."""
        moved, rest = self.segments[:count], self.segments[count:]
        pages = (*self.pages, ManifestPage(stamp, moved[-1].end_offset))
        return replace(self, pages=pages, segments=rest, paged_size=self.paged_size + size_of(moved)), encode_page(moved)

    # --- the format

    def encode(self) -> bytes:
        name = self.topic.encode()
        counts = len(name), len(self.epochs), len(self.pages), len(self.segments)
        parts = [_HEAD.pack(*self.stamp, self.start_offset, self.end_offset, self.written_ms, *counts), name]
        parts += (EPOCH.pack(*epoch) for epoch in self.epochs)
        parts += (_PAGE.pack(*page.stamp, page.end_offset) for page in self.pages)
        parts += (_ENTRY.pack(*segment) for segment in self.segments)
        if self.has_traces_of_delays:
            return add_seal([*parts, _DELAYS.pack(self.waiting_from, self.delays_end, self.committed_ms)], DELAYS_MAGIC)
        return add_seal(parts, MANIFEST_MAGIC)


def decode_head(data: Buffer) -> Manifest:
    """Parse a manifest object without loading its pages, so `paged_size` is 0. Raises CorruptObject."""
    if bytes(data[-SEAL.size :]).startswith(DELAYS_MAGIC):
        view = verify_and_strip_seal(data, DELAYS_MAGIC)
        head = _decode_head(view[: -_DELAYS.size])
        waiting_from, delays_end, committed_ms = _DELAYS.unpack(view[-_DELAYS.size :])
        return replace(head, waiting_from=waiting_from, delays_end=delays_end, committed_ms=committed_ms)
    return _decode_head(verify_and_strip_seal(data, MANIFEST_MAGIC))


def _decode_head(view: memoryview) -> Manifest:
    try:
        epoch, sequence, start, end, written_ms, name_size, *counts = _HEAD.unpack_from(view)
        name_end = _HEAD.size + name_size
        topic = str(view[_HEAD.size : name_end], "utf-8")
        epochs, pages, entries = tables(view[name_end:], (EPOCH, _PAGE, _ENTRY), counts)
    except (struct.error, UnicodeDecodeError) as error:
        raise CorruptObject(str(error)) from error
    paged = tuple(ManifestPage(Stamp(page[0], page[1]), page[2]) for page in pages)
    segments = tuple(map(RemoteSegment._make, entries))
    return Manifest(
        topic,
        Stamp(epoch, sequence),
        start,
        end,
        written_ms,
        tuple((leader_epoch, offset) for leader_epoch, offset in epochs),
        paged,
        segments,
    )


def with_pages_inlined(head: Manifest, pages: Sequence[Buffer]) -> Manifest:
    """Return the manifest `head` with the entries of its pages inlined into `segments`.

    `pages` has the objects of `head.pages` in their order. Raises CorruptObject, also if the entries are not contiguous.
    """
    paged = (segment for page, data in zip(head.pages, pages, strict=False) for segment in PageEntries(page, data).after(0))
    segments = tuple(segment for segment in (*paged, *head.segments) if segment.end_offset > head.start_offset)
    expected = min(head.start_offset, segments[0].base_offset) if segments else head.start_offset
    for segment in segments:
        if segment.base_offset != expected:
            raise CorruptObject(f"a segment begins at offset {segment.base_offset}, expected {expected}")
        expected = segment.end_offset
    if expected != head.end_offset:
        raise CorruptObject(f"the segments end at offset {expected}, expected {head.end_offset}")
    return replace(head, pages=(), paged_size=0, segments=segments)


def encode_page(segments: Iterable[RemoteSegment]) -> bytes:
    return add_seal([_ENTRY.pack(*segment) for segment in segments], PAGE_MAGIC)


class PageEntries:
    """The segment entries of one loaded page of a manifest. They stay encoded, which takes an eighth of the memory."""

    __slots__ = ("_view",)

    def __init__(self, page: ManifestPage, data: Buffer) -> None:
        """Verify that `data` is an intact page that ends where `page` says. Raises CorruptObject."""
        self._view = view = verify_and_strip_seal(data, PAGE_MAGIC)
        if not view or len(view) % _ENTRY.size or self._end_at(len(view) - _ENTRY.size) != page.end_offset:
            raise CorruptObject(f"its entries do not end at offset {page.end_offset}")

    def after(self, offset: Offset) -> Iterator[RemoteSegment]:
        """Iterate over the segments of this page that end above `offset`."""
        first = bisect_right(range(0, len(self._view), _ENTRY.size), offset, key=self._end_at)
        return map(RemoteSegment._make, _ENTRY.iter_unpack(self._view[first * _ENTRY.size :]))

    def _end_at(self, position: int) -> Offset:
        """Return the end offset of the entry at this byte position."""
        return int(_ENTRY.unpack_from(self._view, position)[1])


def size_of(segments: Iterable[RemoteSegment]) -> int:
    """Return the total bytes of batches in the segments."""
    return sum(map(attrgetter("size"), segments))


def tables(view: memoryview, layouts: Sequence[struct.Struct], counts: Sequence[int]) -> list[list[tuple[int, ...]]]:
    """Unpack consecutive tables of fixed-size rows: `counts[i]` rows of `layouts[i]`.

    Raises struct.error unless they fill `view` exactly.
    """
    unpacked = []
    position = 0
    for layout, count in zip(layouts, counts, strict=True):
        unpacked.append(list(layout.iter_unpack(view[position : position + count * layout.size])))
        position += count * layout.size
    if position != len(view):
        raise struct.error(f"its tables need {position} bytes, but it has {len(view)}")
    return unpacked
