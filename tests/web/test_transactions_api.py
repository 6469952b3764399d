"""Tests of the console's API for listing and aborting transactions."""

import pytest
from confluent_kafka import KafkaException

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.acls import Operation, ResourceType
from quorumlog.admin.grants import acls_for
from tests.web.transacting import LARGE, enlarge_producer_ids, hide_transactional_id, open_transaction


def open_in(api, topic):
    return [one for one in api.get("transactions/open")["transactions"] if one["topic"] == topic]


def test_an_open_transaction_is_described_and_aborted_only_as_a_whole(api, cluster):
    topic, name = cluster.create_topic("orders", partitions=2), "<b>shop/1?</b>"
    producer = open_transaction(cluster.bootstrap_servers, name, topic, (0, 1))
    (row,) = [one for one in api.get("transactions") if one["name"] == name]
    assert (row["state"], row["partition_count"], row["timeout_s"]) == ("Ongoing", 2, 60)
    assert row["age_s"] is not None
    described = api.get("transaction", name=name)
    assert described["producer_id"] == row["producer_id"]
    assert described["partitions"] == [{"topic": topic, "partition": n, "start_offset": "0", "held_back": "3"} for n in (0, 1)]
    assert [(one["status"], one["name"]) for one in open_in(api, topic)] == [("open", name)] * 2

    refused = api.post("transactions/abort", {"topic": topic, "partition": 0, "start_offset": "0"}, expect=400)
    assert "does not hang" in refused["error"]["message"]
    api.post("transaction/fence", {"name": name})
    assert open_in(api, topic) == []
    assert [one["age_s"] for one in api.get("transactions") if one["name"] == name] == [None]
    with pytest.raises(KafkaException, match=r"(?i)fenced"):
        producer.commit_transaction(30)


@pytest.mark.extended
@pytest.mark.parametrize(("hanging_s", "status"), [(1_200, "unknown"), (0, "hanging")])
def test_a_hanging_transaction_names_its_readers_and_is_aborted(api, cluster, monkeypatch, hanging_s, status):
    topic = cluster.create_topic(status, partitions=1)
    open_transaction(cluster.bootstrap_servers, status, topic)
    with Admin(cluster.bootstrap_servers) as admin:
        for group, offset in (("waits", 0), ("reads-uncommitted", 3)):
            admin.groups.commit(group, {TopicPartition(topic, 0): offset})
    hide_transactional_id(monkeypatch, status, hanging_s=hanging_s)
    (found,) = open_in(api, topic)
    assert (found["status"], found["name"], found["held_back"], found["groups"]) == (status, None, "3", ["waits"])
    missing = api.post("transactions/abort", {"topic": topic, "partition": 0, "start_offset": str(LARGE)}, expect=404)
    assert str(LARGE) in missing["error"]["message"]
    api.post("transactions/abort", {"topic": topic, "partition": 0, "start_offset": found["start_offset"]})
    assert open_in(api, topic) == []


def test_a_later_transaction_than_that_of_the_preview_is_not_aborted(api, cluster):
    topic = cluster.create_topic(partitions=1)
    producer = open_transaction(cluster.bootstrap_servers, "busy", topic)
    pin = api.get("transaction", name="busy")["pin"]
    producer.commit_transaction(30)
    producer.begin_transaction()
    producer.produce(topic, b"later")
    assert producer.flush(30) == 0
    assert "has changed" in api.post("transaction/fence", {"name": "busy"}, pin=pin, expect=409)["error"]["message"]
    producer.commit_transaction(30)


def test_producer_ids_are_exact(api, cluster, monkeypatch):
    open_transaction(cluster.bootstrap_servers, "large", cluster.create_topic("large", partitions=1))
    enlarge_producer_ids(monkeypatch)
    assert {one["producer_id"] for one in api.get("transactions")} == {str(LARGE)}


def test_fencing_does_not_create_an_id(api):
    api.post("transaction/fence", {"name": "misspelt"}, expect=404)
    api.get("transaction", name="misspelt", expect=404)


def test_a_read_only_console_ends_no_transaction(serve, cluster):
    api = serve(cluster.bootstrap_servers, is_read_only=True)
    api.post("transaction/fence", {"name": "any"}, expect=403)
    api.post("transactions/abort", {"topic": "any", "partition": 0, "start_offset": "0"}, expect=403)


@pytest.mark.process
@pytest.mark.slow
def test_a_user_sees_what_its_permissions_allow(serve, secured):
    topic = secured.create_topic("orders", partitions=1)
    open_transaction(secured.bootstrap_servers, "shop", topic)
    resources = [(ResourceType.TOPIC, topic), (ResourceType.TRANSACTIONAL_ID, "shop")]
    with Admin(secured.bootstrap_servers) as admin:
        admin.acls.create(acls_for(["User:ann"], [(Operation.DESCRIBE, one) for one in resources]))
    ann = serve(secured.servers).log_in("ann")
    assert [one["name"] for one in ann.get("transactions")] == ["shop"]
    assert ann.get("transaction", name="shop")["partitions"][0]["start_offset"] is None
    found = ann.get("transactions/open")
    assert (found["transactions"], found["unexamined"]) == ([], 1)
    assert "needs the permission READ" in found["reason"]
    ann.post("transaction/fence", {"name": "shop"}, expect=403)
