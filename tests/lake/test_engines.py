"""Tests in which Spark reads and maintains Iceberg tables while captures run.

Iceberg's Java library is the oracle. DuckDB and pyiceberg must agree with it.
"""

import itertools
import json
import random
import re
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from datetime import UTC, date, datetime
from datetime import time as time_of_day
from decimal import Decimal
from pathlib import Path

import psycopg
import pytest
from psycopg.rows import dict_row
from pyiceberg.catalog import load_catalog

from quorumlog.connect.lake.state import table_name
from tests.lake import engines, histories
from tests.lake.engines import Spark, SparkError, in_duckdb
from tests.lake.scene import LakeHarness
from tests.lake.schemas import avro, logical
from tests.support.databases import postgres_server
from tests.support.ports import free_port
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.nightly, pytest.mark.needs("java"), pytest.mark.timeout(900)]
COMMAND = (sys.executable, "-m", "quorumlog.cli.main")
CONFLICT = re.compile("ValidationException|CommitFailedException|does not exist: |Cannot commit|TABLE_CHANGE_AFTER_ANALYSIS")


@pytest.fixture(scope="module")
def spark(tmp_path_factory):
    with closing(Spark(tmp_path_factory.mktemp("spark"))) as one:
        yield one


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    return tmp_path_factory.mktemp("lake")


@pytest.fixture
def scene(cluster, directory):
    return LakeHarness(cluster, directory, "iceberg")


@contextmanager
def running(*words):
    """Run a command during the block, and yield a function that kills and restarts it. Fail if it exits by itself."""

    def kill():
        processes[-1].kill()
        assert processes[-1].wait(60) == -9

    def restart():
        kill()
        processes.append(subprocess.Popen(words))

    processes = [subprocess.Popen(words)]
    try:
        yield restart
    finally:
        kill()


@contextmanager
def repeating(step):
    def work():
        for number in itertools.takewhile(lambda _: not stop.wait(0.05), itertools.count()):
            step(number)

    stop = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(work)
        try:
            yield
        finally:
            stop.set()
        result.result(60)


def wait_for_commits(scene, count):
    goal = scene.table().metadata.last_sequence_number + count
    wait_until(lambda: scene.table().metadata.last_sequence_number >= goal, timeout_s=180, pause_s=0.2)


def with_retries(run, sql):
    """Run a Spark statement, and retry it if the capture has merged files or added a column meanwhile."""
    for _ in range(10):
        try:
            return run(sql)
        except SparkError as error:
            print(error)
            if not CONFLICT.search(str(error)):
                raise
    return run(sql)


def read_with_all_engines(spark, table):
    rows = spark.rows(sql := f"SELECT * FROM {table.name()[-1]} ORDER BY _offset")
    assert in_duckdb(table, sql) == rows
    flat = [one.name for one in table.schema().fields if one.field_type.is_primitive]  # Spark has another reader for these alone
    assert spark.rows(sql.replace("*", ", ".join(flat))) == [{name: row[name] for name in flat} for row in rows]
    assert sorted(table.scan().to_arrow().to_pylist(), key=lambda row: row["_offset"]) == rows
    return rows


@pytest.mark.parametrize("catalog", ["sql", "rest"])
def test_spark_maintains_a_table_beside_two_captures(spark, scene, tmp_path, catalog):
    def send(number):
        value = {
            "n": number,
            "_deleted": False,
            "lines": [{f"price{number // 300}": number / 4}],
            "mixed": [1, "a", {}][number % 3],
        }
        producer.produce(scene.topic, json.dumps(value), str(number % 7))
        if number % 50 == 0:
            producer.produce(scene.topic, f"bad {number}")
        sent.append(number)

    def delete(mode, rest):
        with_retries(spark.run, f"ALTER TABLE {name} SET TBLPROPERTIES ('write.delete.mode' = '{mode}')")
        (end,) = with_retries(spark.rows, f"SELECT max(n) AS n FROM {name} WHERE _kafka_partition = 0")[0].values()
        with_retries(spark.run, f"DELETE FROM {name} WHERE n % 10 = {rest} AND n <= {end}")
        deleted.update(range(rest, end + 1, 10))

    url, name, sent, deleted = None, table_name(scene.topic), [], set()
    if catalog == "rest":
        scene.directory, url = tmp_path, spark.serve(tmp_path)
    options = ["--split-columns", "--commit-interval", "1s", "--keep-snapshots", "30", *(["--catalog", url] if url else [])]
    scene.capture(*options)
    spark.use(scene.directory, url)
    producer, command = scene.producer(**{"enable.idempotence": True}), (*COMMAND, *scene.words("run", *options))
    with repeating(send), running(*command) as restart, running(*command):
        wait_for_commits(scene, 3)
        delete("copy-on-write", 1)
        delete("merge-on-read", 2)
        restart()
        wait_for_commits(scene, 14)
        with_retries(spark.run, f"CALL system.rewrite_manifests('{name}')")
        with_retries(spark.run, f"CALL system.rewrite_data_files(table => '{name}', options => map('rewrite-all', 'true'))")
        before = scene.table().current_snapshot().snapshot_id
        with_retries(spark.run, f"DELETE FROM {name}")
        wait_for_commits(scene, 2)
        with_retries(spark.run, f"CALL system.rollback_to_snapshot('{name}', {before})")
        restart()
        wait_for_commits(scene, 2)
        with_retries(spark.run, f"CALL system.expire_snapshots('{name}', TIMESTAMP '2200-01-01 00:00:00', 3)")
        with_retries(spark.run, f"ALTER TABLE {name} SET TBLPROPERTIES ('write.delete.granularity' = 'partition')")
        delete("merge-on-read", 3)
        wait_for_commits(scene, 14)
    send(len(sent))
    assert producer.flush(60) == 0
    assert any(
        one.summary.operation.value == "replace" and one.summary["quorumlog.capture.state"] for one in scene.table().snapshots()
    )
    scene.capture(*options, "--keep-snapshots", "1")
    assert len(scene.table().snapshots()) <= 2
    kept = [one for one in sent if one not in deleted]
    assert [row["n"] for row in read_with_all_engines(spark, scene.table())] == kept
    assert [row["_value"] for row in read_with_all_engines(spark, scene.table("__rejected"))] == [
        b"bad %d" % one for one in sent[::50]
    ]
    assert [row["n"] for row in spark.rows(f"SELECT n FROM {name} WHERE n >= 100 ORDER BY n")] == [
        one for one in kept if one >= 100
    ]
    spark.run(scene.view("spark"))
    latest = sorted({one % 7: one for one in kept}.values())
    assert [row["n"] for row in spark.rows(f"SELECT * FROM {name}_current ORDER BY n")] == latest


def test_all_engines_read_each_type_also_after_a_merge_with_files_of_spark(spark, scene):
    fields = {
        "opens": (logical("int", "time-millis"), time_of_day(8)),
        "born": (logical("int", "date"), date(1969, 1, 2)),
        "sent": (logical("long", "timestamp-micros"), datetime(2026, 1, 1, 0, 0, 0, 1, UTC)),
        "wall": (logical("long", "local-timestamp-micros"), datetime(2026, 1, 1)),
        "price": (logical("bytes", "decimal", precision=9, scale=2), Decimal("-2.55")),
        "counts": ({"type": "map", "values": {"type": "array", "items": "double"}}, {"a": [0.1]}),
        "_file": ("bytes", b"\xff"),
    }
    (data,) = avro(scene, *({name: one[part] for name, one in fields.items()} for part in range(2)))
    for number in range(20):
        scene.send(data, data, headers=[("a", None)])
        scene.capture("--split-columns")
        if number == 0:
            spark.use(scene.directory)
            spark.run(f"DELETE FROM {table_name(scene.topic)} WHERE _offset = 0")
    assert not any(Path(one.file.file_path).name.startswith("00000-") for one in scene.table().scan().plan_files())
    rows = [list(row.values())[-len(fields) :] for row in read_with_all_engines(spark, scene.table())]
    assert rows == [["08:00:00.000000", *(one for _, one in list(fields.values())[1:5]), [("a", [0.1])], b"\xff"]] * 39


def test_spark_uses_a_released_table_after_its_migration(spark, scene, run_released):
    scene.send({"n": 0, "_pos": 1}, {"n": 1, "_pos": 2}, b"x")
    run_released(scene)
    spark.use(scene.directory)
    with pytest.raises(SparkError, match="reserved"):
        spark.rows(f"SELECT * FROM {table_name(scene.topic)}")
    assert scene.call("migrate").exit_code == 0
    assert [len(read_with_all_engines(spark, scene.table(ending))) for ending in ("", "__rejected")] == [2, 1]
    spark.run(f"DELETE FROM {table_name(scene.topic)} WHERE n = 0")
    scene.send({"n": 2, "_pos": 3})
    scene.capture()
    assert [(row["_kafka_partition"], row["_pos_2"]) for row in read_with_all_engines(spark, scene.table())] == [(0, 2), (0, 3)]


@pytest.mark.parametrize("name", histories.HISTORIES)
def test_a_view_is_right_or_fails(spark, scene, name):
    def rows(sql):
        spark.use(scene.directory)
        spark.run(scene.view("spark"))
        return spark.rows(sql.format(f"{table_name(scene.topic)}_current"))

    histories.check(scene, name, rows, SparkError)


ORDERS = """CREATE TABLE orders (id int PRIMARY KEY, total numeric(12, 2), ratio numeric, weight float8, pieces int, paid bool,
    day date, opens time, wall timestamp, sent timestamptz, tags text[], raw bytea, note text)"""
INSERT = """INSERT INTO orders SELECT n, n * 1.25, n / 8.0, 0, n, n > 50, current_date - n, localtime, localtimestamp, now(),
    ARRAY['a', NULL], '\\xff00', (SELECT string_agg(md5((n + part)::text), '') FROM generate_series(1, 200) part)
    FROM generate_series(%s::int, %s::int) n ON CONFLICT DO NOTHING"""


@pytest.mark.needs("postgres")
def test_the_current_state_equals_postgres(spark, scene, tmp_path):
    def change(_number):
        new, updated, gone = (chance.randrange(200) for _ in range(3))
        database.execute(INSERT, (new, new + 1))
        database.execute("UPDATE orders SET total = -total, weight = random() / 1000, paid = NULL WHERE id = %s", [updated])
        database.execute("DELETE FROM orders WHERE id = %s", [gone])

    chance, config, scene.topic = random.Random(), tmp_path / "shop.toml", "shop.public.orders"
    cdc = (*COMMAND, "cdc", "run", "--config", config, "-b", scene.cluster.bootstrap_servers)
    with postgres_server() as server, psycopg.connect(server.url, autocommit=True, row_factory=dict_row) as database:
        database.execute(ORDERS)
        database.execute(INSERT, (0, 300))
        settings = {
            "name": "shop",
            "database": server.url,
            "tables": ["public.orders"],
            "format": "json-with-schema",
            "partitions": 3,
        }
        config.write_text("".join(f"{name} = {json.dumps(value)}\n" for name, value in settings.items()))
        subprocess.run([*cdc, "--until-end"], check=True, timeout=300)
        scene.capture("--split-columns")
        capture = (*COMMAND, *scene.words("run", "--split-columns", "--commit-interval", "500ms"))
        with repeating(change), running(*cdc) as restart_cdc, running(*capture) as restart_capture:
            for statement in (
                "TRUNCATE orders",
                "ALTER TABLE orders ADD discount numeric(4, 3) DEFAULT 0.125",
                "ALTER TABLE orders ALTER id TYPE bigint, ALTER pieces TYPE numeric(9, 1)",
                "UPDATE orders SET discount = id / 1000.0, pieces = id / 2.0",
            ):
                database.execute(statement)
                for restart in (restart_capture, restart_cdc):
                    wait_for_commits(scene, 2)
                    time.sleep(chance.random() / 2)
                    restart()
        subprocess.run([*cdc, "--until-end"], check=True, timeout=300)
        selected = database.execute("SELECT * FROM orders ORDER BY id").fetchall()
    expected = [row | {"opens": row["opens"].isoformat("microseconds")} for row in selected]
    scene.capture("--split-columns")
    spark.use(scene.directory)
    spark.run(scene.view("spark"))
    assert len(expected) > 50 and scene.rejected() == []
    assert spark.rows(sql := "SELECT * FROM shop_public_orders_current ORDER BY id") == expected
    assert in_duckdb(scene.table(), scene.view("duckdb") + sql) == expected


def test_a_capture_writes_through_a_glue_catalog(iceberg, monkeypatch, tmp_path):
    """A capture writes an Iceberg table through an AWS Glue catalog, mocked by moto.

    The environment of moto also provides boto3.
    """

    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    port = free_port()
    settings = {"endpoint": f"http://127.0.0.1:{port}", "region": "eu-west-1", "access-key-id": "a", "secret-access-key": "b"}
    settings = {f"glue.{name}": value for name, value in settings.items()}
    (tmp_path / ".pyiceberg.yaml").write_text(
        "catalog:\n"
        + "".join(
            f"  {name}:\n" + "".join(f"    {key}: {value}\n" for key, value in found.items())
            for name, found in {"quorumlog": settings, "company": settings | {"type": "glue"}}.items()
        )
    )
    (packages,) = map(str, Path(engines.python()).parents[1].glob("lib/*/site-packages"))
    monkeypatch.setattr(sys, "path", [*sys.path, packages])
    variables = {"PYTHONPATH": packages, "PYICEBERG_HOME": tmp_path, "AWS_EC2_METADATA_DISABLED": "true"}
    for name, value in (variables | dict.fromkeys(("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"), tmp_path / "none")).items():
        monkeypatch.setenv(name, str(value))
    monkeypatch.setenv("AWS_ENDPOINT_URL", settings["glue.endpoint"])
    with running(engines.python(), "-m", "moto.server", "-H", "127.0.0.1", "-p", str(port)):
        wait_until(is_listening, timeout_s=180, pause_s=0.2)
        for number, catalog in enumerate(["glue", "company"]):
            iceberg.send({"n": number, catalog: [1.5]})
            words = iceberg.words("run", "--until-end", "--catalog", catalog, "--keep-snapshots", "1")
            subprocess.run([*COMMAND, *words], check=True, timeout=120)
        table = load_catalog("mock", type="glue", **settings).load_table(("quorumlog", table_name(iceberg.topic)))
    assert (sorted(table.scan().to_arrow()["n"].to_pylist()), len(table.snapshots())) == ([0, 1], 1)
