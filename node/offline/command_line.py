"""The options and the output that the commands for a stopped node share."""

import json
import sys
from typing import NoReturn

import click

from ..data_directory import EXIT_REFUSED

CONFIG = "quorumlog.config"  # the key in click's `Context.meta` of the settings that --config has read


def _take_defaults(context: click.Context, _option: click.Parameter, file: str | None) -> None:
    """Take the defaults of --data-dir, --cluster-id and --node-id from the node's TOML file, if one is given."""
    if file is None:
        return
    from ..config import ConfigError, load

    try:
        loaded = load(file=file)
    except ConfigError as error:
        refuse(str(error))
    context.meta[CONFIG] = loaded
    config = loaded.config
    context.default_map = {"data_dir": config.data_dir, "cluster_id": config.cluster_id, "node_id": config.node_id}


config_option = click.option(
    "--config",
    type=click.Path(dir_okay=False),
    is_eager=True,
    expose_value=False,
    callback=_take_defaults,
    help="The node's TOML file, or Kafka's server.properties. With it, you can leave out the next three options.",
)
output_option = click.option(
    "--output", type=click.Choice(["text", "json", "yaml"]), default="text", show_default=True, help="Format of the output."
)


def print_data(output: str, fields: object) -> None:
    """Print `fields` as a line of JSON or as a YAML document. The output is ASCII only, so it cannot control a terminal."""
    line = json.dumps(fields)
    if output == "json":
        click.echo(line)
        return
    import yaml

    click.echo("---\n" + yaml.safe_dump(json.loads(line), sort_keys=False), nl=False)


def refuse(message: str) -> NoReturn:
    """Print an error message, and exit the command with status 1."""
    click.echo(f"error: {message}", err=True)
    sys.exit(EXIT_REFUSED)
