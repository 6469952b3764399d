"""Tests of replication between two nodes over an in-memory stream, including invalid messages from either node."""

import asyncio
import logging
import random
import struct
from dataclasses import replace
from typing import Any
from unittest.mock import patch
from uuid import UUID

import pytest

from quorumlog.host.ports import PeerGone, PeerStream
from quorumlog.metadata.image import Topic
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.log_levels import KAFKA_NAMES
from quorumlog.node.replication import sender
from quorumlog.node.replication.cold_reads import ColdReads
from quorumlog.node.replication.messages import SERVICE, decode_leader_message
from quorumlog.partitions.replication.stream import follower_stream, outgoing_rounds
from quorumlog.partitions.replication.stream.leader_stream import AWAITED_WATERMARKS_S, QUIET_WATERMARKS_S
from quorumlog.partitions.replication.stream.messages import Round
from quorumlog.partitions.replication.stream.outgoing_rounds import LINGER_BYTES
from quorumlog.partitions.results import Damage
from quorumlog.proto.replication_pb2 import FollowerMessage, LeaderMessage
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.levels import CONTENT_ALWAYS_COMPARED
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch
from tests.fakes.virtual_time import SlowWorker
from tests.node.replication.stream_harness import (
    FOLLOWER,
    LEADER,
    TOPIC_ID,
    TP,
    ReplicaStreamHarness,
    content,
    image_of,
    play,
)
from tests.partitions.appending import inspect_and_append
from tests.partitions.stage import send


def test_records_reach_the_follower_and_are_committed() -> None:
    """After many replication messages, leader and follower have identical logs and the same high watermark."""

    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of())
        for turn in range(30):
            end = stage.append(b"x" * 500, b"%d" % turn)
        await stage.until(lambda: stage.leader.partition.high_watermark == end == 60)
        await stage.until(lambda: stage.follower.partition.high_watermark == end)
        assert content(stage.leader.partition) == content(stage.follower.partition)

    play(script)


def test_nothing_is_committed_while_the_link_is_cut() -> None:
    """The high watermark stalls while the link is down, and replication resumes on a new stream afterwards."""

    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of())
        first = stage.append(b"one")
        await stage.until(lambda: stage.leader.partition.high_watermark == first)
        stage.network.cut_both(LEADER, FOLLOWER)
        second = stage.append(b"two", b"three")
        await asyncio.sleep(0.1)
        assert stage.leader.partition.high_watermark == first
        stage.network.break_streams(LEADER, FOLLOWER)
        stage.network.heal()
        await stage.until(lambda: stage.leader.partition.high_watermark == second)
        assert content(stage.leader.partition) == content(stage.follower.partition)

    play(script)


def test_the_old_leader_truncates_its_unreplicated_records() -> None:
    """After a failover, the old leader truncates its unreplicated records and copies the new leader's log."""

    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of())
        common = stage.append(b"common")
        await stage.until(lambda: stage.follower.partition.high_watermark == common)
        stage.network.cut_both(LEADER, FOLLOWER)
        stage.append(b"never committed", b"nor this")
        stage.show(image_of(leader=FOLLOWER, epoch=1), FOLLOWER)
        end = stage.append(b"the new word", at=FOLLOWER)
        stage.network.break_streams(LEADER, FOLLOWER)
        stage.network.heal()
        stage.show(image_of(leader=FOLLOWER, epoch=1), LEADER)
        await stage.until(lambda: stage.follower.partition.high_watermark == end)
        assert content(stage.leader.partition) == content(stage.follower.partition)
        assert stage.leader.partition.log_end_offset == end == 2

    play(script)


# --- damage


async def refused_twice(stage: ReplicaStreamHarness) -> None:
    """Wait until the leader has twice refused the follower's request to truncate its log."""
    follower = stage.follower
    receiver = follower.follower_side._receiver_of[follower.partition]
    await stage.until(lambda: receiver._core.followed[follower.partition].failure_count >= 2)


def test_a_damaged_replica_is_not_truncated_while_proposed_for_the_isr() -> None:
    """A damaged follower does not truncate its log while it is proposed for the ISR.

    If the controller accepts the proposal, the follower must have all committed records.
    """

    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of(isr=(LEADER,)))
        stage.append(b"one", acks=1)
        end = stage.append(b"two", acks=1)
        leader, follower = stage.leader.partition, stage.follower.partition
        await stage.until(lambda: leader.leader.isr_wanted(0.0) == (LEADER, FOLLOWER))
        leader.replica.isr_proposed((LEADER, FOLLOWER), 0.0)
        follower.status.note_damage(Damage(1, "rotten"))
        stage.follower.replicas.effects.perform(follower)
        await refused_twice(stage)
        assert (follower.damage, follower.log_end_offset) == (Damage(1, "rotten"), end)
        leader.replica.isr_refused()
        await stage.until(lambda: follower.damage is None and follower.flushed_offset == end)
        await stage.until(lambda: leader.leader.isr_wanted(0.0) == (LEADER, FOLLOWER))
        assert content(leader) == content(follower)

    play(script)


def test_a_damaged_replica_is_not_truncated_while_its_leader_sees_it_in_the_elr() -> None:
    """A damaged follower does not truncate its log while the leader's metadata lists it as eligible to lead.

    The follower's own metadata may be older, from before a period in the ISR.
    """

    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of(isr=(LEADER,), elr=(FOLLOWER,)), LEADER)
        stage.show(image_of(isr=(LEADER,)), FOLLOWER)
        end = stage.append(b"one", acks=1)
        follower = stage.follower.partition
        await stage.until(lambda: follower.flushed_offset == end)
        follower.status.note_damage(Damage(0, "rotten"))
        stage.follower.replicas.effects.perform(follower)
        await refused_twice(stage)
        assert follower.damage is not None
        stage.show(image_of(isr=(LEADER,), partition_epoch=1), LEADER)
        await stage.until(lambda: follower.damage is None and follower.flushed_offset == end)

    play(script)


# --- small batches share a message


@pytest.mark.parametrize("is_acknowledged", [True, False])
def test_small_batches_linger_until_the_follower_acknowledges(is_acknowledged: bool) -> None:
    """Small batches after the first are sent in one message."""

    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of(), LEADER)
        stream = await stage.connect()
        await stream.send([begin()])
        await stream.receive()  # the watermarks; the follower is now caught up
        stage.append(b"first")
        first = decode_leader_message(await stream.receive())
        for _ in range(5):
            stage.append(b"company")
            await asyncio.sleep(0)
        if is_acknowledged:
            await stream.send([FollowerMessage(synced_round=first.number).SerializeToString()])
        together = decode_leader_message(await stream.receive())
        assert sum(together.sizes) >= 5 * sum(first.sizes)
        await stream.close()

    play(script)


@pytest.mark.parametrize(
    ("has_readers", "min_insync", "wait_s"),
    [(False, 1, QUIET_WATERMARKS_S), (True, 1, AWAITED_WATERMARKS_S), (False, 2, AWAITED_WATERMARKS_S)],
)
def test_a_high_watermark_waits_for_records_unless_the_follower_needs_it(
    has_readers: bool, min_insync: int, wait_s: float
) -> None:
    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of())
        await asyncio.sleep(1)
        now, end = asyncio.get_running_loop().time, stage.append(b"one")
        appended_at = now()
        await stage.until(lambda: stage.follower.partition.high_watermark == end)
        assert now() - appended_at == pytest.approx(wait_s, abs=0.005)
        deleted_at = now()
        stage.leader.partition.appender.delete_records(end)
        stage.leader.replicas.effects.perform(stage.leader.partition)
        await stage.until(lambda: stage.follower.partition.log_start_offset == end)
        assert now() - deleted_at < 0.005

    play(script, has_readers=has_readers, min_insync=min_insync)


def test_a_high_watermark_travels_with_the_round_of_another_partition() -> None:
    async def script(stage: ReplicaStreamHarness) -> None:
        image = image_of()
        states = {number: replace(image.partition("orders", 0), partition=number) for number in range(2)}
        stage.show(replace(image, topics=PersistentMap({"orders": Topic("orders", TOPIC_ID, PersistentMap(states))})))
        await asyncio.sleep(1)
        end = stage.append(b"one")
        await asyncio.sleep(0.02)
        other_tp = TP._replace(partition=1)
        other = stage.leader.replicas.partitions[other_tp]
        assert stage.follower.partition.high_watermark == end - 1
        batch = inspect_and_append(other, build_batch([Record(value=b"two")]), acks=-1, now=0.0, wall_ms=1_700_000_000_000)
        stage.leader.replicas.effects.perform(other, [batch])
        await stage.until(lambda: stage.follower.replicas.partitions[other_tp].log_end_offset == 1)
        assert stage.follower.partition.high_watermark == end

    play(script, min_insync=1)


@pytest.mark.parametrize("has_ended", [False, True])
def test_the_number_of_a_round_commits_it_unless_the_handle_has_ended(has_ended: bool) -> None:
    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of(), LEADER)
        stream = await stage.connect()
        await stream.send([begin()])
        await stream.receive()  # the watermarks; the follower is now caught up
        end = stage.append(b"one")
        message = decode_leader_message(await stream.receive())
        assert list(message.handles) == [5]
        await stream.send([FollowerMessage(ends=[5] if has_ended else [], synced_round=message.number).SerializeToString()])
        await asyncio.sleep(0.1)
        assert stage.leader.partition.high_watermark == (0 if has_ended else end)
        await stream.close()

    play(script)


class WaitingStream:
    """Replaces the leader's end of the stream by one whose sends wait for flow control."""

    has_room = False

    def __init__(self, stage: ReplicaStreamHarness) -> None:
        (replica_sender,) = stage.leader.leader_side._senders.of(stage.leader.partition)
        self._stream, replica_sender._stream = replica_sender._stream, self

    async def send(self, buffers: list[bytes]) -> None:
        await self._stream.send(buffers)
        await asyncio.sleep(0.02)

    async def close(self) -> None:
        await self._stream.close()


def test_a_log_start_reaches_the_follower_although_rounds_are_always_queued() -> None:
    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of())
        end = stage.append(b"one")
        await asyncio.sleep(1)
        WaitingStream(stage)
        for turn in range(50):
            stage.append(b"more")
            await asyncio.sleep(0.01)
            if turn == 20:
                stage.leader.partition.appender.delete_records(end)
                stage.leader.replicas.effects.perform(stage.leader.partition)
        assert stage.leader.partition.leader.low_watermark == end

    play(script)


def test_a_follower_outside_the_isr_gets_the_high_watermark_after_several_queued_rounds() -> None:
    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of(isr=(LEADER,)))
        await asyncio.sleep(1)
        WaitingStream(stage)
        for _ in range(5):
            end = stage.append(b"x" * 3000)
        await stage.until(lambda: stage.follower.partition.high_watermark == end)

    play(script, min_insync=1)


def test_large_batches_are_sent_without_lingering() -> None:
    """The leader sends large batches at once, even if the follower has not acknowledged the earlier ones."""

    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of(), LEADER)
        stream = await stage.connect()
        await stream.send([begin()])
        with patch.object(outgoing_rounds, "LINGER_S", 60.0):
            for _ in range(3):
                stage.append(b"x" * LINGER_BYTES)
                async with asyncio.timeout(5):
                    while sum(sizes_in(await stream.receive())) < LINGER_BYTES:
                        pass
        await stream.close()

    play(script)


# --- nonsense from a follower


def begin(**how: Any) -> bytes:
    message = FollowerMessage()
    defaults = {"handle": 5, "topic_id": TOPIC_ID.bytes, "partition": 0, "leader_epoch": 0, "fetch_offset": 0, "last_epoch": -1}
    message.begins.add(**(defaults | how))
    return message.SerializeToString()


def sizes_in(data: bytes) -> list[int]:
    """Return the sizes of the batches of a message's round, and of its sections."""
    message = decode_leader_message(data)
    return list(message.sizes) if isinstance(message, Round) else [section.size for section in message.entries]


def sections_of(data: bytes) -> list[Any]:
    message = LeaderMessage()
    message.ParseFromString(data[4 : 4 + struct.unpack_from(">I", data)[0]])
    return list(message.sections)


@pytest.mark.parametrize(
    ("how", "code"),
    [
        ({"topic_id": b"short"}, ErrorCode.invalid_request),
        ({"topic_id": b""}, ErrorCode.invalid_request),
        ({"topic_id": UUID(int=99).bytes}, ErrorCode.not_leader_or_follower),
        ({"partition": -1}, ErrorCode.not_leader_or_follower),
        ({"leader_epoch": 7}, ErrorCode.unknown_leader_epoch),
        ({"leader_epoch": -9}, ErrorCode.fenced_leader_epoch),
        ({"flushed_offset": 10}, ErrorCode.invalid_request),
        ({"flushed_offset": -5}, ErrorCode.invalid_request),
    ],
)
def test_an_invalid_begin_request_is_refused(how: dict[str, Any], code: ErrorCode) -> None:
    """An invalid request to begin replication gets an error code, and the stream still serves a valid request."""

    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of(), LEADER)
        stage.append(b"x")
        stream = await stage.connect()
        await stream.send([begin(**how)])
        (refusal,) = sections_of(await stream.receive())
        assert (refusal.handle, refusal.error_code) == (5, code)
        await stream.send([begin(handle=6)])
        (section,) = sections_of(await stream.receive())
        assert (section.handle, section.size > 0) == (6, True)
        await stream.close()

    play(script)


def test_a_refusal_is_logged_under_the_name_that_kafka_has_for_replicas(caplog: pytest.LogCaptureFixture) -> None:
    logger_name = KAFKA_NAMES["kafka.cluster.Replica"]
    caplog.set_level(logging.DEBUG, logger_name)

    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of(), LEADER)
        stream = await stage.connect()
        await stream.send([begin(leader_epoch=7)])
        await stream.receive()
        await stream.close()

    play(script)
    lines = [(name, level) for name, level, text in caplog.record_tuples if text.startswith("node 2 cannot follow: ")]
    assert lines == [(logger_name, logging.DEBUG)]


def test_the_producers_of_many_partitions_are_spread_over_messages() -> None:
    """The leader sends large producer snapshots in separate messages, because one message could exceed the limit."""

    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of(isr=(LEADER,)), LEADER)
        partition = stage.leader.partition
        for producer_id in range(100):  # more than `message_bytes` as a snapshot
            send(partition, [b"x"], producer_id=producer_id, base_sequence=0)
        stage.leader.replicas.effects.perform(partition)
        await stage.until(lambda: partition.high_watermark == 100)
        partition.appender.delete_records(100)
        stream = await stage.connect()
        await stream.send([b"".join(begin(handle=handle, fetch_offset=100, lacks_producers=True) for handle in range(3))])
        for handle in range(3):
            (section,) = sections_of(await stream.receive())
            assert (section.handle, section.producers) == (handle, partition.log.producers.encode())
        await stream.close()

    play(script, min_insync=1)


def test_garbage_from_a_follower_closes_its_stream() -> None:
    """The leader closes a stream that sends garbage, and ignores acknowledgments for unknown handles."""

    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of(), LEADER)
        stage.append(b"x")
        peers = stage.network.find(FOLLOWER)
        assert peers is not None
        chance = random.Random(4)
        for _ in range(20):
            stream = await peers.connect(LEADER, SERVICE, 1.0)
            await stream.send([b"\xff" + chance.randbytes(chance.randrange(1, 60))])
            with pytest.raises(PeerGone):
                while True:
                    await stream.receive()
        message = FollowerMessage(ends=[1, 2, 3])
        message.acknowledgments.add(handle=5, leader_epoch=0, flushed_offset=100)
        stream = await peers.connect(LEADER, SERVICE, 1.0)
        await stream.send([message.SerializeToString()])
        await asyncio.sleep(0.05)
        assert stage.leader.partition.high_watermark == 0
        await stream.close()

    play(script)


# --- nonsense from a leader


def section(**how: Any) -> bytes:
    message = LeaderMessage()
    records: bytes = how.pop("records", b"")
    refusal = how.pop("diverging", None)
    added = message.sections.add(**({"handle": 0, "leader_epoch": 0, "size": len(records)} | how))
    if refusal is not None:
        added.diverging.epoch, added.diverging.end_offset = refusal
    header: bytes = message.SerializeToString()
    return struct.pack(">I", len(header)) + header + records


GOOD = build_batch([Record(value=b"x")], leader_epoch=0)
NONSENSE = {
    "nothing": b"",
    "a length beyond the end": b"\x7f\xff\xff\xff",
    "no header": struct.pack(">I", 5) + b"\xff" * 5,
    "an unknown code": section(error_code=12345),
    "another's handle": section(handle=77, records=GOOD),
    "another epoch": section(leader_epoch=9, records=GOOD),
    "records that are none": section(records=b"\x00" * 100),
    "a broken checksum": section(records=GOOD[:-1] + b"?"),
    "a gap": section(records=build_batch([Record(offset=50, value=b"x")], leader_epoch=0)),
    "records of a later epoch": section(records=build_batch([Record(value=b"x")], leader_epoch=3)),
    "a watermark beyond all": section(high_watermark=2**62),
    "a start beyond all": section(log_start_offset=2**62, high_watermark=2**62),
    "negative marks": section(high_watermark=-5, log_start_offset=-9),
    "divergence beyond all": section(diverging=(2**31 - 1, 2**62)),
}


@pytest.mark.parametrize("nonsense", NONSENSE)
def test_an_invalid_leader_message_does_not_change_the_follower(nonsense: str) -> None:
    """An invalid message from the leader leaves the follower's log unchanged, and replication resumes afterwards."""

    async def script(stage: ReplicaStreamHarness) -> None:
        asked: list[bytes] = []

        async def serve_invalid_message(stream: PeerStream) -> None:
            asked.append(await stream.receive())
            await stream.send([NONSENSE[nonsense]])
            await stream.send([section(error_code=6)])  # its answer shows that both are read
            while True:
                asked.append(await stream.receive())

        leaders_peers = stage.network.find(LEADER)
        assert leaders_peers is not None
        leaders_peers.serve_stream(SERVICE, serve_invalid_message)
        stage.show(image_of(), FOLLOWER)
        await stage.until(lambda: len(asked) >= 2)
        held = stage.follower.partition
        assert (held.log_start_offset, held.log_end_offset, held.high_watermark, held.damage) == (0, 0, 0, None)
        leaders_peers.serve_stream(SERVICE, stage.leader.leader_side.serve)
        stage.show(image_of(), LEADER)
        end = stage.append(b"sound")
        stage.network.break_streams(LEADER, FOLLOWER)
        await stage.until(lambda: stage.leader.partition.high_watermark == end)
        assert content(held) == content(stage.leader.partition)

    play(script)


@pytest.mark.parametrize(("size", "in_thread"), [(10, 0), (1 << 20, 1)])
@pytest.mark.parametrize(
    ("level", "offsets"), [(CONTENT_ALWAYS_COMPARED, [0, 1, 2, 3]), (CONTENT_ALWAYS_COMPARED - 1, [0, 0, 1, 1, 2, 2, 3, 3])]
)
def test_a_follower_reads_the_event_ids_of_a_large_batch_in_a_thread(
    size: int, in_thread: int, level: int, offsets: list[int]
) -> None:
    """A follower extracts the event ids of a large batch in a worker thread.

    Later batches wait for that batch, and no batch is decompressed twice.
    """

    def event(name: bytes, size: int) -> bytes:
        return build_batch([Record(value=bytes(size), headers=(("event-id", name),))], compression=Compression.GZIP)

    async def script(stage: ReplicaStreamHarness) -> None:
        configs = PersistentMap({"orders": PersistentMap({"quorumlog.dedup.window.ms": "3600000"})})
        stage.show(replace(image_of(), level=level, topic_configs=configs))
        await stage.until(lambda: stage.follower.partition.status.is_matched)
        with patch("quorumlog.partitions.dedup.dedup.Dedup._ids_in", side_effect=AssertionError):
            for name, batch_size in {b"a": 10, b"b": size, b"c": 10, b"d": 10}.items():
                stage.append_batch(event(name, batch_size))
                await asyncio.sleep(0.02 if name == b"c" else 0)
            await stage.until(lambda: stage.leader.partition.high_watermark == 4)
        follower = stage.follower.partition
        ids = [event_id for event_id, _ in stage.leader.partition.dedup.remembered()]
        assert follower.dedup.ids.lookup(ids, follower.log.wall_ms) == dict(zip(ids, offsets, strict=True))
        assert (content(follower), stage.follower.in_thread) == (content(stage.leader.partition), in_thread)

    play(script)


def test_a_wait_for_a_commit_is_refused_when_the_leadership_moves():
    """The offset may get another record, whose commit must not acknowledge the first one."""

    async def script(stage):
        stage.show(image_of(), LEADER)
        committed = stage.leader.replicas.effects.committed.wait_for(TP, stage.append(b"only here"))
        stage.show(image_of(leader=FOLLOWER, epoch=1), LEADER)
        await stage.until(committed.done)
        assert committed.exception().code is ErrorCode.not_leader_or_follower

    play(script)


def test_many_partitions_begin_in_several_messages() -> None:
    async def script(stage: ReplicaStreamHarness) -> None:
        image, counts = image_of(), []
        states = {number: replace(image.partition("orders", 0), partition=number) for number in range(5)}
        on_message = sender.ReplicaSender._on_message

        def counted(self: sender.ReplicaSender, data: bytes) -> None:
            counts.append(len(FollowerMessage.FromString(data).begins))
            on_message(self, data)

        with patch.object(follower_stream, "BEGINS_MAX", 2), patch.object(sender.ReplicaSender, "_on_message", counted):
            stage.show(replace(image, topics=PersistentMap({"orders": Topic("orders", TOPIC_ID, PersistentMap(states))})))
            await stage.until(lambda: sum(one.status.is_matched for one in stage.follower.replicas.partitions.values()) == 5)
        assert [count for count in counts if count] == [2, 2, 1]

    play(script, ping_s=60)


async def cold_backlog(stage: ReplicaStreamHarness) -> int:
    """Start the follower while the leader's records are only on a slow disk, and return the log end offset."""
    stage.show(image_of(isr=(LEADER,)), LEADER)
    for _ in range(30):
        end = stage.append(b"x" * 500, acks=1)
    await stage.until(lambda: stage.leader.partition.flushed_offset == end)
    stage.leader.partition.log.disk.drop_caches()
    stage.leader.replicas.cold_reads = ColdReads([SlowWorker(1.0)])
    stage.show(image_of(isr=(LEADER,)), FOLLOWER)
    await asyncio.sleep(0.5)
    return end


def test_a_follower_catches_up_from_a_cold_disk_by_another_thread() -> None:
    async def script(stage: ReplicaStreamHarness) -> None:
        await cold_backlog(stage)
        end = stage.append(b"new", acks=1)
        await asyncio.sleep(0.1)
        assert stage.follower.partition.log_end_offset == 0
        await stage.until(lambda: stage.follower.partition.log_end_offset == end)
        assert stage.leader.partition.log.disk.cold_read_count == 0
        assert content(stage.leader.partition) == content(stage.follower.partition)

    play(script)


def test_the_leader_epoch_may_change_during_a_cold_read() -> None:
    async def script(stage: ReplicaStreamHarness) -> None:
        end = await cold_backlog(stage)
        stage.show(image_of(epoch=1, isr=(LEADER,)))
        await stage.until(lambda: stage.follower.partition.log_end_offset == end)
        assert content(stage.leader.partition) == content(stage.follower.partition)

    play(script)


def test_an_uncompared_epoch_is_durable_on_both_nodes_before_the_follower_fetches() -> None:
    """After a power failure, they could otherwise confirm each other's logs, and a third replica would not report its records."""

    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of(leader=-1, epoch=1, isr=(), elr=(LEADER,)))
        await asyncio.sleep(5)
        stage.show(image_of(epoch=2, isr=(LEADER,)))
        leader, follower = stage.leader.partition, stage.follower.partition
        await stage.until(lambda: follower.status.is_matched)
        assert [(replica.log.uncompared_epoch, replica.log.store.unsynced_count()) for replica in (leader, follower)] == [
            (2, 0)
        ] * 2

    play(script)
