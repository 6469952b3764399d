"""The Celery tests whose results differ between quorumlog and Redis, each with its reason."""

from collections.abc import Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple

from tests.foreign import outcomes
from tests.foreign.outcomes import FAILED, PASSED, SKIPPED, Explanation, Outcome

COUNT = 407


class Difference(NamedTuple):
    """An accepted difference between quorumlog's and Redis's results, for the Celery tests that match `pattern`.

    The traceback of a failure must contain `error`.
    """

    pattern: str
    ours: str
    redis: str
    reason: str
    error: str = ""


DIFFERENCES = (
    Difference(
        "*.test_Inspect.test_scheduled",
        ours=FAILED,
        redis=PASSED,
        reason="a task with an eta waits in the cluster, so no worker lists it as scheduled",
        error="assert [] == [{'eta'",
    ),
    Difference("*.test_connection_recovery.*", ours=SKIPPED, redis=PASSED, reason="the suite runs them only with Redis"),
    Difference(
        "*.test_chord_header_id_duplicated_on_rabbitmq_msg_duplication*",
        ours=PASSED,
        redis=SKIPPED,
        reason="the suite expects that Redis fails to send the duplicate",
    ),
)


def read(report: str) -> list[Outcome]:
    """Return the outcomes in a report of pytest. The suite repeats the tests that it marks as flaky, and the last run counts."""
    explanations = [Explanation(known.pattern, known.error, known.reason) for known in DIFFERENCES if known.error]
    return list({each.test: each for each in outcomes.read(report, explanations, with_classes=True)}.values())


def complaints(ours: Sequence[Outcome], redis: Sequence[Outcome], differences: Sequence[Difference], count: int) -> list[str]:
    """Return why the run is a failure: a missing test, an unexplained failure or difference, or an outdated explanation."""
    problems = [f"quorumlog: {complaint}" for complaint in outcomes.complaints(ours, (), count)]
    problems += [f"Redis: {complaint}" for complaint in outcomes.complaints(redis, (), count)]
    redis_results = {outcome.test: outcome.result for outcome in redis}
    unused = list(differences)
    for outcome in ours:
        known = next((known for known in differences if fnmatchcase(outcome.test, known.pattern)), None)
        results = outcome.result, redis_results.get(outcome.test, "missing")
        if results != ((known.ours, known.redis) if known else (outcome.result, outcome.result)):
            problems.append(
                f"{outcome.test}: {results[0]} with quorumlog and {results[1]} with Redis, unlike the list of differences"
            )
        unused = [other for other in unused if other is not known]
    return problems + [f"no test matches {known.pattern}" for known in unused]
