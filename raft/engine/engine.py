"""Assembles the parts of one node's Raft: what runs at each tick, and which part handles each message.

The core runs the election timer, counts votes and acknowledgments, and applies the commit rule. It receives a message only after
the parts here have checked it.
"""

from typing import assert_never

from quorumlog.raft.engine.applying import Applier
from quorumlog.raft.engine.changes import VoterChanges
from quorumlog.raft.engine.elections import Elections
from quorumlog.raft.engine.follower import RaftFollower
from quorumlog.raft.engine.followers import Followers
from quorumlog.raft.engine.leader import RaftLeader
from quorumlog.raft.engine.leadership import Leadership
from quorumlog.raft.engine.learners import AdmissionStatus, Learners
from quorumlog.raft.engine.membership import Membership
from quorumlog.raft.engine.parts import EngineParts
from quorumlog.raft.engine.proposals import Proposals, Reads
from quorumlog.raft.engine.transfer import LeadershipTransfer
from quorumlog.raft.engine.transmitter import Transmitter
from quorumlog.raft.engine.voter_set import VoterSet
from quorumlog.raft.engine.voting import Voting
from quorumlog.raft.errors import Fatal
from quorumlog.raft.messages import (
    AppendEntries,
    AppendOutcome,
    AppendReply,
    Envelope,
    Heartbeat,
    HigherTerm,
    Message,
    PreVote,
    PreVoteReply,
    RequestVote,
    SnapshotChunk,
    SnapshotReply,
    TimeoutNow,
    Vote,
)
from quorumlog.raft.ports import ChangeDone, ChangeOutcome, ProposeDone, ProposeOutcome, QuorumStatus, ReadDone, VoterChange
from quorumlog.raft.pysyncobj_core import AT_ONCE, Core

IDLE_BEATS = 8  # heartbeat intervals between two ticks of an idle follower, at most


class Engine:
    """The Raft implementation of one node, which routes ticks, calls and messages to its parts.

    Owned by its Quorum. Not thread safe; every call runs inside `pysyncobj_guard.use_clock_and_rng`.
    """

    def __init__(self, parts: EngineParts) -> None:
        config = parts.config
        self._journal = parts.journal
        self._snapshots = parts.snapshots
        self._clock = parts.clock
        self._heartbeat_s = config.heartbeat_s
        self._standing = AdmissionStatus(parts.identity, config.peers, now=parts.clock.now(), is_blank=parts.journal.is_blank)
        learners = Learners()
        self._followers = followers = Followers(config.heartbeat_s)
        self._elections = elections = Elections(
            sticky_s=config.election_timeout_min_s,
            retry_s=config.heartbeat_s,
            step_s=config.early_election_step_s,
        )
        self.core = core = Core(config, parts.journal, parts.clock, owner=self)
        self._voter_set = voter_set = VoterSet(parts, learners)
        self._transmitter = transmitter = Transmitter(parts, core, voter_set)
        self._leadership = leadership = Leadership(core, parts.listener)
        self._proposals = Proposals(parts, core, transmitter)
        self._reads = Reads(parts, core, transmitter, voter_set, followers, leadership)
        self._transfer = LeadershipTransfer(parts, core, voter_set)
        self._applying = Applier(parts, core, leadership, self._proposals)
        self._voting = Voting(parts, core, transmitter, elections, voter_set)
        self._membership = Membership(parts, core, transmitter, elections, voter_set, learners)
        self._changes = VoterChanges(parts, core, transmitter, voter_set, followers, learners, self._membership, self._transfer)
        self._leader = RaftLeader(parts, core, transmitter, voter_set, followers, learners)
        self._follower = RaftFollower(parts, core, transmitter, voter_set, self._applying)
        self._voters = config.voters  # with `_addresses`: what the core and the listener were last given
        self._addresses: tuple[tuple[int, str], ...] = ()
        core.set_voters(voter_set.voter_ids)  # the core counts this node as a voter at first, which it may not be
        self._sync_voter_set()
        if not voter_set.others and (config.stays_alone or not parts.journal.is_blank):
            # A sole voter need not wait. With an empty disk it does: it may belong to an existing cluster with a leader.
            core.schedule_election(AT_ONCE)
        self._applying.start()
        self._journal.barrier()

    def status(self) -> QuorumStatus:
        core = self.core
        journal = self._journal
        return QuorumStatus(
            term=core.term,
            role=core.role,
            active=self._leadership.active_term is not None,
            leader=core.leader,
            commit_index=core.commit_index,
            applied_index=core.applied_index,
            first_log_index=journal.first.index,
            last_log_index=journal.last.index,
            snapshot_index=self._snapshots.durable_index,
            matched=self._leader.matched,
            silent_s=self._leader.silent_s,
            voters=tuple(sorted(self._voter_set.voter_ids)),
            learners=self._leader.learners,
            admitted=journal.admitted,
            unadmitted_reason=self._standing.unadmitted_reason(journal.admitted, core.leader)
            if self._voter_set.is_voter
            else None,
            uncounted_vote_reason=self._voter_set.uncounted_vote_reason(),
        )

    def close(self) -> None:
        """Sync the journal, and answer all pending calls as after a loss of leadership. The other voters are not notified."""
        if self._journal.has_unsaved_commits:
            self._journal.save_committed()
        self._journal.barrier()
        self.on_deposed()

    # Time and connections.

    def tick(self) -> None:
        """Do the work that is due: elections, commits, applying entries, replication, snapshots, voter changes and reads."""
        core = self.core
        transmitter = self._transmitter
        for _ in range(2):  # the second pass sends what the callbacks of the first one have proposed or requested
            self._sync_voter_set()
            self._journal.barrier()
            if transmitter.must_send and core.is_leader:
                core.replicate_soon()
            transmitter.must_send = False
            core.tick()
            if not transmitter.must_send:
                break
        self._transfer.advance()
        if self._leadership.active_term == core.term and not self._transfer.is_under_way:
            self._membership.admit_learners()
            self._changes.advance()
        if self._voter_set.is_voter:
            self._standing.warn_if_unadmitted(self._journal.admitted, core.leader, self._clock.now())
        if core.leader is not None:
            self._voter_set.on_leader_known()
        self._reads.serve()
        self.announce_leader()

    def idle_timeout_s(self) -> float:
        """Return for how many seconds no tick is needed, unless something arrives. Slow timeouts may be IDLE_BEATS late."""
        core = self.core
        has_work = core.applied_index < self._journal.last.index or self._transmitter.must_send or self._transfer.is_under_way
        if has_work or self._applying.is_dumping or core.leader is None:
            return 0.0
        return max(0.0, min(IDLE_BEATS * self._heartbeat_s, core.timer - self._clock.now()))

    def _sync_voter_set(self) -> None:
        """Pass the log's current voters and addresses to the core and the listener, if they have changed.

        The newest entry that names the voters applies, committed or not. A truncation can also bring an earlier one back.
        """
        voters = self._voter_set.voter_ids
        addresses = self._voter_set.addresses
        if (voters, addresses) == (self._voters, self._addresses):
            return
        if voters != self._voters:
            self.core.set_voters(voters)
        self._voters = voters
        self._addresses = addresses
        self._leadership.announce_voters(voters, dict(addresses))

    def announce_leader(self) -> None:
        """Notify the listener if the leader or the term has changed."""
        self._leadership.announce_leader()

    def peer_connected(self, peer: int) -> None:
        self._followers.probe(peer)
        self.core.track_peer(peer)
        self.core.connected.add(peer)
        self._transmitter.must_send = True  # a follower that comes back needs a message before its election timer fires
        self._voting.on_peer_connected(peer)

    def peer_disconnected(self, peer: int, *, process_gone: bool) -> None:
        self.core.connected.discard(peer)
        self._leader.on_disconnected(peer)
        if process_gone:
            self._voting.on_process_gone(peer)

    # Calls.

    def propose(self, command: bytes, done: ProposeDone, term: int | None) -> None:
        if self._transfer.is_under_way:
            done(ProposeOutcome.NOT_LEADER, 0)
        else:
            self._proposals.propose(command, done, term)

    def read_barrier(self, done: ReadDone, *, is_urgent: bool) -> None:
        self._reads.read_barrier(done, is_urgent=is_urgent)

    def change_voters(self, change: VoterChange, done: ChangeDone, timeout_s: float) -> None:
        is_active = self._leadership.active_term == self.core.term and self.core.is_leader
        if not is_active or self._transfer.is_under_way:
            done(ChangeOutcome.NOT_LEADER, "this node does not lead the quorum")
        else:
            self._changes.request(change, done, timeout_s)

    def transfer_leadership(self, successor: int | None) -> None:
        self._transfer.begin(successor)

    def snapshot_soon(self) -> None:
        self._applying.snapshot_soon()

    # Messages.

    def receive(self, envelope: Envelope) -> None:
        """Pass a peer's message to the part that handles it.

        A message of a newer term makes this node a follower in that term (Raft, section 5.1). The exceptions are a pre-vote, a
        TimeoutNow, and a message of a candidate or leader that the voter set rejects.
        """
        self._sync_voter_set()  # an earlier message may have changed the voters
        self._standing.on_message(envelope.source, envelope.expects)
        core = self.core
        term = envelope.term
        message = envelope.message
        match message:
            case AppendEntries() | Heartbeat() | SnapshotChunk():
                self._on_leader_message(envelope)
            case AppendReply() | SnapshotReply():
                if not core.adopt_term(term):
                    self._leader.on_reply(envelope)
            case PreVote():
                self._voting.on_pre_vote(envelope, message)
            case PreVoteReply():
                if not core.adopt_term(term):
                    self._voting.on_pre_vote_reply(envelope, message)
            case RequestVote():
                self._voting.on_request_vote(envelope, message)
            case Vote():
                if not core.adopt_term(term):
                    self._voting.on_vote(envelope)
            case HigherTerm():
                core.adopt_term(term)
            case TimeoutNow():
                self._voting.on_timeout_now(envelope)
            case _:
                assert_never(message)

    def receive_if_routine(self, envelope: Envelope) -> bool:
        """Handle a heartbeat, or the reply to one, that changes no log and no term. Return False, and do nothing, for all else.

        Such a message needs neither the disk nor a tick.
        """
        core = self.core
        last = self._journal.last
        is_caught_up = envelope.term == core.term and envelope.last_index == last.index == core.applied_index
        if not is_caught_up or not self._journal.is_durable or not self.idle_timeout_s():
            return False
        if core.is_leader:
            is_routine = envelope.message == AppendReply(last.index + 1, AppendOutcome.MATCHES)
        else:
            is_routine = envelope.source == core.leader and envelope.message == AppendEntries(
                last.index, last.term, last.index, ()
            )
        if is_routine:
            self.receive(envelope)
            self._reads.serve()
        return is_routine

    def _on_leader_message(self, envelope: Envelope) -> None:
        """Check the term of a leader's entries, heartbeat or snapshot chunk, and pass the message to the RaftFollower.

        A leader of an old term gets HigherTerm. A second leader in our own term is Fatal.
        """
        leader = envelope.source
        term = self.core.term
        if envelope.term < term:
            self._transmitter.send(leader, HigherTerm())
            return
        if envelope.term == term and self.core.is_leader:
            raise Fatal(f"two leaders in term {term}: this node and {leader}")
        self._elections.on_leader_message(leader, self._clock.now())
        if self._voter_set.may_follow(envelope):
            self._follower.on_leader_message(envelope)

    # The callbacks of the core (CoreOwner).

    def send(self, peer: int, message: Message) -> bool:
        return self._transmitter.send(peer, message)

    def may_campaign(self) -> bool:
        return self._voting.may_campaign()

    def on_elected(self) -> None:
        self._leader.begin_term()
        self._membership.begin_term()

    def on_deposed(self) -> None:
        self._transfer.end()
        self._leader.end_term()
        self._changes.end()
        self._proposals.end()
        self._reads.end()
        self._leadership.end()

    def replicate(self) -> None:
        self._leader.replicate()

    def apply_committed(self) -> bool:
        return self._applying.apply_committed()

    def compact_log(self) -> None:
        self._applying.compact_log()
