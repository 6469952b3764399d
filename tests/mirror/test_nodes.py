"""Tests of mirroring between two in-memory clusters, controlled through settings instead of commands."""

import json
from urllib.request import Request, urlopen

import pytest
from confluent_kafka import KafkaError, Producer

from quorumlog.admin import Admin
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.configs import Kind, Resource
from quorumlog.admin.errors import AdminError
from quorumlog.registry.state import SKIPPED_IDS
from quorumlog.testing import Cluster
from quorumlog.wire.ids import TopicPartition
from tests.support.waiting import wait_until

WEST, ORDERS = Resource(Kind.MIRROR, "west"), TopicPartition("orders", 0)
SETTINGS = {"authorization": "acl", "super_users": "User:ANONYMOUS"}


class MirrorPair:
    """A source and a target cluster, with an admin client for each and helpers that control the mirror."""

    def __init__(self, source, target):
        self.source, self.target = source, target
        self.there, self.here = Admin(source.bootstrap_servers), Admin(target.bootstrap_servers)

    def set(self, **settings):
        self.here.configs.alter(WEST, {name.replace("_", "."): value for name, value in settings.items()})

    def create(self, **settings):
        self.set(bootstrap_servers=self.source.bootstrap_servers, sync_interval_ms=100, **settings)

    def states(self):
        nodes = [node for node, state in self.target.states().items() if state != "stopped"]
        return [self.here.configs.state(WEST, "quorumlog.mirror.state", node=node) for node in nodes]

    def stops(self):
        return [one["reason"] for state in self.states() for one in state["partitions"] if one["state"] == "stopped"]

    def problems(self):
        return [problem for state in self.states() for problem in state["problems"]]

    def is_copied(self, topic="orders"):
        return topic in self.target.topics() and self.target.records(topic) == self.source.records(topic)

    def end(self):
        self.set(state="ended")
        wait_until(lambda: not any(state["topics"] for state in self.states()))


@pytest.fixture
def pair():
    with Cluster(1, settings=SETTINGS) as source, Cluster(3, settings=SETTINGS) as target:
        pair = MirrorPair(source, target)
        with pair.there, pair.here:
            pair.there.topics.create("orders", partitions=1, configs={"retention.ms": "-1"})
            yield pair


def produce(cluster, *values, topic="orders", partition=0):
    """Produce the values to one partition, and return the delivery errors."""
    producer, errors = Producer({"bootstrap.servers": cluster.bootstrap_servers, "enable.idempotence": True, "log_level": 0}), []
    for value in values:
        producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(60) == 0
    return list(filter(None, errors))


def test_records_partitions_settings_and_the_start_follow_through_a_fail_over(pair):
    produce(pair.source, b"a", b"b", b"c")
    pair.there.topics.delete_records({ORDERS: 1})
    pair.create(topics_pattern="ord.*")
    wait_until(pair.is_copied)
    pair.target.kill(pair.target.leader("orders"))
    pair.there.topics.add_partitions("orders", 2)
    pair.there.configs.alter(Resource.topic("orders"), {"retention.ms": "86400000"})
    produce(pair.source, b"d")
    produce(pair.source, b"e", partition=1)
    pair.there.topics.delete_records({ORDERS: 2})
    wait_until(pair.is_copied)
    assert [(one.partition, one.offset) for one in pair.target.records("orders")] == [(0, 2), (0, 3), (1, 0)]
    wait_until(lambda: pair.here.configs.of_topic("orders")["retention.ms"] == "86400000")


@pytest.mark.slow
def test_a_mirrored_topic_takes_producers_only_after_its_end_which_aborts_transactions(pair):
    produce(pair.source, b"a")
    transactional = Producer({"bootstrap.servers": pair.source.bootstrap_servers, "transactional.id": "open"})
    transactional.init_transactions(60)
    transactional.begin_transaction()
    transactional.produce("orders", b"open")
    assert transactional.flush(60) == 0
    pair.create(topics="orders")
    wait_until(lambda: any(one["open_transactions"] for state in pair.states() for one in state["partitions"]))
    assert [error.code() for error in produce(pair.target, b"refused")] == [KafkaError.POLICY_VIOLATION]
    for change, reason in [
        (lambda: pair.here.topics.add_partitions("orders", 2), "gets its partitions from mirror west"),
        (
            lambda: pair.here.configs.alter(Resource.topic("orders"), {"remote.storage.enable": "true"}),
            "a mirror copies the topic",
        ),
        (lambda: pair.set(bootstrap_servers=None, sync_interval_ms=None, topics=None), "still has topics"),
    ]:
        with pytest.raises(AdminError, match=reason):
            change()
    pair.end()
    assert produce(pair.target, b"b") == []
    assert [one.value for one in pair.target.records("orders")] == [b"a", b"b"]
    with pytest.raises(AdminError, match="final"):
        pair.set(state="running")


@pytest.mark.extended
def test_a_stopped_partition_says_why_and_is_repaired_by_deleting_its_topic(pair):
    produce(pair.source, b"old")
    pair.create(topics="orders")
    wait_until(pair.is_copied)
    pair.set(state="paused")
    produce(pair.source, b"missed")
    pair.there.topics.delete_records({ORDERS: 2})
    pair.set(state="running")
    assert "deleted the offsets 1 to 1" in wait_until(pair.stops)[0]
    pair.source.delete_topic("orders")
    pair.there.topics.create("orders", partitions=1)
    produce(pair.source, b"new", b"newer")
    wait_until(lambda: any("created it again" in stop for stop in pair.stops()))
    assert [one.value for one in pair.target.records("orders")] == [b"old"]
    pair.here.topics.delete("orders")
    wait_until(pair.is_copied)


@pytest.mark.extended
def test_an_existing_topic_is_taken_over_only_on_request_and_stops_if_it_differs(pair):
    pair.here.topics.create("orders", partitions=1)
    produce(pair.target, b"ours")
    produce(pair.source, b"theirs")
    pair.create(topics="orders,misspelt")
    wait_until(lambda: len(pair.problems()) == 2)
    assert ["no such topic" in pair.problems()[0], "exists here" in pair.problems()[1]] == [True, True]
    pair.set(topics_existing="orders")
    assert "other records at offset 0" in wait_until(pair.stops)[0]
    assert [one.value for one in pair.target.records("orders")] == [b"ours"]


@pytest.mark.slow
def test_offsets_acls_and_schemas_follow_on_request(pair):
    def registry(cluster, path, body=None):
        headers = {"Content-Type": "application/json"}
        with urlopen(Request(cluster.schema_registry_url + path, body and json.dumps(body).encode(), headers), timeout=60) as got:
            return json.load(got)

    def reading(topic):
        return Acl(ResourceType.TOPIC, PatternType.LITERAL, topic, "User:billing", "*", Operation.READ, Permission.ALLOW)

    produce(pair.source, b"a", b"b")
    for group, offset in {"billing": 1, "billing-ahead": 9, "other": 1}.items():
        pair.there.groups.commit(group, {ORDERS: offset})
    pair.there.acls.create([reading("orders"), reading("other")])
    registry(pair.source, "/subjects/first/versions", {"schema": '"int"'})
    pair.create(topics="orders", groups_pattern="billing.*", acls="true", schemas="true")
    wait_until(lambda: [pair.here.groups.offsets(one) for one in ("billing", "billing-ahead")] == [{ORDERS: 1}, {ORDERS: 2}])
    assert pair.here.groups.offsets("other") == {}
    pair.here.groups.commit("billing", {ORDERS: 2})  # it has moved here early, and is not set back
    pair.there.groups.commit("billing-ahead", {ORDERS: 0})
    wait_until(lambda: pair.here.groups.offsets("billing-ahead") == {ORDERS: 0})
    assert pair.here.groups.offsets("billing") == {ORDERS: 2}
    wait_until(lambda: pair.here.acls.describe() == [reading("orders")])
    pair.there.acls.delete([reading("orders")])
    wait_until(lambda: pair.here.acls.describe() == [])
    second = registry(pair.source, "/subjects/second/versions", {"schema": '"long"'})["id"]
    wait_until(lambda: registry(pair.target, "/subjects") == ["first", "second"])
    with pytest.raises(OSError, match="422") as refused:
        registry(pair.target, "/subjects/third/versions", {"schema": '"string"'})
    with refused.value as response:
        assert b"mirror west" in response.read()
    pair.end()
    assert registry(pair.target, "/subjects/third/versions", {"schema": '"string"'})["id"] == second + SKIPPED_IDS + 1


@pytest.mark.extended
def test_a_full_disk_still_deletes_what_the_source_has_deleted(pair):
    produce(pair.source, b"a", b"b")
    pair.create(topics="orders")
    wait_until(pair.is_copied)
    for node in (1, 2, 3):
        pair.target.fill_disk(node)
    produce(pair.source, b"c")
    wait_until(lambda: any("is full" in (one["reason"] or "") for state in pair.states() for one in state["partitions"]))
    pair.there.topics.delete_records({ORDERS: 1})
    wait_until(lambda: [one.value for one in pair.target.records("orders")] == [b"b"])


def test_a_password_is_not_shown_logged_or_sent_to_another_server(pair):
    login = {"security_protocol": "SASL_PLAINTEXT", "sasl_username": "mirror", "sasl_password": "never shown"}
    pair.create(topics="orders", **login)
    assert "the login has failed" in wait_until(pair.problems)[0]
    shown = [pair.here.configs.describe(WEST), pair.states(), *map(pair.target.log, (1, 2, 3))]
    assert "never shown" not in repr(shown)
    with pytest.raises(AdminError, match=r"must give sasl\.password again"):
        pair.set(bootstrap_servers=pair.target.bootstrap_servers)
