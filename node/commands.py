"""The commands that run a node, and that print the reference of its settings, metrics and features."""

import gc
import os
import sys
from collections.abc import Sequence

import click

from quorumlog.host.cgroups import read_memory_limit
from quorumlog.host.limits import allow_all_open_files
from quorumlog.metadata.features import page as combinations_page

from .config import ConfigError, load, parse_settings
from .config import page as settings_page
from .config.budgets import ProcessLimits
from .config.kafka import page as kafka_page
from .config.printing import as_toml
from .config.variables import describe_unknown
from .offline.command_line import refuse
from .offline.formatting import FIRST_USERS_VARIABLE, format_directory
from .process import run_node
from .telemetry import page as metrics_page


@click.command("run")
@click.option(
    "--config", "config_file", type=click.Path(dir_okay=False), help="TOML file with settings, or Kafka's server.properties."
)
@click.option(
    "--set",
    "settings",
    multiple=True,
    metavar="NAME=VALUE",
    help="A node setting. It overrides the file and the environment. Repeatable.",
)
@click.option(
    "--format",
    "format_for",
    type=click.Choice(["new-cluster", "any-cluster"]),
    help="First format the data directory, unless it is formatted. With new-cluster, an empty directory never replaces a lost "
    "disk in an existing cluster. With any-cluster it may, and copies the data from the other nodes.",
)
@click.option("--print-config", is_flag=True, help="Print the settings as a node.toml, also those from Kafka's, and end.")
def run_command(
    config_file: str | None, settings: Sequence[str], format_for: str | None = None, print_config: bool = False
) -> None:
    """Run a node until SIGTERM or SIGINT."""
    limits = ProcessLimits(read_memory_limit(), allow_all_open_files())
    try:
        loaded = load(file=config_file, overrides=parse_settings(settings), limits=limits)
    except ConfigError as error:
        refuse("\n".join([str(error), *describe_unknown(os.environ)]))  # a missing setting may be misspelled
    if print_config:
        click.echo(as_toml(loaded), nl=False)
        return
    config = loaded.config
    if format_for:
        format_directory(
            config.data_dir,
            config.cluster_id,
            config.node_id,
            voters="",  # the node takes them from its settings
            users=os.environ.get(FIRST_USERS_VARIABLE, "").split() or loaded.first_users,
            ignore_formatted=True,
            only_new_cluster=format_for == "new-cluster",
            configured_voters=list(config.voter_addresses),
        )
    gc.freeze()  # what the imports have created stays, so no collection needs to search it
    sys.exit(run_node(config, loaded.messages))


@click.command("settings")
def settings_command() -> None:
    """Print all settings as docs/reference/configuration.md has them."""
    click.echo(settings_page.render(), nl=False)


@click.command("kafka-settings")
def kafka_settings_command() -> None:
    """Print the tables at the end of docs/reference/kafka-settings.md."""
    click.echo(kafka_page.render(), nl=False)


@click.command("combinations")
def combinations_command() -> None:
    """Print the conflicts between features as docs/reference/combinations.md has them."""
    click.echo(combinations_page.render(), nl=False)


@click.command("metrics")
def metrics_command() -> None:
    """Print all metrics as docs/reference/metrics.md has them."""
    click.echo(metrics_page.render(), nl=False)
