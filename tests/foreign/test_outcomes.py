"""Tests that a third-party suite's run succeeds only if every failure is explained, and no test is missing."""

import json

from tests.foreign import outcomes
from tests.foreign.outcomes import FAILED, PASSED, SKIPPED, UNEXPLAINED, Explanation, Outcome

KNOWN = [Explanation("test_id*", "broker 0", "expects the id 0")]
REPORT = """<testsuites><testsuite>
<testcase name="test_good"/>
<testcase name="test_old"><skipped message="needs Kafka 0.9"/></testcase>
<testcase name="test_id"><failure message="Error 39 ...">E Error 39: broker 0 is not registered</failure></testcase>
{}</testsuite></testsuites>"""


def test_a_known_failure_has_its_reason_and_is_no_complaint() -> None:
    found = outcomes.read(REPORT.format(""), KNOWN)
    assert found == [
        Outcome("test_good", PASSED),
        Outcome("test_old", SKIPPED, "needs Kafka 0.9"),
        Outcome("test_id", FAILED, "expects the id 0"),
    ]
    assert outcomes.complaints(found, KNOWN, count=3) == []


def test_an_explanation_covers_neither_another_error_nor_another_test() -> None:
    more = """<testcase name="test_ids"><error message="timeout">E timeout</error></testcase>
    <testcase name="test_other"><failure message="refused">E broker 0</failure></testcase>"""
    found = outcomes.read(REPORT.format(more), KNOWN)
    assert [each.result for each in found[3:]] == [UNEXPLAINED, UNEXPLAINED]
    assert outcomes.complaints(found, KNOWN, count=5) == ["test_ids failed: timeout", "test_other failed: refused"]


def test_missing_tests_and_unused_explanations_are_complaints() -> None:
    assert outcomes.complaints([Outcome("test_id", PASSED)], KNOWN, count=2) == [
        "no test test_id* failed with 'broker 0'",
        "the report has 1 tests, the suite has 2",
    ]


def test_the_table_names_passed_tests_on_request() -> None:
    found = outcomes.read(REPORT.format(""), KNOWN)
    short, long = (outcomes.table(found, name_passed=each).split() for each in (False, True))
    assert {"test_old", "test_id"} <= set(short)
    assert set(long) - set(short) == {"test_good"}


def test_a_go_test_that_failed_was_skipped_or_never_ended_has_not_passed() -> None:
    events = [{"Test": name, "Action": name} for name in ("pass", "fail", "skip", "run")] + [{"Action": "fail"}]
    found = outcomes.read(outcomes.report_of_go("go: downloading\n" + "\n".join(map(json.dumps, events))), [])
    assert [each.result for each in found] == [PASSED, UNEXPLAINED, UNEXPLAINED, UNEXPLAINED]
