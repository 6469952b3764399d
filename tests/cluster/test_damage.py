"""Tests of corrupt segments and replaced disks: damage is never served, and is repaired from another replica."""

import json
import re
import shutil
import subprocess
import sys
import time
from functools import partial
from pathlib import Path

import pytest

from quorumlog.node.replication.live.flusher import CHECKPOINT_INTERVAL_S
from quorumlog.testing import LocalCluster
from quorumlog.wire.batches import check_crc
from quorumlog.wire.errors import ErrorCode
from tests.cluster.leaders import STEADY, in_sync_of, leaders_of, metric, wait_in_sync
from tests.cluster.production import ConfluentClient, produce_with_faults
from tests.cluster.raw import RawConnection, address_of, describe, fetch, leader_of, values_of
from tests.cluster.segments import batches, segment_files, wait_equal
from tests.support.events import (
    Promises,
    StoredEvent,
    compare_with_acks,
    create_topic,
    numbered,
    produce_all,
    read_all,
    synthetic_events,
)
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]

TOPIC = "events"
COUNT = 3_000
SETTINGS = STEADY | {"segment_bytes": 32 << 10, "leader_rebalance_interval_s": 0}
LEADERS_ONLY = 10  # of Fetch: a follower that is repaired already may serve clients of newer versions (KIP-392)
NEVER_SERVED = (ErrorCode.kafka_storage_error, ErrorCode.not_leader_or_follower)


def fill(cluster: LocalCluster) -> Promises:
    """Write several segments to a new single-partition topic, and wait until all replicas are identical."""
    create_topic(cluster.bootstrap_servers, TOPIC, partitions=1)
    promises = produce_all(cluster.bootstrap_servers, TOPIC, numbered(synthetic_events(COUNT)), batch_num_messages=20)
    assert promises.failed == {}
    wait_equal(cluster, TOPIC, [0])
    return promises


def flip_bit(data_dir: Path, segment: int) -> int:
    """Flip a bit in the middle batch of the segment with this list index, and return the batch's base offset."""
    path = segment_files(data_dir, TOPIC, 0)[segment]
    all_batches = list(batches(path.read_bytes()))
    before, (header, _) = all_batches[: len(all_batches) // 2], all_batches[len(all_batches) // 2]
    position = sum(len(batch) for _, batch in before) + header.size - 10
    with path.open("r+b") as file:
        file.seek(position)
        byte = file.read(1)[0]
        file.seek(position)
        file.write(bytes([byte ^ 0x04]))
    return header.base_offset


def check_healed(cluster: LocalCluster, promises: Promises) -> None:
    """Assert that all replicas become identical and undamaged, and that every acknowledged record is intact."""
    log = wait_equal(cluster, TOPIC, [0])[0]
    cluster.settled()
    for header, batch in batches(log):
        values_of(batch)  # raises if a batch does not parse
        assert header.size == len(batch)
    for node in cluster.nodes:
        wait_until(partial(has_no_damage, node.http))
    found: list[StoredEvent] = read_all(cluster.bootstrap_servers, TOPIC)
    assert compare_with_acks(promises, found).is_clean
    assert len(found) == len(promises.acknowledged)


def has_no_damage(http: str) -> bool:
    return metric(http, "quorumlog_partitions_damaged") == 0


def knows_all_committed(cluster: LocalCluster, node_id: int) -> bool:
    with RawConnection(address_of(cluster, node_id)) as node:
        return bool(fetch(node, TOPIC, 0).high_watermark == COUNT)


def replica_order(cluster: LocalCluster) -> list[int]:
    """Return the partition's replicas in the order in which they would be elected."""
    return list(describe(cluster.nodes[0].kafka, TOPIC).partitions[0].replica_nodes)


def next_leader(cluster: LocalCluster) -> int:
    """Return the replica that is elected if the leader dies while all replicas are in sync."""
    leader = leader_of(cluster, TOPIC)
    return next(node_id for node_id in replica_order(cluster) if node_id != leader)


def data_dir(cluster: LocalCluster, node_id: int) -> Path:
    return cluster.nodes[node_id - 1].data_dir


def is_repaired(cluster: LocalCluster, node_id: int, offset: int) -> bool:
    return re.search(rf"{TOPIC}-0: offsets {offset} to \d+ are repaired", cluster.log(node_id)) is not None


def read_until_repaired(cluster: LocalCluster, node_id: int, offset: int) -> None:
    """Fetch a corrupt batch from the node until it is repaired, and check that no corrupt data is ever served."""

    def is_served() -> bool:
        with RawConnection(address_of(cluster, node_id)) as node:
            answer = fetch(node, TOPIC, offset, version=LEADERS_ONLY)
        assert answer.error_code in (ErrorCode.none, *NEVER_SERVED)
        for header, batch in batches(bytes(answer.records or b"")):
            check_crc(batch, header)
        return bool(answer.records)

    wait_until(is_served)
    wait_until(lambda: is_repaired(cluster, node_id, offset))


def test_a_leader_repairs_a_corrupt_batch_from_a_follower() -> None:
    """A leader that reads a corrupt batch in a closed or active segment withholds it, and repairs it from a follower."""
    with LocalCluster(nodes=3, settings=SETTINGS) as cluster:
        promises = fill(cluster)
        for segment in (1, -1):
            leader = leaders_of(cluster.bootstrap_servers, TOPIC)[0]
            offset = flip_bit(data_dir(cluster, leader), segment)
            read_until_repaired(cluster, leader, offset)
            assert describe(address_of(cluster, leader), TOPIC).partitions[0].leader_id == leader
            check_healed(cluster, promises)
            assert f"{TOPIC}-0 is damaged at offset {offset}" in cluster.log(leader)
            assert is_repaired(cluster, leader, offset)


@pytest.mark.extended
def test_damage_of_a_running_follower() -> None:
    """A follower finds its corrupt batch after it becomes the leader, and repairs it from the remaining replica."""
    with LocalCluster(nodes=3, settings=SETTINGS) as cluster:
        promises = fill(cluster)
        leader, damaged, third = replica_order(cluster)
        assert leaders_of(cluster.bootstrap_servers, TOPIC)[0] == leader
        wait_until(partial(knows_all_committed, cluster, third))  # alone in sync, it could not raise the high watermark
        offset = flip_bit(data_dir(cluster, damaged), 1)
        cluster.kill(leader)
        witness = address_of(cluster, third)
        wait_until(lambda: leader_of(cluster, TOPIC) == damaged)  # until it knows that, it refuses without reading
        read_until_repaired(cluster, damaged, offset)
        assert compare_with_acks(promises, read_all(witness, TOPIC)).is_clean
        cluster.start(leader)
        check_healed(cluster, promises)
        assert f"{TOPIC}-0 is damaged at offset {offset}" in cluster.log(damaged)


@pytest.mark.extended
def test_scrubbing_repairs_corruption_that_no_client_reads() -> None:
    """A follower's scrubber finds and repairs a corrupt closed segment, and counts it in the metrics."""
    with LocalCluster(nodes=3, settings=SETTINGS | {"scrub_interval_s": 1}) as cluster:
        promises = fill(cluster)
        _, damaged, _ = replica_order(cluster)
        offset = flip_bit(data_dir(cluster, damaged), 0)
        wait_until(lambda: is_repaired(cluster, damaged, offset))
        check_healed(cluster, promises)
        http = cluster.nodes[damaged - 1].http
        assert metric(http, "quorumlog_scrub_damaged_total") == 1
        assert metric(http, "quorumlog_scrub_read_bytes_total") > 0


def test_damage_of_a_stopped_replica() -> None:
    """A batch that is corrupted while its node is down is repaired, either after crash recovery or when it is read."""
    with LocalCluster(nodes=3, settings=SETTINGS | {"journal_bytes": 0}) as cluster:  # a replay would repair the newest batches
        promises = fill(cluster)
        damaged = next_leader(cluster)
        time.sleep(5 * CHECKPOINT_INTERVAL_S)  # what no checkpoint tells of yet would count as torn by the crash
        cluster.kill(damaged)
        offset = flip_bit(data_dir(cluster, damaged), -1)
        cluster.start(damaged)
        wait_in_sync(cluster.bootstrap_servers, TOPIC)
        if not is_repaired(cluster, damaged, offset):
            find_by_reading(cluster, damaged, offset)  # all of the log had been saved before the crash: nothing was scanned
        check_healed(cluster, promises)

        damaged = next_leader(cluster)
        cluster.stop(damaged)
        offset = flip_bit(data_dir(cluster, damaged), 0)
        cluster.start(damaged)
        wait_in_sync(cluster.bootstrap_servers, TOPIC)
        find_by_reading(cluster, damaged, offset)
        check_healed(cluster, promises)


def find_by_reading(cluster: LocalCluster, damaged: int, offset: int) -> None:
    """Kill the leader so that the damaged replica is elected, and fetch from that replica until it is repaired."""
    leader = leader_of(cluster, TOPIC)
    cluster.kill(leader)
    wait_until(lambda: leader_of(cluster, TOPIC) == damaged)  # until it knows that, it refuses without reading
    read_until_repaired(cluster, damaged, offset)
    cluster.start(leader)
    wait_until(lambda: f"{TOPIC}-0 is damaged at offset {offset}" in cluster.log(damaged))


@pytest.mark.extended
def test_damage_under_production() -> None:
    """No record is lost or served corrupt when the leader's log is corrupted twice while a producer writes."""
    count = 8_000
    with LocalCluster(nodes=3, settings=SETTINGS) as cluster:
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=1)

        def rot() -> None:
            leader = leaders_of(cluster.bootstrap_servers, TOPIC)[0]
            wait_until(lambda: len(segment_files(data_dir(cluster, leader), TOPIC, 0)) > 2)
            offset = flip_bit(data_dir(cluster, leader), 0)
            read_until_repaired(cluster, leader, offset)
            cluster.settled()

        client = ConfluentClient(cluster.bootstrap_servers, TOPIC, batch_num_messages=20)
        promises = produce_with_faults(client, numbered(synthetic_events(count)), count, [rot, rot])
        assert promises.failed == {}
        check_healed(cluster, promises)


def test_a_broker_with_a_replaced_disk_copies_its_replicas_again() -> None:
    """A non-voting broker that restarts with an empty disk under load catches up, rejoins the ISRs, and loses nothing."""
    count = 20_000
    with LocalCluster(nodes=4, settings=SETTINGS | {"leader_rebalance_interval_s": 1}) as cluster:
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=8)

        def replace_disk() -> None:
            wait_until(lambda: 4 in leaders_of(cluster.bootstrap_servers, TOPIC).values())
            cluster.kill(4)
            shutil.rmtree(data_dir(cluster, 4))
            format_again(cluster, 4)
            cluster.start(4)
            cluster.settled()

        client = ConfluentClient(cluster.bootstrap_servers, TOPIC, batch_num_messages=50)
        promises = produce_with_faults(client, numbered(synthetic_events(count)), count, [replace_disk, replace_disk])
        assert promises.failed == {}
        found = read_all(cluster.bootstrap_servers, TOPIC)
        assert compare_with_acks(promises, found).is_clean
        assert len(found) == count
        for partition, isr in in_sync_of(cluster.bootstrap_servers, TOPIC).items():
            assert len(isr) == 3
            wait_equal(cluster, TOPIC, [partition], isr)
        wait_until(lambda: 4 in leaders_of(cluster.bootstrap_servers, TOPIC).values())


def format_again(cluster: LocalCluster, node_id: int) -> None:
    """Format a node's empty data directory with its previous identity, as after a disk replacement."""
    cluster_id = json.loads((cluster.directory / "layout.json").read_text())["cluster_id"]
    command = [sys.executable, "-m", "quorumlog.node", "format", "--data-dir", str(data_dir(cluster, node_id))]
    identity = ["--cluster-id", cluster_id, "--node-id", str(node_id), "--voters", "1,2,3"]
    subprocess.run([*command, *identity], check=True, capture_output=True, timeout=60)
