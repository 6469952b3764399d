"""Tests of `quorumlog cdc verify`: the row comparison alone, and the command with a real database and node."""

import json
import threading
from contextlib import closing, contextmanager

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.cli.connect.cdc import cdc
from quorumlog.connect.cdc.change_capture import Capture
from quorumlog.connect.cdc.comparison import DecodedEntry, RowDifference, TableComparison
from quorumlog.connect.cdc.config import read_config
from quorumlog.testing import Cluster
from tests.cluster.listeners import cluster_with


def event(op, number, text=None, **options):
    return DecodedEntry(op, {"id": number}, None, None if op == "d" else {"id": number, "text": text}, **options)


def differences(rows, earlier, later=(), has_key=True):
    with closing(TableComparison(["id", "text"], {"text": "unavailable"})) as comparison:
        for number, text in rows:
            comparison.add_row({"id": number} if has_key else None, {"id": number, "text": text})
        for entry in earlier:
            comparison.apply(entry)
        for entry in later if comparison.mark_suspects() else ():
            comparison.apply(entry)
        return list(comparison.differences())


def test_each_kind_of_difference_is_named():
    long = "x" * 100
    events = [event("r", 1, "a"), event("c", 3, long + "1"), event("c", 4), event("c", 5), event("d", 5)]
    assert differences([(1, "a"), (2, "b"), (3, long + "2")], events) == [
        RowDifference("missing", {"id": 2}),
        RowDifference("different", {"id": 3}, ("text",)),
        RowDifference("extra", {"id": 4}),
    ]


def test_a_topic_lacks_one_of_two_rows_with_equal_keys():
    assert differences([(1, "a"), (1, "b")], [event("r", 1, "a"), event("r", 1, "b")]) == [RowDifference("missing", {"id": 1})]


def test_a_row_may_have_any_later_version():
    earlier, later = [event("r", 1, "a"), event("r", 2, "a")], [event("u", 1, "b"), event("u", 1, "c"), event("d", 2)]
    assert differences([(1, "b")], earlier, later) == []
    assert differences([(1, "x")], earlier, later) == [RowDifference("changing", {"id": 1})]
    assert differences([(1, "b")], earlier, [DecodedEntry("t"), event("r", 1, "b")]) == []
    assert differences([(1, "x"), (2, "a")], earlier, [event("u", 1, "y", is_inexact=True)]) == []


def test_unchanged_values_and_older_columns():
    moved = [event("d", 1), event("d", 1), event("c", 2, "unavailable", is_moved=True)]
    assert differences([(2, "y" * 99)], [event("r", 1, "y" * 99), event("u", 1, "unavailable"), *moved]) == []
    older = DecodedEntry("r", {"id": 1}, None, {"id": 1, "dropped": 5})
    assert differences([(1, None)], [older]) == []
    assert differences([(1, "default")], [older]) == [RowDifference("different", {"id": 1}, ("text",))]


def test_rows_without_a_key_are_counted():
    row = {"id": 1, "text": "a"}
    created, deleted = DecodedEntry("c", after=row), DecodedEntry("d", before=row)
    assert differences([(1, "a")] * 3, [created, created, deleted], has_key=False) == [RowDifference("missing", row, count=2)]
    assert differences([(1, "a")] * 2, [created], [created, created], has_key=False) == []


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as found:
        yield found


@contextmanager
def running(target):
    stop = threading.Event()
    thread = threading.Thread(target=target, args=[stop])
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@pytest.mark.sampled(every=3)
@pytest.mark.slow
@pytest.mark.timeout(120)
@pytest.mark.parametrize("form", ["json", "json-with-schema", "avro"])
def test_verify_reports_equal_different_and_uncopied_tables(cluster, mariadb, tmp_path, form):
    name, path = form.replace("-", "_"), tmp_path / "shop.toml"
    registry = f'schema_registry = "{cluster.schema_registry_url}"' if form == "avro" else ""
    path.write_text(
        f'name = "{name}"\ndatabase = "{mariadb.url}"\ntables = ["{name}.*"]\nformat = "{form}"\npartitions = 3\n{registry}'
    )
    settings = {"bootstrap.servers": cluster.bootstrap_servers}

    def capture(stop, **options):
        Capture(read_config(path), settings, stop, lambda _progress: None).run(**options)

    def verify(*options):
        at = ["--config", str(path), "--bootstrap-server", cluster.bootstrap_servers]
        result = CliRunner().invoke(cdc, ["verify", *at, *options], catch_exceptions=False)
        return result.exit_code, result.stdout or result.stderr

    with mariadb.connect(autocommit=True) as connection:
        sql = connection.cursor().execute
        sql(f"CREATE DATABASE {name}")
        sql(f"USE {name}")
        sql("CREATE TABLE a (id int PRIMARY KEY, price decimal(9, 2), weight float, scan blob)")
        sql("CREATE TABLE empty (id int)")
        sql("CREATE TABLE keyless (id int)")
        sql("INSERT INTO a SELECT seq, 1, 1, '' FROM seq_1_to_90")
        assert verify("--table", f"{name}.a") == (1, f"{name}.a: not compared, 0 rows\n    the capture has not copied it yet\n")
        capture(threading.Event(), until_current=True)
        sql("TRUNCATE a")
        sql("INSERT INTO a SELECT seq, seq / 7, seq / 7, x'00ff' FROM seq_1_to_50")
        sql("INSERT INTO keyless VALUES (1), (1), (2)")

        def write(stop):
            while not stop.wait(0.005):
                sql("UPDATE a SET price = price + 1 WHERE id < 5")
                sql("UPDATE keyless SET id = id + 1 LIMIT 1")

        capture(threading.Event(), until_current=True)
        with running(capture), running(write):
            assert verify() == (0, f"{name}.a: equal, 50 rows\n{name}.empty: equal, 0 rows\n{name}.keyless: equal, 3 rows\n")
        capture(threading.Event(), until_current=True)
        sql("SET sql_log_bin = 0")
        sql("UPDATE a SET id = 99 WHERE id = 10")
        sql("UPDATE a SET scan = x'00fe' WHERE id = 20")
        producer = Producer(settings)
        producer.produce(f"{name}.{name}.keyless", b"no event")
        producer.flush(30)
        status, text = verify("--output", "json")
        sql(f"DROP DATABASE {name}")
    found, _, keyless = json.loads(text)["tables"]
    assert (status, found["verdict"], keyless["verdict"], keyless["unreadable"]) == (1, "different", "different", 1)
    assert [(one["problem"], one["key"], one["columns"]) for one in found["examples"]] == [
        ("extra", {"id": 10}, []),
        ("different", {"id": 20}, ["scan"]),
        ("missing", {"id": 99}, []),
    ]


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.process
def test_the_command_needs_no_permission_for_a_group(mariadb, tmp_path):
    path = tmp_path / "shop.toml"
    path.write_text(f'name = "audited"\ndatabase = "{mariadb.url}"\ntables = ["audited.*"]\n')
    with (
        cluster_with({"SECURED": "SASL_PLAINTEXT"}, nodes=1, super_users="User:ANONYMOUS") as secured,
        Admin(secured.bootstrap_servers) as admin,
        mariadb.connect(autocommit=True) as connection,
    ):
        sql = connection.cursor().execute
        sql("CREATE DATABASE audited")
        sql("CREATE TABLE audited.a (id int PRIMARY KEY)")
        sql("INSERT INTO audited.a VALUES (1), (2)")
        settings = {"bootstrap.servers": secured.bootstrap_servers}
        Capture(read_config(path), settings, threading.Event(), lambda _progress: None).run(until_current=True)
        admin.users.create("ann", "secret")
        admin.acls.create(
            Acl(ResourceType.TOPIC, PatternType.LITERAL, topic, "User:ann", "*", Operation.READ, Permission.ALLOW)
            for topic in ("audited.audited.a", "quorumlog-cdc-audited")
        )
        login = ("-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.username=ann", "-Xsasl.password=secret")
        result = CliRunner().invoke(cdc, ["verify", "--config", str(path), "-b", secured.bootstrap("SECURED"), *login])
        sql("DROP DATABASE audited")
    assert (result.exit_code, result.stdout) == (0, "audited.a: equal, 2 rows\n"), result.output
