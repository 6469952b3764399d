"""The plan of a workload that sends a steady stream of small records."""

import random

from .plan import BEGIN_S, ClientPlan, Op, TopicPlan, WorkloadPlan

SENDS_PER_S = 8  # for each node


def draw_steady(rng: random.Random, nodes: int, lasts_s: float, *, is_spread: bool) -> WorkloadPlan:
    """Generate a steady send workload for one partition per node if `is_spread`, and for a single partition otherwise.

    The plan also has an idle topic with two replicas, whose ISR can never spare a member.
    """
    least = {"min.insync.replicas": rng.choice(("1", "2"))}
    busy, pair = (
        TopicPlan("t0", nodes if is_spread else 1, nodes if not is_spread else 3, least),
        TopicPlan("t1", nodes, 2, least),
    )
    clients = (*[ClientPlan("idempotent")] * busy.partitions, ClientPlan("reader", topics=("t0",)), ClientPlan("admin"))
    count = int((lasts_s - BEGIN_S) * SENDS_PER_S * nodes)
    times = [round(BEGIN_S + (number + rng.random()) / count * (lasts_s - BEGIN_S), 4) for number in range(count)]
    places = [number % busy.partitions for number in range(count)]
    ops = [
        Op(at, place, "send", "t0", place, payload_bytes=20, value=f"v{number}")
        for number, (at, place) in enumerate(zip(times, places, strict=True))
    ]
    return WorkloadPlan((busy, pair), clients, tuple(ops))
