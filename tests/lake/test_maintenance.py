"""Tests that file merges, snapshot expiry and rollbacks of Iceberg tables neither lose nor duplicate rows."""

import itertools
import os
import shutil
import threading
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyiceberg.catalog import load_catalog
from pyiceberg.catalog.sql import SqlCatalog

from quorumlog.connect.lake.errors import StoreFailure
from quorumlog.connect.lake.iceberg import IcebergLake
from quorumlog.connect.lake.iceberg_snapshots import Snapshots
from quorumlog.connect.lake.state import Maintenance
from quorumlog.connect.lake.store import LakeStore
from tests.lake.commit_steps import Killed, before_each_step, offsets, write

pytestmark = pytest.mark.slow
EAGER = Maintenance(snapshots_kept=1)


@pytest.fixture(autouse=True)
def few_files(monkeypatch):
    monkeypatch.setattr("quorumlog.connect.lake.iceberg_merging.FILES_MIN", 3)


@pytest.fixture
def deletes_at_once(monkeypatch):
    monkeypatch.setattr("quorumlog.connect.lake.iceberg_expiry.EXPIRED_AGE_MS", -60_000)


def orders(directory, name="orders"):
    return load_catalog("quorumlog", uri=f"sqlite:///{directory}/catalog.db").load_table(f"quorumlog.{name}")


def read(table, snapshot_id=None):
    return sorted(table.scan(snapshot_id=snapshot_id).to_arrow()["_offset"].to_pylist())


def once_before(patch, is_chosen, action):
    """Call `action` once, before the first catalog commit with an update that satisfies `is_chosen`.

    Returns a list that becomes empty when the action runs.
    """

    def commit(catalogue, table, requirements, updates, real=SqlCatalog.commit_table):
        if waiting and any(map(is_chosen, updates)):
            waiting.pop()()
        return real(catalogue, table, requirements, updates)

    waiting = [action]
    patch.setattr(SqlCatalog, "commit_table", commit)
    return waiting


def adds(operation):
    return lambda update: update.action == "add-snapshot" and update.snapshot.summary.operation.value == operation


@pytest.mark.extended
def test_a_running_query_keeps_the_files_of_its_expired_snapshot(tmp_path):
    write(tmp_path, "iceberg", 2)
    running = orders(tmp_path)
    for file in tmp_path.glob("quorumlog/orders/*/*"):
        os.utime(file, (0, 0))
    write(tmp_path, "iceberg", 4, maintenance=EAGER)
    assert (orders(tmp_path).snapshot_by_id(running.metadata.current_snapshot_id), read(running)) == (None, [0, 1])
    files = [Path(one.file.file_path.removeprefix("file://")) for one in running.scan().plan_files()]
    for file in (lists := list(tmp_path.glob("quorumlog/orders/expired/*"))):
        os.utime(file, (0, file.stat().st_mtime - 3601))
    write(tmp_path, "iceberg", 5, maintenance=EAGER)
    assert ([one for one in files + lists if one.exists()], read(orders(tmp_path))) == ([], [0, 1, 2, 3, 4])


@pytest.mark.extended
def test_a_merge_that_was_given_up_does_not_undo_later_offsets(tmp_path):
    def stalled(*arguments, real=Snapshots.write_data):
        threads.append(threading.current_thread())
        has_stalled.set()
        assert may_continue.wait(60)
        return real(*arguments)

    def commit(end):
        rows = pa.Table.from_pylist([{"_offset": end - 1}], state.layout.rows_schema(None))
        table.commit(replace(state, number=end, offsets=[end], staged={}), rows, state.layout.rejected_schema().empty_table())

    write(tmp_path, "iceberg", 2)
    threads, has_stalled, may_continue = [], threading.Event(), threading.Event()
    with closing(LakeStore(str(tmp_path))) as store:
        table = IcebergLake(store.url, store, None, "quorumlog", may_create=False).table("orders")
        state = table.recover()
        commit(3)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Snapshots, "write_data", stalled)
            patch.setattr("quorumlog.connect.lake.iceberg.CALL_S", 0)
            with pytest.raises(StoreFailure, match="does not respond"):
                table.maintain(Maintenance())
            assert has_stalled.wait(60)
        commit(4)
        may_continue.set()
        threads[0].join(60)
        assert (table.read().offsets, read(orders(tmp_path))) == ([4], [0, 1, 2, 3])


@pytest.mark.usefixtures("deletes_at_once")
def test_only_the_files_of_kept_snapshots_remain(tmp_path):
    write(tmp_path, "iceberg", 2)
    first, second = (one.snapshot_id for one in orders(tmp_path).snapshots())
    orders(tmp_path).manage_snapshots().create_branch(first, "trial").create_tag(second, "audit").commit()
    write(tmp_path, "iceberg", 12, maintenance=EAGER)
    table = orders(tmp_path)
    assert (read(table, first), read(table, second), offsets(tmp_path, "iceberg")) == ([0], [0, 1], [list(range(12))] * 2)
    assert (len(table.snapshots()), len(table.scan().plan_files())) == (3, 2)
    needed = {one.manifest_list for one in table.snapshots()} | set(table.inspect.all_manifests()["path"].to_pylist())
    needed |= set(table.inspect.all_files()["file_path"].to_pylist())
    assert {one.as_uri() for one in tmp_path.glob("quorumlog/orders/*/*") if one.suffix != ".json"} == needed
    assert len(list(tmp_path.glob("quorumlog/orders/*/*.json"))) == 21


@pytest.mark.extended
@pytest.mark.parametrize(
    "setting", ["gc.enabled=false", "history.expire.min-snapshots-to-keep=5", "history.expire.max-snapshot-age-ms=3600000"]
)
def test_table_properties_can_prevent_snapshot_expiry(tmp_path, setting):
    write(tmp_path, "iceberg", 1)
    orders(tmp_path).transaction().set_properties(dict([setting.split("=")])).commit_transaction()
    write(tmp_path, "iceberg", 2, maintenance=EAGER)
    assert len(orders(tmp_path).snapshots()) == 2


@pytest.mark.extended
def test_without_maintenance_only_manifests_are_merged(iceberg, monkeypatch):
    monkeypatch.setattr("quorumlog.connect.lake.iceberg_snapshots.SMALL_MANIFESTS_MAX", 3)
    for number in range(4):
        iceberg.send({"n": number})
        iceberg.capture("--no-merge", "--no-expire", "--keep-snapshots", "1")
    table = iceberg.table()
    assert (len(table.snapshots()), len(table.scan().plan_files()), len(table.inspect.manifests())) == (5, 4, 2)
    assert iceberg.column("n") == [0, 1, 2, 3]


@pytest.mark.extended
@pytest.mark.parametrize("fault", ["death", "rival"])
@pytest.mark.timeout(300)
@pytest.mark.usefixtures("deletes_at_once")
def test_rows_survive_a_crash_or_second_writer_at_any_step_of_maintenance(tmp_path, fault):
    write(directory := tmp_path / "lake", "iceberg", 2)
    shutil.copytree(directory, tmp_path / "start")
    for chosen in itertools.count():
        steps = itertools.count()

        def action(chosen=chosen, steps=steps):
            if (step := next(steps)) >= chosen and fault == "death":
                raise Killed
            if step == chosen:
                write(directory, "iceberg", 4, maintenance=EAGER)

        with pytest.MonkeyPatch.context() as patch, suppress(Killed, StoreFailure):  # the rival deletes files that were current
            before_each_step(patch, action)
            write(directory, "iceberg", 3, maintenance=EAGER)
        if next(steps) <= chosen:
            break
        write(directory, "iceberg", 4, maintenance=EAGER)
        assert offsets(directory, "iceberg") == [[0, 1, 2, 3]] * 2, chosen
        shutil.rmtree(directory)
        shutil.copytree(tmp_path / "start", directory)
    assert chosen >= 20


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("operation", ["append", "replace"])
def test_a_commit_does_not_undo_a_concurrent_deletion(tmp_path, monkeypatch, operation):
    write(tmp_path, "iceberg", 2)
    waiting = once_before(monkeypatch, adds(operation), lambda: orders(tmp_path).delete("_offset = 0"))
    write(tmp_path, "iceberg", 5)
    assert (waiting, read(orders(tmp_path))) == ([], [1, 2, 3, 4])


@pytest.mark.extended
@pytest.mark.usefixtures("deletes_at_once")
def test_expiry_keeps_a_snapshot_that_is_tagged_concurrently(tmp_path, monkeypatch):
    write(tmp_path, "iceberg", 1)
    first = orders(tmp_path).current_snapshot().snapshot_id
    tag = orders(tmp_path).manage_snapshots().create_tag(first, "audit").commit
    once_before(monkeypatch, lambda update: update.action == "remove-snapshots", tag)
    write(tmp_path, "iceberg", 4, maintenance=EAGER)
    assert read(orders(tmp_path), orders(tmp_path).refs()["audit"].snapshot_id) == [0]


def test_only_old_orphans_of_this_table_are_deleted(tmp_path):
    write(tmp_path, "iceberg", 2)
    catalogue = orders(tmp_path).catalog
    for name in ("orders", "orders__rejected"):
        catalogue.rename_table(f"quorumlog.{name}", f"quorumlog.former_{name}")
    write(tmp_path, "iceberg", 1)
    table, folder = orders(tmp_path), tmp_path / "quorumlog/orders"
    old, young = (folder / f"data/{table.metadata.table_uuid.hex}-{name}.parquet" for name in ("old", "young"))
    for file in (old, young, folder / "data/00000-of-spark.parquet"):
        file.touch()
    version = shutil.copy(table.metadata_location.removeprefix("file://"), folder / "metadata/00001-lost.metadata.json")
    for file in (before := set(folder.glob("*/*"))) - {young}:
        os.utime(file, (0, 0))
    write(tmp_path, "iceberg", 2)
    assert before - set(folder.glob("*/*")) == {old, version}


@pytest.mark.extended
def test_a_merge_finds_columns_by_their_ids(iceberg):
    iceberg.send({"old": 1, "gone": "secret", "lines": [{"n": 1}]}, {"lines": None}, {"lines": []})
    iceberg.capture()
    iceberg.table().update_schema().rename_column("old", "new").delete_column("gone").commit()
    for number in (2, 3):
        iceberg.send({"old": number, "lines": [{"more": number}]})
        iceberg.capture()
    (task,) = iceberg.table().scan().plan_files()
    found = pq.read_table(Path(task.file.file_path.removeprefix("file://"))).to_pydict()
    assert (found["new"], found["old"], found["gone"]) == ([1, *[None] * 4], [*[None] * 3, 2, 3], [None] * 5)
    assert found["lines"][:4] == [[{"n": 1, "more": None}], None, [], [{"n": None, "more": 2}]]


@pytest.mark.extended
@pytest.mark.parametrize("is_concurrent", [False, True])
def test_rows_that_a_rollback_removes_are_captured_again(tmp_path, monkeypatch, is_concurrent):
    def roll_back():
        orders(tmp_path).manage_snapshots().rollback_to_snapshot(orders(tmp_path).snapshots()[1].snapshot_id).commit()
        orders(tmp_path).delete("_offset = 0")

    write(tmp_path, "iceberg", 4)
    once_before(monkeypatch, adds("append"), roll_back) if is_concurrent else roll_back()
    write(tmp_path, "iceberg", 5, at_once=2)
    assert offsets(tmp_path, "iceberg") == [[1, 2, 3, 4], [0, 1, 2, 3, 4]]


@pytest.mark.extended
def test_a_catalog_in_memory_is_refused(iceberg):
    assert "would lose its tables" in iceberg.refusal("--catalog", "in-memory")


@pytest.mark.extended
def test_filters_find_rows_beside_a_long_value_after_a_merge(iceberg, monkeypatch):
    monkeypatch.setattr("quorumlog.connect.lake.iceberg_merging.GROUP_BYTES", 1)
    for texts in (["a", "z" * 5000], ["m"], ["m"]):
        iceberg.send(*({"s": one} for one in texts))
        iceberg.capture()
    assert (len(iceberg.table().scan().plan_files()), len(iceberg.table().scan("s == 'a'").to_arrow())) == (1, 1)


@pytest.mark.extended
def test_time_travel_to_an_expired_snapshot_does_not_read_an_older_tag(tmp_path):
    write(tmp_path, "iceberg", 2)
    first, second = orders(tmp_path).snapshots()
    orders(tmp_path).manage_snapshots().create_tag(first.snapshot_id, "audit").commit()
    write(tmp_path, "iceberg", 3, maintenance=EAGER)
    table = orders(tmp_path)
    assert (table.snapshot_as_of_timestamp(second.timestamp_ms), read(table, first.snapshot_id)) == (None, [0])


@pytest.mark.extended
def test_each_update_removes_one_snapshot(tmp_path, monkeypatch):
    write(tmp_path, "iceberg", 3)
    waiting = once_before(monkeypatch, lambda update: len(getattr(update, "snapshot_ids", ())) > 1, list)
    write(tmp_path, "iceberg", 4, maintenance=EAGER)
    assert (len(waiting), len(orders(tmp_path).snapshots())) == (1, 1)
