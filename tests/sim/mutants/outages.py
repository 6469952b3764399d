"""Planted bugs in the recovery after an outage, in which a disk may have reverted to an older state."""

from .mutant import Edit, Mutant, edit

HIDDEN_BATCHES = "quorumlog.node.replication.hidden_batches"
HANDOVERS = "quorumlog.node.replication.handovers:Handovers"
DIVERGED = "quorumlog.node.replication.diverged_logs:DivergedLogs"
LEADER = "quorumlog.partitions.replication.leading:Leader"
SOURCES = "quorumlog.node.replication.range_sources:RangeSources"
PATCHER = "quorumlog.node.replication.segment_patcher:SegmentPatcher"


def _in_unit_test(name: str, breaks: str, needs: str, *edits: Edit) -> Mutant:
    return Mutant(name, breaks, needs, edits, judge="unit")


def _in_outages(name: str, breaks: str, needs: str, *edits: Edit, seeds: int) -> Mutant:
    return Mutant(name, breaks, needs, edits, seeds=seeds, judge="outages")


OUTAGES: tuple[Mutant, ...] = (
    _in_unit_test(
        "leaves-the-isr-alone-after-an-outage",
        "Brokers that have failed together leave the ISRs together, and stay eligible.",
        "An outage of all nodes, of which one stays silent.",
        edit("quorumlog.metadata.brokers:register", (" and not sessions.has_heard_all", " and False")),
    ),
    _in_unit_test(
        "leads-without-committed-records",
        "A leader gives way to a follower that has a committed record which it lacks.",
        "A disk that has gone back in time.",
        edit(f"{HANDOVERS}.check_follower", ("if partition.leader.must_yield_to(position):", "if False:")),
    ),
    _in_unit_test(
        "the-shorter-log-leads",
        "A restarted leader gives way to an eligible replica with a longer log.",
        "A disk that has lost only records whose commit no follower has recorded.",
        edit(f"{HANDOVERS}.check_follower", ("partition.leader.is_prefix_of(position)", "False")),
    ),
    _in_unit_test(
        "truncates-after-a-missed-comparison",
        "A replica that was under repair during the comparison saves all that it truncates.",
        "Two disks that have gone back in time, and a corrupt batch on the third.",
        edit(
            "quorumlog.partitions.replication.following:Follower.may_leader_lack_commits_of",
            ("precedes_missed_comparison or ", ""),
        ),
    ),
    _in_unit_test(
        "truncates-last-copies-behind-corruption",
        "A replica that has missed the comparison saves the valid batches behind a corrupt range that nobody can fill.",
        "Two disks that have gone back in time, and on the third a corrupt batch that they lack.",
        edit(f"{HIDDEN_BATCHES}:HiddenBatches.secure_behind_corruption", ("committed=last", "committed=None")),
    ),
    _in_unit_test(
        "truncates-last-copies-behind-late-damage",
        "A replica saves what its leader lacks, also if the damage was found after its recovery.",
        "An unclean election, a damaged last batch, and an earlier corrupt batch that recovery does not read.",
        edit(f"{HIDDEN_BATCHES}:HiddenBatches.secure_behind_late_damage", ("committed=committed", "committed=None")),
    ),
    _in_unit_test(
        "appends-before-the-comparison",
        "After an outage, a leader appends nothing until it has compared its log with another replica's.",
        "A disk that has gone back in time, and `min.insync.replicas` 1 or `acks=1`.",
        edit("quorumlog.partitions.appending:Appender._check_accepts_writes", ("if replica.is_comparing:", "if False:")),
    ),
    _in_unit_test(
        "ignores-the-epochs-of-a-follower",
        "A restarted leader gives way to a longer log that continues in a later epoch.",
        "A disk from before an election, and a high watermark that lags.",
        edit(f"{LEADER}.is_prefix_of", (" or position.epoch_at(last.offset) == last.leader_epoch", "")),
    ),
    _in_unit_test(
        "forgets-an-unclean-election",
        "After an unclean election, a follower saves all that it truncates.",
        "Commits after the last checkpoint of a crashed leader.",
        edit(
            "quorumlog.partitions.replication.following:Follower.may_leader_lack_commits_of",
            (" or precedes_unclean_election", ""),
        ),
    ),
    _in_unit_test(
        "truncates-hidden-last-copies",
        "Valid batches behind a torn tail are saved if a leader without followers lacks them.",
        "A disk that has gone back in time, and a corrupt batch beyond the other replica's checkpoint.",
        edit(f"{HIDDEN_BATCHES}:_may_have_last_copies", ("len(partition.isr) == 1 or ", "")),
    ),
    _in_unit_test(
        "takes-lost-segments-for-deleted",
        "A log start that is inferred from the files counts only if the leader's is as high.",
        "The loss of a replica's store and of its first segment.",
        edit("quorumlog.partitions.replication.following:Follower.confirm_start", ("log.start_offset <= needed_from", "True")),
    ),
    _in_unit_test(
        "commits-during-a-handover",
        "A leader that lacks committed records commits nothing more.",
        "A slow controller, and `min.insync.replicas` 1.",
        edit("quorumlog.partitions.replication.replica:ReplicaCore._advance", (" and not self.are_commits_held", "")),
    ),
    _in_unit_test(
        "gives-up-a-second-history",
        "A leader that has committed records of its own stays the leader.",
        "Commits by a leader whose disk has gone back in time.",
        edit(f"{LEADER}.must_yield_to", (" and not has_own_commits", "")),
    ),
    _in_unit_test(
        "gives-up-an-inherited-history",
        "A leader stays if an earlier leader may have committed a second history.",
        "The same, and then another leader epoch.",
        edit(f"{LEADER}.must_yield_to", ("inherited_epoch <= ", "")),
    ),
    _in_unit_test(
        "discards-committed-records",
        "A follower saves committed records under stray/ before it truncates them.",
        "Two histories of a partition.",
        edit(f"{DIVERGED}._run", ("await self._save(divergence)", "pass")),
    ),
    _in_unit_test(
        "sets-aside-without-a-sync",
        "The copy under stray/ is durable before the log is truncated.",
        "A power cut after the truncation.",
        edit(f"{DIVERGED}._copy", ("await self._worker.run(target.sync)", "pass")),
    ),
    _in_outages(
        "truncates-without-asking-for-a-copy",
        "A damaged replica is truncated only after another one has read its own copy, and found it valid.",
        "A batch that no replica has, and a later one that only this replica has.",
        edit(f"{SOURCES}.has_intact", ("if not response.is_intact:", "if False:")),
        seeds=300,
    ),
    _in_outages(
        "repairs-only-from-the-leader",
        "A corrupt range is fetched from any replica that has it.",
        "Damage on all replicas, in different batches.",
        edit(f"{SOURCES}.search", ("if node != partition.node_id]", "if partition.leader_id == node != partition.node_id]")),
        seeds=120,
    ),
    _in_outages(
        "swaps-in-without-a-sync",
        "The repaired copy of a segment is durable before it replaces the segment.",
        "Repairs of the same segment on all replicas.",
        edit("quorumlog.partitions.log.patching:write_patched", ("file.sync()", "pass")),
        seeds=120,
    ),
    _in_outages(
        "gives-up-the-rest-of-the-segment",
        "A corrupt range ends at the next valid batch.",
        "A batch that no replica has, and an operator who gives it up.",
        edit("quorumlog.partitions.log.survey:StoredSegment.survey", ("if following is None:", "if True:")),
        seeds=120,
    ),
    _in_unit_test(
        "takes-a-copy-of-another-epoch",
        "A copy from another replica must have the leader epoch that the log has recorded for its offset.",
        "Damage at an offset at which a former leader has a batch that was never committed.",
        edit("quorumlog.partitions.patches:usable_copies", (" and _is_of_this_history(segment, corrupt, header, remains)", "")),
    ),
    _in_outages(
        "does-not-report-what-is-set-aside",
        "A node reports the committed records that it has moved to stray/.",
        "Two histories of a partition.",
        edit(f"{DIVERGED}.count", ("is_diverged(name)", "name == INCOMPLETE")),
        seeds=200,
    ),
)
