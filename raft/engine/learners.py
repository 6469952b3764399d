"""Nodes whose disk is not admitted: what a leader knows about them, and what such a voter knows about itself. They are learners,
and voters whose disk was replaced.

The leader sends them the log as it does to any follower, but neither their votes nor their acknowledgments count.
admitted.py says why.
"""

import logging
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from quorumlog.raft.admitted import Admitted
from quorumlog.raft.identity import FIRST_GENERATION, StorageIdentity

log = logging.getLogger(__name__)

LOG_LACK_EVERY_S = 3.0
DISTANCE_ENTRIES_MAX = 1000
"""A learner becomes a voter when it lacks no more entries than this: the quorum may have to wait for it from then on."""


@dataclass(slots=True)
class _Learner:
    storage: str
    matched: int  # up to there its log is the same as the leader's
    goal: int  # when it matches up to there, it has caught up


class Learners:
    """One leader's view of nodes whose disk is not admitted, reset at each election."""

    def __init__(self) -> None:
        self._learners: dict[int, _Learner] = {}
        self._set_back: set[int] = set()

    def are_among(self, voters: Iterable[int]) -> bool:
        return not self._learners.keys().isdisjoint(voters)

    def storage_of(self, node: int) -> str | None:
        """None if the node has sent nothing in this term."""
        learner = self._learners.get(node)
        return None if learner is None else learner.storage

    def missing(self, node: int, *, last_index: int, held_by_all: int) -> int:
        """How many entries the node has to copy before it can become a voter. It must have what all voters have, what the log had
        when the node's first message came, and almost everything since.
        """
        learner = self._learners[node]
        return max(held_by_all, learner.goal, last_index - DISTANCE_ENTRIES_MAX, learner.matched) - learner.matched

    def begin_term(self) -> None:
        self._learners.clear()
        self._set_back.clear()

    def on_message(self, voter: int, storage: str, last_index: int) -> bool:
        """A message from a disk that is not admitted. True if it is the first one."""
        held = self._learners.get(voter)
        if held is not None and held.storage == storage:
            return False
        self._learners[voter] = _Learner(storage, matched=0, goal=last_index)
        return True

    def on_set_back(self, voter: int, storage: str, last_index: int) -> None:
        """An admitted disk lacks what it acknowledged in this term: an older copy is in its place."""
        self._set_back.add(voter)
        self._learners[voter] = _Learner(storage, matched=0, goal=last_index)

    def is_set_back(self, voter: int) -> bool:
        return voter in self._set_back

    def on_match(self, voter: int, index: int) -> None:
        self._learners[voter].matched = max(self._learners[voter].matched, index)

    def matched(self, voter: int) -> int | None:
        """None: not a learner."""
        learner = self._learners.get(voter)
        return None if learner is None else learner.matched

    def next_change(self, admitted: Admitted, voter_ids: Collection[int], silent: set[int]) -> Admitted | None:
        """The disks that should replace `admitted`, which is committed. None if no change is needed now.

        `silent` are the voters whose admitted disk has not answered for long. As long as it answers, another disk with the same
        node id is a mistake and is not admitted.
        """
        for voter, learner in sorted(self._learners.items()):
            if voter not in voter_ids:
                continue
            held = admitted.storage_of(voter)
            if held and (voter in silent or voter in self._set_back):
                return admitted.without(voter)
            if not held and learner.matched >= learner.goal:
                return admitted.including(voter, learner.storage)
        return None

    def on_changed(self, before: Admitted, after: Admitted, last_index: int) -> None:
        """The change was appended, as the log's last entry."""
        for voter in list(self._learners):
            if before.storage_of(voter) and not after.storage_of(voter):
                self._set_back.discard(voter)
                self._learners[voter].goal = last_index
            elif after.storage_of(voter) == self._learners[voter].storage and voter not in self._set_back:
                del self._learners[voter]


class Standing:
    """What the other voters say about this voter's disk."""

    def __init__(self, identity: StorageIdentity, peers: tuple[int, ...], now: float, *, is_blank: bool) -> None:
        self._identity = identity
        self._peers = peers if is_blank or identity.generation > FIRST_GENERATION else ()  # that must meet
        self._expected: dict[int, str | None] = {}
        self._logged: str | None = None
        self._log_at = now + LOG_LACK_EVERY_S

    def on_message(self, peer: int, expects: str | None) -> None:
        self._expected[peer] = expects

    def lack(self, admitted: Admitted | None, leader: int | None) -> str | None:
        """Why this voter does not count, and what to do about it. None if it counts."""
        node_id, storage = self._identity.node_id, self._identity.storage_id
        if admitted is not None and admitted.storage_of(node_id) == storage and not self._is_refused_by(leader):
            return None
        known = [expects for expects in self._expected.values() if expects is not None]
        if admitted is None and (not known or storage in known):
            return None if known else self._lack_of_others()
        before = next((f"storage id {expects}" for expects in known if expects), "none")
        return (
            f"voter {node_id} does not count: its disk (storage id {storage}) is not the one that the cluster knows ({before}). "
            + self._way_back(is_empty=admitted is None, has_leader=leader is not None)
        )

    def log_lack(self, admitted: Admitted | None, leader: int | None, now: float) -> None:
        """Log the lack if it lasts."""
        if now < self._log_at:
            return
        self._log_at = now + LOG_LACK_EVERY_S
        lack = self.lack(admitted, leader)
        if lack not in (None, self._logged):
            log.warning("%s", lack)
        self._logged = lack

    def _way_back(self, *, is_empty: bool, has_leader: bool) -> str:
        if is_empty and self._identity.only_new_cluster:
            return (
                "It was formatted for a new cluster only. If the disk was replaced on purpose, run 'quorumlog format' again with "
                "--ignore-formatted and without --only-new-cluster; in a container set QUORUMLOG_REPLACED_DISK=yes"
            )
        if has_leader:
            return "It copies the metadata log; then the leader admits it"
        return (
            "The others admit it when most of them are up with their own disks: start them. "
            "If these are lost, see 'quorumlog voters --help'"
        )

    def _is_refused_by(self, leader: int | None) -> bool:
        return leader is not None and self._expected.get(leader) not in (self._identity.storage_id, None)

    def _lack_of_others(self) -> str | None:
        missing = [peer for peer in self._peers if peer not in self._expected]
        if not missing:
            return None
        return f"a new cluster begins when all of its voters have met; missing: {', '.join(map(str, missing))}"
