"""The leader's view of its followers: how far each has fetched and synced, and which in-sync set follows from it."""

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, NodeId, Offset

from .context import PartitionContext
from .results import Diverging, EarlierProducers, OutOfRange, Position


class Leader:
    """Owned by its partition."""

    def __init__(self, context: PartitionContext) -> None:
        self._context = context
        self._replica = context.replica

    @property
    def low_watermark(self) -> Offset:
        """The smallest log start offset on the disks of the in-sync set, or -1. Records below it are deleted permanently."""
        return self._replica.low_watermark(self._context.synced_log_start_offset)

    def on_position(self, follower: NodeId, position: Position, now: float) -> Diverging | OutOfRange | EarlierProducers | None:
        """A follower wants to fetch from here. None if it may; the high watermark may then advance.

        Raises ClusterError if it names another epoch, or is no replica.
        """
        context, log = self._context, self._context.log
        context.check_leads(-1)
        context.check_epoch(position.leader_epoch)
        context.check_sound()
        if follower not in self._replica.replicas or follower == context.node_id:
            raise ClusterError(ErrorCode.replica_not_available, f"{context.tp}: node {follower} is no replica of it")
        if not 0 <= position.flushed_offset <= position.fetch_offset:
            raise ClusterError(
                ErrorCode.invalid_request, f"{context.tp}: flushed to {position.flushed_offset} of {position.fetch_offset}"
            )
        if position.fetch_offset < log.start_offset:
            return OutOfRange(log.start_offset)
        diverging = context.divergence(position.last_epoch, position.fetch_offset) or self._misplaced(position)  # rule 1
        if diverging is not None:
            return diverging
        if position.fetch_offset > log.end_offset:
            return OutOfRange(log.start_offset)
        if position.lacks_producers and (earlier := log.producers.before(position.fetch_offset)):
            return EarlierProducers(earlier.encode())  # first, because the position could make it eligible as a leader
        self._replica.on_position(follower, position.flushed_offset, now, log_start_offset=position.log_start_offset)
        return None

    def on_acknowledged(self, follower: NodeId, leader_epoch: LeaderEpoch, flushed_offset: Offset, now: float) -> None:
        """A follower synced up to an offset. The high watermark may advance."""
        if self._context.damage is None:
            self._replica.on_acknowledged(follower, leader_epoch, flushed_offset, now)

    def on_log_start(self, follower: NodeId, leader_epoch: LeaderEpoch, offset: Offset) -> None:
        """A follower has this log start on its disk. The low watermark may advance."""
        self._replica.on_log_start(follower, leader_epoch, offset)

    def on_paused(self, follower: NodeId, *, is_paused: bool) -> None:
        """The follower has paused or resumed."""
        self._replica.on_paused(follower, is_paused=is_paused)

    def on_lost(self, follower: NodeId) -> None:
        """The stream on which the follower sent its position has ended."""
        self._replica.on_lost(follower)

    def release(self, follower: NodeId, leader_epoch: LeaderEpoch) -> bool:
        """Whether a damaged follower may truncate its log. If so, it joins the in-sync set only with a new position."""
        self._context.check_leads(-1)
        self._context.check_epoch(leader_epoch)
        return self._replica.release(follower)

    def read_replicas(self, offset: Offset) -> tuple[NodeId, ...]:
        """The in-sync followers that have all records before this offset, the most advanced one first (KIP-392)."""
        return self._replica.read_replicas(offset)

    # --- the in-sync set

    def isr_wanted(self, now: float) -> tuple[NodeId, ...] | None:
        """The in-sync set to propose to the controller; None if the present one is right, or a proposal is under way."""
        context = self._context
        return self._replica.isr_wanted(now, log_start_offset=context.log.start_offset) if context.damage is None else None

    def isr_proposed(self, isr: tuple[NodeId, ...], now: float) -> None:
        """This set is being proposed to the controller, with the present partition epoch."""
        self._replica.isr_proposed(isr, now)

    def isr_refused(self) -> None:
        """The controller refused the last proposal. A lost response is not a refusal. The high watermark may advance."""
        self._replica.isr_refused()

    def _misplaced(self, position: Position) -> Diverging | None:
        """Detect a follower whose last epoch begins later in this log. Its epoch field is damaged; no CRC covers that field."""
        epochs = self._context.log.epochs
        epoch = epochs.epoch_at(position.fetch_offset - 1)
        if not 0 <= epoch < position.last_epoch or position.fetch_offset > self._context.log.end_offset:
            return None
        return Diverging(*epochs.end_of(epoch, self._context.log.end_offset))
