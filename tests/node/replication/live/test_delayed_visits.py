"""Tests of `DelayedVisits`, which visits a partition some time after any write to it."""

import asyncio
from types import SimpleNamespace

from quorumlog.host.ports import StorageError
from quorumlog.node.loop_budget import TURN_S
from quorumlog.node.replication.live.delayed_visits import AT_ONCE_MAX, EARLY_FRACTION, DelayedVisits
from quorumlog.node.tasks import Tasks
from tests.fakes.virtual_time import run

DELAY_S = 5.0


class FakePartition:
    def __init__(self):
        self.visited_at = []
        self.status = SimpleNamespace(is_retired=False)


def note_time(partitions):
    for partition in partitions:
        partition.visited_at.append(asyncio.get_running_loop().time())


def new_visits(visit=note_time, on_fatal=lambda _: None):
    return DelayedVisits(visit, Tasks(on_fatal), "visits", delay_s=DELAY_S)


def test_many_writes_cause_one_visit_and_a_later_write_another():
    async def script():
        partition, visits = FakePartition(), new_visits()
        for _ in range(10):
            visits.mark([partition])
            await asyncio.sleep(0.1)
        await asyncio.sleep(100.0)
        assert partition.visited_at == [DELAY_S]
        visits.mark([partition])
        await asyncio.sleep(100.0)
        assert len(partition.visited_at) == 2
        await visits.close()

    run(script())


def test_partitions_that_are_due_at_about_the_same_time_share_a_wake_up():
    async def script():
        partitions, visits = [FakePartition() for _ in range(3)], new_visits()
        for partition in partitions:
            visits.mark([partition])
            await asyncio.sleep(0.75 * EARLY_FRACTION * DELAY_S)
        await asyncio.sleep(100.0)
        assert [partition.visited_at for partition in partitions] == [
            [DELAY_S],
            [DELAY_S],
            [(1 + 1.5 * EARLY_FRACTION) * DELAY_S],
        ]
        await visits.close()

    run(script())


def test_long_visits_are_divided_by_time():
    async def script():
        partitions = [FakePartition() for _ in range(6)]
        clock = SimpleNamespace(now=lambda: 0.6 * TURN_S * sum(len(partition.visited_at) for partition in partitions))
        visits = DelayedVisits(note_time, Tasks(lambda _: None), "visits", delay_s=DELAY_S, clock=clock)
        visits.mark(partitions)
        await asyncio.sleep(DELAY_S + 1.0)
        times = [at for partition in partitions for at in partition.visited_at]
        assert [times.count(at) for at in times] == [2] * 6
        await visits.close()

    run(script())


def test_many_partitions_are_visited_a_few_at_a_time():
    async def script():
        partitions, visits = [FakePartition() for _ in range(3 * AT_ONCE_MAX)], new_visits()
        visits.mark(partitions)
        await asyncio.sleep(DELAY_S + 1.0)
        times = [at for partition in partitions for at in partition.visited_at]
        assert len(times) == len(partitions)
        assert max(times.count(at) for at in times) == AT_ONCE_MAX
        await visits.close()

    run(script())


def test_a_forgotten_partition_is_not_visited():
    async def script():
        partition, visits = FakePartition(), new_visits()
        visits.mark([partition])
        visits.forget(partition)
        await asyncio.sleep(100.0)
        assert partition.visited_at == []
        await visits.close()

    run(script())


def test_a_storage_error_during_a_visit_is_fatal():
    def fail(_partitions):
        raise StorageError("full")

    async def script():
        fatal = []
        visits = new_visits(fail, fatal.append)
        visits.mark([FakePartition()])
        await asyncio.sleep(100.0)
        assert [str(error) for error in fatal] == ["full"]
        await visits.close()

    run(script())
