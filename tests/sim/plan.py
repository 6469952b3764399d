"""Simulation plans: the cluster options and the fault schedule that a seed generates.

Plans are plain data, so they can be regenerated, saved and shrunk.
"""

import json
import random
from collections.abc import Callable
from dataclasses import asdict, dataclass, field, replace

from tests.sim.clients.access_plan import AccessPlan
from tests.sim.clients.group_plan import GroupsPlan
from tests.sim.clients.plan import WorkloadPlan
from tests.sim.clients.schedule_plan import SchedulesPlan
from tests.sim.clients.share_plan import ShareGroupPlan, SharesPlan
from tests.sim.clients.tenant_plan import TenantsPlan
from tests.sim.clients.transaction_plan import TransactionsPlan
from tests.sim.everything.topics import Topic
from tests.sim.steps import COORDINATOR, HERE, STEPS

FAULTS_BEGIN_S = 1.5  # the cluster has formed, the topics are there
ROLES = ("leader", "controller", "any")
SMALL_OFFSET_MS = 2_000  # of a wall clock that is not off by hours


@dataclass(frozen=True, slots=True)
class Fault:
    """A planned fault, which begins at `at_s` and lasts `lasts_s` simulated seconds.

    `victim` is a role, which is resolved when the fault begins, or "any". `chance`, between 0 and 1, makes all random choices,
    such as the node or the partition whose leader is meant.
    """

    at_s: float
    kind: str
    victim: str
    lasts_s: float
    chance: float

    def __str__(self) -> str:
        return f"{self.at_s:6.2f} s  {self.kind} of {self.victim} for {self.lasts_s:.2f} s (chance {self.chance:.3f})"


@dataclass(frozen=True, slots=True)
class Options:
    """The size, latencies, clocks and node settings of a simulated cluster."""

    nodes: int = 3
    voters: int = 3
    link_delay_s: tuple[float, float] = (0.0002, 0.002)
    link_loss: float = 0.0  # share of messages that have to be sent again
    client_delay_s: tuple[float, float] = (0.0002, 0.002)
    sync_s: tuple[float, float] = (0.0005, 0.003)
    clock_rates: tuple[float, ...] = ()  # per node; 1 where there is none
    clock_offsets_s: tuple[float, ...] = ()
    wall_offsets_ms: tuple[int, ...] = ()
    settings: dict[str, int] = field(default_factory=dict)  # of every node
    racks: tuple[str, ...] = ()  # per node; none where there is none
    hosts: tuple[str, ...] = ()  # the same
    steps_per_turn: int = 0  # after so many, a node defers the steps of requests; 0: never

    @property
    def small_clock_skew_s(self) -> float:
        """The greatest difference between the wall clocks that are not off by hours."""
        offsets_ms = [offset_ms for offset_ms in self.wall_offsets_ms if abs(offset_ms) <= SMALL_OFFSET_MS]
        return (max(offsets_ms, default=0) - min(offsets_ms, default=0)) / 1000


@dataclass(frozen=True, slots=True)
class Plan:
    """Everything that determines one simulation: the seed, cluster options, faults and workloads."""

    seed: int
    options: Options
    faults: tuple[Fault, ...]
    heal_at_s: float
    workload: WorkloadPlan
    groups: GroupsPlan | None = None  # what consumer groups do beside it
    transactions: TransactionsPlan | None = None  # what transactional producers do beside it
    access: AccessPlan | None = None  # ACLs that change beside it; only then they are enforced
    bounds_delays: bool = False  # its only fault is slowness, which must not delay commits
    schedules: SchedulesPlan | None = None  # delayed records beside it
    shares: SharesPlan | None = None  # share groups beside it
    mirror: MirrorPlan | None = None  # a second cluster, which this one copies
    tenants: TenantsPlan | None = None  # tenants beside it
    everything: EverythingPlan | None = None  # topics with many features instead of it
    has_double_faults: bool = False  # records may be lost, so other invariants apply
    is_keyed: bool = False  # the operations of `workload` are those of clients/keyed_plan.py

    def without_faults(self, numbers: set[int]) -> Plan:
        return replace(self, faults=tuple(fault for number, fault in enumerate(self.faults) if number not in numbers))

    def without_operations(self, numbers: set[int]) -> Plan:
        return replace(self, workload=self.workload.without(numbers))

    def without_group_operations(self, numbers: set[int]) -> Plan:
        return self if self.groups is None else replace(self, groups=self.groups.without(numbers))

    def without_transactions(self, numbers: set[int]) -> Plan:
        return self if self.transactions is None else replace(self, transactions=self.transactions.without(numbers))

    def without_access(self, numbers: set[int]) -> Plan:
        return self if self.access is None else replace(self, access=self.access.without(numbers))

    def without_tenants(self, numbers: set[int]) -> Plan:
        return self if self.tenants is None else replace(self, tenants=self.tenants.without(numbers))

    def without_schedules(self, numbers: set[int]) -> Plan:
        return self if self.schedules is None else replace(self, schedules=self.schedules.without(numbers))

    def without_shares(self, numbers: set[int]) -> Plan:
        return self if self.shares is None else replace(self, shares=self.shares.without(numbers))

    def with_source(self, change: Callable[[Plan], Plan]) -> Plan:
        return self if self.mirror is None else replace(self, mirror=replace(self.mirror, source=change(self.mirror.source)))

    def describe(self) -> str:
        return json.dumps(asdict(self.options))


@dataclass(frozen=True, slots=True)
class MirrorPlan:
    """The plan of a mirror simulation: the source cluster, the mirror's settings, and the operator's actions."""

    source: Plan
    settings: dict[str, str]
    created_at_s: float
    fails_over_at_s: float | None = None  # None: it is ended when it has caught up
    repairs: bool = False  # topics with a stopped partition are deleted, and copied again
    restarts: bool = False  # all nodes lose power after a promotion


@dataclass(frozen=True, slots=True)
class EverythingPlan:
    """The plan of an all-features simulation: its topics, its groups, and the disaster recovery drill."""

    topics: tuple[Topic, ...]
    readers: GroupsPlan
    workers: tuple[ShareGroupPlan, ...]
    drill: str
    destination: Plan
    lost_at_s: float  # after this time, nothing reaches the mirror before a failover, or the bucket before a restore


FLEETING = (
    "kill",
    "kill",
    "power",
    "pause",
    "restart",
    "cut one way",
    "cut both",
    "isolate",
    "half open",
    "slow link",
    "lossy link",
    "slow disk",
    "reset",
)
RARE = ("power", "power of all", "bridge", "isolate from clients", "wall clock", "kill at start")
DAMAGE = ("read error", "write error", "sync error", "store error", "rot", "no space")
OLD_ROT = "old rot"
JOURNAL_ROT, JOURNAL_TORN, JOURNAL_FULL = "rot of the journal", "torn journal", "no space for the journal"
WIPE = "wipe"
REPLACE_VOTER_DISK = "replace disk of voter"
OLDER_COPY = "older copy"
DRAIN, DECOMMISSION, BALANCE = "drain", "decommission", "balance"  # by an operator
HANDOVER = "handover"  # an operator moves the leaderships of a node away, and back at once
CHANGE_VOTERS = "change of the voters"  # by an operator
NEW_VERSION, CHANGE_LEVEL = "new version", "change of the level"  # by an operator
NEW_VERSION_OF_ALL = "new version of all"  # all nodes lose their power, and start with today's version
MOVE_NODE = "move of a node"  # to another port
BUSY = "busy"
BUSY_MAX_S = 1.0
STUTTER, SICK_DISK, SICK_LINKS, SICK_DISKS = "stutter", "sick disk", "sick links", "sick disks of all"
OVERLOAD = "overload"  # of one machine that all nodes share
STARVATION = "starvation"  # of one node: it stutters, and its machine counts that as waits for a CPU
FULL_DISK, FULL_DISKS = "full disk", "full disks"
HUNG_DISK = "hung disk"  # a sync takes longer than a session timeout
OBJECT_FAULTS = (
    "objects down",
    "objects flaky",
    "objects slow",
    "objects hang",
    "objects late",
    "objects unanswered",
    "objects garbled",
)
SICKNESSES = (STUTTER, SICK_DISK, SICK_LINKS)  # of one node
HOLDING = ("isolate", "isolate", "cut both", "cut one way", "slow link", "slow disk", "pause")  # of a node that goes on
FELLING = ("kill", "kill", "power", "power", "restart", "kill at start", "reset")


def draw_options(rng: random.Random) -> Options:
    nodes, voters = rng.choice(((3, 3), (3, 3), (3, 3), (5, 3), (5, 5)))
    slow_network, slow_disk = rng.random() < 0.25, rng.random() < 0.25
    options = Options(
        nodes=nodes,
        voters=voters,
        link_delay_s=(0.001, rng.uniform(0.01, 0.05)) if slow_network else (0.0002, 0.002),
        link_loss=rng.choice((0.0, 0.0, 0.0, 0.001, 0.01)),
        client_delay_s=(0.0005, rng.uniform(0.001, 0.02)),
        sync_s=(0.002, rng.uniform(0.01, 0.08)) if slow_disk else (0.0005, 0.003),
        clock_rates=tuple(rng.choice((1.0, 1.0, rng.uniform(0.98, 1.02))) for _ in range(nodes)),
        clock_offsets_s=tuple(rng.uniform(0, 10_000) for _ in range(nodes)),
        wall_offsets_ms=tuple(
            rng.choice((0, rng.randint(-SMALL_OFFSET_MS, SMALL_OFFSET_MS), rng.randint(-86_400_000, 86_400_000)))
            for _ in range(nodes)
        ),
        settings=draw_settings(rng),
    )
    own_stream = random.Random(f"{options.clock_offsets_s} steps")  # so that it shifts no other draw
    return replace(options, steps_per_turn=own_stream.choice((1, 1, 2)) if own_stream.random() < 1 / 4 else 0)


def draw_settings(rng: random.Random) -> dict[str, int]:
    """Return random node settings, with small sizes and short timeouts so that a short run reaches the limits."""
    session_ms = rng.choice((2_000, 600, 600))
    segment_bytes = rng.choice((1024, 2048, 8192, 65536))
    settings = {
        "segment_bytes": segment_bytes,
        "partitions_opened_at_once_max": 1 if segment_bytes in (1024, 65536) else 100,
        "partitions_handled_at_once_max": {1024: 1, 2048: 2, 8192: 4}.get(segment_bytes, 1_000),
        "index_interval_bytes": rng.choice((0, 200, 4096)),
        "checkpoint_interval_bytes": rng.choice((4096, 16384, 1 << 20)),
        "replication_message_bytes": rng.choice((4096, 65536, 1 << 20)),
        "snapshot_every_entries": rng.choice((10, 10, 40, 5_000)),
        "session_timeout_ms": session_ms,
        "heartbeat_interval_ms": min(300, session_ms // 6),
        "replica_lag_time_max_ms": rng.choice((500, 1_000, 3_000, 10_000)),
        "leader_rebalance_interval_s": rng.choice((0, 1, 1, 300)),
        "retention_check_interval_ms": rng.choice((500, 5_000)),
    }
    own_stream = random.Random(str(settings))  # so that they shift no other draw
    return settings | {
        "journal_bytes": own_stream.choice((0, 1 << 16, 1 << 16, 1 << 18, 1 << 21)),
        "segment_files_open_max": own_stream.choice((8, 8, 100_000)),
        "event_id_bytes_total_max": own_stream.choice((0, 1_000, 5_000, 1 << 27)),
        "producer_bytes_total_max": own_stream.choice((0, 4_000, 1 << 27)),
        "coordinator_snapshot_bytes": 0 if segment_bytes == 65536 else 64,
    }


def draw_faults(rng: random.Random, options: Options, heal_at_s: float) -> tuple[Fault, ...]:
    """Return a random fault schedule with a few kinds of faults, and at most one damaged disk.

    Three runs in ten have hardly any faults. Most others also have scenarios of related faults.
    """
    kinds = rng.sample(FLEETING, rng.randint(1, 4)) + rng.sample(RARE, rng.randint(0, 2))
    is_calm = rng.random() < 0.3
    faults = [draw_fault(rng, rng.choice(kinds), heal_at_s) for _ in range(rng.randint(0, 2 if is_calm else 6))]
    for _ in range(0 if is_calm else rng.randint(0, 3)):
        faults += _at_random_time(rng, rng.choice(SCENES)(rng, options.nodes), heal_at_s)
    if rng.random() < 0.3:
        faults += _at_random_time(rng, _damage_then_crash(rng), heal_at_s)
    elif options.nodes > options.voters and rng.random() < 0.5:
        faults.append(draw_fault(rng, WIPE, heal_at_s))
    return tuple(sorted(faults, key=lambda fault: fault.at_s))


def draw_fault(rng: random.Random, kind: str, heal_at_s: float) -> Fault:
    at_s = rng.uniform(FAULTS_BEGIN_S, heal_at_s - 0.5)
    lasts_s = min(_draw_time(rng), heal_at_s - at_s)
    return Fault(round(at_s, 4), kind, rng.choice(ROLES), round(lasts_s, 4), round(rng.random(), 6))


def _draw_time(rng: random.Random) -> float:
    """Return a random fault duration of up to five seconds: short, medium or long with equal probability."""
    return rng.choice((rng.uniform(0.0, 0.3), rng.uniform(0.3, 1.5), rng.uniform(1.0, 5.0)))


def draw_lost_disks(rng: random.Random, faults: tuple[Fault, ...], heal_at_s: float) -> tuple[Fault, ...]:
    """Return faults that replace the disks of one or two voters, in some runs.

    Runs that already damage a disk get none, because no complete replica might remain. A run without other faults may instead
    start a node on an older copy of its disk, which the documentation forbids.
    """
    if not faults:
        return (draw_fault(rng, OLDER_COPY, heal_at_s),) if rng.random() < 0.5 else ()
    if rng.random() < 0.8 or any(fault.kind in (*DAMAGE, WIPE) for fault in faults):
        return ()
    return tuple(draw_fault(rng, REPLACE_VOTER_DISK, heal_at_s) for _ in range(rng.randint(1, 2)))


def draw_journal_faults(rng: random.Random, faults: tuple[Fault, ...], heal_at_s: float) -> tuple[Fault, ...]:
    """Return a random journal fault for one in four of the runs that have faults but no damaged or lost disk."""
    if (
        not faults
        or rng.random() >= 1 / 4
        or any(fault.kind in (*DAMAGE, WIPE, REPLACE_VOTER_DISK, OLDER_COPY) for fault in faults)
    ):
        return ()
    return (draw_fault(rng, rng.choice((JOURNAL_ROT, JOURNAL_ROT, JOURNAL_TORN, JOURNAL_FULL)), heal_at_s),)


def draw_old_rot(rng: random.Random, nodes: int, heal_at_s: float) -> tuple[Fault, ...]:
    """Return faults that corrupt closed segments of one node, and up to two kills, restarts or pauses."""
    victim = rng.randrange(nodes)
    faults = [
        Fault(round(rng.uniform(2.5, heal_at_s - 0.2), 4), OLD_ROT, "any", 0.0, round((victim + rng.random()) / nodes, 6))
        for _ in range(rng.randint(2, 5))
    ]
    faults += [draw_fault(rng, rng.choice(("kill", "restart", "pause")), heal_at_s) for _ in range(rng.randint(0, 2))]
    return tuple(sorted(faults, key=lambda fault: fault.at_s))


def draw_maintenance(rng: random.Random, heal_at_s: float) -> tuple[Fault, ...]:
    """Return faults that drain or decommission nodes, in one run of six."""
    if rng.random() >= 1 / 6:
        return ()
    return tuple(draw_fault(rng, rng.choice((DRAIN, DRAIN, DECOMMISSION)), heal_at_s) for _ in range(rng.randint(1, 3)))


def draw_handovers(rng: random.Random, heal_at_s: float) -> tuple[Fault, ...]:
    """Return faults that move leadership away and back before the clients get a response, in one run of four."""
    if rng.random() >= 1 / 4:
        return ()
    faults = [draw_fault(rng, HANDOVER, heal_at_s) for _ in range(rng.randint(2, 4))]
    return tuple(replace(fault, victim="leader", lasts_s=round(min(1.2, heal_at_s - fault.at_s), 4)) for fault in faults)


def draw_balance(rng: random.Random, heal_at_s: float) -> tuple[Fault, ...]:
    """Return faults that start automatic replica balancing, in one run of five."""
    if rng.random() >= 1 / 5:
        return ()
    return tuple(draw_fault(rng, BALANCE, heal_at_s) for _ in range(rng.randint(1, 2)))


def draw_busy_nodes(rng: random.Random, heal_at_s: float) -> tuple[Fault, ...]:
    """Return faults that slow down a node's event loop, in one run of three.

    They are kept short, because they are expensive to simulate.
    """
    if rng.random() >= 1 / 3:
        return ()
    faults = [draw_fault(rng, BUSY, heal_at_s) for _ in range(rng.randint(1, 4))]
    return tuple(replace(fault, lasts_s=min(fault.lasts_s, BUSY_MAX_S)) for fault in faults)


def draw_sick_nodes(rng: random.Random, heal_at_s: float) -> tuple[Fault, ...]:
    """Return faults that make nodes slow enough to be put on probation, in one run of four."""
    if rng.random() >= 1 / 4:
        return ()
    return tuple(draw_fault(rng, rng.choice((*SICKNESSES, HUNG_DISK)), heal_at_s) for _ in range(rng.randint(1, 3)))


def draw_object_faults(rng: random.Random, heal_at_s: float) -> tuple[Fault, ...]:
    """Return up to five random faults of the object store."""
    return tuple(draw_fault(rng, rng.choice(OBJECT_FAULTS), heal_at_s) for _ in range(rng.choice((0, 1, 2, 3, 5))))


def draw_voter_changes(rng: random.Random, heal_at_s: float) -> tuple[Fault, ...]:
    """Return faults that add or remove Raft voters, and that move nodes to new addresses."""
    changes = [draw_fault(rng, CHANGE_VOTERS, heal_at_s) for _ in range(rng.randint(2, 8))]
    return (*changes, *(draw_fault(rng, MOVE_NODE, heal_at_s) for _ in range(rng.choice((0, 1, 1, 2, 4)))))


def draw_transaction_crashes(rng: random.Random, heal_at_s: float) -> tuple[Fault, ...]:
    """Return faults that crash a node at a random step of ending a transaction, in half of the runs."""
    return tuple(
        Fault(
            round(rng.uniform(FAULTS_BEGIN_S, heal_at_s - 0.5), 4),
            f"{rng.choice(('kill', 'power'))} at {rng.choice(STEPS)}",
            rng.choice((HERE, HERE, COORDINATOR)),
            round(rng.uniform(0.5, 3.0), 4),
            round(rng.random(), 6),
        )
        for _ in range(rng.choice((0, 0, 0, 1, 2, 4)))
    )


# --- scenarios of related faults. Their times are relative to the start of the scenario.


def _delay_then_crash(rng: random.Random, _nodes: int) -> list[Fault]:
    """Return faults that isolate or slow down a node, and then fail it with unreplicated data, up to three times."""
    faults, at_s = [], 0.0
    role, chance = rng.choice(("leader", "leader", "controller", "any")), rng.random()
    for _ in range(rng.randint(1, 3)):
        held_s = rng.uniform(0.05, 1.2)
        faults.append(Fault(at_s, rng.choice(HOLDING), role, held_s + 0.1, chance))
        faults.append(Fault(at_s + held_s, rng.choice(FELLING), role, _draw_time(rng) / 2, chance))
        at_s += held_s + rng.uniform(0.2, 1.5)
        if rng.random() < 0.3:
            chance = rng.random()
    return faults


def _cascading_failures(rng: random.Random, nodes: int) -> list[Fault]:
    """Return faults that take several nodes down one after another, and bring them back in random order."""
    faults, at_s, kind = [], 0.0, rng.choice(("kill", "power", "power", "pause", "isolate"))
    for node in rng.sample(range(nodes), rng.randint(2, nodes)):
        faults.append(Fault(at_s, kind, "any", _draw_time(rng), (node + 0.5) / nodes))
        at_s += rng.uniform(0.05, 1.5)
    return faults


def _rolling_failures(rng: random.Random, nodes: int) -> list[Fault]:
    """Return faults that take each node down once, just after the previous node has returned."""
    faults, at_s, kind = [], 0.0, rng.choice(("restart", "restart", "kill", "power", "pause"))
    for node in rng.sample(range(nodes), nodes):
        lasts_s = rng.uniform(0.05, 0.8)
        faults.append(Fault(at_s, kind, "any", lasts_s, (node + 0.5) / nodes))
        at_s += lasts_s + rng.uniform(0.0, 0.5)
    return faults


def _repeated_fault(rng: random.Random, _nodes: int) -> list[Fault]:
    """Return two to five faults of the same kind that hit the same role in quick succession."""
    faults, at_s = [], 0.0
    kind, role, chance = rng.choice((*FLEETING, "power", "kill at start")), rng.choice(ROLES), rng.random()
    for _ in range(rng.randint(2, 5)):
        faults.append(Fault(at_s, kind, role, rng.uniform(0.02, 0.8), chance))
        at_s += rng.uniform(0.1, 1.0)
    return faults


def _all_at_once(rng: random.Random, _nodes: int) -> list[Fault]:
    return [
        Fault(rng.uniform(0.0, 0.4), rng.choice(FLEETING), rng.choice(ROLES), _draw_time(rng), rng.random())
        for _ in range(rng.randint(3, 5))
    ]


def _damage_then_crash(rng: random.Random) -> list[Fault]:
    """Return a disk fault, followed in half of the cases by a crash or restart of the same role."""
    kind, role, chance = rng.choice(DAMAGE), rng.choice(ROLES), rng.random()
    faults = [Fault(0.0, kind, role, _draw_time(rng), chance)]
    if rng.random() < 0.5:
        faults.append(Fault(rng.uniform(0.0, 1.0), rng.choice(("kill", "power", "restart")), role, _draw_time(rng), chance))
    return faults


SCENES: tuple[Callable[[random.Random, int], list[Fault]], ...] = (
    _delay_then_crash,
    _delay_then_crash,
    _cascading_failures,
    _rolling_failures,
    _repeated_fault,
    _all_at_once,
)


def _at_random_time(rng: random.Random, scene: list[Fault], heal_at_s: float) -> list[Fault]:
    """Shift a list of faults to a random start time, and drop those that would begin too close to `heal_at_s` or later."""
    begin_s = rng.uniform(FAULTS_BEGIN_S, max(FAULTS_BEGIN_S, heal_at_s - 1.5))
    return [
        replace(
            fault,
            at_s=round(begin_s + fault.at_s, 4),
            lasts_s=round(min(fault.lasts_s, heal_at_s - begin_s - fault.at_s), 4),
            chance=round(fault.chance, 6),
        )
        for fault in scene
        if begin_s + fault.at_s < heal_at_s - 0.1
    ]
