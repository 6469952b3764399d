"""Reads segment files together with the journal of their node, and finds out whether they lack records. Nothing is changed."""

import os
import shlex
from collections.abc import Iterable
from functools import cache
from pathlib import Path

from quorumlog.host.disk import RealFile
from quorumlog.host.files import LOCK_NAME, try_lock
from quorumlog.host.ports import DiskFile, StorageError
from quorumlog.host.store import peek
from quorumlog.partitions.journal.blocks import JournalContents, Write, decode_ring
from quorumlog.partitions.journal.file import JOURNAL, UNUSED
from quorumlog.partitions.journal.overlay import with_journal
from quorumlog.partitions.journal.replay import FILE_IS_GONE
from quorumlog.partitions.log.directory import LOGS_DIRECTORY
from quorumlog.raft.identity import IDENTITY_KEY, has_journal_flag

from ...data_directory import STORE_DIRECTORY


class ReadOnlyFiles:
    """An `Opener` that opens any path read-only, and creates no file.

    A segment inside a data directory also gets the records that are only in the journal there.
    """

    def __init__(self) -> None:
        self._read_journal = cache(_read)

    def open(self, path: str) -> DiskFile:
        directory = Path(os.path.abspath(path)).parent
        is_in_data_directory = directory.parent.name == LOGS_DIRECTORY
        # The journal comes first: a running node writes a batch to its segment before the journal releases it.
        contents = self._read_journal(directory.parent.parent / JOURNAL) if is_in_data_directory else JournalContents()
        file = RealFile(path, path, on_failed_sync=lambda: None, flags=os.O_RDONLY)
        return with_journal(file, f"{LOGS_DIRECTORY}/{directory.name}/{Path(path).name}", contents)


def find_incomplete(paths: Iterable[str]) -> dict[str, str]:
    """Return the segment files and log directories among `paths` that may lack records of the node's journal.

    The value for each path is a message with the cause and the remedy. A running node does not count: it writes them soon.
    """
    read = cache(_read)
    is_in_use = cache(_is_in_use)
    doubt_of = cache(lambda root: _doubt(root, read(root / JOURNAL)))
    messages = {}
    for given_path in paths:
        path = Path(os.path.abspath(given_path))
        directory = path if os.path.isdir(path) else path.parent
        if directory.parent.name != LOGS_DIRECTORY:
            continue
        root = directory.parent.parent
        if is_in_use(root):
            continue
        contents = read(root / JOURNAL)
        writes = contents.writes.get(f"{LOGS_DIRECTORY}/{directory.name}", ())
        problems = [] if (doubt := doubt_of(root)) is None else [f"{doubt}."]
        if any(_lacks(root / write.path, write) for write in writes if path in (directory, root / write.path)):
            problems.append(
                f"{root / JOURNAL} has records that {given_path} lacks. To write them to the segments, start the node. "
                f"If it must not start, run `quorumlog rebuild --data-dir {shlex.quote(str(root))}`."
            )
        if problems:
            messages[given_path] = " ".join(problems)
    return messages


def journal_doubt(directory: Path) -> str | None:
    """Return why the journal of a stopped node may have lost the last records of this log directory, or None."""
    logs = Path(os.path.abspath(directory)).parent
    if logs.name != LOGS_DIRECTORY or _is_in_use(logs.parent):
        return None
    return _doubt(logs.parent, _read(logs.parent / JOURNAL))


def _doubt(root: Path, contents: JournalContents) -> str | None:
    damage = contents.damage
    if not (root / JOURNAL).exists() and not (root / UNUSED).exists() and _needs_journal(root):
        damage = FILE_IS_GONE
    return None if damage is None else f"{root / JOURNAL} may have had later records, but {damage}"


def _needs_journal(root: Path) -> bool:
    """Return whether the store of a data directory says that records depend on the journal. False if it cannot be read."""
    try:
        return (root / STORE_DIRECTORY).is_dir() and has_journal_flag(peek(str(root / STORE_DIRECTORY), IDENTITY_KEY))
    except StorageError:
        return False


def _is_in_use(root: Path) -> bool:
    """Return whether a process holds the lock of a data directory."""
    try:
        with (root / LOCK_NAME).open("rb") as lock:
            return not try_lock(lock.fileno())
    except OSError:
        return False


def _read(journal: Path) -> JournalContents:
    """Read a journal file. The result is empty if the file is missing."""
    try:
        return decode_ring(journal.read_bytes())
    except FileNotFoundError:
        return JournalContents()
    except OSError as error:
        return JournalContents(damage=f"it cannot be read: {error.strerror}")


def _lacks(segment: Path, write: Write) -> bool:
    """Return whether a segment file lacks the bytes of a write that the journal has."""
    try:
        with segment.open("rb") as file:
            return os.pread(file.fileno(), len(write.data), write.position) != write.data
    except OSError:
        return False  # retention has deleted it, or the command reports the error when it reads the file
