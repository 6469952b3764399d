"""`quorumlog console`: serve the web console."""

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

PORT = 19080


@click.command()
@listening_options(PORT)
@click.option("--read-only", is_flag=True, help="Refuse all changes, whatever a user may do.")
@connection_option_without_login
def console(read_only: bool, registry: str | None, bootstrap_servers: Servers, **listening: Any) -> None:
    """Serve pages that show and explain a cluster, until Ctrl-C. It works with Apache Kafka, too.

    If the cluster needs SASL, each person logs in on the page. A user and a password in the client properties are not used.

    \b
    quorumlog console
    quorumlog console --command-config client.properties --read-only
    """
    with StopSignals() as signals, contextlib.suppress(StopRequested):
        from quorumlog.web.console import Console, Settings  # --help need not load the server

        logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
        servers = replace(bootstrap_servers, registry=registry or bootstrap_servers.registry)
        settings = Settings(servers, is_read_only=read_only, **listening)
        with Console(settings) as running:
            if settings.exposure:
                notify(f"warning: the console listens on {settings.host}, and {settings.exposure}")
            click.echo(f"the console of {bootstrap_servers} is at {running.url}")
            while True:
                signals.check()
                running.check()
                time.sleep(CHECK_S)
