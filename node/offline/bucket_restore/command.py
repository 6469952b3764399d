"""The command `quorumlog recover`."""

import asyncio
import json
import os
import sys
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, closing
from copy import deepcopy
from dataclasses import asdict

import click

from quorumlog.host.clock import SystemClock
from quorumlog.host.files import LOCK_NAME
from quorumlog.host.object_retries import RetryingObjects
from quorumlog.host.object_stores import open_object_store
from quorumlog.host.objects import ObjectStoreError
from quorumlog.host.ports import StorageError
from quorumlog.raft.errors import Fatal, StorageRefused
from quorumlog.wire.wording import counted

from ...config import ConfigError, NodeConfig, load_config, parse_settings
from ...data_directory import STORE_DIRECTORY, open_storage
from ...kafka.tls.certificates import check_existing_certificates
from ..command_line import refuse
from .credentials import source_credentials
from .disk import restore_id_of
from .plan import RestoreRefused
from .report import RestoreReport
from .restoration import BucketRestore, RestoreOptions, check_prefixes

EXIT_INCOMPLETE = 3
PROGRESS_S = 2.0
IGNORED_NAMES = {LOCK_NAME, "lost+found"}  # a data directory with only these names counts as empty


def _node_ids(_context: click.Context, _option: click.Parameter, text: str) -> list[int]:
    """Parse the comma-separated node ids of the option --nodes."""
    parts = [part.strip() for part in text.split(",") if part.strip()]
    if not all(part.isdecimal() for part in parts):
        raise click.BadParameter("expected are node ids, such as 1,2,3,4")
    return list(map(int, parts))


@click.command("restore")
@click.option(
    "--from", "source", required=True, metavar="URL", help="The remote_storage_url of the old cluster. It is only read."
)
@click.option("--config", "config_file", type=click.Path(dir_okay=False), help="The settings with which the new node will run.")
@click.option(
    "--set",
    "settings",
    multiple=True,
    metavar="NAME=VALUE",
    help="A node setting. It overrides the file and the environment. Repeatable.",
)
@click.option("--nodes", default="", callback=_node_ids, metavar="IDS", help="All nodes of the new cluster. Default: its voters.")
@click.option("--allow-deletion", is_flag=True, help="Keep a topic's retention even if it deletes restored records.")
@click.option("--skip-damaged", is_flag=True, help="Leave a gap in the offsets where an object is missing or damaged.")
@click.option("--keep-partial-transactions", is_flag=True, help="Keep all records, even if transactions are then incomplete.")
@click.option("--dry-run", is_flag=True, help="Show what would be restored.")
@click.option("--output", "-o", type=click.Choice(["table", "json"]), default="table", help="The format of the report.")
def restore_command(
    source: str,
    config_file: str | None,
    settings: Sequence[str],
    nodes: Sequence[int],
    allow_deletion: bool,
    skip_damaged: bool,
    keep_partial_transactions: bool,
    dry_run: bool,
    output: str,
) -> None:
    """Create a node of a new cluster from the tiered storage of a lost cluster. Use it instead of `quorumlog format`.

    Run it on each new node, then start them. They need empty data directories, a new cluster_id and a new remote_storage_url,
    to which the objects are copied. After an interruption, the same command continues. For a rehearsal, the old cluster may
    keep running. With certs_dir, the nodes also need certificates for the new cluster_id.

    If the old prefix needs other credentials, put RESTORE_FROM_ before the names of their variables, as in
    RESTORE_FROM_AWS_ACCESS_KEY_ID.

    The exit status is 0 if everything is restored. It is 3 if the node can start, but the report names something as not
    restored, or possibly not restored. With 1, the node cannot start.

    \b
    quorumlog recover --from s3://logs/prod --config node.toml --dry-run
    """
    try:
        config = load_config(file=config_file, overrides=parse_settings(settings))
        check_prefixes(source, config.remote_storage_url)
        choice = RestoreOptions(nodes, allow_deletion, skip_damaged, keep_partial_transactions)
        report = asyncio.run(_restore(config, source, choice, dry_run=dry_run, is_json=output == "json"))
    except (ObjectStoreError, RestoreRefused, ConfigError, StorageError, StorageRefused, Fatal, OSError) as error:
        refuse(str(error))
    _warn_of_certificates(config)
    if output == "json":
        click.echo(json.dumps({**asdict(report), "complete": report.is_complete, "dry_run": dry_run}, indent=2))
    if not report.is_complete:
        sys.exit(1 if report.damage and not skip_damaged else EXIT_INCOMPLETE)


async def _restore(config: NodeConfig, source: str, choice: RestoreOptions, *, dry_run: bool, is_json: bool) -> RestoreReport:
    """Open both prefixes and the data directory, run or preview the restore, and print and return its report."""
    # This blocks the loop, on which nothing else runs yet.
    names = set(os.listdir(config.data_dir)) - IGNORED_NAMES if os.path.lexists(config.data_dir) else set()  # noqa: ASYNC240
    if names and STORE_DIRECTORY not in names:
        raise RestoreRefused(f"{config.data_dir} contains {min(names)}: a restore needs an empty directory")
    with ExitStack() as stack:
        old = stack.enter_context(closing(_open(source, source_credentials(source, os.environ))))
        new = stack.enter_context(closing(_open(config.remote_storage_url, {})))
        storage = stack.enter_context(open_storage(config.data_dir)) if names else None
        restoration = BucketRestore(config, choice, old=old, new=new)
        await restoration.prepare(storage[1] if storage else None, SystemClock().wall_ms())
        if storage and names != {STORE_DIRECTORY} and restore_id_of(storage[1]) is None:
            raise RestoreRefused(
                f"{config.data_dir} contains {min(names - {STORE_DIRECTORY})}: a restore needs an empty directory"
            )
        if dry_run:
            restoration.preview()
        shown = deepcopy(restoration.report)
        _print(shown.lines(), is_json)
        if not dry_run:
            await restoration.run(*(storage or stack.enter_context(open_storage(config.data_dir, create=True))), _progress)
            report = restoration.report
            _print(report.changes(shown), is_json)
            aborted = counted(report.aborted_transactions or 0, "open transaction was", "open transactions were")
            counts = f"{counted(report.groups or 0, 'group')}; {aborted} aborted"
            _print([f"restored node {config.node_id} into {config.data_dir}, with {counts}"], is_json)
        return restoration.report


def _warn_of_certificates(config: NodeConfig) -> None:
    """Print a warning if the node's certificates are unusable, as those of the old cluster are with the new cluster_id.

    They are needed only when the node starts, so this is no error.
    """
    try:
        check_existing_certificates(config)
    except ConfigError as error:
        advice = f"`quorumlog certs --dir NEW --cluster-id {config.cluster_id}` creates certificates for the new cluster"
        _print([f"warning: correct this before you start the node: {error}. {advice}"], is_json=True)


def _open(url: str, credentials: Mapping[str, str]) -> RetryingObjects:
    """Open an object store whose requests are retried, with messages about retries on standard error."""
    return RetryingObjects(open_object_store(url, credentials), lambda line: _print([line], is_json=True))  # to standard error


def _print(lines: Iterable[str], is_json: bool) -> None:
    """Print lines with unprintable characters escaped. With `is_json` they go to standard error, apart from the JSON."""
    for line in lines:
        click.echo("".join(character if character.isprintable() else ascii(character)[1:-1] for character in line), err=is_json)


def _progress(title: str, total: int | None) -> Callable[[int], None]:
    """Return a function that adds up the bytes done in a step, and prints the progress every few seconds.

    It prints lines instead of a bar, because a restore often runs where only a log is kept.
    """
    done = 0
    shown_at = time.monotonic()

    def advance(size: int) -> None:
        nonlocal done, shown_at
        done += size
        if size and (done == total or time.monotonic() - shown_at >= PROGRESS_S):
            shown_at = time.monotonic()
            click.echo(f"{title}: {done / 1e6:.1f}{f' of {total / 1e6:.1f}' if total else ''} MB", err=True)

    return advance
