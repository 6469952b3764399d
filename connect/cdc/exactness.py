"""Stops a capture before it publishes a value that Debezium's form of its type would change."""

from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.events import CapturedTable
from quorumlog.connect.wal.pgoutput import Row

SHOWN_CHARACTERS_MAX = 60


class ExactnessCheck:
    """The check of the rows of one table. It looks only at the columns whose types have such values."""

    def __init__(self, table: CapturedTable) -> None:
        self._table_name = table.full_name
        self._key_indexes = table.key_indexes
        self._columns = [
            (index, column.name, column.kind.distortion) for index, column in enumerate(table.columns) if column.kind.distortion
        ]

    def check(self, row: Row) -> None:
        """Raise CaptureError if an event cannot hold a value of the row exactly."""
        for index, name, distortion in self._columns:
            text = row[index]
            if isinstance(text, str) and (effect := distortion(text)):
                key = tuple(row[key_index] for key_index in self._key_indexes)
                raise CaptureError(
                    f"{self._table_name}: column {name} has {text[:SHOWN_CHARACTERS_MAX]!r}"
                    f"{f' in the row with the key {key!r}' if key else ''}, which {effect} in an event. "
                    "To accept that, list the table in `inexact_tables`. Otherwise change the value or the column's type; "
                    "if the value is already in the database's log, then also take a new snapshot"
                )
