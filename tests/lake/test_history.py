"""Tests that a capture detects when records before its stored offsets were lost or replaced."""

import json
import zlib

import pytest

from quorumlog.connect.lake.errors import LakeError
from quorumlog.connect.lake.state import read_state
from quorumlog.testing import Cluster
from tests.lake.scene import LakeHarness
from tests.support.losing import LossyTopic, promote, send, transact

pytestmark = pytest.mark.slow

FIELDS_OF_996E0CD2 = "topic topic_id number offsets epochs kind rows rejected skipped committed_ms staged"


def rows(*numbers):
    return [json.dumps({"n": number}) for number in numbers]


def last_commit(scene):
    return max(scene.directory.rglob("*.json"))


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("commit", [True, False])
def test_a_truncation_is_noticed_behind_a_marker(tmp_path, commit):
    with Cluster(nodes=3) as cluster:
        scene, topic = LakeHarness(cluster, tmp_path, "parquet"), LossyTopic(cluster, "orders")
        scene.topic = topic.name
        transact(cluster, "orders", *rows(0))
        topic.stop_follower()
        transact(cluster, "orders", *rows(1), commit=commit)
        scene.capture()
        topic.lose()
        send(cluster, "orders", *rows(2, 3, 4))
        if commit:
            assert "lost or replaced records from offset 2" in scene.refusal()
            assert "lost or replaced records from offset 2" in scene.call("status").stderr
            assert scene.call("move", "--to", "0=2").exit_code == 0
        scene.capture()
    assert sorted(scene.column("n")) == ([0, 1, 2, 3, 4] if commit else [0, 2, 3, 4])


@pytest.mark.sampled(every=2)
def test_a_capture_continues_after_a_loss_only_when_it_is_moved(scene):
    old = scene.cluster
    send(old, scene.topic, *rows(0))
    with Cluster(nodes=1) as new:
        promote(new, old, scene.topic)
        send(old, scene.topic, *rows(1, 2))
        scene.capture()
        scene.cluster = new
        send(new, scene.topic, *rows(3, 4, 5))
        assert [scene.call("move", "--to", wrong).exit_code for wrong in ("0=99", "1=0", "0=OFFSET")] == [1, 1, 2]
        assert "from offset 3 to 1" in scene.call("move", "--to", "0=1", "--dry-run").stdout
        assert f"lake move DESTINATION --topic {scene.topic} --to 0=1" in scene.refusal("--skip-deleted")
        moved = json.loads(scene.call("move", "--to", "0=1", "--output", "json").stdout)
        assert moved == [{"topic": scene.topic, "partition": 0, "from": 3, "to": 1}]
        scene.capture()
    assert sorted(scene.column("n")) == [0, 1, 2, 3, 4, 5]


def test_states_are_exchanged_with_the_released_version(parquet):
    transact(parquet.cluster, parquet.topic, *rows(0))
    parquet.capture()
    text = last_commit(parquet).read_text()
    stored, positions = json.loads(text), read_state(text, "").positions()
    assert (stored["format"], " ".join(stored["state"]), stored["state"]["epochs"]) == (1, FIELDS_OF_996E0CD2, [-1])
    assert stored["crc"] == zlib.crc32(json.dumps(stored["state"]).encode())
    assert [(one.offset, one.epoch, one.epoch_offset) for one in positions] == [(2, 0, 1)]
    with pytest.raises(LakeError, match="damaged"):
        read_state(json.dumps(stored | {"lasts": [[0, 0]]}), "")

    last_commit(parquet).write_text(json.dumps({name: stored[name] for name in ("format", "crc", "state")}))
    assert [parquet.capture()["commits"] for _ in range(2)] == [1, 0]
    assert read_state(last_commit(parquet).read_text(), "").epochs == [0]
    assert parquet.column("n") == [0]


@pytest.mark.sampled(every=2)
def test_a_capture_continues_on_a_promoted_mirror(scene):
    old = scene.cluster
    transact(old, scene.topic, *rows(0))
    scene.capture()
    send(old, scene.topic, *rows(1))
    with Cluster(nodes=1) as scene.cluster:
        promote(scene.cluster, old, scene.topic)
        assert scene.call("status").exit_code == 0
        for number in (2, 3):
            send(scene.cluster, scene.topic, *rows(number))
            scene.capture()
    assert scene.column("n") == [0, 1, 2, 3]
    scene.cluster = old
    assert "another cluster" in scene.refusal()
