"""Starts the node of a container: from Kafka's settings, from its own, or for development."""

import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

import click

from quorumlog.node.config import ConfigError, LoadedConfig, load
from quorumlog.node.config.kafka.images import PROPERTIES_FILES, Machine
from quorumlog.node.config.kafka.quorum import VotersUnknown
from quorumlog.node.config.kafka.survey import broker_variables, describes_broker
from quorumlog.node.config.variables import describe_unknown

from .development import clusters_in, is_chosen_for_development, run_for_development
from .first_topics import FirstTopics
from .supervision import become_node, require_writable, supervise

FIRST_ENVIRONMENT = Path("/proc/1/environ")
IDS = ("QUORUMLOG_CLUSTER_ID", "QUORUMLOG_NODE_ID")
OF_A_CLUSTER = (*IDS, "QUORUMLOG_VOTERS", "QUORUMLOG_KAFKA_LISTEN", "QUORUMLOG_KAFKA_PROTOCOLS", "QUORUMLOG_PEER_LISTEN")


@click.command()
@click.argument("file", required=False)
@click.option("--format", "format_for", type=click.Choice(["new-cluster", "any-cluster"]), default="new-cluster")
def main(file: str | None, format_for: str) -> None:
    """Run one node until SIGTERM, and exit with its status. FILE is Kafka's server.properties."""
    _restore_dropped_variables()
    variables = os.environ
    machine = Machine(is_image=True)
    has_file = bool(file or machine.first_file(*PROPERTIES_FILES))
    is_of_cluster = any(name in variables for name in OF_A_CLUSTER)
    try:
        is_of_kafka = (has_file or describes_broker(variables)) and not is_chosen_for_development(machine)
        if not (is_of_cluster or is_of_kafka or file):
            sys.exit(run_for_development(machine))
        if not (has_file or broker_variables(variables)):
            _require_ids(variables)
        sys.exit(_run_configured(file, format_for))
    except ConfigError as error:
        raise click.ClickException("\n".join([str(error), *describe_unknown(variables)])) from error


def _restore_dropped_variables() -> None:
    """Take Kafka's variables with a dot or a hyphen in their names from the container's first process. `sh` drops them."""
    with suppress(OSError):
        for entry in FIRST_ENVIRONMENT.read_bytes().split(b"\0"):
            name, _, value = os.fsdecode(entry).partition("=")
            if name.startswith("KAFKA_") and not name.isidentifier():
                os.environ.setdefault(name, value)


def _require_ids(variables: Mapping[str, str]) -> None:
    if missing := [name for name in IDS if not variables.get(name)]:
        click.echo(
            f"Error: a node of a cluster needs {' and '.join(missing)}; docker-compose.yml shows all variables. "
            "For one node for development, set no ids, voters or listeners.",
            err=True,
        )
        sys.exit(2)


def _load(file: str | None) -> LoadedConfig:
    """Load the node's settings. Brokers that share a ZooKeeper agree on their voters there."""
    try:
        return load(file=file)
    except VotersUnknown as broker:
        from .zookeeper import voters_of  # kazoo is needed only here

        require_writable(broker.data_dir)
        os.environ["QUORUMLOG_VOTERS"] = voters_of(broker)
    click.echo(f"the voters are {os.environ['QUORUMLOG_VOTERS']!r}", err=True)
    return load(file=file)


def _run_configured(file: str | None, format_for: str) -> int:
    loaded = _load(file)
    config = loaded.config
    if loaded.from_kafka and clusters_in(Path(config.data_dir)):
        raise click.ClickException(
            f"{config.data_dir} has the records of a node for development, which a broker with Kafka's settings would not serve. "
            "Use a new volume, or remove Kafka's ids and listeners"
        )
    # Testcontainers and many scripts wait for one of these lines of Kafka's log.
    ready_line = (
        f"node {config.node_id} is ready. In Kafka's words: [KafkaServer id={config.node_id}] started, Kafka Server started, "
        "Transitioning from RECOVERY to RUNNING"
    )
    announce = partial(click.echo, ready_line if loaded.from_kafka else f"node {config.node_id} is ready")
    options = ["--format", format_for, *(["--config", file] if file else [])]
    first_topics = FirstTopics.of(loaded, os.environ)
    if first_topics is None and not (loaded.from_kafka and loaded.from_kafka.zookeeper):
        become_node(loaded, options, on_ready=announce)
    return supervise(loaded, options, os.environ, first_topics=first_topics, on_ready=announce)


if __name__ == "__main__":
    main()
