"""Finds the lost number of partitions of a coordinator's topic. With another number, groups would not find their offsets."""

import struct
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path

from ...coordination.coordinator import partition_among
from ..log_files.stray_records import StrayRecords, StrayUnreadable

COUNT_MAX = 10_000
_KEY_HEAD = struct.Struct(">hh")  # the type of the record, and the length of the group id or transactional id that follows


def fitting_count(placements: Collection[tuple[str, int]], *, configured: int, least: int) -> int:
    """Return a number of partitions with which each id hashes to its partition. The configured number is preferred."""
    candidates: list[int] = [max(configured, least), *range(least, COUNT_MAX)]
    for count in candidates:
        if all(partition_among(key, count) == partition for key, partition in placements):
            return count
    return max(configured, least)


def read_placements(directory: Path) -> Iterator[tuple[str, int]]:
    """Yield the id and the partition of each record in a log of a coordinator. Corrupt batches are skipped."""
    with suppress(StrayUnreadable):
        log = StrayRecords(directory)
        for records in log.batches():
            for key in (bytes(record.key) for record in records if record.key is not None):
                _, length = _KEY_HEAD.unpack_from(key)
                yield key[_KEY_HEAD.size : _KEY_HEAD.size + length].decode(errors="replace"), log.partition
