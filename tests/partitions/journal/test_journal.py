"""Tests of which writes go to the journal, and of when the journal reuses its blocks."""

import itertools

import pytest

from quorumlog.host.pausable import run_to_end
from quorumlog.host.ports import StorageError
from quorumlog.partitions.flushing import TAILS_BYTES_MAX
from quorumlog.partitions.journal.file import create_journal
from quorumlog.partitions.journal.journal import RING_SIZE_MIN
from quorumlog.partitions.partition import begin_deletion
from tests.partitions.compaction.stage import close_segment, compact

from .stage import LARGE, Storage

MANY = [b"%d" % number for number in range(RING_SIZE_MIN + 4)]


@pytest.mark.parametrize(
    ("value", "logs", "syncs"), [(b"a", 5, 1), (LARGE, 5, 5), (b"a" * 60_000, 18, 18), (b"a" * 10_000, 2, 2)], ids=range(4)
)
def test_only_a_round_of_few_bytes_has_one_sync(value: bytes, logs: int, syncs: int) -> None:
    storage = Storage(logs=logs)
    create_journal(storage.disk, storage.store, TAILS_BYTES_MAX // 2048)
    storage.journal.open()
    before = storage.disk.sync_count
    storage.commit(value)
    assert storage.disk.sync_count - before == syncs


def test_a_full_ring_is_not_overwritten() -> None:
    """When the journal is full, flushes sync the segments instead of overwriting records that only the journal has."""
    storage = Storage(logs=2)
    storage.commit(b"a")
    storage.logs.pop()
    storage.commit(*MANY)
    storage.cut_power()
    assert storage.start().torn_tails == {}
    assert (storage.values(0), storage.values(1)) == ([b"first", b"a", *MANY], [b"first", b"a"])


def test_a_revocation_fits_at_every_step_of_a_write_back() -> None:
    for rounds, steps in itertools.product((7, 8, 9), range(5)):
        storage = Storage(logs=2)
        storage.commit(b"a")
        write_back = storage.write_back()
        next(write_back)
        storage.commit(*MANY[:rounds])
        list(itertools.islice(write_back, steps))
        storage.logs[0].follower._truncate(1)
        storage.cut_power()
        assert storage.start().torn_tails == {}
        assert (storage.values(0), storage.values(1)) == ([b"first"], [b"first", b"a", *MANY[:rounds]])


@pytest.mark.parametrize("change", ["truncation", "reset", "compaction", "move"])
def test_a_replay_does_not_write_into_a_replaced_file(change: str) -> None:
    storage = Storage()
    storage.commit(b"old", b"older")
    [log] = storage.logs
    match change:
        case "truncation":
            log.follower._truncate(1)
        case "reset":
            log.log.reset(0)
            log.replica.on_reset(0)
        case "compaction":
            close_segment(log, storage)
            compact(log, storage)
        case "move":
            run_to_end(begin_deletion([log], {log.topic_id}))
            storage.logs = [storage.open_log(0)]
            storage.elect(storage.logs[0])
    storage.commit(LARGE)
    expected = storage.values()
    storage.cut_power()
    assert storage.start().restored_bytes == 0
    assert (storage.values(), storage.logs[0].damage) == (expected, None)


def test_no_round_succeeds_on_a_file_whose_write_back_has_failed() -> None:
    storage = Storage()
    storage.commit(b"a")
    storage.disk.fail_next("sync", path="logs")
    with pytest.raises(StorageError):
        list(storage.write_back())
    with pytest.raises(StorageError):
        storage.commit(LARGE)
