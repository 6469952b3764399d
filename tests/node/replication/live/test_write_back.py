"""Tests of the journal file's creation, write-backs and removal."""

import asyncio
import errno
from collections.abc import Awaitable, Callable

import pytest

from quorumlog.host.ports import StorageError, Volume
from quorumlog.node.replication.live.flusher import Flusher
from quorumlog.node.replication.live.settling import Settling
from quorumlog.node.replication.live.write_back import CREATED_AGAIN_AFTER_S, WriteBack
from quorumlog.node.replication.node_health.disk_space import DiskSpace
from quorumlog.node.tasks import Tasks
from quorumlog.partitions.journal.file import JOURNAL
from quorumlog.partitions.journal.journal import WRITTEN_BACK_WITHIN_S
from quorumlog.partitions.keys import read_checkpoint
from quorumlog.raft.identity import needs_journal
from tests.fakes.virtual_time import InlineWorker, LoopClock, run
from tests.partitions.journal.stage import Storage


class LateWorker(InlineWorker):
    delay_s = 0.01

    async def run(self, work):
        await asyncio.sleep(self.delay_s)
        return work()


class Node(Storage):
    """The storage, flusher and write-back task of a freshly started node that has no journal file yet."""

    def __init__(self, *, journal_bytes: int = 1, free: int = 1 << 30) -> None:
        super().__init__()
        self.cut_power()
        self.start()
        self.elect(self.logs[0])
        self.errors: list[BaseException] = []
        self.tasks, self.flush_worker = Tasks(self.errors.append), LateWorker()
        workers = self.flush_worker, InlineWorker()
        self.flusher = Flusher(self.store, self.journal, LoopClock(), *workers, self.tasks, on_flushed=lambda _: None)
        settling = Settling(self.flusher, LoopClock(), self.tasks)
        self.flusher._on_journaled = settling.on_journaled
        space = DiskSpace(lambda: Volume(1 << 30, free), least_free=0)
        parts = self.journal, self.disk, self.store, space, LateWorker(), self.tasks
        self.writer = WriteBack(
            *parts,
            journal_bytes=journal_bytes,
            wait_for_round_end=self.flusher.wait_for_round_end,
            settle_logs=settling.settle_all,
        )

    async def produce(self, count: int = 2, *, pause_s: float = 0.1) -> None:
        for _ in range(count):
            self.append(b"a")
            self.flusher.mark(self.logs[0])
            await asyncio.sleep(pause_s)

    @property
    def is_synced(self) -> bool:
        return self.logs[0].log.active.unwritten_from is None and not any(map(self.disk.unsynced_bytes, self.disk.files("logs")))

    @property
    def is_without_journal(self) -> bool:
        return self.disk.list("") == ["logs"] and not needs_journal(self.store) and self.is_synced


def play(script: Callable[[Node], Awaitable[None]], **options: int) -> None:
    """Run the script on a new node, cut the power, and check that every record survives."""

    async def main() -> None:
        node = Node(**options)
        await script(node)
        await node.tasks.close()
        assert (node.errors, node.watch.violation) == ([], None)
        expected = node.values()
        node.cut_power()
        assert node.start().torn_tails == {}
        assert node.values() == expected

    run(main())


def test_the_first_small_batch_creates_the_file_and_segments_are_synced_later() -> None:
    async def script(node: Node) -> None:
        await asyncio.sleep(100)
        assert node.is_without_journal
        await node.produce()
        assert needs_journal(node.store) and not node.is_synced
        await asyncio.sleep(WRITTEN_BACK_WITHIN_S + 1)
        assert node.is_synced
        before = node.disk.sync_count
        await asyncio.sleep(1000)
        assert node.disk.sync_count == before

    play(script)


def test_write_backs_keep_the_journal_from_filling_up() -> None:
    async def script(node: Node) -> None:
        await node.produce(100)
        assert node.watch.seen["new starts"] > 3
        assert node.watch.seen["full rings"] == 0

    play(script, journal_bytes=1 << 17)


def test_the_records_that_a_write_back_releases_have_a_durable_checkpoint() -> None:
    async def script(node: Node) -> None:
        await node.produce(4)
        node.journal.on_due(0.0)
        await asyncio.sleep(0.5)
        log = node.logs[0].log
        assert read_checkpoint(node.store, log.keys).recovery_point == log.end_offset
        assert node.store.unsynced_count() == 0

    play(script)


@pytest.mark.parametrize("options", [{"journal_bytes": 0}, {"free": 1 << 18}], ids=str)
def test_without_a_size_or_space_each_segment_is_synced(options: dict[str, int]) -> None:
    async def script(node: Node) -> None:
        await node.produce()
        assert node.is_without_journal

    play(script, **options)


def test_a_file_that_cannot_be_created_is_tried_again_later() -> None:
    async def script(node: Node) -> None:
        node.disk.fail_next("append", errno.ENOSPC, JOURNAL)
        await node.produce(5)
        assert node.is_without_journal
        await asyncio.sleep(CREATED_AGAIN_AFTER_S)
        await node.produce()
        assert not node.is_synced

    play(script)


@pytest.mark.parametrize("path", ["logs", JOURNAL])
def test_a_failed_write_back_stops_the_node_and_leaves_the_file(path: str) -> None:
    async def script(node: Node) -> None:
        await node.produce()
        node.disk.fail_next("sync", path=path)
        await node.writer.close()
        assert isinstance(node.errors.pop(), StorageError)
        assert node.disk.exists(JOURNAL)

    play(script)


def test_a_round_during_a_write_back_is_synced_before_the_removal() -> None:
    async def script(node: Node) -> None:
        await node.produce()
        node.journal.on_due(0.0)
        await asyncio.sleep(1.5 * LateWorker.delay_s)  # the segment is synced, the new start is not
        await node.produce(1, pause_s=0.001)
        await node.writer.close()
        assert node.is_without_journal

    play(script)


def test_the_file_is_removed_after_the_round_that_syncs_it() -> None:
    async def script(node: Node) -> None:
        await node.produce()
        node.flush_worker.delay_s = 5.0
        await node.produce(1)
        await node.writer.close()
        await node.flusher.close()
        assert node.is_without_journal

    play(script)


@pytest.mark.parametrize("count", [1, 3, 8])
def test_the_journal_can_be_closed_at_any_time(count: int) -> None:
    async def script(node: Node) -> None:
        await node.produce(count, pause_s=0.007)
        await node.writer.close()
        await node.produce()
        assert node.is_without_journal

    play(script)


def test_a_deleted_segment_is_closed_soon() -> None:
    async def script(node: Node) -> None:
        await node.produce()
        log = node.logs[0].log
        file = log.active.file
        log.roll(1000)
        log.raise_start(log.end_offset)
        await node.produce(1)
        with pytest.raises(StorageError, match="closed"):
            file.size()

    play(script)
