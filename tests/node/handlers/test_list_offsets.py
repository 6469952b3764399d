"""Tests of the ListOffsets handler, especially right after a leader change."""

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from quorumlog.metadata.image import Image
from quorumlog.node.handlers.list_offsets import handle_list_offsets
from quorumlog.node.kafka.api import Call
from quorumlog.node.replication.cold_reads import ColdReads
from quorumlog.node.replication.effects import Effects, PartitionListener
from quorumlog.partitions.log.timestamps import TimedOffset
from quorumlog.partitions.partition import ReplicaRole
from quorumlog.security.client import Client
from quorumlog.wire.errors import ErrorCode
from tests.fakes.disk import SimDisk
from tests.node.replication.single_node import NOW, TP, image_of, make_replicas
from tests.partitions.appending import inspect_and_append
from tests.partitions.stage import batch_of

LATEST, EARLIEST, MAX_TIMESTAMP = -1, -2, -3


class FakePartition:
    """A fake partition of a new leader that knows only its first 5 records to be committed."""

    role = ReplicaRole.LEADER
    leader_epoch = 7
    log_start_offset = local_start_offset = 0
    high_watermark = last_stable_offset = 5
    knows_committed = False
    config = SimpleNamespace(remote_storage_enable=False)

    @property
    def reader(self) -> FakePartition:
        return self

    status = replica = log = reader

    def check_leads(self) -> None:
        pass

    def check_client_epoch(self, leader_epoch: int) -> None:
        pass

    def epoch_at(self, offset: int) -> int:
        return offset

    def search_max_time(self, *, isolation_committed: bool):
        yield from ()
        return TimedOffset(4, 4000)

    def search_time(self, timestamp: int, *, isolation_committed: bool):
        yield from ()
        return TimedOffset(timestamp // 1000, timestamp) if timestamp < 5000 else None


def ask(partition: Any, timestamp: int, version: int) -> dict[str, Any]:
    return respond(partition, timestamp, version)["topics"][0]["partitions"][0]


def respond(partition: Any, timestamp: int, version: int, effects: Effects | None = None) -> Any:
    replicas = SimpleNamespace(get=lambda _tp, _image: partition, effects=effects)
    services: Any = SimpleNamespace(replicas=replicas, image=None, cold_reads=ColdReads([]))
    wanted = SimpleNamespace(partition_index=0, timestamp=timestamp, current_leader_epoch=-1)
    message = SimpleNamespace(replica_id=-1, isolation_level=0, topics=[SimpleNamespace(name="t", partitions=[wanted])])
    call = Call(version, message, None, Client("10.0.0.1"))
    return handle_list_offsets(services, call)


@pytest.mark.parametrize(("version", "code"), [(4, ErrorCode.leader_not_available), (5, ErrorCode.offset_not_available)])
def test_a_new_leader_does_not_guess_the_end(version: int, code: ErrorCode) -> None:
    """A new leader refuses to list the latest offset until its high watermark has caught up (KIP-207).

    The old leader may have reported a later end. Offsets that are known to be committed are listed meanwhile.
    """
    for timestamp in (LATEST, MAX_TIMESTAMP, 5000) if version >= 7 else (LATEST, 5000):
        refused = ask(FakePartition(), timestamp, version)
        assert (refused["error_code"], refused["offset"]) == (code, -1)
    assert ask(FakePartition(), EARLIEST, version)["offset"] == 0
    assert ask(FakePartition(), 3000, version)["offset"] == 3


def test_each_offset_has_the_epoch_of_its_record() -> None:
    """ListOffsets returns each offset with its record's leader epoch, and the latest offset with the current epoch.

    A consumer that starts there can validate its position with OffsetForLeaderEpoch.
    """
    partition = FakePartition()
    partition.replica.knows_committed, partition.log_start_offset = True, 2
    assert [ask(partition, timestamp, 7)["leader_epoch"] for timestamp in (LATEST, EARLIEST, MAX_TIMESTAMP)] == [7, 2, 4]


@pytest.mark.parametrize(("timestamp", "first"), [(-3, 7), (-4, 8), (-5, 9), (-6, 11), (-7, 99)])
def test_a_special_timestamp_is_unsupported_in_older_versions(timestamp: int, first: int) -> None:
    """A special timestamp that is newer than the ListOffsets version gets UNSUPPORTED_VERSION, as in Kafka."""
    partition = FakePartition()
    partition.replica.knows_committed = True
    for version in range(1, 12):
        answer = ask(partition, timestamp, version)
        assert (answer["error_code"] == ErrorCode.unsupported_version) is (version < first)
        assert timestamp in (-3, -4) or answer["offset"] == -1


def test_a_leader_lists_offsets_once_its_high_watermark_is_current() -> None:
    """A caught-up leader lists the latest offset, the offset of the newest record, and -1 for a later timestamp."""
    partition = FakePartition()
    partition.replica.knows_committed = True
    assert [ask(partition, timestamp, 7)["offset"] for timestamp in (LATEST, MAX_TIMESTAMP, 5000)] == [5, 4, -1]
    assert all(ask(partition, timestamp, 7)["error_code"] is ErrorCode.none for timestamp in (LATEST, MAX_TIMESTAMP, 5000))


def test_damage_that_a_search_by_time_finds_is_reported_at_once() -> None:
    """Corruption found by a timestamp search is reported at once, since an idle partition has no later trigger."""

    async def run() -> None:
        replicas = make_replicas()
        replicas.on_image(Image("c"), image_of(NOW, leader=1, leader_epoch=6), None)
        partition = replicas.partitions[TP]
        replicas.effects.perform(partition, [inspect_and_append(partition, batch_of([b"a"]), acks=-1, now=0.0, wall_ms=0)])
        await replicas.committed.wait_for(TP, 1)
        assert isinstance(replicas._disk, SimDisk)
        replicas._disk.corrupt(partition.log.active.path, partition.log.size - 1)
        corrupt = []

        class Repair(PartitionListener):
            def on_corruption(self, partition):
                corrupt.append(partition)

        replicas.effects.subscribe(Repair())
        response = await respond(partition, 0, 7, replicas.effects)
        assert response["topics"][0]["partitions"][0]["error_code"] == ErrorCode.kafka_storage_error
        assert corrupt == [partition]
        await replicas.close()

    asyncio.run(run())
