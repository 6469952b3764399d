"""The plan of the transaction workload, as plain data."""

import random
from dataclasses import dataclass, replace

from .plan import BEGIN_S, COMPRESSIONS, ClientPlan, Op, TopicPlan, WorkloadPlan

INPUT, OUTPUT = "in", "out"
SENDS_PER_S, TRANSACTIONS_PER_S = 8, 4


@dataclass(frozen=True, slots=True)
class WriterPlan:
    """The settings of one simulated transactional producer, whose `name` is its transactional id.

    `version` is the transaction version, 1 or 2 (KIP-890). With `moves`, the producer is a "mover": it reads the topic `in`,
    writes a result for each record to its own partition of `out`, and commits its offsets in the same transaction.
    """

    name: str
    version: int
    timeout_ms: int
    moves: bool


@dataclass(frozen=True, slots=True)
class TransactionOp:
    """One transaction of writer number `writer`, scheduled `at` seconds after the start.

    `ends` is commit, abort, or leave, which simulates a crash with the transaction open. With `usurps`, a second instance with
    the same transactional id runs the transaction concurrently. `more` further transactions follow without a pause.
    """

    at: float
    writer: int
    partitions: tuple[int, ...]  # of `out` that are written to; of a mover, those of `in` that it reads
    count: int
    ends: str
    usurps: bool
    value: str  # what its values begin with; unique in the plan
    more: int = 0


@dataclass(frozen=True, slots=True)
class TransactionsPlan:
    writers: tuple[WriterPlan, ...]
    input_partitions: int
    output_partitions: int
    ops: tuple[TransactionOp, ...]  # by time

    def without(self, numbers: set[int]) -> TransactionsPlan:
        """Return a copy of the plan without the operations at the given indexes."""
        return replace(self, ops=tuple(op for number, op in enumerate(self.ops) if number not in numbers))


def draw_transactions(rng: random.Random, lasts_s: float) -> TransactionsPlan:
    """Generate a random plan for two to four transactional producers, at least one of which also consumes."""
    writers = tuple(_draw_writer(rng, number) for number in range(rng.randint(2, 4)))
    inputs, outputs = rng.randint(1, 2), len(writers) + rng.randint(0, 2)
    ops = [_draw_op(rng, number, writers, inputs, outputs, lasts_s) for number in range(int(lasts_s * TRANSACTIONS_PER_S))]
    return TransactionsPlan(writers, inputs, outputs, tuple(sorted(ops, key=lambda op: op.at)))


def draw_more(rng: random.Random, plan: TransactionsPlan) -> TransactionsPlan:
    """Return the plan with some transactions followed immediately by further ones.

    With transaction version 2, those begin before all markers of the previous transaction are written.
    """
    ops = tuple(replace(op, more=rng.choice((0, 0, 0, 0, 0, 1, 3))) for op in plan.ops)
    return replace(plan, ops=ops)


def _draw_writer(rng: random.Random, number: int) -> WriterPlan:
    # The last one does not end within a run, but soon enough after it for another instance that waits for the offsets of a
    # transaction which was left open.
    timeout_ms = rng.choice((1_500, 3_000, 40_000))
    return WriterPlan(f"x{number}", rng.choice((1, 2, 2)), timeout_ms, moves=number == 0 or rng.random() < 0.3)


def _draw_op(
    rng: random.Random, number: int, writers: tuple[WriterPlan, ...], inputs: int, outputs: int, lasts_s: float
) -> TransactionOp:
    writer = rng.randrange(len(writers))
    among = inputs if writers[writer].moves else outputs
    return TransactionOp(
        round(rng.uniform(BEGIN_S, lasts_s), 4),
        writer,
        tuple(sorted(rng.sample(range(among), rng.randint(1, among)))),
        rng.choice((1, 1, 8)),
        rng.choice(("commit", "commit", "commit", "commit", "abort", "abort", "leave")),
        usurps=rng.random() < 0.12,
        value=f"w{number}",
    )


def draw_transaction_settings(rng: random.Random) -> dict[str, int]:
    """Choose random node settings with few coordinator partitions, so that transactions share a coordinator."""
    return {
        "transaction_state_log_num_partitions": rng.choice((1, 2, 4)),
        "offsets_topic_num_partitions": rng.choice((1, 2)),
        "group_initial_rebalance_delay_ms": 0,
    }


def draw_input(rng: random.Random, nodes: int, plan: TransactionsPlan, lasts_s: float) -> WorkloadPlan:
    """Generate the workload that fills the input topic with an idempotent producer, and reads with read-committed."""
    replicas = min(nodes, 3)
    topics = (TopicPlan(INPUT, plan.input_partitions, replicas), TopicPlan(OUTPUT, plan.output_partitions, replicas))
    clients = (
        ClientPlan("idempotent", compression=rng.choice(COMPRESSIONS), delivery_timeout_s=rng.choice((3.0, 10.0))),
        ClientPlan("reader", topics=(INPUT, OUTPUT), max_wait_s=0.2),
    )
    ops = [
        Op(
            round(rng.uniform(BEGIN_S, lasts_s), 4),
            0,
            "send",
            INPUT,
            rng.randrange(plan.input_partitions),
            count=rng.choice((1, 1, 3)),
            value=f"v{number}",
        )
        for number in range(int(lasts_s * SENDS_PER_S))
    ]
    ops += [Op(round(rng.uniform(BEGIN_S, lasts_s), 4), 1, "poll") for _ in range(int(lasts_s * 4))]
    return WorkloadPlan(topics, clients, tuple(sorted(ops, key=lambda op: op.at)), reads_committed=True)
