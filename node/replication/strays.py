"""Logs under `stray/`: their partitions are not assigned to this node any more. They are kept in case of a mistake.

stray/<topic>-<partition>-<topic id>/    as it was under logs/
stray/reasons.json                       {"<directory>": {"reason": "the topic was deleted", "at_ms": 1800000000000}}
"""

import json
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Any
from uuid import UUID

from quorumlog.host.ports import Disk
from quorumlog.metadata.image import Image

STRAYS_DIRECTORY = "stray"
REASONS = "reasons.json"


def reason_of(image: Image | None, topic_id: UUID, partition: int) -> str:
    """Return a text that says why a partition is not assigned to this node. `image` must be the newest one."""
    name = image.topic_names.get(topic_id) if image is not None else None
    state = image.partition(name, partition) if image is not None and name is not None else None
    if state is None:
        return "the topic was deleted"
    return f"moved to nodes {', '.join(map(str, state.replicas))}"


def note_reasons(disk: Disk, reasons: Mapping[str, str], wall_ms: int) -> None:
    """Record in `stray/reasons.json` why these directories are set aside, and drop the entries of deleted directories."""
    path = f"{STRAYS_DIRECTORY}/{REASONS}"
    present = disk.list(STRAYS_DIRECTORY)
    old_entries = parse_reasons(disk.read_file(path)) if REASONS in present else {}
    kept_entries = {name: entry for name, entry in old_entries.items() if name in present}
    new_entries = {name: {"reason": reason, "at_ms": wall_ms} for name, reason in reasons.items()}
    disk.write_atomic(path, json.dumps(kept_entries | new_entries).encode())


def parse_reasons(content: bytes) -> dict[str, dict[str, Any]]:
    """Parse `reasons.json` into an entry for each directory. A damaged file gives no entries, because the logs do not need it."""
    with suppress(ValueError):
        entries = json.loads(content)
        if isinstance(entries, dict):
            return {name: entry for name, entry in entries.items() if isinstance(entry, dict)}
    return {}


def without_reasons(names: Collection[str]) -> list[str]:
    """Return the log directories among the names under `stray/`: all names but `reasons.json`."""
    return [name for name in names if name != REASONS]
