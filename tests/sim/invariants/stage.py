"""Harnesses for testing the invariants: real partitions and voters inside stub nodes, which a test steps by hand."""

import random
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any, cast
from uuid import UUID

from quorumlog.metadata.image import Broker, Endpoint, Image, PartitionState, Topic
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.node import Node
from quorumlog.partitions.partition import Partition
from quorumlog.raft.quorum import Quorum
from tests.metadata.searched import searched_index
from tests.partitions.appending import inspect_and_append
from tests.partitions.stage import TOPIC_ID, TP, Host, batch_of, joined, state_of
from tests.partitions.trio import NODES, Trio
from tests.raft.cluster import RaftCluster

from .sight import ClusterObservation
from .watch import Watch

KEY = (TOPIC_ID, TP.partition)
NOWHERE = Endpoint("nowhere", 1)


def image_of(index: int, *states: PartitionState, unclean: bool = False, storage: dict[int, int] | None = None) -> Image:
    """Return a metadata image with one topic that has the given partition states."""
    topic = Topic(TP.topic, TOPIC_ID, PersistentMap({state.partition: state for state in states}))
    configs = PersistentMap({TP.topic: PersistentMap({"unclean.leader.election.enable": "true"})}) if unclean else PersistentMap()
    brokers = {
        node: Broker(node, node, UUID(int=node), UUID(int=storage_id), NOWHERE, NOWHERE, None, False, False)
        for node, storage_id in (storage or {}).items()
    }
    image = Image(
        cluster_id="c",
        index=index,
        topics=PersistentMap({TP.topic: topic} if states else {}),
        topic_names=PersistentMap({TOPIC_ID: TP.topic} if states else {}),
        topic_configs=configs if states else PersistentMap(),
        brokers=PersistentMap(brokers),
    )
    return replace(image, replica_index=searched_index(image))


def node_of(image: Image, partition: Partition | None = None, *, quorum: Quorum | None = None) -> Any:
    """Return a stub node with only the attributes that the invariants read."""
    return SimpleNamespace(
        metadata=SimpleNamespace(machine=SimpleNamespace(image=image), quorum=SimpleNamespace(_quorum=quorum)),
        replicas=SimpleNamespace(by_id={KEY: partition} if partition is not None else {}),
        controller=SimpleNamespace(_term=None) if quorum is not None else None,
        config=SimpleNamespace(broker_defaults={}),
    )


@dataclass(slots=True)
class WatchedNodes:
    """A set of stub nodes and disks, with the invariant checker that observes them."""

    watch: Watch = field(default_factory=Watch)
    nodes: dict[int, Any] = field(default_factory=dict)
    disks: dict[int, Any] = field(default_factory=dict)

    def sight(self, *moved: int) -> ClusterObservation:
        return ClusterObservation(0.0, cast("dict[int, Node]", self.nodes), self.disks, moved or tuple(self.nodes))

    def look(self, *moved: int) -> None:
        self.watch.look(self.sight(*moved))

    def finish(self) -> None:
        self.watch.finish(self.sight())


class ReplicaSetHarness(WatchedNodes):
    """Three in-sync replicas of one partition, led by node 1 in epoch 1. The test performs each step by hand."""

    def __init__(self, **settings: Any) -> None:
        super().__init__()
        self.hosts = {n: Host(n, node_id=n, **settings) for n in NODES}
        self.partitions: dict[int, Partition] = {}
        self.index = 0
        self.unclean = False
        self.storage = {n: n for n in NODES}
        self.state = state_of(leader=1, leader_epoch=1, partition_epoch=0, isr=NODES, replicas=NODES)
        for n in NODES:
            self.disks[n] = self.hosts[n].disk
            self.start(n)
        self.decide()
        self.learn()
        self.look()

    def start(self, n: int) -> None:
        self.partitions[n] = self.hosts[n].open()
        self.nodes[n] = node_of(self.image(), self.partitions[n])

    def crash(self, n: int, *, power: bool = True) -> None:
        self.watch.on_crash(n, power=power)
        self.hosts[n].crash(power=power)
        del self.nodes[n], self.partitions[n]

    def wipe(self, n: int) -> None:
        self.crash(n)
        self.watch.on_wipe(n)
        self.hosts[n] = Host(n + 10, node_id=n)
        self.disks[n] = self.hosts[n].disk

    def image(self) -> Image:
        return image_of(self.index, self.state, unclean=self.unclean, storage=self.storage)

    def decide(self, **changes: Any) -> None:
        """Change the partition state in the metadata image of every node, without applying it to the replicas."""
        self.index += 1
        self.state = replace(self.state, **{"partition_epoch": self.state.partition_epoch + 1, **changes})
        self.show(self.image())

    def show(self, image: Image, *nodes: int) -> None:
        for n in nodes or self.nodes:
            self.nodes[n].metadata.machine.image = image

    def learn(self, *nodes: int) -> None:
        for n in nodes or self.partitions:
            self.partitions[n].apply_state(self.state, 0.0)

    def produce(self, n: int = 1, text: str = "a", *, followers: tuple[int, ...] = (), **producer: int) -> None:
        """Append and sync one batch on leader `n`, and let `followers` fetch, sync and acknowledge it."""
        inspect_and_append(self.partitions[n], batch_of([text.encode()], **producer), acks=1, now=0.0, wall_ms=1000)
        self.hosts[n].flush(self.partitions[n])
        for follower in followers:
            self.fetch(follower, n)
            self.hosts[follower].flush(self.partitions[follower])
            self.acknowledge(follower, n)

    def fetch(self, follower: int, leader: int = 1) -> None:
        source, copy = self.partitions[leader], self.partitions[follower]
        source.leader.on_position(follower, copy.follower.position(), 0.0)
        data = joined(source.reader.read(copy.log_end_offset, max_bytes=1 << 20, up_to_end=True).buffers)
        copy.follower.apply(
            source.leader_epoch,
            data,
            high_watermark=source.high_watermark,
            log_start_offset=source.log_start_offset,
            wall_ms=1000,
        )

    def acknowledge(self, follower: int, leader: int = 1) -> None:
        copy = self.partitions[follower]
        self.partitions[leader].leader.on_acknowledged(follower, copy.leader_epoch, copy.flushed_offset, 0.0)

    def commit(self, text: str = "a", **producer: int) -> None:
        """Append one batch on node 1, and commit it on all three replicas."""
        self.produce(1, text, followers=(2, 3), **producer)


class WatchedTrio(Trio):
    """The three-replica partition fuzzer, with the simulator's invariants checked after each step."""

    def __init__(self, seed: int, **options: Any) -> None:
        self.shown = WatchedNodes()
        self._nodes: dict[int, tuple[Partition, Any]] = {}
        super().__init__(seed, **options)

    def crash(self, n: int) -> None:
        self.shown.watch.on_crash(n, power=self.power)
        super().crash(n)

    def check(self) -> None:
        image = image_of(self.state.partition_epoch, self.state)
        self.shown.nodes.clear()
        for n, held in self.nodes.items():
            self.shown.disks[n] = held.host.disk
            if held.partition is not None:
                self.shown.nodes[n] = self._node(n, held.partition, image)
        self.shown.look()

    def check_readers(self) -> None:
        """Skip the fuzzer's check of readers, which needs the results of the overridden `check`."""

    def _node(self, n: int, partition: Partition, image: Image) -> Any:
        known = self._nodes.get(n)
        if known is None or known[0] is not partition:
            known = self._nodes[n] = (partition, node_of(image, partition))
        if known[1].metadata.machine.image.index != image.index:
            known[1].metadata.machine.image = image
        return known[1]


class WatchedVoters(RaftCluster):
    """A cluster of Raft voters, with the simulator's invariants checked after each step."""

    def __init__(self, **options: Any) -> None:
        self.shown = WatchedNodes()
        self.rng = random.Random(options.get("seed", 1))
        super().__init__(**options)
        self.shown.disks.update(self.disks)

    def start(self, voter: int) -> Quorum:
        quorum = super().start(voter)
        self.shown.nodes[voter] = node_of(image_of(0), quorum=quorum)
        self.shown.look()
        return quorum

    def kill(self, voter: int, *, power: bool = False, process_gone: bool = False) -> None:
        self.shown.watch.on_crash(voter, power=power)
        super().kill(voter, power=power, process_gone=process_gone)
        del self.shown.nodes[voter]

    def tick(self, *voters: int, seconds: float = 0.11) -> None:
        super().tick(*voters, seconds=seconds)
        self.shown.look()

    def deliver_all(self) -> None:
        super().deliver_all()
        self.shown.look()
