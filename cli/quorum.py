"""`quorumlog quorum`: the voters of the metadata quorum, and how they change."""

from collections.abc import Sequence

import click

from quorumlog.admin import Admin, Servers
from quorumlog.admin.connection import split_address
from quorumlog.admin.json_values import plain
from quorumlog.admin.quorum import COPY_S, START_S, present_tolerance, require_voter, tolerance, voters_of
from quorumlog.admin.wording import counted, ids_text
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.options import admin_of, admin_option, confirm_action, connection_option, node_argument, removal_options
from quorumlog.cli.output import output_option, print_rows, say, watch_option
from quorumlog.cli.progress import TERMINAL
from quorumlog.cli.seconds import Seconds
from quorumlog.cli.stopping import has_own_timeout

COLUMNS = ("id", "role", "state", "entries_behind", "address", "storage_id")

timeout_option = click.option(
    "--timeout",
    type=Seconds(min=1),
    default=COPY_S,
    show_default=True,
    help="Maximum time for the node to copy the metadata log. Without this option, the command fails if the copy has not "
    "begun within 20 seconds.",
)


@click.group(cls=AliasedGroup)
def quorum() -> None:
    """Show the voters of the metadata quorum, and change them while the cluster runs.

    The voters elect the controller. The cluster needs a majority of them: three voters tolerate one failure, and five tolerate
    two. A node can become a voter if it keeps the metadata log (setting quorum_learner = true).
    """


@quorum.command("describe")
@watch_option
@admin_option
@output_option
def status(admin: Admin, output: str) -> None:
    """List the voters, and the other nodes. Example: quorumlog quorum describe

    \b
    leader      the voter that is the active controller
    voter       it elects the controller, and a majority of the voters must have each change
    uncounted   a voter whose disk was replaced; it counts when it has copied the metadata log
    learner     it keeps the metadata log, and can become a voter
    observer    it only follows the metadata, or it is not a voter and is down

    The state is down for a node that has stopped, that the controller cannot reach, or that is still starting.
    """
    members = admin.quorum.members()
    print_rows(plain(members), output, columns=COLUMNS)
    if output == "table":
        say(f"{counted(len(voters_of(members)), 'voter')}; {present_tolerance(members)}")


@quorum.command()
@node_argument
@timeout_option
@removal_options
@connection_option
def add(node_id: int, yes: bool, timeout: float, dry_run: bool, bootstrap_servers: Servers) -> None:
    """Make a running node a voter, as soon as it has the metadata log. Example: quorumlog quorum add 4"""
    admin = admin_of(bootstrap_servers)
    voters = admin.quorum.voters()
    if node_id in voters:
        raise click.ClickException(f"node {node_id} is a voter already; the voters are {ids_text(voters)}")
    if not _may_change(admin, voters, sorted({*voters, node_id}), dry_run=dry_run, yes=yes):
        return
    _add(admin, node_id, timeout)
    _say_voters(admin)


@quorum.command()
@node_argument
@removal_options
@admin_option
def remove(node_id: int, yes: bool, dry_run: bool, admin: Admin) -> None:
    """Take a node out of the voters. It can be down. It stays in the cluster as a broker. Example: quorumlog quorum remove 4"""
    voters = admin.quorum.voters()
    require_voter(node_id, voters)
    if not _may_change(admin, voters, [voter for voter in voters if voter != node_id], dry_run=dry_run, yes=yes):
        return
    admin.quorum.remove(node_id)
    _say_voters(admin)


@quorum.command()
@click.argument("old", type=click.IntRange(min=0))
@click.argument("new", type=click.IntRange(min=0))
@timeout_option
@removal_options
@connection_option
def replace(old: int, new: int, yes: bool, timeout: float, dry_run: bool, bootstrap_servers: Servers) -> None:
    """Make the node NEW a voter, then take OLD out of the voters. Example, if node 3 is lost: quorumlog quorum replace 3 4

    If the command is interrupted in between, run it again.
    """
    admin = admin_of(bootstrap_servers)
    voters = admin.quorum.voters()
    if old == new:
        raise click.UsageError("OLD and NEW are the same node. A voter that returns with an empty disk needs no command")
    if old not in voters and new in voters:  # still an error, because OLD may be mistyped
        click.echo(f"node {new} is a voter already: an earlier run may have completed this replacement", err=True)
    require_voter(old, voters)
    if not _may_change(admin, voters, sorted({*voters, new} - {old}), dry_run=dry_run, yes=yes):
        return
    if new not in voters:
        _add(admin, new, timeout)
    admin.quorum.remove(old)
    _say_voters(admin)


@quorum.command("alter")
@node_argument
@click.argument("address", metavar="HOST:PORT")
@admin_option
def update(node_id: int, address: str, admin: Admin) -> None:
    """Give a voter another address, where other nodes reach it. Example: quorumlog quorum alter 2 node2.example:9192

    The voter must respond there already. A voter that restarts with a new peer_advertised does not need this command.
    """
    if split_address(address) is None:
        raise click.UsageError(f"the address is {address!r}; expected HOST:PORT")
    require_voter(node_id, admin.quorum.voters())
    admin.quorum.update(node_id, address)
    click.echo(f"all nodes reach voter {node_id} at {address} from now on")
    click.echo(f"Write this into the configuration of node {node_id}, for later starts: peer_advertised = {address}")
    _say_voters(admin)


def _may_change(admin: Admin, before: Sequence[int], after: Sequence[int], *, dry_run: bool, yes: bool) -> bool:
    """Print the voter set before and after a change, and return whether to make it: after confirmation, and not in a dry run."""
    click.echo(f"voters now: {ids_text(before)} ({present_tolerance(admin.quorum.members())})", err=True)
    click.echo(f"voters then: {ids_text(after)} ({tolerance(len(after)) if after else 'there must be one'})", err=True)
    if dry_run:  # the change itself waits for a node that is still starting
        _check(admin, after)
    return confirm_action("change the voters", dry_run=dry_run, yes=yes, also_scripts=True)


def _check(admin: Admin, voters: Sequence[int]) -> None:
    """Raise ClickException unless all these nodes keep the metadata log and a majority of them is up."""
    members = {member.id: member for member in admin.quorum.members()}
    if unfit := [node for node in voters if node not in members or members[node].role == "observer"]:
        raise click.ClickException(f"node {unfit[0]} does not keep the metadata log: it must run with quorum_learner = true")
    up = sum(members[node].state == "up" and members[node].role != "uncounted" for node in voters)
    if up <= len(voters) // 2:
        raise click.ClickException(f"only {up} of {len(voters)} voters would be up, which is no majority")


def _add(admin: Admin, node_id: int, timeout_s: float) -> None:
    admin.quorum.add(node_id, TERMINAL, timeout_s=timeout_s, start_s=timeout_s if has_own_timeout() else START_S)


def _say_voters(admin: Admin) -> None:
    """Print the current voters and, if their number is odd, the `voters` setting to write into each node's configuration.

    A starting node needs the address of some voter, and a voter with an empty disk must know all of them.
    """
    members = admin.quorum.members()
    voters = voters_of(members)
    addresses = {member.id: member.address for member in members if member.address is not None}
    say(f"the voters are {ids_text(voters)}; {present_tolerance(members)}")
    if len(voters) % 2 and set(voters) <= addresses.keys():
        setting = ",".join(f"{voter}@{addresses[voter]}" for voter in voters)
        say(f"Write this into the configuration of all nodes, for later starts: voters = {setting}")
