"""The search for rechecks finds and removes them, and each one in the node's code has a test or a reason."""

import pytest

from tests.sim.mutants.cases import cases_of
from tests.sim.mutants.judges import TESTS
from tests.sim.mutants.mutant import function_at
from tests.sim.mutants.recheck_tests import EXEMPT, RECHECK_TESTS
from tests.sim.mutants.rechecks import all_rechecks, rechecks_in


def test_each_recheck_has_one_entry_in_recheck_tests():
    assert sorted(mutant.name for mutant in all_rechecks()) == sorted([*RECHECK_TESTS, *EXEMPT])


def test_each_named_test_exists():
    for name in RECHECK_TESTS.values():
        path, _, test = name.partition("::")
        assert f"def {test.partition('[')[0]}(" in (TESTS / path).read_text(), name


@pytest.mark.parametrize(
    ("body", "changed"),
    [
        ("old = log.version\n await read()\n if log.version != old: return", ["if False:"]),
        ("await read()\n if log.is_retired or not log.is_fresh(): return", ["if False or", "or not True:"]),
        ("for _ in log:\n  log.check_current()\n  await read()", ["None"]),
        ("log.check_current(); await read()", []),
        ("answer = await read()\n if answer.log == log: return", []),
        ("while True:\n  await sleep()\n  if log.is_fresh: return", []),
    ],
)
def test_only_checks_after_an_await_are_removed(body, changed):
    mutants = rechecks_in(f"async def sample(log):\n {body}", "sample")
    for mutant, text in zip(mutants, changed, strict=True):
        assert text in mutant.edits[0].source
        assert cases_of(mutant) == [], "without a named test, it is reported as a survivor"


def test_each_recheck_can_be_removed():
    for mutant in all_rechecks():
        [change] = mutant.edits
        function = function_at(change.target)
        original = function.__code__
        with mutant.planted():
            assert function.__code__ is not original, mutant.name
