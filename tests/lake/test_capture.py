"""Tests of which records a lake capture writes, and of the conditions that stop it."""

import json
import threading
from contextlib import closing
from dataclasses import replace
from urllib.request import urlopen

import pytest

from quorumlog.admin import Admin, TopicPartition
from quorumlog.connect.lake.decoding import FieldDecoder
from quorumlog.connect.lake.errors import LakeError, StoreFailure
from quorumlog.connect.lake.parquet import ParquetLake
from quorumlog.connect.lake.sink import Options, Sink
from quorumlog.connect.lake.state import read_state
from quorumlog.connect.lake.store import LakeStore
from quorumlog.testing import Cluster
from quorumlog.wire.ids import NO_TOPIC_ID
from tests.lake.scene import LakeHarness
from tests.support.ports import free_port


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as one:
        yield one


def capture_with_steps(scene, admin, steps, **options):
    """Run a capture, perform the steps while it runs, and stop it after the last step.

    A step is a pair of a row count and a function to call once that many rows are read.
    """
    stop, steps = threading.Event(), list(steps)

    def show(progress):
        if steps and progress.read >= steps[0][0]:
            steps.pop(0)[1]()
        if not steps:
            stop.set()

    with closing(LakeStore(str(scene.directory))) as store:
        return Sink(admin, ParquetLake(store), FieldDecoder(lambda: None), Options(**options), stop, show).run([scene.topic])


def test_only_committed_transactions_are_captured(scene):
    producer = scene.producer(**{"transactional.id": scene.topic})
    producer.init_transactions(60)
    for number, end in enumerate([producer.commit_transaction, producer.abort_transaction, producer.flush]):
        producer.begin_transaction()
        producer.produce(scene.topic, json.dumps({"n": number}))
        producer.flush(60)
        end(60)
    scene.capture()
    assert scene.column("n") == [0]
    assert json.loads(scene.call("status", "--output", "json").stdout)[0]["offsets"] == [4]
    producer.commit_transaction(60)
    while not scene.capture()["rows"]:  # the marker follows the response
        pass
    assert scene.column("n") == [0, 2]


@pytest.mark.extended
def test_commits_follow_the_size_and_status_shows_the_lag(parquet):
    parquet.send(*({"n": number} for number in range(300)), b"x")
    assert parquet.capture("--commit-size", "1")["commits"] > 3
    assert parquet.capture() == {"rows": 0, "rejected": 0, "commits": 0, "left": 0}
    assert parquet.column("n") == list(range(300))
    parquet.send({}, {})
    (status,) = json.loads(parquet.call("status", "--output", "json").stdout)
    assert (status["rows"], status["rejected"], status["lag"], status["problem"]) == (300, 1, 2, None)
    assert parquet.call("status").stdout.splitlines()[-1].split()[:4] == [parquet.topic, "300", "1", "2"]


def test_a_topic_that_was_created_again_stops_the_capture(scene, admin):
    scene.send({"n": 1})
    scene.capture()
    admin.topics.delete(scene.topic)
    scene.cluster.create_topic(scene.topic, partitions=1)
    scene.send({"n": 2}, {"n": 3})
    assert "created again" in scene.refusal("--skip-deleted")
    assert "created again" in scene.call("status").stderr
    assert scene.column("n") == [1]


def test_rows_of_a_new_topic_with_the_same_name_are_not_committed(parquet, admin):
    def replace_topic():
        admin.topics.delete(parquet.topic)
        parquet.cluster.create_topic(parquet.topic, partitions=1)

    parquet.send({"n": 1})
    with pytest.raises(LakeError, match="created again"):
        capture_with_steps(parquet, admin, [(1, replace_topic)])
    assert parquet.rows() == []


def test_deleted_records_stop_the_capture(parquet, admin):
    parquet.send({"n": 0}, {"n": 1})
    admin.topics.delete_records({TopicPartition(parquet.topic, 0): 1})
    parquet.capture()
    parquet.send({"n": 2}, {"n": 3}, {"n": 4})
    admin.topics.delete_records({TopicPartition(parquet.topic, 0): 4})
    assert "deleted offsets 2 to 3" in parquet.refusal()
    assert parquet.call("status").exit_code == 1
    parquet.capture("--skip-deleted")
    assert parquet.column("n") == [1, 4]
    assert json.loads(parquet.call("status", "--output", "json").stdout)[0]["skipped"] == 2


def test_a_running_capture_finds_new_partitions(parquet, admin, monkeypatch):
    def grow():
        admin.topics.add_partitions(parquet.topic, 2)
        parquet.send({"n": 2}, partition=1)

    monkeypatch.setattr("quorumlog.connect.lake.sink.CHECK_S", 0)
    parquet.send({"n": 1})
    capture_with_steps(parquet, admin, [(1, grow), (2, lambda: None)])
    assert parquet.rows("_partition, n") == [{"_partition": 0, "n": 1}, {"_partition": 1, "n": 2}]


@pytest.mark.extended
def test_after_a_commit_conflict_a_capture_resumes_from_the_winners_offset(parquet, admin):
    parquet.send({"n": 1})
    last = capture_with_steps(
        parquet, admin, [(1, parquet.capture), (1, lambda: parquet.send({"n": 2})), (2, lambda: None)], commit_s=0
    )
    assert (parquet.column("n"), last.rows) == ([1, 2], 1)


def test_a_commit_whose_response_is_lost_is_not_repeated(parquet, admin, monkeypatch):
    def create(store, key, data, real=LakeStore.create):
        has_won = real(store, key, data)
        if key.endswith("2.json"):
            raise StoreFailure("no response")
        return has_won

    monkeypatch.setattr(LakeStore, "create", create)
    parquet.send({"n": 1}, b"x")
    assert (parquet.capture()["rejected"], parquet.column("n")) == (1, [1])


def test_a_capture_of_a_compacted_topic_skips_gaps_and_keeps_tombstones(parquet, admin):
    parquet.topic = parquet.cluster.create_topic(partitions=1, configs={"cleanup.policy": "compact"})
    parquet.capture()
    for key, value in [(b"a", {"n": 0}), (b"b", {"n": 1}), (b"a", {"n": 2}), (b"b", None)]:
        parquet.send(value, key=key)
    admin.logs.wait_for_compaction(parquet.topic, admin.logs.compact(parquet.topic))
    parquet.capture()
    assert [tuple(row.values()) for row in parquet.rows("_offset, n, _tombstone")] == [(2, 2, False), (3, None, True)]


def test_the_command_names_what_to_install(parquet, monkeypatch):
    monkeypatch.setattr("quorumlog.cli.lake.find_spec", lambda _name: None)
    assert "pip install 'PATH[lake]'" in parquet.refusal()


def test_one_run_captures_several_topics(parquet):
    other = LakeHarness(parquet.cluster, parquet.directory, "parquet")
    parquet.send(*({"n": number} for number in range(50)))
    other.send(*({"m": number} for number in range(60)))
    assert parquet.capture("--topic", other.topic)["rows"] == 110
    assert (parquet.column("n"), other.column("m")) == (list(range(50)), list(range(60)))


def test_a_log_that_ends_before_the_stored_offset_stops_the_capture(parquet):
    parquet.capture()
    (file,) = parquet.directory.rglob("*.json")
    file.write_text(replace(read_state(file.read_text(), ""), offsets=[5]).text())
    assert "has lost or replaced records" in parquet.refusal()
    assert "has lost or replaced records" in parquet.call("status").stderr


@pytest.mark.extended
@pytest.mark.slow
def test_a_capture_outlives_a_leader(tmp_path):
    with Cluster(nodes=3) as cluster, Admin(cluster.bootstrap_servers) as admin:
        scene = LakeHarness(cluster, tmp_path, "parquet")

        def fail_over():
            cluster.kill(leader := cluster.leader(scene.topic))
            scene.send({"n": 2})
            cluster.start(leader)

        scene.send({"n": 1})
        capture_with_steps(scene, admin, [(1, fail_over), (2, lambda: scene.send({"n": 3})), (3, lambda: None)], commit_s=0)
        scene.send({"n": 4})
        scene.capture()
    assert scene.column("n") == [1, 2, 3, 4]


@pytest.mark.sampled(every=2)
def test_a_capture_can_stop_at_the_first_mismatch(scene):
    scene.send({"n": 0}, {"n": 1}, b"x", {"n": 3, "later": 1}, b"y")
    for _ in range(2):
        assert f"{scene.topic}-0, offset 2: the value is not JSON" in scene.refusal("--stop-at-mismatch")
        assert (scene.column("n"), scene.rejected(), "later" in scene.rows()[0]) == ([0, 1], [], False)
    assert (scene.capture()["rejected"], scene.column("n")) == (2, [0, 1, 3])


def test_a_metric_counts_rejected_records(parquet):
    address = f"127.0.0.1:{free_port()}"
    parquet.send({"n": 1}, b"x", b"y")
    parquet.capture("--metrics", address)
    with urlopen(f"http://{address}/metrics", timeout=60) as response:
        assert {b"quorumlog_lake_rejected_records_total 2.0\n", b"quorumlog_lake_rows_total 1.0\n"} <= set(response)


def hide_topic_ids(patch, admin):
    """Make the admin client describe topics without ids, as Apache Kafka before 2.8 does."""
    real = type(admin.topics).describe
    patch.setattr(type(admin.topics), "describe", lambda *arguments: replace(real(*arguments), id=NO_TOPIC_ID))


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("is_replaced", [False, True])
@pytest.mark.parametrize("gains_id", [False, True])
def test_a_recreated_topic_is_detected_without_topic_ids(parquet, admin, monkeypatch, is_replaced, gains_id):
    hide_topic_ids(monkeypatch, admin)
    parquet.send({"n": 1})
    parquet.capture()
    if gains_id:
        monkeypatch.undo()
    if is_replaced:
        admin.topics.delete(parquet.topic)
        parquet.cluster.create_topic(parquet.topic, partitions=1)
    parquet.send({"n": 2}, {"n": 3})
    if is_replaced:
        assert "created again" in parquet.refusal()
        assert parquet.call("move", "--to", "0=0").exit_code == 0
    parquet.capture()
    assert (sorted(parquet.column("n")), parquet.capture()["commits"]) == ([1, 2, 3], 0)


def test_a_capture_stops_if_a_topic_without_an_id_is_recreated_during_the_run(parquet, admin, monkeypatch):
    def replace_topic():
        admin.topics.delete(parquet.topic)
        parquet.cluster.create_topic(parquet.topic, partitions=1)
        parquet.send({"n": 2}, {"n": 3})

    hide_topic_ids(monkeypatch, admin)
    parquet.send({"n": 1})
    with pytest.raises(LakeError, match="created again"):
        capture_with_steps(parquet, admin, [(1, replace_topic)])
    assert parquet.rows() == []
