"""`quorumlog groups explain`: who reads what, how fast, and what holds the group back."""

import time
from contextlib import closing
from typing import Any

import click
from confluent_kafka import IsolationLevel

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import admin_client, cluster_at, consumer
from quorumlog.cli.groups.commits import last_commits
from quorumlog.cli.groups.description import Description, describe_group
from quorumlog.cli.groups.findings import age, findings
from quorumlog.cli.groups.lags import LATEST, ONE_RECORD, first_unread, offsets, unread_offsets
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_data, print_rows, printable

MEMBER_COLUMNS = ("member", "client", "host", "partitions", "lag", "waiting", "last_commit")
SHOWN_MAX = 20


@click.command()
@click.argument("group")
@bootstrap_option
@output_option
def explain(group: str, bootstrap_servers: Servers, output: str) -> None:
    """Say in plain words what holds GROUP back, and show how far behind each member is.

    \b
    waiting       age of the oldest record that is not read yet
    last commit   as far as `__consumer_offsets` shows it

    \b
    Why does the group `billing` lag?
        quorumlog groups explain billing
    """
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        description = describe_group(client, bootstrap_servers, group)
        places = [(row["topic"], row["partition"]) for row in description.shown["partitions"] if row["log_end"] is not None]
        stable = offsets(client, places, LATEST, isolation_level=IsolationLevel.READ_COMMITTED)
        commits = last_commits(bootstrap_servers, group, description.topics)
        with closing(consumer(bootstrap_servers, ONE_RECORD)) as reader:
            written = first_unread(reader, unread_offsets(description.shown["partitions"], description.logs))
    report = complete(description, stable, commits, written, time.time())
    if output != "table":
        print_data(output, report)
        return
    click.echo("\n".join(printable(sentence) for sentence in report["findings"]))
    if report["members"]:
        click.echo()
        rows = [_shown(member) for member in sorted(report["members"], key=lambda one: -one["lag"])]
        print_rows(rows[:SHOWN_MAX], "table", columns=MEMBER_COLUMNS)


def complete(
    description: Description,
    stable: dict[tuple[str, int], int],
    commits: dict[tuple[str, int], int],
    written: dict[tuple[str, int], int],
    now_s: float,
) -> dict[str, Any]:
    """The description with times in seconds before now, the lag of each member, and the findings."""

    def since(time_ms: int | None) -> float | None:
        return None if time_ms is None else round(max(0.0, now_s - time_ms / 1000), 1)

    partitions = []
    for row in description.shown["partitions"]:
        place = row["topic"], row["partition"]
        times = {"waiting_s": since(written.get(place)) if row["lag"] else 0.0, "last_commit_s": since(commits.get(place))}
        ends = {"log_start": description.logs.starts.get(place), "stable_end": stable.get(place)}
        partitions.append(row | ends | times | {"has_leader": row["log_end"] is not None})
    members = [
        member | _sums([row for row in partitions if row["member"] == member["member"]])
        for member in description.shown["members"]
    ]
    report = description.shown | {"members": members, "partitions": partitions}
    return {"findings": findings(report)} | report


def _sums(partitions: list[dict[str, Any]]) -> dict[str, Any]:
    """Of one member."""
    waiting = [row["waiting_s"] for row in partitions if row["waiting_s"] is not None]
    commits = [row["last_commit_s"] for row in partitions if row["last_commit_s"] is not None]
    return {
        "lag": sum(row["lag"] or 0 for row in partitions),
        "waiting_s": max(waiting, default=None),
        "last_commit_s": min(commits, default=None),
    }


def _shown(member: dict[str, Any]) -> dict[str, Any]:
    times = {"waiting": age(member["waiting_s"]), "last_commit": age(member["last_commit_s"])}
    return member | times | {"partitions": len(member["assigned"])}
