"""Coordinators and the schema registry use nothing that has become outdated while they waited."""

import asyncio
import json
from unittest.mock import Mock, patch

import pytest

from quorumlog.node.coordination.led_shard import ShardState
from quorumlog.node.leading.scan import SlowRead
from quorumlog.registry.exchange import RegistryRequest
from quorumlog.wire.batches import BatchError
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.node.cluster import on_nodes
from tests.support.races import change_during

SUBJECTS = RegistryRequest("GET", "/subjects")


def registration(subject):
    return RegistryRequest("POST", f"/subjects/{subject}/versions", body=json.dumps({"schema": '"int"'}).encode())


async def loaded_registry(cluster):
    """Return the registry of node 1, with the subject `a`, and its shard."""
    registry = cluster[1].node.features.schema_registry
    assert (await registry.serve(registration("a"))).status == 200
    return registry, registry.led_shards()[0]


@pytest.mark.parametrize(
    "error",
    [None, SlowRead, ClusterError, BatchError],
    ids=["read", "slow", "corrupt", "invalid"],
)
def test_a_shard_that_is_closed_during_its_load_stays_closed_and_reads_no_further(error):
    @on_nodes(1)
    async def scenario(cluster):
        registry, serving = await loaded_registry(cluster)
        led = registry.make_led(serving.partition)
        scan = cluster[1].node.leading.scans.scan
        attempts = []

        class InterruptedScan:
            def __init__(self, *arguments, **options):
                self.scan = scan(*arguments, **options)
                self.offset = led.partition.log_end_offset

            def __aiter__(self):
                return self

            async def __anext__(self):
                attempts.append(led.state)
                read = await anext(self.scan)
                led.close()
                if error is not None:
                    raise error(ErrorCode.kafka_storage_error, "a fault") if issubclass(error, ClusterError) else error("a fault")
                return read

        with patch.object(cluster[1].node.leading.scans, "scan", InterruptedScan):
            await led.load()
        assert (led.state, attempts) == (ShardState.GONE, [ShardState.LOADING])

    scenario()


@pytest.mark.parametrize("asked", [SUBJECTS, registration("b")], ids=["read", "write"])
def test_a_request_is_repeated_if_the_registry_was_reloaded_meanwhile(asked):
    @on_nodes(1)
    async def scenario(cluster):
        async def reload():
            led._drop_and_reload("a commit has timed out")
            await asyncio.sleep(3)
            assert led.state is ShardState.SERVING

        registry, led = await loaded_registry(cluster)
        with change_during(registry._readers.get(asked.cost, registry._worker), "run", reload) as attempts:
            assert (await registry.serve(asked)).status == 200
        assert len(attempts) == 2

    scenario()


@pytest.mark.parametrize("asked", [SUBJECTS, registration("a")], ids=["read", "write"])
def test_a_registry_that_may_be_deposed_gives_no_answer_that_needs_no_commit(asked):
    @on_nodes(1)
    async def scenario(cluster):
        registry, _ = await loaded_registry(cluster)
        worker = registry._readers.get(asked.cost, registry._worker)
        with change_during(worker, "run", lambda: setattr(registry, "_is_fresh", lambda: False)):
            assert await registry._answer(asked) is None

    scenario()


@on_nodes(1)
async def test_no_schema_is_registered_after_a_mirror_has_taken_the_topic(cluster):
    registry, led = await loaded_registry(cluster)
    with change_during(registry._worker, "run", lambda: setattr(led.partition.appender, "mirror", "standby")):
        assert b"read-only" in (await registry.serve(registration("b"))).body


@on_nodes(1)
async def test_a_cut_is_refused_if_a_node_joins_during_it(cluster):
    node = cluster[1].node
    with patch.object(node.peers, "serve_call", Mock()):  # the node's own instance serves the peers
        cuts = node._make_cuts(node.services.transactions)
    assert len(await cuts._read_during_pause()) == 1
    with change_during(cuts, "_call_all", lambda: cluster.add(2), call=3), pytest.raises(ClusterError, match="have changed"):
        await cuts._read_during_pause()
