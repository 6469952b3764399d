"""Tests on virtual time that repeated operations leave nothing in a node's memory."""

import asyncio
import gc
import weakref
from collections import Counter

import pytest

from quorumlog.node.measures.traffic import TrafficCounters
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.records.record import Record
from tests.ageing.histories import SHORT, short_histories
from tests.ageing.holdings import holdings
from tests.node.cluster import CLIENT, on_nodes

WARM_UP, REPETITIONS = 60, 100
BYTES_MAX = 40  # for each repetition: less than a name


@pytest.fixture
def without_collector():
    gc.disable()
    yield
    gc.enable()


@pytest.fixture
def with_short_histories():
    with short_histories(), pytest.MonkeyPatch.context() as patches:
        patches.setattr("quorumlog.metadata.recent_changes.REMEMBERED_MAX", 50)
        yield


def held_by(cluster) -> Counter[str]:
    machine = cluster[1]
    return holdings(machine.node, without=[machine, machine.node.host.disk, machine.node.host.store, cluster.network])


async def delete(cluster, name):
    body = {"topics": [{"name": name}], "timeout_ms": 1_000}
    (result,) = (await cluster[1].ask_as(CLIENT, ApiKey.DELETE_TOPICS, 6, body))["responses"]
    assert result["error_code"] == 0


@on_nodes(1, snapshot_every_entries="10")
@pytest.mark.usefixtures("with_short_histories")
async def test_deleted_topics_leave_nothing_although_nobody_reads_the_metrics(cluster):
    async def live(numbers):
        for number in numbers:
            await cluster.create(f"topic-{number}", [1])
            assert await cluster[1].produce(f"topic-{number}", [Record(value=b"x")]) == 0
            await delete(cluster, f"topic-{number}")
        await asyncio.sleep(10)
        return held_by(cluster)

    young = await live(range(WARM_UP))
    old = await live(range(WARM_UP, WARM_UP + REPETITIONS))
    assert {owner: size for owner, size in (old - young).items() if size > BYTES_MAX * REPETITIONS} == {}


@on_nodes(2)
@pytest.mark.usefixtures("without_collector")
async def test_a_deleted_or_moved_partition_is_freed_without_the_collector(cluster):
    """The collector never visits the partitions that a node has opened at its start, and seldom others."""
    partitions = []
    for name in ("deleted", "moved"):
        await cluster.create(name, [1])
        assert await cluster[1].produce(name, [Record(value=b"x")]) == 0
        partitions.append(weakref.ref(cluster[1].partition(name)))
    await delete(cluster, "deleted")
    await cluster.elect("moved", [2])
    await cluster.create("next", [1])  # a background task may still have its last partition in a variable
    await cluster[1].produce("next", [Record(value=b"x")])
    await asyncio.sleep(30)
    assert [partition() for partition in partitions] == [None, None]


@on_nodes(1)
@pytest.mark.usefixtures("with_short_histories")
async def test_decisions_about_former_names_are_forgotten(cluster):
    authorizer = cluster[1].node.services.authorizer
    for number in range(REPETITIONS):
        assert authorizer.allows(CLIENT, Operation.READ, ResourceType.GROUP, f"group-{number}")
    assert len(authorizer._remembered) >= REPETITIONS
    await asyncio.sleep(2 * SHORT["quorumlog.security.authorizer.REMEMBERED_S"])
    assert authorizer.allows(CLIENT, Operation.READ, ResourceType.GROUP, "next")
    assert len(authorizer._remembered) == 1


def test_holdings_name_the_collection_that_has_grown():
    counters = TrafficCounters()
    young = holdings(counters)
    counters.refused.update({f"topic-{number}": 1 for number in range(100)})
    ((owner, size),) = (holdings(counters) - young).most_common(1)
    assert (owner, size > 100 * 50) == ("TrafficCounters.refused", True)
