"""Planted bugs in the handling of slow nodes, which delay commits or exclude healthy nodes."""

from .mutant import Mutant, edit

PROBATIONS = "quorumlog.metadata.probations"
DELAYS = "quorumlog.node.replication.node_health.slow_node_detector"

SICKNESS: tuple[Mutant, ...] = (
    Mutant(
        name="readmits-on-probation",
        breaks="A leader does not propose a node on probation for a set that can spare it.",
        needs="A slow follower that still catches up now and then.",
        edits=(
            edit(
                "quorumlog.node.replication.isr_updates:IsrUpdates._admitted",
                ("if state is not None and can_remove_from_isr(", "if state is None and can_remove_from_isr("),
            ),
        ),
        seeds=20,
        judge="sick",
    ),
    Mutant(
        name="judges-only-the-in-sync",
        breaks="A node stays on probation for as long as it is slow.",
        needs="A sickness that lasts longer than the first probation.",
        edits=(edit(f"{DELAYS}:SlowNodeDetector._is_judged", (" or self._is_measured_outside_isr(partition, node_id)", "")),),
        seeds=20,
        judge="sick",
    ),
    Mutant(
        name="blames-without-a-comparison",
        breaks="A replica is late only if a majority was much faster.",
        needs="The disks of all nodes are slow.",
        edits=(
            edit(
                f"{DELAYS}:_Sample.age_max",
                (" if self.majority_age is not None else self.age + 1", ""),
                ("max(late_ticks, LATE_FACTOR * self.majority_age)", "late_ticks"),
            ),
        ),
        seeds=20,
        judge="sick",
    ),
    Mutant(
        name="blames-an-overloaded-machine",
        breaks="A leader that waits for a CPU gives the other nodes more time.",
        needs="All nodes wait for a CPU, in uneven bursts.",
        edits=(edit(f"{DELAYS}:SlowNodeDetector._slowdown", ("took_s - waited_s", "took_s")),),
        seeds=20,
        judge="sick",
    ),
    Mutant(
        name="takes-overload-for-pauses",
        breaks="Waits for a CPU are no evidence if the other nodes wait, too.",
        needs="A leader that waits long for a CPU, twice.",
        edits=(edit(f"{DELAYS}:SlowNodeDetector.on_tick", ("is_pause=took_s - waited_s", "is_pause=took_s")),),
        seeds=20,
        judge="sick",
    ),
    Mutant(
        name="spares-the-majority",
        breaks="A probation leaves a majority of the replicas in sync, also if `min.insync.replicas` is lower.",
        needs="A slow node with one of two replicas, and a minimum of one.",
        edits=(edit(f"{PROBATIONS}:can_remove_from_isr", ("max(min_isr, len(state.original) // 2 + 1)", "min_isr")),),
        seeds=20,
        judge="sick",
    ),
    Mutant(
        name="slow-leader-stays",
        breaks="A leader that stays slow hands over.",
        needs="A sick node that leads a partition.",
        edits=(
            edit(
                f"{PROBATIONS}:Probations._may_lead", ("reports.last_at - reports.first_at", "reports.first_at - reports.last_at")
            ),
        ),
        seeds=20,
        judge="sick",
    ),
    Mutant(
        name="probation-for-ever",
        breaks="A probation ends when the reports do.",
        needs="A sickness that ends without a restart.",
        edits=(edit(f"{PROBATIONS}:Probations.end_expired", ("if now >= self", "if now == self")),),
        seeds=20,
        judge="sick",
    ),
)
