"""A comparison reports nothing outdated if a log, the leader or the request changes while it waits."""

import asyncio
from unittest.mock import patch

from quorumlog.partitions.repair import digesting
from quorumlog.proto.digests_pb2 import DigestRequest, DigestResponse, Part
from tests.node.cluster import TOPIC, on_nodes
from tests.node.repair.compared_logs import give_up_without_node_3, report
from tests.node.repair.damaged_logs import SETTINGS, VALUES, corrupt_batch_at, delete_records, scenario, verify, wait_for_isr
from tests.support.races import change_during


def on_follower(script):
    """Run a script with node 2, which follows node 1, and with its digest server."""
    scenario(2)(lambda cluster: script(cluster, cluster[2].node.replica_comparer._server), [1, 2])


def request_for(cluster, end):
    return DigestRequest(topic_id=cluster[2].partition("t").topic_id.bytes, part=Part(start=0, end=end))


def replace_a_segment(cluster):
    cluster[2].partition("t").log.swaps += 1  # as a compaction does


def test_a_log_that_changes_during_a_read_has_no_digest():
    async def script(cluster, server):
        with change_during(server._worker, "run", lambda: replace_a_segment(cluster)):
            response = await server.read(request_for(cluster, end=2))
        assert (response.status, response.reason) == (DigestResponse.OUTDATED, "its log has changed during the comparison")

    on_follower(script)


def test_invalid_bytes_of_a_replaced_segment_are_no_damage():
    async def script(cluster, server):
        corrupt_batch_at(cluster[2], 1)
        with change_during(server._worker, "run", lambda: replace_a_segment(cluster)):
            response = await server.read(request_for(cluster, end=2))
        assert response.reason == "its log has changed during the comparison"

    on_follower(script)


def test_damage_that_a_digest_finds_before_the_scrubber_is_counted_once():
    async def script(cluster, server):
        corrupt_batch_at(cluster[2], 1)
        with patch.object(server._replicas.effects, "perform"):  # the repair is slow
            for end in (2, 3):
                assert (await server.read(request_for(cluster, end=end))).reason == "it is damaged"
        assert server._scrubber.damaged == 1

    on_follower(script)


def test_a_deleted_segment_is_not_opened():
    async def script(cluster, server):
        async def delete_all_but_one():
            assert not await delete_records(cluster[1], len(VALUES) - 1)
            await asyncio.sleep(0.3)

        opening = patch.object(digesting, "SegmentDigest", wraps=digesting.SegmentDigest)
        with opening as opened, change_during(server._scrubber, "rest", delete_all_but_one):
            response = await server.read(request_for(cluster, end=len(VALUES)))
        assert opened.call_count == 1
        assert response.reason == "its records were deleted faster than they were read"

    on_follower(script)


def test_the_end_of_a_replaced_request_does_not_drop_the_new_one():
    async def script(cluster, server):
        later = []

        async def request_all():
            later.append(asyncio.create_task(server.read(request_for(cluster, end=len(VALUES)))))
            await asyncio.sleep(0)

        with change_during(server._worker, "run", request_all):
            assert (await server.read(request_for(cluster, end=2))).status == DigestResponse.OUTDATED
        assert (await later[0]).records == len(VALUES)

    on_follower(script)


def test_a_request_during_a_comparison_gets_its_own():
    async def script(cluster, server):
        async def request_again():
            await cluster.configure(TOPIC, "t", {"quorumlog.scrub.request": "2"})
            await asyncio.sleep(3)

        with change_during(server, "read", request_again):
            await verify(cluster, 1)
        assert (report(cluster).request, report(cluster).is_running) == (2, False)

    on_follower(script)


@on_nodes(3, **SETTINGS)
async def test_a_former_leader_reports_no_difference(cluster):
    await give_up_without_node_3(cluster)
    with change_during(cluster[1].node.replica_comparer, "_send", lambda: cluster.elect("t", [2, 1, 3])):
        await cluster[3].start()
        await wait_for_isr(cluster, {1, 2, 3}, timeout_s=30)
        await asyncio.sleep(10)
    assert [machine.node.replica_comparer.differing_count() for machine in cluster.values()] == [0, 1, 0]
