"""Encodes the owner of a push subscription or of a group's dead-letter settings, whose permissions the nodes check later.

The text has the principal (percent-encoded), its address, and the word `account` if it is a user of the cluster.
"""

from urllib.parse import quote, unquote

from quorumlog.metadata.access.entries import ScramMechanism
from quorumlog.metadata.image import Image

from .client import Client
from .principal import Principal


def owner_of(client: Client, image: Image) -> str:
    """Return the text that names this client as an owner."""
    owner = f"{quote(str(client.principal), safe=':=,@')} {client.host}"
    return f"{owner} account" if _has_account(client.principal, image) else owner


def client_of(owner: str) -> Client:
    """Return a client with the owner's principal and address."""
    principal, host, *_ = owner.split()
    kind, _, user = unquote(principal).partition(":")
    return Client(host, principal=Principal(user, kind))


def is_deleted(owner: str, image: Image) -> bool:
    """Return whether the owner was a user of the cluster, and no longer is."""
    return owner.split()[2:] == ["account"] and not _has_account(client_of(owner).principal, image)


def _has_account(principal: Principal, image: Image) -> bool:
    return any((principal.name, mechanism) in image.access.credentials for mechanism in ScramMechanism)
