"""Planted bugs in Raft: terms, votes, acknowledgments, commits and membership changes."""

from .mutant import Mutant, edit

CHANGES = "quorumlog.raft.engine.changes:VoterChanges"
CORE = "quorumlog.raft.pysyncobj_core:Core"
FOLLOWER = "quorumlog.raft.engine.follower:RaftFollower"
JOURNAL = "quorumlog.raft.journal:RaftJournal"
LIBRARY = "pysyncobj.syncobj:SyncObj"

RAFT: tuple[Mutant, ...] = (
    Mutant(
        name="raft-skips-the-sync",
        breaks="Term, vote and entries are durable before anything that rests on them is sent.",
        needs="A power cut of a voter within a second of its answer (the store is synced for the logs once a second); for "
        "clients, of a majority.",
        edits=(edit(f"{JOURNAL}.barrier", ("self._store.sync()", "pass")),),
        seeds=40,
        judge="raft",
    ),
    Mutant(
        name="raft-forgets-the-vote",
        breaks="A voter that restarts knows whom it gave its vote in the term.",
        needs="A voter that votes, crashes and is back while a second candidate of the same term asks.",
        edits=(edit(f"{JOURNAL}.set_vote", ("_vote_value(term, vote)", "_vote_value(term, None)")),),
        seeds=40,
    ),
    Mutant(
        name="raft-votes-twice",
        breaks="A voter has one vote in a term.",
        needs="Two candidates of one term: election timers that fire within a link's delay of each other (slow links, "
        "leaders cut off).",
        edits=(
            edit(f"{LIBRARY}._SyncObj__onMessageReceived", ("if self.__votedForNodeId is not None:", "if False:")),
            edit(
                f"{JOURNAL}.set_vote", ("if term == self._term and self._vote is not None and vote != self._vote:", "if False:")
            ),
        ),
        seeds=40,
        judge="raft",
    ),
    Mutant(
        name="raft-elects-a-short-log",
        breaks="A voter votes only for a log that is at least as complete as its own.",
        needs="A voter that was cut off or down, back when the leader falls; metadata changes meanwhile.",
        edits=(
            edit(
                "quorumlog.raft.engine.voting:Voting.on_pre_vote",
                (
                    "(message.last_log_term, message.last_log_index) >= (last.term, last.index)",
                    "message.last_log_index <= 1 << 62",
                ),
            ),
            edit(f"{CORE}.on_vote_request", ('"last_log_term": request.last_log_term', '"last_log_term": 1 << 62')),
        ),
        seeds=40,
    ),
    Mutant(
        name="raft-answers-before-the-commit",
        breaks="A proposal is answered when it is committed.",
        needs="A controller that falls right after an answer: a topic made, producer ids given, and gone.",
        edits=(
            edit(
                "quorumlog.raft.engine.proposals:Proposals.propose",
                (
                    "self._waiting[index] = _Proposal(self._core.term, len(command), done)\n"
                    "    self._waiting_bytes += len(command)\n",
                    "done(ProposeOutcome.COMMITTED, index)\n",
                ),
            ),
        ),
        seeds=40,
        judge="raft",
    ),
    Mutant(
        name="raft-truncates-what-matches",
        breaks="A follower cuts its log only on a conflict: what follows a matching entry may have been acknowledged already.",
        needs="Entries sent again after a lost or late answer (links that break), and a crash before the rest has come again.",
        edits=(
            edit(
                f"{FOLLOWER}._on_append_entries",
                (
                    "    fresh = list(dropwhile(",
                    "    core.on_append(leader, term, append.commit_index, previous, append.entries)\n"
                    "    return\n"
                    "    fresh = list(dropwhile(",
                ),
            ),
        ),
        seeds=40,
        judge="raft",
    ),
    Mutant(
        name="raft-acknowledges-its-whole-log",
        breaks="A follower acknowledges what matches the leader's log, not all it has.",
        needs="A former leader with entries that nobody has, followed by a new one with as many: links cut around the "
        "leader, proposals on both sides.",
        edits=(
            edit(
                f"{FOLLOWER}._on_append_entries",
                ("AppendReply(matched + 1, AppendOutcome.MATCHES)", "AppendReply(journal.last.index + 1, AppendOutcome.MATCHES)"),
            ),
        ),
        seeds=40,
        judge="raft",
    ),
    Mutant(
        name="raft-commits-by-heartbeat",
        breaks="A frame that says nothing about a follower's log does not move its commit index.",
        needs="A former leader with entries that nobody has, so far behind that it gets a snapshot: snapshots every few "
        "entries, long cuts.",
        edits=(edit(f"{FOLLOWER}.on_leader_message", ("term, self._core.commit_index)", "term, self._journal.last.index)")),),
        seeds=40,
        judge="raft",
    ),
    Mutant(
        name="raft-changes-two-voters-at-once",
        breaks="A change of the voters begins when the one before is committed: majorities before and after both may not meet.",
        needs="Two changes in a row, while the leader is cut off.",
        edits=(
            edit(f"{CHANGES}.advance", ("if request.index <= committed:", "if True:")),
            edit(f"{CHANGES}._reason_to_wait", ("if self._journal.admitted_index > self._core.commit_index:", "if False:")),
        ),
        seeds=120,
        judge="raft-voters",
    ),
    Mutant(
        name="a-moved-voter-keeps-quiet",
        breaks="A voter that starts at another address has it written into the metadata log (KIP-853).",
        needs="A voter that moves, and nodes that look for it afterwards.",
        edits=(
            edit("quorumlog.node.controller.voter_addresses:VoterAddresses._register", ("await register(self._own)", "pass")),
        ),
        seeds=20,
        judge="voters",
    ),
)
