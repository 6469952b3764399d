"""Tests of the transitions of a partition in the two cores of a replication stream."""

import pytest
from msgspec.structs import replace

from quorumlog.host.ports import NEVER
from quorumlog.node.replication.messages import decode_leader_message
from quorumlog.partitions.replication.stream import progress
from quorumlog.partitions.replication.stream.alarm import AT_ONCE
from quorumlog.partitions.replication.stream.follower_stream import BACKOFF_MIN_S, NO_ROOM_S, FollowerStream, State
from quorumlog.partitions.replication.stream.leader_stream import LeaderStream
from quorumlog.partitions.replication.stream.messages import FollowerMessage, Refused, Requests, Sections
from quorumlog.partitions.replication.stream.token_bucket import TokenBucket
from quorumlog.partitions.results import OutOfRange
from quorumlog.wire.errors import ErrorCode
from tests.partitions.appending import inspect_and_append
from tests.partitions.roles import followed, leading
from tests.partitions.stage import Host, batch_of

from .bare import BareFollowerNode, BareLeaderNode, take_due

PING_S = 5.0


class Pair(BareFollowerNode, BareLeaderNode):
    """A leader and a follower outside the ISR, with the nodes of both. The follower has sent nothing yet."""

    def __init__(self):
        self.has_room = True
        self.bucket = None
        self.leader_host, self.follower_host = Host(), Host(node_id=2)
        self.leader, self.follower = leading(self.leader_host), followed(self.follower_host)
        self.sending = LeaderStream(2, self, message_bytes=1000, has_readers=False)
        self.following = FollowerStream(self, ping_s=PING_S)
        self.following.add(self.follower)
        self.following.on_connected()

    def find(self, key):
        return self.leader

    def has_room_for(self, partition):
        return self.has_room

    def throttle_of(self, partition, now):
        return self.bucket if partition is self.leader else None

    @property
    def follower_state(self):
        return self.following.followed[self.follower].state

    @property
    def leader_state(self):
        return self.sending.progress[self.leader].state

    def append(self):
        appended = inspect_and_append(self.leader, batch_of([b"x"]), acks=1, now=0.0, wall_ms=1000)
        self.sending.on_appended([(self.leader, appended)])

    def report(self, now=0.0):
        """Deliver the follower's next message, and return its requests."""
        message = self.following.on_alarm(now)
        self.sending.on_message(message, now)
        return message.requests

    def send(self, now=0.0):
        for data in take_due(self.sending, now):
            assert self.following.on_message(decode_leader_message(data), now, 1000) is None

    def refuse(self, handle, reason, now=0.0):
        self.following.on_message(Sections([Refused(handle, 1, reason)], [memoryview(b"")]), now, 1000)


@pytest.fixture
def pair():
    return Pair()


def test_a_follower_catches_up_in_sections_and_then_acknowledges_rounds_by_their_number(pair):
    pair.append()
    assert pair.follower_state is State.BEGINNING
    pair.report()
    assert (pair.follower_state, pair.leader_state) == (State.FOLLOWING, progress.State.CATCHING_UP)
    pair.send()
    assert pair.leader_state is progress.State.CAUGHT_UP
    pair.append()
    pair.send()
    pair.follower_host.flush(pair.follower)
    assert pair.following.on_flushed([pair.follower])
    assert (pair.follower.flushed_offset, pair.following.take_message(0.0)) == (2, FollowerMessage(synced_round=1))


def test_each_position_has_a_new_handle_and_messages_for_the_old_one_are_ignored(pair):
    (first,) = pair.report().begins
    pair.refuse(first.handle, OutOfRange(5))
    assert pair.follower_state is State.BEGINNING
    requests = pair.following.on_alarm(0.0).requests
    (second,) = requests.begins
    assert (requests.ends, second.handle, second.position.fetch_offset) == ([first.handle], first.handle + 1, 5)
    pair.refuse(first.handle, OutOfRange(9))
    assert (pair.follower_state, pair.follower.log_end_offset) == (State.FOLLOWING, 5)


def test_the_backoff_doubles_with_each_refusal(pair):
    now = 0.0
    for pause_s in (BACKOFF_MIN_S, 2 * BACKOFF_MIN_S, 4 * BACKOFF_MIN_S):
        (begin,) = pair.following.on_alarm(now).requests.begins
        pair.refuse(begin.handle, ErrorCode.not_leader_or_follower, now)
        assert pair.following.on_alarm(now + pause_s / 2) is None
        now += pause_s
        assert (pair.follower_state, pair.following.alarm.at) == (State.BACKING_OFF, now)


def test_a_backoff_does_not_outlast_a_new_connection(pair):
    (begin,) = pair.report().begins
    pair.refuse(begin.handle, ErrorCode.not_leader_or_follower)
    pair.following.on_connected()
    requests = pair.following.on_alarm(0.0).requests
    assert (len(requests.begins), requests.ends, requests.piece_bytes) == (1, [], 0)
    assert pair.following.on_alarm(1.0) is None


def test_a_full_disk_pauses_both_sides_until_it_has_room(pair):
    pair.has_room = False
    pair.append()
    pair.report()
    pair.send()
    assert (pair.follower_state, pair.leader_state, pair.follower.log_end_offset) == (State.PAUSED, progress.State.PAUSED, 0)
    pair.report()
    assert (pair.following.on_alarm(NO_ROOM_S), pair.following.alarm.at) == (None, 2 * NO_ROOM_S)
    pair.has_room = True
    pair.report(2 * NO_ROOM_S)
    pair.send()
    assert (pair.follower_state, pair.follower.log_end_offset) == (State.FOLLOWING, 1)


def test_a_follower_repeats_its_acknowledgment_until_it_knows_of_the_commit(pair):
    pair.append()
    pair.report()
    pair.send()
    pair.follower_host.flush(pair.follower)
    assert [synced.flushed_offset for synced in pair.report(PING_S).acknowledgments] == [1]
    pair.follower.replica.on_leader_high_watermark(1)
    assert (pair.following.on_alarm(2 * PING_S), pair.following.alarm.at) == (None, NEVER)


def test_a_throttled_partition_waits_for_its_bucket_and_gets_no_rounds(pair):
    pair.bucket = TokenBucket(10_000, 0.0)
    pair.append()
    pair.report()
    pair.send()
    assert (pair.leader_state, pair.follower.log_end_offset) == (progress.State.THROTTLED, 0)
    pair.send(0.01)
    pair.send(pair.sending.alarm.at)
    assert (pair.leader_state, pair.follower.log_end_offset) == (progress.State.IDLE, 1)
    pair.append()
    assert (pair.leader_state, pair.sending.take_round(1.0)) == (progress.State.CATCHING_UP, None)


def test_nothing_overtakes_a_copy_and_a_pause_takes_effect_after_it(pair):
    pair.append()
    pair.leader_host.flush(pair.leader)
    (begin,) = pair.report().begins
    pair.sending.take_sections(0.0)
    assert pair.leader_state is progress.State.AWAITING_COPY
    assert pair.sending.take_copy(0.0).records
    pair.append()
    pair.leader_host.flush(pair.leader)
    pair.sending.on_watermarks([pair.leader], 0.0)
    pair.sending.on_message(FollowerMessage(0, Requests(pauses=[begin.handle])), 0.0)
    assert (pair.sending.take_round(0.0), pair.sending.take_sections(0.0)) == (None, None)
    assert pair.leader_state is progress.State.COPYING
    pair.sending.on_copy_sent()
    assert pair.leader_state is progress.State.PAUSED


def test_a_round_that_is_sent_at_once_does_not_silence_the_alarm_for_a_refusal(pair):
    (begin,) = pair.report().begins
    pair.send()
    pair.append()
    pair.sending.on_message(FollowerMessage(0, Requests(begins=[replace(begin, handle=9, topic_id=b"")])), 0.0)
    assert (pair.sending.take_lone_round(0.0), pair.sending.alarm.at) == (None, AT_ONCE)
