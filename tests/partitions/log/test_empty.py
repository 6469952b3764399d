"""Tests of empty logs, which have no files until their first record."""

import pytest

from tests.partitions.appending import inspect_and_append
from tests.partitions.stage import Host, batch_of


@pytest.mark.parametrize("end", ["close", "kill", "power"])
def test_an_empty_log_has_no_directory_also_after_a_start(end: str) -> None:
    host = Host()
    partition = host.leader()
    host.flush(partition)
    assert partition.reader.read(0, max_bytes=1000).size == 0
    assert partition.apply_retention(10**15) == 0
    if end == "close":
        partition.close()
    host.crash(power=end == "power")
    assert host.open().recovery.clean
    assert not host.disk.exists(host.directory)


@pytest.mark.parametrize("seed", range(20))
@pytest.mark.parametrize("is_flushed", [True, False])
def test_the_first_records_survive_a_power_cut_if_flushed(seed: int, is_flushed: bool) -> None:
    """The first records of a log survive a power cut if flushed; otherwise their loss is not definite damage."""
    host = Host(seed)
    partition = host.leader()
    host.flush(partition)
    for _ in range(5):
        inspect_and_append(partition, batch_of([bytes(400)]), acks=-1, now=0.0, wall_ms=1000)
    if is_flushed:
        host.flush(partition)
    host.crash(power=True)
    partition = host.open()
    if is_flushed:
        assert (partition.log_end_offset, partition.damage) == (5, None)
    else:
        assert partition.damage is None or not partition.damage.is_certain
