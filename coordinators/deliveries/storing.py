"""Decides whether a leader sends the whole progress of its deliveries, or only the change.

A small progress is always whole. A large one is whole again when its changes are several times as large. So the stored bytes per
acknowledgment do not grow with the number of waiting records, and neither does a load take much longer than one progress.
"""

from quorumlog.proto import shares_pb2 as pb
from quorumlog.wire.ids import LeaderEpoch

from .deliveries import Deliveries
from .progress import Moment, change_of, progress_of

SMALL_RANGES_MAX, RANGES_OF_A_LOCK = 32, 8
CHANGES_MAX, CHANGE_BYTES_MAX, CHANGED_BYTES_PER_BYTE = 4_096, 256 << 10, 8


class Storing:
    """Owned by one share partition. `has_level` says whether the coordinator knows changes and locks."""

    def __init__(self, *, has_level: bool) -> None:
        self.sent_version = self.stored_version = 0
        self.has_level = has_level
        self._changes_left = self._bytes_left = 0

    def fill(self, request: pb.PositionRequests.Request, deliveries: Deliveries, moment: Moment) -> None:
        """Add the version, and what the coordinator lacks of it."""
        with_locks = self.has_level and deliveries.config.keeps_locks
        if deliveries.version > self.stored_version:
            if (change := self._change(deliveries, request.leader_epoch, moment, with_locks)) is not None:
                request.change.CopyFrom(change)
            else:
                request.progress.CopyFrom(progress_of(deliveries, request.leader_epoch, moment, with_locks=with_locks))
                self._changes_left, self._bytes_left = CHANGES_MAX, CHANGED_BYTES_PER_BYTE * request.progress.ByteSize()
            deliveries.steps, deliveries.backlogs.changed = [], {}
        request.version = self.sent_version = deliveries.version

    def _change(self, deliveries: Deliveries, leader_epoch: LeaderEpoch, moment: Moment, with_locks: bool) -> pb.Change | None:
        is_known = self.sent_version == self.stored_version  # otherwise the last request has had no answer
        if not self.has_level or not is_known or deliveries.steps is None or _is_small(deliveries, with_locks):
            return None
        change = change_of(deliveries, leader_epoch, moment, with_locks=with_locks)
        change.previous_version = self.stored_version
        size = change.ByteSize()
        self._changes_left, self._bytes_left = self._changes_left - 1, self._bytes_left - size
        return change if min(self._changes_left, self._bytes_left, CHANGE_BYTES_MAX - size) >= 0 else None


def _is_small(deliveries: Deliveries, with_locks: bool) -> bool:
    ranges = sum([len(one.firsts) for one in (*deliveries.sets, deliveries.replays)]) + deliveries.queued
    named = len(deliveries.backlogs.by_key) + (len(deliveries.locked.by_member) if with_locks else 0)
    return ranges + named * RANGES_OF_A_LOCK <= SMALL_RANGES_MAX
