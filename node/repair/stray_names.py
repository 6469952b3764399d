"""The names and formats under `stray/`, which a running node (`strays.py`) shares with the tools that read its directory.

stray/<topic>-<partition>-<topic id>/                    as it was under logs/; the partition has left this node
stray/<topic>-<partition>-<topic id>.<offset>.<epoch>/   committed records that the leader of that epoch lacked
stray/<the same>.tail/                                   other records that it lacked after an outage; they expire
stray/incomplete/                                        such records while they are copied
stray/reasons.json                                       {"<directory>": {"reason": "the topic was deleted", "at_ms": ...}}

The entry of records that a leader lacked also has the `digest` of their bytes, so that they are not saved twice.
"""

import json
import re
from collections.abc import Collection
from contextlib import suppress
from typing import Any
from uuid import UUID

from quorumlog.partitions.log.directory import parse_directory_name
from quorumlog.wire.ids import LeaderEpoch, Offset, TopicPartition

STRAYS_DIRECTORY = "stray"
REASONS = "reasons.json"
INCOMPLETE = "incomplete"
INCOMPLETE_PATH = f"{STRAYS_DIRECTORY}/{INCOMPLETE}"
TAIL_SUFFIX = ".tail"
_DIVERGED_SUFFIX = re.compile(r"\.\d+\.\d+(\.\d+)?$")


def diverged_name(log_directory: str, offset: Offset, leader_epoch: LeaderEpoch, truncations: int) -> str:
    """Return the name under `stray/` for a log's records from `offset` on, which the leader of `leader_epoch` lacks.

    After a truncation the same offsets can hold other records, so the name then ends with the log's number of `truncations`.
    """
    name = f"{log_directory.rpartition('/')[2]}.{offset}.{leader_epoch}"
    return f"{name}.{truncations}" if truncations else name


def is_diverged(name: str) -> bool:
    """Return whether a name under `stray/` is one that `diverged_name` makes."""
    return _DIVERGED_SUFFIX.search(name) is not None and parse_stray_name(name) is not None


def is_tail(name: str) -> bool:
    """Return whether a name under `stray/` is that of records which were saved only as a precaution."""
    return name.endswith(TAIL_SUFFIX) and is_diverged(name.removesuffix(TAIL_SUFFIX))


def parse_stray_name(name: str) -> tuple[TopicPartition, UUID] | None:
    """Return the partition and topic id in the name of a log's directory under `stray/` or `logs/`; None for other names."""
    return parse_directory_name(_DIVERGED_SUFFIX.sub("", name.removesuffix(TAIL_SUFFIX)))


def parse_reasons(content: bytes) -> dict[str, dict[str, Any]]:
    """Parse `reasons.json` into an entry for each directory. A damaged file gives no entries, because the logs do not need it."""
    with suppress(ValueError):
        entries = json.loads(content)
        if isinstance(entries, dict):
            return {name: entry for name, entry in entries.items() if isinstance(entry, dict)}
    return {}


def log_directories(names: Collection[str]) -> list[str]:
    """Return the log directories among the names under `stray/`: all but `reasons.json` and an incomplete copy."""
    return [name for name in names if name not in (REASONS, INCOMPLETE)]
