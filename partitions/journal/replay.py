"""After a crash, gives the segments the bytes that only the journal has, and removes it. The recovery of each log follows.

A damaged block does not say which logs it was for, so the end of every log is then in doubt (`log/recovery.py`).
"""

from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from itertools import chain

from quorumlog.host.ports import Disk, DiskFile, KVStore, StorageError, WriteBatch
from quorumlog.raft.identity import needs_journal

from ..keys import Keys, put_doubt
from ..log.directory import LOGS_DIRECTORY, parse_directory_name
from ..log.failed_sync import renew_file
from .blocks import BLOCK_BYTES, Contents, Write, decode_ring
from .file import JOURNAL, UNUSED, remove_journal

OPEN_AT_ONCE_MAX = 200


@dataclass(frozen=True, slots=True)
class Replayed:
    restored_bytes: int  # that the segments lacked
    damage: str | None


def replay_journal(disk: Disk, store: KVStore) -> Replayed:
    """Before anything else uses the segments. Raises StorageError, and can then be repeated."""
    contents = read_journal(disk, store)
    by_path, restored_bytes = _by_path(disk, chain.from_iterable(contents.writes.values())), 0
    paths = list(by_path)
    for first in range(0, len(paths), OPEN_AT_ONCE_MAX):
        restored_bytes += _restore(disk, {path: by_path[path] for path in paths[first : first + OPEN_AT_ONCE_MAX]})
    if disk.has_failed_sync():
        for path in paths:
            renew_file(disk, path)
    if contents.damage is not None:
        _doubt_all(disk, store, f"the journal may have had later records, but {contents.damage}")
    remove_journal(disk, store, is_damaged=contents.damage is not None)
    return Replayed(restored_bytes, contents.damage)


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
            if any(_lacking(file, of_file)):
                return True
    return False


def _by_path(disk: Disk, writes: Iterable[Write]) -> dict[str, list[Write]]:
    """Without the files that were deleted since."""
    by_path: dict[str, list[Write]] = {}
    for write in writes:
        by_path.setdefault(write.path, []).append(write)
    return {path: of_file for path, of_file in by_path.items() if disk.exists(path)}


def _lacking(file: DiskFile, writes: Iterable[Write]) -> Iterator[Write]:
    """Those that the file does not have, unless it also lacks bytes before them."""
    return (write for write in writes if write.position <= file.size() and not _has(file, write))


def _has(file: DiskFile, write: Write) -> bool:
    try:
        return file.read(write.position, len(write.data)) == write.data
    except StorageError:
        return False


def _restore(disk: Disk, by_path: dict[str, list[Write]]) -> int:
    """Sync also the files that lack nothing: after the death of a process, their bytes are only in the page cache."""
    restored_bytes = 0
    with ExitStack() as opened:
        files = [opened.enter_context(closing(disk.open_in_place(path))) for path in by_path]
        for file in files:
            for write in _lacking(file, by_path[file.path]):
                file.write_at(write.position, write.data)
                restored_bytes += len(write.data)
        disk.sync_all(files, [])
    return restored_bytes


def _readable_block(file: DiskFile, position: int) -> bytes:
    try:
        return file.read(position, BLOCK_BYTES)
    except StorageError:
        return bytes(BLOCK_BYTES)


def _doubt_all(disk: Disk, store: KVStore, reason: str) -> None:
    batch = WriteBatch()
    for tp, topic_id in filter(None, map(parse_directory_name, disk.list(LOGS_DIRECTORY))):
        put_doubt(batch, Keys(topic_id, tp.partition), reason)
    store.write(batch)
    store.sync()
