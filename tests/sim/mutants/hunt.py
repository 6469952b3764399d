"""Runs seeds or other cases against a planted bug until one shows it, in many processes.

The reported case is the first in order that fails only with the bug, regardless of which process finishes first.
"""

import logging
import os
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Executor, Future, ProcessPoolExecutor, wait
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import islice
from multiprocessing import get_context

from .judges import Case, run_planted
from .mutant import Mutant

HASH_SEED = "0"


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of testing one mutant. `case` is the seed, plan or scope that detected it, or None if it survived."""

    name: str
    case: Case | None
    failure: str
    cases_run: int
    seconds: float


class MutantSearch:
    """Searches in a process pool for a case that detects a mutant. Create it with `hunting`."""

    def __init__(self, pool: Executor, *, judge: str | None, workers: int, seconds_max: float) -> None:
        self._pool = pool
        self._judge = judge
        self._workers = workers
        self._seconds_max = seconds_max
        self._without_bug: dict[tuple[str, Case], str | None] = {}

    @property
    def broken(self) -> list[str]:
        """The cases that have failed without a planted bug."""
        return [f"{judge} {case}: {failure}" for (judge, case), failure in self._without_bug.items() if failure is not None]

    def run(self, mutant: Mutant, cases: Sequence[Case], on_case: Callable[[], None] = lambda: None) -> Outcome:
        """Find the first of `cases` that fails with the mutant and passes without it. Raise Moved if planting fails."""
        began, judge = time.monotonic(), self._judge or mutant.judge
        failures: dict[int, str] = {}  # by the index of the case, as `running`
        running: dict[Future[str | None], int] = {}
        waiting, cases_run = enumerate(cases), 0
        while True:
            # What fails without the bug says nothing about it.
            first_failing = next((index for index in sorted(failures) if self._is_healthy(judge, cases[index])), None)
            failures = {index: failure for index, failure in failures.items() if index == first_failing}
            if first_failing is None:
                for index, case in islice(waiting, self._workers - len(running)):
                    running[self._pool.submit(run_planted, judge, mutant.name, case, self._seconds_max)] = index
            if not any(first_failing is None or index < first_failing for index in running.values()):
                break
            done, _ = wait(running, return_when=FIRST_COMPLETED)
            for future in done:
                index = running.pop(future)
                cases_run += 1
                on_case()
                if (failure := future.result()) is not None and (first_failing is None or index < first_failing):
                    failures[index] = failure
        for future in running:
            future.cancel()
        case, failure = (None, "") if first_failing is None else (cases[first_failing], failures[first_failing])
        return Outcome(mutant.name, case, failure, cases_run, time.monotonic() - began)

    def _is_healthy(self, judge: str, case: Case) -> bool:
        if (judge, case) not in self._without_bug:
            self._without_bug[judge, case] = self._pool.submit(run_planted, judge, None, case, self._seconds_max).result()
        return self._without_bug[judge, case] is None


@contextmanager
def hunting(*, judge: str | None, workers: int, seconds_max: float) -> Iterator[MutantSearch]:
    """Yield a mutant search with `workers` processes, in which each case may take `seconds_max` of real time.

    If `judge` is given, that runner is used for all mutants.
    """
    before = os.environ.get("PYTHONHASHSEED")
    os.environ["PYTHONHASHSEED"] = HASH_SEED
    pool = ProcessPoolExecutor(workers, get_context("spawn"), initializer=_disable_logging)
    try:
        yield MutantSearch(pool, judge=judge, workers=workers, seconds_max=seconds_max)
    finally:
        pool.shutdown(cancel_futures=True)
        if before is None:
            del os.environ["PYTHONHASHSEED"]
        else:
            os.environ["PYTHONHASHSEED"] = before


def _disable_logging() -> None:
    logging.disable(logging.CRITICAL)
