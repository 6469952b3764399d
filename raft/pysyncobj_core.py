"""The Raft core of the engine: pysyncobj behind a typed interface. No other file uses the library's private names.

The library runs the election timer, counts votes, keeps the next and the match index of each follower, applies the commit rule,
and ends the leadership of a voter that no majority answers. The engine does everything else.

The commit rule (Raft, sections 5.3 and 5.4.2): at each tick, the leader commits the highest entry of its own term that a majority
of the voters has, and with it all earlier entries. Example: voter 1 of three leads in term 4, and its commit index is 5.

    index   5   6   7   8
    term    2   2   4   4        entry 7 is the leader's no-op

    match index of
    voter 2   voter 3   commit index
    6         0         5        a majority has entry 6, but a later leader could still replace it (Raft, figure 8)
    7         0         7        a majority has entry 7 of term 4, which commits entry 6 too
    7         8         8        voters 1 and 3 have entry 8

The leader always counts itself, so it syncs its journal before it applies or sends anything. A follower's match index rises only
by acknowledgments from the current term and from its admitted disk (`RaftLeader.on_reply`).

The library calls its private methods through its instance, so a function that is assigned there replaces the method of that name.
pysyncobj_guard.py makes sure that the names belong to the code that this file was written for.
"""

from collections.abc import Callable, Collection, Sequence
from typing import Any, Protocol

from pysyncobj import FAIL_REASON, SyncObj

from quorumlog.host.ports import Clock
from quorumlog.raft import pysyncobj_guard as _guard  # noqa: F401  checks and disarms the library before it is used
from quorumlog.raft.config import QuorumConfig
from quorumlog.raft.journal import Entry, RaftJournal
from quorumlog.raft.messages import Message, RequestVote
from quorumlog.raft.ports import RaftRole
from quorumlog.raft.pysyncobj_seams import LibraryLog, LibraryNode, LibraryTransport, NothingToPoll, library_settings

AT_ONCE = float("-inf")
"""A deadline that has passed at any time."""
_ROLES = (RaftRole.FOLLOWER, RaftRole.CANDIDATE, RaftRole.LEADER)
_FOLLOWER, _CANDIDATE, _LEADER = range(3)


class CoreOwner(Protocol):
    """The callbacks through which the Raft core uses the engine. They run inside `Core.tick` and the core's message handlers."""

    def send(self, peer: int, message: Message) -> bool: ...

    def may_campaign(self) -> bool:
        """Return whether this voter may become a candidate now. Called at each tick after the election timer has fired."""
        ...

    def on_elected(self) -> None:
        """Handle this voter's election as the leader. The no-op of its term is appended after this call."""
        ...

    def on_deposed(self) -> None:
        """Handle this voter's loss of leadership."""
        ...

    def replicate(self) -> None:
        """Send each follower the entries that it needs, or a heartbeat."""
        ...

    def apply_committed(self) -> bool:
        """Apply the committed entries. Return True if there were any: the followers then get the new commit index at once."""
        ...

    def compact_log(self) -> None:
        """Take a snapshot and trim the log, if that is due. Called at the end of each tick."""
        ...


class Core:
    """The typed wrapper of pysyncobj that holds one voter's term, role and indexes, and runs elections and the commit rule.

    Owned by the Engine. Every call runs inside `pysyncobj_guard.use_clock_and_rng`.
    """

    def __init__(self, config: QuorumConfig, journal: RaftJournal, clock: Clock, owner: CoreOwner) -> None:
        self._owner = owner
        self._clock = clock
        self._heartbeat_s = config.heartbeat_s
        self._own = LibraryNode(config.node_id)
        self._nodes = {peer: LibraryNode(peer) for peer in config.peers}
        settings = library_settings(config, self._on_role_changed)
        transport = LibraryTransport(self._send)
        self._library: _Library = SyncObj(self._own, self._nodes.values(), settings, transport=transport)
        self._take_over(journal)
        self.next_index: dict[int, int] = self._library._SyncObj__raftNextIndex
        """Leader only: the index of the next entry to send to each follower (nextIndex in Raft, figure 2).

        It advances when entries are sent, before they are acknowledged, and moves back when the follower rejects them.
        """
        self.match_index: dict[int, int] = self._library._SyncObj__raftMatchIndex
        """Leader only: the index up to which each follower's log is known to equal ours (matchIndex in Raft, figure 2).

        The commit rule reads it. It is reset to 0 at an election, and when the follower's disk is replaced or rolled back.
        """
        self.answered_at: dict[int, float] = self._library._SyncObj__lastResponseTime
        """Leader only: when each follower last answered. A leader without recent answers from a majority steps down."""
        self.connected: set[int] = self._library._SyncObj__connectedNodes
        """The nodes that frames can be sent to. The engine adds and removes them."""

    def set_voters(self, voters: Collection[int]) -> None:
        """Set the voters whose majority decides elections and commits.

        The library always counts its own node. If that is no voter (a leader that is being removed), it is also added as a peer
        that never answers. Of these n + 2 nodes, a majority is then the leader plus a majority of the n voters.
        """
        peers = {self._node(voter) for voter in voters if voter != self._own}
        for added in peers - self._library._SyncObj__otherNodes:
            self.track_peer(added)
            self.answered_at[added] = self._clock.now()
        if self._own not in voters:
            peers.add(self._own)
            self.match_index[self._own], self.answered_at[self._own] = 0, AT_ONCE
        self._library._SyncObj__otherNodes = peers

    def track_peer(self, peer: int) -> None:
        """Give a peer, voter or learner, a next index and a match index if it has none, so that a leader can send it the log."""
        self.next_index.setdefault(peer, self._library._SyncObj__raftLog[-1].index + 1)
        self.match_index.setdefault(peer, 0)

    def _node(self, peer: int) -> LibraryNode:
        return self._nodes.setdefault(peer, LibraryNode(peer))

    def _send(self, peer: int, message: Message) -> bool:
        """Send a message of the library to a peer. Drop it if it is for this node, which `set_voters` can list as a peer."""
        return peer != self._own and self._owner.send(peer, message)

    def _take_over(self, journal: RaftJournal) -> None:
        """Replace the library's log, poller and private methods by our journal and the owner's callbacks."""
        library = self._library
        owner = self._owner
        library._poller = NothingToPoll()
        library._SyncObj__raftLog = LibraryLog(journal)
        library._SyncObj__raftCurrentTerm = journal.term
        library._SyncObj__votedForNodeId = journal.vote
        # The commit index is volatile in Raft, and not trusted after a crash: a leader commits again, a voter applies again.
        library._SyncObj__raftCommitIndex = journal.first.index
        library._SyncObj__connectedToAnyone = owner.may_campaign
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
        """Schedule the next heartbeat, and let the owner send to the followers.

        This replaces the library's send loop, which does not end while a snapshot is being sent.
        """
        self._library._SyncObj__newAppendEntriesTime = self._clock.now() + self._heartbeat_s
        self._owner.replicate()

    # The state.

    @property
    def term(self) -> int:
        return self._library._SyncObj__raftCurrentTerm

    @property
    def role(self) -> RaftRole:
        return _ROLES[self._library._SyncObj__raftState]

    @property
    def is_leader(self) -> bool:
        return self._library._SyncObj__raftState == _LEADER

    @property
    def leader(self) -> int | None:
        """The id of the current term's leader, or None if this voter knows none."""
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
        """Run the election timer and the commit rule, then the owner's `apply_committed`, `replicate` and `compact_log`."""
        self._library._onTick()

    @property
    def timer(self) -> float:
        """The time of the next scheduled event: the heartbeat if this voter leads, otherwise its election timeout."""
        return self._library._SyncObj__newAppendEntriesTime if self.is_leader else self._library._SyncObj__raftElectionDeadline

    def replicate_soon(self) -> None:
        """Make a leader's next tick send to the followers, without waiting for the next heartbeat."""
        self._library._SyncObj__newAppendEntriesTime = AT_ONCE

    def schedule_election(self, deadline: float) -> None:
        """Make the election timer fire at `deadline` at the latest."""
        self._library._SyncObj__raftElectionDeadline = min(self._library._SyncObj__raftElectionDeadline, deadline)

    def forget_leader(self) -> None:
        self._library._SyncObj__raftLeader = None

    def resign(self) -> None:
        """Step down from leader to follower, in the same term."""
        self._library._SyncObj__setState(_FOLLOWER)
        self.forget_leader()

    # Messages. Terms were compared before: see Engine.receive.

    def adopt_term(self, term: int) -> bool:
        """Become a follower in `term` if that is newer than the current term (Raft, section 5.1). Return whether it was newer."""
        if term <= self.term:
            return False
        self._library._SyncObj__setCurrentTerm(term, None)
        self._library._SyncObj__setState(_FOLLOWER)
        self.forget_leader()
        return True

    def on_vote_request(self, candidate: int, term: int, request: RequestVote) -> None:
        """Grant a candidate's request if its log is at least as up to date as ours, and this voter has not voted in the term.

        This is the election restriction (Raft, section 5.4.1). A refusal sends nothing.
        """
        last_log = {"last_log_index": request.last_log_index, "last_log_term": request.last_log_term}
        self._receive(candidate, {"type": "request_vote", "term": term, **last_log})

    def on_vote(self, voter: int) -> None:
        """Count one vote for this candidate, which becomes the leader at a majority. The caller must filter out duplicates."""
        self._receive(voter, {"type": "response_vote", "term": self.term})

    def on_heartbeat(self, leader: int, term: int, commit_index: int) -> None:
        """Follow `leader` in `term`: reset the election timer, and advance the commit index to `commit_index`.

        The caller guarantees that our log equals the leader's at least up to `commit_index`.
        """
        self._receive(leader, {"type": "append_entries", "term": term, "commit_index": commit_index})

    def on_append(self, leader: int, term: int, commit_index: int, previous: Entry, entries: Sequence[Entry]) -> None:
        """Replace all entries after `previous` by the leader's `entries`, acknowledge them, and advance the commit index."""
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
        """Record a follower's reply: if its log `matches`, it has all entries before `next_index`; if not, resend from it."""
        self._receive(follower, {"type": "next_node_idx", "next_node_idx": next_index, "reset": not matches, "success": matches})

    def _receive(self, sender: int, core_message: dict[str, Any]) -> None:
        self._library._SyncObj__onMessageReceived(self._node(sender), core_message)

    # Leadership transfer.

    def transfer_leadership(self, successor: int | None = None) -> bool:
        """Send TimeoutNow to `successor`, or else to the follower with the longest log.

        Return False, and send nothing, if that follower lacks a part of the log.
        """
        reasons: list[int] = []
        self._library.transferLeadership(
            None if successor is None else self._node(successor), lambda _, reason: reasons.append(reason)
        )
        return reasons == [FAIL_REASON.SUCCESS]

    def on_timeout_now(self) -> None:
        """Start an election at the next tick, because the leader is transferring its leadership to this voter."""
        self._library._SyncObj__raftElectionDeadline = AT_ONCE
        self._library._SyncObj__transferInProgress = True

    @property
    def has_pending_timeout_now(self) -> bool:
        """Whether the leader has requested this voter to start an election (TimeoutNow), and it has not done so yet."""
        return self._library._SyncObj__transferInProgress


class _Library(Protocol):
    """The types of the attributes and methods of pysyncobj's SyncObj, mostly private ones, that this file uses."""

    _poller: NothingToPoll
    _SyncObj__raftLog: LibraryLog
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
    transferLeadership: Callable[[LibraryNode | None, Callable[[object, int], None]], None]  # noqa: N815


def _do_nothing() -> None:
    pass
