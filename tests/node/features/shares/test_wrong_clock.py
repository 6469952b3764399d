"""Tests that one node's wrong clock neither redelivers a running job nor expires a dead-letter record."""

import asyncio

import pytest

from tests.node.cluster import GROUP, on_nodes

from .replicated_queue import queues_of
from .stage import LETTERS, REJECT

MONTH_MS = 30 * 86_400_000


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize(("wrong_node", "ahead_ms"), [(1, -MONTH_MS), (2, MONTH_MS)])
def test_a_running_job_keeps_its_lock_when_the_leader_changes(wrong_node, ahead_ms):
    @on_nodes(3)
    async def scenario(cluster):
        old, new, _ = await queues_of(cluster, [1, 2])
        await old.produce(1)
        cluster[wrong_node].clock.ahead_ms = ahead_ms
        busy, idle = await old.member("busy", joins=False), await new.member("idle", joins=False)
        assert await busy.fetch() == [(0, 0, 1)]
        await cluster.elect("jobs", [2, 1])
        assert await idle.fetch() == []
        assert await idle.fetch(max_wait_ms=31_000) == [(0, 0, 2)]

    scenario()


@on_nodes(3)
async def test_a_dead_letter_record_from_a_slow_clock_is_retained(cluster):
    queue, *_ = await queues_of(cluster, [1])
    await cluster.create("dlq.jobs", [2], settings={"errors.deadletterqueue.group.enable": "true"})
    await cluster.configure(GROUP, "workers", LETTERS)
    await queue.produce(1)
    cluster[1].clock.ahead_ms = -MONTH_MS
    member = await queue.member(joins=False)
    await member.fetch()
    assert await member.acknowledge((0, 0, REJECT)) == 0
    await asyncio.sleep(2)
    cluster[2].node.retention.apply_now()
    assert cluster[2].values("dlq.jobs") == [b"value"]
