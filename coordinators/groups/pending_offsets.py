"""Offsets that were committed in transactions that have not ended yet.

An offset takes effect when its transaction commits, unless a later offset for the same partition has already taken effect.

    TxnOffsetCommit -> pending, by producer -> COMMIT marker -> committed
                                            -> ABORT marker  -> gone

"Later" refers to the order of the offset records in the log. For example, a transaction logs offset 10, and a plain OffsetCommit
then logs offset 7. The committed offset remains 7 when the COMMIT marker arrives.
"""

from collections.abc import Iterator
from typing import NamedTuple


class GroupPartition(NamedTuple):
    group_id: str
    topic: str
    partition: int


class PendingOffsets[StoredT]:
    """The offsets that open transactions have committed, by producer. Owned by the shard's `CommittedOffsets`."""

    def __init__(self) -> None:
        # Each offset has its sequence number in the log. The offset is None if a later one has superseded it.
        self._by_producer: dict[int, dict[GroupPartition, tuple[int, StoredT | None]]] = {}
        self._producers: dict[str, dict[int, None]] = {}  # by group: the producers that have pending offsets for it
        self._order = 0  # the last sequence number

    def __bool__(self) -> bool:
        return bool(self._by_producer)

    def __contains__(self, place: GroupPartition) -> bool:
        return any(place in self._by_producer[producer_id] for producer_id in self._producers.get(place.group_id, ()))

    def has_group(self, group_id: str) -> bool:
        return group_id in self._producers

    def partitions(self, group_id: str | None = None) -> list[GroupPartition]:
        """Return the partitions that have a pending offset, in one group or in all groups."""
        producers = self._by_producer if group_id is None else self._producers.get(group_id, ())
        partitions = {pending: None for producer_id in producers for pending in self._by_producer[producer_id]}
        return [pending for pending in partitions if group_id in (None, pending.group_id)]

    def items(self) -> list[tuple[GroupPartition, StoredT]]:
        """Return the offsets that take effect if their transactions commit, each with its partition."""
        return [
            (partition, stored)
            for offsets in self._by_producer.values()
            for partition, (_, stored) in offsets.items()
            if stored is not None
        ]

    def add(self, producer_id: int, partition: GroupPartition, stored: StoredT) -> None:
        self._order += 1
        self._by_producer.setdefault(producer_id, {})[partition] = (self._order, stored)
        self._producers.setdefault(partition.group_id, {})[producer_id] = None

    def supersede(self, partition: GroupPartition, *, before: int | None = None) -> None:
        """Mark a partition's pending offsets as superseded by a newer offset, so that they never take effect.

        With `before`, only offsets with a lower sequence number are superseded.
        """
        for producer_id in self._producers.get(partition.group_id, ()):
            offsets = self._by_producer[producer_id]
            if partition in offsets and (before is None or offsets[partition][0] < before):
                offsets[partition] = (offsets[partition][0], None)

    def forget(self, partition: GroupPartition) -> None:
        """Drop all pending offsets of a group's partition, because its offset was deleted."""
        for producer_id in list(self._producers.get(partition.group_id, ())):
            offsets = self._by_producer[producer_id]
            if offsets.pop(partition, None) is not None and not any(
                pending.group_id == partition.group_id for pending in offsets
            ):
                self._drop_group(partition.group_id, producer_id)
            if not offsets:
                del self._by_producer[producer_id]

    def end(self, producer_id: int, *, is_commit: bool) -> Iterator[tuple[GroupPartition, StoredT]]:
        """Remove the pending offsets of a producer whose transaction has ended, and yield those that take effect."""
        offsets = self._by_producer.pop(producer_id, {})
        for group_id in {group_partition.group_id: None for group_partition in offsets}:
            self._drop_group(group_id, producer_id)
        for group_partition, (order, stored) in offsets.items():
            if is_commit and stored is not None:
                self.supersede(group_partition, before=order)
                yield group_partition, stored

    def _drop_group(self, group_id: str, producer_id: int) -> None:
        producers = self._producers.get(group_id, {})
        producers.pop(producer_id, None)
        if not producers:
            self._producers.pop(group_id, None)
