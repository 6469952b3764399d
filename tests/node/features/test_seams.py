"""Tests of the extension points in node/leading/ through which features write to and observe partitions."""

import ast
import asyncio
from itertools import pairwise
from pathlib import Path

import pytest

from quorumlog.node import features
from quorumlog.node.leading.partition_tasks import PartitionTask
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import TopicPartition
from tests.node.cluster import TOPIC, on_nodes
from tests.node.features.delayed_records import DELAYS, later
from tests.partitions.delays.stage import batch_of, record

OFF, TIERED = {"quorumlog.delay.enable": "false"}, {"remote.storage.enable": "true"}


def test_no_feature_touches_the_appender_or_the_log_of_a_partition():
    """No feature module accesses `partition.appender` or `partition.log`, which the import contract cannot check."""
    found = [
        f"{path.name}:{node.lineno}"
        for path in Path(features.__file__).parent.rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Attribute) and node.attr in ("appender", "log") and "partition" in ast.unparse(node.value)
    ]
    assert found == []


# --- writes


@on_nodes(3)
async def test_a_due_record_gets_another_leader_if_the_disk_is_full(cluster):
    await cluster.create("t", [2, 3], settings=DELAYS)
    await cluster[2].produce("t", [later()])
    cluster[2].leave_free(0)
    await asyncio.sleep(3)
    assert cluster[3].values("t") == [b"later"]


@on_nodes(3)
async def test_a_batch_of_a_node_gets_another_leader_if_the_disk_is_full(cluster):
    await cluster.create("t", [2, 3])
    cluster[2].leave_free(0)
    forwarder, tp, batch = cluster[1].node.forwarder, TopicPartition("t", 0), batch_of([record(b"letter")])
    with pytest.raises(ClusterError, match="is full"):
        await forwarder.append(tp, batch)
    await asyncio.sleep(1)
    assert await forwarder.append(tp, batch) == 0
    assert cluster[3].values("t") == [b"letter"]


@on_nodes(1)
async def test_a_topic_without_features_has_no_write_steps_or_partition_tasks(cluster):
    await cluster.create("t", [1])
    leading, partition = cluster[1].node.leading, cluster[1].partition("t")
    for settings, count in (({}, 0), (DELAYS, 1), (OFF, 0)):
        await cluster.configure(TOPIC, "t", settings)
        assert len(leading.writes._steps.get(partition, ())) == len(leading.partition_tasks.of(partition)) == count


# --- partition tasks


@on_nodes(3)
async def test_a_partition_task_lives_for_one_leadership_and_is_woken_by_commits(cluster):
    events = []

    class Noted(PartitionTask):
        def __init__(self, partition):
            self.partition = partition
            events.append("begun")

        def wake(self):
            events.append("woken")

        def close(self):
            events.append("closed")

    cluster[2].node.leading.partition_tasks.register(Noted, lambda partition: partition.tp.topic == "t")
    await cluster.create("other", [2])
    await cluster.create("t", [2, 3])
    await cluster[2].produce("other", [record(b"v")])
    await cluster[2].produce("t", [record(b"v")])
    await cluster.elect("t", [3, 2])
    await cluster[3].produce("t", [record(b"v")])
    await cluster.elect("t", [2, 3])
    await cluster[1].ask(ApiKey.DELETE_TOPICS, 5, {"topic_names": ["t"], "timeout_ms": 1_000})
    await asyncio.sleep(0.1)
    assert events[:2] == ["begun", "woken"]
    changes = [event for event in events if event != "woken"]
    assert changes == ["begun", "closed"] * (len(changes) // 2) and len(changes) >= 4
    assert ("closed", "woken") not in pairwise(events)


# --- state that outlasts a setting


@on_nodes(3)
async def test_a_new_replica_replays_waiting_records_although_the_setting_is_off(cluster):
    await cluster.create("t", [2], settings=DELAYS)
    await cluster[2].produce("t", [later(after_ms=60_000)])
    await cluster.configure(TOPIC, "t", OFF)
    moves = [{"name": "t", "partitions": [{"partition_index": 0, "replicas": [2, 3]}]}]
    await cluster[1].ask(ApiKey.ALTER_PARTITION_REASSIGNMENTS, 0, {"topics": moves, "timeout_ms": 1_000})
    await asyncio.sleep(3)
    assert [runner.waiting for runner in cluster[3].node.features.delays.runners] == [1]


@on_nodes(3)
async def test_the_count_of_deliveries_does_not_fall_in_a_new_epoch(cluster):
    await cluster.create("t", [2, 3], settings=DELAYS)
    await cluster[2].produce("t", [later()])
    await asyncio.sleep(2)
    await cluster.elect("t", [3, 2])
    await cluster.elect("t", [2, 3])
    assert [one.value for one in cluster[2].node.features.delays.observers()["delays.delivered"]()] == [1]
