"""The leader's side of log replication: it sends entries and snapshots, and processes the replies (Raft, sections 5.3 and 7).

Replies advance the match indexes, from which the core commits. pysyncobj_core.py has an example of the commit rule.
"""

import logging

from quorumlog.raft.config import ENTRY_OVERHEAD_BYTES
from quorumlog.raft.engine.followers import Followers
from quorumlog.raft.engine.learners import Learners
from quorumlog.raft.engine.parts import EngineParts
from quorumlog.raft.engine.transmitter import Transmitter
from quorumlog.raft.engine.voter_set import VoterSet
from quorumlog.raft.journal import Entry
from quorumlog.raft.messages import AppendEntries, AppendOutcome, AppendReply, Envelope, Heartbeat, Message, SnapshotReply
from quorumlog.raft.pysyncobj_core import Core
from quorumlog.raft.snapshots import SnapshotSender

log = logging.getLogger(__name__)


class RaftLeader:
    """The part of the engine that replicates the log to the followers while this node leads. Owned by the Engine."""

    def __init__(
        self,
        parts: EngineParts,
        core: Core,
        transmitter: Transmitter,
        voter_set: VoterSet,
        followers: Followers,
        learners: Learners,
    ) -> None:
        config = parts.config
        self._config = config
        self._journal = parts.journal
        self._clock = parts.clock
        self._core = core
        self._transmitter = transmitter
        self._voter_set = voter_set
        self._followers = followers
        self._learners = learners
        self._snapshots = SnapshotSender(
            parts.snapshots,
            chunk_bytes=config.snapshot_chunk_bytes,
            chunks_in_flight=config.snapshot_chunks_in_flight,
            stall_s=config.election_timeout_min_s,
        )
        # The last log index at the election. It is None after the first `replicate` of the term has used it.
        self._last_index_at_election: int | None = None

    def begin_term(self) -> None:
        """Reset what is known about followers, learners and snapshot transfers, after this node was elected."""
        self._followers.begin_term(self._peers)
        self._learners.begin_term()
        self._snapshots.cancel_all()
        self._last_index_at_election = self._journal.last.index

    def end_term(self) -> None:
        self._snapshots.cancel_all()

    # Sending to the followers.

    def replicate(self) -> None:
        """Send each connected follower its next entries, snapshot chunks or a heartbeat.

        The followers are visited in a fixed order, and each gets a bounded number of frames.
        """
        self._note_held_by_all()
        if self._last_index_at_election is not None:
            self._rewind_to_term_start(self._last_index_at_election)
        core = self._core
        first_index = self._journal.first.index
        for peer in self._peers:
            self._probe_acknowledged(peer)
            if peer not in core.connected:
                self._snapshots.cancel(peer)
            elif core.next_index[peer] <= first_index:
                self._send_snapshot(peer)
            else:
                self._send_entries(peer)

    def _note_held_by_all(self) -> None:
        """Record in the journal up to which committed index all voters have the log.

        Nothing is recorded while a change of the voters is uncommitted, or a voter does not run on an admitted disk.
        """
        admitted = self._journal.admitted
        voter_set = self._voter_set
        core = self._core
        voter_ids = voter_set.voter_ids
        is_committed = self._journal.admitted_index <= self._core.commit_index
        if (
            admitted is not None
            and is_committed
            and len(admitted.voters) == len(voter_ids)
            and not self._learners.includes_any(voter_ids)
        ):
            self._journal.on_all_replicated(min([core.commit_index, *(core.match_index[peer] for peer in voter_set.others)]))

    def _rewind_to_term_start(self, last_index: int) -> None:
        """Set each follower's next index to the first entry of this term, which follows `last_index`.

        The core would begin at its no-op, but an entry with the voter configuration may precede that.
        """
        self._last_index_at_election = None
        for peer in self._core.next_index:
            self._core.next_index[peer] = last_index + 1

    def _probe_acknowledged(self, peer: int) -> None:
        """Make the next probe of a suspect follower test exactly the last entry that it has acknowledged.

        A probe of a later entry would prove nothing. A conflict there is answered with the first index of the conflicting term,
        which can be an acknowledged entry that the follower still has.
        """
        if self._followers.is_suspected(peer):
            self._core.next_index[peer] = self._acknowledged_by(peer) + 1

    def _send_snapshot(self, peer: int) -> None:
        """Send a follower as many snapshot chunks as its window allows, or a heartbeat if it allows none."""
        chunk = self._snapshots.next_chunk(peer, self._clock.now())
        if chunk is None:
            self._transmitter.send(peer, Heartbeat())
        while chunk is not None and self._transmitter.send(peer, chunk):
            chunk = self._snapshots.next_chunk(peer, self._clock.now())

    def _send_entries(self, peer: int) -> None:
        """Send a follower the rest of the log, or an empty frame if there is none. A probed follower gets one frame at most."""
        while self._followers.may_send(peer, self._clock.now()):
            sent_up_to = self._send_batch(peer)
            if sent_up_to is None:
                # The frame is lost, so the follower would reject the next ones. Find out later where its log ends.
                self._followers.probe_after(peer, self._clock.now())
            if sent_up_to is None or sent_up_to == self._journal.last.index:
                return

    def _send_batch(self, peer: int) -> int | None:
        """Send a follower one AppendEntries from its next index on. Return the last index sent, or None if sending failed."""
        next_index = self._core.next_index
        previous = self._journal.entry(next_index[peer] - 1)
        assert previous is not None, (peer, next_index)
        batch = self._batch_from(previous.index + 1)
        append = AppendEntries(previous.index, previous.term, self._core.commit_index, tuple(batch))
        if not self._transmitter.send(peer, append):
            return None
        sent_up_to = previous.index + len(batch)
        next_index[peer] = sent_up_to + 1
        return sent_up_to

    def _batch_from(self, index: int) -> list[Entry]:
        """Return the log entries from `index` on that fill one frame. The last one may exceed `append_batch_bytes`."""
        batch: list[Entry] = []
        room_bytes = self._config.append_batch_bytes
        while room_bytes > 0 and (entry := self._journal.entry(index + len(batch))) is not None:
            batch.append(entry)
            room_bytes -= len(entry.command) + ENTRY_OVERHEAD_BYTES
        return batch

    # The followers' replies.

    def on_reply(self, envelope: Envelope) -> None:
        """Process a follower's reply to entries or to a snapshot chunk.

        Only a voter's admitted disk counts for commits and reads. The progress of any other sender is tracked in `Learners`.
        """
        sender = envelope.source
        message = envelope.message
        core = self._core
        # An acknowledgment of another term proves nothing: what it acknowledged may have been truncated since.
        if not core.is_leader or envelope.term != core.term:
            return
        counts = self._voter_set.is_from_admitted_voter(envelope) and not self._is_set_back(envelope)
        if counts:
            self._followers.on_confirmed(sender, envelope.term, envelope.round)
            core.answered_at[sender] = self._clock.now()
        else:
            if sender not in self._voter_set.voter_ids:
                core.answered_at[sender] = self._clock.now()
            self._followers.clear_suspicion(sender)
            is_first = self._learners.on_message(sender, envelope.storage, self._journal.last.index)
            if is_first and sender in self._voter_set.voter_ids:
                log.warning("voter %d came with another disk (storage id %s): it does not count yet", sender, envelope.storage)
        match message:
            case AppendReply() if message.next_index <= self._journal.last.index + 1:
                self._on_append_reply(sender, message, counts=counts)
            case SnapshotReply():
                # Only progress makes the leader send at once: otherwise answers to heartbeats would cause heartbeats without end.
                progress = self._snapshots.on_acknowledged(sender, message.index, message.received_bytes, self._clock.now())
                self._transmitter.must_send |= progress

    def _is_set_back(self, envelope: Envelope) -> bool:
        """Check whether a reply proves that the voter's disk was rolled back: it lacks entries that the voter has acknowledged.

        One such reply may just be late, so it only makes the voter a suspect and begins a new round. If a reply to that round
        also lacks the entries, the voter stops counting, and the result is True.
        """
        voter = envelope.source
        acknowledged = self._acknowledged_by(envelope.source)
        if envelope.last_index >= acknowledged and not _rejects_acknowledged(envelope.message, acknowledged):
            return False
        if not self._followers.record_missing_entries(voter, envelope.round, self._transmitter.round + 1):
            self._transmitter.round += 1
            return False
        log.warning("voter %d lacks entries up to %d that it had acknowledged: it does not count for now", voter, acknowledged)
        self._core.match_index[voter] = 0
        self._learners.on_rolled_back(voter, envelope.storage, self._journal.last.index)
        return True

    def _acknowledged_by(self, voter: int) -> int:
        """Return the index up to which an admitted voter has acknowledged the log, to this leader or to an earlier one."""
        return max(self._core.match_index[voter], self._journal.all_replicated_index)

    def _on_append_reply(self, sender: int, reply: AppendReply, *, counts: bool) -> None:
        """Update a follower's next index and match index from its reply. Unless the reply `counts`, it cannot cause a commit."""
        matches = reply.outcome is AppendOutcome.MATCHES
        next_index = reply.next_index
        next_indexes = self._core.next_index
        sent_up_to = next_indexes[sender]
        if matches:
            self._followers.on_match(sender)
            self._snapshots.cancel(sender)
        else:
            next_index = self._followers.on_mismatch(
                sender,
                next_index,
                conflicts=reply.outcome is AppendOutcome.CONFLICTS,
                match_index=self._acknowledged_by(sender) if counts else 0,
            )
        if counts:
            self._core.on_append_reply(sender, next_index, matches=matches)
        elif matches:
            self._learners.on_match(sender, next_index - 1)
        else:
            next_indexes[sender] = next_index
        if matches:
            # The core would resend the entries in flight. The connection keeps the order, and a gap is answered with MISSING.
            next_indexes[sender] = max(sent_up_to, next_index)
        self._transmitter.must_send |= next_indexes[sender] <= self._journal.last.index

    def on_disconnected(self, peer: int) -> None:
        """Cancel the snapshot transfer to a disconnected peer, to free its memory: a learner may never return."""
        self._snapshots.cancel(peer)

    @property
    def matched(self) -> tuple[tuple[int, int], ...]:
        """The (node id, match index) of each other voter and connected learner, by id. Empty unless this node leads."""
        if not self._core.is_leader:
            return ()
        return tuple((peer, self._match_index_of(peer)) for peer in self._peers)

    @property
    def silent_s(self) -> tuple[tuple[int, float], ...]:
        """The (node id, seconds since its last response) of each peer that has acknowledged entries to this leader."""
        now = self._clock.now()
        answered_at = self._core.answered_at
        return tuple((peer, now - answered_at[peer]) for peer, index in self.matched if index and peer in answered_at)

    @property
    def learners(self) -> tuple[tuple[int, str], ...]:
        """The (node id, storage id) of each connected node that copies the log and is no voter. Empty unless this node leads."""
        if not self._core.is_leader:
            return ()
        connected = self._core.connected.difference(self._voter_set.voter_ids)
        storages = ((node, self._learners.storage_of(node)) for node in sorted(connected))
        return tuple((node, storage) for node, storage in storages if storage is not None)

    @property
    def _peers(self) -> list[int]:
        """The ids of the nodes to replicate to, ascending: the other voters, and the connected learners."""
        return sorted(self._core.connected.union(self._voter_set.others))

    def _match_index_of(self, peer: int) -> int:
        """Return the index up to which a peer's log is known to equal ours, whether it is a voter or a learner."""
        as_learner = self._learners.matched(peer)
        if as_learner is None and peer in self._voter_set.voter_ids:
            return self._core.match_index[peer]
        return as_learner or 0


def _rejects_acknowledged(message: Message, acknowledged: int) -> bool:
    """Return whether a reply says that the follower's log differs from ours at or before the index `acknowledged`."""
    return (
        isinstance(message, AppendReply) and message.outcome is not AppendOutcome.MATCHES and message.next_index <= acknowledged
    )
