"""Tests that recovery finds every hole that a damaged journal leaves in a log, even before the last snapshot."""

import itertools
from contextlib import suppress

import pytest

from quorumlog.host.ports import StorageError
from quorumlog.partitions.log.holes import WRITE_BACK_MARGIN_MS
from quorumlog.partitions.log.open_files import OpenFiles
from quorumlog.partitions.log.rebuild import rebuild
from quorumlog.partitions.results import CommittedRecord
from tests.partitions.compaction.stage import put
from tests.partitions.stage import repair, state_of

from .stage import LARGE, Killed, Storage

VALUES = [bytes([letter]) * 3000 for letter in b"abcdef"]  # each takes one block of the journal
HOLE = 2  # the offset of the record in the journal's block 1


def journaled(seed: int = 1) -> Storage:
    """Return storage whose snapshot and checkpoint cover records that are durable only in the journal."""
    storage = Storage(seed)
    storage.commit(*VALUES)
    save_snapshot(storage)
    return storage


def save_snapshot(storage: Storage) -> None:
    storage.logs[0].log.save_derived()
    storage.store.sync()


def zero_unsynced(storage: Storage) -> None:
    """Simulate a power cut as on ext4, where files keep their sizes and unsynced bytes become zeros."""
    for path in storage.disk.files("logs"):
        file, count = storage.disk.open(path), storage.disk.unsynced_bytes(path)
        file.truncate(file.size() - count)
        file.append([bytes(count)])
        file.sync()
    storage.crash(power=True)


def with_hole(seed: int = 1) -> Storage:
    storage = journaled(seed)
    zero_unsynced(storage)
    storage.damage(1)
    return storage


def files_of(storage: Storage) -> list[bytes]:
    return [storage.disk.read_file(path) for path in storage.disk.files("logs")]


def roll(storage: Storage, count: int) -> None:
    """Roll the log `count` times at long intervals, and give each new segment a record that bypasses the journal."""
    for number in range(1, count + 1):
        storage.logs[0].log.roll(2 * number * WRITE_BACK_MARGIN_MS)
        storage.commit(LARGE)


def test_a_hole_before_the_snapshot_is_damage() -> None:
    storage = with_hole()
    storage.start()
    damage = storage.logs[0].damage
    assert (damage.offset, damage.is_certain) == (HOLE, True)
    assert damage.last_committed == CommittedRecord(leader_epoch=1, offset=len(VALUES))


def unsettled() -> Storage:
    """Return storage that was killed while its records were only in memory and in the journal, without a checkpoint."""
    storage = Storage()
    storage.settles_at_once = False
    storage.commit(*VALUES)
    storage.crash(power=False)
    return storage


def test_the_entries_behind_a_lost_one_are_kept_and_prove_its_loss() -> None:
    for step in range(25):
        storage = unsettled()
        storage.damage(1)
        storage.killed_after = step
        with suppress(Killed):
            storage.start()
        storage.killed_after = -1
        zero_unsynced(storage)
        storage.start()
        partition = storage.logs[0]
        assert (partition.damage.offset, partition.damage.is_certain) == (HOLE, True), step
        assert [value in files_of(storage)[0] for value in VALUES] == [True, False, True, True, True, True]
        assert partition.status.torn_tail(1).end_offset == HOLE


def test_a_hole_stays_certain_after_a_rebuild() -> None:
    storage = unsettled()
    storage.damage(1)
    rebuild(storage.disk, storage.store, wall_ms=1000)
    storage.start()
    assert (storage.logs[0].damage.offset, storage.logs[0].damage.is_certain) == (HOLE, True)


def test_a_hole_in_a_leader_epoch_that_the_store_has_lost_is_certain() -> None:
    storage = Storage()
    storage.settles_at_once = False
    storage.elect(storage.logs[0])
    storage.store.write = lambda batch: None
    storage.commit(*VALUES)
    del storage.store.write
    storage.crash(power=False)
    storage.damage(1)
    storage.start()
    assert (storage.logs[0].damage.offset, storage.logs[0].damage.is_certain) == (HOLE, True)


def test_a_journaled_record_proves_that_the_earlier_ones_were_synced() -> None:
    storage = Storage()
    storage.settles_at_once = False
    storage.store.write = lambda batch: None  # the power failure loses the checkpoint
    storage.commit(LARGE, b"small")
    del storage.store.write
    storage.crash(power=False)
    storage.disk.corrupt(storage.disk.files("logs")[0], len(LARGE) // 2)
    storage.start()
    assert (storage.logs[0].damage.offset, storage.logs[0].damage.is_certain) == (1, True)


def test_no_checkpoint_covers_a_leader_epoch_that_the_store_has_lost() -> None:
    storage = Storage()
    storage.settles_at_once = False
    storage.commit(b"a", b"b")
    storage.elect(storage.logs[0])
    storage.store.write = lambda batch: None
    storage.commit(b"c", b"d")
    del storage.store.write
    storage.crash(power=False)
    storage.start()
    assert (storage.logs[0].damage, storage.values()) == (None, [b"first", b"a", b"b", b"c", b"d"])


def test_a_hole_is_found_after_a_crash_at_every_step() -> None:
    for step, power in itertools.product(range(25), (False, True)):
        storage = with_hole(step)
        storage.killed_after = step
        with suppress(Killed):
            storage.start()
        storage.crash(power=power)
        storage.start()
        assert storage.logs[0].damage.offset == HOLE, step
        assert VALUES[-1] in files_of(storage)[0]


def test_a_hole_in_a_segment_that_version_0_4_has_rolled_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(OpenFiles, "on_rolled", OpenFiles.on_read)
    storage = journaled()
    for wall_ms in (2000, 3000, 4000):
        storage.logs[0].log.roll(wall_ms)
        storage.commit(LARGE)
    save_snapshot(storage)
    zero_unsynced(storage)
    storage.damage(1)
    for _ in range(2):
        storage.start()
        assert storage.logs[0].damage.offset == HOLE
        storage.cut_power()


def test_a_rolled_segment_does_not_depend_on_the_journal() -> None:
    """The records of a rolled segment survive a damaged journal, even if no write-back has run."""
    storage = journaled()
    roll(storage, 3)
    save_snapshot(storage)
    zero_unsynced(storage)
    storage.damage(1)
    storage.start()
    assert storage.values() == [b"first", *VALUES, LARGE, LARGE, LARGE]


def test_old_segments_are_not_read() -> None:
    storage = journaled()
    roll(storage, 3)
    save_snapshot(storage)
    storage.cut_power()
    storage.damage(1)
    storage.disk.fail_next("read", path=storage.disk.files("logs")[1])
    storage.start()
    assert not storage.logs[0].damage.is_certain
    assert not storage.disk.is_settled("journal")  # the read error is still pending


def test_old_segments_are_not_read_after_a_failed_sync_either() -> None:
    storage = journaled()
    roll(storage, 3)
    storage.commit(b"journaled")
    storage.disk.fail_next("sync", path="logs")
    with pytest.raises(StorageError):
        list(storage.write_back())
    storage.crash(power=False)
    storage.disk.delete("journal")
    storage.disk.fail_next("read", path=storage.disk.files("logs")[1])
    storage.start()
    assert not storage.logs[0].damage.is_certain


def test_without_damage_the_bytes_before_the_snapshot_are_not_checked() -> None:
    storage = journaled()
    storage.cut_power()
    storage.disk.corrupt(storage.disk.files("logs")[0], 30)
    storage.start()
    assert storage.logs[0].damage is None


def test_checked_bytes_that_were_only_in_the_page_cache_are_synced(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(OpenFiles, "on_rolled", OpenFiles.on_read)
    storage = journaled()
    roll(storage, 1)
    save_snapshot(storage)
    storage.crash(power=False)
    storage.disk.delete("journal")
    storage.start()
    assert [storage.disk.unsynced_bytes(path) for path in storage.disk.files("logs")] == [0, 0]


@pytest.mark.parametrize("has_hole", [False, True])
def test_the_producers_are_those_of_the_valid_records(has_hole: bool) -> None:
    """After journal damage, the producer state covers valid and deleted records, but not batches lost in a hole.

    A producer can therefore resend a lost batch, and it does not count as a duplicate.
    """
    storage = Storage()
    put(storage.logs[0], [(b"key", b"deleted")], producer_id=7, producer_epoch=0, base_sequence=0)
    storage.logs[0].log.roll(1000)
    list(storage.round())
    storage.logs[0].appender.delete_records(2)
    list(storage.round())
    for sequence, value in enumerate(VALUES):
        put(storage.logs[0], [(b"key", value)], producer_id=8, producer_epoch=0, base_sequence=sequence)
        list(storage.round())
    save_snapshot(storage)
    if has_hole:
        zero_unsynced(storage)
    else:
        storage.crash(power=False)
    storage.damage(1)
    storage.start()
    storage.cut_power()
    storage.start()
    log = storage.logs[0]
    repair(log)
    storage.elect(log)
    assert (len(log.known_producers()), log.log_end_offset) == (2, 3 if has_hole else 8)
    offset = put(log, [(b"key", b"resent")], producer_id=8, producer_epoch=0, base_sequence=1 if has_hole else 5)
    assert offset == (3 if has_hole else 7)
    assert log.log_end_offset == (4 if has_hole else 8)


def test_a_leader_with_a_hole_truncates_nothing_and_lets_no_follower_truncate() -> None:
    """A leader with a hole in its log forbids truncation, because any replica may hold the last copy of a record."""
    storage = with_hole()
    storage.start()
    log, before = storage.logs[0], files_of(storage)
    log.apply_state(state_of(leader=1, leader_epoch=9, partition_epoch=9, isr=(1,), replicas=(1, 2), topic_id=log.topic_id), 0.0)
    assert not log.leader.allow_truncation(2, 9)
    assert (log.damage.offset, files_of(storage)) == (HOLE, before)
