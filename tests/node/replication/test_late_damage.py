"""A follower that becomes damaged after its recovery joins the ISR again, and sets aside the records that only it has."""

import asyncio
from unittest.mock import patch

import pytest

from quorumlog.wire.giving_up import give_up_offset
from tests.node.cluster import on_nodes
from tests.node.replication import test_disk_gone_back as gone_back
from tests.node.replication.test_range_repairs import (
    SETTINGS,
    VALUES,
    consume,
    delete_records,
    isr,
    place_of,
    problem,
    rot,
    scenario,
    stored,
    write,
)

FIRST_GIVEN_UP = 10
CORRUPT = 15
BASE_OFFSET_BYTE = 6
ONE_SEGMENT = {"segment_bytes": "1048576", "index_interval_bytes": "1000"}


def values_in_stray(machine):
    content = b"".join(machine._disk.read_file(path) for path in machine._disk.files("stray"))
    return [value for value in VALUES if content.count(value) == 2]  # as key and as value


async def give_up_beyond_the_end_of_node_2(cluster):
    """While node 2 is down, node 1 gives up a range that begins in the log of node 2, and ends after it."""
    await write(cluster, [b"lost" * 20, b"new"])
    for place in [place_of(cluster[1], offset) for offset in range(FIRST_GIVEN_UP, len(VALUES) + 1)]:
        cluster[1]._disk.corrupt(*place)
    await consume(cluster)
    assert not await delete_records(cluster[1], give_up_offset(FIRST_GIVEN_UP))
    assert await consume(cluster) == [*VALUES[:FIRST_GIVEN_UP], b"new"]


async def crash_with_damage_that_recovery_misses(cluster, node_id):
    """Recovery stops at the last batch. Only the truncation of that one reads the earlier corrupt batch."""
    await asyncio.sleep(30)  # for a snapshot, so that recovery reads only the end
    rot(cluster[node_id], len(VALUES) - 1, BASE_OFFSET_BYTE)
    rot(cluster[node_id], CORRUPT)
    await gone_back.kill(cluster, node_id)


@pytest.mark.parametrize("is_disk_full", [False, True], ids=["room", "full disk"])
def test_a_log_that_ends_inside_a_given_up_range_continues(is_disk_full, tmp_path):
    async def script(cluster):
        await cluster[2].stop()
        await give_up_beyond_the_end_of_node_2(cluster)
        await cluster[2].start()
        if is_disk_full:
            with patch.object(cluster[2].node.replicas.diverged_logs, "_has_room", lambda _: False):
                await asyncio.sleep(30)
            assert (isr(cluster), stored(cluster[2])) == ({1}, VALUES)
            assert "stray/" in problem(cluster[2])
        await asyncio.sleep(30)
        assert (isr(cluster), stored(cluster[2])) == ({1, 2}, stored(cluster[1]))
        assert gone_back.set_aside(cluster[2], tmp_path) == VALUES[FIRST_GIVEN_UP:]

    scenario(2, **ONE_SEGMENT)(script, [1, 2])


def test_a_log_that_is_corrupt_inside_a_given_up_range_continues():
    async def script(cluster):
        await crash_with_damage_that_recovery_misses(cluster, 2)
        await give_up_beyond_the_end_of_node_2(cluster)
        await cluster[2].start()
        await asyncio.sleep(30)
        assert isr(cluster) == {1, 2}
        assert stored(cluster[2]) == stored(cluster[1])
        assert values_in_stray(cluster[2]) == VALUES[FIRST_GIVEN_UP:CORRUPT] + VALUES[CORRUPT + 1 : -1]

    scenario(2, **ONE_SEGMENT)(script, [1, 2])


@on_nodes(3, **SETTINGS | ONE_SEGMENT)
async def test_the_records_behind_the_damage_survive_an_unclean_election(cluster):
    await cluster.create("t", [3, 2], settings={"unclean.leader.election.enable": "true", "retention.ms": "-1"})
    await write(cluster, VALUES[:CORRUPT])
    await cluster[2].stop()
    await write(cluster, VALUES[CORRUPT:])
    await crash_with_damage_that_recovery_misses(cluster, 3)
    await gone_back.start_and_catch_up(cluster, 2)
    await write(cluster, [b"new"])
    await cluster[3].start()
    await asyncio.sleep(30)
    assert (isr(cluster), stored(cluster[3])) == ({2, 3}, [*VALUES[:CORRUPT], b"new"])
    assert values_in_stray(cluster[3]) == VALUES[CORRUPT + 1 : -1]
