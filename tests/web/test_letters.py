"""Tests of the console's API for dead-letter records."""

import pytest
from confluent_kafka import AcknowledgeType

from quorumlog.admin import Admin, TopicPartition
from quorumlog.testing import Cluster
from tests.cli.queueing import finish, send, worker
from tests.support.waiting import wait_until
from tests.web.producing import BIG, filled, letter, produce


def read(api, topic, **more):
    return api.post("letters/read", {"topic": topic, **more})[-1]


def test_dead_letters_are_listed_by_error_and_replayed_once(api, cluster):
    source, topic = cluster.create_topic("orders"), cluster.create_topic("billing.orders.dlq")
    retries = cluster.create_topic("billing.orders.retry.1")
    slow = [letter(source, "Timeout", f"after {n} s", BIG + n, group="billing") for n in range(3)]
    produce(cluster, topic, [letter(source, "KeyError", value=b"first"), *slow])
    assert api.get("letters/topics") == {"names": [topic]}

    found = read(api, topic, error="Timeout", skip=1, count=1)
    causes = [(one["error"], one["count"], one["example"]) for one in found["causes"]]
    assert (causes, found["count"]) == ([("Timeout", "3", "after 2 s"), ("KeyError", "1", "")], "3")
    (one,) = found["letters"]
    assert (one["topic"], one["offset"], one["group"], one["attempts"]) == (source, str(BIG + 1), "billing", "3")
    assert [header["name"]["text"] for header in one["record"]["headers"]] == ["trace"]
    assert read(api, topic, cause="after [01]")["count"] == "2"

    assert "dead-letter record 0:0 is not from a group" in api.post("letters/preview", {"topic": topic})[-1]["error"]["message"]
    request = {"topic": topic, "error": "Timeout"}
    plan = api.post("letters/preview", request)[-1]
    assert (plan["targets"], cluster.records(retries)) == ([{"topic": retries, "count": "3"}], [])
    produce(cluster, topic, slow[:1])
    assert [api.post("letters/replay", request | {"until": plan["until"]})[-1]["count"] for _ in range(2)] == ["3", "0"]

    api.post("letters/replay", {"topic": topic, "letters": [{"partition": 0, "offset": "0"}], "is_to_source": True})
    assert (len(cluster.records(retries)), [one.value for one in cluster.records(source)]) == (3, [b"first"])
    assert read(api, topic)["count"] == "1"


def test_a_read_only_console_previews_and_replays_nothing(serve, cluster):
    api, request = serve(cluster.bootstrap_servers, is_read_only=True), {"topic": cluster.create_topic()}
    assert api.post("letters/preview", request)[-1]["targets"] == []
    api.post("letters/replay", request, expect=403)


@pytest.mark.extended
def test_a_dead_letter_with_huge_numbers_is_shown_and_replayed_to_a_smaller_topic(api, cluster):
    source, topic = cluster.create_topic(partitions=1), cluster.create_topic(partitions=2)
    headers = [("kafka_dlt-original-topic", source), ("kafka_dlt-original-offset", b"\xff" * 2000)]
    headers += [("__connect.errors.partition", "9" * 5000), ("retries.attempts", str(2**63))]
    produce(
        cluster, topic, [{"value": b"v", "headers": headers, "partition": 1}, {"headers": [("retries.replayed", "9" * 5000)]}]
    )
    (one,) = read(api, topic)["letters"]
    assert (one["partition"], one["offset"], one["attempts"]) == (None, None, None)
    assert api.post("letters/replay", {"topic": topic, "is_to_source": True})[-1]["count"] == "1"
    assert [one.value for one in cluster.records(source)] == [b"v"]


@pytest.mark.extended
def test_dead_letters_of_a_queue_are_discarded_and_redelivered(api, cluster):
    queue = cluster.create_queue()
    topic = f"dlq.{queue}"
    send(cluster, queue, "seen", "new")
    with worker(cluster, queue) as consumer:
        finish(consumer, AcknowledgeType.REJECT)
        wait_until(lambda: cluster.records(topic), "the first letter", timeout_s=30)
        until = read(api, topic)["until"]
        finish(consumer, AcknowledgeType.REJECT)
        wait_until(lambda: cluster.records(topic)[1:], "the second letter", timeout_s=30)
        assert api.post("letters/discard", {"topic": topic, "until": until})[-1]["count"] == "1"
        wait_until(lambda: read(api, topic)["count"] == "1", "the note", timeout_s=30)
        assert api.post("letters/preview", {"topic": topic})[-1]["redeliveries"] == [
            {"topic": queue, "group": queue, "count": "1"}
        ]
        assert api.post("letters/replay", {"topic": topic})[-1]["count"] == "1"
        assert finish(consumer, AcknowledgeType.ACCEPT)[0].offset() == 1


@pytest.mark.extended
def test_dead_letter_actions_are_refused_on_an_ordinary_topic(api, cluster):
    send(cluster, topic := cluster.create_topic(), "live")
    assert "not look like a dead-letter topic" in read(api, topic)["notes"][0]
    for action in ("preview", "replay", "discard"):
        assert "not look like a dead-letter topic" in api.post(f"letters/{action}", {"topic": topic})[-1]["error"]["message"]
    assert len(cluster.records(topic)) == 1


@pytest.mark.slow
def test_dead_letters_and_lags_are_read_after_the_given_node_has_died(serve):
    with Cluster(nodes=3) as cluster, Admin(cluster.bootstrap_servers) as admin:
        topic = filled(cluster, [letter("orders", "KeyError")])
        admin.groups.commit("billing", {TopicPartition(topic, 0): 0})
        api = serve(cluster.bootstrap_servers.split(",")[0])
        api.get("topics")
        cluster.kill(1)
        wait_until(lambda: cluster.leader(topic) not in (None, 1))
        assert api.post("letters/read", {"topic": topic})[-1]["count"] == "1"
        assert wait_until(lambda: api.get("group/explanation", name="billing")["waiting_s"]) > 0
