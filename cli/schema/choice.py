"""Which schema registry a command uses.

--registry URL                          also one of another system
QUORUMLOG_REGISTRY, or schema.registry.url of a profile or a file of properties
the registry of the cluster's nodes     200 above the port for Kafka clients, or where the node says

The password or token for the cluster is only sent to hosts of the cluster, and never in the clear over a network.
"""

import functools
import os
import ssl
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any
from urllib.parse import urlsplit

import click

from quorumlog.admin.settings.servers import LOOPBACK, OAUTHBEARER, Servers, token_source
from quorumlog.cli.connection.reach import split_address
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.schema.registry import Refusal, Registry, Unreachable

HTTP_PORT_OFFSET = 200  # of `quorumlog local`, and of the ports in the documentation


def registry_option(command: Callable[..., None]) -> Callable[..., None]:
    """--registry and the options for the cluster, which the command receives as one `Registry`."""

    @functools.wraps(command)
    def called(*, url: str | None, bootstrap_servers: Servers, **others: Any) -> None:
        command(registry=registry_of(url, bootstrap_servers), **others)

    return url_option(bootstrap_option(called))


url_option = click.option(
    "--registry",
    "url",
    metavar="URL[,...]",
    help="The schema registry, also one of another system. [env var: QUORUMLOG_REGISTRY; default: that of the cluster's nodes]",
)


def registry_of(url: str | None, servers: Servers) -> Registry:
    """Raises ClickException if there is none."""
    if url is not None:
        return _opened(url, replace(servers, registry_login=os.environ.get("QUORUMLOG_REGISTRY_LOGIN", "")))
    if servers.registry:
        return _opened(servers.registry, servers)
    problem = ""
    for found in _of_nodes(servers):
        registry = _opened(found, servers, is_direct=True)  # as the clients of the nodes
        try:
            registry.check_reachable()
            if servers.security.uses_sasl and not registry.has_login:
                click.echo(f"{registry} gets no login: that needs TLS on the way (http_tls)", err=True)
            return registry
        except Unreachable as error:
            problem = problem or error.message
        except Refusal:
            return registry  # it wants other credentials, and says so
    raise click.ClickException(f"{problem}; name the schema registry with --registry")


def _of_nodes(servers: Servers) -> Iterator[str]:
    """Where the nodes may have it: first the usual port, which needs no request to the node."""
    addresses = [address for address in map(split_address, servers.addresses.split(",")) if address is not None]
    schemes = ("https", "http") if servers.security.uses_tls else ("http",)  # a node with TLS for Kafka accepts it for HTTP, too
    for scheme in schemes:  # a node that is just starting must not be taken for one without TLS
        for host, port in addresses:
            yield _url(scheme, host, port + HTTP_PORT_OFFSET)
    from quorumlog.cli.cluster.nodes.facts import read_facts

    for address, facts in read_facts(servers, servers.addresses.split(",")).items():
        place = split_address(address)
        if facts.http_port is not None and place is not None:
            for scheme in ("https",) if facts.http_tls else schemes:
                yield _url(scheme, place[0], facts.http_port)


def _url(scheme: str, host: str, port: int) -> str:
    return f"{scheme}://{f'[{host}]' if ':' in host else host}:{port}"


def _opened(urls: str, servers: Servers, *, is_direct: bool = False) -> Registry:
    chosen = urls.split(",")
    security, login, token = servers.security, servers.registry_login, None
    if not login and security.uses_sasl and _may_get_secrets(chosen, servers):
        if security.mechanism == OAUTHBEARER:
            token = functools.partial(_token, servers)
        else:
            login = f"{security.user}:{security.password}"
    return Registry(chosen, _tls(chosen, servers), login, is_direct=is_direct, token=token)


def _token(servers: Servers) -> str:
    return token_source(servers.security).token().text


def _hosts(servers: Servers) -> set[str]:
    """Those of the cluster. The names of this machine mean the same one."""
    found = {place[0] for place in map(split_address, servers.addresses.split(",")) if place is not None}
    return found | set(LOOPBACK) if found & set(LOOPBACK) else found


def _tls(urls: list[str], servers: Servers) -> ssl.SSLContext | None:
    """As for the cluster. Registries of others may have a certificate of any authority that this machine trusts."""
    if not any(url.startswith("https:") for url in urls):
        return None
    context = servers.security.tls_context()
    if any(urlsplit(url).hostname not in _hosts(servers) for url in urls):
        context.load_default_certs()
    return context


def _may_get_secrets(urls: list[str], servers: Servers) -> bool:
    places = map(urlsplit, urls)
    return all(url.hostname in _hosts(servers) and (url.scheme == "https" or url.hostname in LOOPBACK) for url in places)
