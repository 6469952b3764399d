"""Tests of the console's API for records: browse, search, tail, export, produce and replay."""

import base64
import csv
import io
import json
from contextlib import closing
from typing import Any

import httpx2
import pytest
from click.testing import CliRunner
from confluent_kafka import Producer
from kafka import KafkaProducer
from tenacity import Retrying, stop_after_delay, wait_fixed

from quorumlog.admin import Admin, Servers
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.records import decoding
from quorumlog.admin.records.reading import Reader
from quorumlog.cli.main import quorumlog
from quorumlog.testing import Cluster
from quorumlog.web.console.api.common import STREAMS_MAX
from quorumlog.web.console.api.records import exporting, selection
from tests.admin.latin1 import Latin1
from tests.web.conftest import Api
from tests.web.producing import BIG, filled, produce, register

ODD = [
    {"key": b"gone", "value": None},
    {"key": None, "value": b""},
    {"key": b"\xff\xfe", "value": b"\x01\x02", "headers": [("h", b"\x80"), ("h", None), ("für", b"x")]},
    {"key": b"huge", "value": "ä".encode() * 200_000},
    {"key": b"exact", "value": b'{"id": %d, "price": 1.10}' % BIG, "timestamp": 1_000},
]

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def orders(cluster):
    """A topic with 30 JSON records. Record n has the timestamp 1000 + n, and is in partition n % 3."""
    records = [
        {"key": f"c{n}", "value": json.dumps({"n": n, "city": "Köln" if n % 10 == 7 else "Bonn"}, ensure_ascii=False)}
        | {"partition": n % 3, "timestamp": 1000 + n, "headers": [("trace", f"t{n}")]}
        for n in range(30)
    ]
    return filled(cluster, records, partitions=3, configs={"retention.ms": -1})


@pytest.fixture(scope="module")
def odd(cluster):
    return filled(cluster, ODD)


def numbers(*lines):
    return [json.loads(one["value"]["text"])["n"] for line in lines for one in line["records"]]


def stored(cluster, topic):
    return [(one.partition, one.key, one.value, one.headers) for one in cluster.records(topic)]


def export(api, topic, **params):
    return api.http.get("records/export", params={"topic": topic, **params}).raise_for_status().content


def test_paging_works_in_both_directions_without_a_consumer_group(api, cluster, orders):
    def page(**more):
        return api.post("records/page", {"topic": orders, "count": 20, **more})

    newest = page()
    assert (numbers(newest), newest["has_older"], newest["has_newer"]) == ([*range(29, 9, -1)], True, False)
    oldest = page(cursor=newest["older"])
    assert (numbers(oldest), oldest["has_older"], oldest["has_newer"]) == ([*range(9, -1, -1)], False, True)
    assert numbers(page(cursor=oldest["newer"], is_backward=False)) == [*range(10, 30)]
    assert numbers(page(partition=1, position="2")) == [7, 4, 1]
    assert numbers(page(position="1970-01-01T00:00:01.027Z", is_backward=False)) == [27, 28, 29]
    with Admin(cluster.bootstrap_servers) as admin:
        assert admin.groups.find("quorumlog-cli") is None


@pytest.mark.extended
def test_client_properties_may_allow_large_records(serve, cluster):
    topic = cluster.create_topic(configs={"max.message.bytes": 4 << 20})
    produce(cluster, topic, [{"value": b"x" * (3 << 20)}], **{"message.max.bytes": 4 << 20})
    for tuning in ((), (("message.max.bytes", str(4 << 20)),)):
        page = serve(Servers(cluster.bootstrap_servers, tuning=tuning)).post("records/page", {"topic": topic})
        assert page["records"][0]["value"]["size"] == 3 << 20


def test_null_binary_and_huge_records_are_shown_accurately(api, odd):
    gone, empty, binary, huge, exact = api.post("records/page", {"topic": odd, "is_backward": False})["records"]
    assert (gone["value"], empty["key"], empty["value"]["size"]) == (None, None, 0)
    assert [(binary[part]["form"], binary[part]["text"]) for part in ("key", "value")] == [("hex", "ff fe"), ("hex", "01 02")]
    headers = [(one["name"]["text"], one["value"] and one["value"]["text"]) for one in binary["headers"]]
    assert headers == [("h", "80"), ("h", None), ("für", "x")]
    assert (huge["value"]["size"], huge["value"]["is_cut"], huge["value"]["text"]) == (400_000, True, "ä" * 200)
    assert (exact["value"]["form"], exact["value"]["text"].encode(), exact["offset"]) == ("json", ODD[4]["value"], "4")
    assert api.http.get("record/bytes", params={"topic": odd, "partition": 0, "offset": 3}).content == ODD[3]["value"]
    assert f"no offset {BIG}:" in api.get("record", topic=odd, partition=0, offset=BIG, expect=404)["error"]["message"]


@pytest.mark.extended
def test_a_header_whose_name_is_not_utf8_is_marked_and_stops_an_export(api, cluster, monkeypatch):
    topic = filled(cluster, [{"value": b"sound"}] * 50)
    with closing(KafkaProducer(bootstrap_servers=cluster.bootstrap_servers)) as producer:
        producer.send(topic, b"x", headers=[(Latin1("für"), b"x")]).get(30)
    assert api.post("records/page", {"topic": topic})["records"][0]["header_count"] is None
    assert api.post("records/search", {"topic": topic, "text": "nowhere"})[-1]["is_complete"]
    assert "offset 50" in api.get("records/export", topic=topic, start="50", expect=400)["error"]["message"]

    monkeypatch.setattr(exporting, "CHUNK_BYTES", 1)
    received = bytearray()
    with pytest.raises(httpx2.TransportError), api.http.stream("GET", "records/export", params={"topic": topic}) as response:
        for chunk in response.iter_raw():
            received += chunk
    assert received.splitlines()[-1].startswith(b"INCOMPLETE")


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    ("wanted", "found"),
    [
        ({"text": "KÖLN"}, [27, 17, 7]),
        ({"text": "TRACE=t29"}, [29]),
        ({"text": "c29", "part": "value"}, []),
        ({"text": "^c2.$", "is_regex": True, "jsonpath": "$.city == 'Köln'"}, [27]),
        ({"jsonpath": "$.n < 3", "is_backward": False, "partition": 2}, [2]),
    ],
)
def test_a_search_finds_records_by_text_regex_and_jsonpath(api, orders, wanted, found):
    lines = api.post("records/search", {"topic": orders, **wanted})
    assert numbers(*lines) == found
    assert lines[-1]["is_complete"]
    assert lines[-1]["done"] == lines[0]["total"] == ("10" if "partition" in wanted else "30")


@pytest.mark.extended
def test_a_search_pauses_at_its_bound_and_continues(api, orders):
    request = {"topic": orders, "text": "köln", "matches_max": 2}
    first = api.post("records/search", request)
    assert (numbers(*first), first[-1]["is_over"], first[-1]["is_complete"]) == ([27, 17], True, False)
    assert numbers(*api.post("records/search", request | {"cursor": first[-1]["cursor"]})) == [7]


@pytest.mark.extended
def test_bad_requests_name_their_cause(api, orders):
    for wrong, status, words in (
        ({"text": "(", "is_regex": True}, 400, "not a regular expression"),
        ({"jsonpath": "$["}, 400, "neither a JSONPath"),
        ({"position": "yesterday"}, 400, "'yesterday' is neither"),
        ({"cursor": "0:1,"}, 400, "cursor"),
        ({"partition": 3}, 404, "partition"),
    ):
        assert words in api.post("records/search", {"topic": orders, **wrong}, expect=status)["error"]["message"]


def test_a_tail_has_new_matches_and_counts_what_it_leaves_out(api, cluster):
    topic = filled(cluster, [{"value": '{"n": -1}'}])
    with api.http.stream("POST", "records/tail", json={"topic": topic, "jsonpath": "$.n < 300"}) as response:
        produce(cluster, topic, [{"value": json.dumps({"n": n})} for n in range(400)])
        lines = []
        for text in response.iter_lines():
            lines.append(json.loads(text))
            if lines[-1]["read"] == "400":
                break
    assert len(numbers(*lines)) + int(lines[-1]["skipped"]) == 300
    assert numbers(*lines)[-50:] == [*range(250, 300)]


@pytest.mark.extended
def test_a_client_that_disconnects_ends_its_stream(api, orders):
    for _ in range(STREAMS_MAX + 2):
        for attempt in Retrying(stop=stop_after_delay(30), wait=wait_fixed(0.1), reraise=True):
            with attempt, api.http.stream("POST", "records/tail", json={"topic": orders}) as response:
                assert json.loads(next(response.iter_lines()))["read"] == "0"


def test_records_of_transactions_appear_when_they_are_committed(api, cluster):
    topic = cluster.create_topic()
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": topic})
    producer.init_transactions(30)
    for number, end in enumerate((producer.commit_transaction, producer.abort_transaction, producer.flush)):
        producer.begin_transaction()
        producer.produce(topic, json.dumps({"n": number}))
        producer.flush(30)
        end(30)
    page = api.post("records/page", {"topic": topic})
    assert (numbers(page), page["notes"]) == ([0], ["an open transaction hides the last 1 offset until it ends"])
    assert "aborted" in api.get("record", topic=topic, partition=0, offset=2, expect=404)["error"]["message"]
    producer.abort_transaction(30)


def test_produce_reads_an_export_back(api, cluster, odd):
    target = cluster.create_topic()
    words = ["produce", target, "--input", "json", "--bootstrap-server", cluster.bootstrap_servers]
    assert CliRunner().invoke(quorumlog, words, input=export(api, odd)).exit_code == 0
    assert stored(cluster, target) == stored(cluster, odd)


def test_a_csv_export_escapes_formulas_and_large_numbers(api, cluster):
    values = ["=1+1", "\t@SUM(A1)", " -2", "＝1", str(BIG), 'a;"=1\n+2', '{"a": 1}', b"\xfb\xff", None]
    content = export(api, filled(cluster, [{"key": "+k", "value": one} for one in values]), format="csv")
    assert content.startswith(b"\xef\xbb\xbf")
    rows = list(csv.DictReader(io.StringIO(content.decode("utf-8-sig"), newline="")))
    assert {row["key"] for row in rows} == {"'+k"}
    texts = ["'=1+1", "'\t@SUM(A1)", "' -2", "'＝1", f"'{BIG}", 'a;"=1\n+2', '{"a": 1}']
    expected = [*((one, "text") for one in texts), ("'+/8=", "base64"), ("", "null")]
    assert [(row["value"], row["value_form"]) for row in rows] == expected


@pytest.mark.parametrize("separator", [",", ";"])
def test_a_csv_export_is_exact_and_has_no_formula_for_a_spreadsheet_with_its_separator(api, cluster, separator):
    values = ["a;=1+1", "a,=1+1", "a\n=1+1", 'a";=1', "Tor 7;-5% Rabatt", "[\n\t-1\n]"]
    content = export(api, filled(cluster, [{"key": one, "value": one} for one in values]), format="csv", separator=separator)
    rows = list(csv.DictReader(io.StringIO(content.decode("utf-8-sig"), newline=""), delimiter=separator))
    assert [(row["key"], row["value"]) for row in rows] == [(one, one) for one in values]


@pytest.mark.parametrize(("separator", "other"), [",;", ";,"])
def test_a_csv_export_has_no_call_for_a_spreadsheet_with_another_separator(api, cluster, separator, other):
    values = [f'a{other}=HYPERLINK("x")', f'a{other} "@SUM(1)', "a\n-cmd|x"]
    records = [{"value": one, "headers": [("name", f"a{other}=SUM(1)".encode())]} for one in values]
    text = export(api, filled(cluster, records), format="csv", separator=separator).decode("utf-8-sig")
    rows = list(csv.DictReader(io.StringIO(text, newline=""), delimiter=separator))
    assert "(" not in text and "|" not in text
    assert [base64.b64decode(row["value"]).decode() for row in rows] == values
    assert f"a{other}=SUM(1)" in str(json.loads(rows[0]["headers"]))


def test_a_record_is_produced(api, cluster):
    topic = cluster.create_topic(partitions=2, configs={"max.message.bytes": 1000})
    record = {"topic": topic, "partition": 1, "key": "ff 00", "key_form": "hex", "headers": [{"name": "a", "value": None}]}
    assert api.post("records", record | {"value": None})["places"] == [{"partition": 1, "offset": "0"}]
    assert "max.message.bytes=1000" in api.post("records", record | {"value": "x" * 2000}, expect=409)["error"]["message"]
    api.post("records", record | {"value": "*", "value_form": "base64"}, expect=400)
    api.post("records", {"topic": "missing", "value": ""}, expect=404)
    assert [(*one[:3], list(one[3])) for one in stored(cluster, topic)] == [(1, b"\xff\0", None, [("a", None)])]


def test_a_schema_encodes_decodes_and_is_searched(api, cluster):
    topic = filled(cluster, [{"value": b"\0\0\0\7\7rest"}])
    schema_id, value = register(cluster, topic), f'{{"id": {BIG}, "city": "Köln"}}'
    api.post("records", {"topic": topic, "value": value, "has_schema": True})
    assert (
        "does not fit" in api.post("records", {"topic": topic, "value": "{}", "has_schema": True}, expect=400)["error"]["message"]
    )
    known, unknown = (one["value"] for one in api.post("records/page", {"topic": topic})["records"])
    assert (known["text"], known["schema_id"], unknown["form"]) == (value, schema_id, "hex")
    assert "schema 1799" in unknown["problem"]
    assert api.get("record", topic=topic, partition=0, offset=1, decode=False)["record"]["value"]["form"] == "hex"
    assert api.post("records/count", {"topic": topic, "jsonpath": f"$.id == {BIG}"})["matches"] == "1"


@pytest.mark.extended
def test_binary_keys_do_not_hide_the_schema_of_a_later_value(api, cluster, monkeypatch):
    keys = [b"\0" + (first + n).to_bytes(4) + b"rest" for first in (2**31, 100_000) for n in range(25)]
    topic = filled(cluster, [{"key": key, "value": b"plain"} for key in keys])
    register(cluster, topic)
    api.post("records", {"topic": topic, "value": '{"id": 4711, "city": "Bonn"}', "has_schema": True})
    assert json.loads(export(api, topic, text='"id": 4711'))["offset"] == 50
    monkeypatch.setitem(decoding.UNKNOWN_MAX, True, 5)
    assert "would miss records" in api.get("records/export", topic=topic, text="4711", expect=503)["error"]["message"]


def test_a_replay_sends_what_its_preview_has_counted(api, cluster):
    source, target = filled(cluster, [one | {"partition": 1} for one in ODD], partitions=2), cluster.create_topic(partitions=2)
    request, before = {"topic": source, "target": target, "start": "-4"}, stored(cluster, source)
    preview = api.post("records/count", request)
    assert (preview["matches"], len(preview["first"]), cluster.records(target)) == ("4", 3, [])
    produce(cluster, source, [{"value": "later", "partition": 1}])
    last = api.post("records/replay", request | {"since": preview["since"], "until": preview["until"]})[-1]
    assert (last["stored"], last["is_over"], stored(cluster, target)) == ("4", True, before[1:])
    assert cluster.records(target)[-1].timestamp_ms > 1_000


@pytest.mark.extended
def test_a_replay_that_fails_says_so(api, cluster, odd):
    target = cluster.create_topic(configs={"max.message.bytes": 2000})
    lines = api.post("records/replay", {"topic": odd, "target": target})
    assert "max.message.bytes=2000" in lines[-1]["error"]["message"]
    assert not any(line.get("is_over") for line in lines)


@pytest.mark.extended
def test_an_export_and_a_replay_fail_if_the_topic_is_replaced(
    api: Api, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    topic = filled(cluster, [{"value": "old"}])

    def late_reader(*arguments: Any) -> Reader:
        cluster.delete_topic(topic)
        produce(cluster, cluster.create_topic(topic), [{"value": "new"}])
        return Reader(*arguments)

    monkeypatch.setattr(selection, "Reader", late_reader)
    monkeypatch.setattr(exporting, "CHUNK_S", 60)
    assert "created again" in api.http.get("records/export", params={"topic": topic}).text
    assert "created again" in api.http.post("records/replay", json={"topic": topic, "target": cluster.create_topic()}).text


def test_a_read_only_console_reads_and_sends_nothing(serve, cluster, orders):
    api = serve(cluster.bootstrap_servers, is_read_only=True)
    for path in ("page", "search", "count"):
        api.post(f"records/{path}", {"topic": orders})
    api.post("records", {"topic": orders, "value": ""}, expect=403)
    api.post("records/replay", {"topic": orders, "target": orders}, expect=403)


@pytest.mark.extended
def test_a_partition_without_a_leader_is_named_and_stops_an_export(api, cluster):
    topic = filled(cluster, [{"value": json.dumps({"n": n}), "partition": n} for n in range(3)], partitions=3, replicas=1)
    cluster.stop(cluster.leader(topic, 1))
    try:
        page = api.post("records/page", {"topic": topic})
        assert sorted(numbers(page)) == [0, 2]
        assert page["notes"][0].endswith("no leader responds: 1")
        api.get("records/export", topic=topic, expect=503)
        search = api.post("records/search", {"topic": topic})[-1]
        assert (search["is_over"], search["is_complete"]) == (True, False)
    finally:
        cluster.heal()
    for attempt in Retrying(stop=stop_after_delay(60), wait=wait_fixed(0.2), reraise=True):
        with attempt:
            assert numbers(api.post("records/page", {"topic": topic, "cursor": page["older"]})) == [1]
    rest = api.post("records/search", {"topic": topic, "cursor": search["cursor"]})
    assert (numbers(*rest), rest[-1]["is_complete"]) == ([1], True)


@pytest.mark.process
def test_each_request_has_the_permissions_of_the_person(serve, secured):
    topic = filled(secured, [{"value": "secret"}])
    api, request = serve(secured.servers).log_in("ann"), {"topic": topic}
    api.post("records/page", request, expect=403)
    with Admin(secured.bootstrap_servers) as admin:

        def allow(operation):
            admin.acls.create([Acl(ResourceType.TOPIC, PatternType.LITERAL, topic, "User:ann", "*", operation, Permission.ALLOW)])

        allow(Operation.DESCRIBE)
        api.post("records/page", request, expect=403)
        for path in ("records/search", "records/tail", "letters/read"):
            assert api.post(path, request)[-1]["error"]["kind"] == "not permitted"
        allow(Operation.READ)
    assert api.post("records/page", request)["records"][0]["value"]["text"] == "secret"
    api.post("records", request | {"value": "x"}, expect=403)
    assert api.post("records/replay", request | {"target": topic})[-1]["error"]["kind"] == "not permitted"


@pytest.mark.extended
def test_a_text_is_found_where_json_has_escaped_it(api, cluster):
    wanted = ["東京", "zÜrich", '7" frame', "😀", "C:\\tmp", "M&S", "a.example/x"]
    values = [json.dumps({"a": one}) for one in ["東京", "Zürich", '7" FRAME', "😀", "C:\\tmp"]]
    values += [r'{"a": "M\u0026S"}', r'{"a": "https:\/\/a.example\/x"}']
    topic = filled(cluster, [{"value": one} for one in values])
    for offset, text in enumerate([*wanted, "ü" * 2_000]):
        lines = api.post("records/search", {"topic": topic, "text": text})
        assert [int(one["offset"]) for line in lines for one in line["records"]] == [offset][: len(wanted) - offset]


@pytest.mark.extended
@pytest.mark.parametrize("number", ["1700000000", "1700000000000"])
def test_a_unix_time_is_not_taken_for_an_offset(api, orders, number):
    for path, field in (("records/page", "position"), ("records/count", "end")):
        refusal = api.post(path, {"topic": orders, field: number}, expect=400)
        assert "write 2023-11-14T22:13:20.000+00:00" in refusal["error"]["message"]
