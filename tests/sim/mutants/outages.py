"""Planted bugs in the recovery after an outage, in which a disk may have reverted to an older state."""

from .mutant import Edit, Mutant, edit

HIDDEN_BATCHES = "quorumlog.node.repair.hidden_batches"
COMPARISON = "quorumlog.partitions.replication.log_comparison:LogComparison"
FOLLOWER = "quorumlog.partitions.replication.following:Follower"
SENDER = "quorumlog.node.replication.sender:ReplicaSender"
DIVERGED = "quorumlog.node.repair.diverged_logs:DivergedLogs"
SOURCES = "quorumlog.node.repair.range_sources:RangeSources"
PATCHER = "quorumlog.node.repair.segment_patcher:SegmentPatcher"


def _in_unit_test(name: str, breaks: str, needs: str, *edits: Edit) -> Mutant:
    return Mutant(name, breaks, needs, edits, judge="unit")


def _in_plan(name: str, breaks: str, needs: str, *edits: Edit, plan: str) -> Mutant:
    return Mutant(name, breaks, needs, edits, judge="plan", plan=plan)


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
        edit(f"{COMPARISON}._verdict_on", ("self._lacks_commit_of(position)", "False")),
    ),
    _in_unit_test(
        "the-shorter-log-leads",
        "A restarted leader gives way to an eligible replica with a longer log.",
        "A disk that has lost only records whose commit no follower has recorded.",
        edit(f"{COMPARISON}._verdict_on", ("(self._is_prefix_of(position) and knows_deletions) or is_rival", "False")),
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
        edit(
            f"{HIDDEN_BATCHES}:HiddenBatches.secure_behind_corruption",
            ("last is None or await self._leader_has(truncation, last)", "True"),
        ),
    ),
    _in_unit_test(
        "truncates-last-copies-behind-late-damage",
        "A replica saves what its leader lacks, also if the damage was found after its recovery.",
        "An unclean election, a damaged last batch, and an earlier corrupt batch that recovery does not read.",
        edit(
            f"{HIDDEN_BATCHES}:HiddenBatches.secure_log_end",
            ("committed=committed)", "committed=None)"),
            ("await self._leader_has(truncation, last)", "True"),
        ),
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
        edit(f"{COMPARISON}._is_prefix_of", (" or position.epoch_at(last.offset) == last.leader_epoch", "")),
        edit(f"{COMPARISON}._verdict_on", (" or is_rival", "")),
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
        edit("quorumlog.partitions.replication.replica:ReplicaCore._advance", ("self.are_commits_held or ", "")),
    ),
    _in_unit_test(
        "gives-up-a-second-history",
        "A leader that has committed records of its own stays the leader.",
        "Commits by a leader whose disk has gone back in time.",
        edit(f"{COMPARISON}._is_ahead", ("replica.high_watermark > replica.epoch_start_offset or ", "")),
    ),
    _in_unit_test(
        "gives-up-an-inherited-history",
        "A leader stays if an earlier leader may have committed a second history.",
        "The same, and then another leader epoch.",
        edit(f"{COMPARISON}._is_ahead", ("LogEnd(position.last_epoch, position.fetch_offset) > inherited", "True")),
        edit(f"{COMPARISON}._lacks_commit_of", ("self._inherited_end().last_epoch <= committed.leader_epoch", "True")),
    ),
    _in_unit_test(
        "discards-committed-records",
        "A follower saves committed records under stray/ before it truncates them.",
        "Two histories of a partition.",
        edit(f"{DIVERGED}._save_or_drop", ("await self._save(divergence)", "pass")),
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
    _in_plan(
        "does-not-report-what-is-set-aside",
        "A node reports the committed records that it has moved to stray/.",
        "Two histories of a partition.",
        edit(f"{DIVERGED}.count", ("is_diverged(name)", "name == INCOMPLETE")),
        plan="lagging-replica-ends-the-wait",
    ),
    _in_unit_test(
        "prefers-an-earlier-epoch",
        "After an outage, a complete replica with a later last epoch leads.",
        "An older disk that ends with a record that was never committed.",
        edit(f"{COMPARISON}._verdict_on", (" or is_rival", "")),
    ),
    _in_unit_test(
        "prefers-a-later-epoch-outside-the-isr",
        "A replica that was not complete does not lead for its later epoch.",
        "Figure 8 of the Raft paper, and an outage.",
        edit(f"{COMPARISON}._verdict_on", ("self._was_complete(follower) and ", "")),
    ),
    _in_unit_test(
        "commits-while-it-compares",
        "A leader commits nothing before it has compared its log.",
        "An older disk with an uncommitted record, and `min.insync.replicas` 1.",
        edit("quorumlog.partitions.replication.replica:ReplicaCore._advance", (" or self.is_comparing", "")),
    ),
    _in_unit_test(
        "forgets-an-uncompared-epoch",
        "Each replica learns that a leader has continued without a witness.",
        "An older disk that leads alone, and then another leader.",
        edit("quorumlog.partitions.replication.leading:Leader.uncompared_epoch_for", ("is_current and ", "False and ")),
    ),
    _in_plan(
        "destroys-a-tail-after-an-outage",
        "After an outage, each truncated tail is saved.",
        "Two disks that have gone back in time.",
        edit(f"{FOLLOWER}.on_diverging", ("< diverging.confirmed_epoch", "< -1")),
        plan="two-older-disks-confirm-each-other",
    ),
    _in_plan(
        "elects-uncleanly-without-comparing",
        "After an unclean election, the best log of the running replicas leads.",
        "The loss of all complete replicas, and two others of which the first has the shorter log.",
        edit(f"{COMPARISON}._verdict_on", ("assert state is not None", "if state.unclean_epoch: return Verdict.ACCEPT")),
        plan="unclean-election-of-a-poor-replica",
    ),
    Mutant(
        name="two-torn-tails-wait-for-ever",
        breaks="Two complete replicas with torn tails continue without the third.",
        needs="A power failure after which one machine never returns.",
        edits=(edit("quorumlog.metadata.torn_tails:with_repeated_torn_tail", ("len(torn_nodes) < 2", "len(torn_nodes) < 3")),),
        judge="unit",
    ),
    Mutant(
        name="takes-a-corrupt-offset-for-a-gap",
        breaks="Recovery accepts no gap beyond those that compaction has made.",
        needs="A corrupt offset in the last batch of a compacted log, and an outage.",
        edits=(
            edit(
                "quorumlog.partitions.log.recovery:_Recovery._check_gap",
                ("max(expected, self._gaps_to)", "batch.header.base_offset"),
            ),
        ),
        judge="unit",
    ),
    _in_plan(
        "does-not-wait-for-a-second-replica",
        "After an outage, the leader waits for another replica for `replica_lag_time_max_ms`.",
        "A disk that has gone back in time, whose node returns first.",
        edit(f"{COMPARISON}.end_wait_if_due", ("bool(wait.compared) or wait.is_unclean or not missing", "True")),
        plan="repaired-replica-misses-the-comparison",
    ),
    _in_unit_test(
        "truncates-what-compaction-has-used",
        "A compacted log that loses committed records is copied again.",
        "An unclean election of a replica that lacks compacted records.",
        edit(f"{FOLLOWER}.on_diverging", ("if log.has_gaps and", "if False and")),
    ),
    _in_unit_test(
        "hands-over-to-deleted-records",
        "A replica that has missed a deletion of records does not take over.",
        "A dead leader with an uncommitted tail, DeleteRecords, and an outage.",
        edit(f"{COMPARISON}._verdict_on", (" and knows_deletions", "")),
    ),
    _in_unit_test(
        "ignores-a-damaged-best-log",
        "An unclean election ends with the best log, also if it is damaged.",
        "A short log that comes first, and a longer one with a corrupt batch.",
        edit(f"{SENDER}._check_position", ("partition.comparison.accepts_damaged_logs", "False")),
    ),
    _in_plan(
        "does-not-wait-for-a-repair",
        "After an outage, a leader waits for the repair of a running follower whose valid log is ahead.",
        "A disk that has gone back in time, a corrupt batch on the second, and a third node that is late.",
        edit(f"{COMPARISON}.on_damaged_position", ("now + REPAIR_WAIT_S", "now")),
        plan="outdated-leader-and-follower-in-repair",
    ),
)
