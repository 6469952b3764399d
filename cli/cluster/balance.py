"""`quorumlog balance`: even out the load of the nodes. The controller does the work; these commands show it, begin it and end it.

The controller describes the balance as a setting of all brokers, which is returned only if it is requested by name.
"""

import sys
import time
from collections.abc import Mapping, Sequence
from typing import Any

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.cluster.large_state import state_in
from quorumlog.cli.cluster.nodes.service import throttle
from quorumlog.cli.configs.every_broker import DELETE, SET, alter_all, settings_of_all
from quorumlog.cli.options import bootstrap_option, rate
from quorumlog.cli.output import output_option, print_data, print_rows, size_text
from quorumlog.cli.python_client import with_retries

STATE, RUN, CONTINUOUS = "quorumlog.balance.state", "quorumlog.balance.run", "quorumlog.balance.data.enable"
SHOWN_MAX = 20  # moves in the table
CHECK_S = 2.0  # the controller makes a plan for each answer
NODE_COLUMNS = ("node", "replicas", "leaders", "disk", "traffic")
MOVE_COLUMNS = ("partition", "from", "to", "copied", "reason")


@click.group()
def balance() -> None:
    """Even out replicas, leaders, disk space and traffic between the nodes.

    \b
    quorumlog balance plan                fill a new node: show the moves ...
    quorumlog balance run --wait          ... and carry them out
    quorumlog balance run --continuous    do this from now on, whenever the load is uneven
    """


@balance.command()
@bootstrap_option
@output_option
def plan(bootstrap_servers: Servers, output: str) -> None:
    """Show what `balance run` would move, and why. Changes nothing.

    \b
    quorumlog balance plan
    """
    state = read_balance(bootstrap_servers)
    if output != "table":
        print_data(output, state)
        return
    if state["waits_for"]:
        raise click.ClickException(f"nothing can be planned now: {state['waits_for']}")
    _print_nodes(state["before"], state["after"])
    moves = state["moves"]
    if not moves:
        click.echo("the load is even: there is nothing to move")
        return
    print_rows([_move_row(move) for move in moves[:SHOWN_MAX]], "table", columns=MOVE_COLUMNS)
    if len(moves) > SHOWN_MAX:
        click.echo(f"and {len(moves) - SHOWN_MAX} more; --output json shows them")
    more = "" if state["is_complete"] else "at least "
    click.echo(f"{more}{len(moves)} moves, which copy {size_text(_copied(moves))}; begin them with: quorumlog balance run")


@balance.command()
@click.option("--continuous", is_flag=True, help="Also from now on, whenever the load is uneven.")
@click.option("--throttle", "speed", type=rate, metavar="RATE", help="Maximum rate at which each node copies, such as 10MB/s.")
@click.option("--wait", is_flag=True, help="Wait until the load is even, show the progress, and remove the throttle.")
@bootstrap_option
def run(continuous: bool, speed: int | None, wait: bool, bootstrap_servers: Servers) -> None:
    """Move replicas and leaderships until the load is even, a few at a time.

    The controller does the work, also after this command has ended. It pauses while a node is down or a partition is
    under-replicated. Without --wait, a throttle applies until `quorumlog topics moves --lift-throttles` removes it.

    Example: quorumlog balance run --throttle 20MB/s --wait
    """
    state = read_balance(bootstrap_servers)
    topics = _throttled(bootstrap_servers, state) if speed else []
    if topics:
        with_retries(bootstrap_servers, lambda client: throttle(client, topics, speed))
    changes = [(RUN, SET, "true"), *([(CONTINUOUS, SET, "true")] if continuous else [])]
    with_retries(bootstrap_servers, lambda client: alter_all(client, changes))
    if wait:
        _wait(bootstrap_servers, len(state["moves"]))
        if topics:
            with_retries(bootstrap_servers, lambda client: throttle(client, topics, None))
        click.echo("the balance has ended")
    elif state["waits_for"]:
        click.echo(f"the balance begins later: {state['waits_for']}")
    else:
        click.echo(f"{len(state['moves'])} moves begin; quorumlog balance status shows the progress")


@balance.command()
@bootstrap_option
@output_option
def status(bootstrap_servers: Servers, output: str) -> None:
    """Show the load of each node, whether replicas are moving, and what the balancer waits for.

    \b
    quorumlog balance status
    """
    state = read_balance(bootstrap_servers)
    if output != "table":
        print_data(output, state)
        return
    _print_nodes(state["before"], state["before"])
    click.echo(f"continuous balance: {'on' if state['is_continuous'] else 'off'}")
    click.echo(_activity(state))


@balance.command()
@bootstrap_option
def stop(bootstrap_servers: Servers) -> None:
    """Turn the balance of replicas off, and cancel its moves in progress. What has moved stays.

    Example: quorumlog balance stop
    """
    moving = len(read_balance(bootstrap_servers)["moving"])
    with_retries(bootstrap_servers, lambda client: alter_all(client, [(RUN, DELETE, None), (CONTINUOUS, DELETE, None)]))
    click.echo(f"the balance is off; {moving} moves were cancelled")


def read_balance(servers: Servers) -> dict[str, Any]:
    """What the controller says. Raises ClickException if the cluster has no such balancer."""
    entries = with_retries(servers, lambda client: settings_of_all(client, [STATE]))
    if (state := state_in({entry.name: entry.value for entry in entries}, STATE)) is not None:
        return state
    raise click.ClickException(
        "this cluster does not describe its balance: its nodes are not quorumlog, or older than this command"
    )


def _activity(state: Mapping[str, Any]) -> str:
    moving = ", ".join(state["moving"])
    if state["waits_for"]:
        return f"waiting: {state['waits_for']}" + (f"; moves in progress: {moving}" if moving else "")
    if state["is_running"]:
        return f"moving {moving or 'nothing yet'}; {len(state['moves'])} moves follow"
    return (
        f"idle; `quorumlog balance plan` shows {len(state['moves'])} useful moves" if state["moves"] else "idle: the load is even"
    )


def _throttled(servers: Servers, state: Mapping[str, Any]) -> list[str]:
    """The topics that will move: all, as long as the plan is not known to its end."""
    if state["is_complete"] and not state["waits_for"]:
        return sorted({move["topic"] for move in state["moves"]})
    return sorted(with_retries(servers, lambda client: client.list_topics()))


def _wait(servers: Servers, planned: int) -> None:
    reason = ""
    with click.progressbar(length=max(planned, 1), label="balancing", show_eta=False, file=sys.stderr) as bar:
        while (state := read_balance(servers))["is_running"]:
            if state["waits_for"] not in ("", reason):
                reason = state["waits_for"]
                click.echo(f"\nwaiting: {reason}", err=True)
            bar.update(max(0, planned - len(state["moves"]) - len(state["moving"]) - bar.pos))
            time.sleep(CHECK_S)
        bar.update(max(planned, 1) - bar.pos)


def _print_nodes(before: Sequence[Mapping[str, Any]], after: Sequence[Mapping[str, Any]]) -> None:
    rows = [
        {
            "node": old["node_id"],
            "replicas": _change(str(old["replicas"]), str(new["replicas"])),
            "leaders": _change(str(old["leaders"]), str(new["leaders"])),
            "disk": _change(size_text(old["disk_bytes"]), size_text(new["disk_bytes"])),
            "traffic": _change(f"{size_text(old['traffic_bytes_per_s'])}/s", f"{size_text(new['traffic_bytes_per_s'])}/s"),
        }
        for old, new in zip(before, after, strict=True)
    ]
    print_rows(rows, "table", columns=NODE_COLUMNS)


def _change(old: str, new: str) -> str:
    return old if old == new else f"{old} -> {new}"


def _move_row(move: Mapping[str, Any]) -> dict[str, Any]:
    return {
        "partition": f"{move['topic']}-{move['partition']}",
        "from": move["replicas"],
        "to": move["target"],
        "copied": size_text(move["copied_bytes"]),
        "reason": move["reason"],
    }


def _copied(moves: Sequence[Mapping[str, Any]]) -> int:
    return sum(move["copied_bytes"] for move in moves)
