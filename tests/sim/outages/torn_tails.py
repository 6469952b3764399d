"""Finds the destroyed batches that a new leader cannot tell from an unfinished write, because it has no checkpoint for them."""

from dataclasses import dataclass, field

from quorumlog.wire.batches import BatchHeader


@dataclass(frozen=True, slots=True)
class _Commit:
    base_offset: int
    time: float


@dataclass(slots=True)
class TornTails:
    """The committed batches of one partition that were too new for a checkpoint when a node crashed."""

    taken_for_torn: set[bytes] = field(default_factory=set)  # destroyed ones for which an elected leader had no checkpoint
    _commits: dict[bytes, _Commit] = field(default_factory=dict)
    _journaled_to: dict[int, int] = field(default_factory=dict)  # the end of the last committed batch in the journal of each node
    _without_checkpoint: dict[int, set[bytes]] = field(default_factory=dict)  # when each node last crashed

    def note_commit(self, batch: bytes, header: BatchHeader, now: float, *, journaled_by: list[int]) -> None:
        self._commits[batch] = _Commit(header.base_offset, now)
        for node_id in journaled_by:
            self._journaled_to[node_id] = header.next_offset

    def note_crash(self, node_id: int, destroyed: set[bytes], *, checkpointed_until: float) -> None:
        """Record the batches that are too new for the node's last checkpoint. A journal entry counts as a checkpoint."""
        too_new = {
            batch
            for batch, commit in self._commits.items()
            if commit.time > checkpointed_until and commit.base_offset >= self._journaled_to.get(node_id, 0)
        }
        still_without = self._without_checkpoint.get(node_id, set()) & destroyed  # a damaged log writes no checkpoint
        self._without_checkpoint[node_id] = too_new | still_without

    def note_leader(self, node_id: int, destroyed: set[bytes]) -> None:
        self.taken_for_torn |= self._without_checkpoint.pop(node_id, set()) & destroyed
