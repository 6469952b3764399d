"""Injects errors into each API, and checks the reaction of real clients (`make reactions`). Arguments choose APIs."""

import logging
import re
import sys
from collections import Counter

from confluent_kafka import KafkaError, KafkaException

from quorumlog.local.memory.injection import error_named
from quorumlog.testing import Cluster
from tests.testing.reactions.calls import Call, PreparedCluster, prepare
from tests.testing.reactions.table import NOT_COVERED, ROWS


def main(apis: list[str]) -> int:
    if unknown := set(apis) - {row.api for row in ROWS}:
        sys.exit(f"the table has no row for {', '.join(sorted(unknown))}")
    logging.getLogger().addHandler(logging.NullHandler())  # the clients log each injected error
    rows = [row for row in ROWS if not apis or row.api in apis]
    counts = Counter({"failed": 0})
    for row in rows:
        reactions = {"retries": row.retries, "reports": row.reports, "ignores": row.ignores}
        for call, reaction, error in [(call, *one) for call in row.calls for one in reactions.items()]:
            if error is not None:
                problem = problem_of(row.api, call, reaction, error)
                counts["failed" if problem else reaction] += 1
                print(
                    f"{'FAILED' if problem else 'passed'}  {row.api:29}{call.client:16}{reaction} {error} {problem}", flush=True
                )
    for api, reason in NOT_COVERED.items():
        print(f"not covered: {api}: {reason}")
    print(f"{len({row.api for row in rows})} APIs, {counts.total()} cases:", ", ".join(f"{k} {n}" for k, n in counts.items()))
    return 1 if counts["failed"] else 0


def problem_of(api: str, call: Call, reaction: str, error: str) -> str:
    """Inject `error` into `api` on a new cluster, and describe how the client deviates from `reaction`, if it does."""
    raised = None
    with Cluster() as cluster:
        prepared = PreparedCluster(cluster, is_repeated=lambda: later.count > 0)
        prepare(prepared)
        fault = cluster.fail(api, error, times=1 if reaction == "retries" else None)
        later = cluster.delay(api, seconds=0, times=None)  # counts the requests that the older fault has spared
        try:
            call.run(prepared)
        except Exception as exception:  # each client has classes of its own
            raised = exception
    if not fault.count:
        return f"no request met the fault; the client reported {raised!r}"
    if not (is_exception_for(raised, error) if reaction == "reports" else raised is None):
        return f"the client reported {raised!r}"
    return "the request was not sent again" if reaction == "retries" and not later.count else ""


def is_exception_for(raised: Exception | None, error: str) -> bool:
    """Return whether a client's exception identifies the Kafka error `error`, by its code or its name."""
    if isinstance(raised, KafkaException):
        actual, expected = raised.args[0], KafkaError(error_named(error))
        return bool(actual.code() == expected.code() or (actual.name() == "_FATAL" and expected.str() in actual.str()))
    title = error.title().replace("_", "").removesuffix("Failed")
    return re.search(rf"\b{title}(Failed|Error|Exception)|'error_code': {error_named(error):d}\b", repr(raised)) is not None


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
