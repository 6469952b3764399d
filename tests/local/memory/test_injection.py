"""Tests of faults injected into single requests: which requests are affected, and what the client receives."""

from collections.abc import Iterator
from typing import Any
from uuid import UUID

from quorumlog.node.api_table import API_TABLE
from quorumlog.testing import Cluster
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.schema import MessageDirection, StructSchema, message_schema
from tests.local.memory.client import FETCH, Client, produced, values

SAMPLES = {"string": "orders", "bytes": b"", "records": b"", "uuid": UUID(int=0), "bool": False}


def sample(schema: StructSchema) -> dict[str, Any]:
    """Return a sample request body for the schema, with one item in each array."""
    body = {}
    for field in schema.fields:
        item = sample(field.items) if field.items else SAMPLES.get(field.kind, 1)
        body[field.name] = [item] if field.is_array else item
    return body


def codes_in(body: Any) -> Iterator[int]:
    for name, value in body.items() if isinstance(body, dict) else enumerate(body) if isinstance(body, list) else ():
        yield from [value] if str(name).endswith("error_code") else codes_in(value)


def test_each_api_can_fail() -> None:
    """An error can be injected into the oldest and the newest version of every API."""
    without_error = []
    with Cluster(nodes=1) as cluster, Client(cluster, 1) as client:
        for api in API_TABLE.values():
            cluster.fail(api.name, "POLICY_VIOLATION", times=None)
            for version in {api.versions[0], api.versions[-1]}:
                body = sample(message_schema(api.key, version, MessageDirection.REQUEST))
                body |= {"session_epoch": -1} if api.name == "fetch" else {}
                if ErrorCode.policy_violation not in codes_in(client.send((api.key, version), **body).response().as_dict()):
                    without_error.append((api.name, version))
    assert without_error == []


def test_only_the_selected_requests_and_topics_fail(cluster: Cluster) -> None:
    cluster.move(cluster.create_topic("other"), to=1)
    fault = cluster.fail("Produce", "NOT_ENOUGH_REPLICAS", times=2, topic="orders", node_id=1, client_id="chosen")
    with Client(cluster, 1, "chosen") as client, Client(cluster, 2, "chosen") as elsewhere:
        assert produced(cluster, 1, b"a") == "none"
        assert elsewhere.produce(b"b").errors() == {"orders": "not_leader_or_follower"}
        assert client.produce(b"c", "other").errors() == {"other": "none"}
        assert client.produce(b"d", "orders", "other").errors() == {"orders": "not_enough_replicas", "other": "none"}
        client.produce(b"e", acks=0)
        assert client.produce(b"f").errors() == {"orders": "none"}
    assert (fault.count, values(cluster), values(cluster, "other")) == (2, [b"a", b"f"], [b"c", b"d"])


def test_requests_take_effect_although_the_client_does_not_learn_it(cluster: Cluster) -> None:
    cluster.fail("Produce", "CORRUPT_MESSAGE", times=None).cancel()
    cluster.fail("Produce", "REQUEST_TIMED_OUT", takes_effect=True)
    delay = cluster.delay("Produce", seconds=300)
    cluster.drop("Produce", after_bytes=7)
    with Client(cluster, 1) as client, Client(cluster, 1) as other:
        assert client.produce(b"a").errors() == {"orders": "request_timed_out"}
        client.produce(b"b")
        delay.wait()
        assert len(other.produce(b"c").stream.read()) == 7
        assert values(cluster) == [b"a", b"b", b"c"] and not client.has_response
        cluster.advance(300)
        assert client.errors() == {"orders": "none"}


def test_a_fetch_in_a_session_fails_when_it_has_named_its_partitions_again(cluster: Cluster) -> None:
    assert produced(cluster, 1, b"a") == "none"
    topics = [{"topic": "orders", "partitions": [{"partition": 0}]}]
    with Client(cluster, 1) as client:
        session_id = client.send(FETCH, session_epoch=0, topics=topics).response().session_id
        cluster.fail("Fetch", "OFFSET_OUT_OF_RANGE", topic="orders")
        continued = client.send(FETCH, session_id=session_id, session_epoch=1).response()
        assert session_id and continued.error_code == ErrorCode.fetch_session_id_not_found
        anew = client.send(FETCH, session_epoch=0, topics=topics).response()
        assert anew.responses[0].partitions[0].error_code == ErrorCode.offset_out_of_range
