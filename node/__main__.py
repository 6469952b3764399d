"""The node program: `python -m quorumlog.node format | run | rebuild | voters | log | doctor | settings | metrics`. The
`quorumlog` command hands over to it.

Each command imports what it needs: formatting three nodes must not wait for three gRPC stacks to load.
"""

import gc
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from importlib import import_module
from types import ModuleType
from typing import NoReturn, cast
from uuid import UUID, uuid4

import click

from quorumlog.host.grpc_tuning import tune_grpc
from quorumlog.host.ports import KVStore, StorageError

from .storage.opening import EXIT_REFUSED, open_storage

# What a user calls these commands: `quorumlog` turns into this program, whose help must not name another one.
USERS_NAMES = {"run": "node", "format": "format", "rebuild": "rebuild", "voters": "voters", "log": "log", "doctor": "doctor"}

# The objects of a batch are hardly ever in cycles: search for cycles seldom, and among old objects more seldom still.
GC_THRESHOLDS = (20_000, 5, 200)

# pysyncobj imports this for a function that a node does not use.
OPTIONAL_FOR_LIBRARIES = ("cryptography",)

# Command -> the module that has it under the same name, imported when the command runs.
LATE = {"doctor": "quorumlog.node.storage.doctor", "log": "quorumlog.node.storage.log_command"}


class _NodeProgram(click.Group):
    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted([*super().list_commands(ctx), *LATE])

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in LATE:
            return super().get_command(ctx, cmd_name)
        command = getattr(import_module(LATE[cmd_name]), cmd_name)
        assert isinstance(command, click.Command), cmd_name
        return command

    def resolve_command(self, ctx: click.Context, args: list[str]) -> tuple[str | None, click.Command | None, list[str]]:
        name, command, rest = super().resolve_command(ctx, args)
        if name not in USERS_NAMES:
            return name, command, rest
        ctx.info_name = "quorumlog"
        return USERS_NAMES[name], command, rest


@click.group(cls=_NodeProgram, context_settings={"help_option_names": ["-h", "--help"]})
@click.pass_context
def main(ctx: click.Context) -> None:
    """Run or prepare one quorumlog node."""
    umask = os.umask(0o077)  # also for the files of RocksDB, which has no setting for their mode
    ctx.call_on_close(lambda: os.umask(umask))


@main.command("format")
@click.option("--data-dir", required=True)
@click.option("--cluster-id", required=True)
@click.option("--node-id", required=True, type=click.IntRange(min=0))
@click.option("--voters", default="", help="Ids of the metadata quorum, such as 1,2,3; by default taken over at the first start.")
@click.option(
    "--add-scram",
    "users",
    multiple=True,
    envvar="QUORUMLOG_ADD_SCRAM",
    metavar="MECHANISM=[name=N,password=P]",
    help="A first user of a new cluster; the same for all voters. Repeatable. passwordfile=FILE and passwordenv=VARIABLE keep "
    "the password off the command line.",
)
@click.option("--ignore-formatted", is_flag=True, help="Succeed if the directory is formatted for just this node already.")
@click.option("--only-new-cluster", is_flag=True, help="Never take the place of a lost disk in a cluster that exists already.")
def format_command(
    data_dir: str,
    cluster_id: str,
    node_id: int,
    voters: str,
    users: Sequence[str],
    ignore_formatted: bool,
    only_new_cluster: bool,
) -> None:
    """Make a directory a node's storage, once.

    A voter on a new disk counts when most of the other voters are up: they admit it once it has copied the metadata log.
    """
    from quorumlog.raft.errors import StorageRefused

    try:
        with open_storage(data_dir, create=True) as (_, store):
            click.echo(_format(store, data_dir, cluster_id, node_id, voters, users, ignore_formatted, only_new_cluster))
    except (StorageError, StorageRefused, ValueError, OSError) as error:
        _refuse(str(error))


def _format(
    store: KVStore,
    data_dir: str,
    cluster_id: str,
    node_id: int,
    voters: str,
    users: Sequence[str],
    ignore_formatted: bool,
    only_new_cluster: bool,
) -> str:
    from quorumlog.raft.errors import StorageRefused
    from quorumlog.raft.identity import allow_old_cluster, format_quorum, read_identity

    held = read_identity(store)
    if held is None:
        ids = [int(part) for part in voters.split(",") if part.strip()]
        storage_id = str(uuid4())
        if users:
            from .controller.first_users import parse_users, save_first_users

            save_first_users(store, parse_users(users))
        format_quorum(
            store,
            cluster_id=cluster_id,
            node_id=node_id,
            storage_id=storage_id,
            voters=ids,
            only_new_cluster=only_new_cluster,
        )
        return f"formatted {data_dir} for node {node_id} of cluster {cluster_id!r}, storage id {storage_id}"
    if (held.cluster_id, held.node_id) == (cluster_id, node_id) and ignore_formatted:
        if not only_new_cluster:
            allow_old_cluster(store)
        return f"{data_dir} is formatted for node {node_id} of cluster {cluster_id!r} already"
    raise StorageRefused(f"{data_dir} is formatted already, for node {held.node_id} of cluster {held.cluster_id!r}")


@main.command("run")
@click.option("--config", "config_file", type=click.Path(dir_okay=False), help="TOML file with settings.")
@click.option("--set", "settings", multiple=True, metavar="NAME=VALUE", help="One setting; wins over file and environment.")
def run_command(config_file: str | None, settings: Sequence[str]) -> None:
    """Run a node until SIGTERM or SIGINT."""
    with _importing_a_node():
        from quorumlog.raft.identity import FIRST_GENERATION

        from .config import ConfigError, load_config
        from .process import run_node

    try:
        # `run_node` checks the risks again, when it knows the generation of the data directory.
        config = load_config(file=config_file, overrides=_parse_settings(settings), generation=FIRST_GENERATION)
    except ConfigError as error:
        _refuse(str(error))
    sys.exit(run_node(config))


@contextmanager
def _importing_a_node() -> Iterator[None]:
    """Imports are most of a start. What they create stays, so no collection needs to search it."""
    tune_grpc()  # before anything imports grpc
    gc.disable()
    hidden = [name for name in OPTIONAL_FOR_LIBRARIES if name not in sys.modules]
    sys.modules.update(dict.fromkeys(hidden, cast(ModuleType, None)))  # None makes an import fail
    yield
    for name in hidden:
        del sys.modules[name]
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)
    gc.enable()


@main.command("rebuild")
@click.option("--data-dir", required=True)
def rebuild_command(data_dir: str) -> None:
    """Recreate everything that the store keeps about segments from the segment files alone. The node must be stopped.

    But for one thing: which events were seen by topics with quorumlog.dedup.window.ms. Its settings are not known here.
    """
    from quorumlog.host.clock import SystemClock
    from quorumlog.partitions.log.rebuild import Rebuilt, rebuild

    def show(one: Rebuilt) -> None:
        click.echo(f"{one.directory}: {one.report}")

    try:
        with open_storage(data_dir) as (disk, store):
            done = rebuild(disk, store, wall_ms=SystemClock().wall_ms(), progress=show)
            store.sync()
    except StorageError as error:
        _refuse(str(error))
    click.echo(f"rebuilt what the store keeps of {len(done)} partitions")


@main.command("voters")
@click.option("--data-dir", required=True)
@click.option("--admit", "disks", multiple=True, metavar="ID=STORAGE", help="Let this voter count with this storage id.")
def voters_command(data_dir: str, disks: Sequence[str]) -> None:
    """Show what a stopped voter's disk knows of the quorum; with --admit, say which disks count from now on.

    Only for the case that most voters have lost their disks: metadata that none but those had is gone. Take the voter whose
    last entry has the highest term, and among these the highest index; name all voters with new disks.
    """
    from quorumlog.raft.errors import Fatal, StorageRefused
    from quorumlog.raft.recovery import admit_disks, stored_voter

    try:
        with open_storage(data_dir) as (_, store):
            if disks:
                admit_disks(store, _parse_disks(disks))
            voter = stored_voter(store)
    except (StorageError, StorageRefused, Fatal, ValueError) as error:
        _refuse(str(error))
    identity = voter.identity
    click.echo(f"voter {identity.node_id} of cluster {identity.cluster_id!r}, storage id {identity.storage_id}")
    click.echo(f"last entry {voter.last_index} of term {voter.last_term}; known to be committed up to {voter.committed}")
    for node_id in sorted(voter.voters):
        storage = voter.admitted.storage_of(node_id) if voter.admitted is not None else ""
        click.echo(f"voter {node_id} counts with the storage id {storage}" if storage else f"voter {node_id} does not count")


def _parse_disks(disks: Sequence[str]) -> dict[int, str]:
    parsed: dict[int, str] = {}
    for disk in disks:
        node_id, equals, storage = disk.partition("=")
        if not equals or not node_id.strip().isdecimal():
            raise ValueError(f"--admit {disk!r}; expected the id of a voter and its storage id, such as 1={uuid4()}")
        parsed[int(node_id)] = str(UUID(storage.strip()))
    return parsed


@main.command("settings")
def settings_command() -> None:
    """Print all settings as docs/configuration.md has them."""
    from .config.page import render

    click.echo(render(), nl=False)


@main.command("metrics")
def metrics_command() -> None:
    """Print all metrics as docs/metrics.md has them."""
    from .telemetry.page import render

    click.echo(render(), nl=False)


def _parse_settings(settings: Sequence[str]) -> dict[str, str]:
    from .config import ConfigError

    parsed: dict[str, str] = {}
    for setting in settings:
        name, equals, value = setting.partition("=")
        if not equals:
            raise ConfigError(f"--set {setting!r}; expected NAME=VALUE")
        parsed[name.strip().replace("-", "_").replace(".", "_")] = value
    return parsed


def _refuse(message: str) -> NoReturn:
    click.echo(f"error: {message}", err=True)
    sys.exit(EXIT_REFUSED)


if __name__ == "__main__":
    main()
