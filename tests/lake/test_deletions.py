"""Tests that a deleted key leaves the current-state view even if compaction removed its tombstone unread."""

import threading
from itertools import permutations
from unittest.mock import Mock

import pyarrow as pa
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.connect.lake.deletions import INFERRED, ComparisonStopped, KeyComparison, place_tombstones
from tests.support.waiting import wait_until
from tests.tiering.shop import read, write
from tests.upgrade.released import RELEASES, install


@pytest.fixture(scope="module")
def admin(cluster):
    with Admin(cluster.bootstrap_servers, timeout_s=60) as client:
        yield client


def fill_compacted_topic(scene, admin, retention_ms=1, form=b'{"name": "%b"}'):
    admin.configs.alter(Resource.topic(scene.topic), {"cleanup.policy": "compact", "delete.retention.ms": retention_ms})
    write(scene.cluster, scene.topic, [(name, form % name) for name in (b"ann", b"bob", b"cy")])


def write_and_compact(scene, admin, pairs, left):
    def is_compacted():
        admin.logs.wait_for_compaction(scene.topic, admin.logs.compact(scene.topic))
        return [record[3] for record in read(scene.cluster, scene.topic)] == left

    write(scene.cluster, scene.topic, pairs)
    wait_until(is_compacted, "the compaction", timeout_s=90)


def delete_bob(scene, admin, form=b'{"name": "%b"}'):
    write_and_compact(scene, admin, [(b"bob", None), (b"cy", None), (b"cy", form % b"cy 2")], [b"ann", b"cy"])


def stderr_of_run(scene):
    result = scene.call("run", "--until-end")
    assert result.exit_code == 0, result.output
    return result.stderr


def names(scene):
    return [row["name"] for row in scene.current("name")]


@pytest.mark.sampled(every=4)
@pytest.mark.slow
@pytest.mark.parametrize("form", [b'{"name": "%b"}', b'{"op": "c", "source": {"lsn": 1}, "ts_ms": 1, "after": {"name": "%b"}}'])
def test_a_missed_deletion_is_added_once_and_the_key_can_return(scene, admin, form):
    fill_compacted_topic(scene, admin, form=form)
    assert "comparing" not in stderr_of_run(scene)
    delete_bob(scene, admin, form)
    assert "1 missed deletion added" in stderr_of_run(scene)
    assert (names(scene), scene.column("_offset")) == (["ann", "cy 2"], [0, 1, 2, 3, 5])
    assert scene.column("_headers[1].name")[3] == INFERRED
    write(scene.cluster, scene.topic, [(b"bob", form % b"bob 2")])
    assert "comparing" not in stderr_of_run(scene)
    assert names(scene) == ["ann", "bob 2", "cy 2"]


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("left", [[b"bob"], []])
def test_deletions_at_both_ends_of_the_log_are_added(parquet, admin, left):
    fill_compacted_topic(parquet, admin)
    parquet.capture()
    write_and_compact(parquet, admin, [(key, None) for key in (b"ann", b"bob", b"cy") if key not in left], left)
    parquet.capture()
    assert names(parquet) == [key.decode() for key in left]


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("change", [{"delete.retention.ms": 86_400_000}, {"cleanup.policy": "delete"}])
def test_a_setting_that_is_changed_too_late_hides_no_deletion(parquet, admin, change):
    fill_compacted_topic(parquet, admin)
    parquet.capture()
    delete_bob(parquet, admin)
    admin.configs.alter(Resource.topic(parquet.topic), change)
    parquet.capture()
    assert names(parquet) == ["ann", "cy 2"]


@pytest.mark.extended
def test_an_interrupted_comparison_is_repeated(parquet, admin, monkeypatch):
    def stop(_comparison):
        raise ComparisonStopped

    fill_compacted_topic(parquet, admin)
    parquet.capture()
    delete_bob(parquet, admin)
    with monkeypatch.context() as patch:
        patch.setattr(KeyComparison, "_check_stop", stop)
        assert "the next run does that" in parquet.refusal()
    parquet.capture()
    assert names(parquet) == ["ann", "cy 2"]


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("is_late", [False, True])
def test_overwritten_and_expired_records_are_no_deletions(parquet, admin, is_late):
    fill_compacted_topic(parquet, admin, 1 if is_late else 86_400_000)
    parquet.capture()
    write_and_compact(parquet, admin, [(b"cy", b'{"name": "cy 2"}')] * 3, [b"ann", b"bob", b"cy"])
    admin.configs.alter(Resource.topic(parquet.topic), {"cleanup.policy": "compact,delete"})
    admin.topics.delete_records({TopicPartition(parquet.topic, 0): 1})
    remarks = stderr_of_run(parquet)
    assert ("comparing" in remarks, "retention has removed 1 key" in remarks) == (is_late, is_late)
    assert names(parquet) == ["ann", "bob", "cy 2"]


@pytest.fixture(scope="module")
def version_0_4(tmp_path_factory):
    release = next(release for release in RELEASES if release.commit.startswith("24fd570e"))
    return install(release, tmp_path_factory.mktemp("released"))


@pytest.mark.extended
@pytest.mark.slow
def test_a_deletion_that_version_0_4_has_missed_is_added(scene, admin, version_0_4):
    fill_compacted_topic(scene, admin)
    scene.capture()
    delete_bob(scene, admin)
    version_0_4.run(*scene.words("run", "--until-end"))
    assert "bob" in names(scene)
    scene.capture()
    assert names(scene) == ["ann", "cy 2"]


@given(st.dictionaries(st.integers(0, 19), st.booleans()))
def test_tombstones_get_the_first_free_offsets_after_their_rows(rows):
    lasts = {b"%d" % offset: offset for offset, is_deleted in sorted(rows.items()) if is_deleted}
    expected = {}
    for key, last in lasts.items():
        if free := set(range(last, 20)) - {*rows, *expected.values()}:
            expected[key] = min(free)
    assert dict(place_tombstones(lasts, sorted(rows), 20)) == expected


def test_the_current_keys_do_not_depend_on_the_order_of_the_rows():
    history = [(b"ann", False), (b"ann", True), (b"bob", True), (b"bob", False)]
    rows = [
        {"p": 0, "_offset": offset, "_key": key, "_tombstone": is_deleted} for offset, (key, is_deleted) in enumerate(history)
    ]
    for order in permutations(rows):
        table = Mock(scan=Mock(return_value=[pa.RecordBatch.from_pylist([row]) for row in order]))
        comparison = KeyComparison(None, table, Mock(layout=Mock(partition="p")), threading.Event(), print)
        assert comparison._current_keys() == {0: {b"bob": 3}}
