"""Tests of `Admin` against scripted connections, for lost responses and responses that only Apache Kafka sends."""

from types import SimpleNamespace

import pytest

from quorumlog.admin import Admin, ErrorCode, Refused, TopicPartition, transport
from quorumlog.admin.connection import ConnectionProblem, NodeUnavailable
from quorumlog.wire.catalogue import known_versions
from quorumlog.wire.codec import decode_response, encode_response
from quorumlog.wire.codes import ApiKey

BROKERS = [{"node_id": node, "host": f"broker{node}", "port": 9092} for node in (1, 2)]
ORDERS = {"name": "orders", "partitions": [{"partition_index": number, "leader_id": 1} for number in range(3)]}


@pytest.fixture
def scripted(monkeypatch):
    """A function that returns an `Admin` connected to scripted brokers of a ZooKeeper-based cluster.

    `respond` gets the node and the API, and returns the response body. The metadata reports each of `controllers` in turn.
    """

    def start(respond, controllers=(2,)):
        named = list(controllers)

        def connection(address, *_):
            def send(request, _timeout_s):
                if request.api is ApiKey.METADATA:
                    body = {"brokers": BROKERS, "controller_id": named[0], "topics": [ORDERS]}
                else:
                    body = respond(int(address[len("broker")]), request.api)
                    del named[: len(named) > 1]
                version = known_versions(request.api)[-1]
                return decode_response(request.api, version, encode_response(request.api, version, body))

            conversation = SimpleNamespace(version_of=lambda api: None if api is ApiKey.DESCRIBE_QUORUM else 1)
            return SimpleNamespace(address=address, conversation=conversation, is_usable=True, send=send, close=lambda: None)

        monkeypatch.setattr(transport, "Connection", connection)
        return Admin("broker1:9092", timeout_s=1)

    return start


@pytest.mark.parametrize("controllers", [(2,), (1, 2), (-1, 2)])
def test_with_zookeeper_only_the_controller_changes_topics(scripted, controllers):
    deciders = []

    def respond(node, api):
        deciders.extend([node] * (node == 2))
        result = {"name": "orders", "error_code": 0 if node == 2 else ErrorCode.not_controller}
        return {"topics" if api is ApiKey.CREATE_TOPICS else "responses": [result]}

    admin = scripted(respond, controllers)
    assert admin.topics.create("orders").name == "orders"
    admin.topics.delete("orders")
    assert deciders == [2, 2]


@pytest.mark.parametrize("count", [2, 3])
def test_a_lost_response_does_not_hide_that_partitions_cannot_be_removed(scripted, count):
    codes = iter([ErrorCode.request_timed_out, ErrorCode.invalid_partitions])
    admin = scripted(lambda *_: {"results": [{"name": "orders", "error_code": next(codes)}]})
    with pytest.raises(Refused, match="INVALID_PARTITIONS"):
        admin.topics.add_partitions("orders", count)


def test_no_log_directory_means_a_missing_permission(scripted):
    """An empty list of log directories is reported as a missing permission: before 3.2, Kafka sends no error code."""
    with pytest.raises(Refused, match="CLUSTER_AUTHORIZATION_FAILED"):
        scripted(lambda *_: {"results": []}).logs.directories()


def test_a_copy_to_another_disk_is_not_the_size_of_a_replica(scripted):
    def respond(node, _api):
        if node == 2:
            raise NodeUnavailable("broker2:9092", ConnectionProblem.SILENT)
        logs = {"/a": {"partition_size": 900}, "/b": {"partition_size": 5, "is_future_key": True}}
        return {"results": [{"log_dir": at, "topics": [{"name": "orders", "partitions": [log]}]} for at, log in logs.items()]}

    place = TopicPartition("orders", 0)
    assert scripted(respond).logs.sizes([place]) == {place: {1: 900}}
