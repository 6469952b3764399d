"""Generates the simulation plan of each workload from a seed, and runs it."""

import random
import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass, field, replace

from tests.sim.absences.drawing import draw_absences_plan
from tests.sim.absences.world import AbsenceWorld
from tests.sim.clients.access_plan import draw_access
from tests.sim.clients.compaction_plan import OFFSETS_TOPIC, draw_compacted, draw_compaction_settings
from tests.sim.clients.dedup_plan import draw_events, with_contents, with_scopes
from tests.sim.clients.deletion_plan import with_deletions
from tests.sim.clients.group_plan import draw_group_settings, draw_groups, draw_growing, draw_produced
from tests.sim.clients.plan import ClientPlan, Op, WorkloadPlan
from tests.sim.clients.schedule_plan import draw_schedule_settings, draw_schedules
from tests.sim.clients.share_plan import draw_share_settings, draw_shares
from tests.sim.clients.steady_plan import draw_steady
from tests.sim.clients.tenant_plan import draw_tenants
from tests.sim.clients.tiering_plan import draw_tiering_settings, with_tiering
from tests.sim.clients.transaction_plan import OUTPUT, draw_input, draw_more, draw_transaction_settings, draw_transactions
from tests.sim.clients.workload import draw_workload
from tests.sim.everything.drawing import LASTS_S, draw_everything_settings, with_everything
from tests.sim.everything.failover import DRILL, FailoverWorld, draw_failover_plan
from tests.sim.everything.switch import SWITCHES, SwitchWorld, draw_switch_plan
from tests.sim.everything.world import EverythingWorld
from tests.sim.invariants.sight import Violation
from tests.sim.mirror.drawing import draw_mirror_plan
from tests.sim.mirror.world import MirrorWorld
from tests.sim.outages.drawing import draw_keyed_outages_plan, draw_outages_plan
from tests.sim.outages.world import OutageWorld
from tests.sim.plan import (
    FAULTS_BEGIN_S,
    FULL_DISK,
    FULL_DISKS,
    OLDER_COPY,
    OVERLOAD,
    REPLACE_VOTER_DISK,
    ROLES,
    SICK_DISKS,
    SICK_LINKS,
    SICKNESSES,
    STARVATION,
    STUTTER,
    WIPE,
    Fault,
    Options,
    Plan,
    draw_balance,
    draw_busy_nodes,
    draw_fault,
    draw_faults,
    draw_handovers,
    draw_journal_faults,
    draw_lost_disks,
    draw_maintenance,
    draw_object_faults,
    draw_old_rot,
    draw_options,
    draw_sick_nodes,
    draw_transaction_crashes,
    draw_voter_changes,
)
from tests.sim.world import SimulatedCluster

FAULTS_LAST_S = (4.0, 10.0)
OPERATIONS_PER_S = 50


@dataclass(frozen=True, slots=True)
class Result:
    """The outcome and statistics of one simulation. `failure` is None, or the violation's name and message."""

    seed: int
    failure: str | None
    trace: str
    simulated_s: float
    cpu_s: float
    operations: int
    messages: int
    in_sync_after_s: float
    struck: dict[str, int] = field(default_factory=dict)
    partitions: int = 0
    excused: tuple[str, ...] = ()  # partitions that were exempt from some invariants for a time, and why
    excused_at_the_end: int = 0
    allowances: dict[str, int] = field(default_factory=dict)  # how often each was used
    events: tuple[str, ...] = ()
    detail: str = ""
    again: str = ""  # the command that shows it

    @property
    def kind(self) -> str:
        """The name of the violated invariant or of the exception, or an empty string if the run passed."""
        return "" if self.failure is None else self.failure.split(":", 1)[0]


def draw_plan(seed: int) -> Plan:
    rng = random.Random(f"{seed} plan")
    options = draw_options(rng)
    heal_at_s = rng.uniform(*FAULTS_LAST_S)
    faults = _draw_faults(rng, seed, "records", options, heal_at_s)
    workload = draw_workload(rng, nodes=options.nodes, lasts_s=heal_at_s, operations_per_s=OPERATIONS_PER_S)
    workload = with_deletions(random.Random(f"{seed} deletions"), workload, nodes=options.nodes, lasts_s=heal_at_s)
    return Plan(seed, options, faults, heal_at_s, workload)


def _draw_faults(rng: random.Random, seed: int, kind: str, options: Options, heal_at_s: float) -> tuple[Fault, ...]:
    """Return all random faults for a run of the workload `kind`, sorted by time.

    Each additional family of faults has its own random generator, so that it does not change the others.
    """
    faults = draw_faults(rng, options, heal_at_s)
    lost = draw_lost_disks(random.Random(f"{seed} lost disks with {kind}"), faults, heal_at_s)
    maintenance = draw_maintenance(random.Random(f"{seed} nodes that leave with {kind}"), heal_at_s) if kind != "access" else ()
    balance = draw_balance(random.Random(f"{seed} balance with {kind}"), heal_at_s) if kind != "access" else ()
    busy = draw_busy_nodes(random.Random(f"{seed} busy nodes with {kind}"), heal_at_s)
    handovers = draw_handovers(random.Random(f"{seed} handovers with {kind}"), heal_at_s) if kind != "access" else ()
    sick = draw_sick_nodes(random.Random(f"{seed} sick nodes with {kind}"), heal_at_s) if faults else ()
    if kind in ("records", "compaction", "transactions"):
        faults += draw_journal_faults(random.Random(f"{seed} journal with {kind}"), (*faults, *lost), heal_at_s)
    return tuple(sorted((*faults, *lost, *maintenance, *balance, *busy, *handovers, *sick), key=lambda fault: fault.at_s))


def _base_plan(
    seed: int, kind: str, draw_settings: Callable[[random.Random], dict[str, int]], lasts_s: tuple[float, float] = FAULTS_LAST_S
) -> tuple[random.Random, Plan]:
    """Return a random generator for the workload `kind`, and a plan with options and faults but no workload yet."""
    rng = random.Random(f"{seed} plan with {kind}")
    options = draw_options(rng)
    options = replace(options, settings=options.settings | draw_settings(rng))
    heal_at_s = rng.uniform(*lasts_s)
    return rng, Plan(seed, options, _draw_faults(rng, seed, kind, options, heal_at_s), heal_at_s, WorkloadPlan((), (), ()))


def draw_groups_plan(seed: int) -> Plan:
    """Return the seed's random simulation plan with consumer groups."""
    rng, plan = _base_plan(seed, "groups", draw_group_settings)
    workload = draw_produced(rng, plan.options.nodes, plan.heal_at_s)
    groups = draw_groups(rng, tuple(topic.name for topic in workload.topics), plan.heal_at_s)
    return replace(plan, workload=workload, groups=groups)


def draw_growth_plan(seed: int) -> Plan:
    """Return the seed's random simulation plan with groups that read a topic that gains partitions in key order."""
    rng, plan = _base_plan(seed, "growth", draw_group_settings)
    workload = draw_growing(rng, plan.options.nodes, plan.heal_at_s)
    return replace(plan, workload=workload, groups=draw_groups(rng, ("t0",), plan.heal_at_s, may_be_simple=False))


def draw_compaction_plan(seed: int) -> Plan:
    """Return the seed's random simulation plan with compacted topics, including the offsets topic."""
    rng, plan = _base_plan(seed, "compaction", draw_compaction_settings)
    workload = draw_compacted(rng, plan.options.nodes, plan.heal_at_s)
    return replace(plan, workload=workload, groups=draw_groups(rng, ("t0",), plan.heal_at_s))


def draw_transactions_plan(seed: int) -> Plan:
    """Return the seed's random simulation plan with transactions, and with crashes while they commit or abort."""
    rng, plan = _base_plan(seed, "transactions", draw_transaction_settings)
    transactions = draw_transactions(rng, plan.heal_at_s)
    workload = draw_input(rng, plan.options.nodes, transactions, plan.heal_at_s)
    crashes = draw_transaction_crashes(rng, plan.heal_at_s)
    others = tuple(fault for fault in plan.faults if not crashes or fault.kind != OLDER_COPY)  # that comes alone
    faults = tuple(sorted((*others, *crashes), key=lambda fault: fault.at_s))
    return replace(plan, faults=faults, workload=workload, transactions=draw_more(rng, transactions))


def draw_dedup_plan(seed: int) -> Plan:
    """Return the seed's random simulation plan with topics that deduplicate events."""
    rng, plan = _base_plan(seed, "dedup", lambda _: {})
    return replace(plan, workload=draw_events(rng, plan.options.nodes, plan.heal_at_s))


def draw_scoped_dedup_plan(seed: int) -> Plan:
    plan = draw_dedup_plan(seed)
    return replace(plan, workload=with_scopes(plan.workload) if seed % 3 else with_contents(plan.workload))


def draw_delays_plan(seed: int) -> Plan:
    """Return the seed's random simulation plan with delayed records. At most one wall clock is off, by seconds."""
    rng, plan = _base_plan(seed, "delays", draw_schedule_settings)
    return replace(_with_one_wrong_clock(rng, plan), schedules=draw_schedules(rng, plan.options.nodes, plan.heal_at_s))


def _with_one_wrong_clock(rng: random.Random, plan: Plan) -> Plan:
    nodes = plan.options.nodes
    jumps = [replace(fault, chance=0.5 + (fault.chance - 0.5) / 500) for fault in plan.faults if fault.kind == "wall clock"][:1]
    wrong, offset_ms = (
        rng.randrange(nodes),
        0 if jumps else rng.choice((0, rng.randint(-2_000, 2_000), rng.randint(-8_000, 8_000))),
    )
    options = replace(plan.options, clock_rates=(), wall_offsets_ms=tuple(offset_ms * (index == wrong) for index in range(nodes)))
    faults = tuple(
        sorted((*(fault for fault in plan.faults if fault.kind != "wall clock"), *jumps), key=lambda fault: fault.at_s)
    )
    return replace(plan, options=options, faults=faults)


def draw_shares_plan(seed: int) -> Plan:
    """Return the seed's random simulation plan with share groups, which in some runs read transactional records."""
    rng, plan = _base_plan(seed, "shares", lambda rng: draw_transaction_settings(rng) | draw_share_settings(rng))
    nodes, lasts_s = plan.options.nodes, plan.heal_at_s
    if rng.random() < 0.25:
        transactions = draw_transactions(rng, lasts_s)
        workload = draw_input(rng, nodes, transactions, lasts_s)
        return replace(plan, workload=workload, transactions=transactions, shares=draw_shares(rng, nodes, lasts_s, (OUTPUT,)))
    compactions = tuple(Op(lasts_s * part / 4, 0, "compact-topic", OFFSETS_TOPIC, count=part) for part in (1, 2, 3))
    return replace(
        plan, workload=WorkloadPlan((), (ClientPlan("admin"),), compactions), shares=draw_shares(rng, nodes, lasts_s, ())
    )


def draw_access_plan(seed: int) -> Plan:
    """Return the seed's random simulation plan in which ACLs are enforced and changed."""
    rng, plan = _base_plan(seed, "access", lambda _: {})
    nodes, lasts_s = plan.options.nodes, plan.heal_at_s
    workload = draw_workload(rng, nodes=nodes, lasts_s=lasts_s, operations_per_s=OPERATIONS_PER_S // 5)
    return replace(plan, workload=workload, access=draw_access(rng, nodes, lasts_s))


def draw_tenants_plan(seed: int) -> Plan:
    """Return the seed's random simulation plan with two tenants that are at their limits."""
    rng, plan = _base_plan(seed, "tenants", lambda _: {})
    return replace(plan, tenants=draw_tenants(rng, plan.heal_at_s))


def draw_scrub_plan(seed: int) -> Plan:
    """Return the seed's random simulation plan in which scrubbing must find corrupted closed segments."""
    rng, plan = _base_plan(seed, "scrub", lambda rng: {"scrub_interval_s": 1, "segment_bytes": rng.choice((1024, 4096))})
    faults = draw_old_rot(rng, plan.options.nodes, plan.heal_at_s)
    workload = draw_workload(rng, nodes=plan.options.nodes, lasts_s=plan.heal_at_s, operations_per_s=OPERATIONS_PER_S)
    return replace(plan, faults=faults, workload=workload)


def draw_voters_plan(seed: int) -> Plan:
    """Return the seed's random simulation plan in which Raft voters are added and removed.

    No disks are replaced: tests/raft/fuzz.py covers that combination.
    """
    rng, plan = _base_plan(seed, "voters", lambda _: {"quorum_learner": True})
    options, lasts_s = replace(plan.options, voters=rng.choice((1, 3, 3))), plan.heal_at_s
    kept = tuple(fault for fault in plan.faults if fault.kind not in (OLDER_COPY, REPLACE_VOTER_DISK, WIPE))
    faults = tuple(sorted((*kept, *draw_voter_changes(rng, lasts_s)), key=lambda fault: fault.at_s))
    workload = draw_workload(rng, nodes=options.nodes, lasts_s=lasts_s, operations_per_s=OPERATIONS_PER_S)
    return replace(plan, options=options, faults=faults, workload=workload)


def draw_sick_plan(seed: int) -> Plan:
    """Return a plan with default settings in which one node is slow or paused, or all nodes are slow.

    Commits must not wait for a single node.
    """
    rng = random.Random(f"{seed} plan with sick")
    nodes, kind = rng.choice((3, 3, 5)), rng.choice((*SICKNESSES, *SICKNESSES, "pause", SICK_DISKS))
    kind = OVERLOAD if seed % 4 == 0 else STARVATION if kind == STUTTER and seed % 4 == 3 else kind
    at_s, lasts_s = round(FAULTS_BEGIN_S + rng.random(), 4), round(rng.uniform(5.5, 8.0), 4)
    fault = Fault(at_s, kind, rng.choice(ROLES), lasts_s, round(rng.random(), 6))
    # If a leader with slow links follows no partition with traffic, all its followers look slow, and nobody is suspected.
    workload = draw_steady(rng, nodes, at_s + lasts_s, is_spread=kind == SICK_LINKS or rng.random() < 0.6)
    return Plan(seed, Options(nodes=nodes), (fault,), at_s + lasts_s, workload, bounds_delays=True)


def draw_tiering_plan(seed: int) -> Plan:
    """Return the seed's random simulation plan with tiered topics and object store faults.

    It extends a plan of plain records, transactions or events.
    """
    rng = random.Random(f"{seed} plan with tiering")
    plan = rng.choice((*[draw_plan] * 5, *[draw_transactions_plan] * 4, draw_dedup_plan))(seed)
    options = replace(plan.options, settings=plan.options.settings | draw_tiering_settings(rng))
    faults = [*plan.faults, *draw_object_faults(rng, plan.heal_at_s)]
    workload = with_tiering(rng, plan.workload, nodes=options.nodes, lasts_s=plan.heal_at_s)
    faults += [draw_fault(rng, "manifest lost", plan.heal_at_s) for _ in range(rng.choice((0, 0, 1, 3)))]
    return replace(plan, options=options, faults=tuple(sorted(faults, key=lambda fault: fault.at_s)), workload=workload)


def draw_full_disks_plan(seed: int) -> Plan:
    """Return the seed's plan of another workload, in which the disk of one node, or of all, is also full at times."""
    rng = random.Random(f"{seed} plan with full disks")
    drawings = (draw_compaction_plan, draw_compaction_plan, draw_transactions_plan, draw_delays_plan, draw_shares_plan, draw_plan)
    plan = rng.choice(drawings)(seed)
    filled = (draw_fault(rng, rng.choice((FULL_DISK, FULL_DISKS)), plan.heal_at_s) for _ in range(rng.randint(1, 3)))
    lasting = (replace(fault, lasts_s=round(min(fault.lasts_s + 2.0, plan.heal_at_s - fault.at_s), 4)) for fault in filled)
    return replace(plan, faults=tuple(sorted((*plan.faults, *lasting), key=lambda fault: fault.at_s)))


def draw_everything_plan(seed: int) -> Plan:
    """Return the seed's random simulation plan with mixed topic features and a disaster recovery drill."""
    rng, plan = _base_plan(seed, "everything", draw_everything_settings, LASTS_S)
    return with_everything(rng, _with_one_wrong_clock(rng, plan))


DRAWINGS: dict[str, Callable[[int], Plan]] = {
    "records": draw_plan,
    "groups": draw_groups_plan,
    "growth": draw_growth_plan,
    "compaction": draw_compaction_plan,
    "transactions": draw_transactions_plan,
    "dedup": draw_scoped_dedup_plan,
    "delays": draw_delays_plan,
    "shares": draw_shares_plan,
    "access": draw_access_plan,
    "tenants": draw_tenants_plan,
    "scrub": draw_scrub_plan,
    "voters": draw_voters_plan,
    "sick": draw_sick_plan,
    "tiering": draw_tiering_plan,
    "full-disks": draw_full_disks_plan,
    "mirror": draw_mirror_plan,
    "everything": draw_everything_plan,
    "failover": draw_failover_plan,
    "switch": draw_switch_plan,
    "outages": draw_outages_plan,
    "keyed-outages": draw_keyed_outages_plan,
    "absences": draw_absences_plan,
}


def healthy_plan(seed: int, seconds: float) -> Plan:
    """Return a simulation plan for three nodes with default settings and no faults."""
    workload = draw_workload(random.Random(f"{seed} plan"), nodes=3, lasts_s=seconds, operations_per_s=OPERATIONS_PER_S)
    return Plan(seed, Options(), (), seconds, workload)


def run_seed(seed: int, workload: str = "records") -> Result:
    return replace(run_plan(DRAWINGS[workload](seed)), again=again(seed, workload))


def run_workload(seed_and_workload: tuple[int, str]) -> Result:
    return run_seed(*seed_and_workload)


def again(seed: int, workload: str) -> str:
    """Return the shell command that reruns the seed with the workload."""
    return f"python -m tests.sim{'' if workload == 'records' else f' --workload {workload}'} --seed {seed}"


def _world_of(plan: Plan) -> SimulatedCluster:
    if plan.everything:
        return {DRILL: FailoverWorld, SWITCHES: SwitchWorld}.get(plan.everything.drill, EverythingWorld)(plan)
    if plan.mirror:
        return MirrorWorld(plan)
    if plan.has_double_faults:
        return OutageWorld(plan)
    return AbsenceWorld(plan) if plan.is_keyed else SimulatedCluster(plan)


def run_plan(plan: Plan) -> Result:
    world = _world_of(plan)
    started = time.process_time()
    failure, detail = None, ""
    try:
        world.run()
    except Violation as violation:
        failure = str(violation)
        detail = traceback.format_exc() if violation.__cause__ is not None else ""
    except Exception as error:
        failure, detail = f"{type(error).__name__}: {error}", traceback.format_exc()
    return Result(
        plan.seed,
        failure,
        world.trace,
        world.loop.now,
        time.process_time() - started,
        len(world.history) + world.events_sent,
        world.messages,
        world.in_sync_after_s,
        dict(world.struck),
        len(world.watch.model.ledgers),
        tuple(world.watch.model.excused.values()),
        len(world.watch.excuses),
        dict(world.allowance_counts()),
        tuple(world.events) if failure else (),
        detail,
    )
