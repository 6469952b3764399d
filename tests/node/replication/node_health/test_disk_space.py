"""Tests that a node refuses records before its disk is full, and accepts them again when space is free."""

import asyncio
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any
from uuid import UUID

from quorumlog.host.ballast import Ballast
from quorumlog.host.ports import Volume
from quorumlog.metadata.requests import ReportDamage, ReportDamageReply
from quorumlog.node.replication.isr_updates import IsrUpdates
from quorumlog.node.replication.node_health.disk_space import BYTES_MAX, DiskSpace
from quorumlog.node.replication.schedule import ChangedPartitions
from quorumlog.partitions.partition import ReplicaRole
from tests.fakes.clock import SimClock
from tests.node.replication.stream_harness import ReplicaStreamHarness, image_of, play
from tests.partitions.stage import state_of

MIB = 1 << 20


@dataclass(eq=False)
class StubLeaderPartition:
    """A stub of a leader partition, with only the attributes that `IsrUpdates` reads."""

    isr: tuple[int, ...]
    tp: Any
    role: ReplicaRole = ReplicaRole.LEADER
    min_insync_replicas: int = 2
    topic_id: UUID | None = None
    damage: None = None


class FakeVolume:
    def __init__(self, total: int, free: int) -> None:
        self.total, self.free, self.asked = total, free, 0

    def __call__(self) -> Volume:
        self.asked += 1
        return Volume(self.total, self.free)


def test_writes_stop_below_the_minimum_free_space_and_resume_at_a_quarter_more() -> None:
    """Writes stop below the minimum free space, and resume at 125% of it. The disk is not measured for each batch."""
    volume = FakeVolume(1000 * MIB, 101 * MIB)
    space = DiskSpace(volume, least_free=100 * MIB)
    assert all(space.try_reserve(1024) for _ in range(1000))
    assert volume.asked == 1
    volume.free = 99 * MIB
    assert not [taken for taken in [space.try_reserve(1024) for _ in range(100)][50:] if taken]
    assert space.is_low
    for free, is_taken in ((110, False), (124, False), (125, True), (101, True), (99, False)):
        volume.free = free * MIB
        space.check()
        assert space.try_reserve(0) is is_taken, free


def test_a_twentieth_is_kept_free_and_never_more_than_a_gibibyte() -> None:
    """By default 5% of the disk is kept free, up to 1 GiB, and more of a small one. A disk of unknown size always has room."""
    assert DiskSpace(FakeVolume(100 * MIB, 5 * MIB)).least_free == 20 * MIB
    assert DiskSpace(FakeVolume(1000 * MIB, 5 * MIB)).least_free == 128 * MIB
    assert DiskSpace(FakeVolume(4000 * MIB, 5 * MIB)).least_free == 200 * MIB
    assert DiskSpace(FakeVolume(1 << 42, 1 << 41)).least_free == BYTES_MAX
    assert DiskSpace(FakeVolume(-1, -1)).try_reserve(1 << 50)
    assert not DiskSpace(FakeVolume(100 * MIB, 0)).try_reserve(1)
    assert DiskSpace(FakeVolume(100 * MIB, 0), least_free=0).try_reserve(0)


def test_a_compaction_needs_room_for_what_it_writes() -> None:
    """A compaction may use part of the reserved free space, but not all of it."""
    space = DiskSpace(FakeVolume(1000 * MIB, 50 * MIB), least_free=40 * MIB)
    assert space.can_rewrite(40 * MIB)
    assert not space.can_rewrite(41 * MIB)
    assert DiskSpace().can_rewrite(1 << 50)


class BallastedVolume:
    """A disk of 20 GiB that counts a real ballast file, and of which `left` bytes would be free without it."""

    def __init__(self, directory) -> None:
        self.left = 10_000 * MIB
        self.ballast = Ballast(str(directory))
        self.space = DiskSpace(lambda: Volume(20 << 30, self.left - self.ballast.size), ballast=self.ballast)

    def state_at(self, left_mib: int) -> tuple[int, bool, bool]:
        """Return the MiB of the ballast, and whether records and offsets are accepted."""
        self.left = left_mib * MIB
        self.space.check()
        return self.ballast.size // MIB, self.space.try_reserve(0), self.space.is_above_floor()


def test_records_stop_first_then_offsets_and_then_the_ballast_is_released(tmp_path) -> None:
    disk = BallastedVolume(tmp_path)
    assert disk.state_at(1088) == (64, True, True)
    assert disk.state_at(1087) == (64, False, True)
    assert disk.state_at(127) == (64, False, False)
    assert disk.state_at(64) == (0, False, True)  # another program has filled the disk, and groups can still work
    assert disk.state_at(31) == (0, False, False)


def test_records_are_accepted_again_only_when_the_ballast_is_back(tmp_path) -> None:
    disk = BallastedVolume(tmp_path)
    disk.state_at(64)
    assert disk.state_at(1087) == (0, False, True)
    assert disk.state_at(1343) == (64, False, True)
    assert disk.state_at(1344) == (64, True, True)


def test_a_ballast_that_cannot_be_made_is_logged_once(tmp_path, caplog) -> None:
    disk = BallastedVolume(tmp_path / "missing")
    assert disk.state_at(5000) == (0, True, True)
    assert caplog.text.count("cannot keep a ballast") == 1


def test_a_follower_without_room_has_its_leader_pause() -> None:
    """A follower with a full disk pauses replication, is proposed for ISR removal, and catches up once it has space."""

    async def script(stage: ReplicaStreamHarness) -> None:
        volume = FakeVolume(1000 * MIB, 500 * MIB)
        space = stage.follower.space = DiskSpace(volume)
        space.on_low = stage.follower.follower_side.on_low_space
        stage.show(image_of())
        first = stage.append(b"a record")
        await stage.until(lambda: stage.leader.partition.high_watermark == first)
        volume.free = 0
        space.check()
        leader = stage.leader.partition
        await stage.until(lambda: any(seen.is_paused for seen in leader.replica._followers.values()))
        assert leader.leader.isr_wanted(stage.leader.replicas._clock.now()) is None
        end = stage.append(b"another")
        assert leader.leader.isr_wanted(stage.leader.replicas._clock.now()) == (1,)
        await asyncio.sleep(0.05)
        assert stage.follower.partition.log_end_offset == first
        volume.free = 500 * MIB
        space.check()
        await stage.until(lambda: leader.high_watermark == end)

    play(script)


def test_a_pause_replaces_a_resume_that_is_not_sent_yet() -> None:
    """A follower whose disk fills again cancels its unsent resume, which would otherwise override the new pause."""

    async def script(stage: ReplicaStreamHarness) -> None:
        volume = FakeVolume(1000 * MIB, 500 * MIB)
        space = stage.follower.space = DiskSpace(volume)
        space.on_low = stage.follower.follower_side.on_low_space
        stage.show(image_of())
        first = stage.append(b"a record")
        await stage.until(lambda: stage.leader.partition.high_watermark == first)
        volume.free = 0
        space.check()
        await asyncio.sleep(0.05)
        volume.free = 500 * MIB
        space.check()
        (receiver,) = stage.follower.follower_side._receivers.values()
        receiver._core._resume_due(asyncio.get_running_loop().time())
        volume.free = 0
        space.check()
        await asyncio.sleep(0.05)
        stage.append(b"another")
        await asyncio.sleep(0.05)
        assert stage.follower.partition.log_end_offset == first

    play(script)


def test_a_leader_without_room_hands_over_where_others_are_in_sync() -> None:
    """A leader with a full disk requests a handover once, and only for partitions whose ISR can spare it."""
    asked: list[Any] = []

    async def request(one: Any, *, timeout_s: float) -> ReportDamageReply:
        asked.append(one)
        return ReportDamageReply(excluded=True, state=state_of(leader=2, leader_epoch=2, partition_epoch=2))

    def partition(*isr: int) -> Any:
        tp = SimpleNamespace(partition=len(isr))
        return StubLeaderPartition(isr, tp)

    replicas: Any = SimpleNamespace(node_id=1, by_id={}, effects=SimpleNamespace(subscribe=lambda _listener: None))
    session: Any = SimpleNamespace(broker_epoch=5)
    controller: Any = SimpleNamespace(request=request)
    nothing: Any = None
    changes = ChangedPartitions(replicas, SimClock(), part_size=10)
    updates = IsrUpdates(replicas, changes, nothing, nothing, controller, session, nothing, nothing, interval_s=1.0)
    for one in (partition(1, 2, 3), partition(1, 2)):
        updates.on_full(one)
    asyncio.run(updates._hand_over_full())
    asyncio.run(updates._hand_over_full())
    assert asked == [ReportDamage(1, 5, nothing, 3, is_full=True)]
