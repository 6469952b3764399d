"""`quorumlog quorum`: the voters of the metadata quorum, and how they change."""

import time
from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Any

import click
from click.core import ParameterSource

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.connection.reach import split_address
from quorumlog.cli.connection.request import send
from quorumlog.cli.options import bootstrap_option, connection_option
from quorumlog.cli.output import output_option, print_data, print_rows, watch_option
from quorumlog.cli.python_client import with_retries

COLUMNS = ("id", "role", "state", "entries_behind", "address", "storage_id")
ATTEMPT_S = 3.0  # within the time that a node has to respond
PAUSE_S = 0.5
START_S = 20.0  # for a node that was just started to begin copying the log

node_argument = click.argument("node_id", type=click.IntRange(min=0), metavar="ID")
yes_option = click.option("--yes", is_flag=True, help="Change the voters without confirmation.")
timeout_option = click.option(
    "--timeout",
    type=click.FloatRange(min=1),
    default=300.0,
    show_default=True,
    metavar="SECONDS",
    help="Time to copy the log. Without this option, a node that has not begun within 20 seconds is given up.",
)


@click.group()
def quorum() -> None:
    """Show the voters of the metadata quorum, and change them while the cluster runs.

    The voters elect the controller. The cluster needs a majority of them: of three voters one can fail, of five two. A node can
    become a voter if it keeps the metadata log (setting quorum_learner = true).
    """


@quorum.command()
@watch_option
@bootstrap_option
@output_option
def status(bootstrap_servers: Servers, output: str) -> None:
    """List the voters, and the other nodes. Example: quorumlog quorum status

    \b
    leader      the voter that is the active controller
    voter       it elects the controller, and a majority of the voters must have each change
    uncounted   a voter whose disk was replaced; it counts when it has copied the metadata log
    learner     it keeps the metadata log, and can become a voter
    observer    it only follows the metadata, or it is no voter and is down

    The state is down for a node that has stopped, that the controller cannot reach, or that is still starting.
    """
    rows = read_rows(bootstrap_servers)
    if output != "table":
        print_data(output, rows)
        return
    voters = voters_of(rows)
    print_rows(rows, "table", columns=COLUMNS)
    click.echo(f"{len(voters)} voters; {present_tolerance(rows)}")


@quorum.command()
@node_argument
@yes_option
@timeout_option
@connection_option
def add(node_id: int, yes: bool, timeout: float, bootstrap_servers: Servers) -> None:
    """Make a running node a voter, as soon as it has the metadata log. Example: quorumlog quorum add 4"""
    voters = voters_of(read_rows(bootstrap_servers))
    if node_id in voters:
        raise click.ClickException(f"node {node_id} is a voter already; the voters are {_listed(voters)}")
    _confirm(voters, sorted({*voters, node_id}), yes=yes)
    _add(bootstrap_servers, node_id, timeout)
    _say_voters(bootstrap_servers)


@quorum.command()
@node_argument
@yes_option
@bootstrap_option
def remove(node_id: int, yes: bool, bootstrap_servers: Servers) -> None:
    """Take a node out of the voters. It can be down. It stays in the cluster as a broker. Example: quorumlog quorum remove 4"""
    voters = voters_of(read_rows(bootstrap_servers))
    _refuse_no_voter(node_id, voters)
    _confirm(voters, [voter for voter in voters if voter != node_id], yes=yes)
    _remove(bootstrap_servers, node_id)
    _say_voters(bootstrap_servers)


@quorum.command()
@click.argument("old", type=click.IntRange(min=0))
@click.argument("new", type=click.IntRange(min=0))
@yes_option
@timeout_option
@connection_option
def replace(old: int, new: int, yes: bool, timeout: float, bootstrap_servers: Servers) -> None:
    """Make the node NEW a voter, then take OLD out of the voters. Example, if node 3 is lost: quorumlog quorum replace 3 4

    If the command is interrupted in between, run it again.
    """
    voters = voters_of(read_rows(bootstrap_servers))
    if old == new:
        raise click.UsageError("OLD and NEW are the same node. A voter that returns with an empty disk needs no command")
    _refuse_no_voter(old, voters)
    _confirm(voters, sorted({*voters, new} - {old}), yes=yes)
    if new not in voters:
        _add(bootstrap_servers, new, timeout)
    _remove(bootstrap_servers, old)
    _say_voters(bootstrap_servers)


@quorum.command()
@node_argument
@click.argument("address", metavar="HOST:PORT")
@bootstrap_option
def update(node_id: int, address: str, bootstrap_servers: Servers) -> None:
    """Give a voter another address, where other nodes reach it. Example: quorumlog quorum update 2 node2.example:9192

    The voter must respond there already. One that starts with another peer_advertised needs no command.
    """
    place = split_address(address)
    if place is None:
        raise click.UsageError(f"the address is {address!r}; expected HOST:PORT")
    _refuse_no_voter(node_id, voters_of(read_rows(bootstrap_servers)))
    _update(bootstrap_servers, node_id, *place)
    click.echo(f"all nodes reach voter {node_id} at {address} from now on")
    click.echo(f"Write this into the configuration of node {node_id}, for later starts: peer_advertised = {address}")
    _say_voters(bootstrap_servers)


def rows_of(description: Mapping[str, Any]) -> list[dict[str, Any]]:
    """A row for each node, by id. The description is kafka-python's."""
    (partition,) = description["topics"][0]["partitions"]
    seats = {node["node_id"]: _address(node["listeners"][0]) for node in description["nodes"]}
    nodes = [(node, True) for node in partition["current_voters"]] + [(node, False) for node in partition["observers"]]
    end = max(node["log_end_offset"] for node, _ in nodes)

    def role(node: Mapping[str, Any], counts: bool) -> str:
        if counts:
            return "leader" if node["replica_id"] == partition["leader_id"] else "voter"
        if node["replica_id"] in seats:
            return "uncounted"
        return "learner" if node["log_end_offset"] >= 0 else "observer"

    rows = [
        {
            "id": node["replica_id"],
            "role": role(node, counts),
            "entries_behind": end - node["log_end_offset"] if node["log_end_offset"] >= 0 else None,
            "address": seats.get(node["replica_id"]),
            "storage_id": str(node["replica_directory_id"]),
        }
        for node, counts in nodes
    ]
    return sorted(rows, key=lambda row: row["id"])


def _address(listener: Mapping[str, Any]) -> str:
    return f"{listener['host']}:{listener['port']}"


def voters_of(rows: Sequence[Mapping[str, Any]]) -> list[int]:
    return [row["id"] for row in rows if row["role"] in ("leader", "voter", "uncounted")]


def tolerance(count: int) -> str:
    """What a quorum of so many voters survives."""
    failures = (count - 1) // 2
    sentence = "none can fail" if not failures else f"{failures} can fail"
    return sentence if count % 2 else f"{sentence}, as with {count - 1}: use an odd number"


def present_tolerance(rows: Sequence[Mapping[str, Any]]) -> str:
    """How many of the voters can fail, after those that are down or do not count."""
    voters = voters_of(rows)
    missing = [row["id"] for row in rows if row["id"] in voters and (row["state"] != "up" or row["role"] == "uncounted")]
    if not missing:
        return tolerance(len(voters))
    more = max(0, (len(voters) - 1) // 2 - len(missing))
    return f"down or uncounted: {_listed(missing)}; {more or 'no'} more can fail"


def read_rows(servers: Servers) -> list[dict[str, Any]]:
    """Those of `rows_of`, with the state of each node. Raises ClickException."""
    description, cluster = with_retries(servers, lambda client: (client.describe_metadata_quorum(), client.describe_cluster()))
    up = {broker["broker_id"] for broker in cluster["brokers"] if not broker.get("is_fenced")}
    return [row | {"state": "up" if row["id"] in up or row["role"] == "leader" else "down"} for row in rows_of(description)]


def has_own_timeout() -> bool:
    """Whether the user has given --timeout to the running command."""
    return click.get_current_context().get_parameter_source("timeout") is ParameterSource.COMMANDLINE


def _refuse_no_voter(node_id: int, voters: Sequence[int]) -> None:
    if node_id not in voters:
        raise click.ClickException(f"node {node_id} is no voter; the voters are {_listed(voters)}")


def _confirm(before: Sequence[int], after: Sequence[int], *, yes: bool) -> None:
    click.echo(f"voters now: {_listed(before)} ({tolerance(len(before))})", err=True)
    click.echo(f"voters then: {_listed(after)} ({tolerance(len(after)) if after else 'there must be one'})", err=True)
    if not yes:
        click.confirm("Change the voters?", abort=True, err=True)


def _listed(nodes: Sequence[int]) -> str:
    return ", ".join(map(str, nodes)) or "none"


def why_no_learner(rows: Sequence[Mapping[str, Any]], node_id: int) -> str | None:
    """Why the node cannot become a voter. None if it copies the metadata log, or has it."""
    row = next((row for row in rows if row["id"] == node_id), None)
    if row is None:
        return f"there is no node {node_id}; there are {_listed([row['id'] for row in rows])}"
    if row["role"] != "observer":
        return None
    if row["state"] != "up":
        return f"node {node_id} is down"
    return f"node {node_id} does not keep the metadata log; restart it with quorum_learner = true"


def _wait_for_learner(servers: Servers, node_id: int, deadline: float) -> None:
    """It may have just started. A request to add it would block other changes of the voters meanwhile."""
    said = ""
    while (reason := why_no_learner(read_rows(servers), node_id)) is not None:
        if time.monotonic() > deadline:
            raise click.ClickException(f"{reason}. The voters have not changed")
        if reason != said:
            click.echo(f"waiting up to {deadline - time.monotonic():.0f} s: {reason}", err=True)
        said = reason
        time.sleep(PAUSE_S)


def _add(servers: Servers, node_id: int, timeout_s: float) -> None:
    """Repeat the request while the node copies the log, and show the progress."""
    from kio.schema.add_raft_voter.v0.request import AddRaftVoterRequest
    from kio.schema.add_raft_voter.v0.response import AddRaftVoterResponse
    from kio.schema.errors import ErrorCode
    from kio.static.primitive import i32, i32Timedelta

    request = AddRaftVoterRequest(
        cluster_id=None,
        timeout=i32Timedelta.parse(timedelta(seconds=ATTEMPT_S)),
        voter_id=i32(node_id),
        voter_directory_id=None,
        listeners=(),
    )
    deadline, said = time.monotonic() + timeout_s, ""
    while True:
        _wait_for_learner(servers, node_id, deadline if has_own_timeout() else min(deadline, time.monotonic() + START_S))
        answer = send(servers, request, AddRaftVoterResponse)
        if not answer.error_code or answer.error_code is ErrorCode.duplicate_voter:  # an earlier attempt has succeeded late
            return
        message = answer.error_message or answer.error_code.name
        if answer.error_code is not ErrorCode.request_timed_out:
            raise click.ClickException(message)
        if time.monotonic() > deadline:
            raise click.ClickException(f"no result within {timeout_s:g} s: {message}")
        if message != said:
            click.echo(message, err=True)
        said = message
        time.sleep(PAUSE_S)


def _remove(servers: Servers, node_id: int) -> None:
    from kio.schema.remove_raft_voter.v0.request import RemoveRaftVoterRequest
    from kio.schema.remove_raft_voter.v0.response import RemoveRaftVoterResponse
    from kio.static.primitive import i32

    request = RemoveRaftVoterRequest(cluster_id=None, voter_id=i32(node_id), voter_directory_id=None)
    answer = send(servers, request, RemoveRaftVoterResponse)
    # If the leader changed meanwhile, the response can be an error although the change is committed.
    if answer.error_code and node_id in voters_of(read_rows(servers)):
        raise click.ClickException(answer.error_message or answer.error_code.name)


def _update(servers: Servers, node_id: int, host: str, port: int) -> None:
    from kio.schema.errors import ErrorCode
    from kio.schema.update_raft_voter.v0.request import KRaftVersionFeature, Listener, UpdateRaftVoterRequest
    from kio.schema.update_raft_voter.v0.response import UpdateRaftVoterResponse
    from kio.static.primitive import i16, i32, u16

    request = UpdateRaftVoterRequest(
        cluster_id=None,
        current_leader_epoch=i32(-1),
        voter_id=i32(node_id),
        voter_directory_id=None,
        listeners=(Listener(name="CONTROLLER", host=host, port=u16(port)),),
        k_raft_version_feature=KRaftVersionFeature(min_supported_version=i16(0), max_supported_version=i16(1)),
    )
    answer = send(servers, request, UpdateRaftVoterResponse, begins_with_code=False)
    if answer.error_code is ErrorCode.invalid_request:
        raise click.ClickException(f"voter {node_id} does not respond at {host}:{port}: its address stays as it is")
    if answer.error_code is ErrorCode.unsupported_version:
        raise click.ClickException("at the cluster's level the metadata log has no addresses; first: quorumlog features upgrade")
    if answer.error_code is ErrorCode.request_timed_out:
        raise click.ClickException("the change is not confirmed: another one is under way, or the leader has changed. Try again")
    if answer.error_code:
        raise click.ClickException(answer.error_code.name)


def _say_voters(servers: Servers) -> None:
    """A node that starts needs the address of some voter, and a voter with an empty disk must know all of them."""
    rows = read_rows(servers)
    voters = voters_of(rows)
    click.echo(f"the voters are {_listed(voters)}; {present_tolerance(rows)}")
    addresses = {row["id"]: row["address"] for row in rows if row["address"] is not None}
    if len(voters) % 2 and set(voters) <= addresses.keys():
        setting = ",".join(f"{voter}@{addresses[voter]}" for voter in voters)
        click.echo(f"Write this into the configuration of all nodes, for later starts: voters = {setting}")
