"""Mirrors, delayed records, share groups and counters notice what has changed while they waited."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock, patch
from uuid import UUID

import pytest

from quorumlog.metadata.configs.mirror import ENDED, STATE, TOPICS_ENDED
from quorumlog.metadata.image import Mirrored
from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.features.lag.feature import Lag
from quorumlog.node.features.mirror import led as mirror_led
from quorumlog.node.features.mirror.cut_follower import CutFollower
from quorumlog.node.features.mirror.verifier import MirrorVerifier
from quorumlog.node.features.shares.share_partition import SharePartition
from quorumlog.node.features.tenants.feature import TenantStorage
from quorumlog.proto import peers_pb2 as pb
from quorumlog.proto.lag_pb2 import Cursors
from quorumlog.registry.exchange import RegistryRequest
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError
from tests.fakes.virtual_time import run
from tests.node.cluster import on_nodes
from tests.node.features.delayed_records import DELAYS, later
from tests.node.features.shares.stage import queue_with
from tests.partitions.delays.stage import record
from tests.support.races import change_during

# --- mirrors


def with_mirror(image, topics, settings=None):
    """Return a copy of the image in which the mirror `m` copies these topics."""
    mirrored = PersistentMap(dict.fromkeys(topics, Mirrored("m", UUID(int=1))))
    return replace(image, mirrored=mirrored, mirror_configs=PersistentMap({"m": PersistentMap(settings or {})}))


def led_copy_of(machine, topic):
    return mirror_led.LedCopy(machine.partition(topic), with_mirror(machine.node.cluster.image, [topic]), machine.clock, Mock())


@pytest.mark.parametrize(
    ("mirrored", "settings", "expected"),
    [("a", {}, ["a"]), ("ab", {TOPICS_ENDED: "b"}, ["a"]), ("ab", {STATE: ENDED}, [])],
    ids=["promoted", "topic-ended", "mirror-ended"],
)
def test_a_late_cut_stores_offsets_only_for_topics_that_are_still_mirrored(mirrored, settings, expected):
    @on_nodes(1)
    async def scenario(cluster):
        node = cluster[1].node
        for topic in "ab":
            await cluster.create(topic, [1])
        groups = node.services.groups
        await groups.find("g")
        await asyncio.sleep(1)
        view = SimpleNamespace(image=with_mirror(node.cluster.image, mirrored, settings))
        leading = SimpleNamespace(cluster=view, agreed_clock=node.agreed_clock)
        parts = SimpleNamespace(host=node.host, config=node.config, groups=groups, leading=leading)
        follower = CutFollower("m", parts, list, node.leading.tasks)
        follower.set_enabled(True)
        offsets = [{"group_id": "g", "topic": topic, "offset": 5} for topic in "ab"]
        await follower.perform(pb.MirrorStep(step=pb.MirrorStep.OFFSETS, offsets=offsets))
        shard = groups.require_led_shard("g").require_loaded()
        assert [topic for topic in "ab" if shard.offsets_in([topic])] == expected

    scenario()


@on_nodes(1)
async def test_a_copy_of_an_earlier_leader_epoch_does_not_end_the_mirror(cluster):
    node = cluster[1].node
    await node.features.schema_registry.serve(RegistryRequest("POST", "/subjects/a/versions", body=rb'{"schema": "\"int\""}'))
    led_copy = led_copy_of(cluster[1], SCHEMAS_TOPIC)
    end = led_copy.partition.log_end_offset
    with change_during(mirror_led, "id_skipping_batch", led_copy.close):
        assert not await led_copy.end(node.leading.writes, node.leading.scans)
    assert led_copy.partition.log_end_offset == end


@on_nodes(1)
async def test_a_comparison_clears_no_suspicion_that_arose_during_it(cluster):
    await cluster.create("t", [1])
    led_copy = led_copy_of(cluster[1], "t")
    led_copy.suspect_below = 5
    with patch("quorumlog.node.features.mirror.verifier.SourceCluster"):
        verifier = MirrorVerifier(Mock(), Mock(), Mock(), list)

    async def find_no_difference(_led_copy, verification):
        verification.state_of(led_copy)
        return {}

    verifier._compare = find_no_difference
    with change_during(verifier, "_compare", lambda: setattr(led_copy, "suspect_below", 9)):
        await verifier._examine_suspect(led_copy)
    assert led_copy.suspect_below == 9
    await verifier._examine_suspect(led_copy)
    assert led_copy.suspect_below == 0


# --- delayed records


async def runner_with_waiting_record(cluster, leader=1):
    """Return the runner of node 1 for a partition with one record that is due in a second."""
    await cluster.create("t", [leader, 3 - leader], settings=DELAYS)
    assert not await cluster[leader].produce("t", [later()])
    return cluster[1].node.features.delays.runners.get(cluster[1].partition("t"))


@on_nodes(2)
async def test_a_former_leader_confirms_no_cancellation(cluster):
    runner = await runner_with_waiting_record(cluster)
    cancellations = cluster[1].node.features.delays._cancellations
    with (
        change_during(cancellations, "_table", lambda: cluster.elect("t", [2, 1])),
        pytest.raises(ClusterError, match="new leader"),
    ):
        await cancellations._committed([runner])


@on_nodes(2)
async def test_a_former_leader_stops_waiting_for_records_to_move(cluster):
    runner = await runner_with_waiting_record(cluster)
    await cluster.elect("t", [2, 1])
    assert runner.partition.kept_from == 0
    await asyncio.wait_for(runner.release(1), 0.01)


@on_nodes(2)
async def test_no_record_is_delivered_after_a_mirror_has_taken_the_partition(cluster):
    runner = await runner_with_waiting_record(cluster)
    with (
        patch.object(runner, "_lead", wraps=runner._lead) as lead,
        change_during(runner, "_replay", lambda: setattr(runner.partition.appender, "mirror", "m")),
    ):
        runner.wake()
        await asyncio.sleep(3)
    assert (cluster[1].values("t"), lead.call_count) == ([], 0)


@on_nodes(2)
async def test_a_follower_decides_no_delivery(cluster):
    runner = await runner_with_waiting_record(cluster, leader=2)
    with patch.object(runner, "_lead", return_value=1.0) as lead:
        await asyncio.sleep(3)
    assert (cluster[2].values("t"), lead.call_count) == ([b"later"], 0)


# --- share groups


def test_a_share_partition_that_is_dropped_during_its_load_never_serves():
    async def scenario():
        async with queue_with() as queue:
            member = await queue.member()
            with change_during(SharePartition, "_begun", queue.node.services.shares.unload) as loads:
                await member.fetch()
            share, _ = loads[0]
            with pytest.raises(ClusterError):
                await share.wait_loaded()

    run(scenario())


# --- counters


@on_nodes(2)
async def test_a_former_leader_reports_no_lag(cluster):
    topic_id = await cluster.create("t", [1, 2])
    counter = cluster[1].node.features.get(Lag)._remainders
    request = Cursors(cursors=[{"topic_id": topic_id.bytes}])
    assert (await counter._answer(1, request)).remainders[0].is_leader
    await cluster.elect("t", [2, 1])
    assert not (await counter._answer(1, request)).remainders[0].is_leader


@on_nodes(1)
async def test_a_topic_that_is_deleted_during_a_count_uses_no_room_of_its_tenant(cluster):
    async def parts_with_a_deletion():
        part = [cluster[1].partition("shop.t")]
        await cluster[1].ask(ApiKey.DELETE_TOPICS, 5, {"topic_names": ["shop.t"], "timeout_ms": 1_000})
        yield part

    node = cluster[1].node
    await cluster.create("shop.t", [1])
    await cluster[1].produce("shop.t", [record(b"a")])
    tenants = Mock(by_name={"shop": Mock(numbers={})}, owner=lambda _topic: SimpleNamespace(name="shop"))
    storage = node.features.get(TenantStorage)
    assert (await storage._measure(tenants))["shop"] > 0
    with patch.object(node.replicas, "in_parts", parts_with_a_deletion):
        assert await storage._measure(tenants) == {}
