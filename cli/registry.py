"""The option --registry, for commands that use schemas."""

import functools
from collections.abc import Callable
from typing import Any

import click

from quorumlog.admin import InvalidInput, Servers
from quorumlog.admin.schemas import choice
from quorumlog.admin.schemas.registry import Registry
from quorumlog.cli.options import bootstrap_option

url_option = click.option(
    "--registry",
    "url",
    metavar="URL[,...]",
    help="The URL of the schema registry, which can be an external one. [env var: QUORUMLOG_REGISTRY; default: that of the "
    "cluster's nodes]",
)


def registry_option(command: Callable[..., None]) -> Callable[..., None]:
    """--registry and the options for the cluster, which the command receives as one `Registry`."""

    @functools.wraps(command)
    def called(*, url: str | None, bootstrap_servers: Servers, **others: Any) -> None:
        command(registry=registry_of(url, bootstrap_servers), **others)

    return url_option(bootstrap_option(called))


def registry_of(url: str | None, servers: Servers) -> Registry:
    """Raises AdminError, and UsageError for a wrong URL."""
    try:
        return choice.registry_of(url, servers, functools.partial(click.echo, err=True))
    except InvalidInput as error:
        raise click.UsageError(str(error)) from error
