"""Tests of the gateway's consumer instances when their topic is deleted and created again."""

import pytest

from quorumlog.admin import Admin
from quorumlog.web.gateway import instances
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


def reader_of(cluster, rest):
    """Create a topic with three records and a consumer instance that has read and confirmed them, and return both.

    The instance's group has the topic's name.
    """
    topic = cluster.create_topic()
    rest.produce(topic, ["old"] * 3)
    instance = rest.instance(topic)
    rest.post(f"{instance}/subscription", {"topics": [topic]})
    rest.poll(instance, 3)
    rest.get(f"{instance}/records", timeout=0)
    return topic, instance


def committed(cluster, group):
    with Admin(cluster.bootstrap_servers) as admin:
        return sum(admin.groups.offsets(group).values())


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("end", ["delete", "unsubscribe", "commit", "commit an offset", "expire"])
def test_no_old_position_is_committed(cluster, rest, monkeypatch, end):
    topic, instance = reader_of(cluster, rest)
    cluster.delete_topic(topic)
    cluster.create_topic(topic)
    if end == "unsubscribe":
        rest.send("DELETE", f"{instance}/subscription")
    elif end == "commit":
        rest.post(f"{instance}/offsets")
    elif end == "commit an offset":
        old = {"offsets": [{"topic": topic, "partition": 0, "offset": 2}]}
        assert "created again" in rest.post(f"{instance}/offsets", old, fails=40903)
    if end == "expire":
        monkeypatch.setattr(instances, "IDLE_S", 0)
    else:
        rest.send("DELETE", instance)
    wait_until(lambda: not cluster.group_members())
    assert committed(cluster, topic) == 0


@pytest.mark.extended
def test_an_expired_instance_commits_what_was_confirmed(cluster, rest, monkeypatch):
    topic, _ = reader_of(cluster, rest)
    monkeypatch.setattr(instances, "IDLE_S", 0)
    wait_until(lambda: committed(cluster, topic) == 3)


@pytest.mark.extended
def test_a_running_instance_reads_the_new_topic_from_its_start(cluster, rest, monkeypatch):
    monkeypatch.setattr(instances, "COMMIT_S", 0.2)
    topic, instance = reader_of(cluster, rest)
    wait_until(lambda: committed(cluster, topic) == 3)
    cluster.delete_topic(topic)
    cluster.create_topic(topic)
    rest.produce(topic, range(2))
    assert [record["value"] for record in rest.poll(instance, 2)][:2] == [0, 1]
    wait_until(lambda: not rest.get(f"{instance}/records", timeout=0) and committed(cluster, topic) == 2)
    rest.send("DELETE", instance)
