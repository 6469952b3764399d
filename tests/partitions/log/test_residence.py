"""Tests that reads and searches of uncached log data never block the event loop on the disk."""

import pytest

from quorumlog.partitions.log.residence import PREFETCHES_MAX, PrefetchedRanges
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.partitions.appending import inspect_and_append
from tests.partitions.searching import at_once
from tests.partitions.stage import Host, batch_of

COUNT = 60


def cold_leader():
    """Return a host and a leader partition of several segments, with neither records nor index in any cache.

    Record N has the timestamp 1000 + N.
    """
    host = Host()
    partition = host.leader()
    for number in range(COUNT):
        inspect_and_append(partition, batch_of([b"x" * 20], timestamp=1000 + number), acks=-1, now=0.0, wall_ms=1000)
    host.flush(partition)
    partition.close()
    partition = host.leader(leader_epoch=2)
    host.flush(partition)
    assert len(partition.log.segments) > 3 and partition.high_watermark == COUNT
    host.disk.drop_caches()
    host.store.drop_caches()
    return host, partition


def cold_reads(host):
    return host.disk.cold_read_count + host.store.cold_read_count


def read_in_rounds(partition, offset, **options):
    prefetched, rounds = PrefetchedRanges(), 0
    while (result := partition.reader.read(offset, max_bytes=300, prefetched=prefetched, **options)).miss:
        result.miss.prefetch()
        prefetched.note(result.miss)
        rounds += 1
    return result, rounds


@pytest.mark.parametrize("offset", range(0, COUNT, 7))
def test_a_read_in_rounds_gives_the_same_records_and_touches_nothing_cold(offset) -> None:
    host, partition = cold_leader()
    before = cold_reads(host)
    result, rounds = read_in_rounds(partition, offset)
    assert rounds and cold_reads(host) == before
    assert result.size and result.buffers == partition.reader.read(offset, max_bytes=300).buffers


def test_an_old_segment_is_opened_only_after_another_thread_has_done_so() -> None:
    host, partition = cold_leader()
    host.disk.cold_below.clear()
    oldest = partition.log.segments[0]
    oldest.close()
    assert partition.reader.read(0, max_bytes=300, prefetched=PrefetchedRanges()).miss and not oldest.is_open
    assert read_in_rounds(partition, 0)[1] == 1


def test_a_read_committed_read_prefetches_the_aborted_transactions() -> None:
    host, partition = cold_leader()
    partition.log.aborted.newest = COUNT - 1
    before = cold_reads(host)
    assert read_in_rounds(partition, 0, isolation_committed=True)[0].size
    assert cold_reads(host) == before


def test_a_read_falls_back_to_the_disk_if_prefetching_has_no_effect(monkeypatch) -> None:
    host, partition = cold_leader()
    monkeypatch.setattr(host.disk, "prefetch", lambda *_: None)
    monkeypatch.setattr(host.store, "prefetcher", lambda *_: lambda: None)
    result, rounds = read_in_rounds(partition, 3)
    assert result.size and rounds == 2 * PREFETCHES_MAX


def watched(host, steps):
    """Yield the steps of a search, and assert that no segment or uncached key is read between the steps."""
    result = None
    while True:
        before = host.disk.read_bytes, host.store.cold_read_count
        try:
            step = steps.send(result)
        except StopIteration as end:
            return end.value
        finally:
            assert (host.disk.read_bytes, host.store.cold_read_count) == before
        result = yield step


def test_a_search_by_time_reads_only_in_its_steps() -> None:
    host, partition = cold_leader()
    assert at_once(watched(host, partition.reader.search_time(1025))) == (25, 1025)
    assert at_once(watched(host, partition.reader.search_max_time())) == (COUNT - 1, 999 + COUNT)


def disturbed(steps, before_step, change):
    result = None
    for number in range(100):
        try:
            step = steps.send(result)
        except StopIteration as end:
            assert number > before_step
            return end.value
        if number == before_step:
            change()
        result = yield step


@pytest.mark.parametrize("before_step", range(3))
def test_a_search_begins_again_if_its_segment_is_deleted(before_step) -> None:
    host, partition = cold_leader()
    oldest = partition.log.segments[0]
    oldest.close()
    steps = disturbed(partition.reader.search_time(1003), before_step, lambda: partition.log.raise_start(30))
    assert at_once(steps) == (30, 1030)
    assert not host.disk.exists(oldest.path) and partition.damage is None


def test_a_search_ends_with_the_leader_epoch() -> None:
    host, partition = cold_leader()
    with pytest.raises(ClusterError) as refused:
        at_once(disturbed(partition.reader.search_time(1003), 0, lambda: host.lead(partition, leader_epoch=3)))
    assert refused.value.code is ErrorCode.fenced_leader_epoch
