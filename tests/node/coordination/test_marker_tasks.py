"""Tests of pausing the tasks that write transaction markers."""

import asyncio

import pytest

from quorumlog.node.coordination.marker_tasks import PAUSE_S_MAX, REST_FACTOR
from quorumlog.wire.errors import ClusterError
from tests.node.cluster import on_nodes


@on_nodes(1)
async def test_a_pause_times_out_and_cannot_be_repeated_at_once(cluster):
    tasks = cluster[1].node.services.transactions.marker_tasks
    written = []

    async def write():
        await asyncio.sleep(0.1)
        written.append(True)

    tasks.spawn(write, "before the pause")
    await tasks.pause(b"first")
    assert len(written) == 1
    tasks.spawn(write, "during the pause")
    await asyncio.sleep(PAUSE_S_MAX / 2)
    assert len(written) == 1
    await asyncio.sleep(PAUSE_S_MAX)
    assert len(written) == 2 and not tasks.resume(b"first")
    with pytest.raises(ClusterError, match="just now"):
        await tasks.pause(b"second")
    await asyncio.sleep(REST_FACTOR * PAUSE_S_MAX)
    await tasks.pause(b"third")
    assert tasks.resume(b"third")


@on_nodes(1)
async def test_a_stuck_marker_prevents_the_pause_instead_of_delaying_other_transactions(cluster):
    tasks = cluster[1].node.services.transactions.marker_tasks
    tasks.spawn(asyncio.Event().wait, "stuck")
    await asyncio.sleep(2 * PAUSE_S_MAX)
    with pytest.raises(ClusterError, match="cannot be written"):
        await tasks.pause(b"cut")
    assert not tasks.resume(b"cut")
