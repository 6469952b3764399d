"""A harness that runs one node's tiered storage on virtual time, with a real controller and an in-memory store."""

import asyncio
import functools
import random
from types import SimpleNamespace

from quorumlog.local.memory.objects import MemoryObjects
from quorumlog.metadata.controller import Controller, ControllerConfig
from quorumlog.metadata.records import PartitionChange
from quorumlog.metadata.replay import replay_all
from quorumlog.metadata.requests import ConfigEntry, CreateTopics, NewTopic
from quorumlog.node.config import load_config
from quorumlog.node.config.partition_settings import partition_settings
from quorumlog.node.controller.answers import CommittedReply
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.features.tiering.tiering import Tiering
from quorumlog.node.leading.leading import Leading
from quorumlog.node.replication.node_health.disk_space import DiskSpace
from quorumlog.node.replication.replicas import Replicas
from quorumlog.node.replication.retention import apply_retention
from quorumlog.node.replication.schedule import ChangedPartitions
from quorumlog.node.tasks import Tasks
from quorumlog.partitions.log.residence import PrefetchedRanges
from quorumlog.partitions.remote.layout import Stamp, manifest_name, partition_directory
from quorumlog.partitions.remote.manifest import decode_head, with_pages_inlined
from quorumlog.partitions.results import CacheMiss
from quorumlog.wire.ids import TopicPartition
from tests.fakes.disk import SimDisk
from tests.fakes.loop import SimLoop
from tests.fakes.store import SimStore
from tests.metadata.given import image_of, uuid
from tests.partitions.stage import joined, send
from tests.sim.runners import NodeClock, SlowWorker

TIERED = {"remote.storage.enable": "true", "local.retention.bytes": "0", "retention.ms": "-1"}
SETTINGS = {
    "node_id": 1,
    "cluster_id": "test",
    "data_dir": "data",
    "voters": "1@127.0.0.1:19192",
    "remote_storage_url": "s3://bucket",
    "segment_bytes": 1024,
    "remote_object_bytes": 1500,
    "remote_upload_interval_ms": 2_000,
    "retention_check_interval_ms": 1_000,
}
MERGING = {
    "remote_object_bytes": 5_000,
    "remote_upload_interval_ms": 0,
    "remote_check_interval_ms": 100,
    "remote_merge_objects": 3,
    "remote_page_objects": 4,
}


def on_virtual_time(test):
    @functools.wraps(test)
    def run(*arguments, **named) -> None:
        async def main() -> None:
            try:
                await test(*arguments, **named)
            finally:
                others = asyncio.all_tasks() - {asyncio.current_task()}
                for task in others:
                    task.cancel()
                await asyncio.gather(*others, return_exceptions=True)

        loop = SimLoop(random.Random(0))
        try:
            loop.run_until_complete(main())
        finally:
            loop.close()

    return run


class TieringHarness:
    """A harness with one node's replicas and `Tiering`. It also acts as that node's controller client."""

    def __init__(self, objects: MemoryObjects | None = None, *, seed: int = 0, image=None, space=None, **settings) -> None:
        rng, loop = random.Random(seed), asyncio.get_running_loop()
        self.objects = objects or MemoryObjects(timeout_s=5.0)
        self.config = config = load_config(environment={}, overrides=SETTINGS | settings)
        self.disk, self.clock, self.cluster = SimDisk(rng), NodeClock(loop, 0), ClusterView("test")
        self._new_uuid = lambda: uuid(rng.getrandbits(64))

        def fail(error: BaseException) -> None:
            loop.failure = error

        def worker(_name: str) -> SlowWorker:
            return SlowWorker(rng, lambda: 0.001)

        self.replicas = Replicas(
            node_id=1,
            disk=self.disk,
            store=SimStore(rng),
            clock=self.clock,
            flush_worker=worker("flusher"),
            settings=partition_settings(config),
            broker_defaults=config.broker_defaults,
            incarnation_id=uuid(101),
            tasks=Tasks(fail),
        )
        self.cluster.subscribe(self.replicas.on_image)
        leading = Leading(self.replicas, self.cluster, self.clock, Tasks(fail), space or DiskSpace(), hand_over=print)
        host = SimpleNamespace(disk=self.disk, make_worker=worker, new_uuid=self._new_uuid)
        parts = SimpleNamespace(config=config, host=host, leading=leading, controller=self, is_controller=lambda: True)
        parts.changes = ChangedPartitions(self.replicas, self.clock, part_size=config.partitions_handled_at_once_max)
        self.tiering = Tiering(parts, self.objects)
        self.cluster.publish(image or image_of((1,)), None)
        self.tiering.start()

    def commit(self, records) -> None:
        image = self.cluster.image
        self.cluster.publish(replay_all(image, records, image.index + 1), tuple(records))

    def decide(self, request):
        config = ControllerConfig(broker_defaults=self.config.broker_defaults)
        decision = Controller(self.cluster.image, now=0.0, config=config, new_uuid=self._new_uuid).decide(request, 0.0)
        self.commit(decision.records)
        return decision.reply

    async def request_with_index(self, request, *, timeout_s: float) -> CommittedReply:
        await asyncio.sleep(0.01)
        return CommittedReply(self.decide(request), self.cluster.image.index)

    request = request_with_index

    async def topic(self, name: str = "orders", configs: dict[str, str] = TIERED):
        entries = tuple(ConfigEntry(*pair) for pair in configs.items())
        (created,) = self.decide(CreateTopics((NewTopic(name, 1, 1, configs=entries),))).topics
        assert not created.error_code, created.error_message
        return await self.partition(name)

    async def partition(self, name: str = "orders"):
        await asyncio.sleep(0.1)
        return self.replicas.partitions[TopicPartition(name, 0)]

    def fill(self, partition, batches: int) -> None:
        for _ in range(batches):
            send(partition, [b"%0200d" % partition.log_end_offset], wall_ms=self.clock.wall_ms())
        self.replicas.effects.perform(partition)

    async def settle(self, seconds: int = 8) -> None:
        for _ in range(seconds):
            await asyncio.sleep(1.0)
            apply_retention(self.replicas, list(self.replicas.by_id.values()))

    async def read(self, partition, offset: int, max_bytes: int = 700, **how):
        prefetched = PrefetchedRanges()
        while (read := partition.reader.read(offset, max_bytes=max_bytes, prefetched=prefetched, **how)).miss and not read.size:
            await self.replicas.cold_reads.prefetch([read.miss], prefetched)
        return read

    async def read_all(self, partition) -> bytes:
        offset, data = partition.log_start_offset, b""
        while offset < partition.high_watermark:
            read = await self.read(partition, offset)
            offset, data = read.next_offset, data + joined(read.buffers)
        return data

    async def search(self, steps):
        result = None
        try:
            while True:
                step = steps.send(result)
                result = await step.arrival() if isinstance(step, CacheMiss) else step()
        except StopIteration as end:
            return end.value

    def keys(self, part: str = "topics/") -> list[str]:
        return sorted(key for key in self.objects.objects if part in key)

    def log_keys(self) -> list[str]:
        """Return the keys of the remote logs, without those of the scrubber's findings."""
        return [key for key in self.keys() if "checks/" not in key]

    def listed(self, partition) -> list[str]:
        """Return the sorted object keys of the partition's recorded manifest and of all its pages and segments."""
        directory, recorded, objects = partition_directory(partition.topic_id, 0), partition.tier.recorded, self.objects.objects
        head = decode_head(objects[key := directory + manifest_name(Stamp(*recorded.manifest))])
        manifest = with_pages_inlined(head, [objects[directory + page.name] for page in head.pages])
        assert manifest.size == recorded.size
        return sorted([key, *(directory + entry.name for entry in (*head.pages, *manifest.segments))])

    def elect(self, partition) -> None:
        epochs = partition.partition_epoch + 1, partition.leader_epoch + 1
        self.commit([PartitionChange(partition.topic_id, 0, epochs[0], leader_epoch=epochs[1])])

    async def trickle(self, partition, batches: int, pause_s: float = 0.2) -> None:
        for _ in range(batches):
            self.fill(partition, 1)
            await asyncio.sleep(pause_s)
