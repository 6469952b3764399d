"""Parses a node's journal from its simulated disk, without product code, to check which writes are durable."""

import struct
from collections import Counter
from weakref import WeakKeyDictionary

from tests.fakes.disk import SimDisk

BLOCK = struct.Struct(">68xqq12xHH3996s")  # number, start, index, count, payload
WRITE = struct.Struct(">HqI")  # path length, position, size
RESERVED_BLOCKS = 6


class _Entries:
    """Reads the blocks of one journal file, in the order in which they were written."""

    def __init__(self, content):
        self.content = content
        self.start = self.end = 0  # numbers of the blocks that are needed
        self._payload = b""

    def read(self, data):
        """Parse journal blocks, and yield the entry number, path, position and bytes of each write in them."""
        blocks = bytearray(data)
        for end in range(512, len(blocks) + 1, 512):
            block, sector = divmod(end // 512 - 1, 8)
            at = block * BLOCK.size + 8 * sector
            blocks[end - 8 : end] = blocks[at : at + 8]
        for number, start, index, count, payload in BLOCK.iter_unpack(blocks):
            self.start, self.end = start, number + 1
            self._payload = self._payload + payload if index else payload
            if index == count - 1:
                yield from self._writes(number - index, self._payload + bytes(WRITE.size))

    @staticmethod
    def _writes(number, entry):
        at = 0
        while (write := WRITE.unpack_from(entry, at))[0]:
            length, position, size = write
            start = at + WRITE.size + length
            yield number, entry[start - length : start].decode(), position, entry[start : start + size]
            at = start + size


class JournalWatch:
    """Checks that the journal releases a write only after its segment file has been synced.

    The disk calls it at each write, because a block may reach the medium before any sync.
    """

    name = "released-is-synced"

    def __init__(self, disk: SimDisk):
        self.violation = None
        self.seen = Counter()
        self.entries = _Entries(None)
        self._disk = disk
        self._held = []  # number of the entry, path, content, end

    def __call__(self, path, content, data):
        if path != "journal":
            self.seen["replayed writes"] += 1
            return
        if self.entries.content is not content:
            self.entries, self._held = _Entries(content), []
        entries, start = self.entries, self.entries.start
        for number, target, position, written in entries.read(data):
            if written:
                self._held.append((number, target, self._disk._files[target], position + len(written)))
            else:
                self._release("revocations", {write for write in self._held if write[1].startswith(f"{target}/")})
        if entries.start > start:
            self._release("new starts", {write for write in self._held if write[0] < entries.start})
        self.seen["full rings"] += entries.end - entries.start + RESERVED_BLOCKS >= len(content.live) // BLOCK.size

    def _release(self, kind, released):
        self.seen[kind] += bool(released)
        for _, path, content, end in filter(released.__contains__, self._held):
            if content.synced_size < end:
                self.violation = f"the journal has released {path} up to byte {end}, and {content.synced_size} are synced"
        self._held = [write for write in self._held if write not in released]


class _SyncedEntries(_Entries):
    """The segment writes that are recorded in the synced blocks of a journal."""

    def __init__(self, content):
        super().__init__(content)
        self.writes = {}  # by path: number of the entry, position, bytes

    def catch_up(self):
        for number, path, position, written in self.read(b"".join(self.content.synced_writes)):
            if written:
                self.writes.setdefault(path, []).append((number, position, written))
            else:
                self.writes = {
                    file_path: writes for file_path, writes in self.writes.items() if not file_path.startswith(f"{path}/")
                }
        self.content.synced_writes.clear()


_of_disks = WeakKeyDictionary()


def _synced_writes(disk: SimDisk, path: str) -> list[tuple[int, int, bytes]]:
    """Return the number of the entry, the position and the bytes of each write that a replay would make to the file."""
    content = disk._durable_files.get("journal")
    if content is None:
        return []
    if disk not in _of_disks or _of_disks[disk].content is not content:
        _of_disks[disk] = _SyncedEntries(content)
    entries = _of_disks[disk]
    entries.catch_up()
    entries.writes[path] = [write for write in entries.writes.get(path, ()) if write[0] >= entries.start]
    return entries.writes[path]


def is_journaled(disk: SimDisk, path: str, batch: bytes) -> bool:
    """Return whether the synced journal has this batch of a segment."""
    return any(batch in written for _, _, written in _synced_writes(disk, path))


def journaled_size(disk: SimDisk, path: str) -> int:
    """Return the minimum size that the file would have after a power cut and a journal replay."""
    size = disk._files[path].synced_size
    for _, position, written in _synced_writes(disk, path):
        if position <= size:
            size = max(size, position + len(written))
    return size


def with_journaled_end(disk: SimDisk, path: str) -> bytes:
    """Return the present content of a file, continued by the bytes that are only in the synced journal."""
    content = bytearray(disk._files[path].live)
    for _, position, written in _synced_writes(disk, path):
        if position <= len(content):
            content += written[len(content) - position :]
    return bytes(content)
