"""The replication state of one partition on one replica: the ISR and the high watermark. No I/O.

The high watermark is the smallest flushed offset in the ISR. Four rules keep committed records safe:
  1. When the leader epoch rises, a follower truncates its log to match the leader's before it fetches.
  2. That truncation is valid only in that epoch.
  3. The high watermark rises only by acknowledgments that in-sync members made in the leader's own epoch.
  4. A follower joins the ISR only after it has reached the high watermark and the start of the leader's epoch.

The high watermark also rises only while the set has `min.insync.replicas` members (KIP-966). If the set becomes smaller, those
that left it therefore keep every committed record. While the set is being changed, old and new members all count.

The same rules apply to deletions: a log start offset counts when the whole ISR has it on disk (`low_watermark`), and a
follower joins the set only with the leader's log start offset on its disk.
"""

from dataclasses import dataclass
from math import inf

from quorumlog.wire.ids import LeaderEpoch, NodeId, Offset

UNKNOWN_OFFSET = -1
CLOSE_S = 1.0  # a follower is close if it has all that the log had so recently


@dataclass(slots=True)
class _Follower:
    """A follower as its leader sees it, in the leader's epoch."""

    flushed_offset: Offset = UNKNOWN_OFFSET  # unknown until its position has matched the leader's log
    caught_up_at: float = -inf  # when it last had the whole log
    mark_offset: int = UNKNOWN_OFFSET  # the log end at `mark_at`; when it reaches this, it was caught up then
    mark_at: float = -inf
    is_fetching: bool = False  # from its position until its stream ends
    log_start_offset: Offset = UNKNOWN_OFFSET  # the log start on its disk
    is_paused: bool = False  # it wants no records now
    is_awaited: bool = False  # commits wait for it, so that it can join the ISR


class ReplicaCore:
    """Owned by its partition, which reports changes of the log and reads the results."""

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
        self.isr: tuple[NodeId, ...] = ()
        self._settled_count = 0  # of replicas, without those that a reassignment brings
        self.log_end_offset = log_end_offset
        self.flushed_offset = flushed_offset
        self.high_watermark = high_watermark
        self.configured_min_insync_replicas = min_insync_replicas
        self._count_needed()
        self._waits_for_sync = waits_for_sync
        self._lag_time_max_s = lag_time_max_s
        self._proposal_timeout_s = proposal_timeout_s
        self._epoch_start_offset = log_end_offset
        self._followers: dict[NodeId, _Follower] = {}
        self._proposed: set[int] = set()  # members of any ISR that may still be decided on
        self._proposal_count = 0
        self._proposed_at = -inf

    @property
    def knows_committed(self) -> bool:
        """False on a new leader until its initial log is committed: the previous leader may have committed more than it knows."""
        return self.high_watermark >= self._epoch_start_offset

    @property
    def effective_isr(self) -> set[int]:
        """Whose flushed offset counts: the ISR, and members that a change under way would add."""
        return {*self.isr, *self._proposed}

    def low_watermark(self, own_start: int) -> Offset:
        """The smallest log start over the ISR, as their disks have it; `own_start` is this replica's.

        UNKNOWN_OFFSET while a member's is not known, and while the set is too small to commit anything: a replica that left it
        then may still be elected (KIP-966), and would bring back what was deleted since.
        """
        if not self.is_leader or len(self.isr) < self.min_insync_replicas:
            return UNKNOWN_OFFSET
        others = (self._followers.get(node) for node in self.effective_isr if node != self.node_id)
        return min([own_start, *(UNKNOWN_OFFSET if other is None else other.log_start_offset for other in others)])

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
        assert leader_epoch > self.leader_epoch or not self.is_leader, (leader_epoch, self.leader_epoch)
        self.is_leader = True
        self.leader_epoch = leader_epoch
        self._epoch_start_offset = self.log_end_offset
        # Rule 3: what was acknowledged in another epoch proves nothing in this one.
        self._followers = {node: _Follower() for node in replicas if node != self.node_id}
        for node in isr:
            if node in self._followers:
                self._followers[node].caught_up_at = now
        self._set_isr(replicas, isr, adding)
        self._advance()

    def follow(self, *, leader_epoch: LeaderEpoch, replicas: tuple[NodeId, ...], isr: tuple[NodeId, ...]) -> None:
        self.is_leader = False
        self.leader_epoch = leader_epoch
        self._followers = {}
        self._set_isr(replicas, isr)

    def set_isr(
        self, *, replicas: tuple[NodeId, ...], isr: tuple[NodeId, ...], now: float, adding: tuple[NodeId, ...] = ()
    ) -> None:
        """A change was decided, in the same epoch."""
        for node in replicas:
            if node != self.node_id and self.is_leader and node not in self._followers:
                self._followers[node] = _Follower()
        for node in [node for node in self._followers if node not in replicas]:
            del self._followers[node]
        for node in set(isr) - set(self.isr) - {self.node_id}:
            if node in self._followers:
                self._followers[node].caught_up_at, self._followers[node].is_awaited = now, False
        self._set_isr(replicas, isr, adding)
        self._advance()

    def set_min_insync_replicas(self, count: int) -> None:
        self.configured_min_insync_replicas = count
        self._count_needed()
        self._advance()

    # --- the log

    def on_appended(self, log_end_offset: Offset, now: float) -> None:
        for follower in self._followers.values():
            if follower.flushed_offset >= self.log_end_offset:
                follower.caught_up_at = now  # it had the whole log until this append
        self.log_end_offset = log_end_offset
        if not self._waits_for_sync:
            self.on_flushed(log_end_offset)

    def on_flushed(self, offset: Offset) -> None:
        assert offset <= self.log_end_offset, (offset, self.log_end_offset)
        if offset > self.flushed_offset:
            self.flushed_offset = offset
            self._advance()

    def on_truncated(self, offset: Offset) -> None:
        """The log now ends at `offset`. The caller has decided whether that may be below the high watermark."""
        self.log_end_offset = offset
        self.flushed_offset = min(self.flushed_offset, offset)
        self.high_watermark = min(self.high_watermark, offset)

    def on_reset(self, offset: Offset) -> None:
        """The log is empty and starts at `offset`, which is committed."""
        self.log_end_offset = self.flushed_offset = self.high_watermark = offset

    def on_leader_high_watermark(self, high_watermark: Offset) -> None:
        """What the leader says is committed, as far as this log reaches."""
        if high_watermark > self.high_watermark:
            self.high_watermark = min(high_watermark, self.log_end_offset)

    # --- followers, to their leader

    def on_position(self, follower: NodeId, flushed_offset: Offset, now: float, *, log_start_offset: Offset = 0) -> None:
        """A follower whose log is a prefix of the leader's starts to fetch."""
        seen = self._followers[follower]
        # A repair may have removed records that it acknowledged earlier, so only the new position counts.
        seen.flushed_offset = UNKNOWN_OFFSET
        seen.is_fetching, seen.is_paused = True, False
        seen.log_start_offset = log_start_offset
        self._note(seen, flushed_offset, now)

    def on_lost(self, follower: NodeId) -> None:
        """The follower's stream has ended.

        Its flushed offset still counts. It may return with another disk, so it must report a position again to join the set.
        """
        seen = self._followers.get(follower)
        if seen is not None:
            seen.is_fetching = seen.is_awaited = False

    def release(self, follower: NodeId) -> bool:
        """A damaged follower will truncate its log. True if it counts nowhere; it joins after it has reported a new position.

        False while it is in the ISR, or in one that the controller may still decide on.
        """
        seen = self._followers.get(follower)
        if not self.is_leader or seen is None:
            return False
        # Also if it has to wait: by its old position it would be proposed again each time that the controller has excluded it.
        seen.is_fetching = seen.is_awaited = False
        if follower in self.effective_isr:
            return False
        seen.flushed_offset = seen.log_start_offset = UNKNOWN_OFFSET
        return True

    def on_paused(self, follower: NodeId, *, is_paused: bool) -> None:
        """The follower has paused or resumed. Commits must not wait for a paused follower."""
        seen = self._followers.get(follower)
        if seen is not None:
            seen.is_paused = is_paused

    def on_acknowledged(self, follower: NodeId, leader_epoch: LeaderEpoch, flushed_offset: Offset, now: float) -> None:
        """A follower flushed up to an offset."""
        seen = self._followers.get(follower)
        if not self.is_leader or leader_epoch != self.leader_epoch or seen is None:
            return  # rule 3
        if seen.flushed_offset == UNKNOWN_OFFSET or flushed_offset > self.log_end_offset:
            return  # rule 1: its position was not matched in this epoch, or the offset belongs to another log
        self._note(seen, max(flushed_offset, seen.flushed_offset), now)

    def on_log_start(self, follower: NodeId, leader_epoch: LeaderEpoch, offset: Offset) -> None:
        """A follower has this log start on its disk."""
        seen = self._followers.get(follower)
        if self.is_leader and leader_epoch == self.leader_epoch and seen is not None and seen.log_start_offset != UNKNOWN_OFFSET:
            seen.log_start_offset = offset

    def read_replicas(self, offset: Offset) -> tuple[NodeId, ...]:
        """The followers that can serve a consumer at this offset, sorted as in Kafka: by flushed offset, then by time."""
        found = [
            (follower.flushed_offset, follower.caught_up_at, node)
            for node, follower in self._followers.items()
            if node in self.isr and follower.is_fetching and follower.flushed_offset >= offset
        ]
        return tuple(node for *_, node in sorted(found, reverse=True))

    @property
    def majority(self) -> int:
        """Of the replicas, without those that a move is adding."""
        return self._settled_count // 2 + 1

    def replicas_with(self, offset: Offset) -> list[NodeId]:
        """The replicas that are known to have flushed everything below this offset."""
        return [node for node in self.replicas if self._flushed_offset_of(node) >= offset]

    # --- the ISR

    def isr_wanted(self, now: float, *, log_start_offset: Offset = 0) -> tuple[NodeId, ...] | None:
        """The ISR this leader would have; None if that is the present one, or an answer to a proposal is awaited.

        `log_start_offset` is the leader's, which a follower needs to join.
        """
        if not self.is_leader or (self._proposal_count and now - self._proposed_at < self._proposal_timeout_s):
            return None
        if self.is_at_rest():
            return None
        wanted = {self.node_id}
        for node, follower in self._followers.items():
            if not self._is_lagging(follower, now) and (node in self.isr or self._may_join(follower, log_start_offset)):
                wanted.add(node)
        result = tuple(sorted(wanted))
        return result if result != self.isr else None

    def is_at_rest(self) -> bool:
        """Whether no follower can leave or join, as in most of thousands of partitions, also while a node is down."""
        for node, follower in self._followers.items():
            may_change = follower.flushed_offset < self.log_end_offset if node in self.isr else follower.is_fetching
            if may_change:
                return False
        return True

    def close_followers(self, now: float) -> list[NodeId]:
        """Those that keep up outside the ISR, but stay behind the high watermark.

        Under continuous traffic, a follower that is a little slower than the set never reaches it, unless commits wait.
        """
        return [
            node
            for node, follower in self._followers.items()
            if follower.is_fetching and follower.flushed_offset < self.high_watermark and now - follower.caught_up_at <= CLOSE_S
            if node not in self.isr and not follower.is_paused and not follower.is_awaited
        ]

    def await_follower(self, node: NodeId) -> None:
        """Let commits wait for it as if it were in the set, until `stop_awaiting`."""
        self._followers[node].is_awaited = True

    def stop_awaiting(self, node: NodeId) -> None:
        """If it has not joined, it must come close again before it is awaited again. The high watermark may advance."""
        follower = self._followers.get(node)
        if follower is not None and follower.is_awaited:
            follower.is_awaited = False
            if node not in self.effective_isr:
                follower.caught_up_at = -inf
        self._advance()

    def isr_proposed(self, isr: tuple[NodeId, ...], now: float) -> None:
        """The set was proposed to the controller. Until it responds, the members of all proposed sets count."""
        self._proposed |= set(isr)
        self._proposal_count += 1
        self._proposed_at = now

    def isr_refused(self) -> None:
        """The controller refused the proposal. An earlier one without a response may still be accepted, and still counts."""
        if self._proposal_count == 1:
            self._forget_proposals()
            self._advance()
        self._proposed_at = -inf

    # --- inside

    def _set_isr(self, replicas: tuple[NodeId, ...], isr: tuple[NodeId, ...], adding: tuple[NodeId, ...] = ()) -> None:
        self.replicas = replicas
        self._settled_count = len(replicas) - len(adding)
        self._count_needed()
        self.isr = tuple(sorted(isr))
        self._forget_proposals()  # they name an older partition epoch: the controller will refuse them

    def _count_needed(self) -> None:
        """The configured number, or all replicas if there are fewer. Replicas that a move is adding do not count."""
        self.min_insync_replicas: int = min(self.configured_min_insync_replicas, max(1, self._settled_count))

    def _forget_proposals(self) -> None:
        self._proposed.clear()
        self._proposal_count = 0
        self._proposed_at = -inf

    def _note(self, follower: _Follower, flushed_offset: Offset, now: float) -> None:
        assert flushed_offset <= self.log_end_offset, (flushed_offset, self.log_end_offset)
        follower.flushed_offset = flushed_offset
        if flushed_offset >= follower.mark_offset:  # a mark that moved with each message would stay ahead of a distant follower
            is_complete = flushed_offset >= self.log_end_offset
            follower.caught_up_at = now if is_complete else max(follower.caught_up_at, follower.mark_at)
            follower.mark_offset, follower.mark_at = self.log_end_offset, now
        self._advance()

    def _is_lagging(self, follower: _Follower, now: float) -> bool:
        is_late = follower.is_paused or now - follower.caught_up_at > self._lag_time_max_s
        return follower.flushed_offset < self.log_end_offset and is_late

    def _may_join(self, follower: _Follower, log_start_offset: Offset) -> bool:
        reached = max(self.high_watermark, self._epoch_start_offset)
        is_complete = follower.flushed_offset >= reached and follower.log_start_offset >= log_start_offset
        return follower.is_fetching and not follower.is_paused and is_complete  # rule 4

    def _flushed_offset_of(self, node: NodeId) -> Offset:
        if node == self.node_id:
            return self.flushed_offset
        follower = self._followers.get(node)
        return follower.flushed_offset if follower is not None else UNKNOWN_OFFSET

    def _advance(self) -> None:
        """Raise the high watermark to what the effective ISR and the awaited followers have flushed."""
        committed = self.flushed_offset
        if not self.is_leader or committed <= self.high_watermark:
            return
        for node, follower in self._followers.items():
            if follower.flushed_offset < committed and (node in self.isr or node in self._proposed or follower.is_awaited):
                committed = follower.flushed_offset
        if committed > self.high_watermark and len(self.isr) >= self.min_insync_replicas:
            self.high_watermark = committed
