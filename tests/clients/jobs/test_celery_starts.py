"""Tests that a Celery task without `acks_late` begins exactly once, with real workers whose acknowledgments fail."""

import signal
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from celery import Celery
from kombu import Connection, Queue, exceptions

from quorumlog.admin import TopicPartition
from quorumlog.clients.celery.step import TICK_S
from tests.support.waiting import wait_until

from .processes import worker
from .receiving import WAIT_S, receive

APPLICATION = """
import pathlib, time
from celery import Celery

app = Celery()

def note(word, until=None):
    with pathlib.Path("notes").open("a") as notes:
        notes.write(word + " ")
    while until and not pathlib.Path(until).exists():
        time.sleep(0.02)

app.task(name="note")(note)
app.task(name="late", acks_late=True)(note)
"""

# Each process runs one task, and its successor starts only when the file `ready` exists.
SLOW_PROCESSES = """
from celery import signals
from quorumlog.clients.celery import step

step.TRANSIT_MAX_S = 0.1
app.conf.update(worker_max_tasks_per_child=1, worker_proc_alive_timeout=300)

@signals.worker_process_init.connect
def start_slowly(**_):
    if pathlib.Path("go").exists():
        note("starting", until="ready")
"""


class Shop:
    def __init__(self, app, directory, admin, queue):
        self.app, self.directory, self.admin, self.queue = app, directory, admin, queue

    def worker(self, pool):
        return worker(self.app.conf.broker_url, self.directory, pool)

    def send(self, *words, until=None, task="note"):
        for word in words:
            self.app.send_task(task, [word, until])

    def notes(self):
        return Counter((self.directory / "notes").read_text().split())

    def wait_for(self, count):
        wait_until(lambda: len(self.notes()) >= count, self.notes, timeout_s=WAIT_S)

    def wait_for_queue(self, **counts):
        def has_counts():
            queue = self.admin.queues.describe(self.queue)
            return all(getattr(queue, name) == count for name, count in counts.items())

        wait_until(has_counts, lambda: self.admin.queues.describe(self.queue), timeout_s=WAIT_S)


@pytest.fixture
def shop(cluster, admin, name, tmp_path):
    (tmp_path / "shop.py").write_text(APPLICATION)
    (tmp_path / "notes").touch()
    with Celery(broker=f"quorumlog://{cluster.bootstrap_servers}/{name}", set_as_current=False) as app:
        yield Shop(app, tmp_path, admin, f"{name}.celery")


@pytest.mark.sampled(every=5)
@pytest.mark.slow
@pytest.mark.parametrize("pool", ["prefork", "threads", "gevent", "eventlet", "solo"])
def test_reserved_tasks_begin_once_after_their_locks_have_gone_to_another_consumer(shop, admin, pool):
    slots = 1 if pool == "solo" else 2
    shop.send(*(f"slow{number}" for number in range(slots)), until="go")
    with shop.worker(pool) as process, Connection(shop.app.conf.broker_url) as other:
        shop.wait_for(slots)
        shop.send("a", "b")
        shop.wait_for_queue(running=2, accepted=slots)
        process.send_signal(signal.SIGSTOP)
        admin.shares.unlock(shop.queue, TopicPartition(shop.queue, 0), [slots, slots + 1])
        # The other consumer is a worker that wins both tasks.
        with other.channel() as channel:
            for message in receive(other, Queue("celery"), 2, channel=channel):
                assert channel.broker.claims.win(channel.locked_record(message.delivery_tag), threading.Event())
                message.ack()
        (shop.directory / "go").touch()
        process.send_signal(signal.SIGCONT)
        shop.send("last")
        wait_until(lambda: shop.notes()["last"], timeout_s=WAIT_S)
        process.terminate()
        assert process.wait(WAIT_S) == 0
    assert (shop.notes()["a"], shop.notes()["b"], shop.notes()["last"]) == (0, 0, 1)


@pytest.mark.extended
@pytest.mark.slow
def test_acknowledged_tasks_begin_although_a_lock_is_lost_while_the_pool_replaces_its_processes(shop, admin, capfd):
    (shop.directory / "shop.py").write_text(APPLICATION + SLOW_PROCESSES)
    shop.send("slow0", "slow1", until="go")
    shop.send("a", "b", "c")
    with shop.worker("prefork") as process:
        shop.wait_for(2)
        (shop.directory / "go").touch()
        shop.wait_for_queue(running=1, accepted=4)
        admin.shares.unlock(shop.queue, TopicPartition(shop.queue, 0), [4])
        wait_until(lambda: "the worker reconnects" in capfd.readouterr().err, timeout_s=WAIT_S)
        (shop.directory / "ready").touch()
        wait_until(lambda: shop.notes()["c"], shop.notes, timeout_s=WAIT_S)
        process.terminate()
        assert process.wait(WAIT_S) == 0
    assert [shop.notes()[word] for word in "abc"] == [1, 1, 1]


@pytest.mark.extended
@pytest.mark.slow
def test_an_unlocked_task_runs_only_once_more_on_its_own_worker(shop, admin):
    shop.send("a", until="go", task="late")
    with shop.worker("threads") as process:
        shop.wait_for(1)
        admin.shares.unlock(shop.queue, TopicPartition(shop.queue, 0), [0])
        wait_until(lambda: shop.notes()["a"] > 1, timeout_s=WAIT_S)
        time.sleep(4 * TICK_S)  # in which the worker notices the lost lock
        (shop.directory / "go").touch()
        shop.wait_for_queue(accepted=1)
        process.terminate()
        assert process.wait(WAIT_S) == 0
    assert shop.notes()["a"] == 2


@pytest.mark.slow
def test_a_task_begins_although_the_response_to_its_acknowledgment_is_lost(shop, cluster):
    shop.send("slow0", "slow1", until="go")
    shop.send("a", "b")
    with shop.worker("threads"):
        shop.wait_for(2)
        shop.wait_for_queue(running=2, accepted=2)
        fault = cluster.drop("ShareFetch", times=None)
        (shop.directory / "go").touch()
        fault.wait()
        fault.cancel()
        shop.wait_for(4)
        shop.wait_for_queue(accepted=4)
    assert set(shop.notes().values()) == {1}


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("pool", ["prefork", "threads"])
def test_a_warm_shutdown_runs_the_tasks_whose_acknowledgments_are_on_their_way(shop, cluster, pool):
    shop.send("slow0", "slow1", until="go")
    shop.send("a", "b", "c", "d")
    with shop.worker(pool) as process:
        shop.wait_for(2)
        shop.wait_for_queue(running=4, accepted=2)
        fault = cluster.delay("ShareFetch", seconds=1, times=None)
        (shop.directory / "go").touch()
        wait_until(lambda: shop.admin.queues.describe(shop.queue).accepted > 2, timeout_s=WAIT_S)
        process.terminate()
        assert process.wait(WAIT_S) == 0
        fault.cancel()
    queue = shop.admin.queues.describe(shop.queue)
    assert (queue.accepted, queue.waiting) == (shop.notes().total(), 6 - shop.notes().total())


@pytest.mark.extended
@pytest.mark.slow
def test_the_stock_of_short_tasks_returns_to_the_queue_when_they_become_long(shop):
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda number: shop.send(f"short{number}", task="late"), range(300)))
        list(pool.map(lambda number: shop.send(f"long{number}", until="never", task="late"), range(100)))
    with shop.worker("threads"):
        shop.wait_for(302)
        shop.wait_for_queue(running=8, waiting=92)


@pytest.mark.extended
@pytest.mark.slow
def test_a_lost_lock_is_a_connection_error(shop, admin):
    shop.send("a")
    with Connection(shop.app.conf.broker_url) as connection:
        receive(connection, Queue("celery"))
        admin.shares.unlock(shop.queue, TopicPartition(shop.queue, 0), [0])
        with pytest.raises(exceptions.ConnectionError, match="has ended the lock"):
            connection.drain_events(timeout=WAIT_S)
