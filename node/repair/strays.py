"""The directory `stray/` of a running node: records that the node no longer serves, but keeps. `stray_names.py` has its layout.

Only tails, which a node saves as a precaution, are deleted without an operator: when they are old, or take too much room.
"""

import asyncio
import json
import logging
from collections.abc import Iterator, Mapping
from contextlib import closing
from itertools import count
from typing import Any

from quorumlog.host.ports import Clock, Disk
from quorumlog.host.sleep import sleep
from quorumlog.partitions.log.directory import LOGS_DIRECTORY
from quorumlog.partitions.log.segment import base_offset_of, file_name
from quorumlog.partitions.repair.saved_records import SavedRecords
from quorumlog.wire.findings import THIS_NODE, Check, NodeFinding
from quorumlog.wire.reports import SetAside
from quorumlog.wire.wording import counted

from ..clocks.agreed_clock import AgreedClock
from ..tasks import Tasks, cancel_and_wait
from .stray_names import (
    INCOMPLETE_PATH,
    REASONS,
    STRAYS_DIRECTORY,
    TAIL_SUFFIX,
    diverged_name,
    is_diverged,
    is_tail,
    parse_reasons,
    parse_stray_name,
)

logger = logging.getLogger(__name__)

TAIL_KEPT_MS = 7 * 24 * 3_600_000
TAIL_BYTES_MAX = 1 << 30  # of all tails, except that the newest one always stays
TAILS_MAX = 4_000
EXPIRY_INTERVAL_S = 3600.0
LARGE_BYTES, LARGE_FRACTION = 1 << 30, 0.05  # stray logs are large from either one on; the fraction is of the disk


class Strays:
    """The owner of `stray/`: no other part of a node creates, lists or deletes its entries. The node owns it.

    Its methods block, and raise StorageError.
    """

    def __init__(self, disk: Disk, clock: Clock, agreed_clock: AgreedClock, tasks: Tasks) -> None:
        self._disk = disk
        self._clock = clock
        self._agreed_clock = agreed_clock
        self._tasks = tasks
        self._tail_sizes: dict[str, int] = {}  # a saved tail never changes, so its size is read only once
        self._log_sizes: dict[str, int] = {}  # likewise, of the other logs
        self._expiry: asyncio.Task[None] | None = None  # runs while there are tails
        self._is_closing = False

    async def close(self) -> None:
        self._is_closing = True
        await cancel_and_wait(self._expiry)

    # --- for operators

    def diverged_count(self) -> int:
        """Return the number of diverged logs. They stay until an operator removes them. Safe to call from any thread."""
        return sum(is_diverged(name) for name in self._disk.list(STRAYS_DIRECTORY))

    def diverged_logs(self) -> list[SetAside]:
        """Describe the diverged logs, each with the time and the reason."""
        names = self._disk.list(STRAYS_DIRECTORY)
        entries = self._read_reasons()
        return [
            SetAside(
                directory=name,
                topic=parsed[0].topic,
                partition=parsed[0].partition,
                time_ms=entries.get(name, {}).get("at_ms", 0),
                reason=entries.get(name, {}).get("reason", ""),
            )
            for name in names
            if is_diverged(name) and (parsed := parse_stray_name(name)) is not None
        ]

    def findings(self) -> Iterator[NodeFinding]:
        if diverged := self.diverged_count():
            yield Check.RECORDS_SET_ASIDE.finding(
                f"{THIS_NODE} has committed records that their leader lacked, in {counted(diverged, 'log')} under stray/; "
                "see `quorumlog stray list DATA_DIR` there, salvage them, and then run `quorumlog stray delete DATA_DIR`"
            )

    async def size_findings(self, disk_bytes: int) -> list[NodeFinding]:
        """Return a finding if the logs that only an operator deletes are large. `disk_bytes` is -1 if it is unknown."""
        size = await self._size_of_logs()
        if size < LARGE_BYTES and not 0 < disk_bytes * LARGE_FRACTION <= size:
            return []
        text = (
            f"{THIS_NODE} keeps {size >> 20:,} MiB of logs under stray/, and never deletes them; "
            "see `quorumlog stray list DATA_DIR` there, and run `quorumlog stray delete DATA_DIR` if they are not needed"
        )
        return [Check.LARGE_STRAYS.finding(text)]

    async def _size_of_logs(self) -> int:
        """Return the bytes of all logs but the tails."""
        names = [name for name in self._disk.list(STRAYS_DIRECTORY) if parse_stray_name(name) is not None and not is_tail(name)]
        sizes = self._log_sizes = {name: self._log_sizes[name] for name in names if name in self._log_sizes}
        for name in names:
            if name not in sizes:
                sizes[name] = self._size_of(_path_of(name))
                await sleep(0)
        return sum(sizes.values())

    # --- adding

    def move_logs(self, reasons: Mapping[str, str]) -> None:
        """Move whole logs here. `reasons` has the name of each directory under `logs/`, and why it is moved."""
        self._disk.make_directory(STRAYS_DIRECTORY)
        self._note_reasons(reasons)
        for name, reason in reasons.items():
            logger.warning("%s/%s is moved to %s/: %s", LOGS_DIRECTORY, name, STRAYS_DIRECTORY, reason)
            self._log_sizes.pop(name, None)
            self._disk.delete(_path_of(name))
            self._disk.rename(f"{LOGS_DIRECTORY}/{name}", _path_of(name))

    def save(self, records: SavedRecords, batches: bytes) -> None:
        """Durably write consecutive batches as a log with one segment, unless they are here already."""
        name = self._unused_name(records)
        if name is not None:
            self._disk.make_directory(_path_of(name))
            self._note_reasons({name: records.reason}, digest=records.digest)
            self._disk.write_atomic(f"{_path_of(name)}/{file_name(records.offset)}", batches)
            _log_saved(records, name)

    def begin_copy(self) -> str:
        """Return an empty directory, into which the caller copies and syncs segments. There is one such copy at a time."""
        self.discard_copy()
        self._disk.make_directory(INCOMPLETE_PATH)
        return INCOMPLETE_PATH

    def keep_copy(self, records: SavedRecords) -> None:
        """Give the finished copy its name, or delete it if the same bytes are here, as after a crash before a truncation."""
        name = self._unused_name(records)
        if name is None:
            self.discard_copy()
            return
        self._disk.sync_directory(INCOMPLETE_PATH)
        self._note_reasons({name: records.reason}, digest=records.digest)
        if self._disk.exists(_path_of(name)):  # a crash in `save` has left it without a segment
            self._disk.delete(_path_of(name))
        self._disk.rename(INCOMPLETE_PATH, _path_of(name))
        _log_saved(records, name)

    def discard_copy(self) -> None:
        self._disk.delete(INCOMPLETE_PATH)

    # --- deleting tails

    def limit_tails(self) -> None:
        """Apply the limits of tails now, and then periodically as long as there are any."""
        if self._expire_tails() and self._expiry is None and not self._is_closing:
            self._expiry = self._tasks.spawn(self._expire_periodically(), "expire tails")

    async def _expire_periodically(self) -> None:
        await sleep(EXPIRY_INTERVAL_S)
        while self._expire_tails():
            await sleep(EXPIRY_INTERVAL_S)
        self._expiry = None

    def _expire_tails(self) -> int:
        """Delete the oldest tails that exceed the limits, and return how many remain. Only a trusted clock makes one old."""
        wall_ms, may_expire = self._agreed_clock.read()
        names = [name for name in self._disk.list(STRAYS_DIRECTORY) if is_tail(name)]
        entries = self._read_reasons() if names else {}
        saved_ms = {name: at_ms if isinstance(at_ms := entries.get(name, {}).get("at_ms"), int) else 0 for name in names}
        kept: dict[str, int] = {}
        total_bytes = 0
        for name in sorted(names, key=saved_ms.__getitem__, reverse=True):
            path = _path_of(name)
            size = self._tail_sizes.get(name) or self._size_of(path)
            total_bytes += size
            is_old = may_expire and 0 < saved_ms[name] < wall_ms - TAIL_KEPT_MS
            if is_old or len(kept) >= TAILS_MAX or (kept and total_bytes > TAIL_BYTES_MAX):
                logger.info("%s is deleted: %s", path, "it is a week old" if is_old else "newer tails need the room")
                self._disk.delete(path)
            else:
                kept[name] = size
        self._tail_sizes = kept
        return len(kept)

    # --- inside

    def _unused_name(self, records: SavedRecords) -> str | None:
        """Return a name for a copy of the records, or None if an existing copy with the same digest serves the purpose."""
        log = records.log
        prefix = f"{log.directory.rpartition('/')[2]}."
        for name, entry in self._read_reasons().items():
            is_same = name.startswith(prefix) and entry.get("digest") == records.digest and self._has_segment(name)
            if is_same and (is_diverged(name) or not records.may_be_committed):
                return None
        suffix = "" if records.may_be_committed else TAIL_SUFFIX
        names = (
            diverged_name(log.directory, records.offset, records.leader_epoch, number) + suffix
            for number in count(log.truncations)
        )
        return next(name for name in names if not self._has_segment(name))

    def _has_segment(self, name: str) -> bool:
        return any(base_offset_of(file) is not None for file in self._disk.list(_path_of(name)))

    def _size_of(self, directory: str) -> int:
        size = 0
        for name in self._disk.list(directory):
            with closing(self._disk.open(f"{directory}/{name}")) as file:
                size += file.size()
        return size

    def _read_reasons(self) -> dict[str, dict[str, Any]]:
        """Return the entries of `reasons.json` whose directories exist."""
        present = set(self._disk.list(STRAYS_DIRECTORY))
        entries = parse_reasons(self._disk.read_file(_path_of(REASONS))) if REASONS in present else {}
        return {name: entry for name, entry in entries.items() if name in present}

    def _note_reasons(self, reasons: Mapping[str, str], **details: str) -> None:
        """Record in `reasons.json` why these directories are set aside, and drop the entries of deleted directories."""
        wall_ms = self._clock.wall_ms()
        new_entries = {name: {"reason": reason, "at_ms": wall_ms, **details} for name, reason in reasons.items()}
        self._disk.write_atomic(_path_of(REASONS), json.dumps(self._read_reasons() | new_entries).encode())


def _path_of(name: str) -> str:
    return f"{STRAYS_DIRECTORY}/{name}"


def _log_saved(records: SavedRecords, name: str) -> None:
    level = logging.ERROR if records.may_be_committed else logging.WARNING
    logger.log(level, "%s: %s; they are moved to %s", records.log.location.tp, records.reason, _path_of(name))
