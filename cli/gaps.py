"""What a command that prints records does at a gap: it stops with the remedy, unless an option lets it continue."""

from collections.abc import Iterator
from contextlib import contextmanager

import click

from quorumlog.admin import AdminError
from quorumlog.admin.records.continuity import OnDeleted, RecordsDeleted, TopicReplaced
from quorumlog.admin.records.reading import Member, Reader
from quorumlog.cli.progress import notify


@contextmanager
def explaining_replacement(reader: Reader | Member) -> Iterator[None]:
    """Add the reader's offsets and the remedy to the error for a topic that was created again."""
    try:
        yield
    except TopicReplaced as replaced:
        remedy = "To read the new topic, run the command again"
        if isinstance(reader, Member):
            remedy += " with --from beginning; the group has no offsets in it"
        raise AdminError(replaced.with_remedy(remedy, reader.offsets)) from replaced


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
