"""Elections between voters: pre-votes, votes, and the cases in which a voter does not wait for its election timer.

A candidate first requests pre-votes. Only a majority of them lets it enter a new term and request votes.
"""

from quorumlog.raft.engine.elections import Elections
from quorumlog.raft.engine.parts import Parts
from quorumlog.raft.engine.transmitter import Transmitter
from quorumlog.raft.engine.voter_set import VoterSet
from quorumlog.raft.messages import Envelope, HigherTerm, PreVote, PreVoteReply, RequestVote
from quorumlog.raft.pysyncobj_core import Core


class Voting:
    """One voter's part in elections, as a candidate and as a voter. Owned by the Engine."""

    def __init__(self, parts: Parts, core: Core, transmitter: Transmitter, elections: Elections, voter_set: VoterSet) -> None:
        self._config, self._journal, self._clock = parts.config, parts.journal, parts.clock
        self._core, self._transmitter = core, transmitter
        self._elections, self._voter_set = elections, voter_set

    # As a candidate.

    def may_stand(self) -> bool:
        """The election timer has fired: request pre-votes. True when a majority has granted them."""
        if not self._voter_set.may_stand():
            self._core.forget_leader()  # it is silent. Perhaps the voters have changed, and this node must search for them.
            return False
        if self._core.takes_over:
            return True
        if not self._voter_set.others:
            # With an empty disk it may be a voter of an old cluster, although it was formatted to begin a new one alone.
            return not self._elections.has_leader(self._clock.now())
        term = self._core.term + 1
        if self._elections.enough_granted(term, self._voter_set.others_needed()):
            return True
        if self._elections.should_send_pre_votes(term, self._clock.now()):
            self._core.forget_leader()
            for peer in self._voter_set.others:
                self._transmitter.send(peer, PreVote(self._journal.last.index, self._journal.last.term))
        return False

    def on_pre_vote_reply(self, envelope: Envelope, message: PreVoteReply) -> None:
        is_ours = message.granted and message.proposed_term == self._core.term + 1
        if is_ours and self._voter_set.may_elect(envelope):
            self._elections.on_granted(envelope.source, message.proposed_term)

    def on_vote(self, envelope: Envelope) -> None:
        voter, term = envelope.source, self._core.term
        if envelope.term != term or not self._elections.is_first_vote(voter, term) or not self._voter_set.may_elect(envelope):
            return
        voted = self._elections.on_vote(voter, envelope.storage, term)
        if not self._journal.is_blank:
            self._core.on_vote(voter)
        elif len(voted) >= self._voter_set.others_needed():
            # The core elects with a majority: it gets no vote before all are there.
            for one in sorted(voted):
                self._core.on_vote(one)

    def on_peer_connected(self, peer: int) -> None:
        self._elections.on_connected(peer)
        others, needed = self._voter_set.others, self._voter_set.others_needed()
        if not self._core.is_leader and self._elections.may_begin(others, needed):
            self._stand_early()

    def on_process_gone(self, peer: int) -> None:
        self._elections.on_process_gone(peer)
        if self._elections.last_leader() == peer and not self._core.is_leader:
            self._stand_early()

    def _stand_early(self) -> None:
        delay_s = self._elections.early_delay_s(self._config.node_id, self._voter_set.voter_ids)
        self._core.stand_by(self._clock.now() + delay_s)
        self._core.forget_leader()

    def on_timeout_now(self, envelope: Envelope) -> None:
        """The leader hands over."""
        is_from_leader = envelope.term == self._core.term and envelope.source == self._core.leader
        if is_from_leader and not self._core.is_leader:
            self._core.on_timeout_now()

    # As a voter.

    def on_pre_vote(self, envelope: Envelope, message: PreVote) -> None:
        core, last, term = self._core, self._journal.last, envelope.term
        up_to_date = (message.last_log_term, message.last_log_index) >= (last.term, last.index)
        granted = term >= core.term and up_to_date and not core.is_leader and not self._elections.has_leader(self._clock.now())
        granted = granted and self._voter_set.may_vote_for(envelope, message.last_log_index)
        self._transmitter.send(envelope.source, PreVoteReply(term + 1, granted))

    def on_request_vote(self, envelope: Envelope, message: RequestVote) -> None:
        if envelope.term < self._core.term:
            self._transmitter.send(envelope.source, HigherTerm())
        elif self._voter_set.may_vote_for(envelope, message.last_log_index):
            self._core.on_vote_request(envelope.source, envelope.term, message)
