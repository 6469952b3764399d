"""A leader and a follower that replicate one partition over a simulated network."""

import asyncio
import random
import struct
from collections.abc import Awaitable, Callable
from typing import Any
from uuid import UUID

from quorumlog.host.ports import PeerStream
from quorumlog.metadata.image import Broker, Endpoint, Image, PartitionState, Topic
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.clocks.agreed_clock import AgreedClock
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.controller.failure_detector import FailureDetector
from quorumlog.node.repair.diverged_logs import DivergedLogs
from quorumlog.node.repair.range_repairs import RangeRepairs
from quorumlog.node.repair.strays import Strays
from quorumlog.node.replication.follower_side import FollowerSide
from quorumlog.node.replication.leader_side import LeaderSide
from quorumlog.node.replication.messages import SERVICE
from quorumlog.node.replication.node_health.disk_space import DiskSpace
from quorumlog.node.replication.replicas import Replicas
from quorumlog.node.tasks import Tasks
from quorumlog.partitions.partition import Partition, PartitionSettings
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.record import Record, build_batch
from tests.fakes.disk import SimDisk
from tests.fakes.store import SimStore
from tests.fakes.virtual_time import InlineWorker, LoopClock, run
from tests.partitions.appending import inspect_and_append
from tests.sim.peers import SimNetwork
from tests.support.waiting import async_wait_until

TOPIC_ID = UUID(int=7)
TP = TopicPartition("orders", 0)
PLACE = Endpoint("localhost", 9092)
LEADER, FOLLOWER = 1, 2


class Node:
    """The replication components of one node, on a simulated disk and network."""

    def __init__(
        self,
        network: SimNetwork,
        node_id: int,
        *,
        fsync: bool = True,
        ping_s: float = 0.01,
        has_readers: bool = False,
        min_insync: int = 2,
    ) -> None:
        rng, clock = random.Random(node_id), LoopClock()
        self.node_id = node_id
        self.fatal: list[BaseException] = []
        self.tasks = Tasks(self.fatal.append)
        self.replicas = Replicas(
            node_id=node_id, disk=SimDisk(rng), store=SimStore(rng), clock=clock,
            flush_worker=InlineWorker(), settings=PartitionSettings(fsync=fsync),
            broker_defaults={"min.insync.replicas": str(min_insync)}, incarnation_id=UUID(int=node_id), tasks=self.tasks,
        )  # fmt: skip
        peers = network.peers(node_id)
        self.leader_side = LeaderSide(self.replicas, clock=clock, message_bytes=4096, has_readers=has_readers)
        failure_detector = FailureDetector(ClusterView("c"), peers)
        self.space = DiskSpace()
        self.follower_side = FollowerSide(
            self.replicas,
            peers,
            failure_detector,
            clock,
            self.tasks,
            ping_s=ping_s,
            run_in_thread=self._in_thread,
            take_room=lambda size: self.space.try_reserve(size),  # noqa: PLW0108 - a test may replace the space
        )
        disk, effects = self.replicas._disk, self.replicas.effects
        strays = Strays(disk, clock, AgreedClock(clock), self.tasks)
        self.diverged_logs = DivergedLogs(strays, clock, InlineWorker(), effects, self.tasks, has_room=lambda _: True)
        self.range_repairs = RangeRepairs(
            self.replicas, strays, self.diverged_logs, peers, disk, clock, self.tasks, has_room=lambda _: True
        )
        self.range_repairs.start()
        self.in_thread = 0
        peers.serve_stream(SERVICE, self.leader_side.serve)

    async def _in_thread(self, work: Callable[[], Any]) -> Any:
        self.in_thread += 1
        await asyncio.sleep(0.1)
        return work()

    @property
    def partition(self) -> Partition:
        return self.replicas.partitions[TP]

    async def close(self) -> None:
        await self.range_repairs.close()
        await self.follower_side.close()
        await self.diverged_logs.close()
        await self.replicas.close()
        await self.tasks.close()


def image_of(
    *, leader: int = LEADER, epoch: int = 0, isr: tuple[int, ...] = (1, 2), elr: tuple[int, ...] = (), partition_epoch: int = 0
) -> Image:
    """Return a metadata image with one partition that has replicas on both nodes."""
    brokers = {node: Broker(node, node, UUID(int=node), UUID(int=20), PLACE, PLACE, None, False, False) for node in (1, 2)}
    state = PartitionState(TOPIC_ID, 0, (1, 2), isr, elr, leader, epoch, partition_epoch=epoch + partition_epoch)
    return Image(
        "c",
        index=epoch + 1,
        brokers=PersistentMap(brokers),
        topics=PersistentMap({"orders": Topic("orders", TOPIC_ID, PersistentMap({0: state}))}),
        topic_names=PersistentMap({TOPIC_ID: "orders"}),
    )


class ReplicaStreamHarness:
    """A leader and a follower that replicate over a simulated network."""

    def __init__(self, **settings: Any) -> None:
        self.network = SimNetwork()
        self.nodes = {node_id: Node(self.network, node_id, **settings) for node_id in (LEADER, FOLLOWER)}
        self.leader, self.follower = self.nodes[LEADER], self.nodes[FOLLOWER]

    def show(self, image: Image, *node_ids: int) -> None:
        for node_id in node_ids or self.nodes:
            self.nodes[node_id].replicas.on_image(Image("c"), image, None)

    def append(self, *values: bytes, at: int = LEADER, acks: int = -1) -> int:
        """Append the values as one batch on node `at`, and return the new log end offset."""
        return self.append_batch(build_batch([Record(offset=index, value=value) for index, value in enumerate(values)]), at, acks)

    def append_batch(self, batch: bytes, at: int = LEADER, acks: int = -1) -> int:
        replicas = self.nodes[at].replicas
        appended = inspect_and_append(replicas.partitions[TP], batch, acks=acks, now=0.0, wall_ms=1_700_000_000_000)
        replicas.effects.perform(replicas.partitions[TP], [appended])
        return appended.last_offset + 1

    async def connect(self) -> PeerStream:
        """Open a replication stream to the leader, on which the test acts as the follower."""
        peers = self.network.find(FOLLOWER)
        assert peers is not None
        return await peers.connect(LEADER, SERVICE, 1.0)

    async def until(self, condition: Callable[[], bool]) -> None:
        await async_wait_until(condition, timeout_s=5, pause_s=0.002)


def play(script: Callable[[ReplicaStreamHarness], Awaitable[None]], **settings: Any) -> None:
    async def main() -> None:
        stage = ReplicaStreamHarness(**settings)
        try:
            await script(stage)
        finally:
            for node in stage.nodes.values():
                await node.close()
            await stage.network.stop()
        assert [node.fatal for node in stage.nodes.values()] == [[], []]

    run(main())


def content(partition: Partition) -> bytes:
    """Return the bytes of all batches in the partition's log."""
    batches = bytearray()
    while partition.log_start_offset + (offset := _next_offset(batches)) < partition.log_end_offset:
        buffers, *_ = partition.log.read(offset, limit=partition.log_end_offset, max_bytes=1 << 20)
        batches += b"".join(buffers)
    return bytes(batches)


def _next_offset(batches: bytearray) -> int:
    """Return the offset that follows the last of the concatenated batches."""
    position = offset = 0
    while position < len(batches):
        base, length = struct.unpack_from(">qi", batches, position)
        offset = base + struct.unpack_from(">i", batches, position + 23)[0] + 1
        position += 12 + length
    return offset
