"""Reads the logs under `stray/` of a data directory, also while its node runs."""

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from quorumlog.partitions.log.segment import base_offset_of

from ...repair.stray_names import REASONS, STRAYS_DIRECTORY, parse_reasons, parse_stray_name


@dataclass(frozen=True, slots=True)
class Stray:
    """The log of a partition that has left its node, or committed records that a leader lacked."""

    directory: str
    topic: str  # at most the first 180 characters of its name
    partition: int
    size: int  # bytes of its segments
    moved_ms: int  # when the node moved it to `stray/`, in ms since 1970
    written_ms: int | None  # when its last segment was written; None for a log without segments
    reason: str | None  # None if it is not known


def find_strays(data_dir: Path) -> Iterator[Stray]:
    """Yield the stray logs of a data directory, sorted by name. Raises OSError if the directory is missing or unreadable."""
    os.listdir(data_dir)
    strays_path = data_dir / STRAYS_DIRECTORY
    reasons = {}
    with suppress(FileNotFoundError):
        reasons = parse_reasons((strays_path / REASONS).read_bytes())
    for directory in sorted(strays_path.iterdir()) if strays_path.is_dir() else ():
        owner = parse_stray_name(directory.name)
        if owner is None:
            continue
        with suppress(FileNotFoundError):  # deleted meanwhile
            segments = [entry.stat() for entry in directory.iterdir() if base_offset_of(entry.name) is not None]
            move = reasons.get(directory.name, {})
            yield Stray(
                directory=str(directory),
                topic=owner[0].topic,
                partition=owner[0].partition,
                size=sum(status.st_size for status in segments),
                moved_ms=move.get("at_ms") or int(directory.stat().st_ctime * 1000),
                written_ms=max((int(status.st_mtime * 1000) for status in segments), default=None),
                reason=move.get("reason"),
            )
