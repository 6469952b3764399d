"""What the synced blocks of a node's journal promise, read from its simulated disk without production code."""

import struct
from weakref import WeakKeyDictionary

from tests.fakes.disk import SimDisk

BLOCK = struct.Struct(">68xqq12xHH3996s")  # number, start, index, count, payload
WRITE = struct.Struct(">HqI")  # path length, position, size


class _Promises:
    """Of one journal file."""

    def __init__(self, content):
        self.content = content
        self.start = 0
        self.writes = {}  # by path: number of the entry, first byte, end
        self._payload = b""

    def catch_up(self):
        blocks = bytearray().join(self.content.synced_writes)
        for end in range(512, len(blocks) + 1, 512):
            block, sector = divmod(end // 512 - 1, 8)
            at = block * BLOCK.size + 8 * sector
            blocks[end - 8 : end] = blocks[at : at + 8]
        for number, start, index, count, payload in BLOCK.iter_unpack(blocks):
            self.start = start
            self._payload = self._payload + payload if index else payload
            if index == count - 1:
                self._learn(number - index, self._payload + bytes(WRITE.size))
        self.content.synced_writes.clear()

    def _learn(self, number, entry):
        at = 0
        while (write := WRITE.unpack_from(entry, at))[0]:
            length, position, size = write
            path = entry[at + WRITE.size : at + WRITE.size + length].decode()
            if size:
                self.writes.setdefault(path, []).append((number, position, position + size))
            else:
                self.writes = {one: held for one, held in self.writes.items() if not one.startswith(f"{path}/")}
            at += WRITE.size + length + size


_of_disks = WeakKeyDictionary()


def journaled_size(disk: SimDisk, path: str) -> int:
    """The size that a file has at least after a power cut and a replay."""
    size, content = disk._files[path].synced_size, disk._durable_files.get("journal")
    if content is None:
        return size
    if disk not in _of_disks or _of_disks[disk].content is not content:
        _of_disks[disk] = _Promises(content)
    promises = _of_disks[disk]
    promises.catch_up()
    promises.writes[path] = [write for write in promises.writes.get(path, ()) if write[0] >= promises.start]
    for _, position, end in promises.writes[path]:
        if position <= size:
            size = max(size, end)
    return size
