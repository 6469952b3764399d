"""A harness that runs several complete nodes on virtual time. Node 1 is the only voter, and tests assign replicas."""

import asyncio
import random
from contextlib import asynccontextmanager
from uuid import UUID

from quorumlog.host.ports import Volume
from quorumlog.local.memory.objects import MemoryObjects
from quorumlog.node.config import load_config
from quorumlog.node.machine import Host
from quorumlog.node.node import Node
from quorumlog.raft.identity import format_quorum
from quorumlog.security.client import Client
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.ids import TopicPartition
from tests.fakes.disk import SimDisk
from tests.fakes.store import SimStore
from tests.fakes.virtual_time import InlineWorker, LoopClock, run
from tests.node.features.shares.stage import records_in
from tests.node.handlers.stage import CLUSTER, SMALL_JOURNAL, NodeHarness, Quorum
from tests.partitions.delays.stage import batch_of
from tests.sim.peers import SimNetwork

TOPIC, BROKER, GROUP, TENANT = 2, 4, 32, 101
SETTINGS = {
    "cluster_id": CLUSTER,
    "data_dir": "d",
    "voters": "1@localhost:19192",
    "authorization": "acl",  # tenants need it
    "super_users": "User:ANONYMOUS",
    "min_insync_replicas": "1",
    "default_replication_factor": "1",
    "offsets_topic_replication_factor": "1",
    "transaction_state_log_replication_factor": "1",
    "offsets_topic_num_partitions": "1",
    "transaction_state_log_num_partitions": "1",
    "retention_check_interval_ms": "1000",
    "disk_free_min_bytes": str(1 << 20),
    **SMALL_JOURNAL,
}
CLIENT = Client("10.0.0.1", "PLAINTEXT")


class Clock(LoopClock):
    ahead_ms = 0

    def wall_ms(self):
        return super().wall_ms() + self.ahead_ms


class Machine(NodeHarness):
    """A simulated machine that runs one node, and keeps its disk and store across restarts."""

    def __init__(self, node_id, cluster):
        self.node_id, self.node, self.fatal, self.clock = node_id, None, cluster.fatal, Clock()
        self._cluster, self._rng = cluster, random.Random(node_id)
        self._disk, self._store, self._volume = SimDisk(self._rng), SimStore(self._rng), Volume()
        format_quorum(self._store, cluster_id=CLUSTER, node_id=node_id, storage_id=str(UUID(int=node_id)), voters=[1])

    async def start(self):
        host = Host(
            self.clock,
            self._disk,
            self._store,
            self._cluster.network.peers(self.node_id),
            self._rng,
            make_worker=lambda _name: InlineWorker(),
            make_driver=lambda quorum, **settings: Quorum(quorum, round_trip=lambda: 0.0, **settings),
            object_store=self._cluster.objects,
            volume=lambda: self._volume,
        )
        config = load_config(environment={}, overrides=self._cluster.settings | {"node_id": str(self.node_id)})
        self.node = Node(config, host, on_fatal=self.fatal.append)
        await self.node.start()
        await self.node.registered()
        assert await self.node.cluster.wait_until(lambda image: image.is_live(self.node_id), timeout_s=10.0)

    async def stop(self):
        await self.node.stop()
        self._cluster.network.kill(self.node_id)
        self.node = None
        self._store.crash(power=False)
        self._store.reopen()

    def leave_free(self, size):
        self._volume = Volume(1 << 30, size)
        self.node.space.check()

    def partition(self, topic, index=0):
        return self.node.replicas.partitions[TopicPartition(topic, index)]

    def values(self, topic):
        """Return the committed record values of the topic's partition 0, which this node must lead."""
        partition, data = self.partition(topic), b""
        offset = partition.log_start_offset
        while offset < partition.high_watermark:
            read = partition.reader.read(offset, max_bytes=1 << 30)
            offset, data = read.next_offset, data + b"".join(read.buffers)
        return [record.value for record in records_in(data)]

    async def produce(self, topic, records, index=0, *, acks=-1, **how):
        """Send one batch to this node in a Produce request, and return the error code."""
        data = [{"name": topic, "partition_data": [{"index": index, "records": batch_of(records, **how)}]}]
        response = await self.ask_as(CLIENT, ApiKey.PRODUCE, 10, {"acks": acks, "timeout_ms": 1_000, "topic_data": data})
        return ErrorCode(response["responses"][0]["partition_responses"][0]["error_code"])

    async def write_uncommitted(self, topic, records):
        """Append one batch with acks=0, which needs no follower, and wait until this leader has synced it."""
        partition = self.partition(topic)
        end_offset = partition.log_end_offset
        data = [{"name": topic, "partition_data": [{"index": 0, "records": batch_of(records)}]}]
        await self.ask_as(CLIENT, ApiKey.PRODUCE, 10, {"acks": 0, "topic_data": data})
        await asyncio.sleep(0.005)
        assert partition.replica.flushed_offset > end_offset


class VirtualTimeCluster(dict):
    """A cluster of nodes on virtual time and a simulated network, as a mapping from node id to `Machine`."""

    def __init__(self, settings):
        self.settings, self.network, self.fatal = SETTINGS | settings, SimNetwork(delay_s=0.001), []
        self.objects = MemoryObjects() if "remote_storage_url" in settings else None

    async def create(self, name, *replicas, settings=None):
        """Create a topic with one partition for each list of replicas (leader first), and return the topic's id."""
        topic = {"name": name, "num_partitions": -1, "replication_factor": -1}
        topic["assignments"] = [{"partition_index": index, "broker_ids": ids} for index, ids in enumerate(replicas)]
        topic["configs"] = [{"name": key, "value": value} for key, value in (settings or {}).items()]
        (created,) = (await self[1].ask_as(CLIENT, ApiKey.CREATE_TOPICS, 7, {"topics": [topic], "timeout_ms": 1_000}))["topics"]
        assert created["error_code"] == 0, created
        await asyncio.sleep(0.1)
        return created["topic_id"]

    async def configure(self, kind, name, settings):
        changes = [{"name": key, "config_operation": 0, "value": value} for key, value in settings.items()]
        body = {"resources": [{"resource_type": kind, "resource_name": name, "configs": changes}]}
        (result,) = (await self[1].ask_as(CLIENT, ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, body))["responses"]
        assert result["error_code"] == 0, result
        await asyncio.sleep(0.1)

    async def elect(self, topic, replicas):
        """Reassign the topic's partition 0 to these replicas, and elect the first of them as leader."""
        moves = [{"name": topic, "partitions": [{"partition_index": 0, "replicas": replicas}]}]
        await self[1].ask(ApiKey.ALTER_PARTITION_REASSIGNMENTS, 0, {"topics": moves, "timeout_ms": 1_000})
        places = [{"topic": topic, "partitions": [0]}]
        await self[1].ask(ApiKey.ELECT_LEADERS, 2, {"election_type": 0, "topic_partitions": places, "timeout_ms": 1_000})
        await asyncio.sleep(0.1)
        assert self[1].node.cluster.image.partition(topic, 0).leader == replicas[0]

    async def add(self, node_id):
        self[node_id] = Machine(node_id, self)
        await self[node_id].start()


@asynccontextmanager
async def cluster_of(nodes, **settings):
    cluster = VirtualTimeCluster(settings)
    for node_id in range(1, nodes + 1):
        await cluster.add(node_id)
    yield cluster
    for machine in reversed(cluster.values()):
        if machine.node is not None:
            await machine.stop()
    await cluster.network.stop()
    assert cluster.fatal == []


def on_nodes(nodes, **settings):
    """Return a decorator that turns an async scenario into a test, run on a new virtual-time cluster of this size."""

    def decorate(scenario):
        async def main():
            async with cluster_of(nodes, **settings) as cluster:
                await scenario(cluster)

        def test():
            return run(main())

        test.pytestmark = getattr(scenario, "pytestmark", [])  # the marks that stand below this decorator
        return test

    return decorate


async def skip(cluster: VirtualTimeCluster, time_ms: int) -> None:
    for machine in cluster.values():
        machine.clock.ahead_ms += time_ms
    await asyncio.sleep(3)
