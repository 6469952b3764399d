"""The data files of a backup. docs/architecture/backup.md describes the format for other programs.

file      `QLRECS` and the format's version (2 bytes), then blocks
block     payload size (4 bytes), CRC-32C of all that follows (4), number of records (4), first offset (8), last offset (8),
          latest time (8), payload. Numbers are big-endian.
payload   zstd(msgpack([offsets, times, keys, values, headers])): five arrays of the same length
"""

import struct
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, BinaryIO

import cramjam
import msgpack
from crc32c import crc32c

from quorumlog.admin.errors import AdminError
from quorumlog.admin.records.block import Block

from .objects import ObjectPath

MAGIC = b"QLRECS\x00\x01"
FRAME = struct.Struct(">II")
SUMMARY = struct.Struct(">Iqqq")
HEAD_SIZE = FRAME.size + SUMMARY.size
COMPRESSION_LEVEL = 1

BackupPath = Path | ObjectPath


class DamagedFile(AdminError):
    """A file of a backup is not as it was written."""


@dataclass(frozen=True, slots=True)
class Summary:
    """The header of one block of records, with the block's position in its file."""

    count: int  # of records
    first: int  # offset of the first record
    last: int  # offset of the last record
    newest_ms: int
    position: int  # of the block in its file
    size: int  # of its payload


def encode(block: Block) -> bytes:
    """Serialize a block for a data file: its header with a checksum, then the compressed records."""
    columns = [block.offsets, block.times_ms, block.keys, block.values, block.headers]
    payload = bytes(cramjam.zstd.compress(msgpack.packb(columns, unicode_errors="surrogateescape"), level=COMPRESSION_LEVEL))
    summary = SUMMARY.pack(len(block), block.offsets[0], block.offsets[-1], max(block.times_ms))
    return FRAME.pack(len(payload), crc32c(payload, crc32c(summary))) + summary + payload


def summaries(path: BackupPath, size: int) -> Iterator[Summary]:
    """Yield the header of each block in the first `size` bytes of a file, without reading records. Raises DamagedFile."""
    with _opened(path, size) as file:
        position = len(MAGIC)
        while position < size:
            summary, _checksum = _head(file, path, position, size)
            yield summary
            position += HEAD_SIZE + summary.size


def read_block(path: BackupPath, partition: int, summary: Summary) -> Block:
    """Read the block that `summary` describes, and verify its checksum. Raises DamagedFile."""
    with path.open("rb") as file:
        return _read(file, path, partition, summary.position, summary.position + HEAD_SIZE + summary.size)


def blocks(path: BackupPath, partition: int, size: int) -> Iterator[Block]:
    """Yield all blocks in the first `size` bytes of a file, and verify their checksums. Raises DamagedFile."""
    with _opened(path, size) as file:
        position = len(MAGIC)
        while position < size:
            yield _read(file, path, partition, position, size)
            position = file.tell()


def _opened(path: BackupPath, size: int) -> BinaryIO:
    """Open a data file, and check that it has the magic bytes and at least `size` bytes. Raises DamagedFile."""
    try:
        file = path.open("rb")
    except FileNotFoundError:
        raise DamagedFile(f"{path} is missing") from None
    actual_size = file.seek(0, 2)
    if actual_size < size:
        file.close()
        raise DamagedFile(f"{path} has {actual_size} bytes instead of {size}")
    file.seek(0)
    magic = file.read(len(MAGIC))
    if magic != MAGIC:
        file.close()
        raise DamagedFile(f"{path} begins with {magic!r} instead of {MAGIC!r}")
    return file


def _head(file: BinaryIO, path: BackupPath, position: int, end: int) -> tuple[Summary, int]:
    """Read the header of the block at `position`, and return it with the stored checksum. Raises DamagedFile."""
    file.seek(position)
    head = file.read(HEAD_SIZE)
    if len(head) < HEAD_SIZE:
        raise DamagedFile(f"{path}: the block at byte {position} is not whole")
    size, checksum = FRAME.unpack_from(head)
    if position + HEAD_SIZE + size > end:
        raise DamagedFile(f"{path}: the block at byte {position} has a wrong size")
    count, first, last, newest_ms = SUMMARY.unpack_from(head, FRAME.size)
    return Summary(count, first, last, newest_ms, position, size), checksum


def _read(file: BinaryIO, path: BackupPath, partition: int, position: int, end: int) -> Block:
    """Read, verify and decompress the block at `position`. Raises DamagedFile."""
    summary, checksum = _head(file, path, position, end)
    file.seek(position + FRAME.size)
    content = file.read(SUMMARY.size + summary.size)
    if crc32c(content) != checksum:
        raise DamagedFile(f"{path}: the block at byte {position} is damaged: its checksum is wrong")
    columns: list[Any] = msgpack.unpackb(
        bytes(cramjam.zstd.decompress(memoryview(content)[SUMMARY.size :])),
        unicode_errors="surrogateescape",
        strict_map_key=False,
        use_list=False,
    )
    return Block(partition, *columns)
