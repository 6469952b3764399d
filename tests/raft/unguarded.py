"""Guards taken out: what a test of a guard must be able to find.

The numbers are those of the review of pysyncobj 0.3.17. Inside `with unguarded("g4", "g6"):` each quorum of the process lacks the
two.
"""

from contextlib import AbstractContextManager

from tests.sim.mutants.mutant import Edit, Mutant, edit

RAFT = "quorumlog.raft"

GUARDS: dict[str, tuple[Edit, ...]] = {
    # S1: double votes, terms that go back and gaps are written down.
    "s1": (edit(f"{RAFT}.journal:Journal._refuse", "c083cb31b3ea", ('raise Fatal(f"raft journal: {reason}")', "pass")),),
    # S2: messages leave before what they promise is durable; only the tick syncs.
    "s2": (edit(f"{RAFT}.engine.transmitter:Transmitter.send", "cdf5b40c3474", ("self._journal.barrier()", "pass")),),
    # S4: an acknowledgment counts whatever term it was made in.
    "g2": (edit(f"{RAFT}.engine.leader:Leader.on_reply", "56c19c684502", (" or envelope.term != core.term", "")),),
    # S4: a majority of vote messages elects, not a majority of voters.
    "g3": (
        edit(f"{RAFT}.engine.voting:Voting.on_vote", "05954e0e4a1b", (" or not self._elections.is_first_vote(voter, term)", "")),
    ),
    # S5: everything behind prev_index is deleted and written again, acknowledged or not.
    "g4": (
        edit(
            f"{RAFT}.engine.follower:Follower._on_append_entries",
            "65956de01d86",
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
            f"{RAFT}.engine.follower:Follower.on_leader_message",
            "9dce7375ec75",
            ("on_heartbeat(leader, term, self._core.commit_index)", "on_heartbeat(leader, term, 1 << 60)"),
        ),
        edit(f"{RAFT}.engine.follower:Follower._install", "1ed9e9030a1a", ("return False", "return True")),
    ),
    # S7: the whole rest of the log to every follower, always, from wherever the last refusal said.
    "g6": (
        edit(
            f"{RAFT}.engine.leader:Leader._send_entries",
            "31dc839e5d34",
            ("while self._followers.may_send(peer, self._clock.now()):", "while True:"),
        ),
        edit(
            f"{RAFT}.engine.leader:Leader._on_append_reply",
            "96babfc7b114",
            ("else:\n        next_index = self._followers", "elif False:\n        next_index = self._followers"),
        ),
    ),
    # S8: a state machine that raises is tried again; after a callback that raises its entry is applied again.
    "s8": (
        edit(
            f"{RAFT}.engine.applying:Applying._apply_to_machine",
            "505a9199bec3",
            ("except Exception as error", "except () as error"),
        ),
        edit(
            f"{RAFT}.engine.applying:Applying._apply_next",
            "e118a90a4a49",
            ("core.applied_index = entry.index\n", "pass\n"),
            ("self._proposals.on_applied(entry)", "self._proposals.on_applied(entry)\n    core.applied_index = entry.index"),
        ),
        edit(f"{RAFT}.engine.proposals:_answer", "79ce377ba8ca", ("except Exception", "except ()")),
    ),
    # S9: the log's beginning is dropped although no snapshot is durable.
    "s9": (
        edit(
            f"{RAFT}.engine.applying:Applying._save_snapshot",
            "c66336ddb56e",
            ("self._snapshots.save(snapshot)", "pass"),
            ("if first_kept > self._snapshots.durable_index:", "if False:"),
        ),
    ),
    # S10: a voter whose election timer fires stands, if it is connected to any other.
    "s10": (
        edit(
            f"{RAFT}.engine.voting:Voting.may_stand",
            "29b79eb89c48",
            (
                "if not self._voter_set.may_stand():",
                "return bool(self._core.connected) or not self._config.peers\n    if False:",
            ),
        ),
    ),
    # S10: a leader that no follower answers goes on for the 30 s of the library.
    "s10c": (
        edit(
            f"{RAFT}.pysyncobj_seams:library_settings",
            "5a93b0af94a4",
            ("leaderFallbackTimeout=config.election_timeout_max_s", "leaderFallbackTimeout=30.0"),
        ),
    ),
    # S11: a read is served by any voter that believes to lead.
    "s11": (
        edit(
            f"{RAFT}.engine.proposals:Reads._is_confirmed",
            "7558b99073dd",
            ("return voter_set.is_voter", "return True or voter_set.is_voter"),
        ),
    ),
    # S12: a commit index from the disk is believed, as if the journal had kept one.
    "s12": (edit(f"{RAFT}.pysyncobj_core:Core._take_over", "980e403ff008", ("= journal.first.index", "= 100")),),
    # A voter is known by its id alone, whatever disk it comes with.
    "a1": (
        edit(f"{RAFT}.engine.voter_set:VoterSet.counts", "c2252efd2511", ("if admitted is None:", "if True:")),
        edit(
            f"{RAFT}.engine.voter_set:VoterSet.may_elect",
            "c373cda204a7",
            ("if not envelope.storage or not self.counts(envelope):\n        return False", "return True"),
        ),
        edit(
            f"{RAFT}.engine.voter_set:VoterSet.may_vote_for",
            "fc6bef7f5154",
            ("return candidate.expects == self._storage_id", "return True"),
            ("return last_log_index", "return True or last_log_index"),
        ),
    ),
    # A majority of blank disks begins a new cluster.
    "a2": (
        edit(
            f"{RAFT}.engine.voter_set:VoterSet.others_needed",
            "8c0c97b11ba2",
            ("return len(self.others) if self._journal.is_blank else ", "return "),
        ),
    ),
}


def unguarded(*guards: str) -> AbstractContextManager[None]:
    """Take the named guards out of the production code of this process until the context ends."""
    edits = tuple(one for guard in guards for one in GUARDS[guard])
    return Mutant(f"without {guards}", breaks="", needs="", edits=edits, seeds=0).planted()
