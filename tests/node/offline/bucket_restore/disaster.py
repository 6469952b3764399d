"""Helpers for disaster recovery tests: restoring a node from a bucket on virtual time, and writing transactions."""

import asyncio
import random
from collections import Counter
from contextlib import asynccontextmanager
from unittest.mock import AsyncMock, patch

from quorumlog.coordinators.transactions.state import ProducerIdAndEpoch
from quorumlog.host.sleep import sleep
from quorumlog.local.memory.objects import MemoryObjects
from quorumlog.metadata import brokers
from quorumlog.metadata.requests import UpdateLevel
from quorumlog.node.config import load_config
from quorumlog.node.coordination.transactions import TransactionCoordinator
from quorumlog.node.features.tiering.watermark_writer import WatermarkWriter
from quorumlog.node.offline.bucket_restore.restoration import BucketRestore, RestoreOptions
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.levels import SUPPORTED
from tests.fakes.disk import SimDisk
from tests.fakes.store import SimStore
from tests.node.cluster import CLIENT, Machine, cluster_of
from tests.node.features.shares.stage import records_in
from tests.partitions.delays.stage import batch_of, record

BUCKET = {"remote_storage_url": "s3://bucket", "remote_upload_interval_ms": "2000", "segment_bytes": "1024"}
PAGED = BUCKET | {"remote_upload_interval_ms": "0", "remote_check_interval_ms": "100"}
PAGED |= {"remote_merge_objects": "0", "remote_page_objects": "4"}
TIERED = {"remote.storage.enable": "true", "retention.ms": "-1", "local.retention.bytes": "0"}
COMPACTED = {"cleanup.policy": "compact"}


def store_with(objects):
    old = MemoryObjects("memory://old")
    old.objects = dict(objects)
    return old


def restored(objects, **choice):
    return restored_from(store_with(objects), **choice)


@asynccontextmanager
async def restored_from(old, **choice):
    """Restore a single-node cluster from the object store `old`, and yield its running machine.

    The machine's `report` is the restore report, and its `objects` are the contents of the new bucket.
    """
    rng = random.Random(0)
    async with cluster_of(0, **BUCKET, cluster_id=f"after-{int(asyncio.get_running_loop().time())}") as cluster:
        machine = cluster[1] = Machine(1, cluster)
        machine._disk, machine._store = SimDisk(rng), SimStore(rng)
        config = load_config(environment={}, overrides=cluster.settings | {"node_id": "1"})
        restoration = BucketRestore(config, RestoreOptions(**choice), old=old, new=cluster.objects)
        await restoration.prepare(machine._store, machine.clock.wall_ms())
        await restoration.run(machine._disk, machine._store, lambda *_: lambda _: None)
        machine.report, machine.objects = restoration.report, cluster.objects.objects
        await machine.start()
        await asyncio.sleep(1)
        yield machine


async def restore_node(old, new, node_id=1, settings=(), **choice):
    """Restore one node's data from the bucket `old` without starting the node, and return the restore report."""
    own = {"node_id": str(node_id), "cluster_id": "after", "voters": "1@127.0.0.1:1", "data_dir": "data", **dict(settings)}
    restoration, rng = (
        BucketRestore(load_config(environment={}, overrides=own), RestoreOptions(**choice), old=old, new=new),
        random.Random(0),
    )
    await restoration.prepare(None, 0)
    await restoration.run(SimDisk(rng), SimStore(rng), lambda *_: lambda _: None)
    return restoration.report


async def trickle(machine, count, topic="t"):
    """Slowly produce `count` records whose values are their offsets, and return the values.

    With the `PAGED` settings, each record is uploaded as a separate object.
    """
    values = []
    await asyncio.sleep(2)
    for _ in range(count):
        values.append(b"%d" % machine.partition(topic).log_end_offset)
        assert await machine.produce(topic, [record(values[-1])]) == 0
        await asyncio.sleep(0.3)
    await asyncio.sleep(2)
    return values


async def previewed(cluster):
    """Do a dry run of a restore from the cluster's bucket, and return its report."""
    config = load_config(environment={}, overrides=cluster.settings | {"node_id": "1", "cluster_id": "after"})
    restoration = BucketRestore(config, RestoreOptions(), old=cluster.objects, new=MemoryObjects("memory://new"))
    await restoration.prepare(None, 0)
    restoration.preview()
    return restoration.report


def block(store, text):
    """Block every put whose key contains `text`, and return the event that releases those puts."""
    put, freed = store.put, asyncio.Event()

    async def held(key, data, **how):
        if text in key:
            await freed.wait()
        await put(key, data, **how)

    store.put = held
    return freed


async def committed(machine, topic):
    """Return the record values that a read_committed consumer gets from the topic's partition 0."""
    partition, values = machine.partition(topic), []
    offset = partition.log_start_offset
    assert partition.last_stable_offset == partition.log_end_offset
    while offset < partition.log_end_offset:
        read = partition.reader.read(offset, max_bytes=1 << 20, isolation_committed=True)
        offset, data = read.next_offset, b"".join(read.buffers)
        for position, header in iterate_headers(data):
            aborts = (aborted for aborted in read.aborted if aborted.producer_id == header.producer_id)
            if not (
                header.is_control or any(aborted.first_offset <= header.base_offset < aborted.last_offset for aborted in aborts)
            ):
                values += [record.value for record in records_in(data[position : position + header.size])]
        await asyncio.sleep(0.01)
    return values


async def offset_of(machine, group, topic):
    body = {"group_id": group, "topics": [{"name": topic, "partition_indexes": [0]}]}
    return (await machine.ask_as(CLIENT, ApiKey.OFFSET_FETCH, 5, body))["topics"][0]["partitions"][0]["committed_offset"]


class TransactionalWriter:
    """A transactional producer that uses transaction version 1, so its epoch never changes.

    `name` is both its transactional id and its group id.
    """

    def __init__(self, cluster, name):
        self._cluster, self._name, self._sequences = cluster, name, Counter()

    async def begin(self):
        for kind in (0, 1):
            await self._cluster[1].ask_as(CLIENT, ApiKey.FIND_COORDINATOR, 2, {"key": self._name, "key_type": kind})
        await asyncio.sleep(1)
        self._coordinator = self._leader("__transaction_state").node.services.transactions
        response = await self._coordinator.init_producer(self._name, 60_000, None)
        self._ids = {name: response[name] for name in ("producer_id", "producer_epoch")}
        return self

    async def send(self, topic, *records):
        batch = batch_of(records, **self._ids, base_sequence=self._sequences[topic], is_transactional=True)
        self._sequences[topic] += len(records)
        data = [{"name": topic, "partition_data": [{"index": 0, "records": batch}]}]
        response = await self._request(topic, ApiKey.PRODUCE, 10, {"acks": -1, "timeout_ms": 1_000, "topic_data": data})
        assert response["responses"][0]["partition_responses"][0]["error_code"] == 0

    async def send_offset(self, topic, offset):
        topics = [{"name": topic, "partitions": [{"partition_index": 0, "committed_offset": offset, "committed_metadata": ""}]}]
        body = {"group_id": self._name, "topics": topics, **self._ids}
        response = await self._request("__consumer_offsets", ApiKey.TXN_OFFSET_COMMIT, 1, body)
        assert response["topics"][0]["partitions"][0]["error_code"] == 0

    async def end(self, is_commit=True):
        response = await self._coordinator.end(
            self._name, ProducerIdAndEpoch(*self._ids.values()), is_commit=is_commit, client_version=0
        )
        assert response["error_code"] == 0
        await asyncio.sleep(0.05)

    async def _request(self, topic, key, version, body):
        while isinstance(
            await self._coordinator.add_partitions(
                self._name, ProducerIdAndEpoch(*self._ids.values()), [TopicPartition(topic, 0)]
            ),
            Exception,
        ):
            await sleep(0.05)  # the previous transaction has not ended
        return await self._leader(topic).ask_as(CLIENT, key, version, {"transactional_id": self._name, **body})

    def _leader(self, topic):
        return self._cluster[self._cluster[1].node.cluster.image.partition(topic, 0).leader]


@asynccontextmanager
async def without_watermarks(cluster):
    """Write neither notes nor upload watermarks in the block, as level 3 did. Then log a downgrade, which the controller ends.

    Old metadata logs can have such a period. tests/upgrade has the real buckets of version 0.3.
    """
    with patch.object(TransactionCoordinator, "_note", return_value=b""), patch.object(WatermarkWriter, "save", AsyncMock()):
        yield
        with patch.object(brokers, "_why_not", return_value=None):
            await cluster[1].node.controller_client.request(UpdateLevel(3), timeout_s=5.0)
        assert await cluster[1].node.cluster.wait_until(lambda image: image.level == SUPPORTED.least, timeout_s=5.0)
