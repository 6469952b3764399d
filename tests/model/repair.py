"""What a replica saves under `stray/`, and the product's check before it truncates a damaged log."""

from quorumlog.partitions.repair.hidden_batches import HiddenBatches, Truncation
from quorumlog.partitions.repair.surveying import NotPatched
from quorumlog.partitions.results import CommittedRecord
from quorumlog.wire.ids import NodeId, Offset

from .memory_log import RecordId, ids_of
from .replica import Replica


class Strays:
    """The records under `stray/`, in the place of `DivergedLogs`. A copy is made at once, and never fails."""

    def __init__(self) -> None:
        self.saved: frozenset[RecordId] = frozenset()
        self.reported: frozenset[RecordId] = frozenset()  # a part of `saved`
        self.last_saved: tuple[Offset, int] | None = None  # of a damaged log: the first offset, and the leader epoch

    def on_diverged(self, partition: Replica, offset: Offset, *, may_be_committed: bool) -> None:
        records = ids_of(partition.log.records[offset:])
        self.saved |= records
        if may_be_committed:
            self.reported |= records
        if partition.damage is None:
            partition.follower.discard_from(offset)
        else:
            self.last_saved = offset, partition.leader_epoch

    def is_set_aside(self, partition: Replica, offset: Offset) -> bool:
        return self.last_saved == (offset, partition.leader_epoch)


class _LeaderLog:
    """The leader's responses about its log, in the place of `RangeSources`."""

    def __init__(self, records: frozenset[RecordId] | None) -> None:
        self._records = records

    def has_intact(
        self, node: NodeId, partition: Replica, start: Offset, end: Offset, *, committed: CommittedRecord | None, **_: bool
    ) -> bool:
        return self._records is not None and (committed is None or (committed.offset, committed.leader_epoch) in self._records)


def secure_log_end(partition: Replica, strays: Strays, leader_records: frozenset[RecordId] | None) -> bool:
    """Run `HiddenBatches.secure_log_end`, and return whether the damaged log may now be truncated."""
    check = HiddenBatches(
        None, strays, _LeaderLog(leader_records), has_room=lambda size: True, differs_from_leader=lambda partition: False
    )
    truncation = Truncation(partition, partition.damage, partition.leader_epoch, partition.log_end_offset, problem="")
    work = check.secure_log_end(truncation)
    try:
        request = next(work)
        while True:
            request = work.send(request.start())  # the leader responds at once, so the replica cannot change
    except NotPatched:
        return False
    except StopIteration:
        return True
