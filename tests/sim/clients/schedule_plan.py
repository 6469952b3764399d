"""The plan of the delayed-records workload, as plain data."""

import random
from dataclasses import dataclass, replace

from .plan import BEGIN_S, TopicPlan

SENDS_PER_S, CHANGES_PER_S = 14, 1
IDEMPOTENT, PLAIN, TRANSACTORS, ADMIN = (0, 1), 2, (3, 4), 5
GROWTH_CHANCE = 0.5
NEVER_DUE_S = 3_600.0
AT_ONCE, CANCEL = -1.0, -2.0  # in the place of a delay
KINDS_OF_TOPICS: tuple[dict[str, str], ...] = (
    {},
    {"retention.bytes": "2000"},
    {"retention.ms": "1000"},
    {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "0"},
    {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "max.compaction.lag.ms": "700"},
    {"quorumlog.dedup.window.ms": "604800000", "compression.type": "zstd"},
    {"message.timestamp.type": "LogAppendTime"},
)


@dataclass(frozen=True, slots=True)
class ScheduleOp:
    """One scheduled operation of the delayed-records workload.

    `action` is send for a producer; commit, abort or vanish for a transactional producer; and compact, delete or grow for the
    admin.
    """

    at: float
    client: int
    action: str
    topic: str
    partition: int
    delays_s: tuple[float, ...] = ()  # of each record


@dataclass(frozen=True, slots=True)
class SchedulesPlan:
    topics: tuple[TopicPlan, ...]
    ops: tuple[ScheduleOp, ...]

    def without(self, numbers: set[int]) -> SchedulesPlan:
        return replace(self, ops=tuple(op for number, op in enumerate(self.ops) if number not in numbers))


def draw_schedule_settings(rng: random.Random) -> dict[str, int]:
    return {
        "segment_bytes": rng.choice((1024, 1024, 2048, 8192)),
        "retention_check_interval_ms": 500,
        "log_cleaner_backoff_ms": rng.choice((100, 500)),
        "transaction_state_log_num_partitions": 1,
    }


def draw_schedules(rng: random.Random, nodes: int, lasts_s: float) -> SchedulesPlan:
    topics = tuple(
        TopicPlan(f"s{number}", 1, min(nodes, 3), {"quorumlog.delay.enable": "true"} | rng.choice(KINDS_OF_TOPICS))
        for number in range(rng.randint(1, 2))
    )
    never_due = rng.choice((0.0, 0.03, 0.15))
    ops = [_draw_send(rng, rng.choice(topics), lasts_s, never_due) for _ in range(int(lasts_s * SENDS_PER_S))]
    for _ in range(int(lasts_s * rng.choice((0, CHANGES_PER_S)))):
        topic = rng.choice(topics)
        action = "compact" if "cleanup.policy" in topic.configs else "delete"
        ops.append(ScheduleOp(round(rng.uniform(BEGIN_S, lasts_s), 4), ADMIN, action, topic.name, 0))
    if rng.random() < GROWTH_CHANCE:
        ops = _with_growth(rng, ops, topics[0].name, round(rng.uniform(BEGIN_S, lasts_s / 2), 4))
    return SchedulesPlan(topics, tuple(sorted(ops, key=lambda op: op.at)))


def _with_growth(rng: random.Random, ops: list[ScheduleOp], topic: str, at: float) -> list[ScheduleOp]:
    """Return the operations with the topic growing to two partitions at time `at`, and later ones spread over both.

    A key can then go to either partition, as when producers see the growth at different times.
    """
    spread = [replace(op, partition=rng.randrange(2)) if op.topic == topic and op.at > at else op for op in ops]
    return [*spread, ScheduleOp(at, ADMIN, "grow", topic, 0)]


def _draw_send(rng: random.Random, topic: TopicPlan, lasts_s: float, never_due: float) -> ScheduleOp:
    client = rng.choice((*IDEMPOTENT, *IDEMPOTENT, PLAIN, *TRANSACTORS))
    action = rng.choice(("commit", "commit", "commit", "abort", "abort", "vanish")) if client in TRANSACTORS else "send"
    delays = [
        NEVER_DUE_S
        if rng.random() < never_due
        else rng.choice((AT_ONCE, AT_ONCE, CANCEL, 0.0, round(rng.uniform(0, 0.5), 3), round(rng.uniform(0, 5), 3)))
        for _ in range(rng.choice((1, 1, 3, 6)))
    ]
    if client in TRANSACTORS:  # `compaction-keeps-last` does not know aborted records
        delays = [0.0 if delay == AT_ONCE and "cleanup.policy" in topic.configs else delay for delay in delays]
    return ScheduleOp(round(rng.uniform(BEGIN_S, lasts_s), 4), client, action, topic.name, 0, tuple(delays))
