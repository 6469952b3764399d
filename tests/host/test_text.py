"""Tests of reading text files with various line endings, and of the errors for invalid files."""

import io
import os

import pytest

from quorumlog.host.text import TextError, decode, expand_path, lines, parse_toml, prefix_with_location, raw_lines, read_text

ROWS = ['name = "Zoë 東京 🙂"', "", "size = 3"]


class Trickle(io.BytesIO):
    """A pipe that delivers a few bytes at a time."""

    def __init__(self, data, size):
        super().__init__(data)
        self.size = size

    def read1(self, _size):
        return self.read(self.size)


@pytest.mark.parametrize("mark", ["", "\ufeff"])
def test_a_byte_order_mark_and_line_ends_give_the_same_text(mark):
    for end in ("\n", "\r\n", "\r"):
        data = (mark + end.join(ROWS) + end).encode()
        assert decode(data, "f") == "\n".join(ROWS) + "\n"
        for size in (1, 3, 7, 1000):
            assert list(lines(Trickle(data, size), "f")) == [f"{row}\n" for row in ROWS], (end, size)


@pytest.mark.parametrize("line", [b"\0\0\0\0\x01\x06abc", b"\xff\x00\x80", b"a\rb", b"\0A\0B\0C", b"a\r", b"\x08\x96\x01\x12\0"])
def test_binary_lines_stay_as_they_are(line):
    assert list(raw_lines(io.BytesIO(line + b"\n"), "f")) == [line + b"\n"]


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ("a\nb\nZoë".encode("cp1252"), "f, line 3: the byte 0xeb is not UTF-8"),
        ("a\nb".encode("utf-16"), "f, line 1: the byte 0xff is not UTF-8; save the file as UTF-8"),
        ("a\nb".encode("utf-16-le"), "f, line 1: it has a NUL character.*save the file as UTF-8"),
    ],
)
def test_undecodable_bytes_are_named_with_their_line(data, message):
    for read in (lambda: decode(data, "f"), lambda: list(lines(io.BytesIO(data), "f"))):
        with pytest.raises(TextError, match=message):
            read()


def test_a_named_encoding_is_used():
    with pytest.raises(TextError, match="'hex' is no known encoding"):
        list(lines(io.BytesIO(b"a"), "f", encoding="hex"))
    assert list(lines(io.BytesIO("Zoë €\n".encode("cp1252")), "f", encoding="cp1252")) == ["Zoë €\n"]
    assert list(lines(io.BytesIO("Zoë\r\n€".encode("utf-16")), "f", encoding="utf-16")) == ["Zoë\n", "€"]
    with pytest.raises(TextError, match="f is not UTF-16"):
        list(lines(io.BytesIO(b"abc"), "f", encoding="utf-16"))


@pytest.mark.parametrize("read", [lines, raw_lines])
def test_a_long_line_is_refused_before_its_end_is_read(read):
    file = io.BytesIO(b"12345\n" + b"x" * 1_000_000)
    with pytest.raises(TextError, match="f, line 2: the line is longer than 5 bytes"):
        list(read(file, "f", bytes_max=5))
    assert file.tell() < 200_000


def test_a_line_of_an_open_pipe_is_not_held_back():
    reading, writing = os.pipe()
    with open(reading, "rb") as source, open(writing, "wb", buffering=0) as target:
        target.write(b"a\n")
        assert next(lines(source, "f")) == "a\n"


def test_large_and_missing_files_are_refused(tmp_path):
    (tmp_path / "f").write_text("123456")
    with pytest.raises(TextError, match="too large"):
        read_text(tmp_path / "f", bytes_max=5)
    with pytest.raises(TextError, match=r"cannot read .*none: No such file"):
        read_text(tmp_path / "none")


@pytest.mark.parametrize("row", ["b = “secret”", 'b = "C:\\secret"', 'b = """secret'])
def test_a_mistake_in_toml_is_named_by_its_line_and_without_the_value(row):
    with pytest.raises(TextError, match="f is not TOML: line 2: ") as caught:
        parse_toml(f"a = 1\n{row}\n", "f")
    assert "secret" not in str(caught.value)


def test_a_message_gets_the_line_of_its_key_only_if_that_is_certain():
    assert prefix_with_location("b is wrong", "a = 1\nb = 2", "f") == "f, line 2: b is wrong"
    assert prefix_with_location("node 1: b is wrong", "b = 2", "f") == "f, line 1: node 1: b is wrong"
    assert prefix_with_location("b is wrong", "b = 1\n[t]\nb = 2", "f") == "f: b is wrong"


def test_a_tilde_is_the_home_unless_such_a_directory_exists(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", "/home/ann")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "~/old").mkdir(parents=True)
    assert [expand_path(text) for text in ("~/data\r", "~/old", "")] == ["/home/ann/data", "~/old", ""]
