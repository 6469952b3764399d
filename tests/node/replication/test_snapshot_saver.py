"""Tests of `DerivedSaver`, which saves the state derived from a log some time after any write to the log."""

import asyncio
from types import SimpleNamespace
from typing import Any

from quorumlog.host.ports import StorageError
from quorumlog.node.replication.snapshot_saver import AT_ONCE_MAX, SAVED_AFTER_S, DerivedSaver
from quorumlog.node.tasks import Tasks
from tests.fakes.virtual_time import run


class FakePartition:
    def __init__(self, error: StorageError | None = None) -> None:
        self.saved_at: list[float] = []
        self._error = error
        self.status = SimpleNamespace(is_retired=False)

    @property
    def flushes(self) -> "FakePartition":
        return self

    def save_derived(self) -> None:
        if self._error is not None:
            raise self._error
        self.saved_at.append(asyncio.get_running_loop().time())


def test_a_partition_is_saved_a_while_after_it_was_written() -> None:
    """Many writes to a partition cause one delayed save, and a later write causes another save."""

    async def script() -> None:
        partition: Any = FakePartition()
        saver = DerivedSaver(Tasks(lambda _: None))
        for _ in range(10):
            saver.mark(partition)
            await asyncio.sleep(0.1)
        await asyncio.sleep(100.0)
        assert partition.saved_at == [SAVED_AFTER_S]
        saver.mark(partition)
        await asyncio.sleep(100.0)
        assert len(partition.saved_at) == 2
        await saver.close()

    run(script())


def test_many_partitions_are_saved_a_few_at_a_time() -> None:
    """At most `AT_ONCE_MAX` partitions are saved at a time, so that other tasks need not wait for all saves."""

    async def script() -> None:
        partitions: list[Any] = [FakePartition() for _ in range(3 * AT_ONCE_MAX)]
        saver = DerivedSaver(Tasks(lambda _: None))
        for partition in partitions:
            saver.mark(partition)
        await asyncio.sleep(SAVED_AFTER_S + 1.0)
        times = [at for partition in partitions for at in partition.saved_at]
        assert len(times) == len(partitions)
        assert max(times.count(at) for at in times) == AT_ONCE_MAX
        await saver.close()

    run(script())


def test_a_forgotten_partition_is_not_saved() -> None:
    """A partition that was removed from the saver is not saved, because it may no longer exist."""

    async def script() -> None:
        partition: Any = FakePartition()
        saver = DerivedSaver(Tasks(lambda _: None))
        saver.mark(partition)
        saver.forget(partition)
        await asyncio.sleep(100.0)
        assert partition.saved_at == []
        await saver.close()

    run(script())


def test_a_storage_error_during_a_save_is_fatal() -> None:
    """A storage error during a save is reported as fatal, so that the node stops."""

    async def script() -> None:
        told: list[BaseException] = []
        partition: Any = FakePartition(StorageError("full"))
        saver = DerivedSaver(Tasks(told.append))
        saver.mark(partition)
        await asyncio.sleep(100.0)
        assert [str(error) for error in told] == ["full"]
        await saver.close()

    run(script())
