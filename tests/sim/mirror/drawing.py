"""Generates random plans for the mirror simulation: the source's topics and traffic, and all faults."""

import random
from dataclasses import replace

from tests.sim.clients.plan import BEGIN_S, COMPRESSIONS, ClientPlan, Op, TopicPlan, WorkloadPlan
from tests.sim.plan import (
    FAULTS_BEGIN_S,
    ROLES,
    Fault,
    MirrorPlan,
    Options,
    Plan,
    draw_faults,
    draw_handovers,
    draw_lost_disks,
    draw_options,
)

PLAIN, KEYED, REWRITTEN, LATER = "plain", "keyed", "rewritten", "later"  # transactions go to the first two
CUT_OFF, RESET_LINES, PAUSE_MIRROR = "cut from the source", "reset of the lines to the source", "pause of the mirror"
UNCLEAN_ELECTION = "unclean election"
UNCLEAN_ELECTION_S = 3.5
FAULTS_LAST_S = (4.5, 7.0)
SENDS_PER_S = 14
ADMIN, REMAKER = 2, 3  # numbers of clients
ALONE = ("kill", "power", "restart", "pause", "reset", "isolate from clients", "slow disk")  # faults of a single node
NOT_AT_THE_SOURCE = ("rot", "read error", "wall clock")  # its disks tell what it has committed, and its clocks end transactions


def draw_mirror_plan(seed: int) -> Plan:
    """Return the seed's random plan for a mirror's cluster and its source, with faults in both."""
    rng = random.Random(f"{seed} plan with mirror")
    lasts_s = rng.uniform(*FAULTS_LAST_S)
    options = _draw_options(rng, nodes=3, voters=3)
    faults = draw_faults(rng, options, lasts_s)
    faults += (*draw_lost_disks(rng, faults, lasts_s), *draw_handovers(rng, lasts_s))
    faults += _random_faults(rng, (CUT_OFF, CUT_OFF, CUT_OFF, RESET_LINES, PAUSE_MIRROR), lasts_s)
    settings = {
        "topics.pattern": ".*",
        "groups.pattern": ".*",
        "sync.interval.ms": rng.choice(("300", "500", "1000")),
        "throttle.bytes.per.second": rng.choice(("0", "0", "0", "4000")),
    }
    source = _draw_source(rng, seed, lasts_s)
    settings["bootstrap.servers"] = ",".join(f"node-{1 + number}:19092" for number in range(source.options.nodes))
    mirror = MirrorPlan(
        source,
        settings,
        created_at_s=rng.choice((0.0, 0.0, round(rng.uniform(0.0, lasts_s / 2), 4))),
        fails_over_at_s=round(rng.uniform(lasts_s / 2, lasts_s), 4) if rng.random() < 0.35 else None,
        repairs=rng.random() < 0.5,
        restarts=rng.random() < 0.2,
    )
    return Plan(seed, options, _by_time(faults), lasts_s, WorkloadPlan((), (), ()), mirror=mirror)


def _draw_options(rng: random.Random, *, nodes: int, voters: int) -> Options:
    options = draw_options(rng)
    settings = {
        "segment_bytes": rng.choice((1024, 1024, 2048, 8192)),
        "log_cleaner_backoff_ms": rng.choice((100, 500)),
        "offsets_topic_num_partitions": 1,
        "transaction_state_log_num_partitions": 1,
    }
    return replace(options, nodes=nodes, voters=voters, settings=options.settings | settings)


def _draw_source(rng: random.Random, seed: int, lasts_s: float) -> Plan:
    """Return a random plan for a source cluster of one or three nodes.

    In some plans, a topic is recreated or loses committed records.
    """
    rewriting = rng.choice((None, None, None, "again", UNCLEAN_ELECTION))
    nodes = 3 if rewriting == UNCLEAN_ELECTION or rng.random() < 0.3 else 1
    options = replace(_draw_options(rng, nodes=nodes, voters=nodes), wall_offsets_ms=())
    if rewriting == UNCLEAN_ELECTION:
        quick = {"replica_lag_time_max_ms": 500, "session_timeout_ms": 600, "heartbeat_interval_ms": 100}
        options = replace(options, settings=options.settings | quick)
        at_s = round(rng.uniform(0.5, lasts_s - UNCLEAN_ELECTION_S), 4)
        faults = (Fault(at_s, UNCLEAN_ELECTION, "leader", UNCLEAN_ELECTION_S, round(rng.random(), 6)),)
    elif nodes == 1:
        faults = _random_faults(rng, ALONE, lasts_s)
    else:
        faults = tuple(fault for fault in draw_faults(rng, options, lasts_s) if fault.kind not in NOT_AT_THE_SOURCE)
    return Plan(-1 - seed, options, _by_time(faults), lasts_s, _draw_traffic(rng, nodes, lasts_s, rewriting))


def _random_faults(rng: random.Random, kinds: tuple[str, ...], lasts_s: float) -> tuple[Fault, ...]:
    faults = []
    for _ in range(rng.randint(0, 4)):
        at_s = round(rng.uniform(FAULTS_BEGIN_S / 2, lasts_s - 0.3), 4)
        for_s = round(min(rng.uniform(0.0, rng.choice((0.3, 1.0, 3.0))), lasts_s - at_s), 4)
        faults.append(Fault(at_s, rng.choice(kinds), rng.choice(ROLES), for_s, round(rng.random(), 6)))
    return tuple(faults)


def _by_time(faults: tuple[Fault, ...]) -> tuple[Fault, ...]:
    return tuple(sorted(faults, key=lambda fault: fault.at_s))


def _draw_traffic(rng: random.Random, nodes: int, lasts_s: float, rewriting: str | None) -> WorkloadPlan:
    def some_time(after_s: float = BEGIN_S) -> float:
        return round(rng.uniform(after_s, lasts_s), 4)

    def sends(topic: str, partition: int, count: float, after_s: float = BEGIN_S) -> list[Op]:
        return [
            Op(
                some_time(after_s),
                rng.choice((0, 0, 1)),
                "send",
                topic,
                partition,
                count=rng.choice((1, 1, 3, 10)),
                payload_bytes=rng.choice((0, 20, 100)),
                keys=7 if topic == KEYED else 0,
                value=f"{topic}.{partition}.{number}",
            )
            for number in range(int(count))
        ]

    compaction = {
        "cleanup.policy": "compact",
        "min.cleanable.dirty.ratio": "0",
        "delete.retention.ms": rng.choice(("86400000", "86400000", "86400000", "300")),
    }
    stamps = {"message.timestamp.type": "LogAppendTime"} if rng.random() < 0.2 else {}
    topics, later = [TopicPlan(PLAIN, 1, nodes, stamps), TopicPlan(KEYED, 1, nodes, compaction)], []
    share = lasts_s * SENDS_PER_S / 3
    ops = sends(PLAIN, 0, share) + sends(KEYED, 0, share * 1.5)
    for _ in range(rng.choice((0, 0, 1, 3))):
        at_s = some_time()
        ops.append(Op(at_s, ADMIN, "delete-records", PLAIN, count=rng.choice((-1, int(at_s * rng.uniform(1, 12))))))
    if rng.random() < 0.3:
        at_s = some_time()
        ops += [Op(at_s, ADMIN, "create-partitions", PLAIN, count=2), *sends(PLAIN, 1, 6, at_s)]
    if rng.random() < 0.2:
        at_s = some_time()
        later.append(TopicPlan(LATER, 1, nodes))
        ops += [Op(at_s, ADMIN, "create-topic", LATER), *sends(LATER, 0, 6, at_s)]
    if rewriting == UNCLEAN_ELECTION:
        topics.append(TopicPlan(REWRITTEN, 1, 2, {"unclean.leader.election.enable": "true", "min.insync.replicas": "1"}))
        ops += [replace(op, count=1) for op in sends(REWRITTEN, 0, share * 2)]  # then the batches of both histories line up
    elif rewriting is not None:
        at_s = round(rng.uniform(1.0, lasts_s - 1.0), 4)
        topics.append(TopicPlan(REWRITTEN, 2, nodes))
        ops += [Op(at_s, REMAKER, "delete-topic", REWRITTEN), Op(at_s + 0.01, REMAKER, "create-topic", REWRITTEN)]
        ops += [replace(op, count=1) for op in sends(REWRITTEN, 0, share) + sends(REWRITTEN, 1, 3)]
    clients = (
        ClientPlan("idempotent", compression=rng.choice(COMPRESSIONS), delivery_timeout_s=3.0),
        ClientPlan("plain", compression=rng.choice(COMPRESSIONS), delivery_timeout_s=3.0),
        ClientPlan("admin"),
        ClientPlan("admin"),
    )
    return WorkloadPlan(tuple(topics), clients, tuple(sorted(ops, key=lambda op: op.at)), tuple(later))
