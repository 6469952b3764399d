"""Tests of what the fake disk `SimDisk` keeps and loses in crashes, power cuts and injected errors."""

import errno
import random
from collections.abc import Callable

import pytest

from quorumlog.host.ports import StorageError
from tests.fakes.disk import SECTOR_BYTES, SimDisk


def outcomes(prepare: Callable[[SimDisk], None], path: str, seeds: int = 60) -> set[bytes | None]:
    """Run `prepare` and a power cut with many seeds, and return all contents seen at `path` (None for no file)."""
    seen: set[bytes | None] = set()
    for seed in range(seeds):
        disk = SimDisk(random.Random(seed))
        prepare(disk)
        disk.crash()
        seen.add(disk.read_file(path) if disk.exists(path) else None)
    return seen


def test_synced_bytes_under_a_durable_name_survive() -> None:
    """A file whose data and directory were both synced survives a power cut with every seed."""

    def prepare(disk: SimDisk) -> None:
        file = disk.open("a")
        file.append([b"kept"])
        file.sync()
        disk.sync_directory("")

    assert outcomes(prepare, "a") == {b"kept"}


def test_an_unsynced_tail_vanishes_stays_or_is_cut() -> None:
    """A power cut may keep, shorten or drop a file's unsynced tail, but never changes the synced bytes."""

    def prepare(disk: SimDisk) -> None:
        disk.write_atomic("a", b"kept")
        disk.open("a").append([b"ab"])

    seen = outcomes(prepare, "a")
    assert {b"kept", b"kepta", b"keptab"} <= seen
    assert all(content is not None and content.startswith(b"kept") and len(content) <= 6 for content in seen)


def test_an_unsynced_tail_tears_by_sectors() -> None:
    """A power cut may damage single sectors of an unsynced tail, while later sectors stay intact."""
    tail = b"x" * (4 * SECTOR_BYTES)

    def prepare(disk: SimDisk) -> None:
        disk.write_atomic("a", b"")
        disk.open("a").append([tail])

    torn = [content for content in outcomes(prepare, "a") if content and not tail.startswith(content)]
    assert any(bytes(SECTOR_BYTES) in content for content in torn)
    assert any(content.endswith(b"x") for content in torn)


def test_a_name_without_a_directory_sync_may_vanish() -> None:
    """A new file may vanish in a power cut if the file was synced but its directory was not."""

    def prepare(disk: SimDisk) -> None:
        file = disk.open("a")
        file.append([b"kept"])
        file.sync()

    assert outcomes(prepare, "a") == {b"kept", None}


def test_a_deletion_without_a_directory_sync_may_be_undone() -> None:
    """A power cut may bring a deleted file back, unless the parent directory was synced."""

    def prepare(disk: SimDisk) -> None:
        disk.make_directory("d/e")
        disk.write_atomic("d/e/a", b"old")
        disk.delete("d")

    def prepare_synced(disk: SimDisk) -> None:
        prepare(disk)
        disk.sync_directory("")

    assert outcomes(prepare, "d/e/a") == {b"old", None}
    assert outcomes(prepare_synced, "d/e/a") == {None}


def test_a_truncation_counts_after_the_next_sync() -> None:
    """A power cut may undo a truncation and the appends after it, unless the file was synced."""

    def prepare(disk: SimDisk) -> None:
        disk.write_atomic("a", b"12345")
        file = disk.open("a")
        file.truncate(2)
        file.append([b"ab"])

    def prepare_synced(disk: SimDisk) -> None:
        prepare(disk)
        disk.open("a").sync()

    seen = outcomes(prepare, "a")
    assert {b"12345", b"12", b"12ab"} <= seen
    assert outcomes(prepare_synced, "a") == {b"12ab"}


def test_rename_is_durable_for_files_and_directories() -> None:
    """Renamed files and directories keep their new names and synced contents after a power cut."""
    disk = SimDisk(random.Random(3))
    disk.make_directory("old/in")
    disk.write_atomic("old/in/a", b"1")
    disk.write_atomic("b", b"2")
    disk.rename("old", "new")
    disk.rename("b", "c")
    disk.crash()
    assert (disk.list(""), disk.list("new"), disk.read_file("new/in/a"), disk.read_file("c")) == (
        ["c", "new"],
        ["in"],
        b"1",
        b"2",
    )


def test_the_death_of_the_process_keeps_everything_but_its_open_files() -> None:
    """A process crash without a power cut keeps unsynced bytes, but invalidates open files."""
    disk = SimDisk(random.Random(3))
    file = disk.open("a")
    file.append([b"1", b"2"])
    disk.crash(power=False)
    assert disk.read_file("a") == b"12"
    with pytest.raises(StorageError, match="died"):
        file.append([b"3"])


def test_a_failed_append_may_have_written_a_part() -> None:
    """An append that fails with ENOSPC may leave any prefix of its data in the file."""
    sizes = set()
    for seed in range(20):
        disk = SimDisk(random.Random(seed))
        file = disk.open("a")
        disk.fail_next("append", errno.ENOSPC)
        with pytest.raises(StorageError, match="ENOSPC"):
            file.append([b"1234"])
        sizes.add(file.size())
    assert sizes == {0, 1, 2, 3, 4}


def test_a_sync_after_a_failed_sync_saves_nothing() -> None:
    """Data can be lost after a failed fsync, although the next fsync succeeds (fsyncgate)."""

    def prepare(disk: SimDisk) -> None:
        disk.write_atomic("a", b"")
        file = disk.open("a")
        file.append([b"1"])
        disk.fail_next("sync")
        with pytest.raises(StorageError, match="EIO"):
            file.sync()
        disk.open("a").sync()

    assert b"" in outcomes(prepare, "a")


def test_a_failed_sync_is_reported_until_the_next_power_cut() -> None:
    """The disk reports a failed sync across process restarts, until a power cut clears the page cache.

    The next process can read the affected bytes, but can make them durable only in another file.
    """

    def prepare(disk: SimDisk) -> None:
        disk.write_atomic("a", b"1")
        file = disk.open("a")
        file.append([b"23"])
        assert not disk.has_failed_sync()
        disk.fail_next("sync")
        with pytest.raises(StorageError, match="EIO"):
            file.sync()
        disk.crash(power=False)
        assert disk.has_failed_sync()
        assert disk.read_file("a") == b"123"
        disk.open("a").sync()
        assert disk.unsynced_bytes("a") == 2
        copy = disk.open("b")
        copy.append([b"123"])
        copy.sync()
        disk.rename("b", "a")

    assert outcomes(prepare, "a") == {b"123"}
    disk = SimDisk(random.Random(3))
    prepare(disk)
    disk.crash()
    assert not disk.has_failed_sync()


def test_truncating_the_bytes_of_a_failed_sync_makes_later_syncs_work() -> None:
    """After the bytes of a failed sync are truncated, new appends to the file can be synced again."""

    def prepare(disk: SimDisk) -> None:
        disk.write_atomic("a", b"1")
        file = disk.open("a")
        file.append([b"23"])
        disk.fail_next("sync")
        with pytest.raises(StorageError, match="EIO"):
            file.sync()
        file.truncate(1)
        file.append([b"4"])
        disk.open("a").sync()

    assert outcomes(prepare, "a") == {b"14"}


def test_corruption_changes_one_byte_for_good() -> None:
    """`corrupt` changes exactly one byte of a file, and every later read returns the same changed byte."""
    disk = SimDisk(random.Random(3))
    disk.write_atomic("a", b"12345")
    disk.corrupt("a", 2)
    read = disk.open("a").read(0, 10)
    assert (read[:2], read[3:], read[2:3] != b"3") == (b"12", b"45", True)
    assert disk.read_file("a") == read


def test_a_fault_for_a_path_spares_the_others() -> None:
    """A sync error that is injected for one path does not affect other files."""
    disk = SimDisk(random.Random(3))
    bad, good = disk.open("bad"), disk.open("good")
    disk.fail_next("sync", path="bad")
    good.sync()
    with pytest.raises(StorageError, match="bad"):
        bad.sync()


def test_opening_needs_the_directory() -> None:
    """Opening a file in a missing directory raises a StorageError that names the cause."""
    with pytest.raises(StorageError, match="parent directory"):
        SimDisk(random.Random(3)).open("no/such")
