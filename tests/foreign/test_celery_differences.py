"""Tests of comparing the Celery suite's results on quorumlog and Redis with the accepted differences."""

import pytest

from tests.foreign.celery.differences import Difference, complaints, read
from tests.foreign.outcomes import PASSED, SKIPPED, UNEXPLAINED, Outcome

ONLY_REDIS = Difference("test_a", ours=SKIPPED, redis=PASSED, reason="it needs Redis")


@pytest.mark.parametrize(
    ("ours", "redis", "differences", "is_fine"),
    [
        (PASSED, PASSED, [], True),
        (SKIPPED, PASSED, [ONLY_REDIS], True),
        (SKIPPED, PASSED, [], False),
        (PASSED, PASSED, [ONLY_REDIS], False),
        (PASSED, PASSED, [ONLY_REDIS._replace(pattern="test_gone")], False),
        (UNEXPLAINED, UNEXPLAINED, [], False),
    ],
)
def test_only_the_listed_differences_are_accepted(ours, redis, differences, is_fine):
    assert (complaints([Outcome("test_a", ours)], [Outcome("test_a", redis)], differences, 1) == []) == is_fine


def test_the_last_run_of_a_test_counts_and_classes_keep_names_apart():
    report = """<testsuite>
        <testcase classname="a" name="test"/><testcase classname="a" name="test"><failure/></testcase>
        <testcase classname="b" name="test"/>
    </testsuite>"""
    assert read(report) == [Outcome("a.test", UNEXPLAINED), Outcome("b.test", PASSED)]
