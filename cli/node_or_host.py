"""The parameters by which a command names either one node, or all nodes of a host."""

import functools
from collections.abc import Callable
from typing import Any

import click

from quorumlog.admin import Admin
from quorumlog.admin.nodes import Host, ids_of


def node_or_host_parameters(command: Callable[..., None]) -> Callable[..., None]:
    """Add the argument ID and the option --host to a command. It receives one of them as `named`: an id, or a host's name."""

    @click.argument("node_id", type=click.IntRange(min=0), metavar="[ID]", required=False)
    @click.option("--host", metavar="NAME", help="Instead of ID: all nodes of this host, as `quorumlog nodes list` shows it.")
    @functools.wraps(command)
    def called(*, node_id: int | None, host: str | None, **others: Any) -> None:
        if (node_id is None) == (host is None):
            raise click.UsageError("give either the ID of a node, or --host NAME")
        command(named=host if node_id is None else node_id, **others)

    return called


def subject_of(admin: Admin, named: int | str) -> int | Host:
    """Return the id of a node as it is, or the host with this name. Raises AdminError."""
    return admin.nodes.host(named) if isinstance(named, str) else named


def subject_fields(subject: int | Host) -> dict[str, Any]:
    """Return the fields by which a command's JSON names its node or host."""
    return {"host": subject.name if isinstance(subject, Host) else None, "nodes": list(ids_of(subject))}
