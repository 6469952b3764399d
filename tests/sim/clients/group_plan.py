"""The plan of the consumer group workload: when members join, leave, stall and crash."""

import random
from dataclasses import dataclass, replace

from .plan import BEGIN_S, COMPRESSIONS, ClientPlan, Op, TopicPlan, WorkloadPlan

EAGER, COOPERATIVE, CONSUMER, MIXED, SIMPLE = "eager", "cooperative", "consumer", "mixed", "simple"
STREAMS = "streams"
SENDS_PER_S = 12
POLLS_PER_S = 2


@dataclass(frozen=True, slots=True)
class GroupPlan:
    """The protocol, topics, member count and timeouts of one simulated consumer group.

    `protocol` is eager or cooperative (classic), consumer (KIP-848), streams (KIP-1071), simple (no members) or mixed. The
    members of a mixed group alternate between classic and KIP-848, so the group changes its protocol.

    The first `statics` members keep their instance id across restarts.
    """

    name: str
    protocol: str
    topics: tuple[str, ...]
    members: int
    statics: int
    session_timeout_s: float
    rebalance_timeout_s: float
    heartbeat_s: float
    commit_every_s: float
    assignor: str = "uniform"

    def speaks(self, member: int, life: int) -> str:
        """Return the group protocol that a member uses in its incarnation number `life`."""
        if self.protocol != MIXED:
            return self.protocol
        return (COOPERATIVE, CONSUMER)[(member + life) % 2]


@dataclass(frozen=True, slots=True)
class GroupOp:
    """One action of the group workload, scheduled `at` seconds after the start.

    A member can join, leave, crash, or stall for `lasts_s` seconds. A non-member can fetch or commit offsets.
    """

    at: float
    group: int
    member: int
    action: str
    lasts_s: float = 0.0


@dataclass(frozen=True, slots=True)
class GroupsPlan:
    groups: tuple[GroupPlan, ...]
    ops: tuple[GroupOp, ...]  # by time

    def without(self, numbers: set[int]) -> GroupsPlan:
        """Return a copy of the plan without the operations at the given indexes."""
        return replace(self, ops=tuple(op for number, op in enumerate(self.ops) if number not in numbers))


def draw_groups(rng: random.Random, topics: tuple[str, ...], lasts_s: float, *, may_be_simple: bool = True) -> GroupsPlan:
    """Generate a random plan for one to three consumer groups, sometimes with a memberless and a Streams group."""
    groups = [_draw_group(rng, f"g{number}", topics) for number in range(rng.randint(1, 3))]
    if may_be_simple and rng.random() < 0.4:
        groups.append(replace(_draw_group(rng, "simple", topics), protocol=SIMPLE, members=0, statics=0))
    ops = [op for number, group in enumerate(groups) for op in _draw_ops(rng, number, group, lasts_s)]
    if rng.random() < 0.4:
        groups.append(replace(_draw_group(rng, "app", topics), protocol=STREAMS))
        ops += _draw_ops(rng, len(groups) - 1, groups[-1], lasts_s)
    return GroupsPlan(tuple(groups), tuple(sorted(ops, key=lambda op: op.at)))


def _draw_group(rng: random.Random, name: str, topics: tuple[str, ...]) -> GroupPlan:
    members = rng.randint(1, 4)
    return GroupPlan(
        name,
        rng.choice((EAGER, COOPERATIVE, CONSUMER, CONSUMER, MIXED)),
        tuple(sorted(rng.sample(topics, rng.randint(1, len(topics))))),
        members,
        rng.choice((0, 0, 0, 1, members)),
        session_timeout_s=rng.choice((1.0, 2.0, 4.0)),
        rebalance_timeout_s=rng.choice((1.5, 3.0)),
        heartbeat_s=rng.choice((0.1, 0.3)),
        commit_every_s=rng.choice((0.1, 0.3, 1.0)),
        assignor=rng.choice(("uniform", "range")),
    )


def _draw_ops(rng: random.Random, number: int, group: GroupPlan, lasts_s: float) -> list[GroupOp]:
    ops = [GroupOp(_time(rng, lasts_s), number, 0, "fetch") for _ in range(rng.randint(2, 8))]
    if group.protocol == SIMPLE:
        ops += [GroupOp(_time(rng, lasts_s), number, 0, "commit") for _ in range(int(lasts_s * rng.choice((2, 8))))]
    for member in range(group.members):
        ops += _draw_lives(rng, number, member, lasts_s)
    return ops


def _draw_lives(rng: random.Random, group: int, member: int, lasts_s: float) -> list[GroupOp]:
    """Generate a random sequence of joins, stalls, leaves and crashes for one group member."""
    ops, at = [], rng.uniform(BEGIN_S, rng.choice((BEGIN_S + 0.3, lasts_s / 2)))
    while at < lasts_s:
        ops.append(GroupOp(round(at, 4), group, member, "join"))
        begun, at = at, at + rng.choice((rng.uniform(0.2, 2.0), rng.uniform(1.0, lasts_s), lasts_s))
        if rng.random() < 0.4 and at - begun > 0.5:
            stalls_at = rng.uniform(begun + 0.3, min(at, lasts_s))
            ops.append(GroupOp(round(stalls_at, 4), group, member, "stall", round(rng.uniform(0.1, 6.0), 4)))
        if at < lasts_s and (member or rng.random() < 0.5):
            ops.append(GroupOp(round(at, 4), group, member, rng.choice(("leave", "leave", "crash"))))
            at += rng.choice((0.0, rng.uniform(0.0, 1.0), rng.uniform(0.0, 4.0), lasts_s if member else 0.5))
        else:
            return ops
    return ops


def _time(rng: random.Random, lasts_s: float) -> float:
    return round(rng.uniform(BEGIN_S, lasts_s), 4)


def draw_group_settings(rng: random.Random) -> dict[str, int]:
    """Choose random node settings with very short group timeouts, and few offsets partitions for groups to share."""
    settings = {
        "group_min_session_timeout_ms": 100,
        "group_consumer_min_session_timeout_ms": 100,
        "group_consumer_min_heartbeat_interval_ms": 10,
        "group_initial_rebalance_delay_ms": rng.choice((0, 0, 200)),
        "group_consumer_session_timeout_ms": rng.choice((1_000, 2_000, 4_000)),
        "group_consumer_heartbeat_interval_ms": rng.choice((100, 300)),
        "offsets_commit_timeout_ms": rng.choice((500, 2_000, 5_000)),
        "offsets_topic_num_partitions": rng.choice((1, 2, 4)),
    }
    of_streams = {name.replace("consumer", "streams"): value for name, value in settings.items() if "consumer" in name}
    of_streams["group_streams_initial_rebalance_delay_ms"] = settings["group_initial_rebalance_delay_ms"]
    return settings | of_streams | {"group_streams_num_standby_replicas": 1}


def draw_produced(rng: random.Random, nodes: int, lasts_s: float) -> WorkloadPlan:
    """Generate a random producer workload for groups to consume, on topics that retain all records."""
    names = [f"t{number}" for number in range(rng.randint(1, 2))]
    topics = tuple(TopicPlan(name, rng.choice((1, 2, 4, 6)), min(nodes, 3)) for name in names)
    clients = (
        ClientPlan("idempotent", compression=rng.choice(COMPRESSIONS), delivery_timeout_s=rng.choice((3.0, 10.0))),
        ClientPlan("plain", delivery_timeout_s=3.0),
        ClientPlan("reader", topics=tuple(names), max_wait_s=0.2),
        ClientPlan("admin"),
    )
    ops = [_draw_send(rng, number, topics, lasts_s) for number in range(int(lasts_s * SENDS_PER_S))]
    ops += [Op(_time(rng, lasts_s), 2, "poll") for _ in range(int(lasts_s * POLLS_PER_S))]
    if rng.random() < 0.3:
        grown = rng.choice(topics)
        ops.append(Op(_time(rng, lasts_s), 3, "create-partitions", grown.name, count=grown.partitions + 2))
        ops += [replace(_draw_send(rng, 10_000 + n, (grown,), lasts_s), partition=grown.partitions + n % 2) for n in range(10)]
    return WorkloadPlan(topics, clients, tuple(sorted(ops, key=lambda op: op.at)))


def draw_growing(rng: random.Random, nodes: int, lasts_s: float) -> WorkloadPlan:
    """Generate a random workload for one topic that gains partitions once or twice while preserving key order.

    The growth wait is so long that no group stops waiting for a first commit.
    """
    topic = TopicPlan("t0", rng.choice((1, 2, 3)), min(nodes, 3), {"quorumlog.growth.wait.ms": "3600000"})
    clients = (ClientPlan("idempotent", delivery_timeout_s=10.0), ClientPlan("plain", delivery_timeout_s=3.0))
    clients += (ClientPlan("reader", topics=(topic.name,)), ClientPlan("admin"))
    counts, ops = {0.0: topic.partitions}, []
    for at in sorted(_time(rng, lasts_s) for _ in range(rng.randint(1, 2))):
        counts[at] = max(counts.values()) * rng.choice((2, 2, 3))
        ops.append(Op(at, 3, "grow-in-order", topic.name, count=counts[at], value=str(rng.choice((0.0, 0.2, 1.5)))))
    if len(ops) == 2 and rng.random() < 0.5:
        del counts[ops[0].at]  # the producers miss the first growth, so its partitions are empty when they become parents
    for number in range(int(2 * lasts_s * SENDS_PER_S)):
        send = _draw_send(rng, number, (topic,), lasts_s)
        ops.append(replace(send, partition=rng.randrange(max(count for at, count in counts.items() if at <= send.at))))
    return WorkloadPlan((topic,), clients, tuple(sorted(ops, key=lambda op: op.at)))


def _draw_send(rng: random.Random, number: int, topics: tuple[TopicPlan, ...], lasts_s: float) -> Op:
    topic = rng.choice(topics)
    partition, count = rng.randrange(topic.partitions), rng.choice((1, 1, 3, 10))
    producer = rng.choice((0, 0, 1))
    return Op(_time(rng, lasts_s), producer, "send", topic.name, partition, count=count, payload_bytes=20, value=f"v{number}")
