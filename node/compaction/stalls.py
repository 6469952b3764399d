"""Notices the logs that need a compaction and do not get one."""

from collections.abc import Iterable
from typing import NamedTuple

from quorumlog.partitions.partition import Partition

STALLED_AFTER_S = 1800.0  # a pass reads all new records before it writes its first segment


class _Need(NamedTuple):
    """The time since which a log has needed a pass, and how far it has been compacted all that time."""

    since: float
    cleaned_to: int


class Stalls:
    """How long each log has waited for its compaction. The compactor owns it."""

    def __init__(self) -> None:
        self._needs: dict[Partition, _Need] = {}

    def review(self, partitions: Iterable[Partition], *, now: float, wall_ms: int) -> None:
        """Record which of the partitions need a pass. All others need none."""
        earlier_needs = self._needs
        self._needs = {}
        for partition in partitions:
            if partition.is_compacted and partition.compaction.is_needed(wall_ms):
                need = _Need(now, partition.compaction.cleaned_to)
                earlier = earlier_needs.get(partition, need)
                self._needs[partition] = earlier if earlier.cleaned_to == need.cleaned_to else need

    def overdue(self, now: float) -> list[Partition]:
        """Return the partitions that have needed a pass for `STALLED_AFTER_S`."""
        return [
            partition
            for partition, need in self._needs.items()
            if now - need.since >= STALLED_AFTER_S and not partition.status.is_retired
        ]
