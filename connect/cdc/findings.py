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
    findings: list[Finding] = []
    first_tables: dict[str, str] = {}
    for table in tables:
        topic = topic_of(config.name, table)
        with refusals(findings, table):
            topics_of(config.name, [first_tables[topic], table] if topic in first_tables else [])
        first_tables.setdefault(topic, table)
    if config.format == "avro":
        from quorumlog.connect.cdc.avro_format import check_field_names  # needs fastavro

        for table, names in columns.items():
            with refusals(findings, table):
                check_field_names(table, names)
    return findings


def with_ok(tables: Sequence[str], found: Sequence[Finding]) -> list[Finding]:
    """Return the findings sorted by table, with an `ok` finding added for each table that has none."""
    with_findings = {finding.table for finding in found}
    return sorted(
        [*found, *(Finding(table, "ok") for table in tables if table not in with_findings)], key=lambda finding: finding.table
    )
