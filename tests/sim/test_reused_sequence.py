"""Tests that a producer that reuses a sequence after an abort, in the same epoch, loses no committed record.

Few random plans have this order of transactions, so this one has nothing else.
"""

import random

import pytest

from tests.sim.clients.transaction_plan import TransactionOp, TransactionsPlan, WriterPlan, draw_input
from tests.sim.clients.transactor import GOES_BACK_EVERY
from tests.sim.mutants import find
from tests.sim.plan import Options, Plan
from tests.sim.run import run_plan

LASTS_S = 1.0


def plan() -> Plan:
    ends = [*["abort"] * GOES_BACK_EVERY, "commit", "commit"]
    ops = tuple(TransactionOp(LASTS_S, 0, (0,), 1, end, usurps=False, value=f"w{number}") for number, end in enumerate(ends))
    transactions = TransactionsPlan((WriterPlan("x", version=1, timeout_ms=3_000, moves=False),), 1, 1, ops)
    options = Options(settings={"transaction_state_log_num_partitions": 1, "offsets_topic_num_partitions": 1})
    workload = draw_input(random.Random(0), options.nodes, transactions, LASTS_S)
    return Plan(0, options, (), LASTS_S, workload, transactions=transactions)


def test_reusing_a_sequence_after_an_abort_loses_no_record() -> None:
    assert run_plan(plan()).failure is None


@pytest.mark.planted
def test_the_loss_is_seen_if_the_leader_takes_the_batch_for_a_retry() -> None:
    with find("takes-a-reused-sequence-for-a-repeat").planted():
        failure = run_plan(plan()).failure
    assert failure == f"lost-transaction: x: ('w{GOES_BACK_EVERY}.0.0',) were committed, and cannot be read"
