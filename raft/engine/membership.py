"""How a leader changes which disks count: the first ones of a cluster, and one that replaces another."""

import logging

from quorumlog.raft.admitted import Admitted
from quorumlog.raft.engine.elections import Elections
from quorumlog.raft.engine.learners import Learners
from quorumlog.raft.engine.parts import Parts
from quorumlog.raft.engine.transmitter import Transmitter
from quorumlog.raft.engine.voter_set import VoterSet
from quorumlog.raft.journal import FIRST_ENTRY, admitted_entry
from quorumlog.raft.pysyncobj_core import AT_ONCE, Core

log = logging.getLogger(__name__)


class Membership:
    """A leader's changes to the admitted voters. Owned by the Engine."""

    def __init__(
        self,
        parts: Parts,
        core: Core,
        transmitter: Transmitter,
        elections: Elections,
        voter_set: VoterSet,
        learners: Learners,
    ) -> None:
        self._config, self._journal, self._clock = parts.config, parts.journal, parts.clock
        self._storage_id = parts.identity.storage_id
        self._core, self._transmitter, self._elections = core, transmitter, elections
        self._voter_set, self._learners = voter_set, learners

    def begin_term(self) -> None:
        """The first leader of a cluster admits the voters that elected it, or those that the voters were formatted with. The log
        has to name them, since a replaced disk knows nothing else.
        """
        if self._journal.admitted_index != FIRST_ENTRY.index and self._journal.admitted is not None:
            return
        term = self._core.term
        elected_by = Admitted.of({self._config.node_id: self._storage_id, **self._elections.voted(term)})
        admitted, voter_ids = self._journal.admitted or elected_by, self._voter_set.voter_ids
        if len(voter_ids) > 1:  # quorum.py says what it means that one voter alone has none
            admitted = admitted.with_voter_ids(voter_ids)
        self._append(admitted)

    def admit_learners(self) -> None:
        """Let a replaced disk in: one change at a time. Called when an entry of our own term is committed."""
        admitted = self._journal.admitted
        voter_ids = self._voter_set.voter_ids
        if admitted is None or self._journal.admitted_index > self._core.commit_index or not self._learners.are_among(voter_ids):
            return
        change = self._learners.next_change(admitted, voter_ids, self.silent_voters())
        if change is not None:
            self.change(change)

    def silent_voters(self) -> set[int]:
        """The other voters that have not answered for as long as an election takes."""
        return {peer for peer in self._voter_set.others if self.is_silent(peer)}

    def is_silent(self, peer: int) -> bool:
        return self._core.answered_at.get(peer, AT_ONCE) <= self._clock.now() - self._config.election_timeout_max_s

    def change(self, after: Admitted) -> None:
        """Append the entry after which these voters count. The change before must be committed."""
        before = self._journal.admitted
        assert before is not None
        after = after if after.voter_ids else after.with_voter_ids(self._voter_set.voter_ids)
        self._append(after)
        self._learners.on_changed(before, after, self._journal.last.index)
        self._transmitter.round += 1  # distinguishes answers to earlier frames from answers to later ones
        self._transmitter.must_send = True
        for peer in {*self._voter_set.others, *dict(before.voters)} - {self._config.node_id}:
            if before.storage_of(peer) != after.storage_of(peer):
                # The entries that the disk before acknowledged are gone with it.
                self._core.match_index[peer] = 0
                log.warning("node %d %s", peer, _described_change(after, peer))

    def _append(self, admitted: Admitted) -> None:
        index, time_ms = self._journal.last.index + 1, self._clock.wall_ms()
        self._journal.append(admitted_entry(admitted, index=index, term=self._core.term, time_ms=time_ms))


def _described_change(after: Admitted, node: int) -> str:
    if storage := after.storage_of(node):
        return f"is admitted as a voter with the disk {storage}"
    if after.voter_ids and node not in after.voter_ids:
        return "is no voter any more"
    return "does not count any more: its disk was replaced or set back"
