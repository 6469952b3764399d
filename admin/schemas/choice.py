"""Finds the schema registry that a client uses, and decides which credentials it gets.

--registry URL                          also one of another system
QUORUMLOG_REGISTRY, or schema.registry.url of a profile or a file of properties
the cluster's own                       at the HTTP address that a node advertises on the client's Kafka listener

Any program can listen at an address, and two clusters can have the same id. So a registry counts as the cluster's own only if it
shows the cluster's random incarnation (wire/identity.py), which the client requests without credentials. Only such a registry
gets the password or the token for the cluster, and never in the clear over a network.
"""

import functools
import os
import ssl
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import replace
from typing import NamedTuple
from urllib.parse import urlsplit

from quorumlog.admin.configs import Kind, state_in
from quorumlog.admin.connection import Connection, NodeUnavailable, join_address, split_address
from quorumlog.admin.errors import Unavailable, WrongLogin
from quorumlog.admin.schemas.registry import PROBE_TIMEOUT_S, Registry, Unreachable
from quorumlog.admin.settings.known_nodes import KnownNode
from quorumlog.admin.settings.oauth import ProviderUnavailable, TokenError
from quorumlog.admin.settings.servers import LOOPBACK, OAUTHBEARER, Servers, token_source
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.reports import INCARNATION

REGISTRY = 100  # a kind of coordinator that only quorumlog has
FIND_REGISTRY = OutgoingRequest(ApiKey.FIND_COORDINATOR, {"key_type": REGISTRY}, range(1, 4))
READ_INCARNATION = OutgoingRequest(
    ApiKey.DESCRIBE_CONFIGS,
    {"resources": [{"resource_type": Kind.TENANT, "resource_name": "", "configuration_keys": [INCARNATION.name]}]},
)
ADVERTISE = "Set the nodes' http_advertised to an address that this client can reach, or name the registry with --registry URL"
UPGRADE = "Upgrade the node, or name the registry with --registry URL, and a login for it in QUORUMLOG_REGISTRY_LOGIN"


class NotNamed(Unreachable):
    """The cluster has no registry of its own, because it is not quorumlog."""


class Advertisement(NamedTuple):
    """The URL of a node's registry, and the incarnation of the node's cluster."""

    url: str
    incarnation: str


def registry_of(url: str | None, servers: Servers, notify: Callable[[str], None] = lambda _text: None) -> Registry:
    """Return a client for the registry at `url` (a comma-separated list), or else for the configured one or the cluster's own.

    Raises AdminError if there is none.
    """
    if url is not None:
        servers = replace(servers, registry=url, registry_login=os.environ.get("QUORUMLOG_REGISTRY_LOGIN", ""))
        return _named_registry(servers, notify)
    return _named_registry(servers, notify) if servers.registry else _own_registry(servers, notify)


def _own_registry(servers: Servers, notify: Callable[[str], None]) -> Registry:
    """Return a client for the first registry that a node advertises, and that belongs to the cluster. Raises AdminError."""
    problems = []
    for url, incarnation in _advertisements(servers):
        registry = _client([url], servers, incarnation, may_log_in=_is_private(url), is_direct=True)  # as for Kafka: no proxy
        try:
            registry.check_reachable()
        except Unreachable as error:
            problems.append(str(error))
            continue
        if servers.security.uses_sasl and not registry.has_login:
            notify(f"{registry} gets no login: that needs TLS on the way (http_tls)")
        return registry
    raise Unreachable(f"{'; '.join(dict.fromkeys(problems))}. {ADVERTISE}")


def _named_registry(servers: Servers, notify: Callable[[str], None]) -> Registry:
    """Return a client for the registry that the user has named. It may be that of any cluster or system. Raises AdminError."""
    urls = servers.registry.split(",")
    tls = _tls(urls, servers)
    if tls is not None and any(urlsplit(url).hostname not in _hosts(servers) for url in urls):
        tls.load_default_certs()  # a registry of another system need not have a certificate of the cluster's CA
    registry = Registry(urls, tls, servers.registry_login)
    # The incarnation is no secret, so a server elsewhere could repeat it.
    are_on_cluster_hosts = all(urlsplit(url).hostname in _hosts(servers) and _is_private(url) for url in urls)
    if registry.has_login or not servers.security.uses_sasl or not are_on_cluster_hosts:
        return registry
    shown = registry.shown_incarnation()
    with suppress(NotNamed):
        if shown and shown == next(_advertisements(servers)).incarnation:
            return _client(urls, servers, shown, may_log_in=True, is_direct=False)
    notify(f"{registry} gets no login: it does not show that it belongs to this cluster; see QUORUMLOG_REGISTRY_LOGIN")
    return registry


def _advertisements(servers: Servers) -> Iterator[Advertisement]:
    """Ask one known node after the other for its registry, and yield the answers of the cluster that responds first.

    Raises AdminError if there is no answer.
    """
    incarnation = ""
    problems = []
    for address, expected in servers.known_addresses().items():
        try:
            advertisement = _ask_node(address, expected, servers)
        except NotNamed:
            raise
        except (NodeUnavailable, Unreachable) as error:
            if not error.is_retriable:  # such as a refused login
                raise
            problems.append(str(error))
            continue
        incarnation = incarnation or advertisement.incarnation
        if advertisement.incarnation == incarnation:
            yield advertisement
    if not incarnation:
        raise Unreachable(f"no node names its schema registry (see --registry): {'; '.join(problems)}")


def _ask_node(address: str, expected: KnownNode | None, servers: Servers) -> Advertisement:
    """Request the registry that the node at a Kafka address advertises. No permission is needed. Raises AdminError."""
    with closing(Connection(address, servers.security, "quorumlog-admin", PROBE_TIMEOUT_S, expected)) as connection:
        found = connection.send(FIND_REGISTRY, PROBE_TIMEOUT_S)
        if found.error_code:
            raise NotNamed("the cluster has no schema registry of its own; name one with --registry")
        (result,) = connection.send(READ_INCARNATION, PROBE_TIMEOUT_S).results
    report = state_in({entry.name: entry.value for entry in result.configs}, INCARNATION.name)
    scheme, is_url, host = found.host.partition("://")
    if not (is_url and report and report["incarnation"]):
        raise Unreachable(
            f"the node at {address} is of release 0.6 or older, and cannot show which registry is its own. {UPGRADE}"
        )
    contacted_host, _ = split_address(address) or ("", 0)
    return Advertisement(f"{scheme}://{join_address(host or contacted_host, found.port)}", report["incarnation"])


def _client(urls: list[str], servers: Servers, incarnation: str, *, may_log_in: bool, is_direct: bool) -> Registry:
    """Create a client that uses these URLs only while they show the incarnation.

    With `may_log_in`, it sends the credentials for the cluster, unless the registry has a login of its own.
    """
    security = servers.security
    login = servers.registry_login
    token = None
    if not login and security.uses_sasl and may_log_in:
        if security.mechanism == OAUTHBEARER:
            token = functools.partial(_token, servers)
        else:
            login = f"{security.user}:{security.password}"
    return Registry(urls, _tls(urls, servers), login, is_direct=is_direct, token=token, incarnation=incarnation)


def _token(servers: Servers) -> str:
    try:
        return token_source(servers.security).token().text
    except TokenError as error:
        raise (Unavailable if isinstance(error, ProviderUnavailable) else WrongLogin)(str(error)) from error


def _hosts(servers: Servers) -> set[str]:
    """Return the hosts of the bootstrap addresses. If one is a loopback name, all loopback names are included."""
    hosts = {place[0] for address in servers.addresses.split(",") if (place := split_address(address.strip()))}
    return hosts | set(LOOPBACK) if hosts & set(LOOPBACK) else hosts


def _tls(urls: list[str], servers: Servers) -> ssl.SSLContext | None:
    """Return a new TLS context with the cluster's settings, or None if none of the URLs uses HTTPS."""
    return servers.security.tls_context() if any(url.startswith("https:") for url in urls) else None


def _is_private(url: str) -> bool:
    """Return whether nobody on a network can read a request to this URL: it uses HTTPS or loopback."""
    parts = urlsplit(url)
    return parts.scheme == "https" or parts.hostname in LOOPBACK
