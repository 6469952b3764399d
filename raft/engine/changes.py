"""Changes of the voters that an operator requests: one at a time, each by one entry of the log (Ongaro's thesis, 4.1; KIP-853).

A leader appends the entry only when an entry of its own term and the change before are committed: otherwise two leaders could
work with sets of voters whose majorities do not overlap. The new voter set applies at once, before the entry is committed.

Example: node 1 leads the voters 1, 2 and 3, its log ends at index 42, and learner 4 has caught up.

    add voter 4       entry 43 has the voters 1 2 3 4. It is committed when three of these four have it.
    remove voter 1    is answered with BUSY until entry 43 is committed. When it is requested again, entry 44 has the
                      voters 2 3 4. Node 1 still leads, but no longer counts: two of the others must have the entry.
                      After the commit, node 1 transfers its leadership (Ongaro's thesis, 4.2.2).
"""

import logging
from collections.abc import Iterable
from dataclasses import dataclass
from typing import assert_never

from quorumlog.raft.engine.followers import Followers
from quorumlog.raft.engine.learners import Learners
from quorumlog.raft.engine.membership import Membership
from quorumlog.raft.engine.parts import EngineParts
from quorumlog.raft.engine.transfer import LeadershipTransfer
from quorumlog.raft.engine.transmitter import Transmitter
from quorumlog.raft.engine.voter_set import VoterSet
from quorumlog.raft.ports import AddVoter, ChangeDone, ChangeOutcome, RemoveVoter, UpdateVoter, VoterChange
from quorumlog.raft.pysyncobj_core import Core
from quorumlog.raft.voter_configuration import ADDRESS_CHARACTERS_MAX, VoterConfiguration

log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Request:
    """A pending request to change the voters, with its callback and the deadline for appending its entry."""

    change: VoterChange
    done: ChangeDone
    deadline: float
    round: int  # of the leader's messages, the first after the request
    index: int | None = None  # the log index of its entry; None until that is appended


class VoterChanges:
    """The leader's handler of requests to add, remove or update a voter, one at a time. Owned by the Engine."""

    def __init__(
        self,
        parts: EngineParts,
        core: Core,
        transmitter: Transmitter,
        voter_set: VoterSet,
        followers: Followers,
        learners: Learners,
        membership: Membership,
        transfer: LeadershipTransfer,
    ) -> None:
        self._node_id = parts.config.node_id
        self._journal = parts.journal
        self._clock = parts.clock
        self._config = parts.config
        self._core = core
        self._transmitter = transmitter
        self._voter_set = voter_set
        self._followers = followers
        self._learners = learners
        self._membership = membership
        self._transfer = transfer
        self._request: _Request | None = None
        self._is_leaving = False  # this leader's removal is committed, and it has begun to transfer leadership

    def request(self, change: VoterChange, done: ChangeDone, timeout_s: float) -> None:
        """Accept a request to change the voters, or answer BUSY if another one is pending. This node must be the active leader.

        If the change cannot be appended yet, as when a learner is still copying the log, it waits for at most `timeout_s`.
        """
        if self._request is not None:
            done(ChangeOutcome.BUSY, f"another change is under way: {_described(self._request.change)}")
            return
        if isinstance(change, RemoveVoter):
            self._transmitter.round += 1
            self._transmitter.must_send = True
        self._request = _Request(change, done, self._clock.now() + timeout_s, self._transmitter.round)
        self.advance()

    def advance(self) -> None:
        """Advance the pending change of the voters: refuse it, append it, time it out, or report its commit.

        Without a pending change, a leader that was removed hands over. Called at each tick of an active leader.
        """
        request = self._request
        committed = self._core.commit_index
        if request is None:
            self._leave_if_removed()
        elif request.index is not None:
            if request.index <= committed:
                self._answer(ChangeOutcome.COMMITTED, f"{_described(request.change)}: done")
        elif (refusal := self._refusal(request.change)) is not None:
            self._answer(*refusal)
        else:
            reason_to_wait = self._reason_to_wait(request)
            if reason_to_wait is None:
                request.index = self._append(request.change)
            elif self._clock.now() >= request.deadline:
                self._answer(ChangeOutcome.TIMED_OUT, reason_to_wait)

    def end(self) -> None:
        """Fail the pending change after a loss of leadership: with UNKNOWN if it was appended, otherwise with NOT_LEADER."""
        self._is_leaving = False
        if self._request is not None:
            is_appended = self._request.index is not None
            outcome = ChangeOutcome.UNKNOWN if is_appended else ChangeOutcome.NOT_LEADER
            self._answer(outcome, "another voter became the leader meanwhile")

    def _answer(self, outcome: ChangeOutcome, reason: str) -> None:
        """Finish the pending request, and call its callback with the outcome."""
        request, self._request = self._request, None
        assert request is not None
        try:
            request.done(outcome, reason)
        except Exception:
            log.exception("a callback of the quorum raised")

    # Decisions.

    def _refusal(self, change: VoterChange) -> tuple[ChangeOutcome, str] | None:
        """Return the outcome and the reason if the change must be refused, or None if it is allowed."""
        node = change.node_id
        voter_ids = self._voter_set.voter_ids
        if not isinstance(change, RemoveVoter) and (length := len(change.address)) > ADDRESS_CHARACTERS_MAX:
            return ChangeOutcome.REFUSED, f"an address of {length} characters; the log takes {ADDRESS_CHARACTERS_MAX} at most"
        match change:
            case AddVoter():
                storage = self._learners.storage_of(node)
                if node in voter_ids:
                    return ChangeOutcome.IS_VOTER, f"node {node} is a voter already; the voters are {_listed(voter_ids)}"
                if self._config.stays_alone:
                    return ChangeOutcome.REFUSED, "the only voter has quorum_stays_alone=true: restart it with false first"
                if change.storage and storage not in (None, change.storage):
                    return ChangeOutcome.REFUSED, f"node {node} has the storage id {storage}, not {change.storage}"
            case RemoveVoter() | UpdateVoter():
                admitted_storage = self._admitted.storage_of(node)
                if node not in voter_ids:
                    return ChangeOutcome.NO_VOTER, f"node {node} is no voter; the voters are {_listed(voter_ids)}"
                if change.storage and admitted_storage not in ("", change.storage):
                    return ChangeOutcome.NO_VOTER, f"voter {node} has the storage id {admitted_storage}, not {change.storage}"
                return self._refusal_to_remove(node) if isinstance(change, RemoveVoter) else None
            case _:
                assert_never(change)
        return None

    def _refusal_to_remove(self, node: int) -> tuple[ChangeOutcome, str] | None:
        """Return a refusal to remove `node` if the remaining voters would have no live majority; otherwise None."""
        remaining = set(self._voter_set.voter_ids) - {node}
        if not remaining:
            return ChangeOutcome.REFUSED, f"node {node} is the only voter: add another one first"
        up = [voter for voter in remaining if self._may_be_up(voter)]
        needed = len(remaining) // 2 + 1
        if len(up) >= needed:
            return None
        return ChangeOutcome.REFUSED, (
            f"without node {node}, {len(up)} of {len(remaining)} voters would be up ({_listed(up)}), and a majority is {needed}: "
            "start the others or remove those first"
        )

    def _reason_to_wait(self, request: _Request) -> str | None:
        """Return why the change cannot be appended yet, or None if it can be appended now."""
        if self._journal.admitted_index > self._core.commit_index:
            return "the change of the voters before is not committed yet"
        change = request.change
        node = change.node_id
        if isinstance(change, UpdateVoter):
            return None
        if isinstance(change, RemoveVoter):
            remaining = set(self._voter_set.voter_ids) - {node}
            live = [voter for voter in remaining if self._may_be_up(voter) and self._has_answered(voter, request.round)]
            return None if len(live) > len(remaining) // 2 else "most of the remaining voters have not answered this leader yet"
        if self._learners.storage_of(node) is None or self._membership.is_silent(node):
            return f"node {node} does not copy the metadata log: it must run and reach the leader, node {self._node_id}"
        journal = self._journal
        missing = self._learners.entries_behind(
            node, last_index=journal.last.index, all_replicated_index=journal.all_replicated_index
        )
        return f"node {node} still copies the metadata log: it lacks {missing} entries" if missing else None

    def _may_be_up(self, voter: int) -> bool:
        """Return whether a voter seems alive: it is this node, or it is connected, has an admitted disk, and is not silent."""
        if voter == self._node_id:
            return True
        is_connected = voter in self._core.connected and not self._membership.is_silent(voter)
        return is_connected and bool(self._admitted.storage_of(voter))

    def _has_answered(self, voter: int, round_: int) -> bool:
        """Return whether a voter is this node, or has replied to it in this round or a later one.

        `_may_be_up` does not show this: a new leader presumes that all voters are alive, and any leader notices a death late.
        """
        return voter == self._node_id or self._followers.confirmations((voter,), self._core.term, round_) == 1

    @property
    def _admitted(self) -> VoterConfiguration:
        admitted = self._journal.admitted
        assert admitted is not None, "an active leader has admitted the voters that elected it"
        return admitted

    def _append(self, change: VoterChange) -> int:
        """Append the voter configuration that results from the change, and return the index of its entry."""
        voter_ids = set(self._voter_set.voter_ids)
        node = change.node_id
        if isinstance(change, UpdateVoter):
            return self._append_address(node, change.address)
        if isinstance(change, AddVoter):
            storage = self._learners.storage_of(node)
            assert storage is not None, node
            after = self._admitted.with_voter_ids(voter_ids | {node}).with_disk(node, storage)
            after = after.with_address(node, change.address) if change.address else after
        else:
            after = self._admitted.with_voter_ids(voter_ids - {node})
        log.warning("the voters change from %s to %s", _listed(voter_ids), _listed(after.voter_ids))
        self._membership.change(after)
        return self._journal.last.index

    def _append_address(self, node: int, address: str) -> int:
        """Append a configuration with the voter's new address, unless it is unchanged. Return the index of its entry."""
        after = self._admitted.with_voter_ids(self._voter_set.voter_ids).with_address(node, address)
        if after != self._admitted:  # otherwise the entry before, which is committed, says the same
            log.warning("the address of voter %d is %s from now on", node, address)
            self._membership.change(after)
        return self._journal.admitted_index

    def _leave_if_removed(self) -> None:
        """Transfer leadership once this leader's own removal is committed, and resign if the transfer times out."""
        if self._voter_set.is_voter or self._journal.admitted_index > self._core.commit_index or self._transfer.is_under_way:
            return
        if self._is_leaving:  # no voter has taken over in time
            self._core.resign()
        else:
            self._is_leaving = True
            self._transfer.begin()


def _described(change: VoterChange) -> str:
    match change:
        case AddVoter():
            return f"add voter {change.node_id}"
        case RemoveVoter():
            return f"remove voter {change.node_id}"
        case UpdateVoter():
            return f"voter {change.node_id} at {change.address}"
        case _:
            assert_never(change)


def _listed(nodes: Iterable[int]) -> str:
    return ", ".join(map(str, sorted(nodes))) or "none"
