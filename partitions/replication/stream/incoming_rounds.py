"""The follower's side of the rounds on one replication stream: when it may acknowledge them.

The number of a round stands for all its partitions whose handles have not ended. So a partition that cannot sync its part, for
example because it is damaged, ends its handle, and the others lose no time.
"""

from collections import deque
from collections.abc import Container

from quorumlog.wire.ids import Offset

from ...partition import Partition
from .messages import Handle

Parts = dict[Partition, tuple[Handle, Offset]]  # the handle, and the end of the log after the round's batches


class IncomingRounds:
    """The rounds that a follower has appended and not yet acknowledged. `FollowerStream` has one for each connection.

    The leader limits their number.
    """

    def __init__(self) -> None:
        self.unsynced: deque[tuple[int, Parts]] = deque()  # each with its number

    def add(self, number: int, parts: Parts) -> None:
        """Record a round. Each of its partitions must be in `parts`, or have ended its handle."""
        self.unsynced.append((number, parts))

    def take_synced(self, handles: Container[Handle]) -> tuple[int, dict[Partition, Offset]]:
        """Forget the oldest rounds that are synced in the partitions of `handles`, the ones that have not ended.

        Return the number of the last such round, or 0, and the offsets that its acknowledgment reports.
        """
        last_number = 0
        reported: dict[Partition, Offset] = {}
        while self.unsynced:
            number, parts = self.unsynced[0]
            ends = {}
            for partition, (handle, end_offset) in parts.items():
                if handle in handles:
                    if partition.replica.flushed_offset < end_offset:
                        return last_number, reported
                    ends[partition] = end_offset
            self.unsynced.popleft()
            last_number = number
            reported |= ends
        return last_number, reported

    def stuck_handles(self, handles: Container[Handle]) -> list[Handle]:
        """Return those of `handles` in the oldest round whose partitions have become damaged, so that no sync will follow."""
        parts = self.unsynced[0][1]
        return [handle for partition, (handle, _) in parts.items() if handle in handles and partition.damage is not None]
