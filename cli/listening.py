"""The options of the commands that serve HTTP. Except for --registry, they are the fields of `web.settings.ServerSettings`."""

import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NoReturn

import click

from quorumlog.cli.options import combine_options
from quorumlog.cli.paths import UserPath
from quorumlog.cli.progress import notify

if TYPE_CHECKING:
    from quorumlog.web.settings import ServerSettings

HOST = "127.0.0.1"
CHECK_S = 0.2
FILE = UserPath(exists=True, dir_okay=False)


def listening_options[Command: Callable[..., Any]](port: int) -> Callable[[Command], Command]:
    """Return a decorator that adds the options of an HTTP server (address, TLS, registry), with `port` as the default port."""
    return combine_options(
        click.option(
            "--host",
            default=HOST,
            show_default=True,
            help="The address to listen on. Any address other than loopback needs a login and TLS.",
        ),
        click.option(
            "--port",
            type=click.IntRange(0, 65_535),
            default=port,
            show_default=True,
            help="The port to listen on. With 0, the system chooses a free port.",
        ),
        click.option(
            "--host-name",
            "host_names",
            multiple=True,
            metavar="NAME",
            help="A host name by which clients reach this server. Repeatable.",
        ),
        click.option("--tls-cert", "certificate_file", type=FILE, help="Serve HTTPS with this certificate chain, in PEM."),
        click.option("--tls-key", "key_file", type=FILE, help="The private key of --tls-cert, if it is in a separate file."),
        click.option("--registry", metavar="URL[,...]", help="The schema registry, if it is not that of the nodes."),
        click.option(
            "--dangerously-allow-unprotected-access",
            "allows_unprotected",
            is_flag=True,
            help="Listen on the network although there is no login or no TLS.",
        ),
    )


def serve_until_stopped(name: str, settings: "ServerSettings", url: str, *checks: Callable[[], None]) -> NoReturn:
    """Print the server's URL, and then call the checks periodically until one of them raises an exception."""
    if settings.exposure:
        notify(f"warning: the {name} listens on {settings.host}, and {settings.exposure}")
    click.echo(f"the {name} of {settings.servers} is at {url}")
    while True:
        for check in checks:
            check()
        time.sleep(CHECK_S)
