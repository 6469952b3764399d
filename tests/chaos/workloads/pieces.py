"""The keys, bodies and partitions of the records that producers send, generated or taken from real order lines."""

import os
import zlib
from collections.abc import Callable, Iterator

from kafka.partitioner.default import murmur2

from quorumlog.chaos.load.pieces import Piece
from tests.support.events import order_lines, synthetic_events

REAL_EVENTS = "QUORUMLOG_REAL_EVENTS"
NO_KEY_GIVEN = b"nobody"  # clients differ in whether an empty key picks a partition


def keyed(partition_count: int, is_mine: Callable[[bytes], bool]) -> Iterator[Piece]:
    """Endlessly yield the order lines whose key `is_mine` accepts, so that a single process orders each key's records."""
    while True:
        path = os.environ.get(REAL_EVENTS, "")
        for given, body in order_lines(path) if os.path.isfile(path) else synthetic_events(1_000_000):
            key = given or NO_KEY_GIVEN
            if is_mine(key):
                yield Piece(partition_of(key, partition_count), key, body, is_placed=False)


def share_of(key: bytes, share_count: int) -> int:
    """Return the index of the process, out of `share_count`, that sends the records with this key."""
    return zlib.crc32(key) % share_count


def partition_of(key: bytes, partition_count: int) -> int:
    """Return the partition that Kafka's default partitioner chooses for the key."""
    return int(murmur2(key) & 0x7FFFFFFF) % partition_count
