"""Tests that `produce` splits JSON arrays and indented objects, keeps plain lines, and refuses malformed files."""

import gzip
import io
import json
import os

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.admin import InvalidInput
from quorumlog.admin.records import json_input
from quorumlog.admin.records.files import Input
from quorumlog.testing import Cluster

ORDERS = [{"id": 1}, {"id": 2}]
VALUES = [b'{"id":1}', b'{"id":2}']
INDENTED = json.dumps(ORDERS, indent=2)
JSON = st.recursive(
    st.none() | st.integers() | st.text('a "\\[]{},:/#\n\u2028é'),
    lambda inner: st.lists(inner) | st.dictionaries(st.text('a"{ '), inner),
    max_leaves=5,
)


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as started:
        yield started


@pytest.fixture
def produce(run, cluster, tmp_path):
    """A function that writes a file, sends it with `produce`, and returns the command's result and the stored values.

    Its first argument is the file name, followed by any options.
    """

    def call(words, content):
        name, *options = words.split()
        (tmp_path / name).write_bytes(content if isinstance(content, bytes) else content.encode())
        topic = cluster.create_topic(partitions=1)
        result = run("produce", topic, "--file", tmp_path / name, *options, "-b", cluster.bootstrap_servers)
        return result, [record.value for record in cluster.records(topic)]

    return call


def piped(file):
    pieces = json_input.lines_or_values(Input(file, "the input"), needs_objects=False, keeps_blank=False, notify=print)
    return (piece.content for piece in pieces)


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    ("words", "content", "expected"),
    [
        ("a.txt", INDENTED, VALUES),
        ("a.JSON", json.dumps(ORDERS), VALUES),
        ("a.txt --key id", json.dumps(ORDERS), VALUES),
        pytest.param(
            "a.json.gz --encoding utf-16", gzip.compress(INDENTED.replace("\n", "\r\n").encode("utf-16")), VALUES, id="windows"
        ),
        ("a.txt", '{}\n{\n"a": 1.10, "b": "\\u00e9 "\n}{"c": 1e400}', [b"{}", b'{"a":1.10,"b":"\\u00e9 "}', b'{"c":1e400}']),
        ("a.json", "[]", []),
        ("a.log", "[INFO] a [main]\n{\nb", [b"[INFO] a [main]", b"{", b"b"]),
        ("a.json", "[1, 2]\n[3]\n", [b"[1, 2]", b"[3]"]),
        ("a.jsonl", '[{"a": 1}]\n', [b'[{"a": 1}]']),
        ("a.json --input lines", "[\n1\n", [b"[", b"1"]),
        ("a.txt --input json-values", INDENTED * 2, VALUES * 2),
        ("a.txt --input json", '[\n{"key": "k",\n"value": "v"}]', [b"v"]),
    ],
)
def test_each_json_value_of_a_file_becomes_one_record(produce, words, content, expected):
    result, values = produce(words, content)
    assert (result.exit_code, values) == (0, expected), result.output


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize(
    ("words", "content", "message"),
    [
        ("a.txt", INDENTED[:-1], "line 1 is not JSON: the array"),
        ("a.txt", INDENTED.replace("2", "2 3"), "line 6 is not JSON"),
        ("a.txt", INDENTED.replace("2", "NaN"), "line 6 is not JSON: NaN"),
        ("a.txt", INDENTED.replace(",", ""), "line 5 is not JSON"),
        ("a.txt", "[\n1,\n]", "line 2 is not JSON: a comma"),
        ("a.txt", "[{'id': 1},\n {'id': 2}]", "line 1 is not JSON"),
        ("a.txt", b'[1,\n"M\xfcller"]', "line 2: the byte 0xfc"),
        ("a.txt", INDENTED * 2, "line 8: another value follows"),
        ("a.json", f"// orders\n{INDENTED}", "line 1 is not JSON: comments"),
        ("a.txt", f"```json\n{INDENTED}\n```", "line 1 is not JSON: remove the fence"),
        ("a.jsonl", '{"id": 1}\n{"id":', "line 2 is not JSON"),
        ("a.json --key id", '[{"id": 1},\n{}]', "line 2 is not a JSON object with a field 'id'"),
        ("a.json --input json", '[{"sensor": 1, "value": 2}]', "--input json-values"),
    ],
)
@pytest.mark.slow
def test_nothing_is_sent_of_a_malformed_or_ambiguous_file(produce, words, content, message):
    result, values = produce(words, content)
    assert (result.exit_code, values) == (1, []) and message in result.stderr, result.output


@pytest.mark.parametrize("text", [b"[INFO] a,\n{\n[", b"[2030-01-31] a\nb", b'{"a": 1}\n{"a":\nb', b"{", b"[1, 2]"])
def test_plain_lines_stay(text):
    assert list(piped(io.BytesIO(text))) == text.split(b"\n")


@pytest.mark.parametrize("first", [b"[INFO] a [main]", b"{'a': 1}", b"[//host/share] a", b'{"a": 1} took 2 ms,', b'{"a": 1}'])
def test_a_log_from_a_pipe_is_not_cut_off_at_a_bracket(first, capsys):
    lines = [first, b"{", b"  port: 80", b"}", b"[", b"ready"]
    assert list(piped(io.BytesIO(b"\n".join(lines)))) == lines
    assert capsys.readouterr().out.count("--input json-values") == (first == b'{"a": 1}')


@given(st.lists(JSON, min_size=1, max_size=3), st.sampled_from([0, 2, "\t"]))
def test_the_elements_of_any_indented_json_array_are_read_back(values, indent):
    text = json.dumps(values, indent=indent, ensure_ascii=False)
    assert [json.loads(value) for value in piped(io.BytesIO(text.encode()))] == values


def test_an_object_from_a_pipe_does_not_wait_for_the_next():
    reading, writing = os.pipe()
    with open(reading, "rb") as source, open(writing, "wb", buffering=0) as sink:
        sink.write(b'{\n"id": 1\n}\n')
        assert next(piped(source)) == VALUES[0]


@pytest.mark.parametrize(("limit", "message"), [("HELD_BYTES_MAX", "use --file"), ("LINE_BYTES_MAX", "does not end")])
def test_an_array_from_a_pipe_is_held_within_limits(monkeypatch, limit, message):
    monkeypatch.setattr(json_input, limit, 5)
    with pytest.raises(InvalidInput, match=message):
        next(piped(io.BytesIO(b'[1,\n{"id": 2}]')))


@pytest.mark.extended
@pytest.mark.slow
def test_a_text_file_with_an_array_in_one_line_is_one_record(produce):
    result, values = produce("a.txt", json.dumps(ORDERS))
    assert (result.exit_code, list(map(json.loads, values))) == (0, [ORDERS])
    assert "is sent as one record" in result.output
