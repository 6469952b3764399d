"""The replication state of one partition on one replica: the ISR and the high watermark. No I/O.

A follower *fetches* by sending its *position*, the end of its log, once. The leader then streams batches, and the follower
acknowledges what it has synced. The high watermark is the smallest flushed offset in the ISR.

Four rules keep committed records safe:
  1. When the leader epoch rises, a follower truncates its log to match the leader's before it fetches.
  2. That truncation is valid only in that epoch.
  3. The high watermark rises only by acknowledgments that in-sync members made in the leader's own epoch.
  4. A follower joins the ISR only after it has reached the high watermark and the start of the leader's epoch.

The high watermark also rises only while the ISR has at least `min.insync.replicas` members (KIP-966). A replica whose removal
takes the ISR below that size therefore keeps every committed record. While the ISR is being changed, old and new members count.

The same rules apply to deletions: a log start offset counts when the whole ISR has it on disk (`low_watermark`), and a
follower joins the ISR only with the leader's log start offset on its disk.

Example: node 1 leads with `min.insync.replicas` 2, and has flushed its whole log, up to offset 10.

    event                         ISR       flushed by 1, 2, 3   high watermark
    (start)                       1, 2, 3   10, 8, 5             5
    node 3 acknowledges 7         1, 2, 3   10, 8, 7             7
    the leader proposes 1, 2      1, 2, 3   10, 8, 7             7    node 3 counts until the controller has decided
    the controller accepts        1, 2      10, 8, 7             8
    node 2 fails and is removed   1         10, 8, 7             8    the ISR is too small; node 2 has all that is committed
"""

from dataclasses import dataclass
from math import inf

from quorumlog.wire.ids import LeaderEpoch, NodeId, Offset

UNKNOWN_OFFSET = -1
CLOSE_S = 1.0  # a follower is nearly caught up if its `caught_up_at` is at most this old


@dataclass(slots=True)
class _Follower:
    """The leader's view of one follower's progress. It is valid for one leader epoch."""

    # The follower has synced all records below it. It is unknown until the follower's position has matched the leader's log. It
    # never exceeds the leader's log end offset, and only a new position or `allow_truncation` lowers it.
    flushed_offset: Offset = UNKNOWN_OFFSET
    # The follower has synced all that the leader's log had at this time. A follower that is behind leaves the ISR when this
    # time is older than the allowed lag.
    caught_up_at: float = -inf
    # The leader's log ended at `mark_offset` at the time `mark_at`. When the follower reaches that offset, `caught_up_at` rises
    # to that time, and a new sample is taken. A follower thus stays in sync under continuous appends.
    mark_offset: int = UNKNOWN_OFFSET
    mark_at: float = -inf
    is_fetching: bool = False  # true from its accepted position until its stream ends; required to join the ISR
    log_start_offset: Offset = UNKNOWN_OFFSET  # the log start offset on its disk
    is_paused: bool = False  # it has asked for no more records for now, and counts as lagging if it is behind
    is_awaited: bool = False  # commits wait for it, so that it can join the ISR
    is_copy_due: bool = False  # it has missed a purge, and is to copy the log; true until it fetches, or its stream ends


class ReplicaCore:
    """The replication state of one replica: its offsets, the ISR, and on a leader the progress of each follower.

    It computes the high watermark and the changes of the ISR, without I/O. The partition owns it, reports changes of the log, and
    reads the results.
    """

    def __init__(
        self,
        node_id: NodeId,
        *,
        lag_time_max_s: float,
        proposal_timeout_s: float,
        min_insync_replicas: int,
        log_end_offset: Offset,
        flushed_offset: Offset,
        high_watermark: Offset,
        waits_for_sync: bool = True,
    ) -> None:
        assert high_watermark <= log_end_offset, (high_watermark, log_end_offset)
        self.node_id = node_id
        self.is_leader = False
        self.leader_epoch: LeaderEpoch = -1
        self.replicas: tuple[NodeId, ...] = ()
        self.isr: tuple[NodeId, ...] = ()  # as the controller last decided it, sorted
        self._settled_count = 0  # the number of replicas, without those that a move is adding
        self.log_end_offset = log_end_offset
        self.flushed_offset = flushed_offset  # this replica has synced all records below it; at most `log_end_offset`
        self.high_watermark = high_watermark  # records below it are committed; at most `log_end_offset`
        self.configured_min_insync_replicas = min_insync_replicas
        self._update_min_insync()
        self._waits_for_sync = waits_for_sync  # False: an append counts as flushed at once
        self._lag_time_max_s = lag_time_max_s
        self._proposal_timeout_s = proposal_timeout_s
        self.epoch_start_offset = log_end_offset  # the log end offset when this replica last became the leader
        self.are_commits_held = False  # this leader has found a more complete log, and waits for the end of its epoch
        # The first leader epoch of this process in which the log was new, in an ISR with another replica, or compared. There has
        # been no outage of all replicas since.
        self.confirmed_epoch: LeaderEpoch | None = None
        self.is_comparing = False  # this leader waits for its followers' positions (`log_comparison.py`)
        self._followers: dict[NodeId, _Follower] = {}  # all other replicas; empty unless this one leads
        self._proposed: set[int] = set()  # the members of all proposed ISRs that the controller may still accept
        self._proposal_count = 0  # the number of proposals in `_proposed`
        self._proposed_at = -inf  # the time of the last proposal; the next one waits for a response or the timeout

    @property
    def knows_committed(self) -> bool:
        """Whether this leader's high watermark is up to date, because it has reached the start of the leader's epoch.

        Until then, the previous leader may have committed more than this one knows.
        """
        return self.high_watermark >= self.epoch_start_offset and not self.may_be_incomplete

    @property
    def is_log_confirmed(self) -> bool:
        """Whether this process has more reason to rely on the log than that it has read it from the disk."""
        return self.confirmed_epoch is not None

    @property
    def may_be_incomplete(self) -> bool:
        """Whether this leader may lack committed records: it still compares the replicas' logs, or has found a longer one."""
        return self.is_comparing or self.are_commits_held

    @property
    def effective_isr(self) -> set[int]:
        """The ISR, together with the replicas that a pending proposal would add. Commits wait for all of them."""
        return {*self.isr, *self._proposed}

    @property
    def awaits_proposed_member(self) -> bool:
        """Whether commits wait for a replica outside the ISR, because the controller may still accept a proposal that adds it."""
        return not self._proposed.issubset(self.isr)

    @property
    def is_followed_by_isr(self) -> bool:
        """Whether this leader has accepted the position of each in-sync follower in its epoch."""
        return all(follower.flushed_offset != UNKNOWN_OFFSET for node, follower in self._followers.items() if node in self.isr)

    def low_watermark(self, own_start: int) -> Offset:
        """Return the smallest log start offset on the disks of the ISR. `own_start` is that of this replica.

        Return UNKNOWN_OFFSET on a follower, while a member's offset is not known, and while the ISR is too small to commit. A
        replica that left such an ISR may still be elected (KIP-966), and would bring back the records that were deleted since.
        """
        if not self.is_leader or len(self.isr) < self.min_insync_replicas:
            return UNKNOWN_OFFSET
        followers = (self._followers.get(node) for node in self.effective_isr if node != self.node_id)
        return min([own_start, *(UNKNOWN_OFFSET if follower is None else follower.log_start_offset for follower in followers)])

    # --- roles

    def lead(
        self,
        *,
        leader_epoch: LeaderEpoch,
        replicas: tuple[NodeId, ...],
        isr: tuple[NodeId, ...],
        now: float,
        adding: tuple[NodeId, ...] = (),
    ) -> None:
        """Become the leader of a new epoch, and forget the followers' progress. `adding` are the replicas that a move adds."""
        assert leader_epoch > self.leader_epoch or not self.is_leader, (leader_epoch, self.leader_epoch)
        self.is_leader = True
        self.leader_epoch = leader_epoch
        self.epoch_start_offset = self.log_end_offset
        self.are_commits_held = False
        # Rule 3: what was acknowledged in another epoch proves nothing in this one.
        self._followers = {node: _Follower() for node in replicas if node != self.node_id}
        for node in isr:
            if node in self._followers:
                self._followers[node].caught_up_at = now
        self._set_isr(replicas, isr, adding)
        self._advance()

    def follow(self, *, leader_epoch: LeaderEpoch, replicas: tuple[NodeId, ...], isr: tuple[NodeId, ...]) -> None:
        """Stop leading, and adopt the leader epoch, replicas and ISR that the controller has decided."""
        self.is_leader = False
        self.leader_epoch = leader_epoch
        self.are_commits_held = False
        self._followers = {}
        self._set_isr(replicas, isr)

    def set_isr(
        self, *, replicas: tuple[NodeId, ...], isr: tuple[NodeId, ...], now: float, adding: tuple[NodeId, ...] = ()
    ) -> None:
        """Apply the controller's change of the replicas or the ISR within the same leader epoch.

        The high watermark may advance.
        """
        for node in replicas:
            if node != self.node_id and self.is_leader and node not in self._followers:
                self._followers[node] = _Follower()
        for node in [node for node in self._followers if node not in replicas]:
            del self._followers[node]
        for node in set(isr) - set(self.isr) - {self.node_id}:
            if node in self._followers:
                self._followers[node].caught_up_at = now
                self._followers[node].is_awaited = False
        self._set_isr(replicas, isr, adding)
        self._advance()

    def set_comparing(self, is_comparing: bool) -> None:
        """Record whether this replica must not rely on the end of its log in the next leader epoch, until `end_comparison`."""
        self.is_comparing = is_comparing

    def end_comparison(self) -> None:
        """Let this leader rely on its log. The high watermark may advance."""
        self.is_comparing = False
        self._confirm_log()
        self._advance()

    def hold_commits(self) -> tuple[NodeId, ...]:
        """Stop raising the high watermark, because a follower has records that this leader lacks.

        Return the replicas that are known to lack them: this one, and the followers whose logs have matched its log.
        """
        self.are_commits_held = True
        matched = (node for node, follower in self._followers.items() if follower.flushed_offset != UNKNOWN_OFFSET)
        return tuple(sorted((self.node_id, *matched)))

    def resume_commits(self) -> None:
        """End `hold_commits`. The high watermark may advance."""
        self.are_commits_held = False
        self._advance()

    def set_min_insync_replicas(self, count: int) -> None:
        self.configured_min_insync_replicas = count
        self._update_min_insync()
        self._advance()

    # --- the log

    def on_appended(self, log_end_offset: Offset, now: float) -> None:
        """Record the log's new end offset after an append.

        Without `waits_for_sync`, the records count as flushed at once, so the high watermark may advance.
        """
        if self.is_leader:
            for follower in self._followers.values():
                if follower.flushed_offset >= self.log_end_offset:
                    follower.caught_up_at = now  # it had the whole log until this append
        self.log_end_offset = log_end_offset
        if not self._waits_for_sync:
            self.on_flushed(log_end_offset)

    def on_flushed(self, offset: Offset) -> None:
        """Record that this replica has synced its log up to `offset`. The high watermark may advance."""
        assert offset <= self.log_end_offset, (offset, self.log_end_offset)
        if offset > self.flushed_offset:
            self.flushed_offset = offset
            if self.is_leader:
                self._advance()

    def on_truncated(self, offset: Offset) -> None:
        """Lower the log end offset, flushed offset and high watermark after a truncation to `offset`.

        The caller has decided whether a truncation below the high watermark is allowed.
        """
        self.log_end_offset = offset
        self.flushed_offset = min(self.flushed_offset, offset)
        self.high_watermark = min(self.high_watermark, offset)

    def on_reset(self, offset: Offset) -> None:
        """Set the log end offset, flushed offset and high watermark to `offset`, at which the emptied log now starts."""
        self.log_end_offset = self.flushed_offset = self.high_watermark = offset

    def on_leader_high_watermark(self, high_watermark: Offset) -> None:
        """Raise a follower's high watermark to the leader's, but not beyond the end of its own log."""
        if high_watermark > self.high_watermark:
            self.high_watermark = min(high_watermark, self.log_end_offset)

    # --- the leader's view of its followers

    def on_position(self, follower: NodeId, flushed_offset: Offset, now: float, *, log_start_offset: Offset = 0) -> None:
        """Record that a follower starts to fetch. The caller has checked that its log is a prefix of the leader's."""
        progress = self._followers[follower]
        # A repair may have removed records that it acknowledged earlier, so only the new position counts.
        progress.flushed_offset = UNKNOWN_OFFSET
        progress.is_fetching = True
        progress.is_paused = progress.is_copy_due = False
        progress.log_start_offset = log_start_offset
        self._note(progress, flushed_offset, now)

    def on_copy_due(self, follower: NodeId) -> None:
        """Record that a follower must copy the whole log, so that purges wait for it before it begins to fetch."""
        self._followers[follower].is_copy_due = True

    def on_lost(self, follower: NodeId) -> None:
        """Record that a follower's replication stream has ended.

        Its flushed offset still counts. It may return with another disk, so it must report a position again to join the ISR.
        """
        progress = self._followers.get(follower)
        if progress is not None:
            progress.is_fetching = progress.is_awaited = progress.is_copy_due = False

    def allow_truncation(self, follower: NodeId) -> bool:
        """Return whether a damaged follower may truncate its log now, and if so forget its offsets.

        It may not while it is in the ISR, or in a proposal that the controller may still accept, or if this replica does not
        lead. Whatever the result, it can join the ISR again only after it has reported a new position.
        """
        progress = self._followers.get(follower)
        if not self.is_leader or progress is None:
            return False
        # Do this even if it must wait. Otherwise its old position would get it proposed again whenever the controller removes it.
        progress.is_fetching = progress.is_awaited = False
        if follower in self.effective_isr:
            return False
        progress.flushed_offset = progress.log_start_offset = UNKNOWN_OFFSET
        return True

    def on_paused(self, follower: NodeId, *, is_paused: bool) -> None:
        """Record that a follower has paused or resumed fetching.

        While it is paused it joins only an ISR that is too small. If it is also behind, `isr_wanted` leaves it out without
        waiting for the lag time.
        """
        progress = self._followers.get(follower)
        if progress is not None:
            progress.is_paused = is_paused

    def on_acknowledged(self, follower: NodeId, leader_epoch: LeaderEpoch, flushed_offset: Offset, now: float) -> None:
        """Record that a follower has synced up to `flushed_offset`, and advance the high watermark if possible.

        It is ignored unless this replica leads in `leader_epoch`, has accepted the follower's position, and has that offset.
        """
        progress = self._followers.get(follower)
        if not self.is_leader or leader_epoch != self.leader_epoch or progress is None:
            return  # rule 3
        if progress.flushed_offset == UNKNOWN_OFFSET or flushed_offset > self.log_end_offset:
            return  # rule 1: its position was not matched in this epoch, or the offset belongs to another log
        self._note(progress, max(flushed_offset, progress.flushed_offset), now)

    def on_log_start(self, follower: NodeId, leader_epoch: LeaderEpoch, offset: Offset) -> None:
        """Record the log start offset that a follower has made durable.

        It is ignored unless this replica leads in `leader_epoch`, and has accepted the follower's position.
        """
        progress = self._followers.get(follower)
        if (
            self.is_leader
            and leader_epoch == self.leader_epoch
            and progress is not None
            and progress.log_start_offset != UNKNOWN_OFFSET
        ):
            progress.log_start_offset = offset

    def read_replicas(self, offset: Offset) -> tuple[NodeId, ...]:
        """Return the in-sync followers that can serve a consumer at `offset` (KIP-392), the most advanced first.

        As in Kafka, they are sorted by flushed offset, and then by the time at which they last caught up.
        """
        candidates = [
            (follower.flushed_offset, follower.caught_up_at, node)
            for node, follower in self._followers.items()
            if node in self.isr and follower.is_fetching and follower.flushed_offset >= offset
        ]
        return tuple(node for *_, node in sorted(candidates, reverse=True))

    @property
    def majority(self) -> int:
        """The number of replicas that form a majority, not counting those that a move is adding."""
        return self._settled_count // 2 + 1

    def is_fetched_below(self, offset: Offset) -> bool:
        """Return whether this replica leads, and a connected follower has yet to sync records below `offset`."""
        followers = self._followers.values()
        return any(follower.is_copy_due or (follower.is_fetching and follower.flushed_offset < offset) for follower in followers)

    def replicas_with(self, offset: Offset) -> list[NodeId]:
        """Return the replicas that are known to have flushed everything below `offset`."""
        return [node for node in self.replicas if self._flushed_offset_of(node) >= offset]

    # --- the ISR

    def isr_wanted(self, now: float, *, log_start_offset: Offset = 0) -> tuple[NodeId, ...] | None:
        """Return the ISR that this leader should propose; None if it equals the current one, or a proposal is pending.

        `log_start_offset` is the leader's. A follower must have reached it to join. The current ISR is proposed only to withdraw
        an unanswered proposal: the controller then raises the partition epoch, and commits no longer wait for its new members.
        """
        if not self.is_leader or (self._proposal_count and now - self._proposed_at < self._proposal_timeout_s):
            return None
        if self.is_quiescent():
            return None
        wanted = {self.node_id}
        for node, follower in self._followers.items():
            if not self._is_lagging(follower, now) and (node in self.isr or self._may_join(follower, log_start_offset)):
                wanted.add(node)
        result = tuple(sorted(wanted))
        return result if result != self.isr or self.awaits_proposed_member else None

    def is_quiescent(self) -> bool:
        """Return whether the ISR needs no checks: its followers have flushed the whole log, and no other follower is fetching.

        That is true for most of a node's partitions, even while another node is down.
        """
        for node, follower in self._followers.items():
            may_change = follower.flushed_offset < self.log_end_offset if node in self.isr else follower.is_fetching
            if may_change:
                return False
        return not self.awaits_proposed_member

    def nearly_caught_up_followers(self, now: float) -> list[NodeId]:
        """Return the followers outside the ISR that keep up with the leader, but are still below the high watermark.

        Under continuous traffic, a follower that is a little slower than the ISR never reaches the high watermark, unless commits
        wait.
        """
        return [
            node
            for node, follower in self._followers.items()
            if follower.is_fetching and follower.flushed_offset < self.high_watermark and now - follower.caught_up_at <= CLOSE_S
            if node not in self.isr and not follower.is_paused and not follower.is_awaited
        ]

    def await_follower(self, node: NodeId) -> None:
        """Make commits wait for a follower as if it were in the ISR, so that it can catch up. `stop_awaiting` ends this."""
        self._followers[node].is_awaited = True

    def stop_awaiting(self, node: NodeId) -> None:
        """Stop holding back commits for a follower outside the ISR. The high watermark may advance.

        If the follower has not joined, it must catch up again before it is awaited again.
        """
        follower = self._followers.get(node)
        if follower is not None and follower.is_awaited:
            follower.is_awaited = False
            if node not in self.effective_isr:
                follower.caught_up_at = -inf
        self._advance()

    def isr_proposed(self, isr: tuple[NodeId, ...], now: float) -> None:
        """Record that this ISR was proposed to the controller. Until it responds, commits also wait for the proposed members."""
        self._proposed |= set(isr)
        self._proposal_count += 1
        self._proposed_at = now

    def isr_refused(self) -> None:
        """Record that the controller has refused the last proposed ISR, so that another can be proposed at once.

        An earlier proposal without a response may still be accepted. If there is one, all proposed members still count.
        """
        if self._proposal_count == 1:
            self._forget_proposals()
            self._advance()
        self._proposed_at = -inf

    # --- inside

    def _set_isr(self, replicas: tuple[NodeId, ...], isr: tuple[NodeId, ...], adding: tuple[NodeId, ...] = ()) -> None:
        self.replicas = replicas
        self._settled_count = len(replicas) - len(adding)
        self._update_min_insync()
        self.isr = tuple(sorted(isr))
        # A restarted broker stays in an ISR only as its last member, and only in a later leader epoch.
        if self.node_id in isr and (len(isr) > 1 or self.leader_epoch == 0):
            self._confirm_log()
        self._forget_proposals()  # they name an older partition epoch: the controller will refuse them

    def _confirm_log(self) -> None:
        if self.confirmed_epoch is None:
            self.confirmed_epoch = self.leader_epoch

    def _update_min_insync(self) -> None:
        """Set `min_insync_replicas` to the configured number, or to the number of replicas if that is smaller.

        Replicas that a move is adding do not count.
        """
        self.min_insync_replicas: int = min(self.configured_min_insync_replicas, max(1, self._settled_count))

    def _forget_proposals(self) -> None:
        self._proposed.clear()
        self._proposal_count = 0
        self._proposed_at = -inf

    def _note(self, follower: _Follower, flushed_offset: Offset, now: float) -> None:
        """Store a follower's flushed offset, update the time at which it last caught up, and advance the high watermark."""
        assert flushed_offset <= self.log_end_offset, (flushed_offset, self.log_end_offset)
        follower.flushed_offset = flushed_offset
        if flushed_offset >= follower.mark_offset:  # keep the sample until it is reached, or a slow follower never would
            is_complete = flushed_offset >= self.log_end_offset
            follower.caught_up_at = now if is_complete else max(follower.caught_up_at, follower.mark_at)
            follower.mark_offset, follower.mark_at = self.log_end_offset, now
        self._advance()

    def _is_lagging(self, follower: _Follower, now: float) -> bool:
        is_late = follower.is_paused or now - follower.caught_up_at > self._lag_time_max_s
        return follower.flushed_offset < self.log_end_offset and is_late

    def _may_join(self, follower: _Follower, log_start_offset: Offset) -> bool:
        required_offset = max(self.high_watermark, self.epoch_start_offset)
        is_complete = follower.flushed_offset >= required_offset and follower.log_start_offset >= log_start_offset
        # If all disks are full, the deletion that makes room needs an ISR of the minimum size.
        is_needed = len(self.isr) < self.min_insync_replicas
        return follower.is_fetching and (is_needed or not follower.is_paused) and is_complete  # rule 4

    def _flushed_offset_of(self, node: NodeId) -> Offset:
        if node == self.node_id:
            return self.flushed_offset
        follower = self._followers.get(node)
        return follower.flushed_offset if follower is not None else UNKNOWN_OFFSET

    def _advance(self) -> None:
        """Raise a leader's high watermark to the lowest flushed offset of the replicas that commits wait for.

        These are the ISR, its proposed members, and followers passed to `await_follower`. Nothing changes while the ISR is
        smaller than `min_insync_replicas`.
        """
        committed = self.flushed_offset
        if not self.is_leader or committed <= self.high_watermark:
            return
        for node, follower in self._followers.items():
            if follower.flushed_offset < committed and (node in self.isr or node in self._proposed or follower.is_awaited):
                committed = follower.flushed_offset
        is_held = self.are_commits_held or self.is_comparing
        if committed > self.high_watermark and len(self.isr) >= self.min_insync_replicas and not is_held:
            self.high_watermark = committed
