"""The plan of the share group workload: group settings, the records to send, and when members join and leave."""

import random
from dataclasses import dataclass, replace

from quorumlog.metadata.features.shares import FINISHED_RETENTION

from .compaction_plan import draw_compaction_settings
from .group_plan import GroupOp, _draw_lives
from .plan import BEGIN_S, COMPRESSIONS, Op, TopicPlan

JOBS, LETTERS = "jobs", "dlq.jobs"
SENDS_PER_S = 8


@dataclass(frozen=True, slots=True)
class ShareGroupPlan:
    """The topics, settings and member behaviour of one simulated share group.

    `failures` is the fraction of deliveries that members release, reject or never acknowledge.
    """

    name: str
    topics: tuple[str, ...]
    settings: dict[str, str]
    max_records: int
    is_exact: bool
    failures: float
    work_s: float
    is_summoned: bool = False  # the nodes take its members for librdkafka
    has_own_workers: bool = False  # or for quorumlog's own client


@dataclass(frozen=True, slots=True)
class SharesPlan:
    topic: TopicPlan
    compression: str
    groups: tuple[ShareGroupPlan, ...]
    sends: tuple[Op, ...]
    ops: tuple[GroupOp, ...]

    def without(self, numbers: set[int]) -> SharesPlan:
        return replace(self, sends=tuple(op for number, op in enumerate(self.sends) if number not in numbers))


def draw_share_settings(rng: random.Random) -> dict[str, int]:
    """Choose random node settings with short share group timeouts, and an offsets topic that is compacted often."""
    return draw_compaction_settings(rng) | {
        "group_share_min_session_timeout_ms": 100,
        "group_share_min_heartbeat_interval_ms": 10,
        "group_share_min_record_lock_duration_ms": 1_000,
        "group_share_session_timeout_ms": rng.choice((2_000, 4_000)),
        "group_share_heartbeat_interval_ms": 500,
    }


def draw_shares(rng: random.Random, nodes: int, lasts_s: float, more_topics: tuple[str, ...]) -> SharesPlan:
    configs = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"} if rng.random() < 0.15 else {}
    topic = TopicPlan(JOBS, rng.choice((1, 2, 3)), min(nodes, 3), configs)
    groups = tuple(_draw_group(rng, f"s{number}", (JOBS, *more_topics)) for number in range(rng.choice((1, 1, 2))))
    groups = tuple(replace(group, has_own_workers=group.is_exact and not group.is_summoned) for group in groups)
    keys = rng.choice((2, 7, 30))
    times = sorted(round(rng.uniform(BEGIN_S, lasts_s), 4) for _ in range(int(lasts_s * SENDS_PER_S)))
    sends = [
        Op(at, 0, "send", JOBS, rng.randrange(topic.partitions), rng.choice((1, 1, 3, 10)), keys=keys, value=f"j{number}")
        for number, at in enumerate(times)
    ]
    ops = [
        op
        for group in range(len(groups))
        for member in range(rng.randint(2, 3))
        for op in _draw_lives(rng, group, member, lasts_s)
    ]
    compression = rng.choice(COMPRESSIONS)
    if len(groups) == 1 and not configs and rng.random() < 0.5:  # as in a queue, the group has the name of its topic
        topic = replace(topic, configs={FINISHED_RETENTION: rng.choice(("0", "300", "2000"))})
        groups = (replace(groups[0], name=JOBS),)
    return SharesPlan(topic, compression, groups, tuple(sends), tuple(sorted(ops, key=lambda op: op.at)))


def _draw_group(rng: random.Random, name: str, topics: tuple[str, ...]) -> ShareGroupPlan:
    is_ordered = rng.random() < 0.5
    settings = {
        "share.auto.offset.reset": "earliest",
        "share.record.lock.duration.ms": rng.choice(("1000", "2000")),
        "share.delivery.count.limit": rng.choice(("2", "3", "5")),
        "share.partition.max.record.locks": "100",
        "share.partition.max.waiting.records": rng.choice(("100", "10000")),
        "share.isolation.level": rng.choice(("read_committed", "read_committed", "read_uncommitted")),
        "share.ordering": "key" if is_ordered else "none",
        "share.backoff.ms": rng.choice(("0", "50", "300")),
        "share.backoff.max.ms": "600",
        "share.record.expiry.ms": rng.choice(("-1", "-1", "-1", "1500")),
        "errors.deadletterqueue.topic.name": LETTERS,
        "errors.deadletterqueue.copy.record.enable": "true",
        "errors.deadletterqueue.expired.enable": "true",
    }
    settings |= {
        "share.member.max.record.locks": rng.choice(("-1", "-1", "1", "10")),
        "share.acquire.mode": rng.choice(("batch_optimized", "record_limit")),
        "share.assignor": rng.choice(("simple", "all")),
        "share.backoff.crashes.enable": rng.choice(("false", "true")),
    }
    return ShareGroupPlan(
        name,
        topics,
        settings,
        max_records=rng.choice((1, 5, 5, 500)),
        is_exact=rng.random() < 0.5,
        failures=rng.choice((0.05, 0.2) if is_ordered else (0.05, 0.2, 0.5)),
        work_s=rng.choice((0.0, 0.02, 0.1)),
        is_summoned=rng.random() < 0.5,
    )
