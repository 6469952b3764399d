"""The hunt names the first seed that shows a bug and is sound without it; the command says who survives."""

import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.sim.mutants import cases, find
from tests.sim.mutants import hunt as hunt_module
from tests.sim.mutants.hunt import Hunt, Outcome
from tests.sim.mutants.judges import JUDGES, run_planted
from tests.sim.mutants.unit_tests import UNIT_TESTS

MUTANT = find("skips-the-fsync")


@pytest.fixture
def pool() -> Iterator[ThreadPoolExecutor]:
    with ThreadPoolExecutor(4) as threads:
        yield threads


@pytest.fixture
def hunted(pool: ThreadPoolExecutor, monkeypatch: pytest.MonkeyPatch) -> Callable[..., tuple[int | None, str, list[int]]]:
    """Hunt with a judge of one's own, in threads: (the seed, what broke, the seeds that were run with the bug)."""

    def run(verdict: Callable[[str | None, int], str | None], seeds: range) -> tuple[int | None, str, list[int]]:
        asked: list[int] = []

        def judge(_: str, mutant: str | None, seed: int, __: float) -> str | None:
            if mutant is not None:
                asked.append(seed)
            return verdict(mutant, seed)

        monkeypatch.setattr(hunt_module, "run_planted", judge)
        outcome = Hunt(pool, judge="fake", workers=4, seconds_max=1.0).run(MUTANT, seeds)
        return outcome.case, outcome.failure, sorted(asked)

    return run


def test_a_survivor_was_given_every_seed(hunted: Callable[..., tuple[int | None, str, list[int]]]) -> None:
    assert hunted(lambda mutant, seed: None, range(3, 20)) == (None, "", list(range(3, 20)))


def test_the_lowest_seed_is_named_whoever_is_first(hunted: Callable[..., tuple[int | None, str, list[int]]]) -> None:
    """Seed 1 takes until seed 3 has failed; it is named all the same, and no seed starts after a failure.

    The seeds after 3 take until the hunt is over. Otherwise the order of the threads would decide how many of them run.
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
    """Seed 2 fails in any case; seed 9 only with the bug."""

    def verdict(mutant: str | None, seed: int) -> str | None:
        return "broken" if seed == 2 or (seed == 9 and mutant is not None) else None

    assert hunted(verdict, range(50))[0] == 9


def test_a_seed_that_fails_without_the_bug_is_reported(pool: ThreadPoolExecutor, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hunt_module, "run_planted", lambda _judge, _mutant, seed, _seconds: "lost" if seed == 2 else None)
    hunt = Hunt(pool, judge=None, workers=1, seconds_max=1.0)
    assert hunt.run(MUTANT, range(5)).case is None
    assert hunt.broken == ["sim 2: lost"]


def test_the_seed_that_found_a_bug_is_tried_first(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The others follow, in case it misses. A survival does not erase it, and seeds that the caller chooses come in order."""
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


def test_a_bug_of_the_judge_unit_gets_only_its_own_test() -> None:
    assert cases.cases_of(find("takes-late-writes")) == [UNIT_TESTS["takes-late-writes"]]


def test_a_run_without_end_is_found_stuck(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also where the bug catches whatever is raised."""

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
    assert run_planted("fake", MUTANT.name, 0, 0.02) == "stuck: no end within 0 s of real time"


@pytest.mark.slow
def test_the_command_tells_found_from_surviving() -> None:
    """The three replicas show a missing sync at once, and know nothing of directories: one line each, and exit status 1."""
    command = [sys.executable, "-m", "tests.sim.mutants", "--judge", "trio", "--seeds", "2", "--workers", "1"]
    names = ["--names", "skips-the-fsync,reuses-a-directory"]
    done = subprocess.run([*command, *names], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1, done.stderr
    assert "1 of 2 found" in done.stdout
    assert "surviving: reuses-a-directory" in done.stdout
