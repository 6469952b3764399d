"""Tests that a crash at any disk or store operation of a compaction neither loses nor revives records."""

from contextlib import suppress

import pytest

from quorumlog.host.ports import StorageError
from quorumlog.partitions.log.rebuild import rebuild
from quorumlog.partitions.log.segment import CLEANED_SUFFIX, cleaned_name, file_name
from quorumlog.partitions.partition import Partition
from tests.partitions.compaction.stage import COMPACT, close_segment, compact, last_values, put, records
from tests.partitions.crashing import Crash, crash_before
from tests.partitions.stage import Host, stored
from tests.sorting import slow_except


def written(seed: int) -> tuple[Host, Partition]:
    """Return a host and a flushed partition that has compacted segments followed by uncompacted ones."""
    host = Host(seed, config=COMPACT)
    partition = host.leader()
    for i in range(40):
        put(partition, [(b"k%d" % (i % 7), b"%d" % i * 9)], producer_id=3, producer_epoch=0, base_sequence=i)
    close_segment(partition, host)
    compact(partition, host)
    for i in range(40, 90):
        put(partition, [(b"k%d" % (i % 9), b"%d" % i * 9 if i % 4 else None)])
    close_segment(partition, host)
    put(partition, [(b"active", b"v")])
    host.flush(partition, sync_store=True)
    return host, partition


@pytest.mark.slow
@pytest.mark.parametrize("power", slow_except([True], [False, True]))
def test_a_crash_before_any_step_leaves_the_log_before_or_after(power: bool) -> None:
    """A crash before any step of compaction preserves the latest values, even if recovery crashes too."""
    step, is_over = 0, False
    while not is_over:
        host, partition = written(step)
        before, expected = stored(partition), last_values(records(partition))
        with crash_before(host, step) as done:
            try:
                compact(partition, host)
                is_over = len(done) < step
            except Crash:
                pass
        host.crash(power=power)
        again = reopened(host, step, power=power)
        assert last_values(records(again)) == expected
        assert again.log_end_offset == 91
        survivors = {base for base, _, _ in stored(again)}
        assert survivors <= {base for base, _, _ in before}
        assert not any(name.endswith(CLEANED_SUFFIX) for name in host.segment_names())
        put(again, [(b"next", b"v")])
        close_segment(again, host)
        compact(again, host)
        assert last_values(records(again)) == expected | {b"next": b"v"}
        assert len({record.key for record in records(again)}) == len(records(again))
        step += 1
    assert step > 40


def reopened(host: Host, seed: int, *, power: bool) -> Partition:
    """Restart the host, crash it again during recovery, and return the partition after a second restart."""
    with crash_before(host, seed % 5):
        try:
            return_early = host.leader(leader_epoch=2)
            assert return_early.damage is None
        except Crash:
            pass
    host.crash(power=power)
    partition = host.leader(leader_epoch=3)
    assert partition.damage is None
    return partition


@pytest.mark.slow
def test_the_log_recovers_from_a_power_cut_during_a_segment_swap() -> None:
    """The log recovers from a power cut while compaction renames and deletes segment files.

    The store may lose unsynced writes, so the file names must never be ahead of it.
    """
    host, partition = written(0)
    with crash_before(host, 10**9) as done:
        compact(partition, host)
    first = done.index("rename")
    assert done[first + 1 : first + 4] == ["delete"] * 3  # of four segments that became one
    for step in range(first + 1, first + 7):
        for seed in range(20):
            host, partition = written(seed)
            expected = last_values(records(partition))
            with crash_before(host, step), suppress(Crash):
                compact(partition, host)
            host.crash(power=True)
            again = host.leader(leader_epoch=2)
            assert again.damage is None
            assert last_values(records(again)) == expected


def test_a_finished_pass_survives_a_power_cut() -> None:
    """The result of a finished compaction pass survives a power cut."""
    for seed in range(20):
        host, partition = written(seed)
        compact(partition, host)
        after = stored(partition)
        host.crash(power=True)
        again = host.leader(leader_epoch=2)
        assert stored(again) == after
        assert again.recovery.batches <= 1  # the active segment's


def test_rebuild_finishes_an_interrupted_swap() -> None:
    """A rebuild completes a swap that crashed after renaming the compacted file but before deleting the old ones."""
    host = Host(config=COMPACT)
    partition = host.leader()
    for number in range(3):
        put(partition, [(b"%d" % number, b"v")])
        close_segment(partition, host)
    before = records(partition)

    def crash_after_the_rename() -> None:
        host.store.sync()
        host.disk.rename(f"{host.directory}/{cleaned_name(0)}", f"{host.directory}/{file_name(0)}")
        raise Crash

    with pytest.raises(Crash):
        compact(partition, host, unfinished=crash_after_the_rename)
    host.crash(power=False)
    (rebuilt,) = rebuild(host.disk, host.store, wall_ms=1000, config=COMPACT)
    assert rebuilt.report.damage is None
    assert records(host.leader(leader_epoch=2)) == before


def test_a_disk_that_fails_in_the_middle_leaves_the_log_as_it_was() -> None:
    """A write error during compaction leaves the log unchanged, and leaves no temporary file."""
    host, partition = written(1)
    before = stored(partition)
    host.disk.fail_next("append", path=host.directory)
    with pytest.raises(Exception, match="append"):
        compact(partition, host)
    partition.compaction.abandon()
    assert stored(partition) == before
    assert not any(name.endswith(CLEANED_SUFFIX) for name in host.segment_names())


def test_a_pass_is_discarded_if_the_log_changes_meanwhile() -> None:
    """A compaction pass is discarded if the log is truncated or its start offset is raised during the pass."""
    host, partition = written(2)

    def cut() -> None:
        if partition.log_end_offset == 91:
            partition.log.truncate(60)

    assert compact(partition, host, between=cut) is None
    assert partition.log_end_offset <= 60
    assert partition.damage is None
    host.crash(power=False)
    assert host.leader(leader_epoch=2).damage is None

    host, partition = written(3)
    with pytest.raises(StorageError, match="is gone"):
        compact(partition, host, between=lambda: raise_start(partition))
    partition.compaction.abandon()
    expected = last_values(records(partition))
    host.crash(power=True)
    assert last_values(records(host.leader(leader_epoch=2))) == expected


@pytest.mark.parametrize("power", [False, True])
def test_the_log_is_usable_in_the_middle_of_a_swap(power: bool) -> None:
    """Reads, appends, truncation, retention and closing all work while a swap has not yet renamed its files."""

    def read(partition: Partition, _: Host) -> None:
        assert last_values(records(partition)) == expected

    def write(partition: Partition, host: Host) -> None:
        put(partition, [(b"meanwhile", b"v")])
        expected[b"meanwhile"] = b"v"
        host.flush(partition)

    def cut(partition: Partition, _: Host) -> None:
        partition.log.truncate(70)

    def forget(partition: Partition, _: Host) -> None:
        partition.log.raise_start(45)

    def end(partition: Partition, _: Host) -> None:
        partition.close()

    for seed, act in enumerate((read, write, cut, forget, end) * 3):
        host, partition = written(seed)
        expected = last_values(records(partition))
        acts = [act]
        compact(partition, host, unfinished=lambda: acts.pop()(partition, host) if acts else None)  # noqa: B023
        before = last_values(records(partition)) if act is not end else expected
        assert before == expected or act in (cut, forget)
        if act is not end:
            host.flush(partition)
        host.crash(power=power)
        again = host.leader(leader_epoch=2)
        assert again.damage is None
        assert last_values(records(again)) == before


def raise_start(partition: Partition) -> None:
    partition.log.raise_start(80)


def test_a_pass_is_discarded_if_the_partition_is_closed_meanwhile() -> None:
    """A compaction pass is discarded if the partition is closed during the pass."""
    host, partition = written(4)
    assert compact(partition, host, between=partition.close) is None
    assert last_values(records(host.leader(leader_epoch=2)))


def test_a_flush_under_way_keeps_its_files() -> None:
    """Compaction does not close a recently rolled segment file while a flush still has to sync it."""
    host, partition = written(5)
    put(partition, [(b"k", b"v" * 2000)])
    put(partition, [(b"k", b"v" * 2000)])
    flush = partition.flushes.begin()
    assert flush is not None
    compact(partition, host)
    for file in flush.files:
        file.sync()
    partition.flushes.end(flush)
    assert partition.log_end_offset == 93
