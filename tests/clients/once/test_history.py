"""Tests that exactly-once consumers continue on a mirror, and stop if the cluster has lost records that they processed."""

import asyncio
import sqlite3
import ssl
from contextlib import ExitStack, closing, contextmanager

import pytest
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.pool import NullPool

from quorumlog.admin import Admin
from quorumlog.admin.records.history import StoredPosition
from quorumlog.clients import once
from quorumlog.clients.histories import outcomes_of
from quorumlog.clients.once.async_settings import servers_of
from quorumlog.testing import Cluster, MemoryObjects
from tests.admin.secured_cluster import ALICE, secured
from tests.support.losing import LossyTopic, fail_over, promote, restored, send, transact
from tests.support.waiting import wait_until
from tests.tiering.shop import QUICK, TIERED

__all__ = ["secured"]

OF_6A475B0D = """
CREATE TABLE quorumlog_offsets (
    consumer varchar(255) NOT NULL, topic varchar(255) NOT NULL, partition_ integer NOT NULL, next_offset bigint NOT NULL,
    owner_epoch bigint NOT NULL, PRIMARY KEY (consumer, topic, partition_));
CREATE TABLE quorumlog_events (
    consumer varchar(255) NOT NULL, event_id varchar(255) NOT NULL, seen_ms bigint NOT NULL, PRIMARY KEY (consumer, event_id));
INSERT INTO quorumlog_offsets VALUES ('billing', 'orders', 0, 1, 7);
"""


class Service:
    """A test application with an exactly-once consumer of the topic `orders`, and a SQLite database for its offsets."""

    def __init__(self, path, kind):
        self.path, self.kind, self.may_create, self.seen = path, kind, True, []

    def connection_class(self):
        denied = () if self.may_create else (sqlite3.SQLITE_CREATE_TABLE, sqlite3.SQLITE_ALTER_TABLE)

        class Connection(sqlite3.Connection):
            def __init__(self, *arguments, **options):
                super().__init__(*arguments, **options)
                self.set_authorizer(lambda action, *_: sqlite3.SQLITE_DENY if action in denied else sqlite3.SQLITE_OK)

        return Connection

    @contextmanager
    def running(self, cluster):
        with ExitStack() as stack:
            self.step = (self._start_async if self.kind == "async" else self._start)(stack, cluster.bootstrap_servers)
            yield

    def _start(self, stack, servers):
        settings = {"bootstrap.servers": servers, "log_level": 0, "fetch.wait.max.ms": 50}
        settings |= {"ssl.crl.location": "unused"} if self.kind == "only librdkafka" else {}
        factory = self.connection_class()
        consumer = once.Consumer("billing", ["orders"], lambda: sqlite3.connect(self.path, factory=factory), settings)
        stack.enter_context(consumer)
        return lambda: consumer.step(lambda _, records: self.seen.extend(one.value().decode() for one in records), 0.05)

    def _start_async(self, stack, servers):
        async def handle(_, records):
            self.seen.extend(one.value.decode() for one in records)

        options = {"poolclass": NullPool, "connect_args": {"factory": self.connection_class()}}
        engine, runner = create_async_engine(f"sqlite+aiosqlite:///{self.path}", **options), stack.enter_context(asyncio.Runner())
        settings = {"bootstrap_servers": servers, "fetch_max_wait_ms": 50, "session_timeout_ms": 60_000}
        consumer = runner.run(once.AsyncConsumer("billing", ["orders"], engine, settings).__aenter__())
        stack.callback(lambda: runner.run(consumer.__aexit__()))
        return lambda: runner.run(consumer.step(handle, 0.05))

    def until(self, last):
        def has_processed_last():
            self.step()
            return last in self.seen

        wait_until(has_processed_last, lambda: f"{last!r} is among {self.seen}", pause_s=0)
        return self.seen

    def read(self, cluster, last):
        with self.running(cluster):
            return self.until(last)

    def move_to(self, offset):
        with closing(sqlite3.connect(self.path)) as connection, connection:
            once.move_to(connection, "billing", "orders", 0, offset)


@pytest.fixture(params=["sync", pytest.param("async", marks=pytest.mark.slow)])
def service(request, tmp_path):
    return Service(tmp_path / "shop.db", request.param)


@pytest.fixture
def old():
    with Cluster(nodes=1) as cluster:
        cluster.create_topic("orders")
        yield cluster


def recreate(cluster, *values):
    cluster.delete_topic("orders")
    send(cluster, cluster.create_topic("orders"), *values)


def test_a_consumer_continues_after_a_promotion(service, old):
    transact(old, "orders", "a")
    service.read(old, "a")
    with Cluster(nodes=1) as new:
        promote(new, old, "orders")
        for value in "bc":
            send(new, "orders", value)
            service.read(new, value)
    assert service.seen == ["a", "b", "c"]


def test_a_failover_that_lost_records_names_the_offset_to_continue_at(service, old):
    send(old, "orders", "a")
    with Cluster(nodes=1) as new:
        fail_over(new, old, "orders")
        send(old, "orders", "lost", "too")
        service.read(old, "too")
        send(new, "orders", "x", "y", "z")
        with service.running(new):
            for _ in range(2):
                with pytest.raises(once.GapError, match=r"move_to.* at offset 1$") as gap:
                    service.until("z")
            service.move_to(gap.value.offset)
            assert service.until("z") == ["a", "lost", "too", "x", "y", "z"]


@pytest.mark.sampled(every=3)
@pytest.mark.slow
@pytest.mark.parametrize("service", ["sync", "async", "only librdkafka"], indirect=True)
def test_a_restore_that_lost_records_is_noticed(service):
    with Cluster(1, settings=QUICK, object_store=(store := MemoryObjects())) as old:
        send(old, old.create_topic("orders", configs=TIERED), "a")
        new = restored(old, store, "orders")
        transact(old, "orders", "lost")
        service.read(old, "lost")
    with new:
        send(new, "orders", "x", "y", "z")
        with pytest.raises(once.GapError, match="lost or replaced"):
            service.read(new, "z")
        service.move_to(1)
        assert service.read(new, "z") == ["a", "lost", "x", "y", "z"]


@pytest.mark.extended
@pytest.mark.slow
def test_a_running_consumer_notices_only_an_unclean_election(service):
    with Cluster(nodes=3) as cluster:
        topic = LossyTopic(cluster, "orders")
        with service.running(cluster):
            send(cluster, "orders", "a")
            service.until("a")
            topic.leader, topic.follower = topic.follower, topic.leader
            topic.stop_follower()  # it leads, so this is a clean election
            transact(cluster, "orders", "lost")
            service.until("lost")
            topic.lose()
            send(cluster, "orders", "x", "y", "z")
            for _ in range(2):
                with pytest.raises(once.GapError):
                    service.until("z")
    assert service.seen == ["a", "lost"]


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("service", ["sync", "async", "only librdkafka"], indirect=True)
def test_a_running_consumer_notices_a_recreated_topic(service, old):
    send(old, "orders", "a")
    with service.running(old):
        service.until("a")
        recreate(old, "x", "y")
        with pytest.raises(once.GapError, match="created a"):
            service.until("x")


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("may_create", [True, False])
def test_the_tables_of_the_released_version_continue(service, old, caplog, may_create):
    with closing(sqlite3.connect(service.path)) as connection:
        connection.executescript(OF_6A475B0D)
    service.may_create = may_create
    send(old, "orders", "a", "b")
    assert service.read(old, "b") == ["b"]
    assert ("once.create_statements" in caplog.text) != may_create
    if may_create:
        recreate(old, "x", "y", "z")
        with pytest.raises(once.GapError, match="created again"):
            service.read(old, "z")


@pytest.mark.extended
@pytest.mark.slow
def test_the_settings_of_aiokafka_log_in_without_describe_configs(secured):
    context, pair = ssl.create_default_context(cafile=secured.authority.file), secured.authority.pair("alice")
    context.load_cert_chain(pair.certificate, pair.key)
    place = {
        "bootstrap_servers": [secured.cluster.bootstrap("SASL_SSL")],
        "security_protocol": "SASL_SSL",
        "ssl_context": context,
    }
    login = {"sasl_mechanism": "SCRAM-SHA-512", "sasl_plain_username": "alice", "sasl_plain_password": ALICE["sasl.password"]}
    topic_id = secured.root.topics.describe("mine").id.hex
    with Admin(servers_of(place | login)) as admin:
        assert outcomes_of(admin, "mine", {0: StoredPosition(0, topic_id)}) == {0: StoredPosition(0, topic_id, 0, 0)}
        assert "needs DESCRIBE_CONFIGS" in str(outcomes_of(admin, "mine", {0: StoredPosition(0, "0" * 32)})[0])
    assert servers_of(place | {"sasl_mechanism": "GSSAPI"}) is None
