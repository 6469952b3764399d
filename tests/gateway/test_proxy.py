"""Tests of the gateway's REST Proxy v2 API: metadata, producing in each format, and consumer instances."""

import asyncio
import base64
import io
import itertools
import json
import uuid
from decimal import Decimal
from unittest.mock import Mock

import avro.io
import avro.schema
import pytest
from confluent_kafka import KafkaError, KafkaException

from quorumlog.admin import Admin, ErrorCode, Servers, TopicPartition, Unavailable
from quorumlog.admin.metadata import Topic
from quorumlog.admin.schemas.registry import Refusal, Registry, Unreachable
from quorumlog.web.gateway import instances, member, producing
from quorumlog.web.gateway.api import produce
from tests.gateway.client import serving, type_of
from tests.support.waiting import wait_until

BIG = 2**63 - 1
ORDER = json.dumps(
    {
        "type": "record",
        "name": "Order",
        "namespace": "shop",
        "fields": [
            {"name": "id", "type": "long"},
            {"name": "at", "type": {"type": "long", "logicalType": "timestamp-micros"}, "default": 0},
            {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 22, "scale": 2}, "default": "\0"},
            {
                "name": "note",
                "type": ["null", "string", "double", {"type": "enum", "name": "E", "symbols": ["A"]}],
                "default": None,
            },
            {"name": "next", "type": ["null", "Order"], "default": None},
        ],
    }
)


@pytest.fixture
def topic(cluster):
    return cluster.create_topic(f"t-{uuid.uuid4()}", partitions=1)


def place(topic, **more):
    return {"topic": topic, "partition": 0, **more}


def test_brokers_topics_partitions_and_offsets_are_described(rest, topic):
    (node,) = rest.get("/brokers")["brokers"]
    partition = {"partition": 0, "leader": node, "replicas": [{"broker": node, "leader": True, "in_sync": True}]}
    assert topic in rest.get("/topics//")
    assert rest.get(f"/topics/{topic}")["configs"]["cleanup.policy"] == "delete"
    assert rest.get(f"/topics/{topic}/partitions") == [partition] == [rest.get(f"/topics/{topic}/partitions/0")]
    rest.produce(topic, [1, 2])
    assert rest.get(f"/topics/{topic}/partitions/0/offsets") == {"beginning_offset": 0, "end_offset": 2}
    rest.get(f"/topics/{topic}/partitions/1", fails=40402)
    rest.get("/topics/a b", fails=40401)
    rest.produce("missing", [1], fails=40401)


def test_json_keeps_its_digits_and_a_key_has_one_spelling(rest, topic):
    value = f'{{"id":{2**64 + 1},"price":0.1000000000000000000010,"far":1e400}}'
    body = f'\ufeff{{"records": [{{"key": {{"a": "\\u00e9"}}, "value": {value}}}, {{"key": {{"a":"é"}}, "value": null}}]}}'
    rest.post(f"/topics/{topic}", body, headers={"Content-Type": type_of("json") + "; charset=UTF-8"})
    first, second = rest.get(f"/topics/{topic}/partitions/0/records")["records"]
    assert base64.b64decode(first["value"]).decode() == value and second["value"] is None
    assert first["key"] == second["key"] == base64.b64encode('{"a":"é"}'.encode()).decode()
    assert rest.values(topic)[0] == json.loads(value, parse_float=Decimal)


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    ("form", "body", "code"),
    [
        ("json", b"{", 400),
        ("json", b'{"records":[{"value":"\xff"}]}', 400),
        ("json", b'{"records":[{"value":' + b"[" * 100_000, 400),
        ("json", {"records": []}, 422),
        ("json", {"records": [{"valeu": 1}]}, 422),
        ("json", {"records": [{"value": 1}, {"partition": 1}]}, 40402),
        ("json", {"records": [{}] * 10_001}, 422),
        ("binary", {"records": [{"value": "AA=="}, {"value": "not base64"}]}, 422),
        ("avro", {"records": [{"key": 1}]}, 42201),
        ("avro", {"records": [{"value": 1}]}, 42202),
        ("avro", {"records": [{"value": 1}, {"value": 2**31}], "value_schema": '"int"'}, 42203),
        ("avro", {"records": [{"value": 1}], "value_schema": "{"}, 42205),
        ("avro", {"records": [{"value": 1}], "value_schema_id": 999}, 42205),
        ("xml", {"records": [{"value": 1}]}, 415),
    ],
    ids=lambda value: value if isinstance(value, str | int) else "",
)
def test_a_bad_request_stores_nothing(rest, topic, form, body, code):
    rest.post(f"/topics/{topic}", body, headers={"Content-Type": type_of(form)}, fails=code)
    assert rest.get(f"/topics/{topic}/partitions/0/offsets")["end_offset"] == 0


def test_bodies_with_a_byte_order_mark_are_accepted_only_in_utf_8(rest, topic):
    wide = '{"records": [{"value": "£"}]}'.encode("utf-16")
    assert "not JSON in UTF-8" in rest.post(f"/topics/{topic}", wide, headers={"Content-Type": type_of("json")}, fails=400)
    body = '{"records": [\r\n{"value": "£"}]}\r\n'.encode("utf-8-sig")
    assert type_of("json") in rest.post(f"/topics/{topic}", body, fails=422)
    rest.post(f"/topics/{topic}", body, headers={"Content-Type": type_of("json")})
    rest.post(f"/topics/{topic}/records", '"£"\r\n'.encode("utf-8-sig"))
    assert rest.values(topic) == ["£", "£"]
    as_event = {"Content-Type": "application/cloudevents+json"}
    assert "byte order mark" in rest.post(f"/topics/{topic}/records", body, headers=as_event, fails=400)


def test_an_unacceptable_response_stores_nothing(rest, topic):
    for accept in ("text/html", "application/json;q=0"):
        rest.post(f"/topics/{topic}", {"records": [{}]}, headers={"Accept": accept}, fails=406)
    assert rest.post(f"/topics/{topic}", {"records": [{}]}, headers={"Accept": type_of("avro")})["offsets"][0]["offset"] == 0


def test_only_the_record_that_is_too_large_fails(rest, cluster):
    with Admin(cluster.bootstrap_servers) as admin:
        admin.topics.create("small", partitions=1, configs={"max.message.bytes": "20000"})
    receipts = rest.produce("small", ["a" * 9_000] * 3 + ["b" * 30_000, "c"])["offsets"]
    assert [(one["offset"], one["error_code"]) for one in receipts] == [(0, None), (1, None), (2, None), (None, 50002), (3, None)]


def test_a_new_partition_can_be_used_at_once(rest, cluster, topic):
    rest.produce(topic, [1])
    with Admin(cluster.bootstrap_servers) as admin:
        admin.topics.add_partitions(topic, 2)
    assert rest.post(f"/topics/{topic}/partitions/1", {"records": [{}]})["offsets"][0] == {
        "partition": 1,
        "offset": 0,
        "error_code": None,
        "error": None,
    }


def test_produced_avro_is_readable_by_the_avro_library(rest, topic):
    value = f'{{"id": {BIG}, "price": 12345678901234567890.12, "note": {{"shop.E": "A"}}, "next": {{"id": 1, "note": "A"}}}}'
    body = f'{{"value_schema": {json.dumps(ORDER)}, "records": [{{"value": {value}}}]}}'
    schema_id = rest.post(f"/topics/{topic}", body, headers={"Content-Type": type_of("avro")})["value_schema_id"]
    stored = base64.b64decode(rest.values(topic, "binary")[0])
    read = avro.io.DatumReader(avro.schema.parse(ORDER)).read(avro.io.BinaryDecoder(io.BytesIO(stored[5:])))
    assert (read["id"], read["price"], read["next"]["note"]) == (BIG, Decimal("12345678901234567890.12"), "A")
    (shown,) = rest.values(topic, "avro")
    assert shown["note"] == {"shop.E": "A"} and shown["next"]["shop.Order"]["note"] == {"string": "A"}
    rest.produce(topic, [shown, {"id": 1, "at": BIG}], "avro", value_schema_id=schema_id)
    assert base64.b64decode(rest.values(topic, "binary")[1]) == stored and rest.values(topic, "avro")[2]["at"] == BIG
    for wrong, cause in [
        ({"id": 1.5}, "id: 1.5"),
        ({"id": 1, "price": 0.001}, "price"),
        ({"id": 1, "price": "2.55"}, "quotation marks"),
        ({"id": 1, "nte": ""}, "nte"),
        ({}, "id"),
    ]:
        assert cause in rest.produce(topic, [wrong], "avro", value_schema_id=schema_id, fails=42203)
    rest.produce(topic, [1], "avro", value_schema='"int"', fails=40801)


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    ("form", "schema", "value", "shown", "wrong"),
    [
        ("jsonschema", '{"properties": {"id": {"type": "integer"}}}', {"id": BIG}, {"id": BIG}, {"id": "a"}),
        (
            "protobuf",
            'syntax = "proto3"; message M { int64 id = 1; bool b = 2; }',
            {"id": BIG},
            {"id": str(BIG), "b": False},
            {"di": 1},
        ),
        ("avro", '"bytes"', "\0\xff", "\0\xff", "€"),
    ],
)
def test_each_schema_format_is_validated_and_read_back(rest, cluster, topic, form, schema, value, shown, wrong):
    schema_id = rest.produce(topic, [value, None], form, value_schema=schema)["value_schema_id"]
    rest.produce(topic, [wrong], form, value_schema_id=schema_id, fails=42203)
    rest.produce(cluster.create_topic(f"{topic}-other"), [value], form, value_schema_id=schema_id, fails=42205)
    assert rest.values(topic, form) == [shown, None]
    keys = [base64.b64encode(one).decode() for one in (b"ann", (42).to_bytes(8), (10**12).to_bytes(8))]
    rest.post(f"/topics/{topic}", {"records": [{"key": one} for one in keys]})
    assert [one["key"] for one in rest.get(f"/topics/{topic}/partitions/0/records", format=form)["records"][2:]] == keys


def test_the_first_poll_has_records_and_the_group_continues_behind_them(rest, topic):
    rest.produce(topic, [1, 2])
    first = rest.instance(topic, name="a", auto_commit_enable="true")
    rest.post(f"/consumers/{topic}", {"name": "a"}, fails=40902)
    rest.post(f"{first}/subscription", {"topic_pattern": f"{topic[:-1]}."})
    assert rest.get(f"{first}/subscription") == {"topics": [topic]}
    assert [one["value"] for one in rest.get(f"{first}/records", timeout=0, max_bytes=1)] == [1]
    rest.post(f"{first}/assignments", {"partitions": [place(topic)]}, fails=40903)
    rest.get(f"{first}/records", headers={"Accept": type_of("avro")}, fails=40601)
    rest.send("DELETE", first)
    rest.get(f"{first}/records", fails=40403)
    second = rest.instance(topic, name="a")
    rest.post(f"{second}/assignments", {"partitions": [place(topic)]})
    assert rest.poll(second, 1)[0]["value"] == 2


def test_an_instance_can_seek_commit_and_fetch_its_offsets(rest, topic):
    rest.produce(topic, range(4))
    one = rest.instance(auto_commit_enable=False)
    rest.post(f"{one}/positions", {"offsets": [place(topic, offset=1)]}, fails=40903)
    rest.post(f"{one}/assignments", {"partitions": [place(topic)]})
    rest.post(f"{one}/positions", {"offsets": [place(topic, offset=2)]})
    assert rest.poll(one, 1, max_bytes=1)[0]["value"] == 2
    rest.post(f"{one}/offsets")
    assert rest.get(f"{one}/offsets", {"partitions": [place(topic)]})["offsets"] == [place(topic, offset=3, metadata="")]
    rest.post(f"{one}/offsets", {"offsets": [place(topic, offset=0, metadata="é")]})
    assert rest.get(f"{one}/offsets")["offsets"] == [place(topic, offset=1, metadata="é")]
    rest.post(f"{one}/positions/end", {"partitions": [place(topic)]})
    rest.produce(topic, [4])
    assert rest.poll(one, 1)[0]["value"] == 4
    for path, body in (("/beginning", None), ("", {"timestamps": [place(topic, timestamp="2001-01-01T00:00:00Z")]})):
        rest.post(f"{one}/positions{path}", body)
        assert [record["value"] for record in rest.poll(one, 5)] == [*range(5)]


def test_a_record_of_another_format_is_neither_skipped_nor_hides_earlier_ones(rest, topic):
    rest.produce(topic, [base64.b64encode(one).decode() for one in (b"1", b"text", b"3")], "binary")
    one = rest.instance()
    rest.post(f"{one}/assignments", {"partitions": [place(topic)]})
    assert [record["value"] for record in rest.poll(one, 1)] == [1]
    for _ in range(6):
        message = rest.get(f"{one}/records", timeout=30_000, fails=42203)
        assert "offset 1" in message
    rest.post(f"{one}/positions", json.loads(message.partition("/positions ")[2]))
    assert rest.poll(one, 1)[0]["value"] == 3


def test_the_operator_chooses_the_default_for_undecodable_records(cluster, topic):
    with serving(Servers(cluster.bootstrap_servers), undecodable="binary") as rest:
        rest.produce(topic, ["/w=="], "binary")
        rest.post(f"{(one := rest.instance())}/assignments", {"partitions": [place(topic)]})
        rest.get(f"{one}/records", timeout=30_000, undecodable="fail", fails=42203)
        (record,) = rest.poll(one, 1)
        assert [record["value"]] == rest.values(topic) == ["/w=="] and record["error"]


@pytest.mark.extended
def test_an_idle_instance_with_a_full_buffer_does_not_stop_a_rebalance(rest, cluster, monkeypatch):
    monkeypatch.setattr(member, "RESPONSE_BYTES_MAX", 100)
    monkeypatch.setattr(member, "UNPOLLED_S", 0)
    topic = cluster.create_topic("shared", partitions=2)
    for partition in (0, 1):
        rest.post(f"/topics/{topic}/partitions/{partition}", {"records": [{}] * 2_000})
    idle, busy = rest.instance(topic), rest.instance(topic)
    rest.post(f"{idle}/subscription", {"topics": [topic]})
    seen = rest.poll(idle, 1, max_bytes=1)
    rest.post(f"{busy}/subscription", {"topics": [topic]})
    for one in (busy, idle):
        while (seen := seen + rest.poll(one, 1))[-1]["offset"] < 1_999:
            pass
    assert len({(one["partition"], one["offset"]) for one in seen}) == 4_000 >= len(seen) - 1


@pytest.mark.extended
def test_an_instance_expires_and_its_last_response_is_delivered_again(rest, topic, monkeypatch):
    rest.produce(topic, [1])
    for _ in range(2):
        one = rest.instance(topic)
        rest.post(f"{one}/assignments", {"partitions": [place(topic)]})
        assert rest.poll(one, 1)[0]["value"] == 1
        with monkeypatch.context() as patched:
            patched.setattr(instances, "IDLE_S", 0)
            wait_until(lambda one=one: rest.http.get(f"{one}/assignments").status_code == 404)


@pytest.mark.parametrize("setting", [{"format": "xml"}, {"auto.offset.reset": "first"}, {"fetch.min.bytes": -2}, {"name": "a/b"}])
def test_an_invalid_consumer_setting_is_refused(rest, setting):
    rest.post("/consumers/g", setting, fails=42204)


def test_an_assignment_directly_after_a_subscription_lasts(rest, topic):
    rest.produce(topic, [1])
    one = rest.instance(auto_commit_enable=False)
    rest.post(f"{one}/subscription", {"topics": [topic]})
    rest.poll(one, 1)
    rest.send("DELETE", f"{one}/subscription")
    rest.post(f"{one}/assignments", {"partitions": [place(topic)]})
    assert rest.poll(one, 1)[0]["value"] == 1
    assert rest.get(f"{one}/assignments") == {"partitions": [place(topic)]}


@pytest.mark.extended
def test_a_commit_without_a_body_reports_a_partition_that_another_member_has_taken(rest, cluster):
    topic = cluster.create_topic("taken", partitions=2)
    rest.post(f"/topics/{topic}", {"records": [{"partition": 0}, {"partition": 1}]})
    first, second = (rest.instance(topic, auto_commit_enable=False) for _ in range(2))
    rest.post(f"{first}/subscription", {"topics": [topic]})
    rest.poll(first, 2)
    rest.post(f"{second}/subscription", {"topics": [topic]})
    wait_until(lambda: len(rest.get(f"{first}/assignments")["partitions"]) == 1)
    assert "not committed" in rest.post(f"{first}/offsets", fails=40903)
    assert [one["offset"] for one in rest.get(f"{first}/offsets")["offsets"]] == [1]
    assert len(rest.post(f"{first}/offsets")) == 1


def test_a_commit_includes_the_offsets_without_records_at_the_end(rest, cluster):
    topic = cluster.create_topic(configs={"quorumlog.delay.enable": "true"})
    later = {"headers": [{"key": "deliver-after-ms", "value": base64.b64encode(b"3600000").decode()}]}
    for one in ({}, later):
        rest.post(f"/topics/{topic}", {"records": [one]})
    with Admin(cluster.bootstrap_servers) as admin:
        ((_, end),) = admin.topics.watermarks([TopicPartition(topic, 0)]).values()
    one = rest.instance(auto_commit_enable=False)
    rest.post(f"{one}/assignments", {"partitions": [place(topic)]})
    assert len(rest.poll(one, 1)) == 1 < end
    wait_until(lambda: not rest.get(f"{one}/records", timeout=50) and rest.post(f"{one}/offsets")[0]["offset"] == end)


def test_a_position_outside_the_log_is_never_committed(rest, cluster, topic):
    rest.produce(topic, range(3))
    with Admin(cluster.bootstrap_servers) as admin:
        admin.topics.delete_records({TopicPartition(topic, 0): 1})
    one = rest.instance(auto_offset_reset="latest")
    rest.post(f"{one}/assignments", {"partitions": [place(topic)]})
    assert "begins at offset 1" in rest.post(f"{one}/positions", {"offsets": [place(topic, offset=0)]}, fails=41601)
    rest.post(f"{one}/positions", {"offsets": [place(topic, offset=1_000_000)]})
    assert rest.post(f"{one}/offsets") == [place(topic, offset=3, metadata="")]


def test_a_deletion_reports_that_its_commit_has_failed(rest, monkeypatch):
    one = rest.instance()
    monkeypatch.setattr(member.BufferedConsumer, "commit", Mock(side_effect=Unavailable("no coordinator")))
    rest.send("DELETE", one, fails=50003)
    rest.get(f"{one}/assignments", fails=40403)


def test_a_possible_duplicate_has_no_offset(rest, cluster):
    with Admin(cluster.bootstrap_servers) as admin:
        admin.topics.create("once", partitions=1, configs={producing.WINDOW: "600000"})
    receipts = rest.post("/topics/once", {"records": [{"headers": [{"key": "event-id", "value": "YQ=="}]}, {}]})["offsets"]
    assert [(one["offset"], one["error_code"]) for one in receipts] == [(None, None), (1, None)]


def test_other_requests_are_served_while_a_large_body_is_converted(rest, topic, monkeypatch):
    def as_key(text):
        assert rest.http.get("/healthz", timeout=20).is_success
        return text

    monkeypatch.setattr(produce, "as_key", as_key)
    rest.post(f"/topics/{topic}", {"records": [{"key": "a" * 300_000}]}, headers={"Content-Type": type_of("json")})


def test_a_timeout_for_one_topic_does_not_break_the_producer():
    sender = producing._Sender(Mock(list_topics=Mock(side_effect=KafkaException(KafkaError(KafkaError._TIMED_OUT)))))
    with pytest.raises(Unavailable, match="no record was sent"):
        sender.learn(Topic("a", uuid.uuid4(), ()))
    assert not sender.is_broken


def test_a_record_that_is_refused_before_the_cause_is_queued_gets_the_cause():
    cause = KafkaException(KafkaError(KafkaError.CLUSTER_AUTHORIZATION_FAILED))
    producer = Mock(produce=Mock(side_effect=KafkaException(KafkaError(KafkaError._FATAL))))
    producer.poll.side_effect = itertools.chain([0, 0, 0, cause], itertools.repeat(0))
    sender = producing._Sender(producer)
    (outcome,) = asyncio.run(sender.send("a", [(None, b"1", None, None)]))
    assert (outcome.code, sender.is_broken) == (ErrorCode.cluster_authorization_failed, True)


def test_a_producer_that_fails_between_two_requests_is_not_used_again():
    producer, topic = Mock(), Topic("a", uuid.uuid4(), ())
    sender = producing._Sender(producer)
    sender.learn(topic)
    assert sender.is_ready_for(topic)
    producer.poll.side_effect = KafkaException(KafkaError(KafkaError.CLUSTER_AUTHORIZATION_FAILED))
    assert not sender.is_ready_for(topic)


@pytest.mark.parametrize(("form", "schemas"), [("json", {}), ("jsonschema", {"key_schema": "{}", "value_schema": "{}"})])
def test_json_may_have_unpaired_surrogates(rest, topic, form, schemas):
    values = ["cut \ud83d", {"\ude00": "\ud83d😀"}, "\\ud83d", "\\\ud83d", "\\ud83d\ude00"]
    body = json.dumps({"records": [{"key": one, "value": one} for one in values], **schemas})
    rest.post(f"/topics/{topic}", body, headers={"Content-Type": type_of(form)})
    records = rest.get(f"/topics/{topic}/partitions/0/records", format=form)["records"]
    assert [one["key"] for one in records] == [one["value"] for one in records] == values
    assert "surrogate" in rest.post("/consumers/g", json.dumps({"name": "\ud83d"}), fails=42204)


def test_a_reader_can_take_undecodable_records_as_binary(rest, topic):
    rest.produce(topic, ["MQ==", "/w==", "Mw=="], "binary")
    rest.post(f"{(one := rest.instance())}/assignments", {"partitions": [place(topic)]})
    records = rest.poll(one, 3, undecodable="binary")
    assert [(record["value"], "error" in record) for record in records] == [(1, False), ("/w==", True), (3, False)]
    assert rest.values(topic, undecodable="binary") == [1, "/w==", 3]
    with rest.http.stream("GET", f"/topics/{topic}/events?format=json&offset=0&undecodable=binary") as response:
        assert any('"value":3' in line for line in response.iter_lines())


@pytest.mark.parametrize(
    ("error", "code"), [(Refusal(50004, "no leader", status=500), 50003), (Unreachable("a", status=403), 40301)]
)
def test_an_outage_of_the_registry_differs_from_its_refusal(rest, topic, monkeypatch, error, code):
    monkeypatch.setattr(Registry, "send", Mock(side_effect=error))
    rest.produce(topic, [1], "avro", value_schema='"int"', fails=code)
