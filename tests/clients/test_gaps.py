"""Tests that our consumers stop at deleted records and missed deletions, and continue when they are told to."""

import asyncio
import logging
import re
import shlex
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

import pytest
from click.testing import CliRunner
from sqlalchemy import Column, Integer, MetaData, Table, create_engine, insert
from sqlalchemy.ext.asyncio import create_async_engine

from quorumlog.admin import Admin, AdminError, TopicPartition
from quorumlog.admin.acls import Operation
from quorumlog.admin.configs import Resource
from quorumlog.admin.records import tombstones
from quorumlog.admin.records.positions import ENDLESS, Span
from quorumlog.admin.records.resets import ResetDetector
from quorumlog.admin.records.tombstones import Hole, Purges, holes_in
from quorumlog.cli import tail as tailing
from quorumlog.cli.consume import consume
from quorumlog.cli.kafka_tools import consumer as console_consumer
from quorumlog.cli.kafka_tools.arguments import parse
from quorumlog.clients import once, retries
from quorumlog.clients.projections import Projection, ProjectionError, View, ViewError, drop, versions_of
from quorumlog.clients.retries import worker
from quorumlog.clients.retries.names import retry_topic
from quorumlog.testing import Cluster
from quorumlog.wire.reports import PURGE_SETTINGS
from tests.admin.secured_cluster import ALICE, RULE, secured
from tests.mirror.operating import run
from tests.support.losing import producer_of, send, transact
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow
__all__ = ["secured"]

COMPACTED = {"cleanup.policy": "compact"}
DAY_S = 86_400


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as running:
        yield running


@pytest.fixture
def engine(tmp_path):
    engine = create_engine(f"sqlite:///{tmp_path}/shop.db")
    yield engine
    engine.dispose()


def settings_of(cluster):
    return {"bootstrap.servers": cluster.bootstrap_servers}


def write(cluster, topic, key, value, partition=0):
    producer = producer_of(cluster)
    producer.produce(topic, value, key, partition)
    assert producer.flush(30) == 0


def delete_before(cluster, topic, offset):
    with Admin(cluster.bootstrap_servers) as admin:
        admin.topics.delete_records({TopicPartition(topic, 0): offset})


def compact(cluster, topic):
    with Admin(cluster.bootstrap_servers) as admin:
        admin.logs.wait_for_compaction(topic, admin.logs.compact(topic))


def committed(cluster, group):
    with Admin(cluster.bootstrap_servers) as admin:
        return [commit.offset for commit in admin.groups.commits([group])[group].values()]


def commit(cluster, group, topic, offset):
    with Admin(cluster.bootstrap_servers) as admin:
        admin.groups.commit(group, {TopicPartition(topic, 0): offset})


def run_consume(cluster, topic, *options):
    return CliRunner().invoke(
        consume, [topic, "-b", cluster.bootstrap_servers, "--group", topic, "--format", "{value}", *options]
    )


@pytest.mark.parametrize("start", ["beginning", "end"])
def test_consume_stops_a_group_at_deleted_records_unless_told_to_continue(cluster, start):
    send(cluster, topic := cluster.create_topic(partitions=1), "a")
    assert run_consume(cluster, topic, "-e").stdout == "a\n"
    send(cluster, topic, "b", "c", "d")
    delete_before(cluster, topic, 3)
    refused = run_consume(cluster, topic, "-e", "--from", start)
    assert "deleted offsets 1 to 2 before they were read; --skip-deleted" in str(refused.exception)
    assert (refused.stdout, committed(cluster, topic)) == ("", [1])
    continued = run_consume(cluster, topic, "-e", "--from", start, "--skip-deleted")
    assert (continued.exit_code, continued.stdout, committed(cluster, topic)) == (0, "d\n", [4])


def test_consume_stops_a_group_whose_offset_is_beyond_the_log(cluster):
    send(cluster, topic := cluster.create_topic(partitions=1), "a")
    commit(cluster, topic, topic, 9)
    refused = run_consume(cluster, topic, "-e", "--skip-deleted")
    assert f"quorumlog groups reset {topic} --topic {topic}:0" in str(refused.exception)


def test_compaction_and_deleted_markers_are_no_gap_for_a_group(cluster):
    transact(cluster, topic := cluster.create_topic(partitions=1), "a")
    assert run_consume(cluster, topic, "-e").stdout == "a\n"
    delete_before(cluster, topic, 2)
    send(cluster, topic, "b", "b")
    with Admin(cluster.bootstrap_servers) as admin:
        admin.configs.alter(Resource.topic(topic), COMPACTED)
    compact(cluster, topic)
    result = run_consume(cluster, topic, "-e")
    assert (result.exit_code, result.stdout) == (0, "b\n")


def test_the_error_at_a_deleted_marker_names_the_reset_that_passes_it(cluster):
    transact(cluster, topic := cluster.create_topic(partitions=1), "a")
    commit(cluster, topic, topic, 1)
    delete_before(cluster, topic, 2)
    send(cluster, topic, "b")
    message = str(run_consume(cluster, topic, "-e").exception)
    assert "may have been the marker of a transaction" in message
    run(cluster, *shlex.split(re.search("`quorumlog (.*)`", message)[1]), "--yes")
    assert run_consume(cluster, topic, "-e").stdout == "b\n"


def test_an_offset_before_the_start_of_the_log_is_a_gap(cluster):
    send(cluster, topic := cluster.create_topic(partitions=1), "a", "b", "c", "d")
    delete_before(cluster, topic, 3)
    words = ("consume", topic, "--format", "{value}", "--from")
    for limit in (["-e"], ["--max", 1]):
        assert "deleted offsets 1 to 2 before they were read; --skip-deleted" in run(cluster, *words, 1, *limit, status=1).stderr
    assert "offsets 1 to 1 " in run(cluster, *words, 1, "--until", 2, status=1).stderr
    assert run(cluster, *words, 1, "-e", "--skip-deleted").stdout == "d\n"
    assert [run(cluster, *words, start, "-e").output for start in (3, -9, "beginning")] == ["d\n"] * 3
    assert "deleted offsets 1 to 2" in run(cluster, "copy", topic, f"{topic}-copy", "--from", 1, status=1).stderr


def test_tail_stops_at_deleted_records_unless_told_to_continue(cluster, monkeypatch):
    send(cluster, topic := cluster.create_topic(partitions=1), "a", "b", "c")
    delete_before(cluster, topic, 2)
    monkeypatch.setattr(tailing, "spans", lambda *_, **__: {TopicPartition(topic, 0): Span(0, 3)})  # from before the deletion
    words = [topic, "-b", cluster.bootstrap_servers, "--format", "{value}"]
    refused = CliRunner().invoke(tailing.tail, words)
    assert str(refused.exception).endswith("deleted offsets 0 to 1 before they were read; --skip-deleted continues without them")
    continued = CliRunner().invoke(tailing.tail, [*words, "--skip-deleted"])
    assert (continued.exit_code, continued.stdout) == (0, "c\n")
    assert "deleted offsets 0 to 1" in continued.stderr


def test_the_console_consumer_skips_deleted_records_of_a_partition(cluster, monkeypatch, capfd):
    send(cluster, topic := cluster.create_topic(partitions=1), "a", "b", "c")
    delete_before(cluster, topic, 2)
    monkeypatch.setattr(console_consumer, "open_spans", lambda *_, **__: {TopicPartition(topic, 0): Span(0, ENDLESS)})
    words = f"--bootstrap-server {cluster.bootstrap_servers} --topic {topic} --partition 0 --offset 0 --max-messages 1"
    assert console_consumer.run(parse(console_consumer.SYNTAX, words.split())) == 0
    assert capfd.readouterr().out == "c\n"


def handle_until(cluster, topic, last, delays=(), **options):
    handler = retries.Handler(topic, delays=delays, **options)
    handled = []

    @handler.on(topic)
    def handle(record):
        handled.append(record.value)
        if record.value == last:
            handler.stop()

    handler.run(settings_of(cluster))
    return handled


def test_a_handler_stops_at_deleted_records_unless_told_to_continue(cluster):
    send(cluster, topic := cluster.create_topic(partitions=1), "a")
    assert handle_until(cluster, topic, b"a") == [b"a"]
    send(cluster, topic, "b", "c")
    delete_before(cluster, topic, 2)
    with pytest.raises(retries.RetriesError, match=r"deleted offsets 1 to 1 before .*skip_deleted=True"):
        handle_until(cluster, topic, b"c")
    assert handle_until(cluster, topic, b"c", skip_deleted=True) == [b"c"]


@contextmanager
def running_handler(cluster, topic, delays=()):
    handler = retries.Handler(topic, delays=delays)
    handler.on(topic)(lambda _record: None)
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(handler.run, settings_of(cluster))
        try:
            yield running
        finally:
            handler.stop()
        running.result(60)


def test_an_idle_handler_commits_past_markers_and_aborted_records(cluster, monkeypatch):
    monkeypatch.setattr(worker, "REFRESH_S", 0.0)
    transact(cluster, topic := cluster.create_topic(partitions=1), "a")
    with running_handler(cluster, topic):
        wait_until(lambda: committed(cluster, topic) == [2])
        transact(cluster, topic, "b", commit=False)
        wait_until(lambda: committed(cluster, topic) == [4])


@pytest.mark.parametrize("is_handled", [False, True])
def test_a_stopping_handler_commits_past_the_marker(cluster, monkeypatch, is_handled):
    transact(cluster, topic := cluster.create_topic(partitions=1), "a")
    if is_handled:
        commit(cluster, topic, topic, 1)
    offsets = []
    checked = ResetDetector.checked

    def noting(detector, messages):
        offsets.extend(message.offset() for message in messages)
        return checked(detector, messages)

    monkeypatch.setattr(ResetDetector, "checked", noting)
    with running_handler(cluster, topic):
        wait_until(lambda: 2 in offsets, "the handler is at the end")
    assert committed(cluster, topic) == [2]


def with_handled_retry(cluster):
    """Return a topic and its retry topic, in which the group's offset is that of a marker, as release 0.6 leaves it."""
    send(cluster, topic := cluster.create_topic(partitions=1), "a")
    handle_until(cluster, topic, b"a", delays=[1])
    transact(cluster, retried := retry_topic(topic, topic, 1), "handled")
    commit(cluster, topic, retried, 1)
    return topic, retried


@pytest.mark.parametrize("has_next", [False, True])
def test_a_deleted_marker_of_a_retry_topic_is_no_gap(cluster, monkeypatch, has_next):
    topic, retried = with_handled_retry(cluster)
    delete_before(cluster, retried, 2)
    if has_next:
        transact(cluster, retried, "b")
    monkeypatch.setattr(worker, "REFRESH_S", 0.0)
    with running_handler(cluster, topic, delays=[1]) as running:
        wait_until(lambda: running.done() or sorted(committed(cluster, topic)) == [1, 4 if has_next else 2])


def test_a_deleted_record_of_a_retry_topic_is_a_gap(cluster):
    topic, retried = with_handled_retry(cluster)
    commit(cluster, topic, retried, 2)
    transact(cluster, retried, "lost")
    delete_before(cluster, retried, 3)
    with pytest.raises(retries.RetriesError, match=f"deleted offsets 2 to 2 .* --topic {retried}:0 --to 3`"):
        handle_until(cluster, topic, b"never", delays=[1])


def read_once(cluster, engine, topic, last):
    values = []
    with once.Consumer("once", [topic], engine, settings_of(cluster), records_max=1) as consumer:

        def has_read():
            consumer.step(lambda _, records: values.extend(record.value() for record in records), 0.1)
            return last in values

        wait_until(has_read, pause_s=0)
    return values


def read_once_async(cluster, engine, topic, last):
    values = []

    async def handle(_, records):
        values.extend(record.value for record in records)

    async def main():
        database = create_async_engine(engine.url.set(drivername="sqlite+aiosqlite"))
        settings = {"bootstrap_servers": cluster.bootstrap_servers}
        try:
            async with once.AsyncConsumer("once", [topic], database, settings, records_max=1) as consumer, asyncio.timeout(60):
                while last not in values:
                    await consumer.step(handle, 0.1)
        finally:
            await database.dispose()

    asyncio.run(main())
    return values


@pytest.mark.parametrize("read", [read_once, read_once_async])
def test_once_names_the_deleted_offsets(cluster, engine, read):
    send(cluster, topic := cluster.create_topic(partitions=1), "a")
    read(cluster, engine, topic, b"a")
    send(cluster, topic, "b", "c", "d")
    delete_before(cluster, topic, 3)
    with pytest.raises(once.GapError, match=r"deleted offsets 1 to 2 before .* at offset 3$") as gap:
        read(cluster, engine, topic, b"d")
    assert gap.value.offset == 3


@pytest.mark.parametrize("read", [read_once, read_once_async])
def test_once_stops_if_a_tombstone_may_be_gone(engine, read):
    with Cluster(nodes=1) as cluster:
        topic = cluster.create_topic(partitions=1, configs=COMPACTED)
        read = partial(read, cluster, engine, topic)
        send(cluster, topic, "bob", "ann", "ann")
        compact(cluster, topic)
        assert read(b"ann") == [b"bob", b"ann"]
        send(cluster, topic, "cy", "cy")
        cluster.advance(3 * DAY_S)
        compact(cluster, topic)
        cluster.heal()
        assert read(b"cy") == [b"cy"], "an overwritten value is no gap, even after a long pause"

        write(cluster, topic, "bob", None)
        send(cluster, topic, "di", "ed", "ed")
        compact(cluster, topic)
        cluster.advance(3 * DAY_S)
        compact(cluster, topic)
        cluster.heal()
        with pytest.raises(once.GapError, match="removed offsets 5 to 5 before they were read") as gap:
            read(b"di")
        with engine.begin() as connection:
            once.move_to(connection, "once", topic, 0, gap.value.offset)
        assert read(b"di") == [b"di"]
        assert read(b"ed") == [b"ed"], "a restart remembers which holes are older than the move"


def test_once_cannot_tell_a_removed_marker_from_a_tombstone(engine):
    with Cluster(nodes=1) as cluster:
        send(cluster, topic := cluster.create_topic(partitions=1, configs=COMPACTED), "ann")
        read_once(cluster, engine, topic, b"ann")
        transact(cluster, topic, "bob")
        send(cluster, topic, "bob", "cy")
        for _ in range(3):  # the record goes, the marker gets its horizon, and the marker goes
            compact(cluster, topic)
            cluster.advance(3 * DAY_S)
        compact(cluster, topic)
        cluster.heal()
        with pytest.raises(once.GapError, match=r"offsets 1 to 2 .* a tombstone or a transaction's marker"):
            read_once(cluster, engine, topic, b"cy")


def test_a_new_reader_needs_no_tombstone_that_was_purged_before_the_leader_copied_the_log(cluster, monkeypatch):
    partition = TopicPartition(cluster.create_topic(partitions=1, configs=COMPACTED), 0)
    state = {"partition": 0, "last_run_ms": 0, "cleaned_to": 0, "purged_to": 6}
    with Admin(cluster.bootstrap_servers) as admin:
        monkeypatch.setattr(admin.configs, "state", lambda *_, **__: [state])
        inspector = tombstones.PurgeInspector(admin)
        assert inspector.suspect(partition, [Hole(range(4, 8), 0)], harmless_to=inspector.harmless_to(partition)) is None


def test_the_requests_about_purges_serve_all_partitions_and_batches(cluster, monkeypatch):
    monkeypatch.setattr(tombstones, "CACHE_S", DAY_S)
    topic = cluster.create_topic(partitions=3, configs=COMPACTED)
    with Admin(cluster.bootstrap_servers) as admin:
        inspector = tombstones.PurgeInspector(admin)
        inspector.harmless_to(TopicPartition(topic, 0))
        monkeypatch.setattr(admin.transport, "send", lambda key, *_, **__: pytest.fail(f"another request: {key}"))
        for number in range(3):
            assert inspector.suspect(TopicPartition(topic, number), [Hole(range(1), 0)], harmless_to=0) is None


def test_a_hole_is_suspect_below_the_purges_or_else_before_an_old_record():
    holes = list(holes_in(range(2, 9), [(2, 10), (4, 20), (7, 40)]))
    assert holes == [Hole(range(3, 4), 20), Hole(range(5, 7), 40), Hole(range(8, 9), None)]
    assert [Purges(6, 0, 0).may_explain(hole) for hole in holes] == [True, True, False]
    assert [Purges(None, 30, None).may_explain(hole) for hole in holes] == [True, False, False]


def test_the_clock_decides_on_a_cluster_without_the_report(cluster, monkeypatch):
    partition = TopicPartition(cluster.create_topic(partitions=1, configs=COMPACTED), 0)
    send(cluster, partition.topic, "a", "b")
    now_ms = round(1000 * time.time())
    holes = [Hole(range(1), 0), Hole(range(3, 4), now_ms), Hole(range(5, 7), now_ms - 2000 * DAY_S)]
    with Admin(cluster.bootstrap_servers) as admin:
        monkeypatch.setattr(admin.configs, "state", lambda *_, **__: None)
        inspector = tombstones.PurgeInspector(admin)
        assert inspector.suspect(partition, holes, harmless_to=inspector.harmless_to(partition)) == range(5, 7)


def test_the_permission_to_read_is_enough_to_notice_a_purge(secured):
    secured.root.topics.create("read-only", partitions=1, configs=COMPACTED)
    secured.root.topics.create("described", partitions=1, configs=COMPACTED)
    reading = replace(RULE, resource_name="read-only", operation=Operation.READ)
    secured.root.acls.create([reading, replace(RULE, resource_name="described")])
    with secured.admin("SASL_SSL", ALICE | {"sasl.mechanism": "SCRAM-SHA-512"}) as alice:
        assert tombstones.purge_settings(alice, "read-only")["cleanup.policy"] == "compact"
        assert alice.configs.state(Resource.topic("read-only"), "quorumlog.compaction.state")[0]["purged_to"] == 0
        for topic, names in (("read-only", None), ("read-only", ["cleanup.policy", "segment.ms"]), ("described", PURGE_SETTINGS)):
            with pytest.raises(AdminError) as refused:
                alice.configs.describe(Resource.topic(topic), names)
            assert refused.value.is_not_permitted


def test_a_reader_that_may_not_see_the_settings_is_warned_at_the_first_hole(cluster, monkeypatch, caplog):
    monkeypatch.setattr(tombstones, "if_permitted", lambda _request: None)
    partition = TopicPartition("secret", 0)
    with Admin(cluster.bootstrap_servers) as admin, caplog.at_level(logging.WARNING):
        inspector = tombstones.PurgeInspector(admin)
        assert inspector.harmless_to(partition) == 0
        assert inspector.suspect(partition, [], harmless_to=0) is None
        assert not caplog.text
        assert [inspector.suspect(partition, [Hole(range(1), 0)], harmless_to=0) for _ in range(2)] == [None, None]
    assert caplog.text.count("DESCRIBE_CONFIGS") == 1


def test_a_new_version_needs_the_records_that_the_live_one_has_read(cluster, engine):
    topic = cluster.create_topic(partitions=1)
    amounts = Table("amounts", MetaData(), Column("amount", Integer))

    def fill(connection, tables, records):
        connection.execute(insert(tables["amounts"]), [{"amount": int(record.value())} for record in records])

    def total_with(version, **options):
        projection = Projection("totals", version=version, topics=[topic], tables=[amounts], fill=fill, **options)
        projection.run(engine, settings_of(cluster), until_live=True)
        with engine.begin() as connection:
            return connection.exec_driver_sql("SELECT sum(amount) FROM amounts").scalar_one()

    send(cluster, topic, "1", "1000", "5")
    delete_before(cluster, topic, 1)
    assert [total_with(1), total_with(2)] == [1005, 1005]
    delete_before(cluster, topic, 2)
    with pytest.raises(ProjectionError, match=r"deleted offsets 1 to 1 .*allow_partial=True"):
        total_with(3)
    assert [version.number for version in versions_of(engine) if version.is_live] == [2]
    assert total_with(3, allow_partial=True) == 5
    drop(engine, "totals", 2)
    with engine.begin() as connection:
        assert not connection.exec_driver_sql("SELECT * FROM quorumlog_offsets WHERE consumer LIKE 'totals-v2%'").all()


@pytest.mark.parametrize("on_disk", [False, True])
@pytest.mark.parametrize("values", [(b"old", b"new"), (b"old", None), (None, b"new")])
def test_a_view_refuses_a_key_in_two_partitions(cluster, tmp_path, values, on_disk):
    topic = cluster.create_topic(partitions=2, configs=COMPACTED)
    open_view = partial(View, topic, settings_of(cluster), path=tmp_path / "view" if on_disk else None)
    for partition, value in enumerate(values):
        write(cluster, topic, "tea", value, partition)
    with pytest.raises(ViewError, match="the key 'tea' is in the partitions 0 and 1"):
        open_view()


def test_a_view_on_disk_remembers_the_partitions_of_its_keys(cluster, tmp_path):
    topic = cluster.create_topic(partitions=2, configs=COMPACTED)
    write(cluster, topic, "tea", b"old")
    View(topic, settings_of(cluster), path=tmp_path / "view").close()
    write(cluster, topic, "tea", None, partition=1)
    with pytest.raises(ViewError, match="the key 'tea' is in the partitions 0 and 1"):
        View(topic, settings_of(cluster), path=tmp_path / "view")
