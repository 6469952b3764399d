"""Planted bugs in the recovery after an outage, in which a disk may have reverted to an older state."""

from .mutant import Edit, Mutant, edit

COMPARISON = "quorumlog.partitions.replication.log_comparison:LogComparison"
FOLLOWER = "quorumlog.partitions.replication.following:Follower"
STRAYS = "quorumlog.node.repair.strays:Strays"
SOURCES = "quorumlog.node.repair.range_sources:RangeSources"


def _in_model(name: str, breaks: str, needs: str, *edits: Edit, scope: str) -> Mutant:
    return Mutant(name, breaks, needs, edits, judge="model", case=scope)


def _in_plan(name: str, breaks: str, needs: str, *edits: Edit, plan: str) -> Mutant:
    return Mutant(name, breaks, needs, edits, judge="plan", case=plan)


def _in_outages(name: str, breaks: str, needs: str, *edits: Edit, seeds: int) -> Mutant:
    return Mutant(name, breaks, needs, edits, seeds=seeds, judge="outages")


OUTAGES: tuple[Mutant, ...] = (
    _in_model(
        "the-shorter-log-leads",
        "A restarted leader gives way to an eligible replica with a longer log.",
        "A disk that has lost only records whose commit no follower has recorded.",
        edit(f"{COMPARISON}._verdict_on", ("(self._is_prefix_of(position) and knows_deletions) or is_rival", "False")),
        scope="old-disks",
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
        edit("quorumlog.partitions.repair.patching:write_patched", ("file.sync()", "pass")),
        seeds=120,
    ),
    _in_outages(
        "gives-up-the-rest-of-the-segment",
        "A corrupt range ends at the next valid batch.",
        "A batch that no replica has, and an operator who gives it up.",
        edit("quorumlog.partitions.log.survey:StoredSegment.survey", ("if following is None:", "if True:")),
        seeds=120,
    ),
    _in_plan(
        "does-not-report-what-is-set-aside",
        "A node reports the committed records that it has moved to stray/.",
        "Two histories of a partition.",
        edit(f"{STRAYS}.diverged_count", ("is_diverged(name)", "_path_of(name) == INCOMPLETE_PATH")),
        plan="lagging-replica-ends-the-wait",
    ),
    _in_model(
        "forgets-an-uncompared-epoch",
        "Each replica learns that a leader has continued without a witness.",
        "An older disk that leads alone, and then another leader.",
        edit("quorumlog.partitions.replication.leading:Leader.uncompared_epoch_for", ("if position.", "if False and position.")),
        scope="lagging-replica",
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
    _in_plan(
        "does-not-wait-for-a-second-replica",
        "After an outage, the leader waits for another replica for `replica_lag_time_max_ms`.",
        "A disk that has gone back in time, whose node returns first.",
        edit(f"{COMPARISON}.end_wait_if_due", ("bool(wait.compared) or wait.is_unclean or not missing", "True")),
        plan="repaired-replica-misses-the-comparison",
    ),
    _in_plan(
        "does-not-wait-for-a-repair",
        "After an outage, a leader waits for the repair of a running follower whose valid log is ahead.",
        "A disk that has gone back in time, a corrupt batch on the second, and a third node that is late.",
        edit(f"{COMPARISON}.on_damaged_position", ("now + REPAIR_WAIT_S", "now")),
        plan="outdated-leader-and-follower-in-repair",
    ),
)
