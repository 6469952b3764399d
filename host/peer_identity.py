"""Authentication between nodes: the hello that opens every stream and call, and the certificate that must match it.

The hello travels as gRPC metadata, both ways, so that it is checked before the first message:

    quorumlog-protocol       1
    quorumlog-cluster-bin    the cluster's id, UTF-8
    quorumlog-source         id of the sending node
    quorumlog-destination    id of the receiving node

A node's certificate has the common name and the DNS name `node-<id>`, and the cluster's id as its organisation. The nodes of a
host can share a certificate with the common name `host-<number>`, and the DNS name of each. Host 2 has the nodes 201 to 299.

Functions import cryptography themselves. A node without certificates never loads it, and a node with certificates loads it when
it checks its own, before it serves anybody.
"""

import functools
import ipaddress
import os
import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from quorumlog.wire.ids import NodeId

PROTOCOL_VERSION = 1
IDS_PER_HOST = 100
NODES_MAX = IDS_PER_HOST - 1  # of a host


class PeerRefused(Exception):
    """A peer's hello or certificate is not acceptable. The message names what was seen and what is allowed."""


@dataclass(frozen=True, slots=True)
class PeerCredentials:
    """A node's certificate and private key, and the CA by which it verifies other nodes. All are in PEM."""

    ca_pem: bytes
    certificate_pem: bytes
    key_pem: bytes

    @classmethod
    def read(cls, directory: str | Path, node_id: NodeId) -> PeerCredentials:
        """Read `ca.pem`, `node-<id>.pem` and `node-<id>.key`, or the files of the node's host. Raises OSError naming the file."""
        folder = Path(directory)
        name = certificate_name(directory, node_id)
        return cls(
            ca_pem=(folder / "ca.pem").read_bytes(),
            certificate_pem=(folder / f"{name}.pem").read_bytes(),
            key_pem=(folder / f"{name}.key").read_bytes(),
        )


def check_pair(credentials: PeerCredentials) -> None:
    """Check that the certificate, key and CA can be parsed, and that the key belongs to the certificate.

    Raises PeerRefused otherwise, for example if only some of the files have been replaced yet.
    """
    from cryptography import x509
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    try:
        certificate = x509.load_pem_x509_certificate(credentials.certificate_pem)
        key = load_pem_private_key(credentials.key_pem, password=None)
        x509.load_pem_x509_certificates(credentials.ca_pem)
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise PeerRefused(f"the certificate, its key or the CA cannot be read: {error}") from error
    if key.public_key() != certificate.public_key():
        raise PeerRefused("the key is not that of the certificate")


@dataclass(frozen=True, slots=True)
class Hello:
    """The greeting that opens a stream or call between nodes: the cluster, the sender and the intended receiver."""

    cluster_id: str
    source: NodeId
    destination: NodeId

    def to_metadata(self) -> tuple[tuple[str, str | bytes], ...]:
        return (
            ("quorumlog-protocol", str(PROTOCOL_VERSION)),
            ("quorumlog-cluster-bin", self.cluster_id.encode()),
            ("quorumlog-source", str(self.source)),
            ("quorumlog-destination", str(self.destination)),
        )

    @classmethod
    def from_metadata(cls, metadata: Iterable[tuple[str, Any]] | None) -> Hello:
        """Parse a hello from gRPC metadata. Raises PeerRefused for a missing or invalid field, or another protocol version."""
        fields = {str(key): value for key, value in metadata or ()}
        try:
            version = int(fields["quorumlog-protocol"])
            hello = cls(
                cluster_id=bytes(fields["quorumlog-cluster-bin"]).decode(),
                source=int(fields["quorumlog-source"]),
                destination=int(fields["quorumlog-destination"]),
            )
        except (KeyError, ValueError, TypeError) as error:
            raise PeerRefused("there is no valid hello of a quorumlog node") from error
        if version != PROTOCOL_VERSION:
            raise PeerRefused(f"protocol version {version} is not supported, only {PROTOCOL_VERSION}")
        return hello


def node_name(node_id: NodeId) -> str:
    """Return the name that a node has in its certificate."""
    return f"node-{node_id}"


def node_id_in(name: str) -> NodeId | None:
    """Return the node id in a DNS name of the form `node-<id>`, or None for any other name."""
    match = re.fullmatch(r"node-([1-9][0-9]{0,9})", name.lower())
    return int(match[1]) if match else None


def host_name(number: int) -> str:
    """Return the name that a host has in its certificate."""
    return f"host-{number}"


def nodes_of_host(number: int) -> range:
    """Return the node ids that belong to a host: 201 to 299 for host 2."""
    return range(number * IDS_PER_HOST + 1, (number + 1) * IDS_PER_HOST)


def host_number_of(node_id: NodeId) -> int | None:
    """Return the number of the host to which a node id belongs (2 for node 201), or None if it belongs to no host."""
    number, position = divmod(node_id, IDS_PER_HOST)
    return number if number > 0 and position else None


def possible_names(node_id: NodeId) -> list[str]:
    """Return the common names that a node's certificate may have: its own first, then that of its host."""
    number = host_number_of(node_id)
    return [node_name(node_id), *([host_name(number)] if number else [])]


def certificate_name(directory: str | Path, node_id: NodeId) -> str:
    """Return the base name of a node's certificate and key files: its own name, unless only its host has a certificate."""
    return next((name for name in possible_names(node_id) if os.path.exists(Path(directory, f"{name}.pem"))), node_name(node_id))


def check_hello(hello: Hello, *, cluster_id: str, node_id: NodeId, allows_own_id: bool = False) -> None:
    """Check that a hello is addressed to this node of this cluster, and has a valid sender. Raises PeerRefused otherwise."""
    if hello.cluster_id != cluster_id:
        raise PeerRefused(f"the hello is for cluster {hello.cluster_id!r}, this is cluster {cluster_id!r}")
    if hello.destination != node_id:
        raise PeerRefused(f"the hello is for node {hello.destination}, this is node {node_id}")
    if (hello.source == node_id and not allows_own_id) or hello.source < 0:
        raise PeerRefused(f"node {node_id} has no peer with the id {hello.source}")


def check_certificate(pem: bytes, *, cluster_id: str, node_id: NodeId) -> None:
    """Check that a certificate names this node of this cluster. Raises PeerRefused otherwise. The signature is not verified."""
    common_name, organisation = _subject(pem)
    if common_name not in possible_names(node_id) or organisation != cluster_id:
        raise PeerRefused(
            f"the certificate is for {common_name!r} of cluster {organisation!r}, "
            f"not for {node_name(node_id)!r} of cluster {cluster_id!r}"
        )
    if common_name == node_name(node_id):
        return
    # A caller verifies only the DNS name, so the names must agree with the subject.
    named_nodes, hosts = _named_nodes(pem)
    if node_id not in named_nodes:
        raise PeerRefused(f"the certificate of {common_name!r} lacks the DNS name {node_name(node_id)!r}")
    if len(hosts) > 1:
        raise PeerRefused(f"the certificate of {common_name!r} has DNS names of the nodes of several hosts: {sorted(hosts)}")


def check_caller(hello: Hello, *, certificates: Iterable[bytes] | None, host: str, trusts_network: bool = False) -> None:
    """Check that the caller is the node that its hello names. Raises PeerRefused otherwise.

    `certificates` are those that the caller presented in the TLS handshake. If the cluster uses none, the argument is None, and
    only callers on loopback are accepted, unless the node `trusts_network`. `host` is the caller's IP address.
    """
    if certificates is None:
        if not (trusts_network or is_loopback(host)):
            raise PeerRefused(f"without certificates only peers on loopback are accepted, not {host}")
        return
    pem = next(iter(certificates), None)
    if pem is None:
        raise PeerRefused("there is no certificate")
    check_certificate(pem, cluster_id=hello.cluster_id, node_id=hello.source)


def is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


@functools.lru_cache(maxsize=64)  # a node gets requests from the same few peers again and again
def _subject(pem: bytes) -> tuple[str, str]:
    """Return the common name and the organisation of a certificate's subject."""
    from cryptography import x509

    try:
        subject = x509.load_pem_x509_certificate(pem).subject
    except ValueError as error:
        raise PeerRefused("the certificate cannot be read") from error

    def only(oid: x509.ObjectIdentifier) -> str:
        """Return the value of an attribute of the subject; empty unless it has exactly one."""
        values = [str(attribute.value) for attribute in subject.get_attributes_for_oid(oid)]
        return values[0] if len(values) == 1 else ""

    return only(x509.NameOID.COMMON_NAME), only(x509.NameOID.ORGANIZATION_NAME)


@functools.lru_cache(maxsize=64)
def _named_nodes(pem: bytes) -> tuple[frozenset[NodeId], frozenset[int]]:
    """Return the node ids among a certificate's DNS names, and the numbers of their hosts."""
    from cryptography import x509

    try:
        names = x509.load_pem_x509_certificate(pem).extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound, ValueError:
        return frozenset(), frozenset()
    nodes = frozenset(filter(None, map(node_id_in, names.get_values_for_type(x509.DNSName))))
    return nodes, frozenset(filter(None, map(host_number_of, nodes)))
