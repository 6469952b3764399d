"""`quorumlog voters`: shows the state of the quorum on a stopped voter's disk, and admits the new disks of other voters."""

import os
from collections.abc import Sequence
from uuid import UUID, uuid4

import click

from quorumlog.host.ports import KVStore, StorageError
from quorumlog.raft.errors import Fatal, StorageRefused
from quorumlog.raft.recovery import admit_disks, stored_voter
from quorumlog.wire.wording import join_limited

from ..data_directory import open_storage
from .command_line import refuse
from .ownership import keeping_owner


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
