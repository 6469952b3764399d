"""What the image runs without the variables of a cluster: one node for development, and the console.

    9092     Kafka, for the host            9292     the schema registry, and /readyz
    19092    Kafka, for other containers    19080    the console

19092 is also the default address of the commands, so they need no option after `docker exec`.
"""

import contextlib
import os
import re
import secrets
import socket
import sys
from collections.abc import Mapping
from pathlib import Path

import click

from quorumlog.admin import AdminError, Servers
from quorumlog.cli.console import PORT as CONSOLE_PORT
from quorumlog.cli.stopping import StopSignals
from quorumlog.host.disk import LOCK_NAME
from quorumlog.host.readiness import unready_reason
from quorumlog.local.cluster import NODE_COMMAND, STOP_TIMEOUT_S
from quorumlog.local.containers import LISTENER, listener_settings
from quorumlog.local.development import BASE_PORT
from quorumlog.local.layout import ALL_INTERFACES, DEFAULT_BASE_PORT, HOST, HTTP_PORT_OFFSET, PEER_PORT_OFFSET
from quorumlog.local.processes import spawn
from quorumlog.node.config.unknown import setting_for
from quorumlog.web.console import Console, ConsoleSettings

CLUSTER_ID = re.compile(r"development-[0-9a-f]{16}")  # also the name of the data directory in the volume
INTERFACES = Path("/sys/class/net")
WATCH_S = 0.2


@click.command()
def main() -> None:
    """Run one node and the console until SIGTERM, and exit with the node's status."""
    listen_host = os.environ.get("QUORUMLOG_LISTEN_HOST") or (HOST if shares_host_network(INTERFACES) else ALL_INTERFACES)
    if listen_host not in (HOST, ALL_INTERFACES):
        raise click.ClickException(f"QUORUMLOG_LISTEN_HOST is {listen_host!r}; allowed are {HOST} and {ALL_INTERFACES}")
    refuse_foreign_data(Path(os.environ["QUORUMLOG_DATA_DIR"]))
    settings = node_settings(os.environ, listen_host=listen_host, own_address=HOST if listen_host == HOST else _own_address())
    for warning in ignored_variables(os.environ, settings):
        click.echo(warning, err=True)
    variables = {"QUORUMLOG_AUTHORIZATION": "none", **os.environ}  # it starts also after a test has created users or ACLs
    variables |= {f"QUORUMLOG_{name.upper()}": value for name, value in settings.items()}

    servers = Servers(f"{HOST}:{DEFAULT_BASE_PORT}")
    http_port = settings["http_listen"].rpartition(":")[2]
    with StopSignals() as signals, contextlib.ExitStack() as stack:
        try:
            console = Console(ConsoleSettings(servers, host=listen_host, port=CONSOLE_PORT, allows_unprotected=True))
            stack.enter_context(console)
        except AdminError as error:
            raise click.ClickException(f"the console did not start: {error}") from error
        node = spawn([*NODE_COMMAND, "run", "--format", "new-cluster"], None, variables, die_with_parent=True)
        stack.callback(node.wait, STOP_TIMEOUT_S)
        stack.callback(node.terminate)
        is_announced = False
        while node.poll() is None and not signals.is_set():
            if not is_announced and not unready_reason(f"{HOST}:{http_port}"):
                _print_addresses(settings["kafka_advertised"], http_port=http_port, listen_host=listen_host)
                is_announced = True
            console.check()
            signals.wait(WATCH_S)
    sys.exit(node.returncode if node.returncode >= 0 else 128 - node.returncode)


def shares_host_network(interfaces: Path) -> bool:
    """Return whether this process sees a network card or a bridge, as with `--network host`. A container's own has neither."""
    return any((interface / kind).exists() for interface in interfaces.glob("*") for kind in ("device", "bridge"))


def refuse_foreign_data(volume: Path) -> None:
    """Raise ClickException if the volume belongs to a node of a cluster. An empty, open node must not take its place."""
    if (volume / LOCK_NAME).exists():
        raise click.ClickException(
            f"{volume} has the data of a node of a cluster: set QUORUMLOG_CLUSTER_ID, QUORUMLOG_NODE_ID and its other "
            "variables, or use an empty volume for development"
        )


def cluster_id_of(volume: Path) -> str:
    """Return the id of the cluster in a volume, or a new one. Commands recognize by the id that they reach another container."""
    names = sorted(path.name for path in volume.glob("*") if CLUSTER_ID.fullmatch(path.name))
    if len(names) > 1:
        raise click.ClickException(f"{volume} has several clusters: move all but one of {', '.join(names)} out of it")
    return names[0] if names else f"development-{secrets.token_hex(8)}"


def ignored_variables(variables: Mapping[str, str], own_settings: Mapping[str, str]) -> list[str]:
    """Return warnings for the variables of Kafka's images, with our equivalents. Values are left out: they may be secrets."""
    warnings = []
    others = []
    for name in sorted(name for name in variables if name.startswith("KAFKA_")):
        setting = setting_for(name.removeprefix("KAFKA_").removeprefix("CFG_").lower().replace("_", "."))
        if setting == "kafka_advertised":
            form = f"{HOST}:HOST_PORT,{LISTENER}://SERVICE:{DEFAULT_BASE_PORT}"
            warnings.append(f"warning: {name} is ignored; use QUORUMLOG_KAFKA_ADVERTISED={form}")
        elif setting and setting not in own_settings:
            warnings.append(f"warning: {name} is ignored; use QUORUMLOG_{setting.upper()}")
        else:
            others.append(name)
    if others:
        warnings.append(
            f"warning: the image ignores {', '.join(others)}. It sets up its ids and listeners itself, "
            "and docs/reference/configuration.md lists the other settings"
        )
    return warnings


def node_settings(variables: Mapping[str, str], *, listen_host: str, own_address: str) -> dict[str, str]:
    """Return the settings of the node. QUORUMLOG_KAFKA_ADVERTISED may replace the address of either listener, or of both."""
    advertised = {"PLAINTEXT": f"{HOST}:{BASE_PORT}", LISTENER: f"{own_address}:{DEFAULT_BASE_PORT}"}
    for entry in variables.get("QUORUMLOG_KAFKA_ADVERTISED", "").replace(",", " ").split():
        name, _, address = entry.rpartition("://")
        name = name.upper() or "PLAINTEXT"
        if name not in advertised:
            raise click.ClickException(
                f"QUORUMLOG_KAFKA_ADVERTISED names the listener {name!r}; "
                f"write HOST:PORT for clients on the host, and {LISTENER}://HOST:PORT for other containers"
            )
        advertised[name] = address
    peer = f"{HOST}:{BASE_PORT + PEER_PORT_OFFSET}"
    http_host, _, http_port = variables.get("QUORUMLOG_HTTP_LISTEN", "").rpartition(":")
    cluster_id = cluster_id_of(Path(variables["QUORUMLOG_DATA_DIR"]))
    return {
        "cluster_id": cluster_id,
        "node_id": "1",
        "data_dir": os.path.join(variables["QUORUMLOG_DATA_DIR"], cluster_id),
        "voters": f"1@{peer}",
        "peer_listen": peer,
        "certs_dir": "",
        "http_listen": f"{HOST if http_host == HOST else listen_host}:{http_port or BASE_PORT + HTTP_PORT_OFFSET}",
        **listener_settings(
            listen=f"{listen_host}:{BASE_PORT}",
            advertised=advertised["PLAINTEXT"],
            container_listen=f"{listen_host}:{DEFAULT_BASE_PORT}",
            container_advertised=advertised[LISTENER],
        ),
    }


def _own_address() -> str:
    """Return the container's IP address. Unlike its name, that also works on Docker's default network."""
    try:
        return socket.gethostbyname(socket.gethostname())
    except OSError:  # it has no network
        return HOST


def _print_addresses(advertised: str, *, http_port: str, listen_host: str) -> None:
    for_host, _, for_containers = advertised.partition(f",{LISTENER}://")
    click.echo(f"\n1 node ready for development, bootstrap servers {for_host}")
    click.echo(f"the schema registry is at http://{HOST}:{http_port}\nthe console is at http://{HOST}:{CONSOLE_PORT}/")
    if listen_host == HOST:
        click.echo(f"The ports have no authentication, and are on loopback. QUORUMLOG_LISTEN_HOST={ALL_INTERFACES} opens them.")
    else:
        published = " ".join(f"-p {HOST}:{port}:{port}" for port in (BASE_PORT, http_port, CONSOLE_PORT))
        click.echo(f"other containers connect to {for_containers}")
        click.echo(f"The ports have no authentication. Publish them for this host only: docker run {published} IMAGE")
    click.echo("Try it: docker exec CONTAINER quorumlog topics create greetings\n")


if __name__ == "__main__":
    main()
