"""`quorumlog projections`: the versions of the tables that services derive from topics."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import click

from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.options import confirm_removal, removal_options
from quorumlog.cli.output import output_option, print_rows
from quorumlog.cli.running import requiring_extra
from quorumlog.connect.errors import first_line
from quorumlog.connect.urls import UrlError

if TYPE_CHECKING:
    from sqlalchemy import Engine

COLUMNS = ("projection", "version", "state", "tables")

url_option = click.option(
    "--url",
    envvar="QUORUMLOG_PROJECTIONS_URL",
    required=True,
    metavar="URL",
    help="The URL of the database. The variable QUORUMLOG_PROJECTIONS_URL hides its password.",
)
name_argument = click.argument("projection")
version_argument = click.argument("version", type=click.IntRange(min=1))


@click.group(cls=AliasedGroup)
def projections() -> None:
    """Show and switch the versions of tables that services derive from topics.

    The services use Projection of quorumlog.clients.projections.
    """


@projections.command("list")
@url_option
@output_option
def list_(url: str, output: str) -> None:
    """List all versions. Readers use the live ones.

    \b
    quorumlog projections list --url postgresql://shop:secret@localhost/shop
    """
    with _database(url) as engine:
        from quorumlog.clients.projections import versions_of

        versions = versions_of(engine)
    rows = [
        {
            "projection": version.projection,
            "version": version.number,
            "state": "live" if version.is_live else "complete" if version.is_complete else "being filled",
            "tables": ", ".join(version.tables) if output == "table" else list(version.tables),
        }
        for version in versions
    ]
    print_rows(rows, output, columns=COLUMNS)


@projections.command("roll-back")
@name_argument
@url_option
def roll_back(projection: str, url: str) -> None:
    """Let readers use the version before the live one.

    \b
    quorumlog projections roll-back totals --url sqlite:///shop.db
    """
    with _database(url) as engine:
        from quorumlog.clients.projections import roll_back as roll_back_to

        version = roll_back_to(engine, projection)
    click.echo(f"readers of {projection} use version {version}")


@projections.command()
@name_argument
@version_argument
@url_option
def switch(projection: str, version: int, url: str) -> None:
    """Let readers use another version. That version must have caught up with its topics at least once.

    \b
    quorumlog projections switch totals 2 --url sqlite:///shop.db
    """
    with _database(url) as engine:
        from quorumlog.clients.projections import switch_to

        switch_to(engine, projection, version)
    click.echo(f"readers of {projection} use version {version}")


@projections.command("delete")
@name_argument
@version_argument
@url_option
@removal_options
def drop(projection: str, version: int, url: str, dry_run: bool, yes: bool) -> None:
    """Delete the tables of a version that readers do not use. Stop its processes first.

    \b
    quorumlog projections delete totals 1 --url sqlite:///shop.db
    """
    with _database(url) as engine:
        from quorumlog.clients.projections import drop as drop_version

        if confirm_removal(
            f"version {version} of {projection}",
            dry_run=dry_run,
            yes=yes,
            check=lambda: _check_unused(engine, projection, version),
        ):
            drop_version(engine, projection, version)
            click.echo(f"version {version} of {projection} is deleted")


def _check_unused(engine: "Engine", projection: str, version: int) -> None:
    """Raise ClickException if the version of the projection does not exist, or if readers use it."""
    from quorumlog.clients.projections import versions_of

    match = next(
        (candidate for candidate in versions_of(engine) if (candidate.projection, candidate.number) == (projection, version)),
        None,
    )
    if match is None:
        raise click.ClickException(f"{projection} has no version {version}")
    if match.is_live:
        raise click.ClickException(f"readers use version {version} of {projection}; switch them to another version first")


def _require_file(engine: "Engine") -> None:
    """Raise ClickException if the file of a SQLite database is missing. The driver would create it, without projections."""
    name = engine.url.database
    is_file = engine.name == "sqlite" and name != ":memory:" and "uri" not in engine.url.query
    if is_file and name and not Path(name).exists():
        raise click.ClickException(f"the database file {name} does not exist")


@contextlib.contextmanager
def _database(url: str) -> "Iterator[Engine]":
    """Open a SQLAlchemy engine for the block. Database errors and a missing driver become a one-line error of the command."""
    with requiring_extra("projections"):
        from sqlalchemy.exc import SQLAlchemyError

        from quorumlog.clients.projections import ProjectionError
        from quorumlog.connect.drivers import engine_url, open_engine
    try:
        engine = open_engine(engine_url(url))
        try:
            _require_file(engine)
            yield engine
        finally:
            engine.dispose()
    except (ProjectionError, UrlError) as error:
        raise click.ClickException(str(error)) from error
    except (SQLAlchemyError, ImportError) as error:
        cause = getattr(error, "orig", None) or error
        raise click.ClickException(first_line(cause)) from error
