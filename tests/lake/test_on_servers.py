"""Tests of lake captures with a REST catalog, with an S3 server, and as processes that are killed."""

import json
import random
import subprocess
import sys
import time
from contextlib import closing

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyiceberg.catalog import load_catalog

from quorumlog.connect.lake.iceberg_files import URL
from quorumlog.connect.lake.store import LakeStore
from quorumlog.testing import LocalCluster
from tests.lake.rest_catalogue import served
from tests.lake.scene import LakeHarness, query
from tests.support.events import order_lines
from tests.support.seaweed import environment, seaweed_server

pytestmark = pytest.mark.slow
KILLS = 10
SUMS = """SELECT Country, count(*) AS lines, sum(Quantity) AS pieces, sum(Quantity * UnitPrice) AS sales,
    sum(epoch_us(InvoiceDate)) AS times, count(DISTINCT InvoiceNo) AS invoices FROM t GROUP BY 1 ORDER BY 1"""


@pytest.mark.extended
def test_a_capture_writes_through_a_rest_catalog(cluster, tmp_path):
    scene = LakeHarness(cluster, tmp_path, "iceberg")
    with served(load_catalog("quorumlog", uri=f"sqlite:///{tmp_path}/catalog.db")) as url:
        for values in ([{"n": 1}, b"x"], [{"n": 2, "more": "a"}]):
            scene.send(*values)
            scene.capture("--catalog", url)
        assert json.loads(scene.call("status", "--catalog", url, "--output", "json").stdout)[0]["rows"] == 2
    assert scene.rows("n, more") == [{"n": 1, "more": None}, {"n": 2, "more": "a"}]
    assert [row["_value"] for row in scene.rejected()] == [b"x"]


@pytest.mark.needs("seaweedfs")
def test_a_capture_writes_both_formats_to_an_s3_server(cluster, tmp_path, monkeypatch):
    for name, value in environment().items():
        monkeypatch.setenv(name, value)
    with seaweed_server() as server, closing(LakeStore(url := server.url("lake"))) as store:
        scene, uri = LakeHarness(cluster, url, "parquet"), f"sqlite:///{tmp_path}/catalog.db"
        for number in range(2):
            scene.send({"n": number}, b"x")
            for scene.form, others in (("parquet", ()), ("iceberg", ("--catalog", uri))):
                assert scene.capture(*others)["rejected"] == 1
        files = [store.get(f"{scene.topic}/{name}") for name in store.names(scene.topic) if name.endswith(".parquet")]
        assert [pq.read_table(pa.BufferReader(one))["n"].to_pylist() for one in files] == [[0], [1]]
        catalogue = load_catalog(
            "quorumlog", uri=uri, **{"py-io-impl": "quorumlog.connect.lake.iceberg_files.StoreFiles", URL: url}
        )
        table = catalogue.load_table(("quorumlog", scene.topic.replace("-", "_")))
        assert table.location().startswith("s3://logs/lake/quorumlog/")
        assert (table.current_snapshot().summary["total-records"], len(table.scan().plan_files())) == ("2", 2)


@pytest.mark.extended
@pytest.mark.process
@pytest.mark.timeout(900)
@pytest.mark.parametrize("form", [pytest.param("parquet", marks=pytest.mark.nightly), "iceberg"])
def test_the_real_order_lines_have_the_same_sums_after_ten_kills(tmp_path, form, real_events):
    """The table's sums match the source data although two concurrent captures are killed ten times at random."""
    with LocalCluster(nodes=1) as cluster:
        scene = LakeHarness(cluster, tmp_path, form)
        scene.topic = cluster.create_topic(partitions=3)
        producer, lines = scene.producer(**{"enable.idempotence": True}), list(order_lines(real_events))
        options = ["--commit-size", "2MiB", "--commit-interval", "1s", "--column", "InvoiceDate=timestamp"]
        command = [sys.executable, "-m", "quorumlog.cli.main", *scene.words("run", *options)]
        running, chance = [subprocess.Popen(command) for _ in range(2)], random.Random(1)
        try:
            for kill in range(KILLS):
                before = _rows(scene)
                for key, value in lines[kill::KILLS]:
                    producer.produce(scene.topic, _with_numbers(value), key)
                assert producer.flush(120) == 0
                while _rows(scene) == before:
                    assert [one.poll() for one in running] == [None, None]
                    time.sleep(0.1)
                time.sleep(chance.random() / 2)
                running[kill % 2].kill()
                assert running[kill % 2].wait(60) == -9
                running[kill % 2] = subprocess.Popen(command)
        finally:
            for one in running:
                one.kill()
                one.wait(60)
        scene.capture(*options)
    with duckdb.connect() as database:
        types = "{'InvoiceNo': 'VARCHAR', 'UnitPrice': 'DECIMAL(18, 3)'}"
        database.sql(f"CREATE VIEW t AS FROM read_csv('{real_events}', types = {types})")
        expected = database.sql(SUMS).to_arrow_table().to_pylist()
    assert sum(row["lines"] for row in expected) == len(lines)
    assert (query(tmp_path, form, scene.topic, SUMS), scene.rejected()) == (expected, [])


def _rows(scene):
    return sum(one["rows"] for one in json.loads(scene.call("status", "--output", "json").stdout or "[]"))


def _with_numbers(value):
    line = json.loads(value)
    numbers = "".join(f', "{name}": {line.pop(name)}' for name in ("Quantity", "UnitPrice"))
    return f"{json.dumps(line)[:-1]}{numbers}}}"
