"""Builds the replicas of one node on a simulated disk, and metadata that assigns a partition to it."""

import random
from uuid import UUID

from quorumlog.host.ports import Worker
from quorumlog.host.worker import ThreadWorker
from quorumlog.metadata.image import Broker, Endpoint, Image, PartitionState, Topic
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.clocks.agreed_clock import AgreedClock
from quorumlog.node.repair.stray_search import StraySearch
from quorumlog.node.repair.strays import Strays
from quorumlog.node.replication.replicas import Replicas
from quorumlog.node.tasks import Tasks
from quorumlog.partitions.partition import PartitionSettings
from quorumlog.wire.ids import TopicPartition
from tests.fakes.clock import SimClock
from tests.fakes.disk import SimDisk
from tests.fakes.store import SimStore
from tests.fakes.virtual_time import InlineWorker

TOPIC_ID, BEFORE, NOW = UUID(int=1), UUID(int=10), UUID(int=11)
TP = TopicPartition("orders", 0)


def image_of(
    incarnation_id: UUID, *, leader: int, leader_epoch: int, isr: tuple[int, ...] = (1,), elr: tuple[int, ...] = ()
) -> Image:
    """Return a cluster image in which node 1, registered as `incarnation_id`, holds the only partition of `orders`.

    The other members of `isr` are replicas too.
    """
    place = Endpoint("localhost", 9092)
    broker = Broker(1, 7, incarnation_id, UUID(int=20), place, place, None, fenced=False, in_shutdown=False)
    state = PartitionState(TOPIC_ID, 0, tuple({1, *isr}), isr, elr, leader, leader_epoch, partition_epoch=leader_epoch)
    return Image(
        "c",
        index=leader_epoch,
        brokers=PersistentMap({1: broker}),
        topics=PersistentMap({"orders": Topic("orders", TOPIC_ID, PersistentMap({0: state}))}),
        topic_names=PersistentMap({TOPIC_ID: "orders"}),
    )


def make_replicas(flush_worker: Worker | None = None, fatal: list[BaseException] | None = None) -> Replicas:
    rng, clock = random.Random(1), SimClock()
    return Replicas(
        node_id=1,
        disk=SimDisk(rng),
        store=SimStore(rng),
        clock=clock,
        flush_worker=flush_worker or ThreadWorker("flusher"),
        store_worker=InlineWorker(),
        settings=PartitionSettings(),
        broker_defaults={},
        incarnation_id=NOW,
        tasks=Tasks(([] if fatal is None else fatal).append),
    )


async def set_strays_aside(replicas):
    """Search the disk and the store of these replicas for stray logs, as their node would."""
    strays = Strays(replicas._disk, replicas._clock, AgreedClock(replicas._clock), replicas._openings._tasks)
    await StraySearch(replicas, strays, replicas._disk, replicas._store, part_size=replicas._settings.handled_at_once_max).run()
