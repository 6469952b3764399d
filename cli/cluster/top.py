"""`quorumlog cluster top`: where the traffic is now, and which groups keep up with it."""

import sys
import time
from collections.abc import Mapping
from typing import Any

import click
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import admin_client, cluster_at, metadata
from quorumlog.cli.cluster.rates import Snapshot, rates
from quorumlog.cli.groups.findings import age
from quorumlog.cli.groups.lags import LATEST, offsets
from quorumlog.cli.groups.listing import group_rows
from quorumlog.cli.groups.lookup import list_all
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_data, table_of

SHOWN_MAX = 15


@click.command()
@click.option("--interval", "interval_s", type=click.FloatRange(min=0.5), default=2.0, show_default=True, metavar="SECONDS")
@click.option("--once", is_flag=True, help="Measure for one interval, print the result and stop.")
@bootstrap_option
@output_option
def top(interval_s: float, once: bool, bootstrap_servers: Servers, output: str) -> None:
    """Show the partitions that receive most records now, and whether the groups keep up, until Ctrl-C.

    Without a terminal, and as JSON, the result of one interval is printed.

    \b
        quorumlog cluster top
        quorumlog cluster top --once --interval 10 --output json
    """
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        if once or output != "table" or not sys.stdout.isatty():
            report = _measure(client, bootstrap_servers, take_snapshot(client, bootstrap_servers), interval_s)[1]
            if output != "table":
                print_data(output, report)
            else:
                _console().print(picture(report))
            return
        try:
            _live(client, bootstrap_servers, interval_s)
        except KeyboardInterrupt:
            return


def _measure(client: AdminClient, servers: Servers, before: Snapshot, interval_s: float) -> tuple[Snapshot, dict[str, Any]]:
    time.sleep(interval_s)
    after = take_snapshot(client, servers)
    return after, rates(before, after)


def _live(client: AdminClient, servers: Servers, interval_s: float) -> None:
    from rich.live import Live

    before = take_snapshot(client, servers)
    with Live("measuring", console=_console(), auto_refresh=False, screen=True) as screen:
        while True:
            try:
                before, report = _measure(client, servers, before, interval_s)
                screen.update(picture(report), refresh=True)
            except (KafkaException, TimeoutError, click.ClickException) as error:  # it goes on when the cluster does
                screen.update(f"no answer: {error}", refresh=True)


def _console() -> Any:
    from rich.console import Console

    return Console(highlight=False, markup=False)


def take_snapshot(client: AdminClient, servers: Servers) -> Snapshot:
    topics = metadata(client).topics
    leaders = {
        (name, number): partition.leader
        for name, topic in topics.items()
        for number, partition in topic.partitions.items()
        if partition.leader >= 0
    }
    ends = offsets(client, leaders, LATEST)
    time_s = time.monotonic()
    lags = {row["group"]: row["lag"] for row in group_rows(client, servers, list_all(client), with_time=False)}
    return Snapshot(time_s, ends, leaders, lags)


def picture(report: Mapping[str, Any]) -> Any:
    """A line for the whole, and tables for nodes, partitions and groups."""
    from rich.console import Group

    groups = [row | {"caught_up_in": age(row["caught_up_in_s"])} for row in report["groups"][:SHOWN_MAX]]
    return Group(
        f"{report['records_per_s']:.0f} records per second\n",
        table_of(report["nodes"], ("node", "records_per_s")),
        "",
        table_of(report["partitions"][:SHOWN_MAX], ("partition", "leader", "records_per_s")),
        "",
        table_of(groups, ("group", "lag", "change_per_s", "caught_up_in")),
    )
