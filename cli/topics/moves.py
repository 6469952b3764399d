"""`quorumlog topics reassign | reassignments | elect`: where partitions live and who leads them."""

from collections.abc import Iterable, Sequence
from functools import partial

import click

from quorumlog.admin import Admin, AdminError, ErrorCode, TopicPartition, previews
from quorumlog.admin.waiting import STALLED_S
from quorumlog.admin.wording import counted, join_limited
from quorumlog.cli.names import TopicArgument
from quorumlog.cli.options import (
    Target,
    admin_option,
    confirm_action,
    parse_node_ids,
    parse_topic_partitions,
    rate,
    removal_options,
    resolve_target,
    will_ask,
)
from quorumlog.cli.output import output_option, print_result, print_rows, say, watch_option
from quorumlog.cli.progress import TERMINAL, notify
from quorumlog.cli.stopping import stall_timeout

BAR_WIDTH = 20


@click.command("reassign")
@click.argument("target", cls=TopicArgument, type=parse_topic_partitions, metavar="TOPIC[:PARTITION,...]")
@click.option(
    "--to", "nodes", type=parse_node_ids, metavar="NODE,...", help="New replicas. The first one is the preferred leader."
)
@click.option("--throttle", type=rate, metavar="RATE", help="Maximum rate at which each node copies, such as 10MB/s.")
@click.option("--cancel", is_flag=True, help="Cancel the reassignments in progress.")
@click.option("--wait", is_flag=True, help="Wait until the partitions have moved, and remove the throttle.")
@removal_options
@admin_option
def move(
    target: Target,
    nodes: list[int] | None,
    throttle: int | None,
    cancel: bool,
    wait: bool,
    dry_run: bool,
    yes: bool,
    admin: Admin,
) -> None:
    """Reassign partitions to other nodes while clients use them. The preferred leaders are distributed over them.

    A throttle applies until --wait, --cancel or `topics reassignments --lift-throttles` removes it.

    --wait exits with status 1 if nothing is copied for five minutes. With --timeout it waits for that time instead.

    \b
    quorumlog topics reassign orders --to 2,3,4 --throttle 20MB/s --wait
    quorumlog topics reassign orders:0,7 --to 4,2
    """
    from quorumlog.admin.moves import astray, spread

    if cancel == (nodes is not None) or (cancel and (throttle or wait)):
        raise click.UsageError("give either --to NODE,... (with --throttle, --wait), or --cancel")
    target = resolve_target(admin, target, yes=yes)
    topic = admin.topics.describe(target[0])
    if nodes is None:
        _cancel(admin, topic.places(target[1]), dry_run=dry_run, yes=yes)
        return
    wanted = spread(nodes, topic.places(target[1]))
    lines = [
        f"{partition}: {_ids(topic.partitions[partition.partition].replicas)} -> {_ids(new)}" for partition, new in wanted.items()
    ]
    action = f"reassign {counted(len(wanted), 'partition')} of {topic.name} to {_ids(nodes)}"
    if old_factors := {len(topic.partitions[partition.partition].replicas) for partition in wanted} - {len(nodes)}:
        change = f"the replication factor changes from {_ids(sorted(old_factors))} to {len(nodes)}"
        notify(f"{change}, because each node of --to gets a replica. `quorumlog balance run` only spreads the replicas")
    _warn_of_shared_hosts(admin, nodes)
    _warn_of_broken_links(admin, nodes)
    check = partial(admin.moves.start, wanted, validate_only=True)
    pin = partial(previews.of_replicas, admin, topic.name, target[1])
    if confirm_action(action, dry_run=dry_run, yes=yes, check=check, pin=pin):
        admin.moves.start(wanted, bytes_per_s=throttle)
    say(*lines)
    if dry_run or not wait:
        return
    states = admin.moves.wait(wanted, TERMINAL, stall_timeout(STALLED_S))
    admin.moves.lift_throttles([topic.name], ended=wanted)
    for partition, state in states.items():
        say(f"{partition}: on {_ids(state.replicas)}, in sync {_ids(sorted(state.in_sync))}, leader {state.leader}")
    if not_arrived := astray(wanted, states):
        raise AdminError(f"{not_arrived[0]} did not reach its new replicas: the move was changed or cancelled")


def _warn_of_shared_hosts(admin: Admin, nodes: Sequence[int]) -> None:
    try:
        hosts = {node: service.host for node, service in admin.nodes.services().items() if node in nodes and service.host}
    except AdminError:  # a reassignment needs no permission to read the settings of nodes
        return
    for host in sorted(set(hosts.values())):
        if len(shared := [node for node in hosts if hosts[node] == host]) > 1:
            notify(f"warning: the nodes {_ids(shared)} share the host {host}, so their replicas can fail together")


def _warn_of_broken_links(admin: Admin, nodes: Sequence[int]) -> None:
    if links := [link for link in admin.nodes.broken_links() if {link.source, link.target} <= set(nodes)]:
        notify(f"warning: the move may wait until a link is repaired: {links[0]}")


def _cancel(admin: Admin, partitions: Sequence[TopicPartition], *, dry_run: bool, yes: bool) -> None:
    """Cancel the reassignments of these partitions after confirmation. Raises AdminError if none is being moved."""
    moving = admin.moves.cancel(partitions, validate_only=True)
    if not moving:
        raise AdminError(f"no partition of {partitions[0].topic} is being moved")
    if confirm_action(f"cancel the reassignment of {join_limited(moving)}", dry_run=dry_run, yes=yes):
        say(*(f"{partition}: the move was cancelled" for partition in admin.moves.cancel(moving)))


@click.command("reassignments")
@click.option("--lift-throttles", is_flag=True, help="Remove the throttle from each topic without a reassignment in progress.")
@watch_option
@admin_option
@output_option
def moves(lift_throttles: bool, admin: Admin, output: str) -> None:
    """List the reassignments in progress, and how much of each partition is copied.

    \b
    quorumlog topics reassignments --watch 2
    """
    rows = [
        {
            "topic": partition.topic,
            "partition": str(partition),
            "from": copy.move.origin,
            "to": copy.move.to,
            "share": round(copy.share, 3),
        }
        | {"copied": f"{'#' * round(BAR_WIDTH * copy.share):.<{BAR_WIDTH}} {copy.share:4.0%}"}
        for partition, copy in admin.moves.copies().items()
    ]
    print_rows(rows, output, columns=("partition", "from", "to", "copied"))
    if lift_throttles:
        admin.moves.lift_throttles(admin.topics.all())


@click.command()
@click.argument("target", cls=TopicArgument, type=parse_topic_partitions, metavar="[TOPIC[:PARTITION,...]]", required=False)
@click.option("--unclean", is_flag=True, help="Elect any live replica for partitions without a leader. RECORDS CAN BE LOST.")
@removal_options
@admin_option
@output_option
def elect(target: Target | None, unclean: bool, dry_run: bool, yes: bool, admin: Admin, output: str) -> None:
    """Make the preferred replicas of a topic, or of all topics, the leaders.

    The exit status is 1 if an election is needed and fails.

    \b
    quorumlog topics elect orders
    quorumlog topics elect orders:3 --unclean
    """
    target = target and resolve_target(admin, target, yes=yes)
    partitions = admin.topics.describe(target[0]).places(target[1]) if target else None
    if dry_run or will_ask(yes=yes):
        topics = [admin.topics.describe(target[0])] if target else admin.topics.all().values()
        needed = [
            partition
            for topic in topics
            for partition in topic.places(target[1] if target else ())
            if (state := topic.partitions[partition.partition]).leader is None
            or not (unclean or state.leader == state.replicas[0])
        ]
        candidate = "any live replica, which can lose records," if unclean else "the preferred replica"
        if not confirm_action(
            f"elect {candidate} for {join_limited(needed) or 'no partition'}", dry_run=dry_run, yes=yes, output=output
        ):
            print_result(output, [{"partition": str(partition), "result": "would be elected"} for partition in needed])
            return
        partitions = needed  # not those that have lost their leader while the user was thinking
    results = admin.moves.elect(partitions, unclean=unclean)
    rows = [
        {"partition": str(partition), "result": error.message if error else "elected"} for partition, error in results.items()
    ]
    print_rows(rows, output, columns=("partition", "result"))
    if failed := [partition for partition, error in results.items() if error and error.code is not ErrorCode.election_not_needed]:
        raise AdminError(f"{len(failed)} of {len(results)} elections have failed, such as that of {failed[0]}")


def _ids(nodes: Iterable[int]) -> str:
    return ",".join(map(str, nodes))
