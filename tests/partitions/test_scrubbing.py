"""Tests of the scrubber, which checks a log's segments for corruption while the log changes."""

from dataclasses import replace

import pytest

from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.repair.scrubbing import SegmentCheck
from tests.partitions.stage import Host, send

DAY_MS = 86_400_000
DUE_MS = 1000 + DAY_MS  # the segments were created at 1000


def filled(host: Host) -> Partition:
    partition = host.leader()
    for number in range(60):
        send(partition, [b"value %d" % number])
    host.flush(partition)
    assert len(partition.log.segments) > 3
    return partition


def begin(partition: Partition, wall_ms: int = DUE_MS) -> SegmentCheck | None:
    return partition.scrubbing.begin(wall_ms, interval_ms=DAY_MS)


def read(check: SegmentCheck) -> int:
    """Run a segment check to its end and return the number of bytes read, or raise DamagedBatch."""
    size = 0
    try:
        while (step := check.step()) is not None:
            size += step.bytes
    finally:
        check.close()
    return size


def scrub(partition: Partition, wall_ms: int = DUE_MS) -> list[int]:
    """Run one scrub pass if it is due, and return the sizes of the checked segments."""
    sizes = []
    while (check := begin(partition, wall_ms)) is not None:
        sizes.append(read(check))
        partition.scrubbing.end(check)
    return sizes


def test_a_pass_reads_each_segment_once_per_interval() -> None:
    """The scrubber reads each segment once per interval, and a restart does not trigger an extra pass."""
    host = Host()
    partition = filled(host)
    sizes = [segment.size for segment in partition.log.segments]
    assert scrub(partition, DUE_MS - 1) == []
    assert partition.scrubbing.left_bytes(DUE_MS, interval_ms=DAY_MS) == sum(sizes)
    assert scrub(partition) == sizes
    assert partition.scrubbing.left_bytes(DUE_MS, interval_ms=DAY_MS) == 0
    partition.close()
    partition = host.leader(leader_epoch=2)
    assert scrub(partition) == []
    assert scrub(partition, DUE_MS + DAY_MS) == sizes


def test_a_request_is_met_by_a_pass_that_begins_after_it() -> None:
    """A manual scrub request starts a pass regardless of the interval, and stays pending until the pass ends."""
    partition = filled(Host())
    sizes = [segment.size for segment in partition.log.segments]
    partition.apply_config(replace(partition.config, quorumlog_scrub_request=7))
    assert partition.scrubbing.is_requested
    check = partition.scrubbing.begin(1000, interval_ms=0)
    assert check is not None
    assert read(check) == sizes[0]
    partition.scrubbing.end(check)
    send(partition, [b"x" * 2000])
    assert partition.scrubbing.is_requested
    assert scrub(partition, 1000)[: len(sizes) - 1] == sizes[1:]
    assert not partition.scrubbing.is_requested
    assert partition.scrubbing.begin(1000, interval_ms=0) is None


def test_a_scrub_pass_resumes_after_a_restart() -> None:
    """A scrub pass resumes after a restart, so a node that restarts often still checks its last segments."""
    host = Host()
    partition = filled(host)
    sizes = [segment.size for segment in partition.log.segments]
    check = begin(partition)
    assert check is not None
    read(check)
    partition.scrubbing.end(check)
    partition.close()
    assert scrub(host.leader(leader_epoch=2), DUE_MS + 1) == sizes[1:]


@pytest.mark.parametrize("at", [12, 70], ids=["leader epoch", "records"])
def test_a_changed_byte_is_found(at: int) -> None:
    """The scrubber detects a corrupt byte in the records, and in the leader epoch, which the CRC does not cover."""
    host = Host()
    partition = filled(host)
    host.disk.corrupt(partition.log.segments[1].path, at + 3)
    first = begin(partition)
    assert first is not None
    read(first)
    partition.scrubbing.end(first)
    second = begin(partition)
    assert second is not None
    with pytest.raises(DamagedBatch):
        read(second)
