"""Turns a line of `kafka-console-producer` into a record: headers, key and value, as its --property options say."""

from collections.abc import Mapping

from quorumlog.admin.records.lines import Header, LineError, Record
from quorumlog.admin.records.sources import Piece
from quorumlog.cli.kafka_tools.arguments import UsageError, boolean
from quorumlog.cli.kafka_tools.properties import with_defaults

DEFAULTS = {
    "parse.key": "false",
    "key.separator": "\t",
    "parse.headers": "false",
    "headers.delimiter": "\t",
    "headers.separator": ",",
    "headers.key.separator": ":",
    "ignore.error": "false",
    "null.marker": "",
}
SEPARATORS = ("key.separator", "headers.delimiter", "headers.separator", "headers.key.separator")


class LineReader:
    """A parser of lines. The constructor raises UsageError."""

    def __init__(self, given: Mapping[str, str]) -> None:
        properties = with_defaults(given, DEFAULTS)
        self._has_key = boolean("parse.key", properties["parse.key"])
        self._has_headers = boolean("parse.headers", properties["parse.headers"])
        self._is_lenient = boolean("ignore.error", properties["ignore.error"])
        self._null = given["null.marker"].encode(errors="surrogateescape") if "null.marker" in given else None
        self._separators = {name: properties[name].encode(errors="surrogateescape") for name in SEPARATORS}
        if empty := [name for name, separator in self._separators.items() if not separator]:
            raise UsageError(f"the property {empty[0]} is empty")

    def read(self, piece: Piece) -> Record:
        """Parse a line. Raises LineError if it lacks a separator, unless ignore.error is true."""
        rest = piece.content
        headers = key = None
        if self._has_headers:
            headers, rest = self._split(rest, "headers.delimiter")
        if self._has_key:
            key, rest = self._split(rest, "key.separator")
        listed = [] if headers in (None, self._null) else (headers or b"").split(self._separators["headers.separator"])
        return Record(self._or_null(key), self._or_null(rest), [self._header(text) for text in listed])

    def _header(self, text: bytes) -> Header:
        name, value = self._split(text, "headers.key.separator")
        try:
            return (text.decode(), None) if name is None else (name.decode(), self._or_null(value))
        except UnicodeDecodeError:
            raise LineError("has a header whose name is not UTF-8") from None

    def _split(self, text: bytes, name: str) -> tuple[bytes | None, bytes]:
        """Split the text at the first separator of this name. If there is none, and that is allowed, the first part is None."""
        first, separator, rest = text.partition(self._separators[name])
        if separator:
            return first, rest
        if self._is_lenient:
            return None, text
        raise LineError(f"has no {name} {self._separators[name].decode(errors='replace')!r}")

    def _or_null(self, text: bytes | None) -> bytes | None:
        return None if text == self._null else text
