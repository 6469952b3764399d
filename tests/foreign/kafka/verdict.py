"""Compares the results of Kafka's tests with the accepted differences."""

from collections import Counter
from collections.abc import Mapping, Sequence
from enum import StrEnum
from fnmatch import fnmatchcase
from typing import NamedTuple

from tests.foreign import outcomes
from tests.foreign.kafka.workers import Result
from tests.foreign.outcomes import FAILED, PASSED, REASON_LENGTH_MAX, SKIPPED, UNEXPLAINED, Outcome

END_OF_INVOCATION = "\n=====\n"  # a method runs once for each of its parameters


class Kind(StrEnum):
    INTERNALS = "needs Kafka's internals"
    WORDING = "wording of a message"
    DECISION = "deliberate difference"


class Difference(NamedTuple):
    """One reason for which tests fail. `tests` maps patterns of their names to a text that the failure must contain."""

    kind: Kind
    reason: str
    tests: Mapping[str, str]


def classify(result: Result, differences: Sequence[Difference]) -> Outcome:
    """Classify a test's result as passed, skipped, an accepted failure, or unexplained.

    A bug in a node's log always makes the result unexplained.
    """
    if result.bugs:
        return Outcome(result.test, UNEXPLAINED, f"a node reported a bug: {_first_line(result.bugs[0])}")
    if not result.failure:
        return Outcome(result.test, SKIPPED, result.skipped) if result.skipped else Outcome(result.test, PASSED)
    failures = result.failure.removesuffix(END_OF_INVOCATION).split(END_OF_INVOCATION)
    for difference in differences:
        texts = [text for pattern, text in difference.tests.items() if fnmatchcase(result.test, pattern)]
        if all(any(text in failure for text in texts) for failure in failures):
            return Outcome(result.test, FAILED, difference.reason)
    return Outcome(result.test, UNEXPLAINED, _first_line(result.failure))


def complaints(judged: Sequence[Outcome], differences: Sequence[Difference], count: int) -> list[str]:
    """Return why a run has failed: an unexplained failure, a missing test, or an entry of the differences that no test needs."""
    unneeded = [
        f"no test {pattern} failed with {text!r}: correct or remove the entry in differences.py"
        for difference in differences
        for pattern, text in difference.tests.items()
        if not any(outcome.reason == difference.reason and fnmatchcase(outcome.test, pattern) for outcome in judged)
    ]
    return outcomes.complaints(judged, (), count) + unneeded


def counts(judged: Sequence[Outcome], differences: Sequence[Difference]) -> str:
    """Return a line with the number of tests for each result, and for each kind of accepted failure."""
    kinds = {difference.reason: difference.kind for difference in differences}
    rows = Counter(kinds[outcome.reason] if outcome.result == FAILED else outcome.result for outcome in judged)
    return "\n".join(f"{count:5}  {name}" for name, count in rows.most_common())


def _first_line(text: str) -> str:
    return text.partition("\n")[0][:REASON_LENGTH_MAX]
