"""A plan extension that deletes records from a topic while producers keep writing to it."""

import random
from dataclasses import replace

from .plan import BEGIN_S, PRODUCERS, ClientPlan, Op, TopicPlan, WorkloadPlan

TOPIC = "shorter"
HIGH_WATERMARK = -1
SHARE = 0.4  # of the runs


def with_deletions(rng: random.Random, plan: WorkloadPlan, *, nodes: int, lasts_s: float) -> WorkloadPlan:
    """Return the plan, in 40% of the runs extended by a topic whose records an admin client deletes.

    No consumer reads that topic; only the invariant checks do.
    """
    if rng.random() >= SHARE:
        return plan
    topic = TopicPlan(TOPIC, rng.randint(1, 2), min(nodes, rng.choice((3, 3, 5))))
    producers = [number for number, client in enumerate(plan.clients) if client.kind in PRODUCERS]
    times = sorted(round(rng.uniform(BEGIN_S, lasts_s), 4) for _ in range(30))
    sends = [
        Op(at, rng.choice(producers), "send", TOPIC, rng.randrange(topic.partitions), rng.choice((1, 3)), 100, value=f"d{number}")
        for number, at in enumerate(times)
    ]
    deleter, at, deletions = len(plan.clients), BEGIN_S, []
    while (at := at + rng.choice((rng.uniform(0.0, 0.2), rng.uniform(0.2, 1.5)))) < lasts_s:
        offset = rng.choice((HIGH_WATERMARK, HIGH_WATERMARK, rng.randint(0, 40)))
        deletions.append(Op(round(at, 4), deleter, "delete-records", TOPIC, rng.randrange(topic.partitions), offset))
    return replace(
        plan,
        topics=(*plan.topics, topic),
        clients=(*plan.clients, ClientPlan("admin")),
        ops=tuple(sorted((*plan.ops, *sends, *deletions), key=lambda op: op.at)),
    )
