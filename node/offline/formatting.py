"""`quorumlog format`: prepares the data directory of a node before its first start.

A start may wait for `format`, so packages that it does not always need are imported inside functions.
"""

from collections.abc import Sequence
from uuid import uuid4

import click

from quorumlog.host.ports import KVStore, StorageError
from quorumlog.raft.errors import StorageRefused
from quorumlog.raft.identity import RESTORE_KEY, allow_old_cluster, format_quorum, read_identity

from ..data_directory import open_storage, refuse_lost_identity
from .command_line import CONFIG, config_option, refuse

FIRST_USERS_VARIABLE = "QUORUMLOG_ADD_SCRAM"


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
