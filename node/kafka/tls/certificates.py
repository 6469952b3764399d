"""All certificates of a node. New files take effect without a restart, for new connections."""

import logging
import ssl
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorumlog.host.peer_identity import (
    PeerCredentials,
    PeerRefused,
    certificate_name,
    check_certificate,
    check_pair,
    node_name,
    possible_names,
)
from quorumlog.host.renewal import ReloadedValue
from quorumlog.host.rpc.tls import PeerTls, handshake_fault
from quorumlog.host.sleep import sleep

from ...config import ConfigError, NodeConfig
from .contexts import context_of_listener, renewed_context
from .files import read_authorities, read_chain

if TYPE_CHECKING:
    from cryptography import x509

logger = logging.getLogger(__name__)

CHECK_S = 5.0
WARNING_S = 14 * 86_400
REFUSED = "new certificate files are not valid, so the previous ones stay in use (see the log)"
TRUSTED, INTERMEDIATE = "(trusted authority)", "(intermediate authority)"  # the ends of the uses of authorities


class Certificates:
    """The TLS certificates of a node, for Kafka clients, HTTP and other nodes. It reloads them, and warns of problems.

    Owned by the node's process.
    """

    def __init__(self, config: NodeConfig) -> None:
        """Load and check all configured certificates. Raises ConfigError if a file cannot be used."""
        self.of_listeners = {
            listener.name: context_of_listener(config, listener) for listener in config.listeners if listener.protocol.uses_tls
        }
        self._config = config
        # HTTP only requests a certificate: health checks have none, and other clients have a password or a token.
        has_client_certificates = any(config.client_auth(listener) is not ssl.CERT_NONE for listener in config.listeners)
        client_auth = ssl.CERT_OPTIONAL if has_client_certificates else ssl.CERT_NONE
        self.of_http = renewed_context(config, "TLS of HTTP", client_auth) if config.http_tls or self.of_listeners else None
        self.of_node = _between_nodes(config) if config.certs_dir else None  # by which the other nodes know it
        self._hosts = {listener.name: listener.advertised.host for listener in config.listeners if listener.protocol.uses_tls}
        self._logged = frozenset[str]()
        self._chain = _chain_for_clients(config)  # the one in use
        self._log_peer_fault()
        self._log_problems()

    @property
    def all(self) -> list[ReloadedValue[Any]]:
        """The reloadable TLS contexts and credentials of the Kafka listeners, the HTTP port and the node itself."""
        return [*self.of_listeners.values(), *(renewable for renewable in (self.of_http, self.of_node) if renewable is not None)]

    def refresh(self) -> None:
        """Read files that have changed. Refused files are tried again each time, because a certificate can become valid."""
        if self.of_node is not None:
            before = self.of_node.value
            self.of_node.refresh(lambda new: self._check_for_nodes(new, before=before))
            if self.of_node.value is not before:
                self._log_peer_fault()
        for renewable in self.all:
            if renewable is not self.of_node:
                renewable.refresh(lambda _: self._accept_for_clients())
        self._log_problems()

    def _check_for_nodes(self, new: PeerCredentials, *, before: PeerCredentials) -> None:
        """Raise ConfigError if other nodes would refuse the new credentials, unless they would refuse the previous ones, too."""
        fault = _peer_fault(self._config, new)
        if fault and not _peer_fault(self._config, before):
            raise ConfigError(fault)

    def _accept_for_clients(self) -> None:
        """Record a renewed certificate for clients as the one in use.

        Raises ConfigError if it has a fault that the old one lacks.
        """
        file = self._config.tls_certificate_file
        chain = _chain_for_clients(self._config)
        hosts = self._hosts.values()
        if chain and self._chain and chain != self._chain:
            if faults := _client_faults(chain[0], hosts) - _client_faults(self._chain[0], hosts):
                raise ConfigError(_refusal_by_clients(file, faults))
            # The CAs of clients are unknown here. If nodes get the same certificate, their check decides.
            if self.of_node is not None and self.of_node.has_refused_files and Path(file) == _peer_file(self._config):
                raise ConfigError(f"{file} is also the certificate for other nodes, and was refused for them")
        self._chain = chain

    def _log_peer_fault(self) -> None:
        """Log a warning if other nodes would refuse this node's certificate.

        The node still runs: it may be alone, or the other nodes may trust other CAs.
        """
        if self.of_node is not None and (fault := _peer_fault(self._config, self.of_node.value)):
            logger.warning("%s", fault)

    def _log_problems(self) -> None:
        """Log a warning for each expiring certificate and missing host name, once for as long as the problem lasts."""
        problems = frozenset(text for text in (self._expiry_warning(), *self._missing_hosts()) if text)
        for text in sorted(problems - self._logged):
            logger.warning("%s", text)
        self._logged = problems

    def _missing_hosts(self) -> Iterator[str]:
        """Yield a warning for each TLS listener whose advertised host is not named in the certificate."""
        with suppress(OSError, ValueError):
            certificate = _parse(read_chain(self._config))[0] if self._hosts else None
            for listener, host in self._hosts.items():
                if certificate is not None and not is_for_host(certificate, host):
                    yield f"clients of the listener {listener} connect to {host}, which the certificate for clients does not name"

    def expiries(self) -> dict[str, float]:
        """Return the Unix time at which each certificate file expires, by its use."""
        return read_expiries(self._config)

    def warning(self) -> str | None:
        """Return a warning about certificates that expire soon and about refused renewals; None if there are none.

        A refused renewal is included because the expiries are read from the files, not from the certificates in use.
        """
        refusal = REFUSED if any(renewable.has_refused_files for renewable in self.all) else None
        return "; ".join(filter(None, (refusal, self._expiry_warning()))) or None

    def _expiry_warning(self) -> str | None:
        """Return a text that names all certificates that expire soon, or None. An old CA in a bundle thus hides no other one."""
        now = time.time()
        texts = [
            f"the certificate for {use} {'expires' if end > now else 'expired'} on {datetime.fromtimestamp(end, UTC):%Y-%m-%d}"
            for end, use in sorted((end, use) for use, end in self.expiries().items() if end - now < WARNING_S)
        ]
        return "; ".join(texts) or None

    async def watch(self) -> None:
        """Reload changed certificate files every CHECK_S, until cancelled."""
        while True:
            await sleep(CHECK_S)
            self.refresh()


def check_existing_certificates(config: NodeConfig) -> None:
    """Check the configured certificates, and raise ConfigError if this node, other nodes or clients would refuse one.

    Missing files are skipped.
    """
    if config.certs_dir and _peer_file(config).exists() and (fault := _peer_fault(config, _between_nodes(config).value)):
        raise ConfigError(fault)
    listeners = [listener for listener in config.listeners if listener.protocol.uses_tls]
    if listeners and Path(config.tls_certificate_file).exists():
        renewed_context(config, "TLS for clients")
        chain = _chain_for_clients(config)
        if chain and (faults := _client_faults(chain[0], (listener.advertised.host for listener in listeners))):
            raise ConfigError(_refusal_by_clients(config.tls_certificate_file, faults))


def _peer_file(config: NodeConfig) -> Path:
    """Return the path of the certificate that this node shows to other nodes."""
    return Path(config.certs_dir, f"{certificate_name(config.certs_dir, config.node_id)}.pem")


def _peer_fault(config: NodeConfig, credentials: PeerCredentials) -> str | None:
    """Return why other nodes would refuse these credentials in a TLS handshake; None if they would accept them."""
    fault = handshake_fault(credentials, node_name(config.node_id))
    return fault and f"other nodes would refuse {_peer_file(config)}: {fault}"


def _chain_for_clients(config: NodeConfig) -> "list[x509.Certificate]":
    """Read the certificate chain that the node shows to clients. The list is empty if there is none, or if it cannot be read."""
    try:
        return _parse(read_chain(config)) if config.tls_certificate_file else []
    except OSError, ValueError:
        return []


def _client_faults(certificate: "x509.Certificate", hosts: Iterable[str]) -> set[str]:
    """Return the reasons why clients would refuse a certificate even if they trust its CA."""
    from cryptography import x509

    faults = set[str]()
    now = datetime.now(UTC)
    if now > certificate.not_valid_after_utc:
        faults.add("it has expired")
    if now < certificate.not_valid_before_utc:
        faults.add("it is not yet valid")
    with suppress(x509.ExtensionNotFound, ValueError):  # OpenSSL reads some extensions that cryptography refuses
        faults.update(f"it does not name {host}" for host in hosts if not is_for_host(certificate, host))
        usages = certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
        if x509.OID_SERVER_AUTH not in usages:
            faults.add("it lacks the key usage serverAuth")
    return faults


def _refusal_by_clients(file: str, faults: Iterable[str]) -> str:
    return f"clients would refuse {file}: {'; '.join(sorted(faults))}"


def _certificate_readers(config: NodeConfig) -> dict[str, Callable[[], bytes]]:
    """Return functions that read the node's certificates, and the CAs that it trusts, by their use."""
    readers: dict[str, Callable[[], bytes]] = {}
    if config.http_tls or any(listener.protocol.uses_tls for listener in config.listeners):
        readers["clients"] = partial(read_chain, config)
        if config.tls_ca_file:
            readers[f"clients {TRUSTED}"] = partial(read_authorities, config)
    if config.certs_dir:
        readers["other nodes"] = _peer_file(config).read_bytes
        readers[f"other nodes {TRUSTED}"] = Path(config.certs_dir, "ca.pem").read_bytes
    return readers


def read_expiries(config: NodeConfig) -> dict[str, float]:
    """Read a node's certificates, and return the Unix time of the first expiry for each use. Unreadable files are skipped."""
    expiries = {}
    for use, read in _certificate_readers(config).items():
        with suppress(OSError, ValueError):
            authorities = _parse(read())
            if not use.endswith(TRUSTED):
                expiries[use] = authorities.pop(0).not_valid_after_utc.timestamp()
            if authorities:
                expiries[use if use.endswith(TRUSTED) else f"{use} {INTERMEDIATE}"] = _first_expiry(authorities)
    return expiries


def _first_expiry(authorities: "Sequence[x509.Certificate]") -> float:
    """Return the Unix time at which the first of these CAs expires.

    A CA that was renewed with the same name and key is valid as long as its latest certificate.
    """
    latest = {}
    for authority in sorted(authorities, key=lambda authority: authority.not_valid_after_utc):
        latest[authority.subject, _key_of(authority)] = authority.not_valid_after_utc
    return min(latest.values()).timestamp()


def _key_of(certificate: "x509.Certificate") -> bytes:
    """Return bytes that identify a certificate's public key, or its signature if the key cannot be read."""
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

    try:
        return certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    except UnsupportedAlgorithm, ValueError:
        return certificate.signature


def _parse(pem: bytes) -> "list[x509.Certificate]":
    """Parse certificates in PEM, of which there is at least one. Raises ValueError."""
    from cryptography import x509  # only for a node with certificates, which reads them at its start

    return x509.load_pem_x509_certificates(pem)


def is_for_host(certificate: "x509.Certificate", host: str) -> bool:
    """Whether clients accept the certificate at this name or address. They ignore the common name."""
    from cryptography import x509

    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return False
    with suppress(ValueError):
        return ip_address(host) in names.get_values_for_type(x509.IPAddress)
    dns_names = {name.lower() for name in names.get_values_for_type(x509.DNSName)}
    host = host.lower().rstrip(".")
    return host in dns_names or f"*.{host.partition('.')[2]}" in dns_names


def _between_nodes(config: NodeConfig) -> ReloadedValue[PeerCredentials]:
    """Load and check the credentials for TLS between nodes, in a form that can be reloaded. Raises ConfigError."""

    def read() -> PeerCredentials:
        try:
            credentials = PeerCredentials.read(config.certs_dir, config.node_id)
            check_certificate(credentials.certificate_pem, cluster_id=config.cluster_id, node_id=config.node_id)
            check_pair(credentials)
            PeerTls(credentials)  # OpenSSL has rules of its own, for example about short keys
        except OSError as error:
            raise ConfigError(f"certs_dir {config.certs_dir}: cannot read {error.filename}: {error.strerror}") from error
        except PeerRefused as error:
            raise ConfigError(f"certs_dir {config.certs_dir}: {error}") from error
        return credentials

    pairs = [f"{name}.{ending}" for name in possible_names(config.node_id) for ending in ("pem", "key")]
    files = [str(Path(config.certs_dir) / file) for file in ("ca.pem", *pairs)]
    return ReloadedValue("TLS between nodes", files, read)
