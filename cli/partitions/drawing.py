"""The tables and bar charts that `quorumlog partitions hot` prints."""

import sys
from collections.abc import Mapping, Sequence
from typing import Any

import click

from quorumlog.admin.wording import counted
from quorumlog.cli.output import PIPE_WIDTH, printable

BAR_WIDTH = 30
KEY_LENGTH_MAX = 40
PARTITIONS_SHOWN = 30  # the heaviest ones


def draw(report: Mapping[str, Any], proposal: Sequence[str]) -> None:
    """Print the report of `partitions hot`: bar charts of partitions, keys and fields, then the verdict and the proposal."""
    partitions = report["partitions"]
    click.echo(
        f"{report['topic']}: {counted(len(partitions), 'partition')}, {counted(report['records'], 'record')}, "
        f"of these {report['sampled']} read"
    )
    shown = sorted(sorted(partitions, key=lambda row: -row["share"])[:PARTITIONS_SHOWN], key=lambda row: row["partition"])
    _bars(("partition", "records", "share", "", "bytes"), [_partition(row) for row in shown])
    if len(partitions) > len(shown):
        click.echo(f"and {len(partitions) - len(shown)} smaller ones; --output json shows them")
    if report["keys"]:
        _bars(("heaviest keys", "partition", "share", ""), [_key(row) for row in report["keys"]])
    elif report["sampled"] and report["without_key"] < 1:
        click.echo("no key stands out")
    if report["without_key"]:
        click.echo(f"without a key: {_percent(report['without_key'])}")
    if "fields" in report:
        columns = ("field as key", "values", "heaviest value", "share", "largest partition", "")
        _bars(columns, [_field(row) for row in report["fields"]])
    click.echo("\n" + "\n".join(printable(sentence) for sentence in [*report["verdict"], *proposal]))


def _partition(row: Mapping[str, Any]) -> Sequence[Any]:
    share = _percent(row["share"])
    size = _percent(row["bytes_share"])
    return str(row["partition"]), str(row["records"]), share, _bar(row["share"], is_hot=row["is_hot"]), size


def _key(row: Mapping[str, Any]) -> Sequence[Any]:
    return _short(row["hex"] or row["key"]), str(row["partition"]), _percent(row["share"]), _bar(row["share"])


def _field(row: Mapping[str, Any]) -> Sequence[Any]:
    name = printable(row["field"]) + " (the key now)" * row["is_key"]
    heaviest = _percent(row["heaviest_share"])
    largest = _percent(row["largest_partition"])
    return name, f"~{row['values']}", _short(row["heaviest"]), heaviest, largest, _bar(row["largest_partition"])


def _bars(columns: Sequence[str], rows: Sequence[Sequence[Any]]) -> None:
    from rich import box
    from rich.console import Console
    from rich.table import Table

    table = Table(box=box.SIMPLE_HEAD, show_edge=False, pad_edge=False)
    for column in columns:
        table.add_column(column, justify="right" if column in ("records", "share", "values", "bytes") else "left")
    for row in rows:
        table.add_row(*row)
    click.echo()
    Console(highlight=False, markup=False, width=None if sys.stdout.isatty() else PIPE_WIDTH).print(table)


def _bar(share: float, *, is_hot: bool = False) -> Any:
    from rich.bar import Bar

    return Bar(size=1, begin=0, end=share, width=BAR_WIDTH, color="red" if is_hot else "cyan")


def _percent(share: float) -> str:
    return f"{share:.1%}"


def _short(text: str) -> str:
    """Return a key or value as printable text of at most KEY_LENGTH_MAX characters."""
    shown = printable(text) or "(empty)"
    return shown if len(shown) <= KEY_LENGTH_MAX else f"{shown[: KEY_LENGTH_MAX - 3]}..."
