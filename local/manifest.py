"""Applies a manifest at the start of a cluster on this machine. Each function raises LocalClusterError."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from os import PathLike

from quorumlog.admin import Admin, AdminError

from .layout import LocalClusterError


def check_manifest(path: str | PathLike[str]) -> None:
    """Validate a manifest before any node starts."""
    from quorumlog.admin.manifest import read_manifest  # most clusters have none, and start faster without it

    with _translating_errors():
        read_manifest(path)


def apply_manifest(path: str | PathLike[str], addresses: Mapping[int, str], login: Mapping[str, str] | None = None) -> list[str]:
    """Apply a manifest to a cluster, and return lines that say what was done.

    `addresses` are those at which the nodes listen, by id. The advertised ones may work only for other machines. `login` has
    client properties.
    """
    from quorumlog.admin.manifest import apply_at_start

    properties = {**(login or {}), "bootstrap.servers": ",".join(addresses.values())}
    with _translating_errors(), Admin(properties) as admin:
        admin.transport.pin_addresses(addresses)
        return apply_at_start(admin, path)


@contextmanager
def _translating_errors() -> Iterator[None]:
    try:
        yield
    except AdminError as error:
        raise LocalClusterError("\n".join([str(error), *error.details])) from error
