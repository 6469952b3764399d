"""Tests of the flusher, which fsyncs dirty partitions in rounds and writes their checkpoints."""

import asyncio
import threading
from collections.abc import Callable
from typing import Any

from quorumlog.host.ports import StorageError, WriteBatch
from quorumlog.host.worker import ThreadWorker
from quorumlog.node.replication.live.flusher import CHECKPOINT_INTERVAL_S, STORE_SYNC_INTERVAL_S, Flusher
from quorumlog.node.tasks import Tasks
from quorumlog.partitions.journal.journal import Journal
from tests.fakes.clock import SimClock


class FakeStore:
    def __init__(self, events: list[str]) -> None:
        self._events = events

    def write(self, batch: WriteBatch) -> None:
        self._events.append("write")

    def wait_while_behind(self) -> None:
        """Return at once, because there is no background work."""

    def sync(self) -> None:
        self._events.append("sync store")


class FakeDisk:
    """A fake disk that records each fsync, and blocks it until the harness's `gate` is set."""

    def __init__(self, stage: FlusherHarness) -> None:
        self._stage = stage

    def sync_all(self, files: list[str], _directories: list[str]) -> None:
        assert files
        assert threading.current_thread().name.startswith("flusher")
        assert self._stage.gate.wait(5)
        if self._stage.error is not None:
            raise self._stage.error
        self._stage.events.append(f"sync {' '.join(files)}")


class FakeFlush:
    """A fake flush of one partition that records when its checkpoint is added to a batch."""

    def __init__(self, stage: FlusherHarness, name: str) -> None:
        self._stage, self._name = stage, name
        self.disk, self.files, self.directories, self.store = FakeDisk(stage), [name], list[str](), None
        self.unneeded = None

    def checkpoint(self, batch: WriteBatch) -> None:
        self._stage.events.append(f"checkpoint {self._name}")
        batch.put(self._name.encode(), b"")


class FakePartition:
    def __init__(self, stage: FlusherHarness, name: str) -> None:
        self._stage, self.name = stage, name
        self.is_due = True
        self.flushes = self

    def begin_small(self) -> None:
        """Offer nothing to the journal."""

    def begin(self) -> FakeFlush | None:
        self._stage.events.append(f"begin {self.name}")
        return FakeFlush(self._stage, self.name) if self.is_due else None

    def end(self, _flush: FakeFlush) -> bool:
        self._stage.events.append(f"end {self.name}")
        return True


class FlusherHarness:
    """A flusher with a fake disk, store and partitions, which record their calls in `events`."""

    def __init__(self) -> None:
        self.events: list[str] = []
        self.fatal: list[BaseException] = []
        self.error: StorageError | None = None
        self.gate = threading.Event()
        self.gate.set()
        self.clock = SimClock()
        self.flushed: Callable[[Any], None] = lambda _partition: None
        store: Any = FakeStore(self.events)
        workers = ThreadWorker("flusher"), ThreadWorker("store")
        self.flusher = Flusher(
            store, Journal(FakeDisk(self)), self.clock, *workers, Tasks(self.fatal.append), on_flushed=self._on_flushed
        )

    def _on_flushed(self, partitions: Any) -> None:
        for partition in partitions:
            self.events.append(f"tell {partition.name}")
            self.flushed(partition)

    async def idle(self) -> None:
        """Wait until no flush round is running."""
        await asyncio.sleep(0)
        while self.flusher._is_syncing:  # noqa: ASYNC110 - a round that fails notifies nobody
            await asyncio.sleep(0.001)
        await asyncio.sleep(0)  # a task that has failed reports it

    def partition(self, name: str) -> Any:
        return FakePartition(self, name)


def run_scenario(script: Callable[[FlusherHarness], Any]) -> None:
    async def main() -> None:
        await script(FlusherHarness())

    asyncio.run(main())


def test_one_round_flushes_all_dirty_partitions() -> None:
    """A round fsyncs all files, then stores all checkpoints in one write, and then reports each partition."""

    async def script(stage: FlusherHarness) -> None:
        a, b = stage.partition("a"), stage.partition("b")
        for partition in (a, b, a):
            stage.flusher.mark(partition)
        await stage.flusher.close()
        assert stage.events == [
            *("begin a", "begin b"),
            *("sync a b", "checkpoint a", "checkpoint b", "write"),
            *("end a", "end b", "tell a", "tell b"),
        ]
        assert (stage.flusher.rounds, stage.flusher.files_synced) == (1, 2)

    run_scenario(script)


def test_no_round_begins_after_the_close() -> None:
    """Retention can mark a partition while the node stops. A round would then run beside the partition's own last sync."""

    async def script(stage: FlusherHarness) -> None:
        await stage.flusher.close()
        stage.flusher.mark(stage.partition("a"))
        await stage.idle()
        assert (stage.events, stage.fatal) == ([], [])

    run_scenario(script)


def test_a_partition_marked_during_a_round_is_flushed_in_the_next() -> None:
    """A partition that becomes dirty during an fsync gets another round, because that fsync may miss its bytes."""

    async def script(stage: FlusherHarness) -> None:
        a, b = stage.partition("a"), stage.partition("b")
        stage.gate.clear()
        stage.flusher.mark(a)
        await asyncio.sleep(0)
        stage.flusher.mark(a)
        stage.flusher.mark(b)
        stage.gate.set()
        await stage.flusher.close()
        assert [event for event in stage.events if event.startswith(("begin", "tell"))] == [
            *("begin a", "tell a"),
            *("begin a", "begin b", "tell a", "tell b"),
        ]
        assert stage.flusher.rounds == 2

    run_scenario(script)


def test_the_flush_callback_can_mark_a_partition_dirty_again() -> None:
    """A partition that the `on_flushed` callback marks as dirty is flushed in another round."""

    async def script(stage: FlusherHarness) -> None:
        a = stage.partition("a")

        def once_more(partition: Any) -> None:
            stage.flushed = lambda _partition: None
            stage.flusher.mark(partition)

        stage.flushed = once_more
        stage.flusher.mark(a)
        await stage.flusher.close()
        assert stage.events.count("tell a") == 2

    run_scenario(script)


def test_a_removed_partition_is_not_flushed() -> None:
    """The flusher skips a partition after `forget`, and `wait_for_round_end` waits for the running fsync."""

    async def script(stage: FlusherHarness) -> None:
        a, b = stage.partition("a"), stage.partition("b")
        stage.gate.clear()
        stage.flusher.mark(a)
        await asyncio.sleep(0)
        stage.flusher.mark(b)
        stage.flusher.forget(b)
        over = asyncio.create_task(stage.flusher.wait_for_round_end())
        await asyncio.sleep(0.01)
        assert not over.done()
        stage.gate.set()
        await over
        assert "sync a" in stage.events
        await stage.flusher.close()
        assert "begin b" not in stage.events
        await stage.flusher.wait_for_round_end()

    run_scenario(script)


def test_waiting_for_an_empty_round_returns() -> None:
    """`wait_for_round_end` returns even if the only dirty partition was removed before the round began.

    A deletion waits for the round, and no other partition may become dirty for a long time.
    """

    async def script(stage: FlusherHarness) -> None:
        a = stage.partition("a")
        stage.flusher.mark(a)
        stage.flusher.forget(a)
        async with asyncio.timeout(10):
            await stage.flusher.wait_for_round_end()

    run_scenario(script)


def test_an_already_synced_partition_causes_no_disk_access() -> None:
    """A marked partition that has been synced in the meantime causes no fsync and no checkpoint."""

    async def script(stage: FlusherHarness) -> None:
        a = stage.partition("a")
        a.is_due = False
        stage.flusher.mark(a)
        await stage.flusher.close()
        assert stage.events == ["begin a"]

    run_scenario(script)


def test_checkpoints_are_written_once_per_interval() -> None:
    """One write per interval stores the latest checkpoint of each partition flushed since the previous write."""

    async def script(stage: FlusherHarness) -> None:
        a, b = stage.partition("a"), stage.partition("b")
        for partition in (a, a, b):
            stage.flusher.mark(partition)
            await stage.idle()
        assert [event for event in stage.events if "checkpoint" in event] == ["checkpoint a"]
        stage.clock.advance(CHECKPOINT_INTERVAL_S)
        stage.events.clear()
        stage.flusher.mark(b)
        await stage.flusher.close()
        assert stage.events == ["begin b", "sync b", "checkpoint a", "checkpoint b", "write", "end b", "tell b"]

    run_scenario(script)


def test_the_last_flush_is_checkpointed_without_further_writes() -> None:
    """A pending checkpoint is written after the interval, even if no partition becomes dirty again."""

    async def script(stage: FlusherHarness) -> None:
        a = stage.partition("a")
        for _ in range(2):
            stage.flusher.mark(a)
            await stage.idle()
        stage.clock.advance(CHECKPOINT_INTERVAL_S)
        stage.events.clear()
        await asyncio.sleep(3 * CHECKPOINT_INTERVAL_S)
        await stage.flusher.close()
        assert stage.events == ["checkpoint a", "write"]

    run_scenario(script)


def test_a_removed_partition_gets_no_checkpoint() -> None:
    """The pending checkpoint of a removed partition is dropped.

    The topic may have been recreated, and the checkpoint would describe records of the old one.
    """

    async def script(stage: FlusherHarness) -> None:
        a, b = stage.partition("a"), stage.partition("b")
        for partition in (a, b, a):
            stage.flusher.mark(partition)
            await stage.idle()
        stage.events.clear()
        stage.flusher.forget(a)
        stage.clock.advance(CHECKPOINT_INTERVAL_S)
        stage.flusher.mark(b)
        await stage.flusher.close()
        assert [event for event in stage.events if "checkpoint" in event] == ["checkpoint b"]

    run_scenario(script)


def test_the_store_is_synced_once_per_interval() -> None:
    """The store is synced periodically, so that a power cut loses at most a second of checkpoints."""

    async def script(stage: FlusherHarness) -> None:
        for _ in range(3):
            stage.flusher.mark(stage.partition("a"))
            await stage.idle()
            stage.clock.advance(STORE_SYNC_INTERVAL_S * 0.6)
        await stage.flusher.close()
        assert stage.events.count("sync store") == 1

    run_scenario(script)


def test_a_failed_fsync_is_fatal() -> None:
    """A failed fsync is fatal: the disk's content is unknown, so no flush is reported or checkpointed."""

    async def script(stage: FlusherHarness) -> None:
        stage.error = StorageError("no more disk")
        stage.flusher.mark(stage.partition("a"))
        await stage.idle()
        await asyncio.sleep(0)
        assert [str(error) for error in stage.fatal] == ["no more disk"]
        assert stage.events == ["begin a"]
        await stage.flusher.close()

    run_scenario(script)
