"""After a crash, gives the segments the bytes that only the journal has, and removes it. The recovery of each log follows.

A damaged block does not say which logs it was for, so the end of every log is then in doubt (`log/recovery.py`).
"""

from collections.abc import Iterable
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from itertools import chain

from quorumlog.host.ports import Disk, DiskFile, InPlaceFile, KVStore, StorageError, WriteBatch
from quorumlog.raft.identity import needs_journal

from ..keys import Keys, put_torn_tail
from ..log.directory import LOGS_DIRECTORY, parse_directory_name
from ..log.failed_sync import renew_file
from .blocks import BLOCK_BYTES, Contents, Write, decode_ring
from .file import JOURNAL, UNUSED, remove_journal

OPEN_AT_ONCE_MAX = 200


@dataclass(slots=True)
class Replayed:
    damage: str | None  # of the journal
    restored_bytes: int = 0  # that the segments lacked
    torn_tails: dict[str, str] = field(default_factory=dict)  # the reason, by directory


def replay_journal(disk: Disk, store: KVStore) -> Replayed:
    """Before anything else uses the segments. Raises StorageError, and can then be repeated."""
    contents = read_journal(disk, store)
    by_path, replayed = _by_path(disk, chain.from_iterable(contents.writes.values())), Replayed(contents.damage)
    paths = list(by_path)
    for first in range(0, len(paths), OPEN_AT_ONCE_MAX):
        with ExitStack() as opened:
            files = [opened.enter_context(closing(disk.open_in_place(path))) for path in paths[first : first + OPEN_AT_ONCE_MAX]]
            for file in files:
                _restore(file, by_path[file.path], replayed)
            disk.sync_all(files, [])  # also those that lacked nothing: their bytes may be only in the page cache
    if disk.has_failed_sync():
        for path in paths:
            renew_file(disk, path)
    if contents.damage is not None:
        reason = f"the journal may have had later records, but {contents.damage}"
        replayed.torn_tails = {f"{LOGS_DIRECTORY}/{name}": reason for name in disk.list(LOGS_DIRECTORY)}
    if replayed.torn_tails:
        _save_torn_tails(store, replayed.torn_tails)
    remove_journal(disk, store, is_damaged=bool(replayed.torn_tails))
    return replayed


def read_journal(disk: Disk, store: KVStore) -> Contents:
    if not disk.exists(JOURNAL):
        return Contents(damage="its file is gone" if needs_journal(store) and not disk.exists(UNUSED) else None)
    with suppress(StorageError):
        return decode_ring(disk.read_file(JOURNAL))
    with closing(disk.open(JOURNAL)) as file:
        return decode_ring(b"".join(_readable_block(file, at) for at in range(0, file.size(), BLOCK_BYTES)))


def lacks_any(disk: Disk, writes: Iterable[Write]) -> bool:
    """Whether a replay of these writes would change a file."""
    for path, of_file in _by_path(disk, writes).items():
        with closing(disk.open(path)) as file:
            if any(_bytes_at(file, write) != write.data for write in of_file):
                return True
    return False


def _by_path(disk: Disk, writes: Iterable[Write]) -> dict[str, list[Write]]:
    """Without the files that were deleted since."""
    by_path: dict[str, list[Write]] = {}
    for write in writes:
        by_path.setdefault(write.path, []).append(write)
    return {path: of_file for path, of_file in by_path.items() if disk.exists(path)}


def _restore(file: InPlaceFile, writes: Iterable[Write], replayed: Replayed) -> None:
    """A damaged journal may have lost a revocation, so it only extends a file, or fills its holes."""
    for write in writes:
        present = _bytes_at(file, write)
        if present == write.data:
            continue
        if write.position > file.size() or (replayed.damage is not None and _contradicts(present or b"", write.data)):
            replayed.torn_tails[file.path.rpartition("/")[0]] = f"{file.path} does not match the journal at byte {write.position}"
            return
        try:
            file.write_at(write.position, write.data)
        except StorageError as error:
            if present is not None:
                raise
            replayed.torn_tails[file.path.rpartition("/")[0]] = str(error)  # a bad sector concerns only this log
            return
        replayed.restored_bytes += len(write.data)


def _bytes_at(file: DiskFile, write: Write) -> bytes | None:
    try:
        return file.read(write.position, len(write.data))
    except StorageError:
        return None


def _contradicts(present: bytes, wanted: bytes) -> bool:
    return any(one not in (0, other) for one, other in zip(present, wanted, strict=False))


def _readable_block(file: DiskFile, position: int) -> bytes:
    try:
        return file.read(position, BLOCK_BYTES)
    except StorageError:
        return bytes(BLOCK_BYTES)


def _save_torn_tails(store: KVStore, torn_tails: dict[str, str]) -> None:
    batch = WriteBatch()
    for directory, reason in torn_tails.items():
        if (owner := parse_directory_name(directory.rpartition("/")[2])) is not None:
            put_torn_tail(batch, Keys(owner[1], owner[0].partition), reason)
    store.write(batch)
    store.sync()
