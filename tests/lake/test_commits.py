"""Tests that lake commits are exactly-once if the writer crashes, or a second writer interferes, at any step."""

import itertools
import threading
from contextlib import closing, suppress

import pytest
from pyiceberg.catalog import load_catalog
from pyiceberg.catalog.sql import SqlCatalog

from quorumlog.connect.lake.errors import LakeError, StoreFailure
from quorumlog.connect.lake.store import LakeStore
from tests.lake.commit_steps import Killed, before_each_step, offsets, write

FORMS = ["parquet", pytest.param("iceberg", marks=pytest.mark.slow)]


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("fault", ["death", "rival"])
@pytest.mark.slow
def test_rows_are_written_once_despite_a_crash_or_second_writer_at_any_step(tmp_path, form, fault):
    for chosen in itertools.count():
        directory, steps = tmp_path / str(chosen), itertools.count()

        def action(chosen=chosen, directory=directory, steps=steps):
            step = next(steps)
            if fault == "death" and step >= chosen:
                raise Killed
            if step == chosen:
                write(directory, form, 2, at_once=2)

        write(directory, form, 0)
        with pytest.MonkeyPatch.context() as patch, suppress(Killed):
            before_each_step(patch, action)
            write(directory, form, 1)
        if next(steps) <= chosen:
            break
        assert all(found == list(range(len(found))) for found in offsets(directory, form)), chosen
        write(directory, form, 2, at_once=2)
        assert offsets(directory, form) == [[0, 1]] * 2, chosen
    assert chosen >= 7


def test_a_store_that_ignores_conditions_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(LakeStore, "create", lambda store, key, data: store.put(key, data) or True)
    with pytest.raises(LakeError, match="ignores conditional writes"):
        write(tmp_path, "parquet", 1)


def test_files_may_be_removed_but_not_their_offsets(tmp_path):
    write(tmp_path, "parquet", 1)
    (tmp_path / "orders/000000000001.parquet").unlink()
    write(tmp_path, "parquet", 2)
    assert offsets(tmp_path, "parquet") == [[1], [0, 1]]
    first, second = sorted((tmp_path / "orders/_capture/commits").iterdir())
    second.write_text(second.read_text().replace('"offsets": [2]', '"offsets": [1]'))
    with pytest.raises(LakeError, match="damaged"):
        write(tmp_path, "parquet", 3)
    first.unlink()
    second.unlink()
    with pytest.raises(LakeError, match="no offsets"):
        write(tmp_path, "parquet", 3)


@pytest.mark.extended
@pytest.mark.slow
def test_other_programs_may_maintain_an_iceberg_table(tmp_path):
    write(tmp_path, "iceberg", 2)
    table = load_catalog("quorumlog", uri=f"sqlite:///{tmp_path}/catalog.db").load_table("quorumlog.orders")
    table.delete("_offset = 0")
    table.maintenance.expire_snapshots().by_ids([one.snapshot_id for one in table.snapshots()[:-1]]).commit()
    write(tmp_path, "iceberg", 3)
    assert offsets(tmp_path, "iceberg") == [[1, 2], [0, 1, 2]]


@pytest.mark.extended
@pytest.mark.slow
def test_an_applied_commit_that_is_reported_as_refused_is_not_duplicated(tmp_path, monkeypatch):
    def sent_twice(*arguments, real=SqlCatalog.commit_table):
        real(*arguments)
        return real(*arguments)

    monkeypatch.setattr(SqlCatalog, "commit_table", sent_twice)
    write(tmp_path, "iceberg", 2)
    assert offsets(tmp_path, "iceberg") == [[0, 1]] * 2


def test_a_catalogue_that_does_not_respond_is_given_up(tmp_path, monkeypatch):
    released = threading.Event()
    monkeypatch.setattr("quorumlog.connect.lake.iceberg.CALL_S", 0.01)
    monkeypatch.setattr("quorumlog.connect.lake.iceberg.load_catalog", lambda *_names, **_properties: released.wait(60))
    with pytest.raises(StoreFailure, match="does not respond"):
        write(tmp_path, "iceberg", 1)
    released.set()


def test_an_undecided_create_is_no_conflict(tmp_path, monkeypatch):
    with closing(LakeStore(str(tmp_path))) as store:
        assert store.create("commit", b"a") and store.create("commit", b"a") and not store.create("commit", b"b")
        monkeypatch.setattr(LakeStore, "get", lambda _store, _key: None)
        with pytest.raises(StoreFailure, match="being written"):
            store.create("commit", b"a")
