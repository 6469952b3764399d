"""The least that the cores of a stream need around them: a node that does nothing, and the order of a leader's calls."""

from quorumlog.node.replication.messages import encode_round, encode_sections
from quorumlog.partitions.replication.stream.alarm import AT_ONCE
from quorumlog.partitions.replication.stream.leader_stream import LeaderStream


class BareFollowerNode:
    """A `FollowerNode` with room on its disk, and without a throttle or consumers. A subclass listens to what it needs."""

    awaited_by_readers = ()

    def broker_epoch(self):
        return 0

    def has_room_for(self, partition):
        return True

    def take_room(self, size):
        return True

    def throttle_of(self, partition, now):
        return None

    def _ignore(self, *arguments):
        """Do nothing."""

    def _fail(self, *arguments):
        raise AssertionError(f"the test does not expect this event: {arguments}")

    on_appended = on_changed = on_refused = on_sections_handled = on_unusable = on_leader_lost = _ignore
    on_diverged = on_repaired = open_again = _fail


class BareLeaderNode:
    """A `LeaderNode` with one stream to the follower, which accepts each log, and has no throttle. A subclass adds `find`."""

    node_id = 0
    acknowledgment_listeners = ()

    def throttle_of(self, partition, now):
        return None

    def has_stream_of(self, partition):
        return False

    def _ignore(self, *arguments):
        """Do nothing."""

    def prefetch(self, progress, miss):
        raise AssertionError("the test does not expect a read from the disk")

    compare_logs = on_started = on_dropped = on_committed = on_changed = on_refused = on_unreadable = _ignore


def take_at_once(stream: LeaderStream, now: float) -> bytes | None:
    """Return the round that a leader's shell sends without waking its sending task, or None."""
    message = stream.take_lone_round(now) if stream.alarm.at == AT_ONCE else None
    return None if message is None else b"".join(encode_round(message))


def take_due(stream: LeaderStream, now: float) -> list[bytes]:
    """Return the messages of one turn of a leader's sending task. A copy travels in one piece."""
    stream.on_alarm(now)
    messages = []
    if (next_round := stream.take_round(now)) is not None:
        messages.append(encode_round(next_round))
    if (sections := stream.take_sections(now)) is not None:
        messages.append(encode_sections(sections))
    if (copy := stream.take_copy(now)) is not None:
        messages.append(encode_sections(copy))
    stream.on_copy_sent()
    return [b"".join(buffers) for buffers in messages]
