"""Tests of a follower's rounds with a batch whose inspection needs a thread."""

import pytest

from quorumlog.partitions.replication.stream.follower_stream import FollowerStream, State
from quorumlog.partitions.replication.stream.messages import Round
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch
from tests.partitions.dedup.stage import DEDUP, in_log
from tests.partitions.roles import followed
from tests.partitions.stage import Host

from .bare import BareFollowerNode

P, Q = 0, 1  # the handles of two partitions with deduplication


def small(offset):
    return build_batch([Record(offset, 1000, b"k", b"v", (("event-id", b"small"),))], leader_epoch=1)


def slow(offset):
    """Build a batch that expands too much for the event loop."""
    record = Record(offset, 1000, b"k", bytes(100_000), (("event-id", b"slow"),))
    return build_batch([record], leader_epoch=1, compression=Compression.GZIP)


class Follower(BareFollowerNode):
    """A node that follows the partitions P and Q, and has sent their positions."""

    def __init__(self):
        self.counted_bytes = 0
        self.unsynced = []
        self.hosts = {followed(host): host for host in (Host(node_id=2, config=DEDUP), Host(node_id=2, config=DEDUP))}
        self.p, self.q = self.hosts
        self.stream = FollowerStream(self, ping_s=5.0)
        self.stream.add(self.p)
        self.stream.add(self.q)
        self.stream.on_connected()
        assert [begin.handle for begin in self.stream.on_alarm(0.0).requests.begins] == [P, Q]

    def take_room(self, size):
        self.counted_bytes += size
        return True

    def on_appended(self, partitions):
        self.unsynced += partitions

    def receive(self, *batches):
        """Pass round 1 with these handles and batches to the core, and return the inspection that it needs."""
        records = [memoryview(batch) for _, batch in batches]
        message = Round(1, [handle for handle, _ in batches], [len(batch) for batch in records], records, (), ())
        return self.stream.on_message(message, 0.0, 1000)

    def finish(self, inspection):
        assert self.stream.on_inspected(inspection(), 0.0, 1000) is None

    def sync(self):
        """Sync the partitions for which the core has requested it, and return its next message."""
        for partition in self.unsynced:
            self.hosts[partition].flush(partition)
        self.stream.on_flushed(self.unsynced)
        self.unsynced = []
        return self.stream.take_message(0.0)


@pytest.fixture
def follower():
    return Follower()


def test_a_slow_batch_holds_back_the_later_ones_of_its_partition_and_the_acknowledgment_of_the_round(follower):
    inspection = follower.receive((P, slow(0)), (Q, small(0)), (P, small(1)))
    assert (in_log(follower.p), in_log(follower.q)) == ([], [(0, "small")])
    assert (follower.sync().synced_round, follower.q.flushed_offset) == (0, 1)
    follower.finish(inspection)
    assert in_log(follower.p) == [(0, "slow"), (1, "small")]
    assert [followed.state for followed in follower.stream.followed.values()] == [State.FOLLOWING, State.FOLLOWING]
    assert follower.stream.take_message(0.0).synced_round == 0
    assert (follower.sync().synced_round, follower.p.flushed_offset) == (1, 2)


def test_a_partition_that_is_removed_during_the_inspection_gets_no_batch_and_holds_up_no_round(follower):
    inspection = follower.receive((P, slow(0)), (Q, small(0)), (P, small(1)))
    follower.stream.remove(follower.p)
    follower.finish(inspection)
    message = follower.sync()
    assert (in_log(follower.p), follower.counted_bytes) == ([], len(small(0)))
    assert (message.synced_round, message.requests.ends) == (1, [P])


@pytest.mark.parametrize(
    "batches",
    [[(P, slow(0))], [(P, slow(0)), (P, small(1))], [(P, slow(0)), (Q, small(0)), (P, small(1))]],
    ids=["one postponed", "all postponed", "some postponed"],
)
def test_each_appended_batch_counts_once_against_the_disk_space(follower, batches):
    follower.finish(follower.receive(*batches))
    assert follower.counted_bytes == sum(len(batch) for _, batch in batches)


def test_a_batch_that_is_not_appended_does_not_count_against_the_disk_space(follower):
    """The first batch of P would leave a gap, and so ends the handle of the second."""
    assert follower.receive((P, small(5)), (Q, small(0)), (P, small(6))) is None
    assert follower.counted_bytes == len(small(0))
