"""Tests of the gateway's stateless routes: raw bodies, CloudEvents, idempotency keys, paging and server-sent events."""

import base64
import json
import uuid
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest
from cloudevents.core.bindings import http, kafka
from cloudevents.core.v1.event import CloudEvent
from confluent_kafka import Producer

from quorumlog.admin import Admin, Servers, TopicPartition, Unavailable
from quorumlog.web.gateway.callers import Caller
from tests.gateway.client import events, serving

pytestmark = pytest.mark.slow

EVENT = {"ce-specversion": "1.0", "ce-id": "1", "ce-source": "/shop", "ce-type": "paid"}


@pytest.fixture
def topic(cluster):
    return cluster.create_topic(f"t-{uuid.uuid4()}", partitions=1)


def stored(rest, topic):
    (one,) = rest.get(f"/topics/{topic}/partitions/0/records")["records"]
    headers = {header["key"]: base64.b64decode(header["value"]) for header in one["headers"]}
    return kafka.KafkaMessage(headers, base64.b64decode(one["key"]), base64.b64decode(one["value"]))


def test_a_raw_body_in_chunks(rest, topic):
    url, headers = f"/topics/{topic}/records?key=%FF%00&header=Trace=a=%FF", {"Content-Type": "image/png"}
    assert rest.http.post(url, content=iter([b"\0", b"\xff"]), headers=headers).json() == {
        "topic": topic,
        "partition": 0,
        "offset": 0,
    }
    assert stored(rest, topic) == kafka.KafkaMessage({"content-type": b"image/png", "Trace": b"a=\xff"}, b"\xff\0", b"\0\xff")
    assert "UTF-8" in rest.http.post(f"/topics/{topic}/records?header=%FF=a").json()["message"]
    rest.post(f"/topics/{topic}/records", bytes(2 << 20), fails=413)


@pytest.mark.parametrize("mode", [http.to_binary_event, http.to_structured_event])
def test_a_cloudevent_arrives_as_its_library_expects(rest, topic, mode):
    attributes = {"type": "paid", "source": "/shop", "subject": 'Zoë "50 %"', "partitionkey": "c 7"}
    event = CloudEvent(attributes | {"datacontenttype": "application/json"}, {"id": 2**63 - 1})
    rest.post(f"/topics/{topic}/records", mode(event).body, headers=mode(event).headers)
    arrived = kafka.from_kafka_event(record := stored(rest, topic))
    assert (arrived.get_attributes(), arrived.get_data(), record.key) == (event.get_attributes(), event.get_data(), b"c 7")


@pytest.mark.parametrize(
    ("headers", "code", "cause"),
    [
        (EVENT | {"ce-source": ""}, 400, "source"),
        (EVENT | {"ce-time": "2030-02-30T00:00:00Z"}, 400, "time"),
        (EVENT | {"ce-subject": "%C0%A0"}, 400, "UTF-8"),
        ({"Content-Type": "application/cloudevents+json"}, 400, "object"),
        ({"Content-Type": "application/cloudevents-batch+json"}, 415, "one event"),
        ({"Content-Encoding": "gzip"}, 415, "compressed"),
        ({"Idempotency-Key": "a"}, 40910, "quorumlog.dedup.window.ms"),
    ],
)
def test_invalid_events_and_unsupported_headers_are_refused_with_their_cause(rest, topic, headers, code, cause):
    assert cause in rest.post(f"/topics/{topic}/records", b"[]", headers=headers, fails=code)


def test_requests_with_one_idempotency_key_store_one_record(rest, cluster):
    with Admin(cluster.bootstrap_servers) as admin, ThreadPoolExecutor(8) as pool:
        topic = admin.topics.create("once", partitions=2, configs={"quorumlog.dedup.window.ms": "600000"})
        keys = [f"k{number % 7}" for number in range(56)]
        places = [*pool.map(lambda key: rest.post("/topics/once/records", key, headers={"Idempotency-Key": f'"{key}"'}), keys)]
    read = [one for place in topic.places() for one in rest.get(f"/topics/once/partitions/{place.partition}/records")["records"]]
    values = {(one["partition"], one["offset"]): base64.b64decode(one["value"]).decode() for one in read}
    assert len(read) == 7 and [values[one["partition"], one["offset"]] for one in places] == keys


def test_another_gateway_refuses_an_idempotency_key_with_another_record(rest, cluster):
    topic = cluster.create_topic(partitions=1, configs={"quorumlog.dedup.window.ms": "600000", "compression.type": "gzip"})
    path, key = f"/topics/{topic}/records", {"Idempotency-Key": "17"}
    first = rest.post(path, "1", key="a", headers=key)
    assert stored(rest, topic).headers["event-id"] == b"17"  # without logins, as earlier versions have stored it
    with serving(Servers(cluster.bootstrap_servers)) as other, Admin(cluster.bootstrap_servers) as admin:
        other.post(path, "2", key="a", headers=key, fails=42210)
        other.post(path, "1", key="b", headers=key, fails=42210)
        assert other.post(path, "1", key="a", header="attempt=2", headers=key) == first
        admin.topics.delete_records({TopicPartition(topic, 0): 1})
        assert other.post(path, "1", key="a", headers=key) == first


def test_a_key_is_independent_of_a_kafka_producers_event_id(rest, cluster):
    topic = cluster.create_topic(partitions=1, configs={"quorumlog.dedup.window.ms": "600000"})
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    producer.produce(topic, b"1", headers={"event-id": "17"})
    assert producer.flush(30) == 0
    assert rest.post(f"/topics/{topic}/records", "2", headers={"Idempotency-Key": "17"})["offset"] == 1


def test_a_topic_without_delays_refuses_a_delay_with_the_reason(rest, topic):
    assert "has no delays" in rest.post(f"/topics/{topic}/records", "1", header="deliver-after-ms=5000", fails=422)


def test_a_delayed_record_can_have_an_idempotency_key(rest, cluster):
    topic = cluster.create_topic(configs={"quorumlog.dedup.window.ms": "600000", "quorumlog.delay.enable": "true"})
    path, options = f"/topics/{topic}/records", {"header": "deliver-after-ms=3600000", "headers": {"Idempotency-Key": "17"}}
    for _ in range(2):  # the topic drops the duplicate when it is due
        rest.post(path, "1", **options)
    assert "another body" in rest.post(path, "2", **options, fails=42210)


def test_pages_pass_aborted_records_and_refuse_deleted_ones(rest, cluster, topic):
    path = f"/topics/{topic}/partitions/0/records"
    rest.produce(topic, range(3))
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": topic})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce(topic, b"aborted")
    producer.flush(30)
    producer.abort_transaction(30)
    assert rest.get(path, count=2)["next_offset"] == 2 and rest.values(topic, offset=2) == [2]
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(rest.values, topic, offset=3, timeout=60_000)
        rest.produce(topic, ["late"])
        assert waiting.result() == ["late"]
    assert rest.get(path, offset="latest") == {"records": [], "next_offset": 6}
    with Admin(cluster.bootstrap_servers) as admin:
        admin.topics.delete_records({TopicPartition(topic, 0): 1})
    for offset in (0, 7):
        assert "begins at offset 1" in rest.get(path, offset=offset, fails=41601)


@pytest.mark.extended
def test_a_stream_continues_behind_its_last_event(rest, cluster):
    topic = cluster.create_topic("streamed", partitions=2)
    path = f"/topics/{topic}/events?format=json"
    rest.post(f"/topics/{topic}/records", "0", partition=0)
    with rest.http.stream("GET", path) as response:
        last = next(events(response))["id"]
    assert last.endswith("/0:0,0:1,1:0,1:0")
    for number in (1, 2):
        rest.post(f"/topics/{topic}/records", f"[\n{number}]", partition=number % 2)
        with rest.http.stream("GET", path, headers={"Last-Event-ID": last}) as response:
            event = next(one for one in events(response) if "data" in one)
        assert json.loads(event["data"])["value"] == [number]
        last = event["id"]
    rest.post(f"/topics/{topic}/records", "no JSON", partition=0)
    with rest.http.stream("GET", path, headers={"Last-Event-ID": last}) as response:
        failure = [*events(response)][-1]
    assert failure["event"] == "failure"
    with rest.http.stream("GET", path, headers={"Last-Event-ID": failure["id"]}) as response:
        odd = json.loads(next(one for one in events(response) if "data" in one)["data"])
    assert base64.b64decode(odd["value"]) == b"no JSON" and odd["error"]
    rest.get(f"/topics/{topic}/events", headers={"Last-Event-ID": "7"}, fails=400)


def test_a_stream_does_not_continue_in_a_topic_that_was_created_again(rest, cluster, topic):
    with rest.http.stream("GET", f"/topics/{topic}/events") as response:
        last = next(events(response))["id"]
    cluster.delete_topic(topic)
    cluster.create_topic(topic, partitions=1)
    assert "created again" in rest.get(f"/topics/{topic}/events", headers={"Last-Event-ID": last}, fails=40401)


def test_a_browser_that_reconnects_in_an_outage_keeps_trying(rest, topic, monkeypatch):
    monkeypatch.setattr(Caller, "topic", Mock(side_effect=Unavailable("no leader")))
    rest.get(f"/topics/{topic}/events", fails=50003)
    response = rest.http.get(f"/topics/{topic}/events", headers={"Last-Event-ID": "0:0"})
    (event,) = events(response)
    assert (response.status_code, event["event"], json.loads(event["data"])["error_code"]) == (200, "failure", 50003)
    assert event["id"] == "0:0"


def test_the_first_id_comes_with_data_for_node_and_a_record_has_one_line(rest, topic):
    rest.produce(topic, [text := "a\x85b\u2028c\u2029"])
    with rest.http.stream("GET", f"/topics/{topic}/events?format=json&offset=0", headers={"User-Agent": "node"}) as response:
        first, second = next(stream := events(response)), next(stream)
    assert (first["event"], first["data"], first["id"][-3:]) == ("position", "{}", "0:0")
    assert json.loads(second["data"])["value"] == text


@pytest.mark.parametrize(("headers", "content_type"), [({}, b"a/b"), ({"Content-Type": "c/d"}, b"c/d")])
def test_an_event_without_data_is_a_tombstone_with_one_content_type(rest, topic, headers, content_type):
    rest.post(f"/topics/{topic}/records", b"", headers=EVENT | {"ce-datacontenttype": "a/b"} | headers)
    (one,) = rest.get(f"/topics/{topic}/partitions/0/records")["records"]
    types = [(header["key"], base64.b64decode(header["value"])) for header in one["headers"] if "content" in header["key"]]
    assert (one["value"], types) == (None, [("content-type", content_type)])


def test_an_event_with_too_many_attributes_is_refused(rest, topic):
    headers = {"Content-Type": "application/cloudevents+json"}
    assert "201 attributes" in rest.post(f"/topics/{topic}/records", dict.fromkeys(range(201), 1), headers=headers, fails=400)


def test_a_json_value_can_have_a_text_key(rest, topic):
    for key in ("ann", "Zoë\n", "", "007", "7", '{"a": 1}'):
        rest.post(f"/topics/{topic}/records", {"n": 1}, key=key)
    rest.http.post(f"/topics/{topic}/records?key=%FF", content="1")
    path = f"/topics/{topic}/partitions/0/records"
    records = rest.get(path, format="json")["records"]
    assert [one["key"] for one in records] == ["ann", "Zoë\n", "", "007", 7, {"a": 1}]
    assert rest.values(topic, undecodable="binary") == [*[{"n": 1}] * 6, "MQ=="]
    rest.get(path, format="json", offset=6, fails=42203)
    with rest.http.stream("GET", f"/topics/{topic}/events?format=json&offset=0") as response:
        assert [json.loads(one["data"]) for one in events(response) if "data" in one][:-1] == records
    instance = rest.instance()
    rest.post(f"{instance}/assignments", {"partitions": [{"topic": topic, "partition": 0}]})
    assert "offset 0" in rest.get(f"{instance}/records", timeout=30_000, fails=42203)  # as in REST Proxy v2


def test_an_avro_value_has_its_text_key_in_base64(rest, topic):
    rest.produce(topic, [5], "avro", value_schema='"int"')
    rest.post(f"/topics/{topic}/records", base64.b64decode(rest.values(topic, "binary")[0]), key="ann")
    (one,) = rest.get(f"/topics/{topic}/partitions/0/records", format="avro", offset=1)["records"]
    assert (one["key"], one["value"]) == ("YW5u", 5)


def test_the_error_for_a_wrong_route_names_the_right_one(rest, topic):
    path = f"/topics/{topic}"
    assert f"GET {path}/partitions/0/records" in rest.get(f"{path}/records", fails=405)
    assert rest.http.get(f"{path}/records").headers["allow"] == "POST"
    for wrong, code in {"/events": 405, "/partitions/0/records": 405, "": 422, "/partitions/0": 422}.items():
        for body in ({"id": 1}, [{"id": 1}], {}):
            assert f"POST {path}/records" in rest.post(path + wrong, body, fails=code)
    assert "POST" not in rest.post(path, {"records": [{"partition": -1}]}, fails=422)
