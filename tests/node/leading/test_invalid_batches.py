"""Tests that a leader logs why it refuses a batch, because most clients do not show the reason."""

import asyncio

from quorumlog.wire.codes import ErrorCode
from tests.fakes.virtual_time import run
from tests.node.cluster import cluster_of
from tests.partitions.delays.stage import record


def test_the_reason_is_logged_once_a_minute(caplog):
    async def main():
        async with cluster_of(1) as cluster:
            await cluster.create("t", [1])
            for _ in range(3):
                assert await cluster[1].produce("t", [record(b"v", deliver_after_ms=1000)]) == ErrorCode.invalid_record
                await asyncio.sleep(40)

    run(main())
    assert caplog.text.count("needs quorumlog.delay.enable=true") == 2
