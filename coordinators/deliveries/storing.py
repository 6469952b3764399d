"""Decides whether a leader sends the coordinator a full snapshot of its deliveries, or only the latest change.

Small states are always sent in full. A large one is sent in full again when its changes add up to several times its size. So the
bytes stored per acknowledgment do not grow with the number of waiting records, and a load takes little longer than that of one
snapshot.
"""

from quorumlog.proto import shares_pb2 as pb
from quorumlog.wire.ids import LeaderEpoch

from .deliveries import DeliveryState
from .progress import ClockReading, change_of, progress_of

SMALL_RANGES_MAX, RANGES_OF_A_LOCK = 32, 8
CHANGES_MAX, CHANGE_BYTES_MAX, CHANGED_BYTES_PER_BYTE = 4_096, 256 << 10, 8


class StoredVersions:
    """A leader's record of which version of its deliveries it has sent, and which the coordinator has stored.

    It is owned by one share partition.
    """

    def __init__(self) -> None:
        self.sent_version = self.stored_version = 0
        self._changes_left = self._bytes_left = 0  # the budget for changes until the next full snapshot

    def fill(self, request: pb.PositionRequests.Request, deliveries: DeliveryState, moment: ClockReading) -> None:
        """Put the current version of the deliveries into a request, with a change or a full snapshot if it is not stored yet."""
        with_locks = deliveries.config.keeps_locks
        if deliveries.version > self.stored_version:
            if (change := self._change(deliveries, request.leader_epoch, moment, with_locks)) is not None:
                request.change.CopyFrom(change)
            else:
                request.progress.CopyFrom(progress_of(deliveries, request.leader_epoch, moment, with_locks=with_locks))
                self._changes_left = CHANGES_MAX
                self._bytes_left = CHANGED_BYTES_PER_BYTE * request.progress.ByteSize()
            deliveries.steps = []
            deliveries.backlogs.changed = {}
        request.version = self.sent_version = deliveries.version

    def _change(
        self, deliveries: DeliveryState, leader_epoch: LeaderEpoch, moment: ClockReading, with_locks: bool
    ) -> pb.Change | None:
        """Return the change since the stored version, or None if a full snapshot must be sent."""
        is_confirmed = self.sent_version == self.stored_version  # otherwise the last request got no response
        if not is_confirmed or deliveries.steps is None or _is_small(deliveries, with_locks):
            return None
        change = change_of(deliveries, leader_epoch, moment, with_locks=with_locks)
        change.previous_version = self.stored_version
        size = change.ByteSize()
        self._changes_left = self._changes_left - 1
        self._bytes_left = self._bytes_left - size
        return change if min(self._changes_left, self._bytes_left, CHANGE_BYTES_MAX - size) >= 0 else None


def _is_small(deliveries: DeliveryState, with_locks: bool) -> bool:
    """Return whether the deliveries have so few ranges that they are always stored as a full snapshot."""
    range_count = sum([len(range_map.firsts) for range_map in (*deliveries.sets, deliveries.replays)]) + deliveries.queued
    named_count = len(deliveries.backlogs.by_key) + (len(deliveries.locked.by_member) if with_locks else 0)
    return range_count + named_count * RANGES_OF_A_LOCK <= SMALL_RANGES_MAX
