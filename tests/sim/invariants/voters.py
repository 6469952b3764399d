"""Observes the state of a node's Raft voter for the invariants."""

from typing import Any, NamedTuple

from quorumlog.node.node import Node
from quorumlog.raft.journal import Entry, RaftJournal
from quorumlog.raft.quorum import Quorum


class VoterSnapshot(NamedTuple):
    term: int
    is_leader: bool
    commit_index: int
    applied_index: int
    vote: int | None
    first: Entry
    last: Entry
    has_pending: bool  # changes that were not made durable yet, so nothing may rest on them


class VoterTrack:
    """The current and the previous observed state of a Raft voter in one process."""

    def __init__(self, quorum: Quorum, *, follows_failure: bool) -> None:
        self.quorum = quorum
        self.follows_failure = follows_failure  # the process before this one stopped by itself
        self.journal: RaftJournal = quorum._engine._journal
        self._core = quorum._engine.core
        self.before: VoterSnapshot | None = None  # None: this process was not seen before
        self.stand: VoterSnapshot | None = None
        self._seen: tuple[Any, ...] = ()

    def has_moved(self) -> bool:
        core, journal = self._core, self.journal
        entries = journal._entries
        seen = (
            core.term,
            core.is_leader,
            core.commit_index,
            core.applied_index,
            journal._vote,
            entries[0].index,
            entries[-1].index,
            entries[-1].term,
            bool(journal._batch.operations),
        )
        if seen == self._seen:
            return False
        self._seen = seen
        return True

    def follow(self) -> None:
        core, journal = self._core, self.journal
        self.before = self.stand
        self.stand = VoterSnapshot(
            term=core.term,
            is_leader=core.is_leader,
            commit_index=core.commit_index,
            applied_index=core.applied_index,
            vote=journal.vote,
            first=journal.first,
            last=journal.last,
            has_pending=bool(journal._batch),
        )

    @property
    def has_failed(self) -> bool:
        """Whether the voter stopped because of an error, so that its last changes may not be durable."""
        return self.quorum._stopped_by not in (None, "it was closed")


def quorum_of(node: Node) -> Quorum | None:
    """Return the node's Raft instance, or None if the node is only an observer."""
    return node.metadata.quorum._quorum if node.controller is not None else None
