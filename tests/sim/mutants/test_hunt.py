"""Tests of the search for seeds that detect planted bugs, and of its command line."""

import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.sim.mutants import cases, find, judges
from tests.sim.mutants import hunt as hunt_module
from tests.sim.mutants.hunt import MutantSearch, Outcome
from tests.sim.mutants.judges import JUDGES, run_planted

MUTANT = find("skips-the-fsync")


@pytest.fixture
def pool() -> Iterator[ThreadPoolExecutor]:
    with ThreadPoolExecutor(4) as threads:
        yield threads


@pytest.fixture
def hunted(pool: ThreadPoolExecutor, monkeypatch: pytest.MonkeyPatch) -> Callable[..., tuple[int | None, str, list[int]]]:
    """A function that runs a mutant search with fake results, and returns the seed, the failure and the seeds tried."""

    def run(verdict: Callable[[str | None, int], str | None], seeds: range) -> tuple[int | None, str, list[int]]:
        tried: list[int] = []

        def judge(_: str, mutant: str | None, seed: int, __: float) -> str | None:
            if mutant is not None:
                tried.append(seed)
            return verdict(mutant, seed)

        monkeypatch.setattr(hunt_module, "run_planted", judge)
        outcome = MutantSearch(pool, judge="fake", workers=4, seconds_max=1.0).run(MUTANT, seeds)
        return outcome.case, outcome.failure, sorted(tried)

    return run


def test_all_seeds_are_tried_before_a_mutant_survives(hunted: Callable[..., tuple[int | None, str, list[int]]]) -> None:
    assert hunted(lambda mutant, seed: None, range(3, 20)) == (None, "", list(range(3, 20)))


def test_the_lowest_failing_seed_is_reported_even_if_it_finishes_later(
    hunted: Callable[..., tuple[int | None, str, list[int]]],
) -> None:
    """The search reports the lowest failing seed even if a higher one fails first, and then starts no more seeds.

    The seeds after 3 block until the search is over. Otherwise thread scheduling would decide how many of them run.
    """
    later_is_done, hunt_is_over = threading.Event(), threading.Event()

    def verdict(mutant: str | None, seed: int) -> str | None:
        if seed > 3:
            hunt_is_over.wait(60.0)
        if mutant is None or seed not in (1, 3):
            return None
        if seed == 3:
            later_is_done.set()
        assert later_is_done.wait(60.0)
        return f"broken at {seed}"

    try:
        seed, failure, asked = hunted(verdict, range(200))
    finally:
        hunt_is_over.set()
    assert (seed, failure) == (1, "broken at 1")
    assert max(asked) <= 5  # 4 and 5 may have taken the places of 0 and 2


def test_a_seed_that_fails_without_the_bug_proves_nothing(hunted: Callable[..., tuple[int | None, str, list[int]]]) -> None:
    """The search skips a seed that also fails without the bug, and reports the next seed that fails only with it."""

    def verdict(mutant: str | None, seed: int) -> str | None:
        return "broken" if seed == 2 or (seed == 9 and mutant is not None) else None

    assert hunted(verdict, range(50))[0] == 9


def test_a_seed_that_fails_without_the_bug_is_reported(pool: ThreadPoolExecutor, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hunt_module, "run_planted", lambda _judge, _mutant, seed, _seconds: "lost" if seed == 2 else None)
    hunt = MutantSearch(pool, judge=None, workers=1, seconds_max=1.0)
    assert hunt.run(MUTANT, range(5)).case is None
    assert hunt.broken == ["sim 2: lost"]


def test_the_seed_that_found_a_bug_is_tried_first(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The cached seed that last detected a bug runs first, followed by the other seeds.

    A search without a result does not erase it. Seeds that the caller chooses run in order.
    """
    monkeypatch.setattr(cases, "KNOWN_SEEDS", tmp_path / "seeds.json")
    cases.KNOWN_SEEDS.write_text('{"a-bug-that-is-gone": 1}')
    assert cases.cases_of(MUTANT) == list(range(MUTANT.seeds))
    for seed in (2, None):
        cases.remember([Outcome(MUTANT.name, seed, "", 1, 0.0)])
    assert cases.cases_of(MUTANT) == [2, 0, 1, *range(3, MUTANT.seeds)]
    assert cases.cases_of(MUTANT, count=3) == [0, 1, 2]
    assert "gone" not in cases.KNOWN_SEEDS.read_text()


def test_the_cache_of_seeds_may_be_missing_or_torn(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cases, "KNOWN_SEEDS", tmp_path / "build" / "seeds.json")
    assert cases.cases_of(MUTANT)[0] == 0
    cases.remember([Outcome(MUTANT.name, 2, "", 1, 0.0)])
    assert cases.cases_of(MUTANT)[0] == 2
    cases.KNOWN_SEEDS.write_text('{"skips')
    assert cases.cases_of(MUTANT)[0] == 0


def test_a_mutant_with_a_scope_runs_only_that_scope() -> None:
    assert cases.cases_of(find("copies-past-a-purge")) == ["slow-copy"]


@pytest.mark.extended
def test_an_endless_case_is_reported_as_stuck(monkeypatch: pytest.MonkeyPatch) -> None:
    """An endless case is stopped and reported as stuck, even if it catches every Exception."""

    def judge(_: int) -> str | None:
        tries = 0
        while tries < 2:
            try:
                while True:
                    pass
            except Exception:
                tries += 1
        return None

    monkeypatch.setitem(JUDGES, "fake", judge)
    assert run_planted("fake", None, 0, 0.02) == "stuck: no end within 0 s of real time"


@pytest.mark.planted
def test_the_command_reports_detected_and_surviving_mutants() -> None:
    """The command counts the detected mutants, names the surviving one, and exits with status 1.

    The partition fuzzer detects a missing fsync, but not a reused directory.
    """
    command = [sys.executable, "-m", "tests.sim.mutants", "--judge", "trio", "--seeds", "2", "--workers", "1"]
    names = ["--names", "skips-the-fsync,reuses-a-directory"]
    done = subprocess.run([*command, *names], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1, done.stderr
    assert "1 of 2 found" in done.stdout
    assert "surviving: reuses-a-directory" in done.stdout


@pytest.mark.extended
def test_a_late_alarm_does_not_end_the_search(monkeypatch: pytest.MonkeyPatch) -> None:
    """The alarm repeats, and can strike while the simulation of a stuck case is freed."""

    def with_alarm_afterwards(seconds: float):
        with time_limit(seconds):
            yield
            signal.raise_signal(signal.SIGALRM)

    time_limit = judges._time_limit
    monkeypatch.setattr(judges, "_time_limit", contextmanager(with_alarm_afterwards))
    monkeypatch.setitem(JUDGES, "fake", lambda _case: "found")
    assert run_planted("fake", None, 0, 60) == "found"
