"""The follower's part of a partition: append what the leader sends, and truncate where the logs diverge."""

import struct

from quorumlog.host.ports import Buffer
from quorumlog.wire.batches import BatchError
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, Offset

from .admission import Overlap, admit_fetched
from .context import PartitionContext
from .log.directory import LOGS_DIRECTORY
from .log.recovery import Damage
from .log.scan import DamagedBatch
from .results import Diverging, EarlierProducers, Position, Role


class Follower:
    """Owned by its partition."""

    def __init__(self, context: PartitionContext) -> None:
        self._context = context
        self._has_fetched = False  # something was appended in this epoch

    def begin_epoch(self) -> None:
        """The leader epoch or the role has changed."""
        self._has_fetched = self._context.is_matched = self._context.has_consumers = False

    def position(self) -> Position:
        """The position that this replica sends to its leader."""
        context, log = self._context, self._context.log
        replica = context.replica
        return Position(
            replica.leader_epoch,
            log.end_offset,
            replica.flushed_offset,
            log.epochs.latest,
            context.synced_log_start_offset,
            self._lacks_producers(),
        )

    def apply(
        self, leader_epoch: LeaderEpoch, data: Buffer, *, high_watermark: Offset, log_start_offset: Offset, wall_ms: int
    ) -> None:
        """Append whole batches from the leader, which must continue this log. Raises ClusterError, and then appends none."""
        context = self._context
        self._check_follows(leader_epoch)
        context.check_sound()
        context.is_matched = True  # the leader sends records only after it has matched this log
        view = memoryview(data)
        if view.nbytes:
            self._append(view, high_watermark, wall_ms)
        context.replica.on_leader_high_watermark(high_watermark)
        new_start = min(log_start_offset, context.replica.high_watermark)
        if new_start > context.log.start_offset:
            context.raise_start(new_start)

    def on_diverging(self, leader_epoch: LeaderEpoch, diverging: Diverging) -> None:
        """Truncate the log where it diverges from the leader's, or take a step towards that; then send the new position.

        Once something was fetched in this epoch the logs are the same, so a late answer to an older position changes nothing.
        """
        context = self._context
        self._check_follows(leader_epoch)  # rule 2
        context.check_sound()
        if self._has_fetched:
            return
        log = context.log
        own_epoch, own_end = log.epochs.end_of(diverging.epoch, log.end_offset)
        offset = own_end if own_epoch != diverging.epoch else min(own_end, diverging.end_offset)
        if offset < context.replica.high_watermark and not context.config.unclean_leader_election_enable:
            reason = (
                f"the leader of epoch {leader_epoch} ends epoch {diverging.epoch} at offset {diverging.end_offset}, "
                f"below the high watermark {context.replica.high_watermark}"
            )
            context.damage = Damage(offset, reason)
            raise ClusterError(ErrorCode.kafka_storage_error, f"{context.tp}: {reason}")
        try:
            context.truncate(max(offset, log.start_offset))
        except DamagedBatch as bad:
            raise context.note_damage(bad) from bad

    def on_leader_lost(self) -> None:
        """The stream from the leader has ended: consumers are not served here until the leader has matched this log again."""
        self._context.is_matched = False

    def reset(self, leader_epoch: LeaderEpoch, offset: Offset) -> None:
        """The leader's log begins beyond the end of this one: drop everything and begin there. Raises ClusterError."""
        context = self._context
        self._check_follows(leader_epoch)
        context.check_sound()
        context.flush_limit = 0
        context.log.reset(offset, context.wall_ms)
        context.synced_offset = context.synced_log_start_offset = offset
        context.replica.on_reset(offset)

    def on_earlier_producers(self, leader_epoch: LeaderEpoch, earlier: EarlierProducers) -> None:
        """Store the producers of the records before this empty log; durable on return. Raises ClusterError."""
        context, log = self._context, self._context.log
        self._check_follows(leader_epoch)
        context.check_sound()
        if not self._lacks_producers():  # a late answer to an older position
            return
        try:
            log.producers.restore(earlier.snapshot)
        except struct.error as error:
            log.producers.clear()
            message = f"{context.tp}: producers from node {context.leader_id}: {error}"
            raise ClusterError(ErrorCode.corrupt_message, message) from error
        for directory in (log.directory, LOGS_DIRECTORY):  # recovery reads no snapshot for a log without segments
            log.disk.sync_directory(directory)
        log.save_derived(context.synced_offset)
        log.store.sync()

    def repair(self) -> None:
        """Truncate the log at the damage, to fetch the rest again. Only for a follower that is out of the in-sync set."""
        context = self._context
        assert context.damage is None or context.role is not Role.LEADER, context.role
        assert context.damage is None or context.node_id not in context.replica.isr, context.replica.isr
        while context.damage is not None:
            offset, context.damage = context.damage.offset, None
            try:
                context.truncate(offset, at_damage=True)
            except DamagedBatch as bad:  # the remaining log is damaged, too
                context.note_damage(bad)

    # --- inside

    def _check_follows(self, leader_epoch: LeaderEpoch) -> None:
        context = self._context
        if context.role is not Role.FOLLOWER:
            raise ClusterError(ErrorCode.not_leader_or_follower, f"{context.tp}: node {context.node_id} is {context.role.value}")
        context.check_epoch(leader_epoch)

    def _lacks_producers(self) -> bool:
        log = self._context.log
        return 0 < log.start_offset == log.end_offset and not log.producers

    def _append(self, view: memoryview, high_watermark: Offset, wall_ms: int) -> None:
        context, log = self._context, self._context.log
        try:
            found, has_gaps = admit_fetched(
                view,
                log.end_offset,
                log.start_offset,
                log.epochs.latest,
                context.replica.leader_epoch,
                high_watermark=high_watermark,
            )
        except BatchError as error:
            message = f"{context.tp}: fetched from node {context.leader_id}: {error}"
            if isinstance(error, Overlap):
                context.damage = Damage(error.offset, message)
                context.check_sound()
            raise ClusterError(ErrorCode.corrupt_message, message) from error
        context.roll_if_due(wall_ms)
        if has_gaps:
            log.allow_gaps()
        if found[0].header.base_offset < log.end_offset:
            log.begin_at(found[0].header.base_offset, wall_ms)
        log.append_run(view, found, wall_ms)
        self._has_fetched = True
        context.after_append(0.0)
