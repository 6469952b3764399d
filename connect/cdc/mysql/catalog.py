"""Reads the tables, columns and character sets that the server has now."""

import re
from collections.abc import Sequence
from functools import cached_property
from typing import Any

from quorumlog.connect.cdc.config import selected
from quorumlog.connect.cdc.errors import CaptureError, LostChangesError
from quorumlog.connect.cdc.events import CapturedTable
from quorumlog.connect.cdc.mysql.cells import Decode, utf8
from quorumlog.connect.cdc.mysql.columns import Definition
from quorumlog.connect.cdc.mysql.connection import MySqlConnection, quoted
from quorumlog.connect.cdc.position import Key
from quorumlog.connect.cdc.source import ListedTable

TABLES = """\
SELECT table_schema, table_name{} FROM information_schema.tables
WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') AND table_schema NOT IN ('mysql', 'sys', 'performance_schema')
ORDER BY 1, 2"""
COLUMNS = """\
SELECT column_name, data_type, column_type, is_nullable, numeric_precision, COALESCE(numeric_scale, datetime_precision),
       collation_name, column_key
FROM information_schema.columns WHERE table_schema = %s AND table_name = %s ORDER BY ordinal_position"""
PRIMARY_KEY = """\
SELECT column_name FROM information_schema.statistics WHERE table_schema = %s AND table_name = %s AND index_name = 'PRIMARY'"""
CHARSET = """\
SELECT character_set_name, maxlen FROM information_schema.{} JOIN information_schema.character_sets USING (character_set_name)
WHERE id = %s"""

FAMILIES = {"text": r".*(char|text)", "blob": r".*(binary|blob)|vector", "geometry": r"geom.*|multi.*|linestring|polygon"}
UNREADABLE_TYPE = re.compile(r"/\*.*(COMPRESSED|mariadb-5\.3).*\*/$")
LABEL = re.compile(r"'((?:[^']|'')*)'")
ESCAPES = {"''": "'", r"\\": "\\", r"\n": "\n", r"\r": "\r", r"\0": "\0"}
UTF8 = ("utf8", "utf8mb3", "utf8mb4", "binary")
UNICODE = {"ucs2": "utf-16-be", "utf16": "utf-16-be", "utf16le": "utf-16-le"}
CHARACTERS = {  # of several bytes
    **dict.fromkeys(("sjis", "cp932"), rb"[\x81-\x9f\xe0-\xfc]."),
    **dict.fromkeys(("ujis", "eucjpms"), rb"\x8f..|[\x80-\xff]."),
    "gb18030": rb"[\x81-\xfe](?:[0-9]..|.)",
}
CHARACTERS_MAX = 50_000  # in one query


class MySqlCatalog:
    """A reader of the server's current tables, columns and character sets. It uses the connection of its owner."""

    def __init__(self, connection: MySqlConnection) -> None:
        self._connection = connection
        self.is_mariadb = connection.is_mariadb
        self._decoders: dict[int, Decode] = {}
        self.listed_columns: dict[tuple[str, str], Sequence[Definition]] = {}  # as `listed` has found them
        self.listed_keys: dict[tuple[str, str], Sequence[str]] = {}

    @cached_property
    def is_case_sensitive(self) -> bool:
        return bool(self._connection.value("@@lower_case_table_names") != "1")

    def listed(self, patterns: Sequence[str]) -> dict[tuple[str, str], ListedTable]:
        """Describe the tables that match the patterns, and return them by database and name.

        Also fills `listed_columns` and `listed_keys`. Raises CaptureError for a table that cannot be captured.
        """
        tables = {}
        for database, name, kind, engine, rows in self.selected(patterns):
            full_name = f"{database}.{name}"
            if (kind, engine) != ("BASE TABLE", "InnoDB"):
                raise CaptureError(f"{full_name} has type {kind} and engine {engine}; only a BASE TABLE of InnoDB is captured")
            self.listed_columns[database, name], key = self.describe(database, name)
            self.listed_keys[database, name] = key
            tables[database, name] = ListedTable(full_name, bool(key), int(rows or -1))
        return tables

    def names(self) -> list[str]:
        """Return the full names of all user tables. The server need not open the tables for this."""
        return [".".join(row) for row in self._connection.run(TABLES.format(""))]

    def selected(self, patterns: Sequence[str]) -> list[Any]:
        """Return the database, name, type, engine and row estimate of each matching table.

        Raises CaptureError if a pattern matches no table.
        """
        tables = self._connection.run(TABLES.format(", table_type, engine, table_rows"))
        wanted = set(selected(patterns, {f"{row[0]}.{row[1]}" for row in tables}, "the server, as far as this user can see,"))
        return [row for row in tables if f"{row[0]}.{row[1]}" in wanted]

    def describe(self, database: str, name: str) -> tuple[list[Definition], list[str]]:
        """Return a table's columns and the names of its key columns.

        Without a primary key, the server uses the first unique index without nulls.
        """
        rows = self._connection.run(COLUMNS, database, name)
        columns = [_definition(f"{database}.{name}", row, is_mariadb=self._connection.is_mariadb) for row in rows]
        if not any(row[-1] == "PRI" for row in rows):
            return columns, []
        parts = [(row[2], row[4]) for row in self._connection.run(f"SHOW KEYS FROM {quoted(database, name)}")]
        return columns, [column for index, column in parts if index == parts[0][0]]

    def types(self, database: str, table: str) -> dict[str, str]:
        return {row[0]: row[1] for row in self._connection.run(COLUMNS, database, table)}

    def primary_key(self, database: str, table: str) -> list[str]:
        return [row[0] for row in self._connection.run(PRIMARY_KEY, database, table)]

    def decoder(self, collation: int) -> Decode:
        """Return the function that decodes bytes in the character set of this collation id."""
        if collation not in self._decoders:
            rows = self._connection.run(CHARSET.format("collations"), collation)
            # Since MariaDB 10.10, some collations have an id for each character set.
            [(charset, size)] = rows or self._connection.run(CHARSET.format("collation_character_set_applicability"), collation)
            self._decoders[collation] = self._decoder(charset, is_one_byte=size == "1")
        return self._decoders[collation]

    def _decoder(self, charset: str, *, is_one_byte: bool) -> Decode:
        """Build the decoder for a character set.

        Except for Unicode, the server does the mapping, because its character sets differ from those with the same names in
        Python.
        """

        def by_server(data: bytes) -> str:
            converted = self._connection.value(f"CONVERT(CONVERT(X'{data.hex()}' USING {charset}) USING utf8mb4)")
            return data.decode("ascii", "replace") if converted is None else str(converted)  # a statement can have binary values

        if charset in UTF8:
            return utf8
        if charset == "utf32":
            return lambda data: utf8(data.decode("utf-32-be", "surrogatepass").encode(errors="surrogatepass"))
        if codec := UNICODE.get(charset):
            return lambda data: data.decode(codec, "replace")
        if is_one_byte:
            columns = (f"CONVERT(CONVERT(X'{byte:02x}' USING {charset}) USING utf8mb4)" for byte in range(256))
            characters = "".join(character or "?" for character in self._connection.run(f"SELECT {', '.join(columns)}")[0])
            return lambda data: data.decode("latin-1").translate(characters)
        part = re.compile(b"(?:%s|.){1,%d}" % (CHARACTERS.get(charset, rb"[\x81-\xfe]."), CHARACTERS_MAX), re.DOTALL)
        return lambda data: "".join(map(by_server, part.findall(data)))


def literals(columns: Sequence[Definition], table: CapturedTable, key: Key) -> list[tuple[Definition, str]]:
    """Return the columns of a key, each with its value in SQL. Raises LostChangesError if the key no longer fits the columns."""
    by_name = {column.name: column for column in columns}
    try:
        return [(by_name[name], by_name[name].literal(text)) for name, text in zip(table.key_columns, key, strict=True)]
    except (KeyError, ValueError) as error:
        raise LostChangesError(f"the primary key of {table.full_name} was changed while its copy was interrupted") from error


def _definition(table: str, row: Sequence[Any], *, is_mariadb: bool) -> Definition:
    name, short_type, full_type, nullable, precision, scale, collation, _ = row
    if UNREADABLE_TYPE.search(full_type):
        raise CaptureError(f"{table}.{name} has type {full_type}, which is not supported; change it with ALTER TABLE ... MODIFY")
    return Definition(
        name,
        next((family for family, members in FAMILIES.items() if re.fullmatch(members, short_type)), short_type),
        is_required=nullable == "NO",
        is_unsigned="unsigned" in full_type,
        precision=int(precision or 0),
        scale=int(scale or 0),
        labels=tuple(re.sub(r"''|\\[\\nr0]", lambda escape: ESCAPES[escape[0]], label) for label in LABEL.findall(full_type)),
        collation=collation or "",
        is_padded=is_mariadb and short_type == "char",
    )
