"""A cluster as the commands know it: its addresses, and how a client authenticates there.

properties    those of Kafka's Java clients, and of librdkafka
Security      what they say, in one form
settings      the same for confluent-kafka
"""

import os
import re
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from quorumlog.admin.settings.known_nodes import KnownNode, KnownNodes
from quorumlog.admin.settings.oauth import BearerToken, GivenTokens, TokenSource
from quorumlog.admin.settings.properties import PropertyError, as_text, parse_login, without_password
from quorumlog.host.properties import LOGIN
from quorumlog.host.text import expand_path

if TYPE_CHECKING:
    import ssl

PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
OAUTHBEARER = "OAUTHBEARER"
MECHANISMS = ("SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN", OAUTHBEARER)
ADDRESSES, HOST_CHECK, IS_TOKEN = "bootstrap.servers", "ssl.endpoint.identification.algorithm", "sasl.scram.tokenauth"
REGISTRY, REGISTRY_LOGIN = "schema.registry.url", "basic.auth.user.info"
EXTENSIONS, EXTENSION_OPTION = "sasl.oauthbearer.extensions", "extension_"  # of librdkafka; in the login of Java
EXTENSION = re.compile(r"(?!auth=)([A-Za-z]+)=([ -~]+)")
OTHER_NAMES = {  # of the same property
    "metadata.broker.list": ADDRESSES,
    "schema.registry.basic.auth.user.info": REGISTRY_LOGIN,
    "ssl.truststore.certificates": "ssl.ca.pem",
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
    *("sasl.oauthbearer.scope", HOST_CHECK, IS_TOKEN, "ssl.ca.pem", *OTHER_NAMES, *STORE_TYPES, *WITHOUT_EFFECT),
    *("sasl.oauthbearer.audience", EXTENSIONS, REGISTRY, REGISTRY_LOGIN),
)
UNSUPPORTED = {  # to ignore them would change who the client is, or whom it trusts
    **dict.fromkeys(("ssl.keystore.key", "ssl.key.pem"), "put the key into a file, and name it in ssl.key.location"),
    **dict.fromkeys(
        ("ssl.keystore.certificate.chain", "ssl.certificate.pem"), "put it into a file, and name it in ssl.certificate.location"
    ),
    "ssl.crl.location": "revocation lists are not checked",
}
SIMILAR = ("sasl.oauthbearer.jwks.endpoint.url", "sasl.oauthbearer.expected.audience")  # of Kafka, and no typing errors
TYPO_SIMILARITY = 0.88
PROPERTY_NAME = re.compile(r"[a-z]+(\.[a-z0-9_]+)+")  # other text may be part of a secret
LOGIN_NAMES = {
    "tokenauth": IS_TOKEN,
    "username": "sasl.username",
    "password": "sasl.password",
    "clientId": "sasl.oauthbearer.client.id",
    "clientSecret": "sasl.oauthbearer.client.secret",
    "scope": "sasl.oauthbearer.scope",
    "audience": "sasl.oauthbearer.audience",
    "oauth.token.endpoint.uri": "sasl.oauthbearer.token.endpoint.url",  # this and the next ones are Strimzi's
    "oauth.client.id": "sasl.oauthbearer.client.id",
    "oauth.client.secret": "sasl.oauthbearer.client.secret",
    "oauth.scope": "sasl.oauthbearer.scope",
    "oauth.audience": "sasl.oauthbearer.audience",
}
SECRETS = frozenset({"sasl.password", "ssl.key.password", "sasl.oauthbearer.client.secret", REGISTRY_LOGIN, LOGIN})
CREDENTIALS = {
    False: ("sasl.username", "sasl.password"),
    True: ("sasl.oauthbearer.client.id", "sasl.oauthbearer.client.secret"),
}
LOOPBACK = ("localhost", "127.0.0.1", "::1")
TOKEN_POLL_S = 2.0


@dataclass(frozen=True, slots=True)
class Security:
    """The TLS and SASL settings with which a client connects. The default is plaintext without a login."""

    protocol: str = "PLAINTEXT"
    ca_file: str | None = None  # None: the CAs that this machine trusts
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
    ca_text: str = field(default="", repr=False)  # CAs in PEM, beside those of ca_file
    extensions: tuple[tuple[str, str], ...] = ()  # names and values that are sent with a token
    tokens: TokenSource | GivenTokens | None = field(default=None, repr=False)  # of a server's user; the server renews them

    @property
    def uses_tls(self) -> bool:
        return self.protocol.endswith("SSL")

    @property
    def uses_sasl(self) -> bool:
        return self.protocol.startswith("SASL")

    def tls_context(self) -> "ssl.SSLContext":
        """Build the client's TLS context. Raises OSError (also ssl.SSLError) for files that cannot be used."""
        from quorumlog.host.trust import client_context

        file, folder = (None, self.ca_file) if os.path.isdir(self.ca_file or "") else (self.ca_file, None)
        context = client_context(ca_file=file, ca_folder=folder, ca_text=self.ca_text or None)
        context.check_hostname = self.verifies_host
        if self.certificate_file:
            # A password of None would let OpenSSL request one from the terminal.
            context.load_cert_chain(self.certificate_file, self.key_file, lambda: self.key_password or "")
        return context


OPEN = Security()


@dataclass(frozen=True, slots=True)
class Servers:
    """The addresses of some nodes of a cluster, with the settings to connect to them. `str` shows only the addresses.

    Each `Admin` keeps `nodes` up to date, which copies with other settings share. So a client that is created after the first
    contact does not depend on the given addresses.
    """

    addresses: str  # HOST:PORT, separated by commas
    security: Security = OPEN
    registry: str = ""  # URLs of the schema registry, separated by commas; empty: that of the nodes
    registry_login: str = field(default="", repr=False)  # USER:PASSWORD for these
    tuning: tuple[tuple[str, str], ...] = field(default=(), repr=False)  # further settings of librdkafka
    nodes: KnownNodes = field(default_factory=KnownNodes, repr=False, compare=False)

    def __str__(self) -> str:
        return self.addresses

    def known_addresses(self) -> dict[str, KnownNode | None]:
        """Return the addresses that a new client can try: the given ones, and then the others with the node to expect there."""
        known: dict[str, KnownNode | None] = dict.fromkeys(map(str.strip, self.addresses.split(",")))
        for node in self.nodes.all():
            known.setdefault(node.address, node)
        return known

    def present_addresses(self) -> list[str]:
        """Return the given addresses and those of the nodes in service, for a client that cannot check whom it has reached."""
        return [address for address, node in self.known_addresses().items() if node is None or node.absent_since_s is None]

    def at(self, addresses: Iterable[str]) -> Servers:
        """Return a copy with the same settings that knows only these addresses."""
        return replace(self, addresses=",".join(addresses), nodes=KnownNodes())


def relevant(given: Mapping[str, str]) -> dict[str, str]:
    """Select the properties of a Kafka client that concern the connection, in the form that `canonical` returns.

    Kafka's tools ignore the others, too. Raises PropertyError for a name that looks like a misspelling of a relevant one.
    """
    import difflib

    counting = [name for name in NAMES if name not in WITHOUT_EFFECT]
    for name in given:
        if name not in (*NAMES, *UNSUPPORTED, *SIMILAR) and not name.endswith(tuple(f".{known_name}" for known_name in NAMES)):
            for meant in difflib.get_close_matches(re.sub("[_-]", ".", name.lower()), counting, 1, TYPO_SIMILARITY):
                raise PropertyError(f"unknown property {name!r}; did you mean {meant!r}?")
    properties = canonical({name: value for name, value in given.items() if name in NAMES or name in UNSUPPORTED})
    properties = {name: value if name in SECRETS else value.strip() for name, value in properties.items()}
    if properties.get(HOST_CHECK) == "":  # as Java turns it off; a profile keeps no empty values
        properties[HOST_CHECK] = "none"
    if ADDRESSES in properties:
        properties[ADDRESSES] = ",".join(
            address.strip().rpartition("://")[2] for address in properties[ADDRESSES].split(",") if address.strip()
        )
    return properties


def canonical(given: Mapping[str, str]) -> dict[str, str]:
    """Rename each property to its one canonical name, and split `sasl.jaas.config` into its parts.

    Raises PropertyError for unknown ones.
    """
    if unsupported := sorted(given.keys() & UNSUPPORTED.keys()):
        raise PropertyError(f"{unsupported[0]} is not supported: {UNSUPPORTED[unsupported[0]]}")
    if unknown := sorted({name if PROPERTY_NAME.fullmatch(name) else "(hidden)" for name in given if name not in NAMES}):
        raise PropertyError(f"unknown properties: {', '.join(unknown)}; allowed are {', '.join(sorted(NAMES))}")
    for name in STORE_TYPES:
        if given.get(name, "PEM").upper() != "PEM":
            raise PropertyError(
                f"{name} is {given[name]}; allowed is PEM; docs/reference/security.md says how to convert a store"
            )
    properties = {
        OTHER_NAMES.get(name, name): value for name, value in given.items() if name not in (*STORE_TYPES, *WITHOUT_EFFECT)
    }
    login = parse_login(properties.pop(LOGIN)) if LOGIN in properties else {}
    if pairs := [f"{name.removeprefix(EXTENSION_OPTION)}={login[name]}" for name in login if name.startswith(EXTENSION_OPTION)]:
        properties[EXTENSIONS] = ",".join(pairs)
    return properties | {name: login[option] for option, name in LOGIN_NAMES.items() if option in login}


def read_security(properties: Mapping[str, str], *, has_login: bool = True) -> Security:
    """Build and validate the `Security` that canonical properties describe.

    Without `has_login`, the caller adds a user and a password later. Raises PropertyError.
    """
    mechanism = _one_of(properties, "sasl.mechanism", MECHANISMS, MECHANISMS[0])
    user, password = CREDENTIALS[mechanism == OAUTHBEARER]
    protocol = _one_of(properties, "security.protocol", PROTOCOLS, protocol_of(properties))
    security = Security(
        protocol=protocol,
        ca_file=_path(properties, "ssl.ca.location"),
        ca_text=_pem(properties.get("ssl.ca.pem", "")),
        certificate_file=_path(properties, "ssl.certificate.location"),
        key_file=_path(properties, "ssl.key.location"),
        key_password=properties.get("ssl.key.password"),
        verifies_host=_verifies_host(properties.get(HOST_CHECK, "https").strip().lower()),
        is_token=_one_of(properties, IS_TOKEN, ("TRUE", "FALSE"), "FALSE") == "TRUE",
        mechanism=mechanism,
        user=properties.get(user, ""),
        password=properties.get(password, ""),
        token_url=properties.get("sasl.oauthbearer.token.endpoint.url", ""),
        token_scope=properties.get("sasl.oauthbearer.scope", ""),
        token_audience=properties.get("sasl.oauthbearer.audience", ""),
        extensions=_extensions(properties.get(EXTENSIONS, "")) if mechanism == OAUTHBEARER else (),
    )
    _check(security if has_login else replace(security, user="later", password="later"))
    return security if has_login else replace(security, user="", password="", is_token=False)


def servers_of(given: str | Sequence[str] | Mapping[str, object] | Servers) -> Servers:
    """Build `Servers` from addresses or from client properties. Raises PropertyError."""
    if isinstance(given, Servers):
        return given
    named = given if isinstance(given, Mapping) else {ADDRESSES: given}
    properties = relevant({name: as_text(value) for name, value in named.items() if value is not None})
    if not properties.get(ADDRESSES):
        raise PropertyError(f"{ADDRESSES} is missing")
    registry = properties.get(REGISTRY, "")
    login = properties.get(REGISTRY_LOGIN, "")
    return Servers(properties[ADDRESSES], read_security(properties), registry, login)


def _one_of(properties: Mapping[str, str], name: str, allowed: Iterable[str], default: str) -> str:
    """Return a property's value in upper case. Raises PropertyError unless it is one of the allowed values."""
    value = properties.get(name, default).strip().upper()
    if value not in allowed:
        raise PropertyError(f"{name} is {value}; allowed are {', '.join(allowed)}")
    return value


def _extensions(text: str) -> tuple[tuple[str, str], ...]:
    matches = [EXTENSION.fullmatch(pair.strip()) for pair in text.split(",") if pair.strip()]
    if not all(matches):
        raise PropertyError(f"{EXTENSIONS} is not NAME=VALUE,... in ASCII, with names that have only letters and are not auth")
    return tuple((match[1], match[2]) for match in matches if match)


def _verifies_host(algorithm: str) -> bool:
    if algorithm not in ("https", "none", ""):
        raise PropertyError(f"{HOST_CHECK} is {algorithm!r}; allowed are https, and none or nothing to turn the check off")
    return algorithm == "https"


def _path(properties: Mapping[str, str], name: str) -> str | None:
    if "-----BEGIN" in (path := properties.get(name, "")):
        raise PropertyError(f"{name} is the content of a file; expected its path")
    return expand_path(path) or None


def _pem(text: str) -> str:
    """Reformat the certificates in a property's value as valid PEM. Continued lines have lost their line ends."""
    blocks = re.findall(r"-----BEGIN CERTIFICATE-----([A-Za-z0-9+/=\s]*)-----END CERTIFICATE-----", text)
    if text and not blocks:
        raise PropertyError("ssl.ca.pem or ssl.truststore.certificates has no certificate in PEM")
    rows = ["\n".join(re.findall(".{1,64}", "".join(block.split()))) for block in blocks]
    return "".join(f"-----BEGIN CERTIFICATE-----\n{row}\n-----END CERTIFICATE-----\n" for row in rows)


def protocol_of(properties: Mapping[str, str]) -> str:
    """Return the security protocol that the properties name or imply.

    Credentials never go over the network in the clear unless a property says so.
    """
    if "security.protocol" in properties:
        return properties["security.protocol"].upper()
    if "sasl.username" in properties or "sasl.oauthbearer.client.id" in properties:
        return "SASL_SSL"
    return "SSL" if any(name.startswith("ssl.") for name in properties) else "PLAINTEXT"


def _check(security: Security) -> None:
    """Raise PropertyError if credentials are missing, or if the TLS files cannot be used."""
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
        except (OSError, ValueError) as error:  # ssl.SSLError is an OSError
            files = [file for file in (security.ca_file, security.certificate_file, security.key_file) if file]
            reason = getattr(error, "strerror", None) or error
            raise PropertyError(f"cannot use {', '.join(files) or 'ssl.ca.pem'}: {reason}; PEM files are needed") from error


def _check_provider(security: Security) -> None:
    """Raise PropertyError unless the identity provider has a safe URL, and the client has an id and a secret."""
    try:
        url = urlsplit(security.token_url)
        is_safe = "@" not in url.netloc and (url.scheme == "https" or (url.scheme == "http" and url.hostname in LOOPBACK))
    except ValueError:
        is_safe = False
    if not is_safe:
        shown = without_password(security.token_url)
        raise PropertyError(f"sasl.oauthbearer.token.endpoint.url is {shown!r}; expected an https URL without a login")
    if not (security.user and security.password):
        raise PropertyError(f"{OAUTHBEARER} needs sasl.oauthbearer.client.id and sasl.oauthbearer.client.secret")


def token_source(security: Security) -> TokenSource | GivenTokens:
    """Return the token source for these settings. All clients of a command get the same one, and so share a token."""
    return security.tokens or _shared_token_source(security)


def new_token_source(security: Security) -> TokenSource:
    return TokenSource(security.token_url, security.user, security.password, security.token_scope, security.token_audience)


_shared_token_source = lru_cache(maxsize=8)(new_token_source)


def _token_for_librdkafka(security: Security) -> BearerToken:
    """Return the token for librdkafka's OAuth callback.

    A server's poll must neither wait for the provider nor fail. While a token is expired, librdkafka requests it again.
    """
    if security.tokens is None or (token := security.tokens.held) is None:
        return token_source(security).token()
    if isinstance(security.tokens, GivenTokens):  # the cluster may refuse it before it expires
        return BearerToken(token.text, time.time() + TOKEN_POLL_S)
    return BearerToken(token.text, max(token.expires_at, time.time() + TOKEN_POLL_S))


def is_secret(name: str) -> bool:
    """Return whether the value of a client property, under any of its names, is a secret or contains one."""
    return OTHER_NAMES.get(name, name) in SECRETS


def without_secrets(properties: Mapping[str, str]) -> dict[str, str]:
    """Return the properties for display, with secrets hidden. Unknown properties are hidden too, as they may be secrets."""
    return {
        name: "(hidden)" if is_secret(name) or name not in NAMES else without_password(value) if name.endswith(".url") else value
        for name, value in properties.items()
    }


def librdkafka_settings(security: Security) -> dict[str, Any]:
    """Translate the security settings into the configuration of a confluent-kafka client."""
    settings: dict[str, Any] = {"security.protocol": security.protocol}
    if security.uses_tls:
        settings |= {
            "ssl.ca.location": security.ca_file,
            "ssl.ca.pem": security.ca_text or None,
            "ssl.certificate.location": security.certificate_file,
            "ssl.key.location": security.key_file or security.certificate_file,
            "ssl.key.password": security.key_password,
            "ssl.endpoint.identification.algorithm": "https" if security.verifies_host else "none",
        }
    if security.uses_sasl and security.mechanism == OAUTHBEARER:
        extra = ("", dict(security.extensions)) if security.extensions else ()  # the first is a principal, which is not sent
        settings |= {"sasl.mechanism": OAUTHBEARER, "oauth_cb": lambda _config: (*_token_for_librdkafka(security), *extra)}
    elif security.uses_sasl:
        settings |= {
            "sasl.mechanism": security.mechanism,
            "sasl.username": security.user,
            "sasl.password": security.password,
        }
    return {name: value for name, value in settings.items() if value is not None}
