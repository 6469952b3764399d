"""Tests that the logs of a node keep within its limits on files and memory, and behave as they do without them."""

from dataclasses import replace
from typing import Any
from unittest.mock import patch
from uuid import UUID

import pytest

from quorumlog.host.ports import StorageError, WriteBatch
from quorumlog.partitions.budgets import EXHAUSTED_MISSES, MINUTE_S, StorageBudgets, StorageLimit
from quorumlog.partitions.keys import Keys
from quorumlog.partitions.log.rebuild import rebuild
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.producers.history import SNAPSHOTS_KEPT
from quorumlog.partitions.producers.states import PRODUCER_BYTES
from tests.fakes.store import SimStore
from tests.partitions.stage import SETTINGS, TOPIC_ID, TP, Host, send, state_of, stored


class SharedHost(Host):
    """A host with several logs, which share its budgets."""

    def __init__(self, **limits: int) -> None:
        super().__init__(settings=replace(SETTINGS, **limits))

    def start(self, count: int, *, leader_epoch: int = 1) -> list[Partition]:
        self.budgets = StorageBudgets(self.settings)
        parts = {"disk": self.disk, "store": self.store, "config": self.config, "settings": self.settings}
        logs = [Partition.open(TP, UUID(int=n), node_id=1, wall_ms=1000, budgets=self.budgets, **parts) for n in range(count)]
        for log in logs:
            log.apply_state(state_of(leader=1, leader_epoch=leader_epoch, partition_epoch=1, topic_id=log.topic_id), 0.0)
        return logs


def test_a_limit_is_exhausted_for_a_while_after_many_misses() -> None:
    now = 0.0
    limit = StorageLimit(10, lambda: now)
    for _ in range(3):
        limit.note_misses(EXHAUSTED_MISSES - 1)
        now += MINUTE_S
        assert not limit.is_exhausted
    limit.note_misses(EXHAUSTED_MISSES)
    assert limit.is_exhausted
    now += 2 * MINUTE_S
    assert not limit.is_exhausted


# --- files


def test_more_written_logs_than_descriptors_lose_nothing_in_a_power_failure() -> None:
    host = SharedHost(segment_files_open_max=8)
    files, plain_open = [], host.disk.open
    with patch.object(host.disk, "open", lambda path: files.append(plain_open(path)) or files[-1]):
        logs = host.start(30)
        for _ in range(6):
            for log in logs:
                send(log, [bytes(300)])
                assert sum(file.has_descriptor for file in files) == host.budgets.files.used <= 8
            for log in logs:
                host.flush(log)
        written = [stored(log) for log in logs]
        assert sum(file.has_descriptor for file in files) == 8
    host.crash(power=True)
    assert [stored(log) for log in host.start(30, leader_epoch=2)] == written


def test_a_rebuild_needs_few_descriptors_although_it_has_no_limit() -> None:
    host = Host()
    partition = host.leader()
    for _ in range(20):
        send(partition, [bytes(700)])
    partition.close()
    files, open_counts, plain_open = [], [], host.disk.open

    def counted_open(path: str) -> Any:
        files.append(plain_open(path))
        open_counts.append(sum(file.has_descriptor for file in files))
        return files[-1]

    with patch.object(host.disk, "open", counted_open):
        rebuild(host.disk, host.store, wall_ms=1000)
    assert max(open_counts) <= 2


def test_closed_logs_count_towards_no_limit() -> None:
    host = SharedHost()
    for log in host.start(3):
        send(log, [b"a"], producer_id=1, base_sequence=0)
        assert (host.budgets.files.used, host.budgets.producers.used) == (1, PRODUCER_BYTES)
        log.close()
    assert (host.budgets.files.used, host.budgets.producers.used) == (0, 0)


def test_a_file_that_somebody_has_removed_keeps_its_descriptor_until_it_is_restored() -> None:
    host = SharedHost(segment_files_open_max=8)
    first, *others = host.start(20)
    send(first, [b"last copy"])
    host.disk.delete(first.log.active.path)
    for log in others:
        send(log, [b"a"])
    first.log.restore_file(first.log.active)
    assert b"last copy" in host.disk.read_file(first.log.active.path)


def test_nothing_is_appended_to_a_file_that_was_removed_while_it_was_suspended() -> None:
    host = SharedHost(segment_files_open_max=8)
    first, *others = logs = host.start(20)
    for log in logs:
        send(log, [b"a"])
    host.disk.delete(first.log.active.path)
    assert first.log.active.written_file().size_at_path() == 0, "so the periodic check reports it"
    with pytest.raises(StorageError, match="removed or changed"):
        send(first, [b"b"])
    assert send(others[0], [b"b"]) == 1


def test_a_removed_file_refuses_small_batches_too_until_its_segment_is_truncated() -> None:
    host = SharedHost(segment_files_open_max=8)
    for log in (logs := host.start(20)):
        send(log, [b"a"])
    segment = logs[0].log.active
    host.disk.delete(segment.path)
    assert segment.read(0, 10) == b""
    with pytest.raises(StorageError, match="removed or changed"):
        segment.append_in_memory(b"batch", 2, 0)
    segment.truncate(0, 0)
    segment.append([b"batch"], size=5, next_offset=1, max_timestamp=0)
    assert segment.read(0, 10) == b"batch"


# --- producers


def test_past_producers_stay_within_the_limit_and_are_still_known_after_a_restart() -> None:
    host = SharedHost(producer_bytes_total_max=20 * PRODUCER_BYTES)
    logs = host.start(2)
    for leader_epoch in (2, 3):
        for log in logs:
            for producer_id in range(100):  # the second time, each batch is a duplicate
                assert send(log, [b"a"], producer_id=producer_id, base_sequence=0) == producer_id
                assert host.budgets.producers.used <= host.budgets.producers.maximum
            host.flush(log)
        host.crash(power=True)
        logs = host.start(2, leader_epoch=leader_epoch)


def test_a_crowd_of_producers_does_not_displace_those_of_a_modest_log() -> None:
    host = SharedHost(producer_bytes_total_max=20 * PRODUCER_BYTES)
    modest, crowded = host.start(2)
    for sequence in range(30):
        for producer_id in range(5):
            send(modest, [b"a"], producer_id=producer_id, base_sequence=sequence)
            send(crowded, [b"a"], producer_id=5 * sequence + producer_id, base_sequence=0)
    assert host.budgets.producers.misses == 0


def test_a_snapshot_reads_no_earlier_ones_and_keeps_those_of_the_segments() -> None:
    host = Host()
    partition = host.leader()
    with patch.object(SimStore, "scan") as scan:
        for _ in range(60):
            send(partition, [bytes(200)])
            partition.log.save_derived()
        assert scan.call_count == 0
    partition.close()
    partition = host.leader(leader_epoch=2)
    for _ in range(2):
        send(partition, [bytes(200)])
        partition.log.save_derived()
    keys = Keys(TOPIC_ID, 0)
    offsets = {keys.number_of(key) for key, _ in host.store.scan(*keys.of_kind(b"p"))}
    assert offsets == {segment.base_offset for segment in partition.log.segments[1:]} | set(range(63 - SNAPSHOTS_KEPT, 63))
    assert partition.size == sum(segment.size for segment in partition.log.segments)


def test_compaction_deletes_the_old_snapshots_of_merged_segments_but_not_the_newest() -> None:
    host = Host()
    partition = host.leader()
    for _ in range(10):
        send(partition, [bytes(700)])
    batch = WriteBatch()
    partition.log.derived.history.on_merged(range(1, 9), batch)
    host.store.write(batch)
    keys = Keys(TOPIC_ID, 0)
    assert [keys.number_of(key) for key, _ in host.store.scan(*keys.of_kind(b"p"))] == list(range(10 - SNAPSHOTS_KEPT, 10))
