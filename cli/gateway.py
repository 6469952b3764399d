"""`quorumlog gateway`: produce and consume over HTTP."""

import contextlib
import logging
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import click

from quorumlog.admin import Servers
from quorumlog.admin.settings.choice import PropertySource, choose
from quorumlog.cli.listening import listening_options, serve_until_stopped
from quorumlog.cli.options import connection_option_without_login
from quorumlog.cli.running import metrics_address, metrics_option, warn_of_wrong_addresses
from quorumlog.cli.stopping import StopRequested, StopSignals

if TYPE_CHECKING:
    from quorumlog.web.gateway.formats import Undecodable
    from quorumlog.web.gateway.push import Pusher

PORT = 19082


@click.command()
@listening_options(PORT)
@click.option("--public-url", metavar="URL", help="This gateway's URL at a proxy, with its path prefix. base_uri begins with it.")
@click.option(
    "--cors-origin", "cors_origins", multiple=True, metavar="ORIGIN", help="Let pages of this origin use the gateway. Repeatable."
)
@click.option(
    "--undecodable",
    type=click.Choice(["fail", "binary"]),
    help="What to do with a record that cannot be decoded in the requested format. A request can override it.",
)
@click.option(
    "--push-allow",
    multiple=True,
    metavar="NETWORK[:PORT]",
    help="Deliver push subscriptions, only to these addresses: 10.2.0.0/16, 127.0.0.1:8080, public:443. Repeatable.",
)
@click.option("--push-config", metavar="FILE", help="Client properties with the user that reads the subscribed topics.")
@metrics_option
@connection_option_without_login
def gateway(
    registry: str | None,
    public_url: str | None,
    cors_origins: tuple[str, ...],
    undecodable: Undecodable | None,
    push_allow: tuple[str, ...],
    push_config: str | None,
    metrics: str | None,
    bootstrap_servers: Servers,
    **listening: Any,
) -> None:
    """Produce and consume over HTTP, until Ctrl-C: REST Proxy v2, CloudEvents and server-sent events.

    If the cluster needs SASL, each request has its caller's user and password (HTTP Basic), or a bearer token.

    \b
    quorumlog gateway
    quorumlog gateway --host 0.0.0.0 --tls-cert gateway.pem --command-config client.properties
    quorumlog gateway --push-allow public:443
    """
    if metrics and not push_allow:
        raise click.UsageError("--metrics needs --push-allow: the metrics are those of push subscriptions")
    with StopSignals() as signals, contextlib.suppress(StopRequested), contextlib.ExitStack() as stack:
        from quorumlog.web.gateway.server import Gateway  # --help need not load the server
        from quorumlog.web.settings import ServerSettings

        logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
        settings = ServerSettings(replace(bootstrap_servers, registry=registry or bootstrap_servers.registry), **listening)
        running = stack.enter_context(
            Gateway(settings, cors_origins=cors_origins, public_url=public_url, undecodable=undecodable)
        )
        checks = [signals.check, running.check]
        if push_allow or push_config:
            pusher = _pusher(bootstrap_servers, push_allow, push_config)
            if metrics:
                _serve_metrics(pusher, metrics)
            checks.append(stack.enter_context(pusher).check)
        warn_of_wrong_addresses(settings.servers)
        serve_until_stopped("gateway", settings, running.url, *checks)


def _pusher(servers: Servers, allowed: tuple[str, ...], config: str | None) -> "Pusher":
    """Create the service that delivers push subscriptions to the `allowed` addresses.

    It logs in as the user in the file `config`, not as the user of any request, because it reads the secrets of subscriptions.
    """
    from quorumlog.web.gateway.push import AllowList, Pusher

    if not allowed:
        raise click.UsageError("--push-config needs --push-allow")
    if config is not None:
        servers = choose(servers.addresses, are_given=True, source=PropertySource(config, is_option=True))
    elif servers.security.uses_sasl:
        raise click.UsageError("with SASL, --push-allow needs --push-config FILE, with the user that reads the topics")
    return Pusher(servers, AllowList(allowed))


def _serve_metrics(pusher: "Pusher", address: str) -> None:
    """Serve the Prometheus metrics of push subscriptions at `address`.

    They are not on the gateway's port, because its callers must not see the names of each other's subscriptions.
    """
    from prometheus_client import start_http_server

    host, port = metrics_address(address)
    try:
        start_http_server(port, host, pusher.metrics.registry)
    except OSError as error:
        raise click.ClickException(f"--metrics: cannot listen on {address}: {error.strerror}") from error
