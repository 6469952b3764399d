"""What the checks of several databases have in common."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager

from quorumlog.connect.cdc.config import Config
from quorumlog.connect.cdc.envelope import topic_of, topics_of
from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.source import Finding


@contextmanager
def refusals(found: list[Finding], table: str, sql: str = "") -> Iterator[None]:
    """Catch a CaptureError in the block, and append it to `found` as a finding that refuses the table."""
    try:
        yield
    except CaptureError as error:
        found.append(Finding(table, "refused", str(error), sql))


def name_findings(config: Config, tables: Sequence[str], columns: Mapping[str, Sequence[str]]) -> list[Finding]:
    """Return refusals for tables that would share a topic, and for columns that would share an Avro field."""
    found: list[Finding] = []
    first: dict[str, str] = {}
    for table in tables:
        topic = topic_of(config.name, table)
        with refusals(found, table):
            topics_of(config.name, [first[topic], table] if topic in first else [])
        first.setdefault(topic, table)
    if config.format == "avro":
        from quorumlog.connect.cdc.avro_format import check_field_names  # needs fastavro

        for table, names in columns.items():
            with refusals(found, table):
                check_field_names(table, names)
    return found


def with_ok(tables: Sequence[str], found: Sequence[Finding]) -> list[Finding]:
    """Return the findings sorted by table, with an `ok` finding added for each table that has none."""
    known = {one.table for one in found}
    return sorted([*found, *(Finding(table, "ok") for table in tables if table not in known)], key=lambda one: one.table)
