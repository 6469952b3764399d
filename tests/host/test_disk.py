"""Tests of `RealDisk`: appends, syncs, I/O errors, the directory lock and the page cache."""

import errno
import os
import random
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any, cast
from unittest.mock import Mock

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from quorumlog.host import page_cache
from quorumlog.host.disk import RealDisk, RealFile
from quorumlog.host.files import LOCK_NAME
from quorumlog.host.ports import StorageError, WriteBatch
from quorumlog.local.memory.storage import Medium, MemoryDisk
from quorumlog.node.data_directory import open_storage
from tests.fakes.disk import SimDisk
from tests.host.storage_operations import STEPS, perform


@pytest.fixture
def disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[RealDisk]:
    monkeypatch.setattr("quorumlog.host.disk.dirty_bytes", lambda: 0)
    disk = RealDisk(tmp_path)
    yield disk
    disk.close()


def test_appends_are_read_back_anywhere(disk: RealDisk) -> None:
    """Appended bytes, bytearrays and memoryviews are read back in order, and a read stops at the end of the file."""
    file = disk.open("a")
    file.append([b"12", bytearray(b"34"), b"", memoryview(b"x56y")[1:3]])
    assert (file.size(), file.read(0, 100), file.read(2, 3), file.read(6, 5)) == (6, b"123456", b"345", b"")
    file.sync()
    file.close()
    again = disk.open("a")
    again.append([b"7"])
    assert again.read(5, 5) == b"67"
    again.close()


def test_more_buffers_than_one_system_call_takes(disk: RealDisk) -> None:
    """An append of more buffers than IOV_MAX writes all of them."""
    buffers = [b"%05d" % number for number in range(2500)]
    file = disk.open("a")
    file.append(buffers)
    file.close()
    assert disk.read_file("a") == b"".join(buffers)


def test_partial_writes_go_on_where_they_stopped(disk: RealDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    """An append writes all its data even if each `writev` call accepts only three bytes."""
    writev = os.writev

    def three_bytes(fd: int, buffers: list[Any]) -> int:
        return writev(fd, [b"".join(buffers)[:3]])

    monkeypatch.setattr(os, "writev", three_bytes)
    file = disk.open("a")
    file.append([b"1", b"2345", b"67", b"8"])
    assert (file.size(), file.read(0, 100)) == (8, b"12345678")
    file.close()


@pytest.mark.parametrize("call", ["writev", "fdatasync", "pread", "ftruncate"])
def test_errors_name_the_file_and_the_reason(disk: RealDisk, monkeypatch: pytest.MonkeyPatch, call: str) -> None:
    """An OS error in a write, sync, read or truncation becomes a StorageError with the file's name and the errno."""
    file = disk.open("orders-0")
    file.append([b"12345"])

    def full(*_arguments: object) -> int:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, call, full)
    with pytest.raises(StorageError, match=r"orders-0: ENOSPC \(No space left on device\)"):
        match call:
            case "writev":
                file.append([b"1"])
            case "fdatasync":
                file.sync()
            case "pread":
                file.read(0, 1)
            case _:
                file.truncate(1)
    file.close()


def test_a_failed_sync_is_remembered_by_the_next_process(disk: RealDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    """A failed sync stays recorded across reopenings of the data directory, until `forget_failed_sync` is called."""

    def broken(_fd: int) -> None:
        raise OSError(errno.EIO, "broken")

    file = disk.open("a")
    file.sync()
    assert not disk.has_failed_sync()
    with monkeypatch.context() as patch, pytest.raises(StorageError, match="EIO"):
        patch.setattr(os, "fdatasync", broken)
        file.sync()
    file.close()
    assert disk.has_failed_sync()
    for _ in range(2):
        disk.close()
        disk = RealDisk(disk.root)
        assert disk.has_failed_sync()
    with pytest.raises(StorageError, match=f"pid {os.getpid()}\\)"):
        RealDisk(disk.root)
    disk.forget_failed_sync()
    assert not disk.has_failed_sync()
    disk.close()
    disk = RealDisk(disk.root)
    assert not disk.has_failed_sync()
    disk.close()


def test_the_errors_that_the_failed_process_has_not_seen_do_not_fail_the_next(
    disk: RealDisk, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a failed sync and a restart, leftover sync errors from the old process are ignored, but new ones are raised.

    Linux reports an error once for each file, and once for the file system.
    """
    unreported = {"a", LOCK_NAME, "file system"}

    def report(name: str) -> None:
        if name in unreported:
            unreported.remove(name)
            raise OSError(errno.EIO, "broken")

    disk.write_atomic("a", b"1")
    disk._note_failed_sync()
    disk.close()
    names = {os.stat(f"{disk.root}/{name}").st_ino: name for name in ("a", LOCK_NAME)}
    monkeypatch.setattr("quorumlog.host.disk.sync_data", lambda fd: report(names[os.fstat(fd).st_ino]))
    monkeypatch.setattr("quorumlog.host.file_system._can_sync", lambda _fd: True)
    monkeypatch.setattr("quorumlog.host.file_system.FileSystem.sync", lambda _self: report("file system"))
    with closing(RealDisk(disk.root)) as restarted, closing(restarted.open_in_place("a")) as file:
        restarted.check_syncs()
        restarted.sync_all([file] * 3, [])
        file.sync()
        restarted.forget_failed_sync()
        unreported.add("a")
        with closing(restarted.open_in_place("a")) as again, pytest.raises(StorageError, match="EIO"):
            again.sync()


@pytest.mark.parametrize("has_direct_reads", [False, True])
def test_a_failed_sync_of_the_store_is_noted_if_that_costs_no_copy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_direct_reads: bool
) -> None:
    def broken(_path: str) -> None:
        raise OSError(errno.EIO, "broken")

    monkeypatch.setattr(page_cache, "has_direct_reads", lambda _path: has_direct_reads)
    batch = WriteBatch()
    batch.put(b"key", b"value")
    with pytest.raises(StorageError), open_storage(str(tmp_path)) as (disk, store):
        monkeypatch.setattr("quorumlog.host.store.flush_drive", broken)
        store.write(batch)
        store.sync()
    assert disk.has_failed_sync() == has_direct_reads


def test_a_block_that_cannot_be_read_directly_is_zeros(disk: RealDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    preadv = os.preadv

    def fail_after_the_first_block(fd: int, buffers: list[Any], offset: int) -> int:
        if offset + len(buffers[0]) > 4096:
            raise OSError(errno.EIO, "broken")
        return preadv(fd, buffers, offset)

    disk.write_atomic("a", b"1" * 4096 + b"234")
    monkeypatch.delattr(os, "O_DIRECT", raising=False)
    monkeypatch.setattr(os, "preadv", fail_after_the_first_block)
    assert page_cache.read_direct(f"{disk.root}/a", 0, 16384) == b"1" * 4096 + bytes(3)


def test_an_uncached_read_ends_with_the_file(disk: RealDisk) -> None:
    disk.write_atomic("a", b"1" * 4096 + b"234")
    assert disk.read_uncached("a", 4096, 8192) in (b"234", None)
    assert disk.read_uncached("a", 8192, 4096) in (b"", None)


def test_a_failed_sync_is_noted_without_new_room_on_the_disk(disk: RealDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    """Recording a failed sync needs no new disk space, and the original error is raised even if the recording fails."""
    size = Path(disk.root, LOCK_NAME).stat().st_size

    def broken(*_arguments: object) -> int:
        raise OSError(errno.EROFS, "broken")

    monkeypatch.setattr(os, "fdatasync", broken)
    file = disk.open("a")
    with pytest.raises(StorageError, match="EROFS"):
        file.sync()
    assert Path(disk.root, LOCK_NAME).stat().st_size == size
    monkeypatch.setattr(os, "pwrite", broken)
    with pytest.raises(StorageError, match="cannot sync a: EROFS"):
        file.sync()
    file.close()


def test_a_really_full_disk(disk: RealDisk) -> None:
    """An append to a symlink to /dev/full raises a StorageError that names ENOSPC."""
    os.symlink("/dev/full", os.path.join(disk.root, "full"))
    with pytest.raises(StorageError, match="ENOSPC"):
        disk.open("full").append([b"1"])


@pytest.mark.parametrize("path", ["/etc/passwd", "../outside", "a/../../b", "a\0b"])
def test_no_path_leaves_the_root(disk: RealDisk, path: str) -> None:
    """Disk operations reject absolute paths, paths that escape the data directory, and paths with a null byte."""
    for operation in (disk.open, disk.exists, disk.list, disk.make_directory, disk.delete, disk.read_file):
        with pytest.raises(ValueError, match="not inside"):
            operation(path)


def test_the_root_cannot_be_deleted(disk: RealDisk) -> None:
    """Deleting the empty path raises ValueError instead of removing the entire data directory."""
    with pytest.raises(ValueError, match="must not be deleted"):
        disk.delete("")


def test_the_temporary_file_of_an_interrupted_atomic_write_is_not_listed(disk: RealDisk) -> None:
    """The temporary file of an interrupted atomic write is hidden from listings, and removed by the next write."""
    disk.write_atomic("a", b"old")
    Path(disk.root, "a~").write_bytes(b"ne")
    assert disk.list("") == ["a", LOCK_NAME]
    disk.write_atomic("a", b"new")
    assert disk.read_file("a") == b"new"
    assert sorted(os.listdir(disk.root)) == ["a", LOCK_NAME]


def test_a_failed_atomic_write_leaves_the_old_content(disk: RealDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    """An atomic write whose fsync fails raises StorageError, and leaves the file's old content in place."""
    disk.write_atomic("a", b"old")

    def broken(_fd: int) -> None:
        raise OSError(errno.EIO, "broken")

    monkeypatch.setattr(os, "fsync", broken)
    with pytest.raises(StorageError, match="EIO"):
        disk.write_atomic("a", b"new")
    assert disk.read_file("a") == b"old"


def test_opening_a_locked_directory_fails_with_the_owners_pid(disk: RealDisk) -> None:
    """Opening a data directory that is in use fails with the owner's process id, and succeeds after the owner closes it."""
    with pytest.raises(StorageError, match=f"in use by another process \\(pid {os.getpid()}\\)"):
        RealDisk(disk.root)
    disk.close()
    RealDisk(disk.root).close()


def test_the_death_of_the_process_gives_up_the_directory(tmp_path: Path) -> None:
    """The data directory's lock is released when its process is killed with SIGKILL."""
    code = (
        "import sys; from quorumlog.host.disk import RealDisk; disk = RealDisk(sys.argv[1]); print('locked', flush=True); input()"
    )
    command = [sys.executable, "-c", code, str(tmp_path)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"locked\n"
        with pytest.raises(StorageError, match=f"pid {process.pid}"):
            RealDisk(tmp_path)
        process.kill()
        process.wait()
    RealDisk(tmp_path).close()


def test_a_missing_root_is_created_only_on_demand(tmp_path: Path) -> None:
    """A missing data directory is an error unless `create=True`, so that a typo does not start an empty node."""
    with pytest.raises(StorageError, match="does not exist"):
        RealDisk(tmp_path / "a" / "b")
    RealDisk(tmp_path / "a" / "b", create=True).close()
    assert (tmp_path / "a" / "b").is_dir()


@settings(max_examples=40, suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow], deadline=None)
@given(st.lists(STEPS, max_size=12))
def test_the_simulated_disk_behaves_like_the_real_one(
    tmp_path_factory: pytest.TempPathFactory, steps: list[tuple[str, str, Any]]
) -> None:
    """`RealDisk` and `SimDisk` give the same results for any sequence of operations without crashes."""
    real, sim = RealDisk(tmp_path_factory.mktemp("twin")), SimDisk(random.Random(0))
    sim.write_atomic(LOCK_NAME, b"")
    try:
        for step in steps:
            assert perform(real, step) == perform(sim, step), step
    finally:
        real.close()


def test_a_child_does_not_inherit_the_lock(disk: RealDisk) -> None:
    """A child process does not inherit the data directory's lock, so it cannot keep the lock after the node exits."""
    with subprocess.Popen(["sleep", "10"], close_fds=False) as child:
        disk.close()
        RealDisk(disk.root).close()
        child.kill()


@pytest.mark.parametrize(("dirty", "expected"), [(0, ["all"] * 3), (1 << 30, ["one"] * 20 + ["one"] * 3 + ["all"])])
def test_with_many_dirty_pages_only_a_large_sync_covers_the_entire_file_system(
    disk: RealDisk, monkeypatch, dirty, expected
) -> None:
    synced = []
    disk._file_system.can_sync = True
    monkeypatch.setattr(disk._file_system, "sync", lambda: synced.append("all"))
    monkeypatch.setattr(os, "fdatasync", lambda _: synced.append("one"))
    monkeypatch.setattr("quorumlog.host.disk.dirty_bytes", lambda: dirty)
    files = [disk.open(str(number)) for number in range(20)]
    disk.write_back(files, 0.0)
    disk.sync_all(files[:3], [])
    disk.sync_all(files, [])
    assert synced == expected
    for file in files:
        file.close()


def test_a_write_back_has_small_pieces_and_a_new_segment_does_not_begin_one(disk: RealDisk, monkeypatch) -> None:
    saved = []
    disk._file_system.can_sync = True
    monkeypatch.setattr(disk._file_system, "sync", lambda: saved.append("all"))
    monkeypatch.setattr("quorumlog.host.disk.begin_writing", lambda _fd, start, _size: saved.append(start >> 10))
    file = disk.open("segment")
    for _ in range(2):
        file.append([bytes(200 << 10)])
        disk.write_back([file], 0.0)
    disk.sync_all([file], [".", "."])
    assert saved == [0, 128, 200, 328]
    file.close()


def test_many_are_synced_together(disk: RealDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    """`sync_all` uses one file system sync for many files, and separate syncs for few files or other devices.

    It also syncs each file separately if the file system cannot be synced in one call.
    """
    synced: list[str] = []
    whole = disk._file_system
    monkeypatch.setattr(whole, "sync", lambda: synced.append("all"))
    monkeypatch.setattr(os, "fdatasync", lambda fd: synced.append(os.path.basename(os.readlink(f"/proc/self/fd/{fd}"))))
    files = [disk.open(name) for name in "abc"]
    whole.can_sync = True
    disk.sync_all(files[:2], [])
    disk.sync_all(files, [""])
    assert synced == ["a", "b", "all"]
    synced.clear()
    cast(RealFile, files[1]).device += 1
    disk.sync_all(files, [""])
    assert synced == ["all", "b"]
    synced.clear()
    whole.can_sync = False
    disk.sync_all(files, [""])
    assert synced == ["a", "b", "c"]
    for file in files:
        file.close()


@pytest.mark.parametrize(
    ("has_syncfs", "expected"), [(True, ["suspended", "all", "file"]), (False, ["file", "suspended", "file", "file"])]
)
def test_writes_through_a_closed_descriptor_are_synced_by_a_call_that_reports_their_errors(
    disk: RealDisk, monkeypatch: pytest.MonkeyPatch, has_syncfs: bool, expected: list[str]
) -> None:
    events: list[str] = []
    monkeypatch.setattr(disk._file_system, "can_sync", has_syncfs)
    monkeypatch.setattr(disk._file_system, "sync", lambda: events.append("all"))
    monkeypatch.setattr("quorumlog.host.disk.sync_data", lambda _fd: events.append("file"))
    with closing(disk.open("a")) as file:
        file.append([b"12"])
        descriptor_count = len(os.listdir("/dev/fd"))
        assert file.suspend()
        events.append("suspended")
        assert (len(os.listdir("/dev/fd")), file.size(), file.size_at_path()) == (descriptor_count - 1, 2, 2)
        file.resume()
        file.append([b"3"])
        disk.sync_all([file], [])
        file.sync()
        assert (events, file.read(0, 9)) == (expected, b"123")


def test_one_sync_of_the_file_system_covers_all_files_that_were_suspended_before_it(disk, monkeypatch):
    sync = Mock()
    monkeypatch.setattr(disk._file_system, "can_sync", True)
    monkeypatch.setattr(disk._file_system, "sync", sync)
    *early, late = files = [disk.open(name) for name in "abc"]
    for file in files:
        file.append([b"1"])
    assert all(file.suspend() for file in early)
    sync.side_effect = lambda: (late.append([b"2"]), late.suspend())
    for file in early:
        file.sync()
    assert sync.call_count == 1
    sync.side_effect = None
    late.sync()
    assert sync.call_count == 2


def test_a_sync_that_fails_before_a_suspension_fails_the_next_one_too(disk: RealDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk._file_system, "can_sync", False)
    monkeypatch.setattr("quorumlog.host.disk.sync_data", Mock(side_effect=[OSError(errno.EIO, "broken"), None]))
    with closing(disk.open("a")) as file:
        file.append([b"1"])
        assert not file.suspend()
        with pytest.raises(StorageError, match="EIO"):
            file.sync()
    assert disk.has_failed_sync()


def test_a_file_is_not_suspended_during_its_sync_or_after_its_removal(disk: RealDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    with closing(disk.open("a")) as file:
        suspended: list[bool] = []
        monkeypatch.setattr("quorumlog.host.disk.sync_data", lambda _fd: suspended.append(file.suspend()))
        file.append([b"1"])
        file.sync()
        disk.delete("a")
        assert (suspended, file.suspend(), file.read(0, 1)) == ([False], False, b"1")


def test_a_suspended_file_that_is_deleted_can_still_be_synced_and_does_not_return(disk: RealDisk) -> None:
    with closing(disk.open("a")) as file:
        file.append([b"1"])
        assert file.suspend()
        disk.delete("a")
        disk.write_back([file], 0.0)
        file.sync()
        file.forget_cached(1)
        assert (file.size_at_path(), disk.exists("a")) == (0, False)


def test_a_sync_of_all_that_fails_is_remembered(disk: RealDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    """A failed sync of the entire file system is recorded, just as a failed sync of one file is."""

    def broken() -> None:
        raise OSError(errno.EIO, "broken")

    files = [disk.open(name) for name in "abc"]
    monkeypatch.setattr(disk._file_system, "can_sync", True)
    monkeypatch.setattr(disk._file_system, "sync", broken)
    with pytest.raises(StorageError, match=r"cannot sync .*: EIO"):
        disk.sync_all(files, [])
    assert disk.has_failed_sync()
    for file in files:
        file.close()


def test_prefetched_bytes_are_cached_and_a_missing_file_is_not_created(disk: RealDisk) -> None:
    file = disk.open("a")
    file.append([bytes(3 << 20)])
    file.sync()
    file.forget_cached(file.size())
    disk.prefetch("a", 1 << 20, 2 << 20)
    assert file.is_cached(1 << 20, 2 << 20)
    file.close()
    disk.prefetch("deleted", 0, 10)
    assert not disk.exists("deleted")


def test_one_missing_page_in_the_middle_makes_a_range_cold(disk: RealDisk) -> None:
    file = disk.open("a")
    file.append([bytes(12 << 20)])
    file.sync()
    assert file.is_cached(1, (12 << 20) - 1)
    os.posix_fadvise(file._fd, 4 << 20, 4 << 20, os.POSIX_FADV_DONTNEED)
    if subprocess.check_output(["stat", "-f", "-c", "%T", disk.root], text=True).strip() == "tmpfs":
        pytest.skip("tmpfs keeps all pages in memory")
    assert [file.is_cached(start << 20, size << 20) for start, size in ((0, 4), (0, 12), (5, 1), (8, 4))] == [
        True,
        False,
        False,
        True,
    ]
    # Not so for a short range: with RWF_NOWAIT the kernel starts a read, which a fast disk completes within the call.
    assert not file.is_cached(5 << 20, 1 << 20), "the question must not start a read"
    file.close()


def test_a_file_system_with_a_cache_of_its_own_is_read_directly(tmp_path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(page_cache, "is_cached", lambda *_: False)
    disk = RealDisk(tmp_path)
    file = disk.open("a")
    file.append([b"a"])
    assert file.is_cached(0, 1)
    file.close()
    disk.close()


@pytest.mark.parametrize(("error", "is_cached"), [(errno.EAGAIN, False), (errno.EOPNOTSUPP, True)])
def test_a_short_range_is_cold_only_if_the_kernel_says_so(disk: RealDisk, monkeypatch, error, is_cached) -> None:
    def preadv(*_):
        raise OSError(error, os.strerror(error))

    file = disk.open("a")
    file.append([b"a"])
    monkeypatch.setattr(os, "preadv", preadv)
    monkeypatch.setattr(os, "RWF_NOWAIT", 8, raising=False)  # conda-forge's Python is built without it
    assert file.is_cached(0, 1) is is_cached
    file.close()


@pytest.mark.parametrize("kind", ["real", "simulated", "in memory"])
def test_a_write_in_place_replaces_and_extends(disk: RealDisk, kind: str) -> None:
    """`write_at` overwrites and extends a file, and `open_in_place` opens only existing files, also twice at once."""
    chosen = {"real": disk, "simulated": SimDisk(random.Random(0)), "in memory": MemoryDisk(Medium())}[kind]
    chosen.make_directory("d")
    for path in ("a", "d", "none/a"):
        with pytest.raises(StorageError):
            chosen.open_in_place(path)
    assert not chosen.exists("a")
    chosen.write_atomic("a", b"12345")
    with closing(chosen.open_in_place("a")) as file, closing(chosen.open_in_place("a")) as other:
        other.write_at(1, b"x")
        assert (other.size(), file.read(0, 9)) == (5, b"1x345")
        file.write_at(4, memoryview(b"yz"))
        file.write_at(6, bytearray(b"!"))
        file.sync()
        assert (file.size(), chosen.read_file("a")) == (7, b"1x34yz!")


def test_a_short_write_in_place_is_continued(disk: RealDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    disk.write_atomic("a", b"12")
    pwrite = os.pwrite
    monkeypatch.setattr(os, "pwrite", lambda fd, data, at: pwrite(fd, data[:2], at))
    with closing(disk.open_in_place("a")) as file:
        file.write_at(1, b"abcde")
        assert (file.size(), file.read(0, 9)) == (6, b"1abcde")


@pytest.mark.parametrize("file_count", [1, 3])
def test_two_threads_both_get_the_error_of_a_sync(disk: RealDisk, monkeypatch: pytest.MonkeyPatch, file_count: int) -> None:
    """When two threads sync the same files, both get the I/O error, although the kernel reports it only once."""
    errors, is_failing, second_is_over = [OSError(errno.EIO, "lost")], threading.Event(), threading.Event()

    def sync(*_: int) -> None:
        if errors:
            error = errors.pop()
            is_failing.set()
            second_is_over.wait(0.05)
            raise error

    monkeypatch.setattr("quorumlog.host.disk.sync_data", sync)
    monkeypatch.setattr(disk._file_system, "sync", sync)
    with closing(disk.open("a")) as file, ThreadPoolExecutor(1) as thread:
        first = thread.submit(disk.sync_all, [file] * file_count, [])
        assert is_failing.wait(30)
        with pytest.raises(StorageError, match="EIO"):
            disk.sync_all([file] * file_count, [])
        second_is_over.set()
        assert isinstance(first.exception(), StorageError)
    assert disk.has_failed_sync()


def test_size_at_path_detects_truncation_replacement_and_deletion(disk: RealDisk) -> None:
    for implementation in (disk, MemoryDisk(Medium()), SimDisk(random.Random(1))):
        with closing(implementation.open("a")) as file:
            file.append([b"123"])
            with closing(implementation.open("a")) as other:
                other.truncate(1)
            assert file.size_at_path() == 1
            implementation.write_atomic("a", b"1")
            assert file.size_at_path() is None
            implementation.delete("a")
            assert file.size_at_path() is None
