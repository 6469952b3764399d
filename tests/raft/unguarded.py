"""Code patches that disable individual Raft safety guards, so that tests can show that each guard is needed.

The guard numbers come from the review of pysyncobj 0.3.17. Inside `with unguarded("g4", "g6"):`, every quorum in the process runs
without those two guards.
"""

from contextlib import AbstractContextManager

from tests.sim.mutants.mutant import Edit, Mutant, edit

RAFT = "quorumlog.raft"

GUARDS: dict[str, tuple[Edit, ...]] = {
    # S1: double votes, terms that go back and gaps are written down.
    "s1": (edit(f"{RAFT}.journal:RaftJournal._refuse", ('raise Fatal(f"raft journal: {reason}")', "pass")),),
    # S2: messages leave before what they promise is durable; only the tick syncs.
    "s2": (edit(f"{RAFT}.engine.transmitter:Transmitter.send", ("self._journal.barrier()", "pass")),),
    # S4: an acknowledgment counts whatever term it was made in.
    "g2": (edit(f"{RAFT}.engine.leader:RaftLeader.on_reply", (" or envelope.term != core.term", "")),),
    # S4: a majority of vote messages elects, not a majority of voters.
    "g3": (edit(f"{RAFT}.engine.voting:Voting.on_vote", (" or not self._elections.is_first_vote(voter, term)", "")),),
    # S5: everything behind prev_index is deleted and written again, acknowledged or not.
    "g4": (
        edit(
            f"{RAFT}.engine.follower:RaftFollower._on_append_entries",
            (
                "    fresh = list(dropwhile(",
                "    core.on_append(leader, term, append.commit_index, previous, append.entries)\n"
                "    return\n"
                "    fresh = list(dropwhile(",
            ),
        ),
    ),
    # S6: a snapshot frame advances the commit index over an unverified log; a damaged snapshot is acknowledged.
    "g5": (
        edit(
            f"{RAFT}.engine.follower:RaftFollower.on_leader_message",
            ("on_heartbeat(leader, term, self._core.commit_index)", "on_heartbeat(leader, term, 1 << 60)"),
        ),
        edit(f"{RAFT}.engine.follower:RaftFollower._install", ("return False", "return True")),
    ),
    # S7: the whole rest of the log to every follower, always, from wherever the last refusal said.
    "g6": (
        edit(
            f"{RAFT}.engine.leader:RaftLeader._send_entries",
            ("while self._followers.may_send(peer, self._clock.now()):", "while True:"),
        ),
        edit(
            f"{RAFT}.engine.leader:RaftLeader._on_append_reply",
            ("else:\n        next_index = self._followers", "elif False:\n        next_index = self._followers"),
        ),
    ),
    # S8: a state machine that raises is tried again; after a callback that raises its entry is applied again.
    "s8": (
        edit(f"{RAFT}.engine.applying:Applier._apply_to_machine", ("except Exception as error", "except () as error")),
        edit(
            f"{RAFT}.engine.applying:Applier._apply_next",
            ("core.applied_index = entry.index\n", "pass\n"),
            ("self._proposals.on_applied(entry)", "self._proposals.on_applied(entry)\n    core.applied_index = entry.index"),
        ),
        edit(f"{RAFT}.engine.proposals:_answer", ("except Exception", "except ()")),
    ),
    # S9: the log's beginning is dropped although no snapshot is durable.
    "s9": (
        edit(
            f"{RAFT}.engine.applying:Applier._save_snapshot",
            ("self._snapshots.save(snapshot)", "pass"),
            ("if first_kept > self._snapshots.durable_index:", "if False:"),
        ),
    ),
    # S10: a voter whose election timer fires stands, if it is connected to any other.
    "s10": (
        edit(
            f"{RAFT}.engine.voting:Voting.may_campaign",
            (
                "if not self._voter_set.may_campaign():",
                "return bool(self._core.connected) or not self._config.peers\n    if False:",
            ),
        ),
    ),
    # S10: a leader that no follower answers goes on for the 30 s of the library.
    "s10c": (
        edit(
            f"{RAFT}.pysyncobj_seams:library_settings",
            ("leaderFallbackTimeout=config.election_timeout_max_s", "leaderFallbackTimeout=30.0"),
        ),
    ),
    # S11: a read is served by any voter that believes to lead.
    "s11": (
        edit(f"{RAFT}.engine.proposals:Reads._is_confirmed", ("return voter_set.is_voter", "return True or voter_set.is_voter")),
    ),
    # S12: a commit index from the disk is believed, as if the journal had kept one.
    "s12": (edit(f"{RAFT}.pysyncobj_core:Core._take_over", ("= journal.first.index", "= 100")),),
    # A voter is known by its id alone, whatever disk it comes with.
    "a1": (
        edit(f"{RAFT}.engine.voter_set:VoterSet.is_from_admitted_voter", ("if admitted is None:", "if True:")),
        edit(
            f"{RAFT}.engine.voter_set:VoterSet.is_vote_countable",
            ("if not envelope.storage or not self.is_from_admitted_voter(envelope):\n        return False", "return True"),
        ),
        edit(
            f"{RAFT}.engine.voter_set:VoterSet.may_vote_for",
            ("return candidate.expects == self._storage_id", "return True"),
            ("return last_log_index", "return True or last_log_index"),
        ),
    ),
    # A majority of blank disks begins a new cluster.
    "a2": (
        edit(
            f"{RAFT}.engine.voter_set:VoterSet.others_needed",
            ("return len(self.others) if self._journal.is_blank else ", "return "),
        ),
    ),
}


def without(*guards: str) -> Mutant:
    """Return the bug that removes the named Raft guards."""
    edits = tuple(guard_edit for guard in guards for guard_edit in GUARDS[guard])
    return Mutant(f"without-{'-'.join(guards)}", breaks="", needs="", edits=edits)


def unguarded(*guards: str) -> AbstractContextManager[None]:
    """Return a context manager that disables the named Raft guards in this process."""
    return without(*guards).planted()
