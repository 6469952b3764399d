"""Tests of reading records from text and CSV files with any encoding, line ending or separator, and of the errors."""

import gzip
import io
import json
from typing import Any

import pytest

from quorumlog.admin import InvalidInput
from quorumlog.admin.records.files import Input
from quorumlog.admin.records.lines import read_record
from quorumlog.admin.records.sources import key_from_field, lines_of, rows_of
from quorumlog.host.text import LINE_BYTES_MAX

TABLE = 'Id,Name\n007,"Müller, ""A""\nB"\n,Ada\n'
ROWS = [(b"007", {"Id": "007", "Name": 'Müller, "A"\nB'}), (None, {"Id": "", "Name": "Ada"})]


def lines(content, **how):
    return [piece.content for piece in lines_of(Input(io.BytesIO(content), "f"), **how)]


def rows(content, key: Any = "Id", encoding=None, separator=None):
    return [(one.key, json.loads(one.content)) for one in rows_of(Input(io.BytesIO(content), "f", encoding), key, separator)]


@pytest.mark.parametrize("packed", [bytes, gzip.compress])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be"])
@pytest.mark.parametrize("end", ["\n", "\r\n"])
def test_encodings_line_ends_and_gzip_do_not_matter(packed, encoding, end):
    named = None if encoding.startswith("utf-8") else encoding
    text = packed("key:é\n\n \nb\n\n".replace("\n", end).encode(encoding))
    assert [piece.content for piece in lines_of(Input(io.BytesIO(text), "f", named))] == ["key:é".encode(), b"b"]
    assert rows(packed(TABLE.replace("\n", end).encode(encoding)), encoding=named) == ROWS


@pytest.mark.parametrize("encoding", [None, "cp1252"])
def test_a_cr_inside_a_line_or_a_field_is_data(encoding):
    assert [piece.content for piece in lines_of(Input(io.BytesIO(b"5%\r9%\nb\n"), "f", encoding))] == [b"5%\r9%", b"b"]
    for end in (b"\n", b"\r\n", b"\r"):
        assert rows(end.join([b"Id,Name", b'1,"x\ry"', b""]), encoding=encoding) == [(b"1", {"Id": "1", "Name": "x\ry"})]


@pytest.mark.parametrize("line", [b"\0A\0B\0C", b"A\0B\0", b"\xff\x00\x80", b"a\r", b"\x08\x96\x01\x12\0"])
def test_binary_lines_stay_as_they_are(line):
    assert lines(line + b"\n" + line, is_raw=True) == [line, line]


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        ("a\nb\n".encode("utf-16"), "line 1: the byte 0xff is not UTF-8"),
        ("a\nb\n".encode("utf-16-le"), "line 1: it has a NUL character"),
        ("a\nJosé\n".encode("cp1252"), "line 2: the byte 0xe9 is not UTF-8"),
        (b"a\rb\r", "CR as its line end"),
        (b"a\rb", "CR as its line end"),
    ],
)
def test_lines_that_are_not_utf_8_text_are_refused(content, cause):
    with pytest.raises(InvalidInput, match=cause):
        lines(content)


def test_raw_input_is_not_interpreted():
    parts = [b"\xef\xbb\xbfa\r", b"", b"\xff\xfe\x00", b" "]
    assert lines(b"\n".join(parts), is_raw=True) == parts
    assert lines(b"\x1f\x8b\x08\n", is_raw=True) == [b"\x1f\x8b\x08"]


@pytest.mark.parametrize(
    "text",
    [
        *(TABLE.replace(",N", f"{one}N").replace('7,"', f'7{one}"').replace(",A", f"{one}A") for one in (";", "\t", "|", ", ")),
        f"sep=,\n{TABLE}",
        f"Customers,,\n\n{TABLE},\n",
        f"{TABLE}Id,Name\n",
        TABLE.replace("Name\n", "Name,\n").replace("Ada", "Ada,"),
    ],
)
def test_csv_variants_that_spreadsheets_export_give_the_same_rows(text):
    assert rows(text.encode(), key="id") == ROWS


def test_another_encoding_must_be_named():
    assert rows(TABLE.encode("cp1252"), encoding="cp1252") == ROWS
    with pytest.raises(InvalidInput, match="f, line 2: the byte 0xfc"):
        rows(TABLE.encode("cp1252"))


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"a,b\n1,2\n\n1,2,3\n", "line 4: it has 3 fields"),
        (b"a,b\n1\n", "line 2: it has 1 field,"),
        (b'a,b\n1,2\n3,"4\n5,6\n', "line 3: this is not CSV"),
        (b"a,a\n", "two columns 'a'"),
        (b"Title\na;b\n", "line 2: it has a ';'"),
        (gzip.compress(b"a,b\n" + b"1,2\n" * 999, mtime=0)[:-9], "damaged or incomplete"),
        (b"PK\x03\x04", "workbook"),
    ],
)
def test_invalid_csv_is_refused_with_its_cause(content, cause):
    with pytest.raises(InvalidInput, match=cause):
        rows(content, key=None)


@pytest.mark.parametrize("is_raw", [False, True])
def test_a_line_without_an_end_is_refused_at_the_limit(is_raw):
    class Endless:
        def read(self, size):
            return b"x" * size

    source = Input(Endless(), "f")  # type: ignore[arg-type]
    with pytest.raises(InvalidInput, match="line 1: the line is longer"):
        next(lines_of(source, is_raw=is_raw))
    assert source.position < LINE_BYTES_MAX + (1 << 20)


def test_numbers_keep_their_digits():
    value = '{"a": [1.123456789012345678, 12.50, 1e999], "é": null}'.encode()
    assert read_record(b'{"value": %s}' % value).value == value
    key = key_from_field("id")
    assert [key(b'{"id": %s}' % text)[0] for text in (b"1.50", b"0.10000000000000000001")] == [b"1.5", b"0.10000000000000000001"]


@pytest.mark.parametrize(
    "line", [b"[" * 100_000, rb'{"value": "\ud800"}', b'{"value": "", "timestamp_ms": 99999999999999999999}']
)
def test_json_that_cannot_be_sent_is_an_error_of_its_line(line):
    with pytest.raises(InvalidInput):
        read_record(line)


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"city,country\nOslo,NO\nJakarta,ID\nLima,PE\n", "has no column id, only city, country"),
        (b'id,"name\n1,a\n2,b\n', "line 1: this is not CSV"),
        (b'id,"name\n' + b"1,a\n" * 30, "line 1: this is not CSV"),
        (b'id,"name\n1,"a"\n2,b\n', "line 1: this is not CSV"),
    ],
)
def test_rows_are_never_taken_for_a_part_of_the_header(content, cause):
    with pytest.raises(InvalidInput, match=cause):
        rows(content, key="id")
