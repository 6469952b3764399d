"""The partitioners of common Kafka clients, and the detection of which one has placed a set of keys."""

import struct
import zlib
from collections.abc import Callable, Collection
from dataclasses import dataclass

MASK = 0xFFFFFFFF
Placed = tuple[bytes, int]  # a key and its partition


def murmur2(key: bytes) -> int:
    """Return the murmur2 hash of a key as the Java client computes it, without the sign bit."""
    factor = 0x5BD1E995
    whole = len(key) & ~3
    value = 0x9747B28C ^ len(key)
    for (word,) in struct.iter_unpack("<I", key[:whole]):
        mixed = word * factor & MASK
        value = (value * factor ^ (mixed ^ mixed >> 24) * factor) & MASK
    if whole < len(key):
        value = (value ^ int.from_bytes(key[whole:], "little")) * factor & MASK
    value = (value ^ value >> 13) * factor & MASK
    return (value ^ value >> 15) & 0x7FFFFFFF


def fnv1a(key: bytes) -> int:
    """Return the hash of a key as sarama computes it: the absolute value of FNV-1a as a signed number."""
    value = 0x811C9DC5
    for byte in key:
        value = (value ^ byte) * 0x01000193 & MASK
    return value if value < 1 << 31 else (1 << 32) - value


@dataclass(frozen=True, slots=True)
class Partitioner:
    """A hash function by which producers map keys to partitions.

    `setting` is its name in librdkafka. `clients` use it by default.
    """

    name: str
    setting: str
    clients: str
    hash: Callable[[bytes], int]

    def partition(self, key: bytes, partitions: int) -> int:
        return self.hash(key) % partitions

    def matching_fraction(self, placed: Collection[Placed], partitions: int) -> float:
        """Return the fraction of the keys that are in the partition that this partitioner would choose."""
        return sum(self.partition(key, partitions) == number for key, number in placed) / len(placed) if placed else 1.0

    def __str__(self) -> str:
        return f"{self.name} ({self.clients})"


MURMUR2 = Partitioner("murmur2", "murmur2_random", "the Java client", murmur2)
CRC32 = Partitioner("crc32", "consistent_random", "librdkafka", zlib.crc32)
FNV1A = Partitioner("fnv1a", "fnv1a_random", "sarama", fnv1a)
PARTITIONERS = {partitioner.name: partitioner for partitioner in (MURMUR2, CRC32, FNV1A)}


def followed(placed: Collection[Placed], partitions: int) -> Partitioner | None:
    """Return the first known partitioner that maps all these keys to their partitions, or None."""
    for partitioner in PARTITIONERS.values():
        if all(partitioner.partition(key, partitions) == number for key, number in placed):
            return partitioner
    return None


def is_evident(keys: int, partitions: int, odds: int) -> bool:
    """Return whether `keys` keys would all match a partitioner by chance at most once in `odds` cases."""
    return bool(partitions ** min(keys, 64) >= odds)
