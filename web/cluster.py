"""Finds the schema registry of a cluster, with one person's credentials."""

from quorumlog.admin import Admin, Unsupported
from quorumlog.admin.schemas.choice import NotNamed, registry_of
from quorumlog.admin.schemas.registry import Registry


def find_registry(admin: Admin, program: str) -> Registry:
    """Return the schema registry that the program was started with, or else the one that the nodes advertise.

    Raises Unsupported if there is none. `program` is the name to use in that message.
    """
    servers = admin.servers
    if not servers.registry:  # only the nodes in service, so that no request waits for a dead one
        servers = servers.at(broker.address for broker in admin.metadata(()).brokers.values())
    try:
        return registry_of(None, servers)
    except NotNamed:
        advice = f"start the {program} with `--registry URL` to name one"
        raise Unsupported(f"this cluster has no schema registry of its own; {advice}") from None
