"""The Raft core of the engine: pysyncobj behind a typed interface. No other file uses the library's private names.

The library runs the election timer, counts votes, keeps the next and the match index of each follower, applies the commit rule,
and ends the leadership of a voter that no majority answers. The engine does everything else.

The library calls its private methods through its instance, so a function that is assigned there replaces the method of that name.
pysyncobj_guard.py makes sure that the names belong to the code that this file was written for.
"""

from collections.abc import Callable, Collection, Sequence
from typing import Any, Protocol

from pysyncobj import FAIL_REASON, SyncObj

from quorumlog.host.ports import Clock
from quorumlog.raft import pysyncobj_guard as _guard  # noqa: F401  checks and disarms the library before it is used
from quorumlog.raft.config import QuorumConfig
from quorumlog.raft.journal import Entry, Journal
from quorumlog.raft.messages import Message, RequestVote
from quorumlog.raft.ports import Role
from quorumlog.raft.pysyncobj_seams import LibraryLog, LibraryNode, LibraryTransport, NothingToPoll, library_settings

AT_ONCE = float("-inf")
"""A deadline that has passed at any time."""
_ROLES = (Role.FOLLOWER, Role.CANDIDATE, Role.LEADER)
_FOLLOWER, _CANDIDATE, _LEADER = range(3)


class CoreOwner(Protocol):
    """What the core leaves to the engine. The core calls it while `tick` or a method for a message runs."""

    def send(self, peer: int, message: Message) -> bool: ...

    def may_stand(self) -> bool:
        """Whether to become a candidate. Called at each tick after the election timer has fired."""
        ...

    def on_elected(self) -> None:
        """This voter leads. The first entry of its term is appended after this call."""
        ...

    def on_deposed(self) -> None:
        """This voter does not lead any more."""
        ...

    def replicate(self) -> None:
        """Send each follower the entries that it needs, or a heartbeat."""
        ...

    def apply_committed(self) -> bool:
        """Apply the committed entries. True if there were any: the followers get the new commit index at once."""
        ...

    def compact_log(self) -> None:
        """Take a snapshot if it is time. Called at the end of each tick."""
        ...


class Core:
    """The state of one voter in its term, and the rules that the library applies to it. Owned by the Engine.

    Every call runs inside `pysyncobj_guard.entered`.
    """

    def __init__(self, config: QuorumConfig, journal: Journal, clock: Clock, owner: CoreOwner) -> None:
        self._owner, self._clock = owner, clock
        self._heartbeat_s = config.heartbeat_s
        self._own, self._nodes = LibraryNode(config.node_id), {peer: LibraryNode(peer) for peer in config.peers}
        settings, transport = library_settings(config, self._on_role_changed), LibraryTransport(self._send)
        self._library: _Library = SyncObj(self._own, self._nodes.values(), settings, transport=transport)
        self._take_over(journal)
        self.next_index: dict[int, int] = self._library._SyncObj__raftNextIndex
        """Of a leader: the entry that each follower is sent next."""
        self.match_index: dict[int, int] = self._library._SyncObj__raftMatchIndex
        """Of a leader: up to where the log of each follower is known to be the same, and counts for a commit."""
        self.answered_at: dict[int, float] = self._library._SyncObj__lastResponseTime
        """Of a leader: when each follower answered last. A leader without answers from a majority steps down."""
        self.connected: set[int] = self._library._SyncObj__connectedNodes
        """The nodes that frames can be sent to. The engine adds and removes them."""

    def set_voters(self, voters: Collection[int]) -> None:
        """Let majorities be majorities of these voters from now on.

        The library always counts its own node. If that is no voter (a leader that is being removed), it also becomes one of the
        others, which never answers: of n voters and twice this node, more than half are then more than half of the voters.
        """
        others = {self._node(voter) for voter in voters if voter != self._own}
        for added in others - self._library._SyncObj__otherNodes:
            self.know(added)
            self.answered_at[added] = self._clock.now()
        if self._own not in voters:
            others.add(self._own)
            self.match_index[self._own], self.answered_at[self._own] = 0, AT_ONCE
        self._library._SyncObj__otherNodes = others

    def know(self, peer: int) -> None:
        """A node that a leader may send the log to, a voter or not."""
        self.next_index.setdefault(peer, self._library._SyncObj__raftLog[-1].index + 1)
        self.match_index.setdefault(peer, 0)

    def _node(self, peer: int) -> LibraryNode:
        return self._nodes.setdefault(peer, LibraryNode(peer))

    def _send(self, peer: int, message: Message) -> bool:
        """A node that is no voter is one of its own others: see `set_voters`."""
        return peer != self._own and self._owner.send(peer, message)

    def _take_over(self, journal: Journal) -> None:
        """Put our parts in the place of the library's."""
        library, owner = self._library, self._owner
        library._poller = NothingToPoll()
        library._SyncObj__raftLog = LibraryLog(journal)
        library._SyncObj__raftCurrentTerm = journal.term
        library._SyncObj__votedForNodeId = journal.vote
        # The commit index is volatile in Raft, and not trusted after a crash: a leader commits again, a voter applies again.
        library._SyncObj__raftCommitIndex = journal.first.index
        library._SyncObj__connectedToAnyone = owner.may_stand
        library._SyncObj__sendAppendEntries = self._replicate
        library._SyncObj__applyLogEntries = owner.apply_committed
        library._SyncObj__tryLogCompaction = owner.compact_log
        library._checkCommandsToApply = _do_nothing  # the library's queue of commands: proposals go to the journal directly

    def _on_role_changed(self, before: int, after: int) -> None:
        if after == _LEADER:
            self._owner.on_elected()
        elif before == _LEADER:
            self._owner.on_deposed()

    def _replicate(self) -> None:
        """The library's own loop does not end while a snapshot is on its way."""
        self._library._SyncObj__newAppendEntriesTime = self._clock.now() + self._heartbeat_s
        self._owner.replicate()

    # The state.

    @property
    def term(self) -> int:
        return self._library._SyncObj__raftCurrentTerm

    @property
    def role(self) -> Role:
        return _ROLES[self._library._SyncObj__raftState]

    @property
    def is_leader(self) -> bool:
        return self._library._SyncObj__raftState == _LEADER

    @property
    def leader(self) -> int | None:
        """The leader of the term as far as this voter knows."""
        node = self._library._SyncObj__raftLeader
        return None if node is None else node.id

    @property
    def commit_index(self) -> int:
        return self._library._SyncObj__raftCommitIndex

    @commit_index.setter
    def commit_index(self, index: int) -> None:
        self._library._SyncObj__raftCommitIndex = index

    @property
    def applied_index(self) -> int:
        return self._library._SyncObj__raftLastApplied

    @applied_index.setter
    def applied_index(self, index: int) -> None:
        self._library._SyncObj__raftLastApplied = index

    # Time.

    def tick(self) -> None:
        """Let time pass: elections, the commit rule, then the owner's `apply_committed`, `replicate` and `compact_log`."""
        self._library._onTick()

    @property
    def timer(self) -> float:
        """The time of a leader's next heartbeat, or at which the election timer of another voter fires."""
        return self._library._SyncObj__newAppendEntriesTime if self.is_leader else self._library._SyncObj__raftElectionDeadline

    def replicate_soon(self) -> None:
        """Do not wait for the next heartbeat: a leader's next tick calls `replicate`."""
        self._library._SyncObj__newAppendEntriesTime = AT_ONCE

    def stand_by(self, deadline: float) -> None:
        """Let the election timer fire at the deadline if it would fire later."""
        self._library._SyncObj__raftElectionDeadline = min(self._library._SyncObj__raftElectionDeadline, deadline)

    def forget_leader(self) -> None:
        self._library._SyncObj__raftLeader = None

    def resign(self) -> None:
        """Do not lead any more."""
        self._library._SyncObj__setState(_FOLLOWER)
        self.forget_leader()

    # Messages. Terms were compared before: see Engine.receive.

    def adopt_term(self, term: int) -> bool:
        """Follow in the term of a message if it is newer than ours. False if it is not."""
        if term <= self.term:
            return False
        self._library._SyncObj__setCurrentTerm(term, None)
        self._library._SyncObj__setState(_FOLLOWER)
        self.forget_leader()
        return True

    def on_vote_request(self, candidate: int, term: int, request: RequestVote) -> None:
        """Sends a Vote if the candidate's log is complete enough and this voter has not voted in the term."""
        last_log = {"last_log_index": request.last_log_index, "last_log_term": request.last_log_term}
        self._receive(candidate, {"type": "request_vote", "term": term, **last_log})

    def on_vote(self, voter: int) -> None:
        """Each call counts: the caller leaves out a vote that comes twice."""
        self._receive(voter, {"type": "response_vote", "term": self.term})

    def on_heartbeat(self, leader: int, term: int, commit_index: int) -> None:
        """The leader is alive, and our log is the same as the leader's at least up to `commit_index`."""
        self._receive(leader, {"type": "append_entries", "term": term, "commit_index": commit_index})

    def on_append(self, leader: int, term: int, commit_index: int, previous: Entry, entries: Sequence[Entry]) -> None:
        """Replace everything behind `previous` by the entries, and acknowledge them."""
        core_message = {
            "type": "append_entries",
            "term": term,
            "commit_index": commit_index,
            "entries": entries,
            "prevLogIdx": previous.index,
            "prevLogTerm": previous.term,
        }
        self._receive(leader, core_message)

    def on_append_reply(self, follower: int, next_index: int, *, matches: bool) -> None:
        """The follower needs `next_index`. If its log `matches`, it has all entries before."""
        self._receive(follower, {"type": "next_node_idx", "next_node_idx": next_index, "reset": not matches, "success": matches})

    def _receive(self, sender: int, core_message: dict[str, Any]) -> None:
        self._library._SyncObj__onMessageReceived(self._node(sender), core_message)

    # Leadership transfer.

    def transfer_leadership(self) -> bool:
        """Send TimeoutNow to the follower with the longest log. False, and nothing sent, while none has the whole log."""
        reasons: list[int] = []
        self._library.transferLeadership(None, lambda _, reason: reasons.append(reason))
        return reasons == [FAIL_REASON.SUCCESS]

    def on_timeout_now(self) -> None:
        """Stand at the next tick, although the leader is alive."""
        self._library._SyncObj__raftElectionDeadline = AT_ONCE
        self._library._SyncObj__transferInProgress = True

    @property
    def takes_over(self) -> bool:
        """The leader has requested this voter to stand."""
        return self._library._SyncObj__transferInProgress


class _Library(Protocol):
    """The private names that this file uses."""

    _poller: "NothingToPoll"
    _SyncObj__raftLog: "LibraryLog"
    _SyncObj__raftState: int
    _SyncObj__raftCurrentTerm: int
    _SyncObj__votedForNodeId: int | None
    _SyncObj__raftLeader: LibraryNode | None
    _SyncObj__raftCommitIndex: int
    _SyncObj__raftLastApplied: int
    _SyncObj__raftNextIndex: dict[int, int]
    _SyncObj__raftMatchIndex: dict[int, int]
    _SyncObj__lastResponseTime: dict[int, float]
    _SyncObj__connectedNodes: set[int]
    _SyncObj__otherNodes: set[LibraryNode]
    _SyncObj__raftElectionDeadline: float
    _SyncObj__newAppendEntriesTime: float
    _SyncObj__transferInProgress: bool
    _SyncObj__connectedToAnyone: Callable[[], bool]
    _SyncObj__sendAppendEntries: Callable[[], None]
    _SyncObj__applyLogEntries: Callable[[], bool]
    _SyncObj__tryLogCompaction: Callable[[], None]
    _checkCommandsToApply: Callable[[], None]  # noqa: N815
    _onTick: Callable[[], None]  # noqa: N815
    _SyncObj__setCurrentTerm: Callable[[int, int | None], None]
    _SyncObj__setState: Callable[[int], None]
    _SyncObj__onMessageReceived: Callable[[LibraryNode, dict[str, Any]], None]
    transferLeadership: Callable[[None, Callable[[object, int], None]], None]  # noqa: N815


def _do_nothing() -> None:
    pass
