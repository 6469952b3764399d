"""Tests of cancelling delayed records after partitions were added, and at the limits of topics and tenants."""

import asyncio
from dataclasses import replace
from unittest.mock import patch

from quorumlog.node.features.delays import cancellations, feature
from quorumlog.partitions.delays.retries import AWAITED_S
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from tests.node.cluster import CLIENT, on_nodes
from tests.node.features.delayed_records import DELAYS, FULL, TAKEN, THREE_WAIT, later
from tests.node.features.tenant_limit import limit
from tests.node.offline.bucket_restore.disaster import TransactionalWriter
from tests.partitions.delays.stage import record

AGAIN = ErrorCode.not_enough_replicas


def timer(name, key=b"k"):
    return replace(later(after_ms=600_000, deliver_id=name), key=key)


def cancel(name, key=b"k"):
    return replace(record(b"", deliver_cancel=name), key=key)


async def waiting(leader, index=0, topic="t"):
    """Return the concatenated ids of a partition's waiting delayed records, in order of due time."""
    await asyncio.sleep(0.1)
    table = leader.node.services.delays.runners.get(leader.partition(topic, index)).table()
    return "".join(item.id.decode() for item in table.by_time())


async def grow(cluster, *replicas, topic="t"):
    topics = [{"name": topic, "count": 1 + len(replicas), "assignments": [{"broker_ids": ids} for ids in replicas]}]
    answer = await cluster[1].ask_as(CLIENT, ApiKey.CREATE_PARTITIONS, 3, {"topics": topics, "timeout_ms": 1_000})
    assert answer["results"][0]["error_code"] == 0
    await asyncio.sleep(0.1)


# --- growth


@on_nodes(3)
async def test_a_cancellation_finds_the_earlier_records_of_its_key_in_other_partitions(cluster):
    await cluster.create("t", [2, 1], settings=DELAYS)
    await cluster[2].produce("t", [timer("a"), timer("b"), timer("c", b"other"), timer("d", None)])
    await grow(cluster, [3, 1], [2, 1])
    assert await cluster[3].produce("t", [cancel("a"), timer("a"), cancel("c"), cancel("d", None)], 1) == TAKEN
    assert await cluster[2].produce("t", [cancel("b")], 2) == TAKEN
    await cluster[2].stop()
    assert (await waiting(cluster[1]), await waiting(cluster[3], 1)) == ("cd", "a")


@on_nodes(1)
async def test_an_offset_names_only_a_record_with_the_same_key(cluster):
    await cluster.create("t", [1], settings=DELAYS)
    await cluster[1].produce("t", [timer("a")])
    await grow(cluster, [1])
    await cluster[1].produce("t", [timer("b", b"other"), timer("c"), timer("d"), timer("e")], 1)
    assert await cluster[1].produce("t", [cancel("@1"), cancel("@2"), cancel("@3", b""), cancel("@4", b"@4")], 1) == TAKEN
    assert (await waiting(cluster[1]), await waiting(cluster[1], 1)) == ("", "b")


@on_nodes(3)
async def test_a_cancellation_is_acknowledged_only_after_the_other_partition_commits_it(cluster):
    await cluster.create("t", [2, 3], settings=DELAYS | {"min.insync.replicas": "2"})
    await cluster[2].produce("t", [timer("a")])
    await grow(cluster, [1, 2])
    cluster.network.cut(3, 2)
    attempts = [asyncio.create_task(cluster[1].produce("t", [cancel("a")], 1))]
    await asyncio.sleep(0.02)
    attempts.append(asyncio.create_task(cluster[1].produce("t", [cancel("a")], 1)))
    await asyncio.sleep(0.05)
    assert not any(one.done() for one in attempts)
    cluster.network.heal()
    assert await asyncio.gather(*attempts) == [TAKEN, TAKEN]


@on_nodes(1)
async def test_a_transaction_cancels_after_its_commit_even_if_both_leaders_stop(cluster):
    writer = await TransactionalWriter(cluster, "job").begin()
    for node_id in (2, 3):
        await cluster.add(node_id)
    await cluster.create("t", [2], settings=DELAYS)
    await grow(cluster, [3])
    await cluster[3].produce("t", [timer("a"), timer("b")], 1)
    await writer.send("t", cancel("a"))
    await writer.end(is_commit=False)
    await writer.send("t", cancel("b"))
    await cluster[3].produce("t", [timer("c"), timer("b")], 1)
    await cluster[3].stop()
    await writer.end()
    assert [await cluster[2].produce("t", [one]) for one in (cancel("a"), later(after_ms=0))] == [AGAIN, TAKEN]
    await asyncio.sleep(0.5)
    assert b"later" in cluster[2].values("t")
    await cluster[2].stop()
    for node_id in (2, 3):
        await cluster[node_id].start()
    await asyncio.sleep(2)
    assert await waiting(cluster[3], 1) == "acb"


@on_nodes(1)
async def test_retries_cancel_more_records_than_one_search_finds(cluster):
    await cluster.create("t", [1], settings=DELAYS)
    await cluster[1].produce("t", [timer("a")] * 7)
    await grow(cluster, [1])
    with patch.multiple(cancellations, TARGETS_MAX=3, READ_AT_ONCE_MAX=2), patch.object(feature, "TARGETS_MAX", 3):
        assert [await cluster[1].produce("t", [cancel("a")], 1) for _ in range(2)] == [AGAIN, TAKEN]
    assert await waiting(cluster[1]) == ""


@on_nodes(1)
async def test_a_replacement_does_not_overtake_the_retry_of_its_cancellation(cluster):
    async def send(*batches):
        return [await cluster[1].produce("t", batch, 1) for batch in batches]

    await cluster.add(2)
    await cluster.create("t", [2], settings=DELAYS)
    await cluster[2].produce("t", [timer("a")])
    await grow(cluster, [1])
    await cluster[2].stop()
    assert await send([cancel("a")], [timer("a")], [timer("b")], [cancel("c")]) == [AGAIN, AGAIN, TAKEN, AGAIN]
    await cluster[2].start()
    await asyncio.sleep(2)
    newer = replace(cancel("a"), timestamp=cancel("a").timestamp + 1)
    assert await send([timer("a")], [newer], [cancel("a")], [timer("a")], [timer("c")]) == [AGAIN, AGAIN, TAKEN, TAKEN, AGAIN]
    await asyncio.sleep(AWAITED_S)
    assert await send([timer("c")]) == [TAKEN]
    assert (await waiting(cluster[2]), await waiting(cluster[1], 1)) == ("", "bac")


@on_nodes(1)
async def test_a_retry_spares_the_later_records_of_other_partitions(cluster):
    async def attempt():
        return await cluster[1].produce("t", [cancel("a"), cancel("b")], producer_id=7, producer_epoch=0, base_sequence=0)

    await cluster.add(2)
    await cluster.create("t", [1], settings=DELAYS)
    await grow(cluster, [1], [2])
    await cluster[1].produce("t", [timer("a"), timer("b")], 1)
    await cluster[2].stop()
    assert await attempt() == AGAIN
    await asyncio.sleep(0.1)
    assert (await cluster[1].produce("t", [timer("a")], 1), await attempt()) == (TAKEN, AGAIN)
    await cluster[2].start()
    await asyncio.sleep(2)
    assert (await attempt(), await waiting(cluster[1], 1)) == (TAKEN, "a")


@on_nodes(1)
async def test_a_duplicate_batch_does_not_search_again(cluster):
    await cluster.create("t", [1], settings=DELAYS)
    await grow(cluster, [1])
    for left in ("", "a"):
        await cluster[1].produce("t", [timer("a")], 1)
        assert await cluster[1].produce("t", [cancel("a")], producer_id=7, producer_epoch=0, base_sequence=0) == TAKEN
        assert await waiting(cluster[1], 1) == left


# --- limits


@on_nodes(1)
async def test_a_full_table_takes_as_many_records_as_a_batch_cancels(cluster):
    await cluster.create("t", [1], settings=THREE_WAIT)
    for batch, code, left in (
        ([timer("a"), timer("b"), timer("c")], TAKEN, "abc"),
        ([cancel("a"), timer("a"), record(b"now")], TAKEN, "bca"),
        ([timer("d"), cancel("d")], TAKEN, "bca"),
        ([cancel("d"), timer("d")], FULL, "bca"),
        ([cancel("a", None), timer("a"), cancel("b"), timer("d"), timer("e")], FULL, "bca"),
        ([timer("d", b"x"), cancel("b"), cancel("b"), timer("e", b"x")], FULL, "ca"),
    ):
        assert (await cluster[1].produce("t", batch), await waiting(cluster[1])) == (code, left)
    pipelined = (cluster[1].produce("t", [one]) for one in (timer("d"), cancel("c"), timer("e")))
    assert await asyncio.gather(*pipelined) == [TAKEN] * 3


@on_nodes(1)
async def test_a_full_tenant_can_cancel_but_store_nothing_else(cluster):
    async def send(*records, sequence):
        code = await cluster[1].produce("acme.t", records, producer_id=7, producer_epoch=0, base_sequence=sequence)
        return code, await waiting(cluster[1], topic="acme.t")

    await cluster.create("acme.t", [1], settings=DELAYS)
    await send(*map(timer, "abcd"), record(bytes(10_000)), sequence=0)
    await limit(cluster, 10_000)
    assert await send(cancel("a"), sequence=5) == await send(cancel("unknown"), sequence=6) == (TAKEN, "bcd")
    assert await send(record(b"now"), cancel("b"), timer("e", b"x"), sequence=7) == (FULL, "cd")
    assert await send(record(b"now"), cancel("c"), sequence=20) == (ErrorCode.out_of_order_sequence_number, "cd")
    await limit(cluster, 1)
    assert [await send(cancel("c"), sequence=number) for number in (7, 8)] == [(TAKEN, "d"), (FULL, "d")]
    assert cluster[1].values("acme.t") == [bytes(10_000)]


@on_nodes(1)
async def test_a_full_tenant_replaces_a_record_or_keeps_it(cluster):
    async def send(index, *records):
        return await cluster[1].produce("acme.t", records, index), await waiting(cluster[1], topic="acme.t")

    await cluster.create("acme.t", [1], settings=DELAYS)
    await send(0, timer("a"), timer("b"), timer("c", b"x"), record(bytes(10_000)))
    await limit(cluster, 10_000)
    assert await send(0, cancel("a"), timer("a")) == (TAKEN, "bca")
    assert await send(0, cancel("d"), timer("d")) == await send(0, cancel("a"), timer("a"), record(b"now")) == (FULL, "bca")
    await grow(cluster, [1], topic="acme.t")
    assert await send(1, cancel("a"), timer("a")) == (TAKEN, "bc")
    await limit(cluster, 1)
    assert await send(1, cancel("b"), timer("b"), cancel("c", b"x")) == (FULL, "b")
