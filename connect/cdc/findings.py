"""What the checks of several databases have in common."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace

from quorumlog.connect.cdc.compaction import CompactedTopics
from quorumlog.connect.cdc.config import Config, matches
from quorumlog.connect.cdc.envelope import topic_of, topics_of
from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.source import TableFinding


@contextmanager
def collect_refusals(findings: list[TableFinding], table: str, sql: str = "") -> Iterator[None]:
    """Catch a CaptureError in the block, and append it to `findings` as a refusal of the table."""
    try:
        yield
    except CaptureError as error:
        findings.append(TableFinding(table, "refused", str(error), sql))


def with_allowances(losses: Sequence[TableFinding], tables: Sequence[str], config: Config) -> list[TableFinding]:
    """Reduce the refusals for incomplete events to warnings where `incomplete_tables` allows them, and mention it in the others.

    A finding about the server concerns all `tables`.
    """
    return [
        replace(loss, verdict="warning")
        if all(matches(config.incomplete_tables, name) for name in ([loss.table] if loss.table else tables))
        else replace(loss, reason=f"{loss.reason} (`incomplete_tables` allows this)")
        for loss in losses
    ]


def name_findings(config: Config, tables: Sequence[str], columns: Mapping[str, Sequence[str]]) -> list[TableFinding]:
    """Return refusals for tables that would share a topic, and for columns that would share an Avro field."""
    findings: list[TableFinding] = []
    first_tables: dict[str, str] = {}
    for table in tables:
        topic = topic_of(config.name, table)
        with collect_refusals(findings, table):
            topics_of(config.name, [first_tables[topic], table] if topic in first_tables else [])
        first_tables.setdefault(topic, table)
    if config.format == "avro":
        from quorumlog.connect.cdc.avro_format import check_field_names  # needs fastavro

        for table, names in columns.items():
            with collect_refusals(findings, table):
                check_field_names(table, names)
    return findings


def with_truncate_warnings(findings: Sequence[TableFinding], config: Config, compacted: CompactedTopics) -> list[TableFinding]:
    """Return the findings of a check, with a warning for each table whose topic would refuse a truncate event.

    Raises TransientClusterError.
    """
    tables = list(dict.fromkeys(finding.table for finding in findings if finding.table))
    reason = "its topic is compacted and refuses truncate events, so a TRUNCATE would stop the capture; set `truncates = false`"
    warnings = [TableFinding(table, "warning", reason) for table in compacted.among(tables if config.truncates else [])]
    return with_ok_findings(tables, [*(finding for finding in findings if finding.verdict != "ok"), *warnings])


def with_ok_findings(tables: Sequence[str], findings: Sequence[TableFinding]) -> list[TableFinding]:
    """Return the findings sorted by table, with an `ok` finding added for each table that has none."""
    with_findings = {finding.table for finding in findings}
    return sorted(
        [*findings, *(TableFinding(table, "ok") for table in tables if table not in with_findings)],
        key=lambda finding: finding.table,
    )
