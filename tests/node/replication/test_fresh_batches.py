"""Tests of the in-memory queue of newly appended batches that a leader keeps for a follower."""

from msgspec.structs import replace

from quorumlog.node.replication.fresh_batches import FreshBatches, Room, unpinned
from quorumlog.partitions.results import AppendResult


def appended(base_offset: int, records: int, size: int, *, duplicate: bool = False) -> AppendResult:
    return AppendResult(base_offset, base_offset + records - 1, -1, 0, duplicate, [bytes(size)], size)


def test_batches_come_in_order_as_many_as_fit() -> None:
    """`take` returns the batches that fit the limit, but at least one, and frees their memory budget."""
    room = Room(1000)
    fresh = FreshBatches(room)
    for base in (10, 12, 14):
        fresh.add(appended(base, 2, 100), 10)
    assert room.left == 700
    assert [fresh.take(250)[1:3], fresh.take(1)[1:3]] == [(200, 14), (100, 16)]
    assert (fresh.size, room.left) == (0, 1000)


def test_batches_after_a_gap_are_not_queued() -> None:
    """A batch is not queued if the follower lacks earlier records that must be read from the log."""
    fresh = FreshBatches(Room(250))
    fresh.add(appended(10, 2, 100), 5)
    assert fresh.size == 0
    fresh.add(appended(10, 2, 100), 10)
    fresh.add(appended(12, 2, 200), 10)
    fresh.add(appended(14, 2, 50), 10)
    assert fresh.take(1000)[:3] == ([bytes(100)], 100, 12)
    fresh.add(appended(14, 2, 50), 12)
    assert fresh.size == 0


def test_a_duplicate_batch_is_not_queued() -> None:
    """A duplicate batch is not queued, because the follower was sent the original."""
    fresh = FreshBatches(Room(250))
    fresh.add(appended(10, 2, 0, duplicate=True), 10)
    assert fresh.size == 0


def test_clearing_the_queue_frees_its_memory_budget() -> None:
    room = Room(250)
    fresh = FreshBatches(room)
    fresh.add(appended(10, 2, 200), 10)
    fresh.clear()
    assert (fresh.size, room.left) == (0, 250)


def test_a_small_batch_does_not_keep_a_large_request() -> None:
    """A small batch is copied out of its request buffer; a batch that fills most of the buffer is not."""
    request = bytearray(100_000)
    small = AppendResult(0, 0, -1, 0, False, [b"head", memoryview(request)[10:40_000]], 39_994)
    large = AppendResult(0, 0, -1, 0, False, [b"head", memoryview(request)[10:90_000]], 89_994)
    assert unpinned(small) == replace(small, buffers=[b"head" + bytes(39_990)])
    assert unpinned(large) is large
