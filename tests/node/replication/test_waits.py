"""Tests of `OffsetWaits` and `ReadWaits`, which wake the requests that wait for a partition."""

import asyncio
import gc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.node.replication.waits import OffsetWaits, ReadWaits
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition

TP, OTHER = TopicPartition("t", 0), TopicPartition("t", 1)


@given(offsets=st.lists(st.integers(0, 50), max_size=20), marks=st.lists(st.integers(0, 60), max_size=20))
def test_a_wait_completes_exactly_when_its_offset_is_reached(offsets: list[int], marks: list[int]) -> None:
    """A wait completes if and only if a released offset has reached the awaited offset."""

    async def run() -> None:
        waits = OffsetWaits()
        futures = [(offset, waits.wait_for(TP, offset)) for offset in sorted(offsets)]
        for mark in marks:
            waits.release(TP, mark)
        assert [future.done() for _, future in futures] == [bool(marks) and offset <= max(marks) for offset, _ in futures]

    asyncio.run(run())


def test_a_wait_that_fails_when_nobody_waits_any_more_is_no_error() -> None:
    """Failing an abandoned wait does not make asyncio log an unretrieved exception.

    A wait is abandoned when its request is cancelled, and fails if the ISR then becomes too small.
    """
    logged: list[dict[str, object]] = []

    async def run() -> None:
        asyncio.get_running_loop().set_exception_handler(lambda _, context: logged.append(context))
        waits = OffsetWaits()
        waits.wait_for(TP, 1)
        waits.fail(TP, ClusterError(ErrorCode.not_enough_replicas_after_append, "two of three are gone"))

    asyncio.run(run())
    gc.collect()
    assert not logged


def test_another_partition_is_left_alone() -> None:
    """Releasing an offset of one partition does not complete a wait on another partition."""

    async def run() -> None:
        waits = OffsetWaits()
        future = waits.wait_for(TP, 1)
        waits.release(OTHER, 5)
        assert not future.done()

    asyncio.run(run())


def test_a_failed_wait_carries_the_reason() -> None:
    """A wait that fails on a leader change raises that error, even if its offset is released later."""

    async def run() -> None:
        waits = OffsetWaits()
        future = waits.wait_for(TP, 1)
        waits.fail(TP, ClusterError(ErrorCode.not_leader_or_follower, "moved"))
        waits.release(TP, 5)
        with pytest.raises(ClusterError, match="moved"):
            await future

    asyncio.run(run())


def test_a_read_is_woken_by_any_of_its_partitions_until_it_is_removed() -> None:
    """A read that waits on two partitions is woken by either of them, and by neither after its removal."""

    async def run() -> None:
        waits, event = ReadWaits(), asyncio.Event()
        waits.add([TP, OTHER], event.set)
        waits.wake(OTHER)
        assert event.is_set()
        event.clear()
        waits.remove([TP, OTHER], event.set)
        waits.wake(TP)
        assert not event.is_set()

    asyncio.run(run())
