"""`quorumlog gateway`: produce and consume over HTTP."""

import contextlib
import logging
import time
from dataclasses import replace
from typing import Any

import click

from quorumlog.admin import Servers
from quorumlog.cli.listening import CHECK_S, listening_options
from quorumlog.cli.options import connection_option_without_login
from quorumlog.cli.progress import notify
from quorumlog.cli.stopping import StopRequested, StopSignals

PORT = 19082


@click.command()
@listening_options(PORT)
@connection_option_without_login
def gateway(registry: str | None, bootstrap_servers: Servers, **listening: Any) -> None:
    """Produce and consume over HTTP, until Ctrl-C: REST Proxy v2, CloudEvents and server-sent events.

    If the cluster needs SASL, each request has its caller's user and password, as HTTP Basic authentication.

    \b
    quorumlog gateway
    quorumlog gateway --host 0.0.0.0 --tls-cert gateway.pem --command-config client.properties
    """
    with StopSignals() as signals, contextlib.suppress(StopRequested), contextlib.ExitStack() as stack:
        from quorumlog.web.gateway.server import Gateway  # --help need not load the server
        from quorumlog.web.settings import Listening

        logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
        settings = Listening(replace(bootstrap_servers, registry=registry or bootstrap_servers.registry), **listening)
        running = stack.enter_context(Gateway(settings))
        checks = [signals.check, running.check]
        if settings.exposure:
            notify(f"warning: the gateway listens on {settings.host}, and {settings.exposure}")
        click.echo(f"the gateway of {bootstrap_servers} is at {running.url}")
        while True:
            for check in checks:
                check()
            time.sleep(CHECK_S)
