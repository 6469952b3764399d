"""Divides a node's memory and its open files into limits, which become the defaults of the settings for them."""

import sys
from collections.abc import Collection
from dataclasses import replace
from typing import Any, NamedTuple

from .node_config import NodeConfig

# Together they are less than half. The rest is for the process, its partitions and groups, RocksDB, and the allocator.
MEMORY_DIVISORS = {
    "request_bytes_total_max": 8,
    "response_bytes_total_max": 8,
    "event_id_bytes_total_max": 16,
    "producer_bytes_total_max": 16,
    "fetch_session_bytes_total_max": 16,
    "log_cleaner_dedupe_buffer_size": 32,
}
# These limit what clients can put into that rest. They are seldom full together.
CLIENT_STATE_DIVISORS = {
    "group_bytes_total_max": 3,
    "transactional_id_bytes_total_max": 8,
    "waiting_fetch_bytes_total_max": 16,
}
BATCH_DIVISOR = 16  # a node holds several copies of a batch while it receives, replicates or compacts it
REQUEST_DIVISOR = 3  # a request must be read before its batch can be refused with an error code
MEMORY_BYTES_MIN = 128 << 20  # an empty node needs most of this
OTHER_FILES_MIN = 256  # RocksDB, the streams to other nodes, the HTTP port, and files that are being copied or synced
SEGMENT_FILES_DIVISOR = 3  # of the remaining files; connections get the others
FILES_MIN = 16  # for connections, and for segments


class ProcessLimits(NamedTuple):
    """What the operating system allows this process. 0: it is unknown, or there is no limit."""

    memory_bytes: int = 0
    open_files: int = 0


def with_limits(config: NodeConfig, limits: ProcessLimits, *, chosen: Collection[str]) -> NodeConfig:
    """Return the settings with each default lowered to what the node's memory or files allow. `chosen` ones stay."""
    memory_bytes = config.memory_bytes or limits.memory_bytes
    derived: dict[str, int] = {}
    if memory_bytes:
        divisors = MEMORY_DIVISORS | CLIENT_STATE_DIVISORS | {"request_bytes_max": REQUEST_DIVISOR}
        derived |= {name: max(memory_bytes, MEMORY_BYTES_MIN) // divisor for name, divisor in divisors.items()}
    if limits.open_files:
        derived |= _file_limits(limits.open_files, config, chosen)
    lowered: dict[str, Any] = {name: min(getattr(config, name), limit) for name, limit in derived.items() if name not in chosen}
    return replace(config, memory_bytes=memory_bytes, **lowered)


def batch_bytes_max(config: NodeConfig) -> int:
    """Return the size of the largest batch that the node's memory allows, whatever the topic's `max.message.bytes` is."""
    return max(config.memory_bytes, MEMORY_BYTES_MIN) // BATCH_DIVISOR if config.memory_bytes else sys.maxsize


def _file_limits(open_files: int, config: NodeConfig, chosen: Collection[str]) -> dict[str, int]:
    """Divide the files between connections and segments. Each gets what the other one does not need.

    A chosen `connections_max` that the files could not serve anyway says nothing about the need, so segments get their part.
    """
    available = open_files - max(OTHER_FILES_MIN, open_files // 10)
    if "connections_max" in chosen:
        connections = config.connections_max
    elif "segment_files_open_max" in chosen:
        connections = available - config.segment_files_open_max
    else:
        connections = min(config.connections_max, available - available // SEGMENT_FILES_DIVISOR)
    segments = available - connections if connections < available else available // SEGMENT_FILES_DIVISOR
    return {"connections_max": max(FILES_MIN, connections), "segment_files_open_max": max(FILES_MIN, segments)}
