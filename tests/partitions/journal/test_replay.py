"""Tests of journal replay after a crash, which restores the records or marks the logs as possibly damaged."""

import errno
import itertools
from contextlib import suppress

import pytest

from quorumlog.host.ports import StorageError
from quorumlog.partitions.journal import replay
from quorumlog.partitions.journal.file import DAMAGED, JOURNAL
from quorumlog.partitions.log.rebuild import rebuild
from quorumlog.raft.identity import needs_journal
from tests.fakes.disk import SECTOR_BYTES

from .stage import LARGE, Killed, Storage

ALL = [b"first", b"a", b"b"]


def after_power_cut(seed: int = 1) -> Storage:
    storage = Storage(seed, logs=2)
    storage.commit(b"a", b"b")
    storage.cut_power()
    return storage


def test_restored_records_are_durable_without_the_journal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(replay, "OPEN_AT_ONCE_MAX", 1)
    storage = after_power_cut()
    assert replay.replay_journal(storage.disk, storage.store).restored_bytes > 0
    assert (storage.disk.list(""), needs_journal(storage.store)) == (["logs"], False)
    storage.cut_power()
    storage.start()
    assert storage.values(0) == storage.values(1) == ALL


@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_replay_can_be_interrupted_at_every_step(is_damaged: bool) -> None:
    for step, power in itertools.product(range(15), (False, True)):
        storage = after_power_cut(step)
        storage.damage(*[1] * is_damaged)
        storage.killed_after = step
        with suppress(Killed):
            storage.start()
        storage.crash(power=power)
        storage.start()
        assert [log.damage is not None for log in storage.logs] == [is_damaged] * 2
        assert storage.values(0) == storage.values(1) == ALL[: 3 - is_damaged]


def test_a_replay_without_space_can_be_repeated() -> None:
    storage = after_power_cut()
    storage.disk.fail_next("append", errno.ENOSPC)
    with pytest.raises(StorageError, match="ENOSPC"):
        storage.start()
    assert storage.start().torn_tails == {}
    assert storage.values() == ALL


def test_a_file_whose_write_back_has_failed_is_copied() -> None:
    """After a failed write-back, startup copies the segment, because another fsync would not save its cached bytes."""
    storage = Storage()
    storage.commit(b"a", b"b")
    storage.disk.fail_next("sync", path="logs")
    with pytest.raises(StorageError):
        list(storage.write_back())
    storage.crash(power=False)
    storage.start()
    storage.cut_power()
    storage.start()
    assert storage.values() == ALL


def test_a_failed_write_back_is_saved_also_without_its_journal() -> None:
    storage = Storage()
    storage.commit(b"a", b"b")
    storage.disk.fail_next("sync", path="logs")
    with pytest.raises(StorageError):
        list(storage.write_back())
    storage.crash(power=False)
    storage.disk.delete(JOURNAL)
    storage.start()
    storage.cut_power()
    storage.start()
    assert storage.values() == ALL


def test_a_replay_repairs_the_bytes_that_the_journal_has() -> None:
    storage = Storage()
    storage.commit(b"a", b"b")
    segment = storage.logs[0].log.active
    storage.crash(power=False)
    storage.disk.corrupt(segment.path, segment.size - 1)
    storage.start()
    assert (storage.logs[0].damage, storage.values()) == (None, ALL)


def test_a_torn_entry_causes_no_doubt() -> None:
    for seed in range(10):
        storage = Storage(seed)
        storage.disk.atomic_bytes = (SECTOR_BYTES,)
        storage.append(b"x" * 3000)
        next(storage.round())
        storage.cut_power()
        assert storage.start().torn_tails == {}


def test_a_missing_journal_puts_all_logs_in_doubt() -> None:
    storage = after_power_cut()
    storage.disk.delete(JOURNAL)
    assert storage.start().damage == "its file is gone"
    assert all(log.damage for log in storage.logs)


def test_a_doubt_survives_a_rebuild_and_ends_with_an_election() -> None:
    storage = after_power_cut()
    storage.damage(1)
    rebuild(storage.disk, storage.store, wall_ms=1000)
    storage.start()
    assert storage.disk.exists(DAMAGED)
    storage.elect(storage.logs[0])
    storage.cut_power()
    storage.start()
    assert [log.damage is None for log in storage.logs] == [True, False]


def test_a_doubt_survives_the_reset_of_a_log_that_ends_below_its_start() -> None:
    for seed in range(10):
        storage = Storage(seed)
        storage.commit(b"a")
        storage.logs[0].appender.delete_records(2)
        storage.commit(b"b")
        storage.cut_power()
        storage.damage(0)
        for _ in range(2):
            storage.start()
            assert storage.logs[0].damage is not None
            storage.cut_power()


@pytest.mark.parametrize("slot", [1, 2])
def test_one_damaged_block_does_not_undo_a_revocation(slot: int) -> None:
    storage = Storage()
    storage.commit(b"old")
    storage.logs[0].follower._truncate(1)
    storage.cut_power()
    storage.damage(slot)
    assert storage.start().restored_bytes == 0


def test_a_journal_that_has_lost_a_revocation_overwrites_nothing() -> None:
    storage = Storage()
    storage.commit(b"old")
    storage.logs[0].follower._truncate(1)
    storage.commit(LARGE)
    storage.cut_power()
    storage.damage(1, 2)
    assert storage.start().restored_bytes == 0
    assert storage.values() == [b"first", LARGE]


def test_a_bad_sector_of_a_segment_concerns_only_its_log() -> None:
    """An I/O error in one segment during journal replay leaves the other logs intact, even if replay is interrupted."""
    for step in range(15):
        storage = after_power_cut()
        for operation in ("read", "append"):
            storage.disk.fail_next(operation, path=storage.logs[0].log.directory)
        storage.killed_after = step
        with suppress(Killed):
            assert list(storage.start().torn_tails) == [storage.logs[0].log.directory]
        storage.cut_power()
        storage.start()
        assert storage.logs[0].damage is not None or storage.values(0) == ALL
        assert (storage.logs[1].damage, storage.values(1)) == (None, ALL), step


def test_a_journal_with_a_read_error_is_read_block_by_block() -> None:
    storage = after_power_cut()
    storage.disk.fail_next("read", path=JOURNAL)
    assert storage.start().torn_tails == {}
    assert storage.values() == ALL
