"""Checks that a 12-minute job runs exactly once with each queue client, although a second worker is idle.

Run it with `python -m tests.clients.jobs.long_job`.

In the middle, the leader of our clients' queues is killed. confluent-kafka's queue has another leader, because that client
drops its acknowledgment after a failover.
"""

import shutil
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import click
from celery import Celery

from quorumlog.admin import Admin
from quorumlog.clients import jobs
from quorumlog.testing import LocalCluster
from tests.clients.jobs import long_workers
from tests.clients.jobs.processes import worker_process
from tests.cluster.raw import bugs_in
from tests.support.waiting import wait_until

KEPT = Path(".run/long-job").absolute()
QUEUES = tuple(long_workers.WORKERS)
WORKERS_PER_QUEUE = 2
PATIENCE_S = 180


@click.command()
@click.option("--minutes", default=12.0, show_default=True, help="The length of the job.")
def main(minutes: float) -> None:
    """Run one long job with each queue client, and kill a leader halfway through.

    The status is 1 unless each job began once, ended once and was accepted, and all workers are still members.
    """
    shutil.rmtree(KEPT, ignore_errors=True)
    KEPT.mkdir(parents=True)
    seconds = minutes * 60
    with ExitStack() as stack:
        cluster = stack.enter_context(LocalCluster(nodes=3, directory=KEPT / "cluster", ready_timeout_s=PATIENCE_S))
        servers = cluster.bootstrap_servers
        admin = stack.enter_context(Admin(servers))
        victim = _create_queues(cluster)
        for queue in QUEUES * WORKERS_PER_QUEUE:
            stack.enter_context(worker_process(long_workers.__name__, queue, servers, log=KEPT / f"{queue}.log"))
        _wait_for("two workers", lambda queue: admin.queues.describe(queue).workers == WORKERS_PER_QUEUE)
        _send_jobs(servers, seconds)
        _wait_for("a running job", lambda queue: bool(_events_of(queue)))
        ends_at = time.monotonic() + seconds

        time.sleep(seconds / 2)
        _wait_for("its planned leader", lambda queue: (cluster.leader(queue) == victim) == (queue != "confluent"))
        cluster.kill(victim)
        _wait_for(f"a leader after the kill of node {victim}", lambda queue: cluster.leader(queue) != victim)
        cluster.start(victim)

        time.sleep(max(0, ends_at - time.monotonic()))
        _wait_for("an accepted job", lambda queue: admin.queues.describe(queue).accepted > 0)
        complaints = [f"{queue} has not run its job exactly once" for queue in QUEUES if not _has_run_once(admin, queue)]
        complaints += bugs_in(cluster)
    if complaints:
        raise click.ClickException("\n".join([*complaints, f"see {KEPT}"]))
    shutil.rmtree(KEPT)


def _create_queues(cluster: LocalCluster) -> int:
    """Create the queues, and return the node to kill, which leads every queue except that of confluent-kafka."""
    for queue in QUEUES:
        cluster.create_queue(queue, has_delays=queue == "celery")
        _journal_of(queue).touch()
    victim = min(cluster.states().keys() - {cluster.leader("confluent"), cluster.coordinator("confluent")})
    for queue in QUEUES:
        if queue != "confluent":
            cluster.move(queue, to=victim)
    return victim


def _send_jobs(servers: str, seconds: float) -> None:
    with Celery(broker=f"quorumlog://{servers}") as app, jobs.Sender(servers) as sender:
        for queue in QUEUES:
            arguments = [str(_journal_of(queue)), seconds]
            if queue == "celery":
                app.send_task("long_job", arguments)
            else:
                sender.send(queue, arguments)


def _wait_for(subject: str, has_it: Callable[[str], bool]) -> None:
    def lacking() -> list[str]:
        return [queue for queue in QUEUES if not has_it(queue)]

    wait_until(
        lambda: not lacking(),
        lambda: f"the queues {lacking()} have {subject}; see {KEPT}",
        timeout_s=PATIENCE_S,
        pause_s=1,
        raises=click.ClickException,
    )
    click.echo(f"{time.strftime('%X')} each queue has {subject}")


def _has_run_once(admin: Admin, queue: str) -> bool:
    state = admin.queues.describe(queue)
    events = _events_of(queue)
    others = admin.queues.pending(queue) + state.running + state.dead
    click.echo(f"{queue}: {', '.join(events)}; {state.accepted} accepted, {others} in other states, {state.workers} workers")
    return events == ["began", "ended"] and (state.accepted, others, state.workers) == (1, 0, WORKERS_PER_QUEUE)


def _journal_of(queue: str) -> Path:
    return KEPT / f"{queue}.journal"


def _events_of(queue: str) -> list[str]:
    return [line.split()[0] for line in _journal_of(queue).read_text().splitlines()]


if __name__ == "__main__":
    main(prog_name="python -m tests.clients.jobs.long_job")
