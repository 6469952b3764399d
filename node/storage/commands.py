"""The commands that prepare or repair the storage of a stopped node: format, voters.

A start may wait for `format`, so packages that it does not always need are imported inside functions.
"""

import os
from collections.abc import Sequence
from uuid import UUID, uuid4

import click

from quorumlog.host.ports import KVStore, StorageError
from quorumlog.raft.errors import Fatal, StorageRefused
from quorumlog.raft.identity import RESTORE_KEY, allow_old_cluster, format_quorum, read_identity
from quorumlog.raft.recovery import admit_disks, stored_voter
from quorumlog.wire.wording import join_limited

from .opening import keeping_owner, open_storage, refuse

FIRST_USERS_VARIABLE = "QUORUMLOG_ADD_SCRAM"
CONFIG = "quorumlog.config"  # the key in click's `Context.meta` of the settings that --config has read


def _take_defaults(context: click.Context, _option: click.Parameter, file: str | None) -> None:
    """Take the defaults of --data-dir, --cluster-id and --node-id from the node's TOML file, if one is given."""
    if file is None:
        return
    from ..config import ConfigError, load

    try:
        loaded = load(file=file)
    except ConfigError as error:
        refuse(str(error))
    context.meta[CONFIG] = loaded
    config = loaded.config
    context.default_map = {"data_dir": config.data_dir, "cluster_id": config.cluster_id, "node_id": config.node_id}


config_option = click.option(
    "--config",
    type=click.Path(dir_okay=False),
    is_eager=True,
    expose_value=False,
    callback=_take_defaults,
    help="The node's TOML file, or Kafka's server.properties. With it, you can leave out the next three options.",
)


@click.command("format")
@config_option
@click.option("--data-dir", required=True, help="The data directory of the node.")
@click.option("--cluster-id", required=True, help="The name of the cluster, as in the setting cluster_id.")
@click.option("--node-id", required=True, type=click.IntRange(min=0), help="The id of the node, as in the setting node_id.")
@click.option(
    "--voters", default="", help="Node ids of the voters, such as 1,2,3. [default: from the setting `voters` at the first start]"
)
@click.option(
    "--add-scram",
    "users",
    multiple=True,
    envvar=FIRST_USERS_VARIABLE,
    metavar="MECHANISM=[name=N,password=P]",
    help="A first user of a new cluster; the same for all voters. Repeatable. passwordfile=FILE and passwordenv=VARIABLE keep "
    "the password off the command line.",
)
@click.option("--ignore-formatted", is_flag=True, help="Succeed if the directory is already formatted for this node and cluster.")
@click.option(
    "--only-new-cluster",
    is_flag=True,
    help="Use the directory only to start a new cluster, never to replace a lost disk in an existing one.",
)
def format_command(
    data_dir: str,
    cluster_id: str,
    node_id: int,
    voters: str,
    users: Sequence[str],
    ignore_formatted: bool,
    only_new_cluster: bool,
) -> None:
    """Format the data directory of a node, once before its first start.

    A voter with a replaced disk counts toward the quorum after it has copied the metadata log and the other voters have admitted
    it. For that, a majority of the other voters must be up.
    """
    loaded = click.get_current_context().meta.get(CONFIG)
    format_directory(
        data_dir,
        cluster_id,
        node_id,
        voters,
        users or (loaded.first_users if loaded else ()),
        ignore_formatted=ignore_formatted,
        only_new_cluster=only_new_cluster,
        configured_voters=list(loaded.config.voter_addresses) if loaded else (),
    )


def format_directory(
    data_dir: str,
    cluster_id: str,
    node_id: int,
    voters: str,
    users: Sequence[str],
    *,
    ignore_formatted: bool,
    only_new_cluster: bool,
    configured_voters: Sequence[int],
) -> None:
    """Format a data directory as the command `format` does. Print the result, or exit with the error.

    Logs that have lost their store are refused, unless the node may get the metadata from another voter.
    """
    try:
        voter_ids = [int(part) for part in voters.split(",") if part.strip()]
        is_only_voter = set(voter_ids or configured_voters) == {node_id}
        with open_storage(data_dir, create=True) as (disk, store):
            if (only_new_cluster or is_only_voter) and read_identity(store) is None:
                from .remains import refuse_lost_identity

                refuse_lost_identity(disk, store, data_dir)
            click.echo(_format(store, data_dir, cluster_id, node_id, voter_ids, users, ignore_formatted, only_new_cluster))
    except (StorageError, StorageRefused, ValueError, OSError) as error:
        refuse(str(error))


def _format(
    store: KVStore,
    data_dir: str,
    cluster_id: str,
    node_id: int,
    voter_ids: list[int],
    users: Sequence[str],
    ignore_formatted: bool,
    only_new_cluster: bool,
) -> str:
    """Format the store unless it has an identity, and return the message for the user. Raises StorageRefused."""
    identity = read_identity(store)
    if identity is None:
        if store.get(RESTORE_KEY) is not None:
            raise StorageRefused(
                f"{data_dir} has an incomplete restore: run "
                "`quorumlog recover --config FILE --from URL` again, or empty the directory"
            )
        storage_id = str(uuid4())
        if users:
            from ..controller.first_users import parse_users, save_first_users

            save_first_users(store, parse_users(users))
        format_quorum(
            store,
            cluster_id=cluster_id,
            node_id=node_id,
            storage_id=storage_id,
            voters=voter_ids,
            only_new_cluster=only_new_cluster,
        )
        return f"formatted {data_dir} for node {node_id} of cluster {cluster_id!r}, storage id {storage_id}"
    if (identity.cluster_id, identity.node_id) == (cluster_id, node_id) and ignore_formatted:
        if not only_new_cluster:
            allow_old_cluster(store)
        ignored = ", so --add-scram has no effect" if users else ""
        return f"{data_dir} is formatted for node {node_id} of cluster {cluster_id!r} already{ignored}"
    remedy = ": give the node these ids, or an empty directory" if ignore_formatted else ""
    raise StorageRefused(
        f"{data_dir} is formatted already, for node {identity.node_id} of cluster {identity.cluster_id!r}{remedy}"
    )


@click.command("voters")
@click.option("--data-dir", required=True, help="The data directory of the node.")
@click.option(
    "--admit",
    "disks",
    multiple=True,
    metavar="ID=STORAGE",
    help="Admit voter ID to the quorum with the disk whose storage id is STORAGE. Repeatable.",
)
@click.option("--dry-run", is_flag=True, help="Check and show what would happen, and change nothing.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
def voters_command(data_dir: str, disks: Sequence[str], dry_run: bool = False, yes: bool = False) -> None:
    """Show the quorum state on a stopped voter's disk. With --admit, accept the new disks of other voters.

    Use --admit only if a majority of the voters have lost their disks. Metadata that was only on those disks is lost. Run it on
    the voter whose last entry has the highest term, and among these the highest index. Give --admit for each voter with a new
    disk.
    """
    try:
        with keeping_owner(data_dir), open_storage(data_dir) as (_, store):
            if disks:
                _admit(store, _parse_disks(disks), dry_run=dry_run, yes=yes)
            voter = stored_voter(store)
    except (StorageError, StorageRefused, Fatal, ValueError) as error:
        refuse(str(error))
    identity = voter.identity
    click.echo(f"voter {identity.node_id} of cluster {identity.cluster_id!r}, storage id {identity.storage_id}")
    click.echo(f"last entry {voter.last_index} of term {voter.last_term}; known to be committed up to {voter.committed}")
    for node_id in sorted(voter.voters):
        storage = voter.admitted.storage_of(node_id) if voter.admitted is not None else ""
        click.echo(f"voter {node_id} counts with the storage id {storage}" if storage else f"voter {node_id} does not count")


def _admit(store: KVStore, disks: dict[int, str], *, dry_run: bool, yes: bool) -> None:
    """Check the new disks of other voters, ask for confirmation on a terminal, and admit them unless `dry_run`."""
    admit_disks(store, disks, dry_run=True)
    action = f"admit the disks of the voters {join_limited(sorted(disks))}, and lose all metadata that this voter lacks"
    if dry_run:
        click.echo(f"would {action}")
        return
    if not yes and os.isatty(0):
        click.confirm(f"{action.capitalize()}?", abort=True, err=True)
    admit_disks(store, disks)


def _parse_disks(disks: Sequence[str]) -> dict[int, str]:
    parsed: dict[int, str] = {}
    for disk in disks:
        node_id, equals, storage = disk.partition("=")
        if not equals or not node_id.strip().isdecimal():
            raise ValueError(f"--admit {disk!r}; expected the id of a voter and its storage id, such as 1={uuid4()}")
        parsed[int(node_id)] = str(UUID(storage.strip()))
    return parsed
