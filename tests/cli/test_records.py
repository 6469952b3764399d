"""Tests of `produce`, `consume` and `tail` against librdkafka's mock brokers: keys, ranges, filters and errors."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
import yaml
from confluent_kafka import KafkaError, Producer

from quorumlog.admin import AdminError, Servers, TopicPartition
from quorumlog.admin.records.filters import by_field, by_header, by_key, by_value
from quorumlog.admin.records.lines import LineError, Record, read_record, record_fields
from quorumlog.admin.records.positions import ENDLESS, Span
from quorumlog.admin.records.producing import send_all
from quorumlog.admin.records.reading import Reader
from quorumlog.admin.records.shown import table_line, time_of
from quorumlog.admin.records.sources import Piece, key_before, key_from_field
from quorumlog.cli.output import json_text, yaml_text
from quorumlog.cli.stopping import TimeIsUp
from tests.cli.conftest import Run


@pytest.fixture
def topic(request: pytest.FixtureRequest, mock_cluster: str) -> str:
    """The name of a new four-partition topic for this test, which the mock cluster creates on a metadata request."""
    name = str(request.node.name).replace("[", "-").replace("]", "")
    client = Producer({"bootstrap.servers": mock_cluster})
    assert client.list_topics(name, timeout=10).topics[name].error is None
    return name


def read(run: Run, topic: str, cluster: str, *more: object) -> list[dict[str, object]]:
    result = run("consume", topic, "--bootstrap-server", cluster, "--output", "json", *more)
    assert result.exit_code == 0, result.output
    return [json.loads(line) for line in result.output.splitlines()]


def test_lines_come_back_with_their_keys(run: Run, mock_cluster: str, topic: str) -> None:
    """`produce --key` takes each key from a JSON field, and the records of a key stay in one partition, in order."""
    lines = [json.dumps({"customer": f"c{number % 3}", "number": number}) for number in range(30)]
    sent = run(
        *("produce", topic, "--key", "customer", "--bootstrap-server", mock_cluster, "--output", "json"), text="\n".join(lines)
    )
    assert sent.exit_code == 0, sent.output
    assert json.loads(sent.output) == {"topic": topic, "acknowledged": 30, "failed": 0}
    records = read(run, topic, mock_cluster, "--until-end")
    for key in ("c0", "c1", "c2"):
        mine = [record for record in records if record["key"] == key]
        assert len({record["partition"] for record in mine}) == 1
        assert [json.loads(str(record["value"]))["number"] for record in mine] == list(range(int(key[1]), 30, 3))


def test_from_until_and_max_select_the_records_to_consume(run: Run, mock_cluster: str, topic: str) -> None:
    """`consume` reads exactly the range that `--from`, `--until` and `--max` select, with absolute or relative offsets."""
    numbers = "".join(f"{number}\n" for number in range(10))
    assert run("produce", topic, "--partition", 1, "--bootstrap-server", mock_cluster, text=numbers).exit_code == 0

    def values(*more: object) -> list[object]:
        return [record["value"] for record in read(run, topic, mock_cluster, "--partition", 1, *more)]

    assert values("--until-end") == [str(number) for number in range(10)]
    assert values("--from", 7, "--until-end") == ["7", "8", "9"]
    assert values("--from", 7, "--max", 1) == ["7"]
    assert values("--from", -2, "--until-end") == ["8", "9"]
    assert values("--from", "+8", "--until-end") == ["8", "9"]
    assert values("--from", -100, "--until-end") == values("--until-end")
    assert values("--from", "end", "--until-end") == []
    assert values("--from", "end", "--timeout", 0.3) == []
    assert values("--from", 10, "--until-end") == []
    assert values("--from", 3, "--until", 5) == ["3", "4"]
    assert values("--until", -7) == ["0", "1", "2"]
    assert values("--from", 8, "--until", 100) == ["8", "9"]
    assert values("--from", 5, "--until", 5) == values("--until", "beginning") == []


def test_fewer_records_than_asked_for_is_a_failure(run: Run, mock_cluster: str, topic: str) -> None:
    """`consume --max 3` exits with 1, and reports the count, if only two records arrive before the timeout."""
    run("produce", topic, "--bootstrap-server", mock_cluster, text="a\nb\n")
    is_idle, poll, polls = Reader._is_idle, Reader.poll, []
    # The time for the two records does not count: on a busy machine, they can need more than the timeout.
    with (
        mock.patch.object(Reader, "poll", lambda reader: polls.append(poll(reader)) or polls[-1]),
        mock.patch.object(Reader, "_is_idle", lambda *given: sum(len(one.records) for one in polls) >= 2 and is_idle(*given)),
    ):
        result = run("consume", topic, "--bootstrap-server", mock_cluster, "--max", 3, "--timeout", 0.1)
    assert result.exit_code == 1 and "2 of 3 records within 0.1 s" in result.output


def test_binary_values_are_printed_without_loss(run: Run, mock_cluster: str, topic: str) -> None:
    """A value that is not UTF-8 is printed as base64 in JSON output, and unchanged in table output to a pipe."""
    assert run("produce", topic, "--input=raw", "--bootstrap-server", mock_cluster, text=b"\xff\x00\n").exit_code == 0
    (record,) = read(run, topic, mock_cluster, "--until-end")
    assert (record["value_base64"], record["key"]) == ("/wA=", None)
    table = run("consume", topic, "--bootstrap-server", mock_cluster, "--until-end").stdout_bytes
    assert table.endswith(b"\t-\t\xff\x00\n")


class FakeMessage:
    """A fake Kafka message whose key and value contain terminal escape sequences and other control characters."""

    def topic(self) -> str:
        return "t"

    def partition(self) -> int:
        return 0

    def offset(self) -> int:
        return 7

    def timestamp(self) -> tuple[int, int]:
        return 1, 0

    def key(self) -> bytes:
        return b"\x1b[31mred"

    def headers(self) -> None:
        return None

    def value(self) -> bytes:
        return "\x9b31m\x7f\ta\n\u00e9".encode()


def test_control_characters_are_escaped_for_a_terminal() -> None:
    """Control characters in records are escaped on a terminal and in JSON and YAML, but not in a table sent to a pipe.

    Otherwise any producer could send escape sequences to the operator's terminal.
    """
    message: Any = FakeMessage()
    start = b"0:7\t1970-01-01T00:00:00.000+00:00\t"
    assert table_line(message, for_terminal=True) == start + b"\\x1b[31mred\t\\x9b31m\\x7f\\ta\\n\xc3\xa9"
    assert table_line(message, for_terminal=False) == start + message.key() + b"\t" + message.value()
    line = json_text(record_fields(message))
    assert json.loads(line)["value"] == message.value().decode()
    assert not {"\x1b", "\x9b", "\x7f"} & set(line)
    document = yaml_text(record_fields(message))
    assert yaml.safe_load(document) == json.loads(line)
    assert not {"\x1b", "\x9b", "\x7f"} & set(document)


def test_records_are_sent_as_they_were_read(run: Run, mock_cluster: str, topic: str) -> None:
    """Headers, tombstones, binary data and timestamps survive a round trip through the JSON of `consume` and `produce`."""
    line = {"key_base64": "/w==", "value": None, "timestamp_ms": 1_700_000_000_000}
    headers = [{"key": "a", "value": "1"}, {"key": "a", "value": None}, {"key": "b", "value_base64": "/wA="}]
    at = ("--bootstrap-server", mock_cluster)
    sent = run("produce", topic, "--input", "json", *at, text=json.dumps(line | {"headers": headers}))
    assert sent.exit_code == 0, sent.output
    (first,) = read(run, topic, mock_cluster, "--until-end")
    assert {name: first[name] for name in ("key_base64", "value", "timestamp_ms", "headers")} == line | {"headers": headers}
    again = run("produce", topic, "--input", "json", "--header", "c=2", *at, text=json.dumps(first))
    assert again.exit_code == 0, again.output
    (_, second) = read(run, topic, mock_cluster, "--until-end")
    assert second["headers"] == [*headers, {"key": "c", "value": "2"}]
    assert (second["partition"], second["timestamp_ms"]) == (first["partition"], first["timestamp_ms"])


def test_filters_select_by_content() -> None:
    """Key, value, header and field filters accept only matching records, and malformed filters are refused."""
    message: Any = mock.Mock(
        **{
            "key.return_value": b"customer-7",
            "value.return_value": b'{"country": "France", "total": 12, "ship": {"to.city": "Lyon"}}',
            "headers.return_value": [("type", b"order"), ("type", None), ("trace", b"\xff")],
        }
    )
    bare: Any = mock.Mock(**{"key.return_value": None, "value.return_value": None, "headers.return_value": None})
    for accepts, is_accepted in (
        (by_key("^customer-[0-9]$"), True),
        (by_key("^7"), False),
        (by_value("Fr.nce"), True),
        (by_header("type"), True),
        (by_header("type=^o"), True),
        (by_header("type=x"), False),
        (by_header("trace=\\C"), True),
        (by_field("country=France"), True),
        (by_field("country=Fr"), False),
        (by_field("total=12"), True),
        (by_field("ship.to.city=Lyon"), True),
        (by_field("ship.street=Lyon"), False),
    ):
        assert accepts(message) is is_accepted
        assert not accepts(bare)
    for convert, text in ((by_key, "("), (by_header, "=a"), (by_field, "country")):
        with pytest.raises(AdminError, match="is not"):
            convert(text)


def test_consume_prints_what_matches_in_the_format_that_is_asked_for(run: Run, mock_cluster: str, topic: str) -> None:
    """`consume` prints matching records in the requested format, and `--max` counts only the printed ones.

    In a table, the headers are the last column.
    """
    at = ("--bootstrap-server", mock_cluster)
    lines = "".join(f"k{number % 2}:{number}\n" for number in range(20))
    sent = run("produce", topic, "--key-separator", ":", "--header", "a=b", "--partition", 0, "--rate", 1000, *at, text=lines)
    assert sent.exit_code == 0, sent.output
    found = run("consume", topic, "--match-key", "k1", "--max", 3, "--format", r"{key}\t{value}", *at)
    assert (found.exit_code, found.stdout) == (0, "k1\t1\nk1\t3\nk1\t5\n")
    assert run("consume", topic, "--match-value", "^19$", "--until-end", *at).stdout.endswith("\tk1\t19\ta=b\n")
    documents = run("consume", topic, "--from", 18, "--until-end", "--output", "yaml", "--partition", 0, *at).stdout
    assert [record["value"] for record in yaml.safe_load_all(documents)] == ["18", "19"]
    assert run("consume", topic, "--format", "{size}", *at).exit_code == 2
    assert run("consume", topic, "--format", "{key}", "--output", "json", *at).exit_code == 2


def test_files_become_records(run: Run, mock_cluster: str, topic: str, tmp_path: Path) -> None:
    """Key and value files are sent byte for byte, and with `--tombstones` an empty value file becomes a tombstone."""
    at = ("--bootstrap-server", mock_cluster)
    key, first, second = (tmp_path / name for name in ("key", "first", "second"))
    key.write_bytes(b"\xff\n")
    first.write_bytes(b"a\nb\n")
    second.touch()
    files = ("--key-file", key, "--value-file", first, "--value-file", second)
    sent = run("produce", topic, *files, "--tombstones", *at)
    assert (sent.exit_code, sent.output) == (0, f"2 records sent to {topic}\n")
    records = read(run, topic, mock_cluster, "--until-end")
    assert [(record["key_base64"], record["value"]) for record in records] == [("/wo=", "a\nb\n"), ("/wo=", None)]
    missing = run("produce", topic, "--value-file", tmp_path / "none", *at)
    assert missing.exit_code == 2 and "none' does not exist" in missing.output


def test_tail_orders_partitions_by_time(run: Run, mock_cluster: str, topic: str) -> None:
    """`tail -n` prints the newest records by timestamp across all partitions, not that many per partition."""
    at = ("--bootstrap-server", mock_cluster)
    records = [{"key": f"k{number}", "value": str(number), "timestamp_ms": 1_700_000_000_000 + number} for number in range(8)]
    assert run("produce", topic, "--input", "json", *at, text="\n".join(map(json.dumps, records))).exit_code == 0
    assert run("tail", topic, "-n", 3, "--format", "{value}", *at).stdout == "5\n6\n7\n"
    assert run("tail", topic, "--match-value", "[02]", "--format", "{value}", *at).stdout == "0\n2\n"
    assert "there is no topic" in run("tail", "no-such-topic", *at).output
    assert run("tail", topic, "-n", -1, *at).exit_code == 2


def test_produce_flushes_its_records_when_the_timeout_expires() -> None:
    """At its timeout, as on Ctrl-C, `produce` waits for buffered records instead of dropping them silently."""

    def items() -> Iterator[tuple[Piece, Record]]:
        yield Piece("the input", 1, b"a"), Record(None, b"a")
        raise TimeIsUp("no result within 5 s")

    delivery = mock.Mock(acknowledged=1, failed=0)
    with pytest.raises(TimeIsUp):
        send_all(items(), lambda _record: [0], delivery, print)
    delivery.finish.assert_called_once()


def test_an_extreme_timestamp_or_nesting_depth_causes_no_error() -> None:
    """A timestamp in microseconds is printed as a number, and JSON that is nested too deeply just fails a field filter."""
    record = mock.Mock(**{"timestamp.return_value": (1, 1_700_000_000_000_000), "value.return_value": b"[" * 100_000})
    assert time_of(record) == "1700000000000000"
    assert not by_field("a=1")(record)


def test_reading_goes_on_after_the_present_end() -> None:
    """The reader behind `tail --follow` returns records that arrive after an end-of-partition event."""
    place = {"topic.return_value": "orders", "partition.return_value": 0, "offset.return_value": 7}
    end = mock.MagicMock(**{"error.return_value": KafkaError(KafkaError._PARTITION_EOF), **place})
    later = mock.MagicMock(**{"error.return_value": None, **place})
    with mock.patch("quorumlog.admin.records.clients.consumer") as made, Reader(Servers("127.0.0.1:1")) as reader:
        made.return_value.consume.side_effect = [[end], [], [later]]
        assert next(reader.follow({TopicPartition("orders", 0): Span(7, ENDLESS)})) is later


def test_lines_of_json_are_checked() -> None:
    """A JSON input line's non-string key or value is sent as JSON text, and an error names the invalid field."""
    assert read_record(b'{"value": {"a": 1}, "key": 7}') == Record(b"7", b'{"a": 1}')
    for line, reason in (
        (b"{", "is not JSON"),
        (b'{"key": "a"}', "field 'value'"),
        (b'{"value": "a", "headers": {"a": "b"}}', "'headers'"),
        (b'{"value_base64": "?"}', "'value_base64'"),
        (b'{"value": "a", "timestamp_ms": "now"}', "'timestamp_ms'"),
    ):
        with pytest.raises(LineError, match=reason):
            read_record(line)


def test_a_line_without_a_key_stops_with_its_number(run: Run, mock_cluster: str, topic: str) -> None:
    """`produce --key` stops at a line without a key, and reports its number and how many records were sent before it."""
    result = run("produce", topic, "--key", "id", "--bootstrap-server", mock_cluster, text='{"id": 1}\nnonsense\n')
    assert result.exit_code == 1
    assert "line 2 is not JSON" in result.output and "the 1 record before it was sent" in result.output
    assert [record["key"] for record in read(run, topic, mock_cluster, "--until-end")] == ["1"]


def test_unknown_topics_and_partitions_are_named(run: Run, mock_cluster: str, topic: str) -> None:
    """An unknown topic or partition gives an error that names it, and `consume` does not create the topic."""
    missing = run("consume", "no-such-topic", "--bootstrap-server", mock_cluster, "--until-end")
    assert missing.exit_code == 1 and "there is no topic 'no-such-topic'" in missing.output
    wrong = run("consume", topic, "--bootstrap-server", mock_cluster, "--partition", 9, "--until-end")
    assert wrong.exit_code == 1 and "partitions 0 to 3, not 9" in wrong.output
    wrong = run("produce", topic, "--bootstrap-server", mock_cluster, "--partition", 9, text="a")
    assert wrong.exit_code == 1 and "partitions 0 to 3, not 9" in wrong.output


def test_invalid_or_conflicting_options_are_usage_errors(run: Run) -> None:
    """Invalid or conflicting options of `produce` and `consume` give exit status 2 without contacting a cluster."""
    assert run("produce", "t", "--key", "a", "--key-separator", ":").exit_code == 2
    assert run("produce", "t", "--key-separator", "").exit_code == 2
    assert run("produce", "t", "--acks", "2").exit_code == 2
    assert run("produce", "t", "--key", "a", "--input", "json").exit_code == 2
    assert run("consume", "t", "--from", "yesterday").exit_code == 2
    assert run("consume", "t", "--max", "0").exit_code == 2
    assert run("consume", "t", "--until", "5", "--group", "g").exit_code == 2


def test_an_unreachable_cluster_is_one_line(run: Run) -> None:
    """An unreachable cluster gives a one-line error, without a traceback or log output from libraries."""
    result = run("topics", "list", "--bootstrap-server", "127.0.0.1:1")
    assert (result.exit_code, result.output) == (1, "Error: no node answers at 127.0.0.1:1: connection refused\n")


def test_topics_list_and_cluster_status_agree_across_output_formats(run: Run, mock_cluster: str, topic: str) -> None:
    """`topics list` and `cluster status` describe the mock cluster consistently in different output formats."""
    rows = json.loads(run("topics", "list", "--bootstrap-server", mock_cluster, "--output", "json").output)
    assert yaml.safe_load(run("topics", "list", "--bootstrap-server", mock_cluster, "--output", "yaml").output) == rows
    replicas = {"replication_factor": 3, "fewest_replicas": 3}
    assert {"name": topic, "partitions": 4, **replicas, "under_replicated": 0, "leaderless": 0} in rows
    assert topic in run("topics", "list", "--bootstrap-server", mock_cluster).output
    status = json.loads(run("cluster", "status", "--bootstrap-server", mock_cluster, "--output", "json").output)
    assert [node["id"] for node in status["nodes"]] == [1, 2, 3]
    assert sum(node["leads"] for node in status["nodes"]) == status["partitions"]
    assert "127.0.0.1" in run("cluster", "status", "--bootstrap-server", mock_cluster).output


def test_a_key_is_taken_from_a_json_field_or_from_before_a_separator() -> None:
    """A line's key comes from a JSON field, or from the text before the first separator.

    A string field is used as it is, other values as JSON text, and null gives no key.
    """
    assert key_from_field("id")(b'{"id": "x y"}') == (b"x y", b'{"id": "x y"}')
    assert key_from_field("id")(b'{"id": 7}')[0] == b"7"
    assert key_from_field("id")(b'{"id": null}')[0] is None
    assert key_before(":")(b"a:b:c") == (b"a", b"b:c")
    assert key_before("::")(b"::v") == (b"", b"v")
    for line in (b"[1]", b'{"other": 1}', b"{", b"\xff"):
        with pytest.raises(LineError):
            key_from_field("id")(line)
    with pytest.raises(LineError, match="has no separator ':'"):
        key_before(":")(b"abc")


def test_nothing_at_the_default_address_gets_a_hint(run, monkeypatch):
    monkeypatch.setattr("quorumlog.admin.contact.LOCAL_ADDRESS", "127.0.0.1:1")
    result = run("topics", "list", "--bootstrap-server", "127.0.0.1:1")
    assert result.exit_code == 1 and "`quorumlog local up` starts a cluster" in result.stderr
    assert "`-b localhost:9092`" in result.stderr
