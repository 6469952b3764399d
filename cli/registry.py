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
    """Add --registry and the connection options to a command, which receives a schema registry client as `registry`."""

    @functools.wraps(command)
    def called(*, url: str | None, bootstrap_servers: Servers, **others: Any) -> None:
        command(registry=registry_of(url, bootstrap_servers), **others)

    return url_option(bootstrap_option(called))


def registry_of(url: str | None, servers: Servers) -> Registry:
    """Return a client for the schema registry at `url`, or by default for the configured one or that of the cluster's nodes.

    Raises UsageError for an invalid URL, and AdminError for other failures.
    """
    try:
        return choice.registry_of(url, servers, functools.partial(click.echo, err=True))
    except InvalidInput as error:
        raise click.UsageError(str(error)) from error
