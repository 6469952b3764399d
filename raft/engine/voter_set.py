"""Which nodes are voters, and which of these count. admitted.py says why the log names the disk of each."""

import logging

from quorumlog.raft.engine.learners import Learners
from quorumlog.raft.engine.parts import Parts
from quorumlog.raft.journal import FIRST_ENTRY
from quorumlog.raft.messages import Envelope

log = logging.getLogger(__name__)


class VoterSet:
    """The voters as one node's log has them. A node that is no voter is a *learner*: it receives the log, and neither votes nor
    stands nor counts. Owned by the Engine.
    """

    def __init__(self, parts: Parts, learners: Learners) -> None:
        self._config, self._journal, self._learners = parts.config, parts.journal, learners
        self._storage_id = parts.identity.storage_id
        self._only_new_cluster = parts.identity.only_new_cluster
        self._older_copies: set[int] = set()  # that were logged

    @property
    def voter_ids(self) -> tuple[int, ...]:
        """All voters, by the newest entry that names them, committed or not; before it, those that the disk was formatted for."""
        admitted = self._journal.admitted
        return admitted.voter_ids if admitted is not None and admitted.voter_ids else self._config.voters

    @property
    def addresses(self) -> tuple[tuple[int, str], ...]:
        """Of the voters whose address was changed."""
        admitted = self._journal.admitted
        return () if admitted is None else admitted.addresses

    @property
    def others(self) -> tuple[int, ...]:
        """The other voters, ascending."""
        return tuple(sorted(voter for voter in self.voter_ids if voter != self._config.node_id))

    @property
    def is_voter(self) -> bool:
        return self._config.node_id in self.voter_ids

    def counts_itself(self) -> bool:
        if not self.is_voter:
            return False
        admitted = self._journal.admitted
        if admitted is None:
            return not self._journal.is_partial
        return admitted.storage_of(self._config.node_id) == self._storage_id

    def may_stand(self) -> bool:
        """Whether this node may become the leader. A voter whose removal may not be committed yet still can: if only this one has
        the entry, no other is elected (Ongaro's thesis, 4.2.2).
        """
        if self.is_voter:
            return self.counts_itself()
        journal = self._journal
        if journal.admitted_index <= journal.committed:
            return False
        before = journal.admitted_at(journal.admitted_index - 1)
        return before is not None and before.storage_of(self._config.node_id) == self._storage_id

    def counts(self, envelope: Envelope) -> bool:
        """Whether the sender is a voter with the disk that the log admits for it. With another disk it has forgotten what it
        promised.
        """
        if envelope.source not in self.voter_ids:
            return False
        admitted = self._journal.admitted
        if admitted is None:
            return True
        return admitted.storage_of(envelope.source) == envelope.storage and not self._learners.is_set_back(envelope.source)

    def may_elect(self, envelope: Envelope) -> bool:
        """Whether the sender's vote counts. A vote from an older copy of a disk would elect a leader that lacks committed
        entries. A voter of version 0.1 names no disk, and could not read the entry with which a leader admits its electors.
        """
        if not envelope.storage or not self.counts(envelope):
            return False
        if envelope.last_index >= self._journal.held_by_all:
            return True
        if envelope.source not in self._older_copies:
            self._older_copies.add(envelope.source)
            log.warning(
                "voter %d lacks entries that it had: its disk is an older copy, and its vote does not count", envelope.source
            )
        return False

    def others_needed(self) -> int:
        """How many other voters elect this one. A new cluster needs all of them: a majority of blank disks may have replaced the
        disks of an old cluster, while its data are on a voter that is down.
        """
        return len(self.others) if self._journal.is_blank else len(self.voter_ids) // 2 + 1 - self.is_voter

    def may_vote_for(self, candidate: Envelope, last_log_index: int) -> bool:
        """Whether the candidate's log admits our disk. If it admits no disk at all, the candidate begins a new cluster, or its
        log is older than storage ids; in an old cluster a blank disk has no vote.
        """
        if candidate.expects is not None:
            return candidate.expects == self._storage_id
        return last_log_index == FIRST_ENTRY.index if self._journal.is_blank else not self._journal.is_partial

    def may_follow(self, leader: Envelope) -> bool:
        """A voter's disk that was emptied by accident, as a container's volume can be, does not join an old cluster by itself."""
        return not (self._only_new_cluster and self._journal.is_blank and self.is_voter) or leader.expects == self._storage_id

    def storage_expected_of(self, peer: int) -> str | None:
        """The storage id that counts for the peer: empty if none does, None if the log does not name the voters yet, or if the
        peer is none of them.
        """
        if peer not in self.voter_ids:
            return None
        admitted = self._journal.admitted
        if self._learners.is_set_back(peer):
            return ""
        return None if admitted is None else admitted.storage_of(peer)
