"""Tests of rolling upgrades from the last release to the working tree, and back, while clients produce."""

import asyncio
import contextlib
import itertools
import re
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import confluent_kafka
import kafka
import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

from quorumlog.admin import Admin
from quorumlog.host.grpc_peers import GrpcPeers
from quorumlog.local.cluster import LocalProcesses, quoted_log
from quorumlog.local.controls import TEST_SETTINGS
from quorumlog.local.layout import LocalClusterError, ReservedPorts
from quorumlog.wire.levels import SUPPORTED
from tests.cluster.leaders import wait_in_sync
from tests.support.events import EventProducer, compare_with_acks, create_topic, numbered, read_all, synthetic_events

from .released import WORKING_TREE, Program

pytestmark = [pytest.mark.process, pytest.mark.slow]


VOTERS, OBSERVER = (1, 2, 3), 4
NODES = (*VOTERS, OBSERVER)
PATIENCE_S = 180  # of one step; a busy machine is not what is judged
EVENTS_PER_S = 200
SETTINGS = {
    **{key: str(value) for key, value in TEST_SETTINGS.items()},
    "snapshot_every_entries": "20",  # few, so that a node of one version also reads snapshots of the other one
    # On a busy machine, nodes must not take each other for dead. A node that stops does not wait for these times.
    "session_timeout_ms": "9000",
    "election_timeout_min_ms": "4000",
    "election_timeout_max_ms": "8000",
}


class MixedVersionCluster:
    """A local cluster in which each node can run either a released version or the working tree.

    `old` and `new` share one directory, and both find a node by its command line.
    """

    def __init__(self, directory: Path, released: Sequence[str]) -> None:
        self.old = LocalProcesses(directory, die_with_parent=True, node_command=released)
        self.new = LocalProcesses(directory, die_with_parent=True)
        self._steps = itertools.count()

    @property
    def bootstrap_servers(self) -> str:
        return self.new.bootstrap_servers

    def change(self, node_id: int, *, to: LocalProcesses) -> None:
        """Restart a node with another version, as docs/operations/upgrades.md says; then change the metadata."""
        for topic in ("safe", "plain"):
            wait_in_sync(self.bootstrap_servers, topic, timeout_s=PATIENCE_S)
        to.signal(node_id, signal.SIGTERM)
        to.start(node_id, timeout_s=PATIENCE_S)
        self._administer(f"step-{next(self._steps)}")

    def _administer(self, name: str) -> None:
        """Create a topic, change a setting and commit an offset, so that both versions must replay those records."""
        patiently(lambda: create(self.bootstrap_servers, name))
        patiently(lambda: set_retention(self.bootstrap_servers, name))
        patiently(lambda: commit(self.bootstrap_servers, group=name, offset=7))


def controller_of(bootstrap: str) -> int:
    with contextlib.closing(kafka.KafkaAdminClient(bootstrap_servers=bootstrap.split(","))) as client:
        return client.describe_metadata_quorum()["topics"][0]["partitions"][0]["leader_id"]


def patiently[Result](action: Callable[[], Result]) -> Result:
    """Return the result of `action`, retrying after Kafka client errors for up to PATIENCE_S."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            return action()
        except confluent_kafka.KafkaException, kafka.errors.KafkaError:
            if time.monotonic() > deadline:
                raise
        time.sleep(0.5)


def create(bootstrap: str, topic: str) -> None:
    try:
        create_topic(bootstrap, topic, partitions=3)
    except confluent_kafka.KafkaException as error:
        if error.args[0].code() != confluent_kafka.KafkaError.TOPIC_ALREADY_EXISTS:  # by a request whose answer was late
            raise


def set_retention(bootstrap: str, topic: str) -> None:
    entry = ConfigEntry("retention.ms", "3600000", incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ResourceType.TOPIC, topic, incremental_configs=[entry])
    admin = AdminClient({"bootstrap.servers": bootstrap})  # it must live until the answer is here
    admin.incremental_alter_configs([resource], request_timeout=20)[resource].result(30)


def commit(bootstrap: str, *, group: str, offset: int) -> None:
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": group})
    try:
        consumer.commit(offsets=[confluent_kafka.TopicPartition("safe", 0, offset)], asynchronous=False)
    finally:
        consumer.close()


def committed(bootstrap: str, group: str) -> int:
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": group})
    [place] = consumer.committed([confluent_kafka.TopicPartition("safe", 0)], timeout=30)
    consumer.close()
    return int(place.offset)


@pytest.fixture
def cluster(tmp_path: Path, released: Program) -> Iterator[MixedVersionCluster]:
    """A cluster of three voters and an observer that runs the released version."""
    cluster = MixedVersionCluster(tmp_path / "cluster", released.node_command)
    ports = ReservedPorts(len(NODES))
    try:
        cluster.old.up(node_count=len(NODES), base_port=ports.base_port, settings=SETTINGS)
        yield cluster
    finally:
        cluster.new.kill_all()
        cluster.old.kill_all()
        ports.release()


def produce_during(work: Callable[[], None], producers: Sequence[EventProducer]) -> None:
    """Run `work` in a thread while each producer sends events at a steady rate, then flush. Errors of `work` propagate."""
    started = time.monotonic()
    with ThreadPoolExecutor(1) as operator:
        under_way = operator.submit(work)
        for number, (key, value) in enumerate(numbered(synthetic_events(10**9))):
            if under_way.done():
                break
            for producer in producers:
                producer.send(key, value)
                producer.poll()
            time.sleep(max(0.0, started + number / EVENTS_PER_S - time.monotonic()))
        under_way.result()
    assert [producer.flush() for producer in producers] == [0] * len(producers)


@pytest.mark.timeout(600)
def test_a_rolling_upgrade_and_the_way_back_lose_nothing(cluster: MixedVersionCluster) -> None:
    """A rolling upgrade and the way back lose no record or offset, and duplicate none of an idempotent producer.

    Every record is acknowledged with the default retries.
    """
    bootstrap = cluster.bootstrap_servers
    for topic in ("safe", "plain"):
        create(bootstrap, topic)
    safe, plain = EventProducer(bootstrap, "safe"), EventProducer(bootstrap, "plain", enable_idempotence=False)

    controller = patiently(lambda: controller_of(bootstrap))
    steps = [
        *((node_id, cluster.new) for node_id in sorted(VOTERS, key=lambda node_id: node_id == controller)),
        (OBSERVER, cluster.old),  # it starts without an image, among new voters
        (OBSERVER, cluster.new),
        *((node_id, cluster.old) for node_id in VOTERS),
        (OBSERVER, cluster.new),  # the same among old voters
        (OBSERVER, cluster.old),
    ]

    def change_versions() -> None:
        for node_id, version in steps:
            cluster.change(node_id, to=version)

    try:
        produce_during(change_versions, [safe, plain])
        assert (safe.promises.failed, plain.promises.failed) == ({}, {})
        verdict = compare_with_acks(safe.promises, read_all(bootstrap, "safe"))
        assert verdict.is_clean, verdict
        assert compare_with_acks(plain.promises, read_all(bootstrap, "plain"), strict_offsets=False).lost == 0
        offsets = [patiently(partial(committed, bootstrap, f"step-{number}")) for number in range(len(steps))]
        assert offsets == [7] * len(steps)
    except Exception as error:
        for node in cluster.new.nodes:
            error.add_note(quoted_log(node))
        raise


async def start_beside_older_observer(cluster: MixedVersionCluster) -> None:
    """Start the only voter with the working tree, while node 2 responds like a node before 0.6: it lacks the newer streams."""
    peers = GrpcPeers(cluster_id=cluster.new.layout.cluster_id, node_id=2)
    host, _, port = cluster.new.nodes[1].peer.rpartition(":")
    await peers.start(host, int(port))
    try:
        await asyncio.to_thread(cluster.new.start, 1, timeout_s=PATIENCE_S)
    finally:
        await peers.stop(grace_s=0)


@pytest.mark.timeout(600)
def test_a_cluster_whose_level_was_never_raised_needs_a_stop_of_all_nodes(released: Program, tmp_path: Path) -> None:
    """Commands and nodes refuse a running cluster of an old level, and change nothing. After a stop, the level rises."""
    cluster, ports = MixedVersionCluster(tmp_path / "cluster", released.node_command), ReservedPorts(2)
    try:
        cluster.old.up(node_count=2, base_port=ports.base_port, settings=SETTINGS | {"min_insync_replicas": "1"})
        at = ("--bootstrap-server", cluster.bootstrap_servers)
        released.run("features", "downgrade", 5, "--yes", *at)
        ways = r"has level 5 .* stop all nodes.* one by one to version 0\.6"
        assert re.search(ways, WORKING_TREE.run("topics", "list", *at, status=1).stderr)

        cluster.old.signal(2, signal.SIGTERM)
        with pytest.raises(LocalClusterError, match=ways):
            cluster.new.start(2, timeout_s=PATIENCE_S)
        cluster.old.start(2, timeout_s=PATIENCE_S)

        cluster.old.kill_all()
        with pytest.raises(LocalClusterError, match=r"node 2 runs a version before 0\.6"):
            asyncio.run(start_beside_older_observer(cluster))
        cluster.old.up(timeout_s=PATIENCE_S)
        assert re.search(ways, WORKING_TREE.run("topics", "list", *at, status=1).stderr)

        cluster.old.kill_all()
        cluster.new.up(timeout_s=PATIENCE_S)
        with Admin(cluster.bootstrap_servers) as admin:
            assert admin.features.level() == SUPPORTED.least
    finally:
        cluster.new.kill_all()
        cluster.old.kill_all()
        ports.release()
