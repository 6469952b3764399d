"""A pytest plugin that sorts the tests into suites by their marks. Select a suite with `-m`.

    quick      `make test`                     logic on virtual time, and real clients on a cluster in memory; only Python
    rest       `make test-rest`                marked `process`, `needs(...)` or `slow`
    extended   `make test-extended`, at night  marked `extended`, and the cases that `sampled(every=N)` leaves out
    planted    the nightly job `planted-bugs`  marked `planted`
    nightly    the other long jobs             marked `nightly`

CI runs the first two. A quick test of Hypothesis is also in `extended`, where it draws more examples. A quick test that starts a
node process or another program's server fails, so a missing mark cannot go unnoticed.
"""

import zlib
from collections import Counter
from collections.abc import Container, Iterable, Iterator

import pytest
from hypothesis import is_hypothesis_test, settings

from tests.support import machine, sharding

NEEDS_OF_FIXTURES = {"browser": "chromium", "mariadb": "mariadb", "postgres": "postgres", "real_events": "events"}
# If a test has several of these marks, the first one is the reason why `make test` leaves it out.
REASONS = {
    "nightly": "of the long jobs",
    "planted": "with planted bugs",
    "extended": "extended ones",
    "needs": "that need other programs or root",
    "process": "on node processes",
    "slow": "slow ones",
}
QUICK_EXAMPLES = 20  # in `make test`, for a test of Hypothesis that names no number
LEFT_OUT = pytest.StashKey[dict[str, int]]()


def slow_except(quick: Container[object], values: Iterable[object]) -> list[object]:
    """Return `values` as test parameters, marking those that are not in `quick` as slow."""
    return [value if value in quick else pytest.param(value, marks=pytest.mark.slow) for value in values]


def examples(*, quick: int, rest: int) -> int:
    """Return `max_examples` for a costly test of Hypothesis: `quick` in `make test`, and `rest` in all other runs."""
    return quick if settings().max_examples == QUICK_EXAMPLES else rest


def reason_of(item: pytest.Item) -> str | None:
    """Return the name of the mark that excludes the test from `make test`, or None."""
    marks = {mark.name for mark in item.iter_markers()}
    if "essential" in marks:
        marks -= {"process", "slow"}
    return next((name for name in REASONS if name in marks), None)


def mark_unsampled_cases(items: list[pytest.Item]) -> None:
    """Mark the cases of each test with `sampled(every=N)` as extended, except the first one and each Nth after it."""
    counts: Counter[str] = Counter()
    for item in items:
        sampled = item.get_closest_marker("sampled")
        if sampled and not item.get_closest_marker("nightly"):
            test, _, _ = item.nodeid.partition("[")
            if counts[test] % sampled.kwargs["every"]:
                item.add_marker("extended")
            counts[test] += 1


def mix_files(items: list[pytest.Item]) -> None:
    """Put the files in an order that mixes the folders, and is the same in every run. The tests of a file keep their order.

    Some folders mostly wait for real clients, and others only compute. In alphabetical order, all workers would wait at once.
    """

    def position(item: pytest.Item) -> int:
        path, _, _ = item.nodeid.partition("::")
        return zlib.crc32(path.encode())

    items.sort(key=position)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    mark_unsampled_cases(items)
    if config.option.markexpr == "quick":
        mix_files(items)
    reasons: Counter[str] = Counter()
    for item in items:
        for fixture in sorted(NEEDS_OF_FIXTURES.keys() & item.fixturenames):
            item.add_marker(pytest.mark.needs(NEEDS_OF_FIXTURES[fixture]))
        reason = reason_of(item)
        reasons[reason or ""] += 1
        if reason in ("needs", "process", "slow"):
            item.add_marker("rest")
        elif not reason:
            item.add_marker("quick")
            if is_hypothesis_test(item.obj):
                item.add_marker("extended")
    config.stash[LEFT_OUT] = dict(reasons)
    if hasattr(config, "workeroutput"):
        config.workeroutput["left_out"] = dict(reasons)


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node) -> None:
    """Take the numbers of tests that were left out from a worker of pytest-xdist, because only the workers collect."""
    counts = Counter(getattr(node, "workeroutput", {}).get("left_out"))
    if sharding.is_shard(node.workerinput):
        counts.update(node.config.stash.get(LEFT_OUT, {}))
    node.config.stash[LEFT_OUT] = counts


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    counts = config.stash.get(LEFT_OUT, {})
    shown = [f"{counts[name]} {words}" for name, words in reversed(REASONS.items()) if counts.get(name)]
    if config.option.markexpr == "quick" and shown:
        terminalreporter.write_line(f"Left out: {', '.join(shown)}. `make test-rest` and `make nightly` run them.")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    """Make a quick test fail if it uses a node process or an external program without the matching mark.

    A fixture would come too late: module fixtures start their servers before function fixtures run.
    """
    with pytest.MonkeyPatch.context() as patch:
        if item.get_closest_marker("quick"):
            patch.setattr(machine, "lacking", lambda need: pytest.fail(f'mark this test with needs("{need}")'))
            if not item.get_closest_marker("process"):
                patch.setattr("quorumlog.local.cluster.spawn", lambda *_, **__: pytest.fail("mark this test with `process`"))
        return (yield)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    for marker in item.iter_markers("needs"):
        for need in marker.args:
            machine.require(need)
