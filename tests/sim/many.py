"""Runs many simulations in parallel. This is not in `__main__`, from which spawned processes cannot import."""

import os
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor, as_completed
from dataclasses import replace
from itertools import islice
from multiprocessing import get_context

from tests.sim.run import Result, run_seed

RUNS_PER_PROCESS = 100  # then a new one: what a run leaves to the garbage collector goes with it


def run_twice(seed: int, workload: str = "records") -> Result:
    """Run a seed twice, and return a failed result if the traces differ."""
    first, second = run_seed(seed, workload), run_seed(seed, workload)
    if first.trace != second.trace and first.failure is None:
        return replace(second, failure=f"runs differ: {first.trace} and {second.trace}")
    return first


def run_many[Item](items: Iterable[Item], run: Callable[[Item], Result], *, jobs: int | None = None) -> Iterator[Result]:
    """Call `run` for each seed or plan name in a process pool, and yield the results as they complete."""
    count, waiting = jobs or os.cpu_count() or 1, iter(items)
    # No `max_tasks_per_child`: the pools of Python 3.11 and 3.12 can stop for ever when a process has done its share.
    while some := list(islice(waiting, RUNS_PER_PROCESS * count)):
        with ProcessPoolExecutor(count, mp_context=get_context("spawn")) as pool:
            for future in as_completed([pool.submit(run, item) for item in some]):
                yield future.result()
