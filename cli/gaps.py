"""The option with which a command that prints records continues after records that were deleted before it read them."""

import click

from quorumlog.admin import AdminError
from quorumlog.admin.records.continuity import OnDeleted, RecordsDeleted
from quorumlog.cli.progress import notify


def _stop(deleted: RecordsDeleted) -> None:
    raise AdminError(deleted.with_remedies("--skip-deleted"))


def _warn(deleted: RecordsDeleted) -> None:
    notify(f"warning: {deleted}")


def _reaction(_context: click.Context, _option: click.Parameter, skips: bool) -> OnDeleted:
    return _warn if skips else _stop


skip_deleted_option = click.option(
    "--skip-deleted",
    "on_deleted",
    is_flag=True,
    callback=_reaction,
    help="Continue if the cluster has deleted records before they were read.",
)
