"""What the image runs without the variables of a cluster: one node for development, and the console.

    9092     Kafka, for the host            9292     the schema registry, and /readyz
    19092    Kafka, for other containers    19080    the console

19092 is also the default address of the commands, so they need no option after `docker exec`.
"""

import os
import re
import secrets
import socket
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

import click

from quorumlog.host.files import LOCK_NAME
from quorumlog.host.ports import StorageError
from quorumlog.local.containers import LISTENER, listener_settings
from quorumlog.local.development import BASE_PORT
from quorumlog.local.layout import ALL_INTERFACES, DEFAULT_BASE_PORT, HOST, HTTP_PORT_OFFSET, PEER_PORT_OFFSET
from quorumlog.node.config import ENVIRONMENT_PREFIX, load
from quorumlog.node.config.kafka.images import OWN_VOLUME, PROPERTIES_FILES, Machine
from quorumlog.node.config.kafka.storage import usual_directory
from quorumlog.node.config.kafka.survey import secured_or_replicated

from .first_topics import FirstTopics
from .supervision import supervise

CLUSTER_ID = re.compile(r"development-[0-9a-f]{16}")  # also the name of the data directory in the volume
INTERFACES = Path("/sys/class/net")


def is_chosen_for_development(machine: Machine) -> bool:
    """Return whether the volume or a variable asks for this node, whatever Kafka's settings say."""
    own_volume = Path(os.environ.get("QUORUMLOG_DATA_DIR", machine.path(OWN_VOLUME)))
    return "QUORUMLOG_KAFKA_ADVERTISED" in os.environ or "QUORUMLOG_LISTEN_HOST" in os.environ or bool(clusters_in(own_volume))


def run_for_development(machine: Machine) -> int:
    """Run one node and the console until SIGTERM, and return the node's status. Raises ClickException or ConfigError."""
    from quorumlog.admin import AdminError, Servers  # a node with Kafka's settings does not wait for these imports
    from quorumlog.cli.console import PORT as CONSOLE_PORT
    from quorumlog.web.console import Console, ConsoleSettings

    listen_host = os.environ.get("QUORUMLOG_LISTEN_HOST") or (HOST if shares_host_network(INTERFACES) else ALL_INTERFACES)
    if listen_host not in (HOST, ALL_INTERFACES):
        raise click.ClickException(f"QUORUMLOG_LISTEN_HOST is {listen_host!r}; allowed are {HOST} and {ALL_INTERFACES}")
    refuse_other_broker(os.environ, machine)
    volume = _volume(machine)
    refuse_foreign_data(volume)
    variables = {**os.environ, "QUORUMLOG_DATA_DIR": str(volume)}
    settings = node_settings(variables, listen_host=listen_host, own_address=HOST if listen_host == HOST else _own_address())
    variables = {"QUORUMLOG_AUTHORIZATION": "none"} | variables | _as_variables(settings)  # it starts also with users or ACLs
    loaded = load(environment=variables)

    servers = Servers(f"{HOST}:{DEFAULT_BASE_PORT}")
    first_topics = FirstTopics.of(loaded, os.environ)
    with ExitStack() as stack:
        try:
            console = Console(ConsoleSettings(servers, host=listen_host, port=CONSOLE_PORT, allows_unprotected=True))
            stack.enter_context(console)
        except AdminError as error:
            raise click.ClickException(f"the console did not start: {error}") from error
        return supervise(
            loaded,
            ["--format", "new-cluster"],
            variables,
            first_topics=first_topics,
            on_ready=lambda: _print_addresses(settings, console_port=CONSOLE_PORT, listen_host=listen_host),
            check=console.check,
        )


def _volume(machine: Machine) -> Path:
    """Return the image's volume, unless it is unused and another one is at a path of Kafka's images."""
    volume = Path(os.environ["QUORUMLOG_DATA_DIR"])
    return volume if str(volume) != OWN_VOLUME or clusters_in(volume) else usual_directory(machine, in_tmp=False)


def refuse_other_broker(variables: Mapping[str, str], machine: Machine) -> None:
    """Raise ClickException if Kafka's settings, which this node does not read, are for a secured or replicated broker."""
    if sources := secured_or_replicated(machine.first_file(*PROPERTIES_FILES), variables):
        raise click.ClickException(
            f"the node for development is alone and open, unlike what {', '.join(sources)} say. For it, remove them. Kafka's "
            "settings are read if they have listeners, the volume is new, and neither QUORUMLOG_KAFKA_ADVERTISED nor "
            "QUORUMLOG_LISTEN_HOST is set"
        )


def _as_variables(settings: Mapping[str, str]) -> dict[str, str]:
    return {ENVIRONMENT_PREFIX + name.upper(): value for name, value in settings.items()}


def shares_host_network(interfaces: Path) -> bool:
    """Return whether this process sees a network card or a bridge, as with `--network host`. A container's own has neither."""
    return any((interface / kind).exists() for interface in interfaces.glob("*") for kind in ("device", "bridge"))


def refuse_foreign_data(volume: Path) -> None:
    """Raise ClickException if the volume has the data of Kafka, or of a cluster's node, whose place this one must not take."""
    from quorumlog.node.data_directory import refuse_kafkas_data

    try:
        refuse_kafkas_data(str(volume))
    except StorageError as error:
        raise click.ClickException(str(error)) from error
    if (volume / LOCK_NAME).exists():
        raise click.ClickException(
            f"{volume} has the data of a node of a cluster: set QUORUMLOG_CLUSTER_ID, QUORUMLOG_NODE_ID and its other "
            "variables, or use an empty volume for development"
        )


def cluster_id_of(volume: Path) -> str:
    """Return the id of the cluster in a volume, or a new one. Commands recognize by the id that they reach another container."""
    names = clusters_in(volume)
    if len(names) > 1:
        raise click.ClickException(f"{volume} has several clusters: move all but one of {', '.join(names)} out of it")
    return names[0] if names else f"development-{secrets.token_hex(8)}"


def clusters_in(volume: Path) -> list[str]:
    """Return the ids of the nodes for development that have their data in a volume."""
    return sorted(path.name for path in volume.glob("*") if CLUSTER_ID.fullmatch(path.name))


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


def _print_addresses(settings: Mapping[str, str], *, console_port: int, listen_host: str) -> None:
    http_port = settings["http_listen"].rpartition(":")[2]
    for_host, _, for_containers = settings["kafka_advertised"].partition(f",{LISTENER}://")
    click.echo(f"\n1 node ready for development, bootstrap servers {for_host}")
    click.echo(f"the schema registry is at http://{HOST}:{http_port}\nthe console is at http://{HOST}:{console_port}/")
    if listen_host == HOST:
        click.echo(f"The ports have no authentication, and are on loopback. QUORUMLOG_LISTEN_HOST={ALL_INTERFACES} opens them.")
    else:
        published = " ".join(f"-p {HOST}:{port}:{port}" for port in (BASE_PORT, http_port, console_port))
        click.echo(f"other containers connect to {for_containers}")
        click.echo(f"The ports have no authentication. Publish them for this host only: docker run {published} IMAGE")
    click.echo("Try it: docker exec CONTAINER quorumlog topics create greetings\n")
