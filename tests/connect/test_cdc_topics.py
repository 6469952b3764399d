"""Tests of the commands of a capture on a real cluster: topics that are deleted or compacted, and the remedy for a loss."""

import json
import threading
from contextlib import closing, contextmanager
from dataclasses import replace
from itertools import count

import pytest
from click.testing import CliRunner

from quorumlog.admin import Admin
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.cli.connect.cdc import cdc
from quorumlog.connect.cdc import change_capture
from quorumlog.connect.cdc.config import read_config
from quorumlog.connect.cdc.publisher import EventPublisher, last_position
from quorumlog.connect.errors import TransientClusterError
from quorumlog.testing import Cluster
from tests.cluster.listeners import cluster_with
from tests.connect.cdc_shop import MARIADB, POSTGRES, SERVERS, Shop
from tests.support.waiting import wait_until

COMPACTED = 'topic_settings = {"cleanup.policy" = "compact"}'
NUMBERS = count()


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as running:
        yield running


class CapturedShop(Shop):
    """A `Shop` with a configuration file, whose capture has a name of its own in the cluster."""

    def __init__(self, kind, server, cluster, path):
        super().__init__(kind, server)
        self.cluster, self.path = cluster, path
        self.name = f"shop{next(NUMBERS)}"
        self.topic = f"{self.name}.{self.table}"
        self.settings = {"bootstrap.servers": cluster.bootstrap_servers}
        self.configure()

    def configure(self, *lines, tables=("orders",)):
        names = json.dumps([self.table.replace("orders", table) for table in tables])
        self.path.write_text("\n".join([f'name = "{self.name}"', f'database = "{self.server.url}"', f"tables = {names}", *lines]))

    def cdc(self, *words, status=0):
        result = CliRunner().invoke(cdc, [*words, "--config", str(self.path), "-b", self.cluster.bootstrap_servers])
        assert result.exit_code == status, (result.output, result.exception)
        return result.output

    def catch_up(self, status=0):
        return self.cdc("run", "--until-end", status=status)

    def state(self):
        return json.loads(self.cdc("status", "--output", "json"))["state"]

    def delete_topic(self, *, is_created_again=False):
        with Admin(self.cluster.bootstrap_servers) as admin:
            admin.topics.delete(self.topic)
        if is_created_again:
            self.cluster.create_topic(self.topic)

    @contextmanager
    def running(self):
        stop = threading.Event()
        capture = change_capture.Capture(read_config(self.path), self.settings, stop, id)
        thread = threading.Thread(target=capture.run)
        thread.start()
        try:
            yield capture
        finally:
            stop.set()
            thread.join()


@pytest.fixture
def shop(request, cluster, tmp_path):
    with SERVERS[request.param]() as server:
        yield CapturedShop(request.param, server, cluster, tmp_path / "shop.toml")


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("shop", [POSTGRES, MARIADB], indirect=True)
def test_a_table_is_copied_again_if_its_topic_was_deleted(shop):
    shop.catch_up()
    for number, is_created_again in ((2, False), (3, True)):
        shop.delete_topic(is_created_again=is_created_again)
        shop.insert("orders", [number])
        output = shop.catch_up()
        assert f"{shop.table} is copied again: topic {shop.topic} was deleted" in output
        assert f"{number} rows and" in output
        shop.cdc("verify")
    assert "0 rows and 0 changes" in shop.catch_up()


@pytest.mark.extended
@pytest.mark.parametrize("is_written", [False, True])
@pytest.mark.parametrize("shop", [POSTGRES], indirect=True)
def test_a_running_capture_notices_that_its_topic_was_deleted(shop, is_written, monkeypatch):
    """An idle capture notices it periodically. A busy one must not commit changes to a new topic of the same name."""
    monkeypatch.setattr(change_capture, "WATCH_S", 1000 if is_written else 0.2)
    with shop.running() as capture:
        wait_until(lambda: capture.progress.state == "streaming", "the stream")
        shop.delete_topic(is_created_again=is_written)
        shop.insert("orders", [2] * is_written)
        wait_until(lambda: capture.progress.copied == 2 + is_written, lambda: f"a second copy: {capture.progress}", timeout_s=30)
    shop.cdc("verify")


@pytest.mark.extended
@pytest.mark.parametrize("shop", [MARIADB], indirect=True)
def test_a_deleted_topic_does_not_disturb_a_transaction_that_is_published_in_part(shop, monkeypatch):
    shop.configure(tables=("orders", "visits"))
    shop.catch_up()
    inserts = [f"INSERT INTO {table} VALUES ({number})" for table in ("orders", "visits") for number in range(2, 8)]
    shop.sql("BEGIN", *inserts, "COMMIT", "DELETE FROM orders WHERE id = 7")
    commit = EventPublisher.commit

    def commit_and_stop(publisher, position):
        commit(publisher, position)
        if position.partial:
            raise change_capture.CaptureStopped

    with monkeypatch.context() as patched:
        patched.setattr(change_capture, "PARTIAL_CHANGES", 3)
        patched.setattr(EventPublisher, "commit", commit_and_stop)
        change_capture.Capture(read_config(shop.path), shop.settings, threading.Event(), id).run(until_current=True)
    assert last_position(shop.settings, shop.name).partial
    shop.delete_topic()
    shop.catch_up()
    shop.cdc("verify")


@pytest.mark.parametrize("shop", [POSTGRES], indirect=True)
def test_a_crash_before_the_new_copy_is_committed_does_not_hide_the_deletion(shop):
    shop.catch_up()
    with closing(EventPublisher(shop.settings, read_config(shop.path))) as publisher:
        position = publisher.start()
        shop.delete_topic(is_created_again=True)
        publisher.send(shop.topic, b"key", b"aborted")
        publisher._producer.flush(30)
        with pytest.raises(TransientClusterError, match="was deleted"):
            publisher.commit(position)
    assert "1 row and 0 changes" in shop.catch_up()


@pytest.mark.extended
@pytest.mark.parametrize("shop", [POSTGRES], indirect=True)
def test_other_topics_cause_no_new_copy(shop):
    """These are a topic that never existed, one that was restored with another id, and one in a position without ids."""
    shop.configure(tables=("orders", "visits"))
    shop.catch_up()
    shop.insert("visits", [1])
    assert "0 rows and 1 change" in shop.catch_up()
    for number, topic_ids in ((2, {shop.topic: "another id"}), (3, {})):
        position = replace(last_position(shop.settings, shop.name), topic_ids=topic_ids)
        with closing(EventPublisher(shop.settings, read_config(shop.path))) as publisher:
            publisher.start()
            publisher._commit(position.to_json())
        shop.insert("visits", [number])
        assert "0 rows and 1 change" in shop.catch_up()
    shop.delete_topic()
    assert "1 row and 0 changes" in shop.catch_up()


@pytest.mark.extended
@pytest.mark.parametrize("shop", [POSTGRES], indirect=True)
def test_the_remedy_for_a_loss_includes_compacted_topics(shop):
    shop.configure("truncates = false", COMPACTED)
    assert "warning" not in shop.catch_up()
    shop.insert("orders", [2])
    shop.sql("DELETE FROM orders WHERE id = 1", f"SELECT pg_drop_replication_slot('quorumlog_{shop.name}')")
    for output in (shop.catch_up(status=1), shop.cdc("delete", "--yes")):
        assert all(words in output for words in ("compacted", "`quorumlog topics delete TOPIC`", "GapError", "`version`")), output
    assert f"`quorumlog topics delete {shop.topic}`" in shop.catch_up()
    shop.cdc("verify", status=1)
    shop.delete_topic()
    assert "warning" not in shop.catch_up()
    shop.cdc("verify")


@pytest.mark.extended
@pytest.mark.parametrize("shop", [POSTGRES, MARIADB], indirect=True)
def test_the_status_is_lost_while_the_stream_cannot_pass_a_transaction(shop):
    shop.configure(tables=("orders", "visits"))
    shop.sql("ALTER TABLE visits ADD note int", "INSERT INTO visits VALUES (1, 1)")
    shop.catch_up()
    if shop.kind == "mariadb":
        shop.sql("SET binlog_row_image = MINIMAL", "UPDATE visits SET note = 2")
    else:
        publication = f"PUBLICATION quorumlog_{shop.name}"
        shop.sql(f"DROP {publication}", "UPDATE visits SET note = 2", f"CREATE {publication} FOR TABLE orders, visits")
    for _start in range(2):
        assert "cdc delete" in shop.catch_up(status=1)
        assert shop.state() == "lost"
    if shop.kind == "mariadb":
        shop.configure()  # the transaction has changed no other table
    else:
        shop.cdc("delete", "--yes")
    shop.catch_up()
    assert shop.state() == "not streaming"


@pytest.mark.extended
@pytest.mark.parametrize("shop", [POSTGRES, MARIADB], indirect=True)
def test_the_check_warns_that_a_compacted_topic_refuses_truncate_events(shop):
    warning = f"{shop.table}: warning: its topic is compacted"
    assert shop.cdc("check").endswith(f"{shop.table}: ok\n")
    shop.configure(COMPACTED)
    assert warning in shop.cdc("check")
    shop.configure()
    shop.cluster.create_topic(shop.topic, configs={"cleanup.policy": "compact"})
    assert warning in shop.cdc("check")
    shop.configure("truncates = false")
    assert shop.cdc("check").endswith(f"{shop.table}: ok\n")


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize("shop", [MARIADB], indirect=True)
def test_a_capture_needs_only_the_permission_to_write_to_the_topics_of_its_tables(shop):
    positions = f"quorumlog-cdc-{shop.name}"
    allowed = [(ResourceType.TOPIC, positions, Operation.READ), (ResourceType.TRANSACTIONAL_ID, positions, Operation.WRITE)]
    allowed += [(ResourceType.TOPIC, topic, Operation.WRITE) for topic in (positions, shop.topic)]
    with (
        cluster_with({"SECURED": "SASL_PLAINTEXT"}, nodes=1, super_users="User:ANONYMOUS") as secured,
        Admin(secured.bootstrap_servers) as admin,
    ):
        admin.users.create("ann", "secret")
        admin.acls.create(
            Acl(kind, PatternType.LITERAL, name, "User:ann", "*", operation, Permission.ALLOW)
            for kind, name, operation in allowed
        )
        for topic in (positions, shop.topic):
            admin.topics.create(topic, partitions=1)

        def run(*words):
            login = ("-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.username=ann", "-Xsasl.password=secret")
            result = CliRunner().invoke(cdc, [*words, "--config", str(shop.path), "-b", secured.bootstrap("SECURED"), *login])
            assert result.exit_code == 0, result.output
            return result.output

        shop.configure("truncates = false")
        assert "warning" not in run("run", "--until-end")
        admin.topics.delete(shop.topic)
        admin.topics.create(shop.topic, partitions=2)
        assert "1 row and" in run("run", "--until-end")
        run("delete", "--yes")
        assert "keeps removed rows" in run("run", "--until-end")
