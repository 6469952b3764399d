"""Tests that the checker accepts random histories of a model cluster, and finds each anomaly planted in them."""

from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumlog.checker.analysis import check
from tests.checker.model import ALLOWED_PLANTS, PLANTS, clean_history, is_planter, jumbled, planted_history, without_send_offsets

# Batches that interleave, and subscribers that are rebalanced.
ALLOWED_IN_THE_MODEL = {"int-send-skip", "G0", "poll-skip", "nonmonotonic-poll"}

SEEDS = st.integers(min_value=0, max_value=2**32)


@settings(max_examples=60, deadline=None)
@given(SEEDS)
def test_histories_of_a_correct_log_have_no_anomalies(seed: int) -> None:
    """Offset gaps, unknown and failed operations, aborts, rebalances and interleaved batches are not anomalies."""
    history = clean_history(seed)
    verdict = check(history)
    assert verdict.anomalies == ()
    assert {anomaly.kind for anomaly in verdict.allowed} <= ALLOWED_IN_THE_MODEL
    assert verdict.notes == ()


@settings(max_examples=15, deadline=None)
@given(SEEDS)
def test_a_correct_log_is_clean_in_any_order_of_lines_and_without_offsets_of_sends(seed: int) -> None:
    """A correct history has no anomalies even if its lines are shuffled, or its sends have no offsets.

    Real histories are ordered by completion or merged from several files, and many clients report no offsets.
    """
    history = clean_history(seed)
    assert check(jumbled(history, Random(seed))).anomalies == ()
    assert check(without_send_offsets(history)).anomalies == ()


@pytest.mark.parametrize("kind", PLANTS)
@settings(max_examples=8, deadline=None)
@given(seed=SEEDS)
def test_a_planted_anomaly_is_named_and_no_other(kind: str, seed: int) -> None:
    """The checker reports each planted forbidden anomaly, and otherwise only the anomalies that follow from it."""
    plant = PLANTS[kind]
    kinds = {anomaly.kind for anomaly in check(planted_history(seed, plant)).anomalies}
    assert {kind} | plant.implies <= kinds <= {kind} | plant.implies | plant.may_imply


@pytest.mark.parametrize("kind", ALLOWED_PLANTS)
@settings(max_examples=8, deadline=None)
@given(seed=SEEDS)
def test_a_planted_allowed_anomaly_is_reported_as_allowed(kind: str, seed: int) -> None:
    """A planted anomaly that a correct cluster may show is reported as allowed, with the planted operations."""
    history = planted_history(seed, ALLOWED_PLANTS[kind])
    verdict = check(history)
    assert verdict.anomalies == ()
    named = [anomaly for anomaly in verdict.allowed if all(is_planter(history[place].process) for place in anomaly.operations)]
    assert [anomaly.kind for anomaly in named] == [kind]
