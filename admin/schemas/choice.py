"""Chooses the schema registry that a client uses.

--registry URL                          also one of another system
QUORUMLOG_REGISTRY, or schema.registry.url of a profile or a file of properties
the registry of the cluster's nodes     where a node says, or 200 above the port for Kafka clients

The password or token for the cluster is only sent to hosts of the cluster, never in the clear over a network, and never to
a port that was guessed, unless it proves with the node's certificate that it is the node.
"""

import functools
import json
import os
import ssl
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from typing import Any
from urllib.parse import urlsplit

from quorumlog.admin.connection import Connection, NodeUnavailable, join_address, split_address
from quorumlog.admin.contact import HTTP_PORT_OFFSET
from quorumlog.admin.errors import Unavailable, WrongLogin
from quorumlog.admin.schemas.registry import PROBE_TIMEOUT_S, Refusal, Registry, Unreachable
from quorumlog.admin.settings.oauth import ProviderUnavailable, TokenError
from quorumlog.admin.settings.servers import LOOPBACK, OAUTHBEARER, Servers, token_source
from quorumlog.host.network.race import dial_blocking
from quorumlog.wire import reports
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codes import ApiKey

FACTS = reports.FACTS.name
BROKER = 4  # a kind of resource
REGISTRY = 100  # a kind of coordinator that only quorumlog has


class NotNamed(Unreachable):
    """No node names a registry: none responds, or the cluster is not quorumlog."""


def registry_of(
    url: str | None, servers: Servers, notify: Callable[[str], None] = lambda _text: None, *, may_guess: bool = True
) -> Registry:
    """Return a client for the registry at `url` (a comma-separated list), or else for the configured one or the cluster's own.

    Raises AdminError if there is none.

    Unless `may_guess` is set, only ports that the nodes name are tried.
    """
    if url is not None:
        return _opened(url, replace(servers, registry_login=os.environ.get("QUORUMLOG_REGISTRY_LOGIN", "")))
    if servers.registry:
        return _opened(servers.registry, servers)
    problem = ""
    for candidate, is_guess in _candidate_urls(servers) if may_guess else _named(servers):
        anonymous = Registry(
            [candidate], _tls([candidate], servers), is_direct=True
        )  # without a proxy, as the clients of the nodes
        try:
            anonymous.check_reachable()
        except Unreachable as error:
            problem = problem or str(error)
            continue
        except Refusal:
            pass  # it wants a login
        registry = anonymous if is_guess else _opened(candidate, servers, is_direct=True)
        if _has_secrets(servers) and not registry.has_login:
            reason = "no node has named this port; see --registry" if is_guess else "that needs TLS on the way (http_tls)"
            notify(f"{registry} gets no login: {reason}")
        return registry
    if not problem:
        raise NotNamed("no node names a schema registry; name one with --registry")
    raise Unreachable(f"{problem}; name the schema registry with --registry")


def _has_secrets(servers: Servers) -> bool:
    return servers.security.uses_sasl or bool(servers.registry_login)


def _candidate_urls(servers: Servers) -> Iterator[tuple[str, bool]]:
    """Yield the URLs at which the nodes may serve the registry, each with whether it is a guess.

    A guess saves a request, but gets no login.
    """
    addresses = _places(servers)
    schemes = _schemes(servers)
    guesses = [(_url(scheme, host, port + HTTP_PORT_OFFSET), True) for scheme in schemes for host, port in addresses]
    if not _has_secrets(servers):
        yield from guesses
    for host, port in addresses if _has_secrets(servers) and servers.security.uses_tls else ():
        certificate = _certificate_at(host, port + HTTP_PORT_OFFSET, servers)
        if certificate is not None and certificate == _certificate_at(host, port, servers):  # so it is the node itself
            yield _url("https", host, port + HTTP_PORT_OFFSET), False
    yield from _named(servers)
    if _has_secrets(servers):
        yield from guesses


def _named(servers: Servers) -> Iterator[tuple[str, bool]]:
    """Yield the registry URLs that the nodes report, each with False for "not a guess"."""
    for host, port in _places(servers):
        if http := _http_of(servers.at([join_address(host, port)])):
            schemes = ("https",) if http.get("tls") else (*_schemes(servers), "https")
            yield from ((_url(scheme, host, http["port"]), False) for scheme in schemes)


def _places(servers: Servers) -> list[tuple[str, int]]:
    """Return the host and the port of each bootstrap address."""
    return [host_and_port for address in servers.addresses.split(",") if (host_and_port := split_address(address.strip()))]


def _schemes(servers: Servers) -> tuple[str, ...]:
    return ("https", "http") if servers.security.uses_tls else ("http",)  # a node with TLS for Kafka accepts it for HTTP, too


def _certificate_at(host: str, port: int, servers: Servers) -> bytes | None:
    """Return the TLS certificate of the server at this address, or None if no trusted server is there."""
    try:
        with (
            dial_blocking(host, port, PROBE_TIMEOUT_S) as plain,
            servers.security.tls_context().wrap_socket(plain, server_hostname=host) as secured,
        ):
            return secured.getpeercert(binary_form=True)
    except OSError, OverflowError, UnicodeError:
        return None


def _http_of(node: Servers) -> dict[str, Any]:
    """Request a node's HTTP port and TLS setting. The result is empty if it does not respond, or is another kind of server.

    Raises AdminError if the node refuses the login.
    """
    body = {"resources": [{"resource_type": BROKER, "resource_name": "", "configuration_keys": [FACTS]}]}
    try:
        with closing(Connection(node.addresses, node.security, "quorumlog-admin", PROBE_TIMEOUT_S)) as connection:
            results = connection.send(OutgoingRequest(ApiKey.DESCRIBE_CONFIGS, body), PROBE_TIMEOUT_S).results
            if facts := [entry.value for result in results for entry in result.configs if entry.name == FACTS]:
                return dict(json.loads(facts[0]).get("http", {}))
            # For a user who may not describe the settings. Nodes before version 0.3 refuse it.
            coordinator = connection.send(
                OutgoingRequest(ApiKey.FIND_COORDINATOR, {"key_type": REGISTRY}, range(1, 4)), PROBE_TIMEOUT_S
            )
    except NodeUnavailable as error:
        if error.is_retriable:
            return {}
        raise
    return {} if coordinator.error_code else {"port": coordinator.port}


def _url(scheme: str, host: str, port: int) -> str:
    return f"{scheme}://{join_address(host, port)}"


def _opened(urls: str, servers: Servers, *, is_direct: bool = False) -> Registry:
    """Create a client for these comma-separated URLs, with the cluster's credentials only if they may be sent there."""
    chosen = urls.split(",")
    security = servers.security
    login = servers.registry_login
    token = None
    if not login and security.uses_sasl and _may_get_secrets(chosen, servers):
        if security.mechanism == OAUTHBEARER:
            token = functools.partial(_token, servers)
        else:
            login = f"{security.user}:{security.password}"
    return Registry(chosen, _tls(chosen, servers), login, is_direct=is_direct, token=token)


def _token(servers: Servers) -> str:
    try:
        return token_source(servers.security).token().text
    except TokenError as error:
        raise (Unavailable if isinstance(error, ProviderUnavailable) else WrongLogin)(str(error)) from error


def _hosts(servers: Servers) -> set[str]:
    """Return the host names of the cluster. If one is a loopback name, all loopback names are included."""
    hosts = {host for host, _ in _places(servers)}
    return hosts | set(LOOPBACK) if hosts & set(LOOPBACK) else hosts


def _tls(urls: list[str], servers: Servers) -> ssl.SSLContext | None:
    """Return the cluster's TLS context for these URLs, or None if none uses HTTPS.

    For hosts outside the cluster, the context also accepts every CA that this machine trusts.
    """
    if not any(url.startswith("https:") for url in urls):
        return None
    context = servers.security.tls_context()
    if any(urlsplit(url).hostname not in _hosts(servers) for url in urls):
        context.load_default_certs()
    return context


def _may_get_secrets(urls: list[str], servers: Servers) -> bool:
    """Return whether credentials may be sent to all these URLs: they are hosts of the cluster, over HTTPS or loopback."""
    parsed_urls = map(urlsplit, urls)
    return all(url.hostname in _hosts(servers) and (url.scheme == "https" or url.hostname in LOOPBACK) for url in parsed_urls)
