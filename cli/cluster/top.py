"""`quorumlog cluster top`: where the traffic is now, and which groups keep up with it."""

import contextlib
import sys
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

import click

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.json_values import plain
from quorumlog.admin.units import age
from quorumlog.admin.wording import with_hyphen
from quorumlog.cli.options import admin_option
from quorumlog.cli.output import output_option, print_data, printable, table_of
from quorumlog.cli.seconds import Seconds

if TYPE_CHECKING:
    from rich.console import RenderableType

    from quorumlog.admin.diagnosis.rates import Rates

SHOWN_MAX = 15


@click.command()
@click.option(
    "--interval", "interval_s", type=Seconds(min=0.5), default=2.0, show_default=True, help="Duration of each measurement."
)
@click.option("--once", is_flag=True, help="Measure for one interval, print the result and stop.")
@admin_option
@output_option
def top(interval_s: float, once: bool, admin: Admin, output: str) -> None:
    """Show the partitions that receive most records now, and whether the groups keep up, until Ctrl-C.

    Without a terminal, and as JSON, the result of one interval is printed.

    \b
        quorumlog cluster top
        quorumlog cluster top --once --interval 10 --output json
    """
    from rich.console import Console
    from rich.live import Live

    reports = measurements(admin, interval_s)
    console = Console(highlight=False, markup=False)
    if not once and output == "table" and sys.stdout.isatty():
        with (
            contextlib.suppress(KeyboardInterrupt),
            Live("measuring", console=console, auto_refresh=False, screen=True) as screen,
        ):
            for report in reports:
                screen.update(
                    printable(f"no answer: {report}") if isinstance(report, AdminError) else _render(report), refresh=True
                )
    elif isinstance(report := next(reports), AdminError):
        raise report
    elif output != "table":
        print_data(output, plain(report))
    else:
        console.print(_render(report))


def measurements(admin: Admin, interval_s: float) -> "Iterator[Rates | AdminError]":
    """Yield the traffic rates of each interval endlessly, or the AdminError that prevented a measurement.

    Only a failure of the first snapshot is raised.
    """
    from quorumlog.admin.diagnosis.rates import rates, take_snapshot

    before = take_snapshot(admin)
    while True:
        time.sleep(interval_s)
        try:
            after = take_snapshot(admin)
        except AdminError as error:
            yield error
        else:
            yield rates(before, after)
            before = after


def _render(report: "Rates") -> "RenderableType":
    """Render the rates as a line with the total, followed by tables of nodes, partitions and groups."""
    from rich.console import Group

    groups = [plain(group) | {"caught_up_in": age(group.caught_up_in_s)} for group in report.groups[:SHOWN_MAX]]
    partitions = [
        plain(partition) | {"partition": with_hyphen(partition.partition)} for partition in report.partitions[:SHOWN_MAX]
    ]
    return Group(
        f"{report.records_per_s:.0f} records per second\n",
        table_of(plain(report.nodes), ("node", "records_per_s")),
        "",
        table_of(partitions, ("partition", "leader", "records_per_s")),
        "",
        table_of(groups, ("group", "lag", "change_per_s", "caught_up_in")),
    )
