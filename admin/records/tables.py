"""Reads CSV with a header, as spreadsheets and databases save it. Values stay text: no type is guessed."""

import csv
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, islice

from quorumlog.admin.errors import InvalidInput
from quorumlog.admin.wording import counted
from quorumlog.host.text import LINE_BYTES_MAX

SEPARATORS = ",;\t|"
DECLARED = re.compile(r'"?sep=(.)"?\s*', re.IGNORECASE)  # Excel's first line
TITLE_LINES_MAX = 20  # above a header that is recognized by a column


class Table:
    """A CSV file that yields each row as a dictionary, with its line number. Empty rows are left out. Raises InvalidInput.

    With `key`, the header is the first line that has this column, in any letter case, and more columns than the titles above
    it. `key_column` is its name in the file.
    """

    def __init__(
        self, lines: Iterable[str], name: str, *, separator: str | None = None, key: str | None = None, pads: bool = False
    ) -> None:
        """Read the header from `lines`, which have their line ends. With `pads`, a row may have fewer fields than the header."""
        self._lines = iter(lines)
        self._name = name
        self._pads = pads
        self._separator = self._given = separator
        self._header_line = 0
        self.columns: list[str] = []
        self.key_column: str | None = None
        csv.field_size_limit(max(csv.field_size_limit(), LINE_BYTES_MAX))
        self._read_header(key)

    def __iter__(self) -> Iterator[tuple[int, dict[str, str]]]:
        number = self._header_line + 1
        for fields in self._rows() if self.columns else ():
            if any(map(str.strip, fields)) and not self._is_header(fields):
                yield number, self._named(fields, number)
            number = self._header_line + self._reader.line_num + 1

    def _is_header(self, fields: Sequence[str]) -> bool:
        """Return whether a row repeats the header, as happens in concatenated files."""
        return len(self.columns) > 1 and fields[0].strip() == self.columns[0] and _names(fields) == self.columns

    def _read_header(self, key: str | None) -> None:
        """Find and parse the header. It can follow a `sep=` line and, if `key` is given, title lines."""
        first: list[str] = []
        widest: Counter[str | None] = Counter()  # the most columns of the lines above, by separator
        for line in self._lines:
            self._header_line += 1
            content = line.rstrip("\r\n")
            if not first and (declared := DECLARED.fullmatch(content)):
                self._given = self._given or declared[1]
            elif content.strip(SEPARATORS + ' "'):
                self._take_header(line)
                first = first or self.columns
                is_row = len(self.columns) <= widest[self._separator]  # a value may be the same word as the key
                widest[self._separator] = max(widest[self._separator], len(self.columns))
                self.key_column = None if key is None or is_row else _column(self.columns, key)
                if key is None or self.key_column is not None or self._header_line > TITLE_LINES_MAX:
                    break
        if key is not None and self.key_column is None:
            raise InvalidInput(f"{self._name} has no column {key}, only {', '.join(first)[:500] or 'none at all'}")
        if twice := [name for name, count in Counter(self.columns).items() if count > 1]:
            problem = f"two columns {twice[0]!r}" if twice[0] else "columns without a name"
            raise self._error(self._header_line, f"the header has {problem}")

    def _take_header(self, line: str) -> None:
        """Parse a line as the header: detect the separator, and set `columns`."""
        unquoted = re.sub(r'"[^"]*"', "", line)
        self._separator = self._given or max(SEPARATORS, key=unquoted.count)
        self._has_blanks = self._separator != " " and 0 < unquoted.count(f"{self._separator} ") == unquoted.count(self._separator)
        lines = chain([line], islice(self._lines, TITLE_LINES_MAX))  # a name in quotation marks can have a line break
        is_open = bool(line.count('"') % 2)  # a quotation mark that is never closed would make the rows a part of a name
        reader = csv.reader(lines, delimiter=self._separator, skipinitialspace=self._has_blanks, strict=is_open)
        try:
            self.columns = _names(next(reader))
        except csv.Error as error:
            raise self._error(self._header_line, f"this is not CSV; check its quotation marks ({error})") from error
        self._header_line += reader.line_num - 1

    def _rows(self) -> Iterator[list[str]]:
        self._reader = csv.reader(self._lines, delimiter=self._separator or ",", skipinitialspace=self._has_blanks, strict=True)
        done = 0
        try:
            for fields in self._reader:
                done = self._reader.line_num
                yield fields
        except csv.Error as error:
            raise self._error(self._header_line + done + 1, f"this is not CSV; check its quotation marks ({error})") from error

    def _named(self, fields: list[str], number: int) -> dict[str, str]:
        """Map the column names to the fields of a row. Raises InvalidInput if the row does not fit the header."""
        count = len(self.columns)
        if any(map(str.strip, fields[count:])) or (len(fields) < count and not self._pads):
            raise self._error(
                number, f"it has {counted(len(fields), 'field')}, and the header in line {self._header_line} has {count}"
            )
        if (
            count == 1
            and not self._given
            and (separator := next((candidate for candidate in SEPARATORS[1:] if candidate in fields[0]), None))
        ):
            raise self._error(
                number, f"it has a {separator!r}, and the header in line {self._header_line} has none; name the separator"
            )
        return dict(zip(self.columns, fields + [""] * (count - len(fields)), strict=False))

    def _error(self, number: int, cause: str) -> InvalidInput:
        return InvalidInput(f"{self._name}, line {number}: {cause}")


def _names(fields: Sequence[str]) -> list[str]:
    """Return the column names of a header row, stripped, and without empty columns at the end."""
    names = [field.strip() for field in fields]
    while names and not names[-1]:
        names.pop()
    return names


def _column(columns: Sequence[str], wanted: str) -> str | None:
    """Return the column named `wanted`, or the only one that differs in just case, spaces, hyphens or underscores, or None."""

    def plain(name: str) -> str:
        return re.sub(r"[\s_-]", "", name).casefold()

    similar = [name for name in columns if plain(name) == plain(wanted)]
    return wanted if wanted in columns else similar[0] if len(similar) == 1 else None
