"""Tests that tables written by an earlier release keep their layout until they are migrated."""

import json
import threading
from contextlib import closing
from datetime import time

import pytest

from quorumlog.admin import Admin
from quorumlog.connect.lake.decoding import FieldDecoder
from quorumlog.connect.lake.iceberg import IcebergLake
from quorumlog.connect.lake.sink import Options, Sink
from quorumlog.connect.lake.store import LakeStore

pytestmark = pytest.mark.slow
MONEY = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}, "field": "total"}
EVENT = {"schema": {"type": "struct", "fields": [MONEY]}, "payload": {"total": "BOI="}}


@pytest.mark.sampled(every=2)
def test_old_and_new_releases_can_alternate_without_changing_columns(scene, run_released):
    for number, run in enumerate([run_released, type(scene).capture, run_released]):
        scene.send({"_deleted": number, "opens": "08:00:00"}, EVENT, b"x", key=b'{"id": 1}')
        run(scene, "--column", "opens=time")
    rows = [tuple(row.values()) for row in scene.rows("_partition, _deleted, opens, payload.total")]
    assert rows == [row for number in range(3) for row in ((0, number, time(8), None), (0, None, None, "BOI="))]
    assert [(row["_partition"], row["_offset"]) for row in scene.rejected()] == [(0, 2), (0, 5), (0, 8)]
    result = scene.call("migrate")
    assert (result.exit_code, "'opens'" in result.stderr) == ((1, True) if scene.form == "iceberg" else (0, False))
    scene.send({"opens": "09:00:00"})
    scene.capture("--column", "opens=time")
    assert scene.column("opens")[-1] == time(9)


@pytest.mark.extended
def test_a_table_can_be_migrated_while_a_capture_runs(iceberg, run_released):
    def migrate(progress):
        if progress.read and not results:
            results.append(json.loads(iceberg.call("migrate", "--output", "json").stdout))
            assert set(iceberg.directory.rglob("*.parquet")) == files

    iceberg.send({"_deleted": 1, "_deleted_2": 2}, b"x")
    run_released(iceberg)
    files, before, results = set(iceberg.directory.rglob("*.parquet")), iceberg.table().metadata, []
    assert "would rename _deleted to _deleted_2" in iceberg.call("migrate", "--dry-run").stdout
    assert iceberg.table().metadata == before
    iceberg.send({"_deleted": 3, "_deleted_2": 4}, b"y")
    with Admin(iceberg.cluster.bootstrap_servers) as admin, closing(LakeStore(str(iceberg.directory))) as store:
        lake = IcebergLake(store.url, store, None, "quorumlog", may_create=False)
        Sink(admin, lake, FieldDecoder(lambda: None), Options(until_current=True), threading.Event(), migrate).run(
            [iceberg.topic]
        )
    renamed = {"_deleted": "_deleted_2", "_deleted_2": "_deleted_2_2", "_partition": "_kafka_partition"}
    assert results == [[{"topic": iceberg.topic, "renamed": renamed, "times": []}]]
    assert [tuple(row.values()) for row in iceberg.rows(", ".join(renamed.values()))] == [(1, 2, 0), (3, 4, 0)]
    assert [(row["_kafka_partition"], row["_value"]) for row in iceberg.rejected()] == [(0, b"x"), (0, b"y")]
    assert "nothing" in iceberg.call("migrate").stdout
    assert "newer version" in run_released(iceberg, status=1).stderr


@pytest.mark.extended
def test_old_snapshots_stay_until_the_user_decides(iceberg, run_released):
    iceberg.send({"n": 0})
    run_released(iceberg)
    released = iceberg.table().current_snapshot().snapshot_id
    iceberg.send({"n": 1})
    iceberg.capture("--keep-snapshots", "1")
    iceberg.table().manage_snapshots().rollback_to_snapshot(released).commit()
    assert "was rolled back" in iceberg.refusal() and "was rolled back" in iceberg.call("status").stderr
    assert iceberg.call("move", "--to", "0=1").exit_code == 0
    iceberg.capture("--keep-snapshots", "1", "--expire")
    assert (iceberg.column("n"), len(iceberg.table().snapshots())) == ([0, 1], 1)
