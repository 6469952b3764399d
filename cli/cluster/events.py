"""`quorumlog cluster events`: what the controller decided, and why."""

import json
import time
from collections.abc import Iterator, Mapping
from typing import Any

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.configs.every_broker import settings_of_all
from quorumlog.cli.groups.resets import Ago, At, Goal, goal
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_data, print_item, printable
from quorumlog.cli.python_client import with_retries
from quorumlog.cli.topics.compaction import utc_text

NAME = "quorumlog.events"
PAUSE_S = 1.0

Event = Mapping[str, Any]


@click.command()
@click.option("--since", type=goal, metavar="AGE|TIME", help="Only events from then on, such as 15m or 2026-01-31T12:00Z.")
@click.option("--topic", help="Only events of this topic.")
@click.option("--follow", is_flag=True, help="Continue with new events until Ctrl-C.")
@bootstrap_option
@output_option
def events(since: Goal | None, topic: str | None, follow: bool, bootstrap_servers: Servers, output: str) -> None:
    """Show what the controller decided, and why: leaders, in-sync sets, nodes, topics, settings, moves, voters.

    \b
        quorumlog cluster events --since 1h
        quorumlog cluster events --topic orders --follow

    Each node remembers about 5,000 changes, at most since its start. With --follow, JSON has one event per line. Nodes that
    do not keep the metadata log have no events of voters.
    """
    since_ms = _time_ms(since)
    shown = (one for one in _pages(bootstrap_servers, since_ms, follow) if _is_wanted(one, since_ms, topic))
    if output != "table" and not follow:
        print_data(output, list(shown))
        return
    try:
        for event in shown:
            if output == "table":
                click.echo(printable(line(event)))
            else:
                print_item(output, event)
    except KeyboardInterrupt:
        return


def _time_ms(since: Goal | None) -> int:
    match since:
        case None:
            return 0
        case Ago(seconds):
            return round(1000 * (time.time() - seconds))
        case At(timestamp_ms):
            return timestamp_ms
        case _:
            raise click.BadParameter("expected is an age like 2h, or a time like 2026-01-31T12:00Z", param_hint="--since")


def _is_wanted(event: Event, since_ms: int, topic: str | None) -> bool:
    return (event["time_ms"] or 0) >= since_ms and topic in (None, event["topic"])


def _pages(servers: Servers, since_ms: int, follow: bool) -> Iterator[Event]:
    """All events of a node, and with `follow` those that come. Another node continues if the first one fails."""
    name = NAME
    while True:
        entries = with_retries(servers, lambda client, name=name: settings_of_all(client, [name]))  # type: ignore[misc]
        page = next((json.loads(entry.value) for entry in entries if entry.name == name), None)
        if page is None:
            raise click.ClickException("the node does not know this request: its version is older")
        if name == NAME and since_ms and page["first_time_ms"] > since_ms:
            click.echo(f"the node that responded knows the events since {utc_text(page['first_time_ms'])}", err=True)
        yield from page["events"]
        if page["is_last"]:
            if not follow:
                return
            time.sleep(PAUSE_S)
        name = f"{NAME}.{page['next_index']}"


def line(event: Event) -> str:
    """The time, the subject, what happened to it, and why."""
    subject = "cluster"
    if event["topic"] is not None:
        subject = event["topic"] if event["partition"] is None else f"{event['topic']}-{event['partition']}"
    elif event["kind"] == "node":
        subject = f"node {event['node']}"
    reason = f" ({event['reason']})" if event["reason"] else ""
    at = utc_text(event["time_ms"]) if event["time_ms"] else "unknown time"
    return f"{at}  {event['kind']:8} {subject}: {event['what']}{reason}"
