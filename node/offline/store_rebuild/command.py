"""The command `quorumlog rebuild`."""

import os
from contextlib import closing

import click

from quorumlog.host.clock import SystemClock
from quorumlog.host.disk import RealDisk
from quorumlog.host.ports import StorageError
from quorumlog.host.store import RocksStore
from quorumlog.host.store_salvage import SalvagedStore
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from quorumlog.partitions.log.directory import LOGS_DIRECTORY
from quorumlog.partitions.log.rebuild import Rebuilt, rebuild
from quorumlog.raft.errors import StorageRefused
from quorumlog.wire.wording import counted

from ...config import NodeConfig
from ...data_directory import READY_DIRECTORY, STORE_DIRECTORY
from ..command_line import CONFIG, config_option, refuse
from ..ownership import keeping_owner
from .remains import find_damage
from .replacement import REPORT, WORK_DIRECTORY, install_store, prepare_store
from .replacement_plan import StatedFacts, plan_replacement

DEFAULT_INTERNAL_PARTITIONS = 50


def _parse_voters(_context: click.Context, _option: click.Parameter, text: str) -> tuple[int, ...]:
    parts = [part.strip() for part in text.split(",") if part.strip()]
    if not all(part.isdecimal() for part in parts):
        raise click.BadParameter(f"{text!r}; expected node ids, such as 1,2,3")
    return tuple(sorted(set(map(int, parts))))


@click.command("rebuild")
@config_option
@click.option("--data-dir", required=True, help="The data directory of the node.")
@click.option("--cluster-id", help="The name of the cluster, if the store has lost it.")
@click.option("--node-id", type=click.IntRange(min=0), help="The id of the node, if the store has lost it.")
@click.option("--voters", default="", callback=_parse_voters, help="Node ids of all voters, if the store has lost them: 1,2,3.")
@click.option("--single-node", is_flag=True, help="The cluster has no other node: rebuild lost metadata from what is left.")
@click.option("--dry-run", is_flag=True, help="Check and show what would happen, and change nothing.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
def rebuild_command(
    data_dir: str,
    cluster_id: str | None,
    node_id: int | None,
    voters: tuple[int, ...],
    single_node: bool,
    dry_run: bool,
    yes: bool,
) -> None:
    """Rebuild the indexes and other segment data in a node's RocksDB store from its segment files. The node must be stopped.

    A damaged or missing store is replaced by a new one, and is kept in damaged-store-N/. The command first says what is lost.
    After an interruption, run it again.

    The event ids that topics with quorumlog.dedup.window.ms remember for deduplication are not rebuilt, because this command does
    not know the settings of topics.
    """
    loaded = click.get_current_context().meta.get(CONFIG)
    config = loaded.config if loaded else None
    if config is not None and not voters:  # the node refuses to start with a blank log and other voters than these
        voters = tuple(sorted(config.voter_addresses))
    stated = StatedFacts(cluster_id, node_id, voters, single_node, _internal_counts(config))
    if os.path.isdir(data_dir) and not {STORE_DIRECTORY, LOGS_DIRECTORY, READY_DIRECTORY} & set(os.listdir(data_dir)):
        refuse(f"{data_dir} is not the data directory of a node: it has neither {STORE_DIRECTORY}/ nor {LOGS_DIRECTORY}/")
    try:
        with keeping_owner(data_dir), closing(RealDisk(data_dir)) as disk:
            disk.delete(WORK_DIRECTORY)
            try:
                if disk.exists(READY_DIRECTORY):
                    _resume(disk, dry_run=dry_run)
                else:
                    _rebuild(disk, stated, dry_run=dry_run, yes=yes)
            finally:
                disk.delete(WORK_DIRECTORY)
    except StorageRefused as error:
        refuse(f"{error}. Nothing was changed")
    except (StorageError, OSError) as error:
        refuse(str(error))


def _rebuild(disk: RealDisk, stated: StatedFacts, *, dry_run: bool, yes: bool) -> None:
    """Rebuild an intact store in place, or replace a damaged one after a preview."""
    store_path = os.path.join(disk.root, STORE_DIRECTORY)
    with closing(SalvagedStore(store_path, scratch=os.path.join(disk.root, WORK_DIRECTORY))) as salvaged:
        if (damage := find_damage(disk, salvaged)) is not None:
            click.echo(damage)
            _replace(disk, salvaged, stated, dry_run=dry_run, yes=yes)
            return
    if dry_run:
        click.echo("the store is readable; would rebuild the indexes of all partitions")
        return
    with closing(RocksStore(store_path)) as store:
        results = rebuild(disk, store, wall_ms=SystemClock().wall_ms(), progress=_show)
        store.sync()
    click.echo(f"rebuilt the indexes of {counted(len(results), 'partition')}")


def _replace(disk: RealDisk, salvaged: SalvagedStore, stated: StatedFacts, *, dry_run: bool, yes: bool) -> None:
    plan = plan_replacement(disk, salvaged, stated)
    click.echo("with a new store:")
    for note in plan.notes:
        click.echo(f"  {note}")
    if dry_run:
        click.echo("would replace the store, and keep the old one")
        return
    if not yes and os.isatty(0):
        click.confirm("Replace the store?", abort=True, err=True)
    results = prepare_store(disk, salvaged, plan, wall_ms=SystemClock().wall_ms(), progress=_show)
    click.echo(f"rebuilt the indexes of {counted(len(results), 'partition')}")
    _install(disk)


def _resume(disk: RealDisk, *, dry_run: bool) -> None:
    if dry_run:
        click.echo(f"would install the store that an interrupted run has left in {READY_DIRECTORY}/")
    else:
        _install(disk)


def _install(disk: RealDisk) -> None:
    kept = os.path.join(disk.root, install_store(disk))
    click.echo(f"replaced the store; {kept} has the old one, and the list of losses in {REPORT}. Start the node")


def _internal_counts(config: NodeConfig | None) -> dict[str, int]:
    """Return the numbers of partitions that the node gives the coordinators' topics. They decide where a group is stored."""
    if config is None:
        return dict.fromkeys((OFFSETS_TOPIC, TRANSACTIONS_TOPIC), DEFAULT_INTERNAL_PARTITIONS)
    return {OFFSETS_TOPIC: config.offsets_topic_num_partitions, TRANSACTIONS_TOPIC: config.transaction_state_log_num_partitions}


def _show(rebuilt: Rebuilt) -> None:
    report = rebuilt.report
    batches = counted(report.batches, "batch", "batches")
    click.echo(f"{rebuilt.directory}: {batches} from offset {report.log_start_offset} up to {report.log_end_offset}")
    if report.damage is not None:
        click.echo(f"  damaged there: {report.damage}")
        click.echo("  The files are unchanged. The running node repairs them, or `quorumlog cluster health` says why it cannot.")
