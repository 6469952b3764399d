"""Builds outages after which a node returns with an older state of its disk."""

import asyncio
import copy
from contextlib import nullcontext
from unittest.mock import patch

from quorumlog.node.offline.log_files.stray_records import StrayRecords
from quorumlog.node.offline.log_files.strays import find_strays
from quorumlog.node.replication.live.settling import SETTLED_AFTER_S
from quorumlog.partitions.flushing import SyncedEnd
from quorumlog.wire.records.record import Record

EARLY, LATE = ([f"{name}-{number}".encode() * 40 for number in range(6)] for name in ("early", "late"))
NEW = [b"new-0", b"new-1"]
SETTINGS = {"segment_bytes": "1024", "leader_rebalance_interval_s": "0"}


def state_of(cluster):
    return cluster[1].node.cluster.image.partition("t", 0)


async def write(cluster, values):
    for value in values:
        assert not await cluster[state_of(cluster).leader].produce("t", [Record(timestamp=1, value=value)])


def served(cluster):
    return cluster[state_of(cluster).leader].values("t")


async def kill(cluster, *node_ids):
    """Kill the given nodes simultaneously, so that none of them writes a final checkpoint."""
    disks = {node_id: copy.deepcopy((cluster[node_id]._disk, cluster[node_id]._store)) for node_id in node_ids}
    for node_id in node_ids:
        cluster.network.cut_both(1, node_id)
    await asyncio.sleep(3)
    for node_id in node_ids:
        await cluster[node_id].stop()
        cluster.network.heal_link(1, node_id)
        cluster.network.heal_link(node_id, 1)
        put_disk(cluster[node_id], disks[node_id])


def put_disk(machine, disk_and_store):
    machine._disk, machine._store = disk_and_store
    machine._disk.crash(power=False)
    machine._store.crash(power=False)
    machine._store.reopen()


async def outage(cluster, *, idle_s=SETTLED_AFTER_S + 1, alone_s=11, settings=None):
    """Commit EARLY and LATE on nodes 2 and 3, kill both, and restart node 2 as leader with a disk that lacks LATE.

    Without `idle_s` between the last commit and the failure, no checkpoint says that LATE is committed. After the default
    `alone_s`, node 2 has stopped waiting for the log of node 3.
    """
    await cluster.create("t", [3, 2], settings={"min.insync.replicas": "2", "retention.ms": "-1"} | (settings or {}))
    await write(cluster, EARLY)
    await asyncio.sleep(1)
    earlier = copy.deepcopy((cluster[2]._disk, cluster[2]._store))
    with nullcontext() if idle_s else patch.object(SyncedEnd, "checkpoint"):
        await write(cluster, LATE)
    await asyncio.sleep(idle_s)
    await kill(cluster, 2, 3)
    put_disk(cluster[2], earlier)
    await cluster[2].start()
    await asyncio.sleep(alone_s)


async def start_and_catch_up(cluster, node_id):
    await cluster[node_id].start()
    await asyncio.sleep(5)


async def two_histories(cluster):
    """Make node 2 commit NEW at the offsets at which the stopped node 3 has LATE."""
    await outage(cluster)
    await cluster.configure(2, "t", {"min.insync.replicas": "1"})
    await write(cluster, NEW)


def set_aside(machine, folder):
    """Copy the node's `stray/` to a real folder, and return the values that `quorumlog stray salvage` reads there."""
    for path in machine._disk.files("stray"):
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_bytes(machine._disk.read_file(path))
    logs = [StrayRecords(folder / stray.directory) for stray in find_strays(folder)]
    return [record.value for log in logs for records in log.batches() for record in records]
