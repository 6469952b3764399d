"""Derives the changes of leaders from what the nodes report. It has no I/O."""

from .messages import LeaderChange


class LeaderLog:
    """The changes so far. The highest epoch counts, because a node that has just returned reports outdated leaders."""

    def __init__(self) -> None:
        self.changes: list[LeaderChange] = []
        self._epochs: dict[int | None, int] = {}
        self._leaders: dict[int | None, int | None] = {}

    def add_report(self, partition: int | None, *, leader: int | None, epoch: int, now: float) -> None:
        """Record the leader that a node reports for a partition, or for the metadata quorum if `partition` is None."""
        known_epoch = self._epochs.get(partition, -1)
        if epoch < known_epoch or (epoch == known_epoch and leader is None):
            return
        self._epochs[partition] = epoch
        if leader != self._leaders.get(partition):
            self._leaders[partition] = leader
            self.changes.append(LeaderChange(round(now, 1), partition, leader))
