"""Tests of which replicated records a follower acknowledges, and when."""

import asyncio
from unittest.mock import patch

import pytest

from quorumlog.node.replication import sender
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.node.replication.stream_harness import FOLLOWER, LEADER, ReplicaStreamHarness, content, image_of, play


@pytest.mark.parametrize("fsync", [True, False])
def test_a_commit_does_not_wait_for_a_ping(fsync: bool) -> None:
    """A follower acknowledges an append without a ping, even if fsync is off and no flush round follows."""

    async def commit(stage: ReplicaStreamHarness) -> None:
        end = stage.append(b"x")
        await stage.until(lambda: stage.leader.partition.high_watermark == end)

    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of())
        for _ in range(3):
            await commit(stage)

    play(script, fsync=fsync, ping_s=3600.0)


def test_an_idle_partition_stays_in_sync_without_acknowledgments() -> None:
    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of())
        end = stage.append(b"x")
        await stage.until(lambda: stage.follower.partition.high_watermark == end)
        await asyncio.sleep(0.1)
        with patch.object(stage.leader.partition.leader, "on_acknowledged") as on_acknowledged:
            await asyncio.sleep(1.0)
        on_acknowledged.assert_not_called()
        assert stage.leader.partition.leader.isr_wanted(now=1e6) is None

    play(script)


def test_a_follower_backs_off_while_its_leader_cannot_read_the_log() -> None:
    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of(isr=(LEADER,)), LEADER)
        end = stage.append(b"x")
        await stage.until(lambda: stage.leader.partition.high_watermark == end)
        corrupt = ClusterError(ErrorCode.kafka_storage_error, "a corrupt range")
        with patch.object(stage.leader.partition.reader, "read", side_effect=corrupt) as read:
            stage.show(image_of(isr=(LEADER,)), FOLLOWER)
            await asyncio.sleep(10)
        assert 5 < read.call_count < 20
        await stage.until(lambda: stage.follower.partition.log_end_offset == end)

    play(script, min_insync=1)


def test_the_messages_behind_a_refused_one_leave_no_gap() -> None:
    """After a follower rejects a corrupt message, the messages already in flight leave no gap in its log.

    Below the high watermark, such a gap would look like the result of compaction.
    """
    encode, spoiled = sender.encode_sections, []

    def spoil_the_first_records(message):
        if message.records and not spoiled:
            spoiled.append(b"".join(message.records)[:-1] + b"?")
            message.records = spoiled
        return encode(message)

    async def script(stage: ReplicaStreamHarness) -> None:
        stage.show(image_of(isr=(LEADER,)), LEADER)
        *_, end = [stage.append(b"x" * 3000) for _ in range(5)]
        await stage.until(lambda: stage.leader.partition.high_watermark == end)
        stage.show(image_of(isr=(LEADER,)), FOLLOWER)
        await stage.until(lambda: stage.follower.partition.log_end_offset == end)
        assert spoiled and content(stage.follower.partition) == content(stage.leader.partition)

    with patch.object(sender, "encode_sections", spoil_the_first_records):
        play(script, min_insync=1)
