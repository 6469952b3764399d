"""Celery on three nodes beside Celery on Redis: the rate of empty tasks, and the tasks that are missing after kills."""

import os
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from uuid import uuid4

import click

from quorumlog.testing import LocalCluster
from tests.clients.jobs.processes import worker_process
from tests.support.redis_server import redis_server
from tools.bench import celery_app

WARM_SHARE = 0.2
KILL_TASKS, KILL_AFTER_TASKS, RECOVERY_S = 1_000, 300, 30
KILL_TASK_S_PER_CORE = 0.01  # a worker has a process for each core, so it runs 100 tasks/s on any machine
TIMEOUT_S, CHECK_S = 600, 0.2


@click.command("celery")
@click.option("--tasks", default=5_000, type=click.IntRange(100), show_default=True, help="Of each measurement of a rate.")
@click.option("--rounds", default=3, type=click.IntRange(1), show_default=True, help="How often each broker has its turn.")
def command(tasks: int, rounds: int) -> None:
    """Run Celery on quorumlog and on Redis. The status is 1 if quorumlog misses a task after the kills."""
    with tempfile.TemporaryDirectory() as directory, LocalCluster(nodes=3) as cluster, redis_server() as port:
        ours = Trial(f"quorumlog://{cluster.bootstrap_servers}", Path(directory))
        redis = Trial(f"redis://127.0.0.1:{port}", Path(directory))
        our_rounds, redis_rounds = zip(*[(ours.rates(tasks), redis.rates(tasks)) for _ in range(rounds)], strict=True)
        for figure in our_rounds[0]:
            our_rates = [rates[figure] for rates in our_rounds]
            redis_rates = [rates[figure] for rates in redis_rounds]
            ratio = statistics.median(our_rates) / statistics.median(redis_rates)
            click.echo(f"tasks/s, {figure}: quorumlog {_spread(our_rates)}, Redis {_spread(redis_rates)}, ratio {ratio:.2f}")
        redis_missing = redis.missing_after_kills(kill_server=lambda: None)
        missing = ours.missing_after_kills(kill_server=lambda: cluster.kill(cluster.leader("celery")))
    click.echo(f"missing of {KILL_TASKS:,} tasks, {RECOVERY_S} s after the kills: quorumlog {missing}, Redis {redis_missing}")
    if missing:
        raise click.ClickException(f"{missing} tasks on quorumlog have not run in time")


def _spread(rates: list[float]) -> str:
    return f"{statistics.median(rates):,.0f} ({min(rates):,.0f} to {max(rates):,.0f})"


class Journal:
    """The file in which the tasks of one measurement note their ends."""

    def __init__(self, directory: Path) -> None:
        self.path = directory / uuid4().hex
        self.path.touch()

    def ends(self) -> list[float]:
        """Return the time at which each finished task first ended, in ascending order."""
        lines = self.path.read_bytes().split(b"\n")[:-1]
        return sorted({number: float(ended_at) for number, ended_at in map(bytes.split, reversed(lines))}.values())

    def wait_for(self, tasks: int) -> list[float]:
        """Return `ends` once so many tasks have finished."""
        deadline = time.monotonic() + TIMEOUT_S
        while self.path.read_bytes().count(b"\n") < tasks or len(self.ends()) < tasks:
            if time.monotonic() > deadline:
                raise click.ClickException(f"only {len(self.ends())} of {tasks} tasks have run after {TIMEOUT_S} s")
            time.sleep(CHECK_S)
        return self.ends()


class Trial:
    """The measurements of one broker."""

    def __init__(self, url: str, directory: Path) -> None:
        self._url = url
        self._directory = directory
        self._app = celery_app.application(url)

    def rates(self, tasks: int) -> dict[str, float]:
        """Measure one worker with a backlog, and then with a sender that runs at the same time."""
        backlog = self._send(tasks)
        with self._worker():
            warm_ends = backlog.wait_for(tasks)[int(tasks * WARM_SHARE) :]
            began_at = time.monotonic()
            ended_at = self._send(tasks).wait_for(tasks)[-1]
        return {
            "a worker drains a backlog": (len(warm_ends) - 1) / (warm_ends[-1] - warm_ends[0]),
            "one sender's loop, end to end": tasks / (ended_at - began_at),
        }

    def missing_after_kills(self, kill_server: Callable[[], None]) -> int:
        """Kill one of two busy workers and the server, and count the tasks that have not run `RECOVERY_S` later."""
        with self._worker() as survivor, ExitStack() as doomed:
            workers = [survivor, doomed.enter_context(self._worker())]
            self._tell(workers, "cancel_consumer")  # both begin with a backlog, however slow the sender is
            journal = self._send(KILL_TASKS, KILL_TASK_S_PER_CORE * (os.cpu_count() or 1))
            self._tell(workers, "add_consumer")
            journal.wait_for(KILL_AFTER_TASKS)
            doomed.close()
            kill_server()
            if len(journal.ends()) == KILL_TASKS:
                raise click.ClickException("all tasks had run before the kills, so there is nothing to measure")
            time.sleep(RECOVERY_S)
            return KILL_TASKS - len(journal.ends())

    def _send(self, tasks: int, seconds: float = 0) -> Journal:
        journal = Journal(self._directory)
        task = self._app.tasks[celery_app.TASK]
        for number in range(tasks):
            task.delay(str(journal.path), number, seconds)
        return journal

    def _tell(self, workers: list[str], order: str) -> None:
        replies = self._app.control.broadcast(order, {"queue": "celery"}, workers, reply=True, timeout=TIMEOUT_S)
        if len(replies) != len(workers):
            raise click.ClickException(f"not all workers have replied to {order}: {replies}")

    @contextmanager
    def _worker(self) -> Iterator[str]:
        """Run a worker until the block ends, and yield its name once it replies."""
        log = self._directory / uuid4().hex
        with worker_process(celery_app.__name__, self._url, log=log) as process:
            name = f"{process.pid}@bench"
            deadline = time.monotonic() + TIMEOUT_S
            while not self._app.control.ping([name]):
                if process.poll() is not None or time.monotonic() > deadline:
                    raise click.ClickException(f"a worker has not started:\n{log.read_text()}")
            yield name
