"""Tests of stored reader positions and dead-letter records on a mirror and after a restore."""

import pytest

from quorumlog.admin import Admin, NotFound, TopicPartition
from quorumlog.admin.configs import Configs
from quorumlog.admin.dead_letters.replay import Replay
from quorumlog.admin.dead_letters.routing import to_source
from quorumlog.admin.errors import partly
from quorumlog.admin.records.history import OtherTopic, StoredPosition, resume
from quorumlog.admin.records.letters import read_letters
from quorumlog.testing import Cluster, MemoryObjects
from quorumlog.wire.lineage import Fork
from quorumlog.wire.reports import lineage_report
from tests.mirror.operating import producer_of, run, values
from tests.support.losing import end_of, fail_over, mirror, promote, restored, send
from tests.support.waiting import wait_until
from tests.tiering.shop import QUICK, TIERED


@pytest.fixture(scope="module")
def old():
    with Cluster(nodes=1) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def new():
    with Cluster(nodes=1) as cluster:
        yield cluster


def resume_outcome(cluster, topic, position, timeout_s=30):
    with Admin(cluster.bootstrap_servers, timeout_s=timeout_s) as admin:
        found, errors = partly(lambda: resume(admin, topic, {0: position}))
    return (found | errors)[0]


def position_at(cluster, topic, offset):
    return resume_outcome(cluster, topic, StoredPosition(offset))


def test_a_position_waits_for_a_mirror_and_is_lost_in_its_failover(old, new):
    send(old, topic := old.create_topic(), "a")
    mirror(new, old, topic)
    copied = position_at(old, topic, 1)
    ahead = copied._replace(offset=2, epoch_offset=2)
    assert resume_outcome(new, topic, copied) == position_at(new, topic, 1) != copied
    assert resume_outcome(new, topic, ahead, timeout_s=0).is_retriable
    run(new, "mirror", "failover", topic, "--rehearsal")
    send(new, topic, "x", "y")
    assert resume_outcome(new, topic, copied) == position_at(new, topic, 1)
    for position in (ahead, copied.advanced(2)):
        assert "lost or replaced records from offset 1" in str(resume_outcome(new, topic, position))


@pytest.mark.extended
def test_without_a_lineage_a_copy_is_another_topic(old, new, monkeypatch):
    send(old, topic := old.create_topic(), "a")
    fail_over(new, old, topic)
    new.fail("DescribeConfigs", "TOPIC_AUTHORIZATION_FAILED", times=2)
    assert "needs DESCRIBE_CONFIGS" in str(resume_outcome(new, topic, position_at(old, topic, 1)))
    assert resume_outcome(new, topic, position_at(new, topic, 1)._replace(epoch=-1)) == position_at(new, topic, 1)
    monkeypatch.setattr(Configs, "state", lambda *_: None)  # as Apache Kafka
    assert isinstance(resume_outcome(new, topic, position_at(old, topic, 1)), OtherTopic)


def test_the_fork_of_a_restore_counts_if_the_leader_has_forgotten_the_epoch(old, monkeypatch):
    send(old, topic := old.create_topic(), *"abcd")
    first = position_at(old, topic, 1)
    old.stop(1)
    old.start(1)
    now = position_at(old, topic, 4)
    with Admin(old.bootstrap_servers) as admin:
        topic_id = admin.topics.describe(topic).id
        monkeypatch.setattr(Configs, "state", lambda *_: lineage_report(topic_id, [Fork(topic_id, True, (2,), (now.epoch,))]))
        assert resume_outcome(old, topic, now) == now
        for epoch in (first.epoch, -1):
            assert "from offset 2" in str(resume_outcome(old, topic, now._replace(epoch=epoch)))
        assert "lost or replaced" in str(resume_outcome(old, topic, now._replace(epoch=now.epoch + 1)))
        assert resume_outcome(old, topic, first.advanced(4)) == position_at(old, topic, 2), "markers are read again"
        admin.topics.delete_records({TopicPartition(topic, 0): 3})
        assert resume_outcome(old, topic, first.advanced(4)) == position_at(old, topic, 3)


def reject(cluster, offset):
    """Write a share group's dead-letter record twice, as after a failover, for the job at `offset`.

    The record has no payload, and refers to the job with the current leader epoch.
    """
    position, producer = position_at(cluster, "jobs", offset), producer_of(cluster)
    causes = {"topic": "jobs", "partition": 0, "offset": offset, "leader.epoch": position.epoch}
    causes["id"] = f"{position.topic_id}-0-{offset}-workers"
    for _ in range(2):  # as after a failover
        producer.produce("dlq.jobs", headers={f"__dlq.errors.{name}": str(value) for name, value in causes.items()})
    assert producer.flush(30) == 0


def replay(cluster, chosen=slice(None)):
    """Replay the chosen dead-letter records, and return the values that the replay appends to the topic `jobs`."""
    before, ends = len(values(cluster, "jobs")), {topic: end_of(cluster, topic) for topic in ("jobs", "dlq.jobs")}
    with Admin(cluster.bootstrap_servers) as admin:
        assert Replay(admin, "dlq.jobs").send([*read_letters(admin, "dlq.jobs")][chosen], to_source)
    wait_until(lambda: all(end_of(cluster, topic) > end for topic, end in ends.items()), "the markers", timeout_s=30)
    return [value for _, value in values(cluster, "jobs")[before:]]


def with_one_letter_replayed(cluster, configs):
    for topic in ("jobs", "dlq.jobs"):
        cluster.create_topic(topic, configs=configs)
    send(cluster, "jobs", "a", "b")
    reject(cluster, 0)
    reject(cluster, 1)
    assert replay(cluster, slice(1)) == ["a"]


@pytest.mark.slow
def test_dead_letters_and_replay_notes_stay_valid_after_a_promotion(old, new):
    with_one_letter_replayed(old, {})
    promote(new, old, "jobs", "dlq.jobs")
    assert replay(new) == ["b"]


@pytest.mark.extended
@pytest.mark.slow
def test_dead_letters_and_replay_notes_stay_valid_after_a_restore():
    with Cluster(1, settings=QUICK, object_store=(store := MemoryObjects())) as old:
        with_one_letter_replayed(old, TIERED)
        reject(old, offset := end_of(old, "jobs"))  # the letter is uploaded, and its record is not
        new = restored(old, store, "jobs", "dlq.jobs")
    with new:
        send(new, "jobs", "new")
        reject(new, offset)
        assert replay(new, slice(0, None, 2)) == ["b", "new"]
        with pytest.raises(NotFound, match="does not exist any more"):
            replay(new)
