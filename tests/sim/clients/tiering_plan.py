"""A plan extension that enables tiered storage for a workload, and adds a topic whose tiering is toggled."""

import random
from dataclasses import replace

from .plan import BEGIN_S, PRODUCERS, ClientPlan, Op, TopicPlan, WorkloadPlan

SWITCHED, BOUNDED = "switched", "bounded"
TIERED = {"remote.storage.enable": "true"}
CHANGES = (
    "remote.storage.enable=false",
    "remote.storage.enable=false",
    "remote.storage.enable=true",
    "remote.storage.enable=true",
    "remote.log.copy.disable=true local.retention.bytes=-2",
    "remote.log.copy.disable=false local.retention.bytes=1000",
)


def draw_tiering_settings(rng: random.Random) -> dict[str, int | str]:
    """Choose random tiered storage settings, with objects smaller or larger than segments and often a tiny cache."""
    own = random.Random(repr(rng.getstate()))  # the other choices of a seed do not depend on these
    return {
        "remote_merge_objects": own.choice((2, 3, 6)),
        "remote_page_objects": own.choice((2, 5, 512)),
        "remote_scrub_interval_s": 30,
        "remote_storage_url": "s3://simulated/cluster",
        "segment_bytes": rng.choice((1024, 1024, 4096)),
        "remote_object_bytes": rng.choice((512, 3000, 20_000)),
        "remote_upload_interval_ms": rng.choice((0, 300, 1_000)),
        "remote_cache_bytes": rng.choice((20_000, 1 << 20)),
        "remote_check_interval_ms": rng.choice((100, 250)),
        "remote_orphan_check_interval_ms": rng.choice((1_000, 3_000)),
        "retention_check_interval_ms": 500,
    }


def with_tiering(rng: random.Random, plan: WorkloadPlan, *, nodes: int, lasts_s: float) -> WorkloadPlan:
    plan = replace(
        plan,
        topics=tuple(_tiered(rng, planned) for planned in plan.topics),
        later=tuple(_tiered(rng, planned) for planned in plan.later),
    )
    if plan.is_about_events:
        return plan
    admin, replicas = len(plan.clients), min(nodes, 3)
    bounded = _tiered(rng, TopicPlan(BOUNDED, 1, replicas, {"retention.bytes": rng.choice(("3000", "6000"))}))
    unlimited = {"retention.bytes": "1000000", "local.retention.bytes": "1000", "remote.log.delete.on.disable": "true"}
    switched = TopicPlan(SWITCHED, 1, replicas, TIERED | unlimited)
    producers = [number for number, client in enumerate(plan.clients) if client.kind in PRODUCERS]
    ops = [
        Op(_time(rng, lasts_s), rng.choice(producers), "send", topic, 0, rng.choice((1, 3)), 200, value=f"{topic}{number}")
        for topic in (BOUNDED, SWITCHED)
        for number in range(30)
    ]
    ops += [Op(_time(rng, lasts_s), admin, "alter-topic", SWITCHED, value=rng.choice(CHANGES)) for _ in range(rng.randint(1, 5))]
    return replace(
        plan,
        topics=(*plan.topics, bounded, switched),
        clients=(*plan.clients, ClientPlan("admin")),
        ops=tuple(sorted((*plan.ops, *ops), key=lambda op: op.at)),
    )


def _tiered(rng: random.Random, topic: TopicPlan) -> TopicPlan:
    local = rng.choice(({"local.retention.bytes": "0"}, {"local.retention.bytes": "2000"}, {"local.retention.ms": "300"}))
    return replace(topic, configs=topic.configs | TIERED | local)


def _time(rng: random.Random, lasts_s: float) -> float:
    return round(rng.uniform(BEGIN_S, lasts_s), 4)
