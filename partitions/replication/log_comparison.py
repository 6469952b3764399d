"""Decides whether a leader must give way to a follower with a better log, before that follower truncates anything. No I/O.

The ISR and the ELR say which replicas are complete. After an outage that may be wrong, because a disk can have gone back in time.
After an unclean election, no replica is known to be complete. In both cases, the new leader first waits for its followers'
positions, and meanwhile appends and commits nothing. A follower that returns later is compared, too.

A follower is *ahead* if its `LogEnd` is greater than that of the log with which the leader has begun its epoch. A leader that has
committed a record of its own always stays. Otherwise a follower that is ahead takes over if one of these is true:

    it knows of a commit that the leader lacks      the leader's disk has gone back in time
    it has the leader's whole log, and its start    nothing can be lost, and nothing deleted can return
    it was complete at the outage, too              its last records are from before the outage, and may be committed
    the election was unclean                        nothing better than the order is known

The last three need a leader that has appended nothing, and knows of no commit that the follower lacks.

If the leader was complete before its election, a *witness* is a second such replica that does not take over. A committed record
can then be missing only if two disks have lost it. A leader that continues without a witness stores its epoch as
`uncompared_epoch`, and each replica then reports the earlier records that it truncates.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum, auto

from quorumlog.metadata.image import NO_LEADER, PartitionState
from quorumlog.metadata.log_order import LogEnd
from quorumlog.metadata.torn_tails import has_torn_tail
from quorumlog.wire.ids import LeaderEpoch, NodeId

from ..log.epochs import UNDEFINED_EPOCH
from ..log.log import Log
from ..results import LEADER, CommittedRecord, FollowerPosition
from ..status import ReplicaStatus
from .replica import ReplicaCore

HANDOVER_EPOCHS_MAX = 2  # a resignation and the next election begin one leader epoch each
REPAIR_WAIT_S = 15.0  # for a damaged follower that is ahead; its repair first asks the absent replicas for a patch

IsLive = Callable[[NodeId], bool]


class Verdict(Enum):
    """What a leader does after it has compared a follower's log with its own."""

    ACCEPT = auto()  # the follower may match its log with the leader's
    DEFER = auto()  # the follower must send its position again later
    HAND_OVER = auto()  # the follower is to lead, and this replica stays eligible
    RESIGN = auto()  # this replica is to leave the ISR and the ELR


@dataclass(slots=True)
class Wait:
    """A new leader's wait for its followers' positions."""

    deadline: float  # the other machines may never return
    is_unclean: bool  # an operator or the topic's setting has accepted a loss, so only running replicas are awaited
    were_complete: frozenset[NodeId]  # the ISR and the ELR just before the election; empty if this node has not seen them
    witnesses: frozenset[NodeId]  # the followers that can confirm the leader's log
    compared: set[NodeId] = field(default_factory=set)  # followers that do not take over
    is_extended: bool = False  # the deadline has been moved for a follower's repair

    @property
    def has_witness(self) -> bool:
        return not self.witnesses.isdisjoint(self.compared)


class LogComparison:
    """The comparison of one leader's log with those of its followers. The partition owns it."""

    def __init__(self, status: ReplicaStatus, log: Log, replica: ReplicaCore, *, wait_s: float) -> None:
        self._status = status
        self._log = log
        self._replica = replica
        self._wait_s = wait_s
        self._recovered_end = log.end_offset  # when this process opened the log
        self._first_epoch: LeaderEpoch = -1  # the leader epoch at that time
        self.wait: Wait | None = None
        self._has_held_for_fenced = False  # in this epoch; a follower that stays fenced must not keep the others out

    @property
    def accepts_damaged_logs(self) -> bool:
        """Whether a damaged replica can be the best one. That is so only while the leader of an unclean election waits."""
        return self.wait is not None and self.wait.is_unclean

    def on_state(self, state: PartitionState, now: float) -> None:
        """Take note of new metadata, and begin to wait if it makes this replica a leader whose log may be incomplete.

        Call it before `Partition.apply_state`, which could otherwise commit the end of this log.
        """
        previous = self._status.state
        if state.partition_epoch <= self._status.partition_epoch:
            return
        if previous is None:
            self._first_epoch = state.leader_epoch
        elif (state.leader, state.leader_epoch) == (previous.leader, previous.leader_epoch):
            return
        self._has_held_for_fenced = False
        self.wait = self._wait_after_election(previous, state, now) if state.leader == self._status.node_id else None
        self._replica.set_comparing(self.wait is not None)
        if self.wait is not None and not self.wait.witnesses:
            self._log.note_uncompared_epoch(state.leader_epoch)

    def on_position(self, follower: NodeId, position: FollowerPosition, now: float, is_live: IsLive) -> Verdict:
        """Compare a follower's log with this one. The result is ACCEPT for a position that `Leader.on_position` refuses.

        After HAND_OVER and RESIGN, the caller must hold the commits until the controller has decided.
        """
        if not self._can_compare(follower, position):
            return Verdict.ACCEPT
        verdict = self._verdict_on(follower, position, is_live) if self._is_ahead(position) else Verdict.ACCEPT
        if verdict is not Verdict.ACCEPT:
            if verdict is not Verdict.DEFER and not self._is_prefix_of(position):
                self._log.note_uncompared_epoch(self._replica.leader_epoch)  # its own tail may be the committed one
            return verdict
        return self._accept(follower, now, is_live)

    def on_damaged_position(self, follower: NodeId, position: FollowerPosition, now: float) -> None:
        """Extend the wait once if the valid part of a damaged follower's log is ahead. It is compared after its repair."""
        wait = self.wait
        if wait is not None and not wait.is_extended and self._can_compare(follower, position) and self._is_ahead(position):
            wait.is_extended = True
            wait.deadline = max(wait.deadline, now + REPAIR_WAIT_S)

    def _accept(self, follower: NodeId, now: float, is_live: IsLive) -> Verdict:
        """Count a follower that does not take over, and return ACCEPT or DEFER.

        It is deferred until it is known whether the epoch counts as uncompared, because it learns that only when it is accepted.
        """
        wait = self.wait
        if wait is None:
            return Verdict.ACCEPT
        wait.compared.add(follower)
        is_known = wait.has_witness or not wait.witnesses
        return Verdict.ACCEPT if self.end_wait_if_due(now, is_live) or is_known else Verdict.DEFER

    def end_wait_if_due(self, now: float, is_live: IsLive) -> bool:
        """Stop waiting if one other replica and all running ones are compared, or at the deadline. Return whether it has ended.

        The high watermark may advance.
        """
        wait = self.wait
        if wait is None or self._replica.are_commits_held:  # a handover is under way
            return False
        missing = set(self._replica.replicas) - wait.compared - {self._status.node_id}
        has_enough = bool(wait.compared) or wait.is_unclean or not missing
        if now < wait.deadline and (not has_enough or any(map(is_live, missing))):
            return False
        if not wait.has_witness:
            self._log.note_uncompared_epoch(self._replica.leader_epoch)
        self.wait = None
        self._replica.end_comparison()
        return True

    # --- inside

    def _wait_after_election(self, previous: PartitionState | None, state: PartitionState, now: float) -> Wait | None:
        """Return the wait with which this new leader begins, or None if it can rely on its log, or has no follower."""
        is_unclean = 0 < state.unclean_epoch == state.leader_epoch
        is_reliable = self._replica.is_log_confirmed or len(state.isr) > 1 or state.leader_epoch == 0
        accepts_loss = self._log.config.unclean_leader_election_enable
        if len(state.replicas) == 1 or (not is_unclean and (is_reliable or accepts_loss)):
            return None
        # The earlier state is needed: with `min.insync.replicas` 1 the election empties the ELR, and a handover adds to it.
        if previous is None or previous.leader_epoch < state.leader_epoch - HANDOVER_EPOCHS_MAX:
            return Wait(now + self._wait_s, is_unclean, were_complete=frozenset(), witnesses=frozenset())
        complete = frozenset((*previous.isr, *previous.elr))
        follows_outage = (previous.leader, previous.leader_epoch + 1) == (NO_LEADER, state.leader_epoch)
        can_be_confirmed = state.leader in complete and not has_torn_tail(previous, state.leader) and not is_unclean
        return Wait(
            now + self._wait_s,
            is_unclean,
            were_complete=complete if follows_outage else frozenset(),
            witnesses=complete - {state.leader} if can_be_confirmed else frozenset(),
        )

    def _can_compare(self, follower: NodeId, position: FollowerPosition) -> bool:
        """Return whether the position is meant for this leader. A damaged leader gives way only after an unclean election."""
        replica = self._replica
        is_current = self._status.role is LEADER and position.leader_epoch == replica.leader_epoch
        is_follower = follower in replica.replicas and follower != replica.node_id
        is_usable = self._status.damage is None or self.accepts_damaged_logs
        return is_current and is_follower and is_usable and not replica.are_commits_held

    def _verdict_on(self, follower: NodeId, position: FollowerPosition, is_live: IsLive) -> Verdict:
        """Decide about a follower that is ahead."""
        state = self._status.state
        wait = self.wait
        assert state is not None
        accepts_loss = self._log.config.unclean_leader_election_enable
        if not accepts_loss and self._lacks_commit_of(position):
            return Verdict.RESIGN
        if self._lacks_own_commit(position):
            return Verdict.ACCEPT
        # Records of an epoch that this process has seen were not committed without this replica.
        is_rival = self._was_complete(follower) and position.last_epoch < self._first_epoch
        knows_deletions = position.log_start_offset >= self._log.start_offset or self._was_complete(follower)
        is_better = (self._is_prefix_of(position) and knows_deletions) or is_rival
        if wait is not None and wait.is_unclean and (is_better or state.leader not in wait.were_complete):
            return Verdict.RESIGN if is_live(follower) else Verdict.DEFER
        # A leader that still waits has appended nothing, but it may have fetched a part of what its disk has lost.
        may_have_appended = wait is None and self._log.end_offset != self._recovered_end
        if not is_better or may_have_appended or (accepts_loss and follower not in state.elr):
            return Verdict.ACCEPT
        if follower in state.elr or len(state.isr) < self._replica.min_insync_replicas:  # nothing is committed without it
            return self._hand_over_to(follower, is_live)
        if (*state.isr, *state.elr) != (state.leader,):
            return Verdict.ACCEPT
        # A request to hand over could be refused, and arrive again after later commits. A resignation cannot be refused.
        return Verdict.RESIGN if is_live(follower) else Verdict.DEFER

    def _hand_over_to(self, follower: NodeId, is_live: IsLive) -> Verdict:
        """Return HAND_OVER, but only once for a follower that is fenced, as one is while it opens its logs."""
        if not is_live(follower) and self._has_held_for_fenced:
            return Verdict.DEFER
        self._has_held_for_fenced = True
        return Verdict.HAND_OVER

    def _is_ahead(self, position: FollowerPosition) -> bool:
        """Return whether the follower's log is better than the one with which this leader has begun, and still can replace it."""
        replica = self._replica
        if replica.high_watermark > replica.epoch_start_offset or position.last_epoch >= replica.leader_epoch:
            return False
        inherited = self._inherited_end()
        is_comparable = inherited.last_epoch != UNDEFINED_EPOCH or inherited.end_offset == 0
        if not is_comparable and position.last_epoch != UNDEFINED_EPOCH:  # the leader's records are in the object store
            return False
        return LogEnd(position.last_epoch, position.fetch_offset) > inherited

    def _inherited_end(self) -> LogEnd:
        """Return the end of the valid log with which this leader has begun its epoch."""
        end_offset = self._replica.epoch_start_offset
        if self._status.damage is not None:
            end_offset = min(end_offset, self._status.damage.offset)
        epochs = self._log.epochs
        is_emptied = end_offset <= self._log.start_offset and end_offset == self._log.end_offset
        return LogEnd(epochs.latest if is_emptied else epochs.epoch_at(end_offset - 1), end_offset)

    def _lacks_commit_of(self, position: FollowerPosition) -> bool:
        """Return whether the follower knows of a committed record that this log lacks, and has not replaced with a later one."""
        log = self._log
        committed = position.last_committed
        if committed is None and position.log_start_offset > log.end_offset:  # only committed records are deleted
            committed = CommittedRecord(position.last_epoch, position.log_start_offset - 1)
        if committed is None or committed.offset < self._replica.high_watermark:
            return False
        if committed.offset < log.end_offset and log.epochs.epoch_at(committed.offset) == committed.leader_epoch:
            return False
        return self._inherited_end().last_epoch <= committed.leader_epoch

    def _lacks_own_commit(self, position: FollowerPosition) -> bool:
        """Return whether the follower provably lacks the last record that this replica knows to be committed."""
        offset = self._replica.high_watermark - 1
        own_epoch = self._log.epochs.epoch_at(offset)
        has_other_record = own_epoch != UNDEFINED_EPOCH and position.epoch_at(offset) not in (None, own_epoch)
        return position.fetch_offset <= offset or has_other_record

    def _is_prefix_of(self, position: FollowerPosition) -> bool:
        """Return whether the follower provably has synced this whole log.

        Two logs with the same leader epoch at one offset are equal up to there (Raft's Log Matching property).
        """
        log = self._log
        last = CommittedRecord(log.epochs.latest, log.end_offset - 1)
        has_last_record = position.last_committed == last or position.epoch_at(last.offset) == last.leader_epoch
        is_same_history = log.end_offset == 0 or position.last_epoch == log.epochs.latest or has_last_record
        return is_same_history and position.flushed_offset >= log.end_offset

    def _was_complete(self, follower: NodeId) -> bool:
        """Return whether the metadata has counted the follower as complete, and nothing was committed since."""
        return follower in self._status.elr or (self.wait is not None and follower in self.wait.were_complete)
