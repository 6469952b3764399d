"""`quorumlog balance`: even out the load of the nodes. The controller does the work."""

from collections.abc import Sequence
from functools import partial

import click

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.balance import Load, Plan, PlannedMove
from quorumlog.admin.json_values import plain
from quorumlog.admin.units import size_text
from quorumlog.admin.waiting import STALLED_S
from quorumlog.admin.wording import counted
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.options import admin_option, confirm_action, removal_options, throttle_option
from quorumlog.cli.output import output_option, print_data, print_rows, say
from quorumlog.cli.progress import TERMINAL, notify
from quorumlog.cli.stopping import stall_timeout

SHOWN_MAX = 20  # moves in the table
NODE_COLUMNS = ("node", "replicas", "leaders", "disk", "traffic")
MOVE_COLUMNS = ("partition", "from", "to", "copied", "reason")


@click.group(cls=AliasedGroup)
def balance() -> None:
    """Even out replicas, leaders, disk space and traffic between the nodes.

    \b
    quorumlog balance plan                fill a new node: show the reassignments ...
    quorumlog balance run --wait          ... and carry them out
    quorumlog balance run --continuous    do this from now on, whenever the load is uneven
    """


@balance.command()
@admin_option
@output_option
def plan(admin: Admin, output: str) -> None:
    """Show what `balance run` would move, and why. Changes nothing.

    \b
    quorumlog balance plan
    """
    state = admin.balance.plan()
    if output != "table":
        print_data(output, plain(state))
        return
    if state.waits_for:
        raise AdminError(f"nothing can be planned now: {state.waits_for}")
    _print_nodes(state.before, state.after)
    moves = state.moves
    if not moves:
        say("the load is even: there is nothing to move")
        return
    print_rows([_move_row(move) for move in moves[:SHOWN_MAX]], "table", columns=MOVE_COLUMNS)
    if len(moves) > SHOWN_MAX:
        say(f"and {len(moves) - SHOWN_MAX} more; --output json shows them")
    more = "" if state.is_complete else "at least "
    copied = sum(move.copied_bytes for move in moves)
    say(
        f"{more}{counted(len(moves), 'reassignment, which copies', 'reassignments, which copy')} "
        f"{size_text(copied)}; begin them with: quorumlog balance run"
    )


@balance.command()
@click.option("--continuous", is_flag=True, help="Keep the balancer on: it moves replicas whenever the load is uneven.")
@throttle_option
@click.option("--wait", is_flag=True, help="Wait until the load is even, show the progress, and remove the throttle.")
@removal_options
@admin_option
def run(continuous: bool, speed: int | None, wait: bool, dry_run: bool, yes: bool, admin: Admin) -> None:
    """Move replicas and leaderships until the load is even, a few at a time.

    The controller does the work, even after this command has exited. It pauses while a node is down or a partition is
    under-replicated. Without --wait, a throttle applies until `quorumlog topics reassignments --lift-throttles` removes it.

    --wait exits with status 1 if nothing moves for five minutes. With --timeout it waits for that time instead.

    Example: quorumlog balance run --throttle 20MB/s --wait
    """
    state = admin.balance.plan()
    action = f"begin {'at least ' * (not state.is_complete)}{counted(len(state.moves), 'reassignment')}"
    action += ", and balance from now on" * continuous + (f"; it waits first: {state.waits_for}" if state.waits_for else "")
    if dry_run and state.moves:
        print_rows([_move_row(move) for move in state.moves[:SHOWN_MAX]], "table", columns=MOVE_COLUMNS)
    if not confirm_action(
        action, dry_run=dry_run, yes=yes, check=partial(admin.balance.start, continuous=continuous, validate_only=True)
    ):
        return
    topics = admin.balance.topics_of(state) if speed else []
    if topics:
        admin.moves.throttle(topics, speed)
    admin.balance.start(continuous=continuous)
    if wait:
        admin.balance.wait(len(state.moves), TERMINAL, stall_timeout(STALLED_S))
        if topics:
            admin.moves.throttle(topics, None)
        say("the balance has ended")
        notify("`quorumlog balance status` shows the load of each node")
    elif state.waits_for:
        say(f"the balance begins later: {state.waits_for}")
    else:
        say(
            f"{counted(len(state.moves), 'reassignment begins', 'reassignments begin')}; "
            "quorumlog balance status shows the progress"
        )


@balance.command()
@admin_option
@output_option
def status(admin: Admin, output: str) -> None:
    """Show the load of each node, whether replicas are moving, and what the balancer waits for.

    \b
    quorumlog balance status
    """
    state = admin.balance.plan()
    if output != "table":
        print_data(output, plain(state))
        return
    _print_nodes(state.before, state.before)
    say(f"continuous balance: {'on' if state.is_continuous else 'off'}")
    say(_activity(state))


@balance.command()
@removal_options
@admin_option
def stop(dry_run: bool, yes: bool, admin: Admin) -> None:
    """Stop balancing replicas, and cancel the balancer's reassignments in progress. Finished ones are not undone.

    Example: quorumlog balance stop
    """
    moving = len(admin.balance.plan().moving)
    action = f"turn the balance off, and cancel {counted(moving, 'reassignment')}"
    if confirm_action(action, dry_run=dry_run, yes=yes, check=partial(admin.balance.stop, validate_only=True)):
        admin.balance.stop()
        say(f"the balance is off; {counted(moving, 'reassignment was', 'reassignments were')} cancelled")


def _activity(state: Plan) -> str:
    """Describe in one line what the balancer is doing: waiting, moving replicas, or idle."""
    moving = ", ".join(state.moving)
    if state.waits_for:
        return f"waiting: {state.waits_for}" + (f"; moves in progress: {moving}" if moving else "")
    if state.is_running:
        return f"moving {moving or 'nothing yet'}; {counted(len(state.moves), 'reassignment follows', 'reassignments follow')}"
    return (
        f"idle; `quorumlog balance plan` shows {counted(len(state.moves), 'useful reassignment')}"
        if state.moves
        else "idle: the load is even"
    )


def _print_nodes(before: Sequence[Load], after: Sequence[Load]) -> None:
    """Print a table of each node's load, with "old -> new" where a value differs."""
    rows = [
        {
            "node": old.node_id,
            "replicas": _change(str(old.replicas), str(new.replicas)),
            "leaders": _change(str(old.leaders), str(new.leaders)),
            "disk": _change(size_text(old.disk_bytes), size_text(new.disk_bytes)),
            "traffic": _change(f"{size_text(old.traffic_bytes_per_s)}/s", f"{size_text(new.traffic_bytes_per_s)}/s"),
        }
        for old, new in zip(before, after, strict=True)
    ]
    print_rows(rows, "table", columns=NODE_COLUMNS)


def _change(old: str, new: str) -> str:
    """Return "old -> new", or only the value if both are equal."""
    return old if old == new else f"{old} -> {new}"


def _move_row(move: PlannedMove) -> dict[str, object]:
    return {
        "partition": f"{move.topic}-{move.partition}",
        "from": move.replicas,
        "to": move.target,
        "copied": size_text(move.copied_bytes),
        "reason": move.reason,
    }
