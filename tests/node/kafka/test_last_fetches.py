"""Tests that the cache for fetches without a session gives unchanged responses, and rereads only changes."""

import asyncio
import random
from dataclasses import replace
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.node.kafka.last_fetches import PER_CONNECTION_MAX, LastFetches
from quorumlog.node.replication.waits import ReadWaits
from quorumlog.partitions.reading import PartitionReader
from quorumlog.security.client import Client
from quorumlog.wire.codec import encode_request
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.cursor import DecodeError
from quorumlog.wire.fetch import VERSIONS, decode_fetch
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.packed_fetch import decode_packed_fetch
from tests.fakes.virtual_time import run
from tests.node.kafka.repeated_fetches import harness_with, request_of
from tests.sorting import slow_except


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("version", slow_except([4, 12, 18], VERSIONS))
def test_each_response_equals_that_of_the_plain_path(version):
    """Cached and uncached fetches give equal responses while logs, leaders, ACLs and requests change at random."""

    async def script():
        rng, wanted = random.Random(version), [(topic, index, 0, -1) for topic in "ab" for index in range(3)]
        async with harness_with(3) as scene:
            for step in range(100):
                await scene.change(rng, *rng.choice(wanted)[:2])
                moved = scene.node.replicas.partitions[TopicPartition(*wanted.pop(rng.choice((0, 0, 3)))[:2])]
                wanted.append((*moved.tp, moved.log_end_offset, rng.choice((-1, moved.leader_epoch))))
                named = rng.choice([wanted] * 10 + [wanted[:2], [*wanted, (*moved.tp, 0, -1)]])
                body = request_of(named, scene.ids, max_bytes=rng.choice((1, 10_000)), isolation_level=step // 50)
                with patch.object(LastFetches, "remember", lambda *_: None):
                    plain = await scene.fetch(version, body)
                assert await scene.fetch(version, body) == plain, step

    run(script())


def test_a_new_record_costs_one_read_whatever_the_number_of_partitions():
    async def script():
        wanted = [(topic, index, 0, -1) for topic in "ab" for index in range(130)]
        async with harness_with(130) as scene:
            await scene.fetch(16, request_of(wanted, scene.ids))
            with patch.object(PartitionReader, "read", autospec=True, side_effect=PartitionReader.read) as read:
                waiting = asyncio.create_task(scene.fetch(16, request_of(wanted[1:] + wanted[:1], scene.ids, max_wait_ms=60_000)))
                await asyncio.sleep(0.1)
                await scene.append("b", 7)
                found = await asyncio.wait_for(waiting, 1)
            assert [one["partition_index"] for _, one in found if one["records"]] == [7]
            assert (len(found), read.call_count) == (260, 1)
            scene.node.clients.on_left(scene.client)
            assert not scene.node.replicas.reads.callbacks

    run(script())


def packed(count, version=16):
    body = request_of([(topic, index, 0, -1) for topic in "ab" for index in range(count // 2)])
    return decode_packed_fetch(version, encode_request(ApiKey.FETCH, version, body), items_max=10_000).topics


def test_the_partitions_of_all_connections_are_bounded_and_shared_evenly():
    fetches, first, second = LastFetches(ReadWaits(), partitions_max=16), Client("first"), Client("second")
    assert [len(fetches.remember(client, packed(10), ())) for client in (first, second, first, second)] == [10, 6, 8, 8]
    fetches.forget(first)
    assert len(fetches.remember(second, packed(10), ())) == 10


def test_a_large_request_is_cached_up_to_the_limit_of_a_connection():
    last = LastFetches(ReadWaits()).remember(Client("wide"), packed(PER_CONNECTION_MAX + 10), ())
    assert (len(last), sum(len(topic.partitions) for topic in last.uncached)) == (PER_CONNECTION_MAX, 10)


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("version", [4, 12, 18])
@pytest.mark.parametrize(("room", "at_once"), [(0, 100), (3, 100), (5, 100), (2, 1)])
def test_only_the_partitions_without_room_are_read_again(version, room, at_once):
    """A repeated fetch rereads only its uncached partitions, and a new record in any partition wakes it."""

    async def script():
        wanted = [(topic, index, 0, -1) for topic in "ab" for index in range(3)]
        async with harness_with(3) as scene:
            scene.node.services.last_fetches = LastFetches(scene.node.replicas.reads, partitions_max=room)
            first = await scene.fetch(version, request_of(wanted, scene.ids))
            with patch.object(PartitionReader, "read", autospec=True, side_effect=PartitionReader.read) as read:
                assert await scene.fetch(version, request_of(wanted, scene.ids)) == first
            assert (len(first), read.call_count) == (6, 6 - room)
            for position in (0, -2, -1):
                body = request_of(wanted, scene.ids, max_wait_ms=60_000)
                waiting = asyncio.create_task(scene.fetch(version, body))
                await asyncio.sleep(0.1)
                topic, index, offset, _ = wanted[position]
                await scene.append(topic, index)
                response = await asyncio.wait_for(waiting, 1)
                with patch.object(LastFetches, "remember", lambda *_: None):
                    assert response == await scene.fetch(version, body)
                wanted[position] = (topic, index, offset + 1, -1)
                wanted.append(wanted.pop(0))

    with patch.multiple("quorumlog.node.handlers.fetch", READS_AT_ONCE_MAX=at_once, STRUCTS_AT_ONCE_MAX=at_once):
        run(script())


@pytest.mark.parametrize("counts", [(9, 32), (32, 33), (33, 1), (1, 200)])
def test_short_and_long_runs_are_split_alike(counts):
    wanted = [(topic, index, 10, -1) for topic, count in zip("ab", counts, strict=True) for index in range(count)]
    frame = encode_request(ApiKey.FETCH, 16, request_of(wanted))
    topics = decode_packed_fetch(16, frame).topics
    assert (topics.partition_count, tuple(topics)) == (sum(counts), decode_fetch(16, frame).topics)


@given(st.sampled_from(VERSIONS), st.dictionaries(st.integers(0, 200), st.integers(0, 255), max_size=2), st.integers(0, 600))
def test_both_decoders_agree_also_about_damaged_requests(version, damage, size):
    frame = bytearray(encode_request(ApiKey.FETCH, version, request_of([("a", 0, 5, 1), ("a", 1, 6, 1), ("b", 0, 7, 2)])))
    for at, byte in damage.items():
        frame[at % len(frame)] = byte

    def outcome(decode):
        try:
            request = decode(version, frame[:size])
        except DecodeError as error:
            return str(error)
        return replace(request, topics=tuple(request.topics))

    assert outcome(decode_packed_fetch) == outcome(decode_fetch)
