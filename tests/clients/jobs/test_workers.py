"""Tests of `jobs.Sender`, `jobs.Worker` and their asyncio versions, on an in-memory cluster."""

import asyncio
import os
import queue
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from quorumlog.admin import Admin, InvalidInput, NotFound
from quorumlog.admin.records.letters import read_letters
from quorumlog.clients import jobs
from quorumlog.testing import Cluster
from tests.clients.jobs.receiving import WAIT_S
from tests.support.waiting import wait_until


@contextmanager
def working(cluster, handlers, **options):
    worker = jobs.Worker(cluster.bootstrap_servers, handlers, **options)
    with ThreadPoolExecutor() as pool:
        ended = pool.submit(worker.run)
        try:
            yield worker
        finally:
            worker.stop()
        ended.result(WAIT_S)


def fill(cluster, name, values, **options):
    cluster.create_queue(name, **options)
    with jobs.Sender(cluster.bootstrap_servers) as sender:
        for value in values:
            sender.send(name, value)


class BlockingHandler:
    """A job handler that records each started job, and blocks until the test sets the event `opened`."""

    def __init__(self):
        self.started, self.opened = queue.SimpleQueue(), threading.Event()

    def __call__(self, job):
        self.started.put(job)
        assert self.opened.wait(2 * WAIT_S)

    def take(self, count):
        return [self.started.get(timeout=WAIT_S) for _ in range(count)]


def test_a_worker_takes_jobs_of_two_queues_only_for_free_slots(cluster, admin, name):
    names, gate = [name, f"{name}b"], BlockingHandler()
    for each in names:
        fill(cluster, each, range(5))
    with working(cluster, dict.fromkeys(names, gate), concurrency=3):
        first = gate.take(3)
        assert sum(admin.queues.describe(each).running for each in names) == 3
        gate.opened.set()
        done = sorted((job.queue, job.json(), job.attempt) for job in first + gate.take(7))
    assert done == [(each, value, 1) for each in names for value in range(5)]
    assert [admin.queues.describe(each).accepted for each in names] == [5, 5]


def test_dead_letter_records_have_the_reason_and_the_traceback(cluster, admin, name):
    def handle(job):
        times.append(time.monotonic())
        if job.json() == "flaky" and job.attempt == 1:
            raise jobs.Retry(after_s=0.3)
        raise jobs.Reject("too large \udc80") if job.json() == "bad" else KeyError("price")

    times = []
    fill(cluster, name, ["flaky", "bad", b"{"], attempts=2, backoff_ms=3_600_000)
    with working(cluster, {name: handle}):
        wait_until(lambda: admin.topics.record_count(admin.topics.describe(f"dlq.{name}")) == 3, timeout_s=WAIT_S)
    causes = {letter.message.value(): letter.fields()["cause"] for letter in read_letters(admin, f"dlq.{name}")}
    assert {value: (cause["error"], cause["message"][:19]) for value, cause in causes.items()} == {
        b'"flaky"': ("DeliveryLimit", "KeyError: 'price'"),
        b'"bad"': ("Rejected", "too large ?"),
        b"{": ("Rejected", "the job is not JSON"),
    }
    assert all(", in handle\n" in cause["stack"] for cause in causes.values())
    assert times[-1] - times[0] >= 0.3


def test_sigterm_finishes_the_running_job_and_takes_no_other(cluster, admin, name):
    def handle(job):
        os.kill(os.getpid(), signal.SIGTERM)
        wait_until(lambda: signals, timeout_s=WAIT_S)

    fill(cluster, name, range(3))
    signals = []
    previous = signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))
    try:
        jobs.Worker(cluster.bootstrap_servers, {name: handle}).run()
    finally:
        signal.signal(signal.SIGTERM, previous)
    described = admin.queues.describe(name)
    assert (described.accepted, described.waiting, described.running) == (1, 2, 0)


def test_a_slow_job_blocks_no_other_and_goes_back_if_the_task_is_cancelled(cluster, admin, name):
    async def main():
        async def handle(job):
            await asyncio.sleep(job.json())
            done.put_nowait(job)

        done = asyncio.Queue()
        worker = asyncio.create_task(jobs.AsyncWorker(cluster.bootstrap_servers, {name: handle}, concurrency=2).run())
        async with jobs.AsyncSender(cluster.bootstrap_servers) as sender, asyncio.timeout(WAIT_S):
            for _ in range(3):
                await sender.send(name, 0, key="k", headers={"trace": "7"})
                job = await done.get()
                assert (job.key, job.headers) == (b"k", {"trace": b"7"})
        worker.cancel()
        await asyncio.wait([worker])

    fill(cluster, name, [3600])
    asyncio.run(main())
    described = admin.queues.describe(name)
    assert (described.accepted, described.waiting, described.running, described.backing_off) == (3, 1, 0, 0)


@pytest.mark.extended
def test_the_test_kit_runs_a_queue_until_it_is_empty(cluster, name):
    async def handle(job):
        if job.attempt == 1:
            raise jobs.Retry(after_s=3600)
        if job.json():
            sender.send(name, job.json() - 1)

    fill(cluster, name, [2], has_delays=True)
    with jobs.Sender(cluster.bootstrap_servers) as sender:
        sender.send(name, 0, delay_s=3600)
        assert cluster.run_queue(name, handle).accepted == 3
        sender.send(name, "no number")
        with pytest.raises(TypeError, match="unsupported operand"):
            cluster.run_queue(name, handle)
    assert cluster.run_queue(name).dead == 1


def test_a_missing_queue_or_an_invalid_handler_or_delay_is_refused(cluster, admin, name):
    admin.topics.create(name)
    with pytest.raises(NotFound, match=f"queues create {name}"):
        jobs.Worker(cluster.bootstrap_servers, {name: print}).run()
    with pytest.raises(InvalidInput, match="use AsyncWorker"):
        jobs.Worker(cluster.bootstrap_servers, {name: asyncio.sleep}).run()
    with pytest.raises(InvalidInput, match="allowed are 0 to 86400 s"):
        jobs.Retry(after_s=-1)
    with jobs.Sender(cluster.bootstrap_servers) as sender:
        with pytest.raises(InvalidInput, match="--delays"):
            sender.send(cluster.create_queue(has_delays=False), 1, delay_s=60)
        with pytest.raises(NotFound):
            sender.send("missing", 1)


@pytest.mark.slow
def test_running_jobs_outlast_their_timeout_and_their_leader():
    gate, rival = BlockingHandler(), BlockingHandler()
    rival.opened.set()
    with Cluster(nodes=3, settings={"group_share_min_record_lock_duration_ms": "1000"}) as cluster:
        fill(cluster, "long", range(2), job_timeout_ms=5_000, backoff_ms=0)
        with Admin(cluster.bootstrap_servers) as admin, working(cluster, {"long": gate}, concurrency=2):
            gate.take(2)
            with working(cluster, {"long": rival}):
                wait_until(lambda: admin.queues.describe("long").hung_workers, timeout_s=WAIT_S)
                cluster.kill(cluster.leader("long"))
                gate.opened.set()
                wait_until(lambda: admin.queues.describe("long").accepted == 2, timeout_s=WAIT_S)
    assert gate.started.empty() and rival.started.empty()
