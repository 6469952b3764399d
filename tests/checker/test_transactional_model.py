"""Tests that the checker accepts random histories of concurrent transactions, and finds planted transaction bugs."""

from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumlog.checker.analysis import check
from quorumlog.checker.history import Operation, Outcome, Poll
from tests.checker.model import clean_history, jumbled, planted_history, without_send_offsets
from tests.checker.transactional_model import TRANSACTIONAL_PLANTS, WRITERS, TransactionalCluster

SEEDS = st.integers(min_value=0, max_value=2**32)


def transactional_history(seed: int, steps: int = 120) -> list[Operation]:
    return clean_history(seed, steps, make=TransactionalCluster)


@settings(max_examples=100, deadline=None)
@given(SEEDS)
def test_histories_of_correct_transactions_have_no_anomalies(seed: int) -> None:
    """Concurrent transactions cause no anomalies, even with delayed markers, aborts, unknown outcomes and reads."""
    verdict = check(transactional_history(seed))
    assert verdict.anomalies == ()
    assert verdict.notes == ()


@settings(max_examples=15, deadline=None)
@given(SEEDS)
def test_correct_transactions_are_clean_when_shuffled_or_without_send_offsets(seed: int) -> None:
    history = transactional_history(seed)
    assert check(jumbled(history, Random(seed))).anomalies == ()
    assert check(without_send_offsets(history)).anomalies == ()


def test_the_model_generates_every_kind_of_transaction() -> None:
    """The model generates transactions with every outcome, with several partitions, and with reads.

    Of those with an unknown outcome, some commit and some do not.
    """
    operations = [operation for seed in range(20) for operation in transactional_history(seed)]
    own = [operation for operation in operations if operation.process in WRITERS]
    assert {operation.outcome for operation in own} == set(Outcome)
    assert any(len({step.key for step in operation.steps}) > 1 for operation in own)
    assert any(isinstance(step, Poll) and step.records for operation in own for step in operation.steps)
    read = {value for one in operations for step in one.steps if isinstance(step, Poll) for _, value in step.records}
    unknown = [one for one in own if one.outcome is Outcome.UNKNOWN]
    there = [any(not isinstance(step, Poll) and step.value in read for step in one.steps) for one in unknown]
    assert True in there and False in there


@pytest.mark.parametrize("name", TRANSACTIONAL_PLANTS)
@settings(max_examples=12, deadline=None)
@given(seed=SEEDS)
def test_a_planted_transaction_anomaly_is_reported_and_no_other(name: str, seed: int) -> None:
    """The checker reports a planted transaction anomaly and only its consequences, even if sends have no offsets."""
    kind, plant = TRANSACTIONAL_PLANTS[name]
    history = planted_history(seed, plant, make=TransactionalCluster)
    for told in (history, without_send_offsets(history)):
        kinds = {anomaly.kind for anomaly in check(told).anomalies}
        assert {kind} | plant.implies <= kinds <= {kind} | plant.implies | plant.may_imply
