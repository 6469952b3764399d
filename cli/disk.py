"""`quorumlog disk usage`: what fills the disks, and when they are full."""

from dataclasses import fields
from typing import Any

import click

from quorumlog.admin import Admin
from quorumlog.admin.diagnosis.disk_forecast import DAY_S
from quorumlog.admin.diagnosis.disks import DiskUses, read_usage
from quorumlog.admin.json_values import plain
from quorumlog.admin.tiers import lag_text
from quorumlog.admin.units import age, size_text
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.options import admin_option
from quorumlog.cli.output import output_option, print_data, print_rows

NODE_COLUMNS = ("node", "directory", "size", "free", "logs", "full_in")
USES = [use.name for use in fields(DiskUses)]
TOPIC_COLUMNS = ("topic", "size", "replicas", "per_day", "oldest", "grows_to")
TIER_COLUMNS = ("remote", "upload_lag")


@click.group(cls=AliasedGroup)
def disk() -> None:
    """Show what fills the disks of the nodes."""


@disk.command()
@admin_option
@output_option
def usage(admin: Admin, output: str) -> None:
    """Show the space on each node and what uses it, the largest topics, and how large they become.

    The growth is the average over the records that a topic still has. It is shown if the oldest one is older than an hour.
    For a tiered topic, `size` is what the disks hold, and `remote` what the object store holds.

    \b
    Which topic fills the disks, and how long does the space last?
        quorumlog disk usage
    """
    report = plain(read_usage(admin))
    if output != "table":
        print_data(output, report)
        return
    print_rows([_readable(row) for row in report["nodes"]], "table", columns=NODE_COLUMNS)
    click.echo()
    if uses := {f"node_{row['node']}": row["uses"] for row in report["nodes"] if row["uses"]}:
        rows = [{"use": use.replace("_", " ")} | {node: size_text(uses[node][use]) for node in uses} for use in USES]
        print_rows(rows, "table", columns=("use", *uses))
        click.echo()
    columns = TOPIC_COLUMNS + TIER_COLUMNS * any(row["tiers"] for row in report["topics"])
    print_rows([_readable(row) | _tiers(row["tiers"]) for row in report["topics"]], "table", columns=columns)


def _tiers(tiers: dict[str, Any] | None) -> dict[str, str]:
    """Return the table cells for a topic's remote size and upload lag, or dashes if it is not tiered."""
    if tiers is None:
        return dict.fromkeys(TIER_COLUMNS, "-")
    return {"remote": size_text(tiers["remote_bytes"]), "upload_lag": lag_text(tiers["lag_bytes"], tiers["lag_ms"])}


def _readable(row: dict[str, Any]) -> dict[str, Any]:
    """Return the row of a node or a topic with its sizes and durations in readable units."""
    shown = {name: size_text(row[name]) for name in ("size", "free", "logs", "per_day", "grows_to") if name in row}
    if "oldest_s" in row:
        return row | shown | {"oldest": age(row["oldest_s"])}
    days = row["full_in_days"]
    return row | shown | {"full_in": "-" if days is None else age(days * DAY_S)}
