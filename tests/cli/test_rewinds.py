"""Tests that the guides' rewind replays the records of each kind of consumer, or refuses and names what does."""

import asyncio
import sqlite3
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from sqlalchemy import Column, Integer, MetaData, Table, create_engine
from sqlalchemy.ext.asyncio import create_async_engine

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.groups import Commit
from quorumlog.admin.resets import apply_reset
from quorumlog.admin.rewinds import ONCE_NOTE, PROJECTION_NOTE, UselessReset
from quorumlog.clients import jobs, once, retries
from quorumlog.clients.projections import Projection
from quorumlog.testing import Cluster
from tests.cli.kafka_tools.wrappers import run_wrapper, words_of
from tests.support.losing import send
from tests.support.waiting import wait_until

ORDERS = TopicPartition("orders", 0)


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as found:
        found.create_topic("orders", partitions=1)
        send(found, "orders", b"a", b"b")
        yield found


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as found:
        yield found


@pytest.fixture
def settings(cluster):
    return {"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0, "fetch.wait.max.ms": 50}


@pytest.fixture
def rewind(run, cluster):
    def reset(group, *words):
        return run(
            "groups",
            "reset",
            group,
            *(words or ("--topic", "orders")),
            "--to",
            "earliest",
            "--yes",
            "-b",
            cluster.bootstrap_servers,
        )

    return reset


def assert_refused(result, remedy):
    assert (result.exit_code, remedy in result.output) == (1, True), result.output


def test_an_exactly_once_consumer_is_refused_and_its_remedy_works(rewind, admin, settings, tmp_path):
    seen = []

    def consume_until(condition):
        with once.Consumer("billing", ["orders"], lambda: sqlite3.connect(tmp_path / "shop.db"), settings) as consumer:

            def step():
                consumer.step(lambda _, records: seen.extend(record.value() for record in records), 0.05)
                return condition()

            wait_until(step, pause_s=0)

    settings["auto.commit.interval.ms"] = 50
    consume_until(lambda: len(seen) == 2)
    assert_refused(rewind("billing"), "once.move_to")
    with pytest.raises(UselessReset, match=r"once\.move_to"):  # the console's way
        apply_reset(admin, "billing", {ORDERS: 0}, {ORDERS: 2})
    assert admin.groups.offsets("billing") == {ORDERS: 2}

    admin.groups.commit("billing", {ORDERS: 0})  # without a note, as Kafka's tools and earlier versions commit
    consume_until(lambda: admin.groups.offsets("billing") == {ORDERS: 2})
    assert_refused(rewind("billing", "--all-topics"), "once.move_to")

    with closing(sqlite3.connect(tmp_path / "shop.db")) as connection, connection:
        once.move_to(connection, "billing", "orders", 0, offset=0)
    consume_until(lambda: len(seen) == 4)
    assert seen == [b"a", b"b"] * 2


def test_an_asyncio_consumer_is_refused(rewind, cluster, tmp_path):
    async def ignore(_connection, _records):
        pass

    async def consume():
        engine = create_async_engine(f"sqlite+aiosqlite:///{tmp_path}/shop.db")
        async with once.AsyncConsumer("async", ["orders"], engine, {"bootstrap_servers": cluster.bootstrap_servers}) as consumer:
            while not await consumer.step(ignore, 0.05):
                pass
        await engine.dispose()

    asyncio.run(asyncio.wait_for(consume(), 60))
    assert_refused(rewind("async"), "once.move_to")


def test_kafkas_command_refuses_too_and_resets_the_other_groups(cluster, admin):
    admin.groups.commit("in-database", {ORDERS: Commit(2, ONCE_NOTE)})
    admin.groups.commit("ordinary", {ORDERS: 2})
    line = "kafka-consumer-groups @ --reset-offsets --group in-database --group ordinary --all-topics --to-earliest --execute"
    result = run_wrapper(words_of(line, cluster.bootstrap_servers))
    assert (result.status, "once.move_to" in result.out) == (1, True)
    assert [admin.groups.offsets(group)[ORDERS] for group in ("in-database", "ordinary")] == [2, 0]


def test_the_name_of_a_projection_leads_to_its_groups(rewind, admin):
    for group in ("sums-v2", "sums-v10", "sums-view-v1"):
        admin.groups.commit(group, {ORDERS: Commit(2, PROJECTION_NOTE)})
    admin.groups.commit("plain-v1", {ORDERS: 2})
    explanation = "'sums' is a projection, whose offsets are in its database and are reported as sums-v2, sums-v10"
    assert_refused(rewind("sums", "--all-topics"), explanation)

    created = rewind("sums")  # a script may create the group of an ordinary consumer with that name
    assert (created.exit_code, admin.groups.offsets("sums")) == (0, {ORDERS: 0})
    assert f"warning: {explanation}" in created.stderr and "increase the projection's `version`" in created.stderr
    assert "projection" not in rewind("plain").output


@pytest.mark.extended
@pytest.mark.parametrize("words", ["delete", "delete-offsets --topic orders"])
@pytest.mark.parametrize(("note", "remedy"), [(ONCE_NOTE, "once.move_to"), (PROJECTION_NOTE, "`version`"), ("", "")])
def test_deleting_offsets_warns_that_it_replays_nothing(run, cluster, admin, words, note, remedy):
    admin.groups.commit("deleted", {ORDERS: Commit(2, note)})
    result = run("groups", *words.split(), "deleted", "--yes", "-b", cluster.bootstrap_servers)
    assert (result.exit_code, admin.groups.offsets("deleted")) == (0, {})
    assert ("replays nothing" in result.stderr, remedy in result.stderr) == (bool(note), True), result.stderr


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    ("position", "warning"),
    [
        ("2099-01-01T00:00Z", "no record of orders-0 is that recent, so the end offset is used"),
        ("0s", "no record of orders-0 is that recent, so the end offset is used"),
        ("-2", "a shift by -2 leaves the log of orders-0, so the nearest offset is used"),
        ("+2", "a shift by +2 leaves the log of orders-0, so the nearest offset is used"),
        ("3", "offset 3 is outside the log of orders-0, so the nearest offset is used"),
        *((position, "") for position in ("2h", "-1", "+1", "2", "latest", "earliest")),
    ],
)
def test_a_position_outside_the_log_causes_a_warning(run, cluster, admin, position, warning):
    admin.groups.commit("moved", {ORDERS: 1})
    result = run("groups", "reset", "moved", "--all-topics", "--to", position, "--yes", "-b", cluster.bootstrap_servers)
    assert (result.exit_code, result.stderr) == (0, warning and f"warning: {warning}\n")


@pytest.mark.slow
def test_a_queue_runs_its_jobs_again(rewind, cluster):
    seen = []

    def work_until(count):
        worker = jobs.Worker(cluster.bootstrap_servers, {"images": lambda job: seen.append(job.value)})
        with ThreadPoolExecutor(1) as pool:
            result = pool.submit(worker.run)
            try:
                wait_until(lambda: len(seen) >= count)
            finally:
                worker.stop()
            result.result(60)

    send(cluster, cluster.create_queue("images", partitions=1), b"a", b"b")
    work_until(2)
    assert rewind("images", "--topic", "images").exit_code == 0
    work_until(4)
    assert seen == [b"a", b"b"] * 2


@pytest.mark.extended
@pytest.mark.slow
def test_a_projection_is_refused(rewind, settings, tmp_path):
    table = Table("totals", MetaData(), Column("id", Integer, primary_key=True))
    engine = create_engine(f"sqlite:///{tmp_path}/shop.db")
    Projection("totals", version=1, topics=["orders"], tables=[table], fill=lambda *_: None).run(
        engine, settings, until_live=True
    )
    engine.dispose()
    assert_refused(rewind("totals-v1"), "increase the projection's `version`")


@pytest.mark.extended
@pytest.mark.slow
def test_a_handler_with_retries_gets_each_record_once_more(rewind, settings):
    seen = []

    def handle_until(count):
        handler, is_done = retries.Handler("mail", delays=["1s"]), threading.Event()

        @handler.on("orders")
        def mail(record):
            seen.append(record.value)
            if len(seen) == 1:
                raise TimeoutError
            if len(seen) == count:
                is_done.set()

        with ThreadPoolExecutor(1) as pool:
            result = pool.submit(handler.run, settings)
            is_done.wait(60)
            handler.stop()
            result.result(60)

    handle_until(3)
    assert_refused(rewind("mail", "--all-topics"), "`quorumlog groups reset mail --topic orders --to POSITION`")
    assert rewind("mail").exit_code == 0
    handle_until(5)
    assert (sorted(seen[:3]), seen[3:]) == ([b"a", b"a", b"b"], [b"a", b"b"])
