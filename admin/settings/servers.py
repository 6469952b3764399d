"""A cluster as the commands know it: its addresses, and how a client authenticates there.

properties    those of Kafka's Java clients, and of librdkafka
Security      what they say, in one form
settings      the same for confluent-kafka
"""

import ssl
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import Any
from urllib.parse import urlsplit

from quorumlog.admin.settings.oauth import TokenSource
from quorumlog.admin.settings.properties import PropertyError, parse_login

PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
OAUTHBEARER = "OAUTHBEARER"
MECHANISMS = ("SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN", OAUTHBEARER)
ADDRESSES, LOGIN = "bootstrap.servers", "sasl.jaas.config"
REGISTRY, REGISTRY_LOGIN = "schema.registry.url", "basic.auth.user.info"
OTHER_NAMES = {  # of the same property
    "sasl.mechanisms": "sasl.mechanism",
    "ssl.truststore.location": "ssl.ca.location",
    "ssl.keystore.location": "ssl.certificate.location",
    "sasl.oauthbearer.client.credentials.client.id": "sasl.oauthbearer.client.id",
    "sasl.oauthbearer.client.credentials.client.secret": "sasl.oauthbearer.client.secret",
}
STORE_TYPES = ("ssl.truststore.type", "ssl.keystore.type")
WITHOUT_EFFECT = ("sasl.login.callback.handler.class", "sasl.oauthbearer.method")  # there is only one way to get a token
NAMES = (
    *(ADDRESSES, "security.protocol", "sasl.mechanism", "sasl.username", "sasl.password", LOGIN),
    *("ssl.ca.location", "ssl.certificate.location", "ssl.key.location", "ssl.key.password"),
    *("sasl.oauthbearer.token.endpoint.url", "sasl.oauthbearer.client.id", "sasl.oauthbearer.client.secret"),
    *("sasl.oauthbearer.scope", "ssl.endpoint.identification.algorithm", *OTHER_NAMES, *STORE_TYPES, *WITHOUT_EFFECT),
    *("sasl.oauthbearer.audience", REGISTRY, REGISTRY_LOGIN),
)
LOGIN_NAMES = {
    "username": "sasl.username",
    "password": "sasl.password",
    "clientId": "sasl.oauthbearer.client.id",
    "clientSecret": "sasl.oauthbearer.client.secret",
    "scope": "sasl.oauthbearer.scope",
    "audience": "sasl.oauthbearer.audience",
}
SECRETS = frozenset({"sasl.password", "ssl.key.password", "sasl.oauthbearer.client.secret", REGISTRY_LOGIN})


CREDENTIALS = {
    False: ("sasl.username", "sasl.password"),
    True: ("sasl.oauthbearer.client.id", "sasl.oauthbearer.client.secret"),
}
LOOPBACK = ("localhost", "127.0.0.1", "::1")


@dataclass(frozen=True, slots=True)
class Security:
    """How a client connects. Without anything: in the clear, as nobody."""

    protocol: str = "PLAINTEXT"
    ca_file: str | None = None  # None: the authorities that this machine trusts
    certificate_file: str | None = None  # of the client
    key_file: str | None = None  # None: the key is in certificate_file
    key_password: str | None = field(default=None, repr=False)
    verifies_host: bool = True
    mechanism: str = MECHANISMS[0]
    user: str = ""
    password: str = field(default="", repr=False)
    is_token: bool = False  # user and password are those of a delegation token
    token_url: str = ""  # with OAUTHBEARER; user and password are those of the client at the identity provider
    token_scope: str = ""
    token_audience: str = ""

    @property
    def uses_tls(self) -> bool:
        return self.protocol.endswith("SSL")

    @property
    def uses_sasl(self) -> bool:
        return self.protocol.startswith("SASL")

    def tls_context(self) -> ssl.SSLContext:
        """Raises OSError (also ssl.SSLError) for files that cannot be used."""
        context = ssl.create_default_context(cafile=self.ca_file)
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as in Java: the authority need not be a root
        context.check_hostname = self.verifies_host
        if self.certificate_file:
            # A password of None would let OpenSSL request one from the terminal.
            context.load_cert_chain(self.certificate_file, self.key_file, lambda: self.key_password or "")
        return context


OPEN = Security()


@dataclass(frozen=True, slots=True)
class Servers:
    """Some nodes of a cluster. As text, only their addresses."""

    addresses: str  # HOST:PORT, separated by commas
    security: Security = OPEN
    registry: str = ""  # URLs of the schema registry, separated by commas; empty: that of the nodes
    registry_login: str = field(default="", repr=False)  # USER:PASSWORD for these
    tuning: tuple[tuple[str, str], ...] = field(default=(), repr=False)  # further settings of librdkafka

    def __str__(self) -> str:
        return self.addresses

    def at(self, addresses: Iterable[str]) -> "Servers":
        """Other nodes of the same cluster."""
        return replace(self, addresses=",".join(addresses))


def canonical(given: Mapping[str, str]) -> dict[str, str]:
    """The properties under one name each, and `sasl.jaas.config` as its parts. Raises PropertyError for unknown ones."""
    if unknown := sorted(set(given) - set(NAMES)):
        raise PropertyError(f"unknown properties: {', '.join(unknown)}; allowed are {', '.join(sorted(NAMES))}")
    for name in STORE_TYPES:
        if given.get(name, "PEM").upper() != "PEM":
            raise PropertyError(f"{name} is {given[name]}; allowed is PEM")
    found = {OTHER_NAMES.get(name, name): value for name, value in given.items() if name not in (*STORE_TYPES, *WITHOUT_EFFECT)}
    login = parse_login(found.pop(LOGIN)) if LOGIN in found else {}
    return found | {name: login[option] for option, name in LOGIN_NAMES.items() if option in login}


def read_security(properties: Mapping[str, str]) -> Security:
    """What canonical properties say. Raises PropertyError."""
    mechanism = _one_of(properties, "sasl.mechanism", MECHANISMS, MECHANISMS[0])
    user, password = CREDENTIALS[mechanism == OAUTHBEARER]
    protocol = _one_of(properties, "security.protocol", PROTOCOLS, _likely_protocol(properties))
    security = Security(
        protocol=protocol,
        ca_file=properties.get("ssl.ca.location") or None,
        certificate_file=properties.get("ssl.certificate.location") or None,
        key_file=properties.get("ssl.key.location") or None,
        key_password=properties.get("ssl.key.password"),
        verifies_host=properties.get("ssl.endpoint.identification.algorithm", "https").lower() == "https",
        mechanism=mechanism,
        user=properties.get(user, ""),
        password=properties.get(password, ""),
        token_url=properties.get("sasl.oauthbearer.token.endpoint.url", ""),
        token_scope=properties.get("sasl.oauthbearer.scope", ""),
        token_audience=properties.get("sasl.oauthbearer.audience", ""),
    )
    _check(security)
    return security


def servers_of(given: "str | Mapping[str, str] | Servers") -> Servers:
    """From addresses, or from client properties. Raises PropertyError."""
    if isinstance(given, Servers):
        return given
    properties = canonical({ADDRESSES: given} if isinstance(given, str) else given)
    if not properties.get(ADDRESSES):
        raise PropertyError(f"{ADDRESSES} is missing")
    registry, login = properties.get(REGISTRY, ""), properties.get(REGISTRY_LOGIN, "")
    return Servers(properties[ADDRESSES], read_security(properties), registry, login)


def _one_of(properties: Mapping[str, str], name: str, allowed: Iterable[str], default: str) -> str:
    value = properties.get(name, default).upper()
    if value not in allowed:
        raise PropertyError(f"{name} is {value}; allowed are {', '.join(allowed)}")
    return value


def _likely_protocol(properties: Mapping[str, str]) -> str:
    """Credentials never go over the network in the clear unless a property says so."""
    if "sasl.username" in properties or "sasl.oauthbearer.client.id" in properties:
        return "SASL_SSL"
    return "SSL" if any(name.startswith("ssl.") for name in properties) else "PLAINTEXT"


def _check(security: Security) -> None:
    if security.uses_sasl and security.mechanism == OAUTHBEARER:
        _check_provider(security)
    elif security.uses_sasl and not (security.user and security.password):
        raise PropertyError(
            f"{security.protocol} needs sasl.username and sasl.password, or sasl.jaas.config, or QUORUMLOG_USER and "
            "QUORUMLOG_PASSWORD in the environment"
        )
    if security.uses_tls:
        try:
            security.tls_context()
        except OSError as error:  # ssl.SSLError is one, too
            files = [file for file in (security.ca_file, security.certificate_file, security.key_file) if file]
            raise PropertyError(f"cannot use {', '.join(files)}: {error.strerror or error}; PEM files are needed") from error


def _check_provider(security: Security) -> None:
    url = urlsplit(security.token_url)
    if not (url.scheme == "https" or (url.scheme == "http" and url.hostname in LOOPBACK)):
        raise PropertyError(f"sasl.oauthbearer.token.endpoint.url is {security.token_url!r}; expected an https URL")
    if not (security.user and security.password):
        raise PropertyError(f"{OAUTHBEARER} needs sasl.oauthbearer.client.id and sasl.oauthbearer.client.secret")


@lru_cache(maxsize=8)
def token_source(security: Security) -> TokenSource:
    """One for all clients of a command, so that they share a token."""
    return TokenSource(security.token_url, security.user, security.password, security.token_scope, security.token_audience)


def librdkafka_settings(security: Security) -> dict[str, Any]:
    """For the clients of confluent-kafka."""
    settings: dict[str, Any] = {"security.protocol": security.protocol}
    if security.uses_tls:
        settings |= {
            "ssl.ca.location": security.ca_file,
            "ssl.certificate.location": security.certificate_file,
            "ssl.key.location": security.key_file or security.certificate_file,
            "ssl.key.password": security.key_password,
            "ssl.endpoint.identification.algorithm": "https" if security.verifies_host else "none",
        }
    if security.uses_sasl and security.mechanism == OAUTHBEARER:
        settings |= {"sasl.mechanism": OAUTHBEARER, "oauth_cb": lambda _config: tuple(token_source(security).token())}
    elif security.uses_sasl:
        settings |= {
            "sasl.mechanism": security.mechanism,
            "sasl.username": security.user,
            "sasl.password": security.password,
        }
    return {name: value for name, value in settings.items() if value is not None}
