"""A certificate authority, and the certificates of nodes, listeners and clients that it signs.

ca.pem, ca.key                  the CA. Its key must stay with the operator.
node-ID.pem, node-ID.key        identifies a node to its peers: common name `node-ID`, organisation the cluster id
host-N.pem, host-N.key          shared by the nodes of host number N, for peers and clients: common name `host-N`
listener-HOST.pem and .key      presented to clients, with the names by which they reach the node
client-NAME.pem and .key        proves a client's name: common name NAME, no organisation, so that it is never a node
"""

import datetime
import ipaddress
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from quorumlog.host.peer_identity import host_name, host_number_of, node_id_in, node_name, nodes_of_host
from quorumlog.local.layout import write_new
from quorumlog.node.kafka.tls.certificates import is_for_host

CLOCK_SKEW = datetime.timedelta(hours=1)  # a node whose clock is behind must not refuse a certificate made just now
ORGANISATION_MAX = 64  # ub-organization-name, RFC 5280 appendix A
CA_VALIDITY = datetime.timedelta(days=3650)


class CertificateError(Exception):
    """The error for certificates that cannot be made or reused.

    For example, the cluster id is too long, or an existing pair is incomplete, unreadable or of another cluster.
    """


@dataclass(frozen=True, slots=True)
class Pair:
    """A certificate with its private key. `is_new` is true if it was just created, and false if it was loaded."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey
    path: Path
    is_new: bool


@dataclass(frozen=True, slots=True)
class CertificateSpec:
    """The description of a certificate for the CA to issue: file name, subject, host names and key usages."""

    file_name: str
    subject: x509.Name
    hosts: Sequence[str]
    usages: Sequence[x509.ObjectIdentifier]


def node_pair(cluster_id: str, node_id: int, hosts: Sequence[str]) -> CertificateSpec:
    """Return the specification of a node's certificate, which is valid both as a server and as a client of its peers."""
    name = f"node-{node_id}"
    usages = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    return CertificateSpec(name, _name(name, cluster_id), [name, "localhost", "127.0.0.1", *hosts], usages)


def host_pair(cluster_id: str, number: int, hosts: Sequence[str]) -> CertificateSpec:
    """Return the specification of the certificate that all nodes of a host share.

    It names every node that the host can have, so that more cores need no new certificate.
    """
    name = host_name(number)
    usages = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    return CertificateSpec(name, _name(name, cluster_id), [*hosts, *map(node_name, nodes_of_host(number))], usages)


def check_host_names(number: int, names: Sequence[str]) -> None:
    """Check that no name for a host's certificate identifies a node of another host.

    Raises CertificateError, because nodes refuse such a certificate.
    """
    for name in names:
        if (node_id := node_id_in(name)) and host_number_of(node_id) not in (None, number):
            raise CertificateError(
                f"host {number} cannot have the name {name}, which identifies a node of another host. Use the machine's full "
                "domain name or its address. For the certificate of one node, "
                f"use `quorumlog certs --dir DIR --cluster-id ID --nodes {node_id}`"
            )


def check_host_pair(directory: Path, number: int, host: str) -> None:
    """Check that the certificate of this host number, if it exists, names `host`. Raises CertificateError."""
    path = directory / f"{host_name(number)}.pem"
    try:
        certificate = x509.load_pem_x509_certificate(path.read_bytes())
    except FileNotFoundError:
        return
    except (OSError, ValueError) as error:
        raise CertificateError(f"cannot read {path}: {error}") from error
    if not is_for_host(certificate, host):
        if isinstance(_host_name(host), x509.IPAddress) and host in _dns_names(certificate):
            raise CertificateError(f"{path} has DNS:{host}, which clients do not accept for an address. Issue it with IP:{host}")
        raise CertificateError(
            f"{path} does not name {host}, so another machine is host {number}. Correct the order of the hosts. "
            "If the machine was renamed or replaced, delete the certificate and its key, and create them again"
        )


def _dns_names(certificate: x509.Certificate) -> list[str]:
    try:
        return certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value.get_values_for_type(x509.DNSName)
    except x509.ExtensionNotFound:
        return []


def listener_pair(hosts: Sequence[str]) -> CertificateSpec:
    """Return the specification of the server certificate for Kafka clients. Its files are named after the first host."""
    return CertificateSpec(f"listener-{hosts[0]}", _name(hosts[0]), hosts, [ExtendedKeyUsageOID.SERVER_AUTH])


def client_pair(name: str) -> CertificateSpec:
    """Return the specification of a client certificate with this common name."""
    return CertificateSpec(f"client-{name}", _name(name), [], [ExtendedKeyUsageOID.CLIENT_AUTH])


def make_certificates(
    directory: Path, *, cluster_id: str, specs: Sequence[CertificateSpec], validity: datetime.timedelta
) -> list[Pair]:
    """Load or create the CA and the specified certificates in `directory`, and return them, the CA first.

    Raises CertificateError.
    """
    if not 1 <= len(cluster_id) <= ORGANISATION_MAX:
        raise CertificateError(
            f"the cluster id in a certificate must have 1 to {ORGANISATION_MAX} characters, not {len(cluster_id)}"
        )
    directory.mkdir(parents=True, exist_ok=True)
    authority = _load_pair(directory, "ca") or _make_authority(directory, cluster_id)
    if organisation(authority.certificate) != cluster_id:
        other = organisation(authority.certificate)
        raise CertificateError(
            f"{authority.path} is the CA of cluster {other!r}; each cluster needs its own directory. "
            "To continue that cluster, give its id (in docker-compose, QUORUMLOG_CLUSTER_ID)"
        )
    pairs = [_load_pair(directory, spec.file_name) or _make_pair(directory, authority, spec, validity) for spec in specs]
    for pair in pairs:
        _verify_signed(pair, authority)
    return [authority, *pairs]


def organisation(certificate: x509.Certificate) -> str:
    """Return the cluster id in a certificate's organisation field, or "" if it has none."""
    names = certificate.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)
    return str(names[0].value) if names else ""


def _load_pair(directory: Path, name: str) -> Pair | None:
    """Load a certificate and its key by their file name. Return None if neither file exists."""
    certificate_path = directory / f"{name}.pem"
    key_path = directory / f"{name}.key"
    if not certificate_path.exists() and not key_path.exists():
        return None
    try:
        certificate = x509.load_pem_x509_certificate(certificate_path.read_bytes())
        key = serialization.load_pem_private_key(key_path.read_bytes(), password=None)
    except (OSError, ValueError) as error:
        raise CertificateError(f"{certificate_path} and {key_path} must both exist: {error}") from error
    if not isinstance(key, ec.EllipticCurvePrivateKey) or key.public_key() != certificate.public_key():
        raise CertificateError(f"{key_path} is not the key of {certificate_path}")
    return Pair(certificate, key, certificate_path, is_new=False)


def _make_authority(directory: Path, cluster_id: str) -> Pair:
    key = ec.generate_private_key(ec.SECP256R1())
    name = _name("quorumlog CA", cluster_id)
    builder = _builder(name, name, key, CA_VALIDITY)
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
    builder = builder.add_extension(_key_usage(is_authority=True), critical=True)
    return _store(directory, "ca", builder.sign(key, hashes.SHA256()), key)


def _make_pair(directory: Path, authority: Pair, spec: CertificateSpec, life: datetime.timedelta) -> Pair:
    if "/" in spec.file_name:
        raise CertificateError(f"{spec.file_name!r} cannot be the name of a file")
    key = ec.generate_private_key(ec.SECP256R1())
    builder = _builder(spec.subject, authority.certificate.subject, key, life)
    if spec.hosts:
        names = x509.SubjectAlternativeName(dict.fromkeys(map(_host_name, spec.hosts)))
        builder = builder.add_extension(names, critical=False)
    builder = builder.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
    builder = builder.add_extension(_key_usage(is_authority=False), critical=True)
    builder = builder.add_extension(x509.ExtendedKeyUsage(spec.usages), critical=False)
    issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(authority.key.public_key())
    builder = builder.add_extension(issuer, critical=False)
    return _store(directory, spec.file_name, builder.sign(authority.key, hashes.SHA256()), key)


def _name(common_name: str, organisation: str | None = None) -> x509.Name:
    named = [] if organisation is None else [x509.NameAttribute(NameOID.ORGANIZATION_NAME, organisation)]
    return x509.Name([*named, x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePrivateKey, life: datetime.timedelta
) -> x509.CertificateBuilder:
    now = datetime.datetime.now(datetime.UTC)
    builder = x509.CertificateBuilder().subject_name(subject).issuer_name(issuer).public_key(key.public_key())
    builder = builder.serial_number(x509.random_serial_number()).not_valid_before(now - CLOCK_SKEW).not_valid_after(now + life)
    return builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)


def _key_usage(*, is_authority: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not is_authority,
        key_cert_sign=is_authority,
        crl_sign=is_authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _host_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _store(directory: Path, name: str, certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> Pair:
    encoding = serialization.Encoding.PEM
    no_password = serialization.NoEncryption()
    write_new(directory / f"{name}.key", key.private_bytes(encoding, serialization.PrivateFormat.PKCS8, no_password), 0o600)
    write_new(directory / f"{name}.pem", certificate.public_bytes(encoding), 0o644)
    return Pair(certificate, key, directory / f"{name}.pem", is_new=True)


def _verify_signed(pair: Pair, authority: Pair) -> None:
    try:
        pair.certificate.verify_directly_issued_by(authority.certificate)
    except Exception as error:
        raise CertificateError(f"{pair.path} was not signed by {authority.path}; remove it to have it made again") from error
