"""Tests that a process restarted after a failed fsync reports only truly durable records as flushed."""

import errno

import pytest

from quorumlog.host.ports import StorageError
from quorumlog.partitions.log import failed_sync
from quorumlog.partitions.log.failed_sync import copy_unsynced
from quorumlog.partitions.log.rebuild import rebuild
from quorumlog.partitions.partition import Partition
from tests.partitions.stage import Host, send, stored


def die_of_a_failed_sync(host: Host, partition: Partition) -> None:
    """Fail the fsync of every dirty file of the partition, and then kill the process."""
    flush = partition.flushes.begin()
    assert flush is not None
    for file in flush.files:
        host.disk.fail_next("sync", path=file.path)
        with pytest.raises(StorageError):
            file.sync()
    host.crash(power=False)


def cut_power(host: Host) -> Partition:
    """Sync the store so that its newest checkpoint survives, cut the power, and return the reopened partition."""
    host.store.sync()
    host.crash(power=True)
    return host.open()


@pytest.mark.parametrize("seed", range(8))
def test_what_a_failed_sync_left_in_memory_is_saved_before_it_counts_as_flushed(seed: int) -> None:
    """Records that a failed fsync left in the page cache are rewritten at startup, and survive a power cut.

    Otherwise the fsync during recovery would succeed without saving them.
    """
    host = Host(seed)
    partition = host.leader()
    send(partition, [b"a"])
    host.flush(partition, sync_store=True)
    send(partition, [b"b"])
    die_of_a_failed_sync(host, partition)
    copy_unsynced(host.disk, host.store)
    partition = host.open()
    before = stored(partition)
    assert partition.flushed_offset == 2
    partition = cut_power(host)
    assert partition.damage is None
    assert stored(partition) == before


@pytest.mark.parametrize("seed", range(8))
def test_without_copy_unsynced_unsaved_records_count_as_flushed(seed: int) -> None:
    """Without `copy_unsynced`, recovery reports unsaved records as flushed, because the fake disk mimics the kernel."""
    host = Host(seed)
    partition = host.leader()
    send(partition, [b"a"] * 5)
    die_of_a_failed_sync(host, partition)
    assert host.open().flushed_offset == 5
    assert all(host.disk.unsynced_bytes(path) for path in host.disk.files(host.directory))


def test_all_segments_behind_the_checkpoint_are_copied() -> None:
    """If the log rolled several times before a failed fsync, every segment after the checkpoint is saved."""
    host = Host(3)
    partition = host.leader()
    send(partition, [b"first" * 50] * 4)
    host.flush(partition)
    for i in range(40):
        send(partition, [b"v%d" % i * 20])
    names = host.segment_names()
    assert len(names) > 4
    die_of_a_failed_sync(host, partition)
    renewed = copy_unsynced(host.disk, host.store)
    assert renewed == [f"{host.directory}/{name}" for name in names if f"{host.directory}/{name}" in renewed]
    partition = host.open()
    before = stored(partition)
    assert partition.flushed_offset == 44
    assert all(host.disk.unsynced_bytes(path) == 0 for path in host.disk.files(host.directory))
    assert stored(cut_power(host)) == before
    assert host.segment_names() == names


def test_segments_covered_by_a_checkpoint_are_not_copied() -> None:
    """After a failed fsync, segments that a checkpoint covers are not copied, so idle partitions cost nothing."""
    host = Host()
    partition = host.leader()
    for i in range(60):
        send(partition, [b"v%d" % i])
    assert len(host.segment_names()) > 2
    host.flush(partition)
    other = host.disk.open("other")
    host.disk.fail_next("sync")
    with pytest.raises(StorageError):
        other.sync()
    host.crash(power=False)
    assert copy_unsynced(host.disk, host.store) == []
    assert not host.disk.has_failed_sync()


def test_without_a_failed_sync_nothing_is_copied() -> None:
    """After a plain kill, no segment is copied, because the kernel still writes the dirty pages."""
    host = Host()
    partition = host.leader()
    send(partition, [b"a"])
    host.crash(power=False)
    assert copy_unsynced(host.disk, host.store) == []


@pytest.mark.parametrize("operation", ["append", "sync", "read"])
def test_a_failed_copy_is_retried_at_the_next_start(operation: str) -> None:
    """If copying an unsynced segment fails, the old file remains and the next start retries the copy."""
    host = Host(5)
    partition = host.leader()
    send(partition, [b"a"])
    send(partition, [b"b"])
    before = stored(partition)
    die_of_a_failed_sync(host, partition)
    host.disk.fail_next(operation, path=host.directory)
    with pytest.raises(StorageError):
        copy_unsynced(host.disk, host.store)
    host.crash(power=False)
    assert host.disk.has_failed_sync()
    assert len(copy_unsynced(host.disk, host.store)) == 1
    assert stored(host.open()) == before
    assert stored(cut_power(host)) == before


def test_a_rebuild_saves_what_a_failed_sync_left_in_memory() -> None:
    """A rebuild saves the records that a failed fsync left in the page cache, because it ends with a checkpoint."""
    host = Host(5)
    partition = host.leader()
    send(partition, [b"a"])
    before = stored(partition)
    die_of_a_failed_sync(host, partition)
    rebuild(host.disk, host.store, wall_ms=1000)
    assert stored(cut_power(host)) == before


def after_a_failed_sync(seed: int = 1) -> tuple[Host, bytes, bytes]:
    """Create a file whose fsync failed, and return the host, the durable bytes and the bytes that are only cached."""
    host = Host(seed)
    durable, lost = b"d" * 2 * failed_sync.PAGE_BYTES, b"lost" * 5000 + bytes(5000)
    host.disk.write_atomic("file", durable)
    file = host.disk.open("file")
    file.append([lost])
    host.disk.fail_next("sync")
    with pytest.raises(StorageError):
        file.sync()
    host.crash(power=False)
    return host, durable, lost


def leave_no_space(monkeypatch: pytest.MonkeyPatch) -> None:
    """Simulate a full disk, on which appends fail with ENOSPC but overwrites succeed."""

    def refuse(*_):
        raise StorageError("ENOSPC")

    monkeypatch.setattr("tests.fakes.disk.SimFile.append", refuse)


def test_only_the_lost_pages_are_written_and_no_space_is_needed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failed_sync, "WINDOW_BYTES", 3 * failed_sync.PAGE_BYTES)
    host, durable, lost = after_a_failed_sync()
    written, appended = [], host.disk.appended_bytes
    host.disk.on_write_at = lambda _path, _content, data: written.append(data)
    leave_no_space(monkeypatch)
    failed_sync.save_cached(host.disk, "file", 0)
    assert host.disk.appended_bytes == appended
    assert not any(b"d" in page for page in written)
    assert host.disk.unsynced_bytes("file") == 0
    host.crash(power=True)
    assert host.disk.read_file("file") == durable + lost


@pytest.mark.parametrize("power", [False, True])
@pytest.mark.parametrize("step", range(15))
def test_an_interrupted_rewrite_harms_no_durable_byte(step: int, power: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    host, durable, _ = after_a_failed_sync(step)
    leave_no_space(monkeypatch)
    writes = iter(range(step))
    host.disk.on_write_at = lambda *_: next(writes, None) is None and host.disk.crash(power=power)
    with pytest.raises(StorageError, match="died"):
        failed_sync.save_cached(host.disk, "file", 0)
    assert (host.disk.list(""), host.disk.read_file("file")[: len(durable)]) == (["file"], durable)


def test_a_disk_without_uncached_reads_gets_a_copy_and_a_failed_copy_is_deleted() -> None:
    host, durable, lost = after_a_failed_sync()
    host.disk.has_uncached_reads = False
    host.disk.write_atomic("file~", b"left by version 0.4")
    host.disk.fail_next("append", errno.ENOSPC)
    with pytest.raises(StorageError, match=r"cannot copy file .*ENOSPC.*free as much space"):
        failed_sync.save_cached(host.disk, "file", 0)
    assert host.disk.list("") == ["file"]
    failed_sync.save_cached(host.disk, "file", 0)
    host.crash(power=True)
    assert host.disk.read_file("file") == durable + lost


def test_no_page_is_evicted_while_there_is_space_for_a_copy(monkeypatch: pytest.MonkeyPatch) -> None:
    """With enough space, `save_cached` does not evict unsaved pages, because a kill would then lose them."""
    monkeypatch.setattr("tests.fakes.disk.SimFile.forget_cached", lambda *_: pytest.fail("it has evicted unsaved pages"))
    host, durable, lost = after_a_failed_sync()
    failed_sync.save_cached(host.disk, "file", 0)
    assert host.disk.unsynced_bytes("file") == 0
    assert host.disk.read_file("file") == durable + lost


def test_recovery_deletes_the_copy_of_a_killed_process() -> None:
    host = Host()
    partition = host.leader()
    send(partition, [b"a"])
    host.flush(partition, sync_store=True)
    files = host.disk.files(host.directory)
    host.disk.write_atomic(files[0] + failed_sync._COPY_SUFFIX, b"half")
    cut_power(host)
    assert host.disk.files(host.directory) == files
