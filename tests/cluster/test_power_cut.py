"""Tests that acknowledged records survive power cuts, with real nodes on real file systems."""

import contextlib
import itertools
import os
import random
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorumlog.host.disk import RealDisk
from quorumlog.host.ports import StorageError
from quorumlog.local.memory.storage import Medium, MemoryStore
from quorumlog.node.offline.log_files.journaled import find_incomplete
from quorumlog.partitions.journal.replay import replay_journal
from quorumlog.testing import LocalCluster, LocalClusterError
from tests.chaos.disks import allocate_all
from tests.chaos.faults.damage import damage_journal
from tests.cluster.images import Images
from tests.cluster.leaders import active_controller, busiest_leader, in_sync_of, wait_in_sync
from tests.cluster.production import ConfluentClient, produce_with_faults
from tests.support.events import Event, EventProducer, compare_with_acks, create_topic, numbered, read_all, synthetic_events
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.needs("mounts")]

TOPIC = "events"
PARTITIONS = 6
NODES = (1, 2, 3)
EXIT_FATAL = 70
SETTINGS = {"leader_rebalance_interval_s": 1, "segment_bytes": 1 << 20}


@pytest.fixture
def images(tmp_path: Path) -> Iterator[Images]:
    """The data directories of three nodes in `tmp_path/cluster`, each on a file system of its own."""
    with Images(tmp_path, [tmp_path / "cluster" / f"node-{node}" for node in NODES]) as mounted:
        yield mounted


def data_dir(cluster: LocalCluster, node_id: int) -> Path:
    return cluster.nodes[node_id - 1].data_dir


def check(cluster: LocalCluster, client: ConfluentClient, count: int) -> None:
    promises = client.promises
    assert promises.failed == {}
    assert len(promises.acknowledged) == count
    found = read_all(cluster.bootstrap_servers, TOPIC)
    verdict = compare_with_acks(promises, found)
    assert verdict.is_clean, verdict
    assert len(found) == count


def test_the_cut_drops_what_was_not_synced(images: Images, tmp_path: Path) -> None:
    """The harness's power cut keeps a synced file, drops unsynced data, and fails later writes."""
    directory = tmp_path / "cluster" / "node-1"
    with (directory / "synced").open("wb") as file:
        file.write(b"x" * 5000)
        file.flush()
        os.fsync(file.fileno())
    (directory / "unsynced").write_bytes(b"x" * 5000)
    images.cut_power(directory)
    with pytest.raises(OSError, match="Input/output error"):
        (directory / "later").write_bytes(b"x")
    images.mount_again(directory)
    assert (directory / "synced").read_bytes() == b"x" * 5000
    assert not (directory / "unsynced").exists() or (directory / "unsynced").stat().st_size == 0


@pytest.mark.extended
def test_many_files_synced_together_survive_the_cut(images: Images, tmp_path: Path) -> None:
    """The names and contents of 200 files survive a power cut after one sync of the entire file system."""
    root = tmp_path / "cluster" / "node-1"
    disk = RealDisk(root, create=True)
    assert disk.can_sync_together, "ext4 is one of those that can"
    disk.make_directory("logs")
    files = [disk.open(f"logs/{number}") for number in range(200)]
    for file in files:
        file.append([file.path.encode() * 700])
    disk.sync_all(files, ["logs"])
    for file in files:
        file.append([b"late"])
    images.cut_power(root)
    for file in files:
        file.close()
    disk.close()
    images.mount_again(root)
    for file in files:
        assert (root / file.path).read_bytes().removesuffix(b"late") == file.path.encode() * 700


@pytest.mark.sampled(every=2)
@pytest.mark.timeout(180)
@pytest.mark.parametrize("cuts", [1, 3])
def test_all_nodes_lose_power_at_once(images: Images, tmp_path: Path, cuts: int) -> None:
    """When all nodes lose power under load, every acknowledged record keeps its offset, and the cluster recovers."""
    count = 30_000 * cuts
    rng = random.Random(6)
    with LocalCluster(nodes=3, directory=tmp_path / "cluster", settings=SETTINGS) as cluster:
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=PARTITIONS)
        still = itertools.cycle((True, False))

        def power_cut() -> None:
            time.sleep(rng.uniform(0, 0.2))
            # Paused nodes lose power at the same instant. Running nodes can see another node's disk fail first.
            if next(still):
                for node in NODES:
                    cluster.pause(node)
            images.cut_power()
            for node in NODES:
                with contextlib.suppress(LocalClusterError):  # it may end by itself at any time now
                    cluster.kill(node)
            images.mount_again()
            for node in NODES:
                cluster.start(node, wait=False)
            cluster.wait_ready()
            wait_in_sync(cluster.bootstrap_servers, TOPIC)

        # Small batches, so that at every moment some are written and not yet synced.
        client = ConfluentClient(cluster.bootstrap_servers, TOPIC, batch_num_messages=50)
        produce_with_faults(client, numbered(synthetic_events(count)), count, [power_cut] * cuts)
        check(cluster, client, count)
        assert not any("the journal is damaged" in cluster.log(node) for node in NODES)
        assert all(isr == list(NODES) for isr in in_sync_of(cluster.bootstrap_servers, TOPIC).values())


@pytest.mark.timeout(180)
def test_records_that_only_the_journals_have_survive(images: Images, tmp_path: Path) -> None:
    """Records that are in the journals but not yet in any segment survive a power cut of all nodes.

    In addition, the leader's journal is damaged, and another node at first has no space for the replay.
    """
    with LocalCluster(nodes=3, directory=tmp_path / "cluster", settings={"journal_bytes": 1 << 20}) as cluster:
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=1)
        producer, events = EventProducer(cluster.bootstrap_servers, TOPIC), numbered(synthetic_events(1000, size=5000))

        def produce(count: int) -> None:
            for event in itertools.islice(events, count):
                producer.send(*event)
                assert producer.flush() == 0

        while not all((data_dir(cluster, node) / "journal").exists() for node in NODES):
            produce(1)
        wait_in_sync(cluster.bootstrap_servers, TOPIC)
        damaged = busiest_leader(cluster.bootstrap_servers, TOPIC)
        full, healthy = (node for node in NODES if node != damaged)
        produce(20)
        for node in NODES:
            cluster.pause(node)
        images.cut_power()
        for node in NODES:
            cluster.kill(node)
        images.mount_again()
        assert all(find_incomplete(map(str, data_dir(cluster, node).glob(f"logs/{TOPIC}-*"))) for node in NODES)

        damage_journal(data_dir(cluster, damaged) / "journal", 0.0)
        filler = data_dir(cluster, full) / "lost+found" / "filler"
        with filler.open("wb") as file:
            allocate_all(file.fileno(), filler.parent)
        with contextlib.closing(RealDisk(data_dir(cluster, full))) as disk, pytest.raises(StorageError, match="ENOSPC"):
            replay_journal(disk, MemoryStore(Medium()))  # a node would fail earlier, when it opens its store
        filler.unlink()
        for node in NODES:
            cluster.start(node, wait=False)
        cluster.wait_ready()
        wait_in_sync(cluster.bootstrap_servers, TOPIC)
        assert all("bytes of records from the journal" in cluster.log(node) for node in (full, healthy))
        assert [node for node in NODES if "the journal is damaged" in cluster.log(node)] == [damaged]
        verdict = compare_with_acks(producer.promises, read_all(cluster.bootstrap_servers, TOPIC))
        assert verdict.is_clean and not producer.promises.failed, verdict
        copies = [path.read_bytes() for path in tmp_path.glob(f"cluster/*/logs/{TOPIC}-*/*.log")]
        assert (len(copies), len(set(copies))) == (3, 1)


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("kind", ["leader", "controller"])
def test_a_node_whose_disk_fails_stops(images: Images, tmp_path: Path, kind: str) -> None:
    """A node whose disk returns EIO exits promptly, and the remaining nodes continue without losing records."""
    count = 40_000
    with LocalCluster(nodes=3, directory=tmp_path / "cluster", settings=SETTINGS) as cluster:
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=PARTITIONS)
        victim = busiest_leader(cluster.bootstrap_servers, TOPIC) if kind == "leader" else active_controller(cluster)

        def events() -> Iterator[Event]:
            """Yield the events, and fail the victim's disk halfway, since a node notices the failure only when it writes."""
            for number, event in enumerate(numbered(synthetic_events(count))):
                if number == count // 2:
                    images.cut_power(data_dir(cluster, victim))
                yield event

        def end_and_return() -> None:
            assert wait_until(cluster._processes.take_exited, "the node exits", timeout_s=10) == [(victim, EXIT_FATAL)]
            assert "this node cannot go on" in cluster.log(victim)
            assert "EIO" in cluster.log(victim) or "Input/output error" in cluster.log(victim)
            wait_in_sync_without(cluster, victim)
            images.mount_again(data_dir(cluster, victim))
            cluster.start(victim)
            wait_in_sync(cluster.bootstrap_servers, TOPIC)

        client = ConfluentClient(cluster.bootstrap_servers, TOPIC)
        produce_with_faults(client, events(), count, [end_and_return])
        check(cluster, client, count)
        assert client.promises.longest_silence_s < 5.0


def wait_in_sync_without(cluster: LocalCluster, gone: int, timeout_s: float = 60.0) -> None:
    """Wait until every partition's ISR consists of all nodes except `gone`."""
    others = [node for node in NODES if node != gone]
    wait_until(
        lambda: all(isr == others for isr in in_sync_of(cluster.bootstrap_servers, TOPIC).values()),
        lambda: f"only {others} are in sync; the ISRs are {in_sync_of(cluster.bootstrap_servers, TOPIC)}",
        timeout_s=timeout_s,
    )
