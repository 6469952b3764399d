"""The first offset of each leader epoch. Two replicas use this history to find where their logs diverge (KIP-101, KIP-595).

An epoch is recorded with its first batch, so the history can be rebuilt from the segments. An epoch without batches is omitted.

Example, with the leader epoch of each record:

    offset     0  1  2  3  4  5
    leader     1  1  1  3  3  3      epochs [1, 3], starts [0, 3]
    follower   1  1  2  2            epochs [1, 2], starts [0, 2]

1. The follower sends its last epoch and its end offset: (2, 4).
2. The leader has no epoch 2. Its greatest epoch below that is 1, which ends at offset 3. It responds (1, 3) (`Log.divergence`).
3. In the follower's log, epoch 1 ends at offset 2. It truncates to the smaller of the two ends, 2 (`Follower.on_diverging`).
4. The follower sends (1, 2). That is a prefix of the leader's log, so the leader sends its records from offset 2 on.

If the follower also lacks the epoch of the response, it truncates to the end of its next older epoch, and the steps repeat.
"""

import sys
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import NamedTuple

from quorumlog.host.ports import KVStore, WriteBatch
from quorumlog.wire.ids import LeaderEpoch, Offset

from ..keys import EPOCH, Keys
from .part import DiscardPoint, DropPoint, StoredBatch

UNDEFINED_EPOCH = -1


class EpochEnd(NamedTuple):
    """A leader epoch, and the offset after its last record."""

    epoch: LeaderEpoch
    end_offset: Offset


class LeaderEpochs:
    """The leader epochs of one log, each with its first offset. Implements `DerivedData`."""

    def __init__(self, keys: Keys, starts: Sequence[tuple[LeaderEpoch, Offset]] = ()) -> None:
        self._keys = keys
        # Arrays, because a compacted log keeps each epoch for good, and lists would take five times the memory.
        self.epochs = array("q", (epoch for epoch, _ in starts))  # strictly rising
        self.starts = array("q", (offset for _, offset in starts))  # rising; `epochs[i]` begins at `starts[i]`
        self.latest = self.epochs[-1] if self.epochs else UNDEFINED_EPOCH

    @classmethod
    def load(cls, store: KVStore, keys: Keys) -> LeaderEpochs:
        stored = store.scan(keys.epoch(0), keys.end_of(b"e"))
        return cls(keys, [(keys.number_of(key), EPOCH.unpack(value)[0]) for key, value in stored])

    def copy(self) -> LeaderEpochs:
        """Return an independent copy, which another thread may read."""
        return LeaderEpochs(self._keys, list(zip(self.epochs, self.starts, strict=True)))

    def apply_batch(self, stored: StoredBatch, batch: WriteBatch) -> None:
        """Record the start of a new epoch if the stored batch is its first one."""
        if stored.header.leader_epoch > self.latest:
            self.assign(stored.header.leader_epoch, stored.header.base_offset, batch)

    def assign(self, leader_epoch: LeaderEpoch, start_offset: Offset, batch: WriteBatch) -> None:
        """Record that a new leader epoch begins at `start_offset`, and add its key to `batch`."""
        assert leader_epoch > self.latest, (leader_epoch, self.latest)
        self.epochs.append(leader_epoch)
        self.starts.append(start_offset)
        self.latest = leader_epoch
        batch.put(self._keys.epoch(leader_epoch), EPOCH.pack(start_offset))

    def end_of(self, leader_epoch: LeaderEpoch, log_end_offset: Offset) -> EpochEnd:
        """Return the greatest epoch of this log that is not above `leader_epoch`, with its end offset.

        If all epochs of the log are newer, return `leader_epoch` itself, with the offset at which the first one begins.
        """
        next_index = bisect_right(self.epochs, leader_epoch)
        end_offset = self.starts[next_index] if next_index < len(self.starts) else log_end_offset
        return EpochEnd(self.epochs[next_index - 1] if next_index > 0 else leader_epoch, end_offset)

    def epoch_at(self, offset: Offset) -> LeaderEpoch:
        """Return the leader epoch of the record at `offset`, or -1 if the history does not reach that far back."""
        index = bisect_right(self.starts, offset) - 1
        return self.epochs[index] if index >= 0 else UNDEFINED_EPOCH

    def epoch_mismatch(self, offset: Offset, leader_epoch: LeaderEpoch) -> str | None:
        """Return an error message if a leader epoch is recorded for `offset` and differs from `leader_epoch`, or else None.

        No CRC covers a batch's leader epoch, so this comparison is needed to detect damage of that field.
        """
        recorded = self.epoch_at(offset)
        if leader_epoch != recorded != UNDEFINED_EPOCH:
            return f"a batch of leader epoch {leader_epoch}, where epoch {recorded} was written"
        return None

    def epoch_and_end_at(self, offset: Offset) -> EpochEnd:
        """Return the leader epoch of the record at `offset`, with the end offset of that epoch.

        The epoch is -1 if the history does not reach that far back. The newest epoch ends at `sys.maxsize`.
        """
        next_index = bisect_right(self.starts, offset)
        end = self.starts[next_index] if next_index < len(self.starts) else sys.maxsize
        return EpochEnd(self.epochs[next_index - 1] if next_index > 0 else UNDEFINED_EPOCH, end)

    def newest_starts(self, count: int) -> tuple[tuple[LeaderEpoch, Offset], ...]:
        """Return the last `count` epochs in rising order, each with its first offset."""
        return tuple(zip(self.epochs[-count:], self.starts[-count:], strict=True))

    def has_data_from(self, offset: Offset) -> bool:
        return bool(self.starts) and self.starts[-1] >= offset

    def forget_from(self, point: DiscardPoint, batch: WriteBatch) -> None:
        self.truncate(point.epochs_from, batch)

    def truncate(self, offset: Offset, batch: WriteBatch) -> None:
        """Forget the epochs that begin at or above `offset`."""
        kept_count = bisect_left(self.starts, offset)
        del self.epochs[kept_count:], self.starts[kept_count:]
        self.latest = self.epochs[-1] if self.epochs else UNDEFINED_EPOCH
        batch.delete_range(self._keys.epoch(self.latest + 1), self._keys.end_of(b"e"))  # the store may have later epochs

    def drop_below(self, point: DropPoint, batch: WriteBatch) -> None:
        """Forget the epochs that end at or below the log start offset.

        The newest always stays, as the lower limit for the next batch.
        """
        dropped_count = max(0, bisect_right(self.starts, point.start_offset) - 1)
        for leader_epoch in self.epochs[:dropped_count]:
            batch.delete(self._keys.epoch(leader_epoch))
        del self.epochs[:dropped_count], self.starts[:dropped_count]
