"""Runs in which machines fail silently, and clients get hints to refresh their metadata."""

import random
from collections import Counter
from itertools import product

from tests.sim.clients.plan import ClientPlan, Op, TopicPlan, WorkloadPlan
from tests.sim.drawn import finish
from tests.sim.plan import Fault, Options, Plan
from tests.sim.world import SimulatedCluster

SETTINGS = {"session_timeout_ms": 600, "heartbeat_interval_ms": 100}  # the hints come before the clients' timeouts
PRODUCERS = (ClientPlan("idempotent"), ClientPlan("idempotent"), ClientPlan("plain"))
PARTITIONS = 6
CLIENT_DELAY_S = 0.02
BURSTS, BATCHES_PER_BURST = 80, 3
LASTS_S, SILENT_S = 5.5, 2.5


def plan_of(seed: int) -> Plan:
    rng = random.Random(f"{seed} dead machines")
    reader = len(PRODUCERS)
    ops = []
    for at in sorted(rng.uniform(1.0, LASTS_S) for _ in range(BURSTS)):
        producer, partition = rng.randrange(len(PRODUCERS)), rng.randrange(PARTITIONS)
        ops += [Op(at, producer, "send", "t0", partition, value=f"v{len(ops) + number}") for number in range(BATCHES_PER_BURST)]
        ops.append(Op(at, reader, "poll"))
    # The victim stores and replicates these batches, but its acknowledgments are lost. A wrong retry would store them twice.
    dies_at, victim = rng.uniform(2.0, 2.5), rng.random()
    for producer, partition in product(range(len(PRODUCERS)), range(PARTITIONS)):
        ops.append(Op(dies_at - 1.5 * CLIENT_DELAY_S, producer, "send", "t0", partition, value=f"v{len(ops)}"))
    faults = (
        Fault(dies_at, "isolate from clients", "any", SILENT_S, victim),
        Fault(dies_at + CLIENT_DELAY_S, "isolate", "any", SILENT_S, victim),
    )
    clients = (*PRODUCERS, ClientPlan("reader", topics=("t0",)), ClientPlan("admin"))
    workload = WorkloadPlan((TopicPlan("t0", PARTITIONS, 3),), clients, tuple(sorted(ops, key=lambda op: op.at)))
    return Plan(seed, Options(client_delay_s=(CLIENT_DELAY_S, CLIENT_DELAY_S), settings=SETTINGS), faults, LASTS_S, workload)


class HintCountingCluster(SimulatedCluster):
    hint_count = 0

    def note(self, event: str) -> None:
        super().note(event)
        nodes = [machine.node for machine in self.machines.values() if machine.node is not None]
        self.hint_count = max(self.hint_count, sum(node.hint_sender.hint_count for node in nodes))


def run(seed: int) -> Counter[str]:
    """Simulate the seed, check the invariants, and count the refresh hints that were sent."""
    world = HintCountingCluster(plan_of(seed))
    finish(world)
    return Counter(runs=1, hints=world.hint_count)
