"""Tests of the child process that compacts logs, on a real directory."""

import asyncio
import os
import random
import subprocess
import sys
from io import BytesIO
from pathlib import Path

import pytest

from quorumlog.host.disk import RealDisk
from quorumlog.host.worker import ThreadWorker
from quorumlog.node.compaction.cleaner import CleaningFailed
from quorumlog.node.compaction.frames import Closed, done_of, job_head, job_of, read_frame, report, write_frame
from quorumlog.node.compaction.process_cleaner import MODULE, ProcessCleaner
from quorumlog.partitions.compaction.compaction import RunningPass
from quorumlog.partitions.compaction.job import CleanedGroup, CleanedLog, CleaningJob, ProducerEnd, SourceSegment
from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.producers.aborted import AbortedTransaction
from tests.fakes.store import SimStore
from tests.partitions.compaction.stage import close_segment, put, records, with_config
from tests.partitions.stage import Host


def dirty_partition(path: Path) -> tuple[Host, Partition]:
    host = Host(config=with_config(segment_bytes=4096))
    host.disk = RealDisk(path, create=True)  # type: ignore[assignment]
    host.store = SimStore(random.Random(1))
    partition = host.leader()
    for i in range(200):
        put(partition, [(b"k%d" % (i % 7), b"%d" % i)], producer_id=3, producer_epoch=0, base_sequence=i)
    close_segment(partition, host)
    return host, partition


def begin_pass(partition: Partition, map_bytes: int = 1 << 20) -> RunningPass:
    return partition.compaction.begin(1000, map_bytes=map_bytes, map_load=0.9)


def test_the_child_process_compacts_a_log(tmp_path: Path) -> None:
    """One low-priority child process runs successive compaction passes, and the node swaps in each result."""
    host, partition = dirty_partition(tmp_path)

    async def main() -> None:
        cleaner = ProcessCleaner(str(tmp_path), ThreadWorker("test"))
        for _ in range(2):
            cleaning = begin_pass(partition)
            cleaner.begin(cleaning.job, bytes_per_s=1e300)
            while not isinstance(done := await cleaner.next(), CleanedLog):
                finish = partition.compaction.swap_in(cleaning, done)
                assert finish is not None
                finish()
            partition.compaction.end(cleaning, done, 1000)
        pid = cleaner.pid
        assert pid is not None
        assert os.getpriority(os.PRIO_PROCESS, pid) == 19
        await cleaner.close()
        assert cleaner.pid is None
        with pytest.raises(ProcessLookupError):
            os.kill(pid, 0)

    asyncio.run(main())
    assert [record.value for record in records(partition)] == [b"%d" % i for i in range(193, 200)]
    partition.close()
    again = host.open()
    assert again.recovery.clean
    assert len(records(again)) == 7
    host.disk.close()  # type: ignore[attr-defined]


def test_the_child_process_reports_damaged_and_missing_segments(tmp_path: Path) -> None:
    """The compaction process reports a corrupt batch or a missing segment to the node, and recreates no file."""
    host, partition = dirty_partition(tmp_path)
    names = host.segment_names()
    path = tmp_path / host.directory / names[1]
    with open(path, "r+b") as file:
        file.seek(70)
        file.write(b"\xff\xff")

    async def main() -> None:
        cleaner = ProcessCleaner(str(tmp_path), ThreadWorker("test"))
        cleaning = begin_pass(partition)
        cleaner.begin(cleaning.job, bytes_per_s=1e300)
        with pytest.raises(DamagedBatch) as met:
            await cleaner.next()
        assert met.value.segment.base_offset == int(names[1][:20])
        assert partition.compaction.on_damaged_batch(cleaning, met.value)
        path.unlink()
        cleaner.begin(cleaning.job, bytes_per_s=1e300)
        with pytest.raises(CleaningFailed, match="is gone"):
            await cleaner.next()
        assert not path.exists()
        await cleaner.close()

    asyncio.run(main())
    host.disk.close()  # type: ignore[attr-defined]


def test_stopping_the_child_process_fails_the_running_pass(tmp_path: Path) -> None:
    """Stopping a throttled compaction process raises CleaningFailed in waiting and later callers."""
    host, partition = dirty_partition(tmp_path)

    async def main() -> None:
        cleaner = ProcessCleaner(str(tmp_path), ThreadWorker("test"))
        cleaner.begin(begin_pass(partition).job, bytes_per_s=1.0)
        waiting = asyncio.create_task(cleaner.next())
        while cleaner.pid is None:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        await cleaner.stop()
        with pytest.raises(CleaningFailed):
            await waiting
        with pytest.raises(CleaningFailed):
            await cleaner.next()
        await cleaner.close()

    asyncio.run(main())
    host.disk.close()  # type: ignore[attr-defined]


def test_jobs_and_results_round_trip_through_frames() -> None:
    """Compaction jobs and results are unchanged after passing through the pipe's frame format."""
    group = CleanedGroup(5, 9, 100, -1, 7, ((5, b"abc"), (6, b""), (8, b"\x00")), (6,), True)
    log = CleanedLog(9, 1, 2, 3, 4)
    pipe = BytesIO()
    for done in (group, log):
        report(pipe, done)
    job = CleaningJob(
        directory="d",
        sources=(SourceSegment(0, 5, 10, 1),),
        first_dirty=2,
        has_gaps=True,
        now_ms=1,
        delete_retention_ms=2,
        segment_bytes=3,
        index_interval_bytes=4,
        decompressed_bytes_max=5,
        map_bytes=6,
        map_load=0.9,
        epoch_starts=(0, 3),
        producers=(ProducerEnd(7, 1, 4),),
        aborted=(AbortedTransaction(1, 2, 3, 0),),
    )
    write_frame(pipe, job_head(job, 2.5))
    pipe.seek(0)
    assert [done_of(*read_frame(pipe)) for _ in range(2)] == [group, log]
    assert job_of(read_frame(pipe)[0]) == job
    with pytest.raises(Closed):
        read_frame(pipe)


def test_the_child_process_ends_silently_if_its_node_dies_during_a_job(tmp_path: Path) -> None:
    host, partition = dirty_partition(tmp_path)
    write_frame(job := BytesIO(), job_head(begin_pass(partition).job, 1e300))
    read_end, write_end = os.pipe()
    os.close(read_end)
    with open(write_end, "wb") as answers:
        command = [sys.executable, "-m", MODULE, tmp_path]
        done = subprocess.run(command, input=job.getvalue(), stdout=answers, stderr=subprocess.PIPE, timeout=60, check=False)
    assert (done.returncode, done.stderr) == (0, b"")
    host.disk.close()
