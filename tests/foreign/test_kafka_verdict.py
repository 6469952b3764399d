"""Tests of how Apache Kafka's tests are selected, and of which results fail the run."""

import pytest

from tests.foreign.kafka import selection, verdict
from tests.foreign.kafka.differences import DIFFERENCES
from tests.foreign.kafka.verdict import Difference, Kind
from tests.foreign.kafka.workers import Result

ACCEPTED = [Difference(Kind.DECISION, "it is sorted", {"A#one": "was: <1>", "A#two": "was: <2>"})]
ONE, TWO = Result("A#one", "but was: <1>"), Result("A#two", "but was: <2>")


def classified(*results):
    return [verdict.classify(result, ACCEPTED) for result in results]


def test_accepted_failures_are_counted_by_kind():
    outcomes = classified(ONE, TWO, Result("A#three"))
    assert verdict.complaints(outcomes, ACCEPTED, 3) == []
    assert verdict.counts(outcomes, ACCEPTED).split() == ["2", "deliberate", "difference", "1", "passed"]


@pytest.mark.parametrize(
    ("results", "complaint"),
    [
        ([ONE, Result("A#two", "but was: <1>")], "A#two failed: but was: <1>"),
        ([ONE, Result("A#two")], "no test A#two failed"),
        ([ONE, Result("A#two", TWO.failure, bugs=["Traceback"])], "a node reported a bug"),
        ([ONE, Result("B#passes", bugs=["Traceback"])], "a node reported a bug"),
        ([ONE, Result("A#two", f"{TWO.failure}{verdict.END_OF_INVOCATION}records are lost")], "A#two failed: "),
        ([ONE], "the report has 1 tests"),
    ],
)
def test_unexplained_failures_node_bugs_stale_entries_and_missing_tests_fail_a_run(results, complaint):
    assert complaint in verdict.complaints(classified(*results), ACCEPTED, 2)[0]


def test_a_test_that_connects_to_an_address_without_a_server_cannot_be_selected():
    tests = ["p.A#one", "p.AB#one", "p.ProducerFailureHandlingTest#testWrongBrokerList"]
    assert selection.select(tests, ["A"]) == ["p.A#one"]
    assert selection.select(tests, ["AB#o*", "*"]) == ["p.AB#one", "p.A#one"]
    with pytest.raises(LookupError, match="testWrongBrokerList"):
        selection.select(tests, ["*#testWrongBrokerList"])


def test_each_difference_has_its_own_reason_and_names_tests_of_the_suite():
    assert len({difference.reason for difference in DIFFERENCES}) == len(DIFFERENCES)
    for difference in DIFFERENCES:
        assert all(text and selection.classes([pattern]) for pattern, text in difference.tests.items()), difference.reason
