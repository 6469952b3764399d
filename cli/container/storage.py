"""The image's `kafka-storage`, for the start scripts of set-ups: `random-uuid` and `format`.

A node formats its directory when it starts. So `format` only has work to do if it names the first users.
"""

import base64
import os
import sys
from collections.abc import Sequence
from uuid import uuid4

import click

from quorumlog.node.config import ConfigError, load


@click.group()
def main() -> None:
    """Prepare the data directory of a node, with the options of Kafka's tool."""


@main.command("random-uuid")
def random_uuid() -> None:
    """Print a cluster id in Kafka's form."""
    while (text := base64.urlsafe_b64encode(uuid4().bytes).decode().rstrip("=")).startswith("-"):
        continue  # it would look like an option
    click.echo(text)


@main.command("format")
@click.option("--cluster-id", "-t", default="", help="The node takes its cluster id from CLUSTER_ID instead.")
@click.option("--config", "-c", "file", help="Kafka's server.properties. If it does not exist, the variables apply.")
@click.option("--add-scram", "-S", "users", multiple=True, help="A first user of a new cluster.")
@click.option("--ignore-formatted", "-g", "--standalone", "-s", is_flag=True, multiple=True, expose_value=False)
def format_storage(cluster_id: str, file: str | None, users: Sequence[str]) -> None:
    """Give a new cluster its first users. A directory that is formatted stays as it is."""
    if cluster_id and cluster_id != os.environ.get("CLUSTER_ID"):
        click.echo("warning: the cluster id of kafka-storage has no effect; the variable CLUSTER_ID sets it", err=True)
    if not users:
        return
    from quorumlog.node.offline.formatting import format_directory

    try:
        loaded = load(file=file if file and os.path.exists(file) else None)
    except ConfigError as error:
        raise click.ClickException(str(error)) from error
    config = loaded.config
    os.umask(0o077)
    format_directory(
        config.data_dir,
        config.cluster_id,
        config.node_id,
        voters="",
        users=[*users, *loaded.first_users],
        ignore_formatted=True,
        only_new_cluster=True,
        configured_voters=list(config.voter_addresses),
    )


if __name__ == "__main__":
    main(sys.argv[1:], prog_name="kafka-storage")
