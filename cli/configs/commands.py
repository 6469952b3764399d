"""`quorumlog configs`: the settings of topics, brokers and groups, with where each value comes from."""

from typing import Any

import click
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ConfigSource,
    ResourceType,
)

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import (
    REQUEST_TIMEOUT_S,
    admin_client,
    cluster_at,
    metadata,
    patiently,
    require_brokers,
    topic_metadata,
)
from quorumlog.cli.configs.described import RESULT_TIMEOUT_S, settings_of
from quorumlog.cli.configs.every_broker import DELETE, EVERY, SET, alter_all, settings_of_all
from quorumlog.cli.configs.setting_names import no_such, refuse_unknown
from quorumlog.cli.options import assignment, bootstrap_option
from quorumlog.cli.output import output_option, print_rows
from quorumlog.cli.python_client import with_retries

KINDS = {"topic": ResourceType.TOPIC, "broker": ResourceType.BROKER, "group": ResourceType.GROUP}
SOURCES = {
    ConfigSource.DYNAMIC_TOPIC_CONFIG.value: "topic",
    ConfigSource.DYNAMIC_BROKER_CONFIG.value: "broker",
    ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG.value: "all brokers",
    ConfigSource.STATIC_BROKER_CONFIG.value: "static",
    ConfigSource.DEFAULT_CONFIG.value: "default",
    ConfigSource.GROUP_CONFIG.value: "group",
}
DEFAULTS = ("default", "static")

kind_argument = click.argument("kind", type=click.Choice(list(KINDS)))
name_argument = click.argument("name", required=False)
every_option = click.option("--all-brokers", "is_for_all", is_flag=True, help="All brokers at once, instead of the NAME of one.")


@click.group()
def configs() -> None:
    """Show and change the settings of topics, brokers and groups.

    A value for all brokers applies to each broker that has no value of its own.
    """


@configs.command()
@kind_argument
@name_argument
@every_option
@click.option("--all", "with_defaults", is_flag=True, help="Include defaults and the static settings of the nodes.")
@bootstrap_option
@output_option
def describe(kind: str, name: str | None, is_for_all: bool, with_defaults: bool, bootstrap_servers: Servers, output: str) -> None:
    """Show the settings of a topic, a broker or a group that differ from the defaults.

    \b
    What was set for all brokers, and what applies to broker 1:
        quorumlog configs describe broker --all-brokers
        quorumlog configs describe broker 1
    """
    name = _chosen(kind, name, is_for_all=is_for_all)
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        if is_for_all:
            rows = [_row_of_all(entry) for entry in with_retries(bootstrap_servers, settings_of_all)]
        else:
            _require(client, kind, name)
            rows = resource_rows(client, kind, name)
    shown = [row for row in rows if with_defaults or row["source"] not in DEFAULTS]
    print_rows(shown, output, columns=("name", "value", "source"))


def _row_of_all(entry: Any) -> dict[str, Any]:
    value = "(hidden)" if entry.is_sensitive else entry.value
    return {"name": entry.name, "value": value, "source": "all brokers", "read_only": entry.read_only}


def _chosen(kind: str, name: str | None, *, is_for_all: bool) -> str:
    """The name, empty for all brokers. Raises UsageError."""
    if is_for_all and (kind != "broker" or name is not None):
        raise click.UsageError("--all-brokers goes with `broker`, and without a NAME")
    if name is None and not is_for_all:
        raise click.UsageError(f"give the NAME of the {kind}{', or --all-brokers' if kind == 'broker' else ''}")
    return name or EVERY


def _resource(kind: str, name: str) -> ConfigResource:
    if kind == "broker" and not (name.isdecimal() and len(name) < 10):
        raise click.UsageError(f"{name!r} is no broker's id")
    return ConfigResource(KINDS[kind], name)


def resource_rows(client: AdminClient, kind: str, name: str) -> list[dict[str, Any]]:
    """All settings of a topic, a broker or a group, with their sources."""
    return [
        {
            "name": name,
            "value": "(hidden)" if entry.is_sensitive else entry.value,
            "source": SOURCES.get(entry.source, "unknown"),
            "read_only": entry.is_read_only,
        }
        for name, entry in sorted(settings_of(client, _resource(kind, name)).items())
    ]


@configs.command()
@kind_argument
@name_argument
@every_option
@click.option("--set", "settings", multiple=True, type=assignment, metavar="KEY=VALUE", help="Repeatable.")
@click.option("--delete", "deleted", multiple=True, metavar="KEY", help="Reset a setting to its default. Repeatable.")
@bootstrap_option
def alter(
    kind: str,
    name: str | None,
    is_for_all: bool,
    settings: tuple[tuple[str, str], ...],
    deleted: tuple[str, ...],
    bootstrap_servers: Servers,
) -> None:
    """Change settings of a topic, a broker or a group. Other settings do not change.

    \b
    Keep the records of all topics without a setting of their own for a week:
        quorumlog configs alter broker --all-brokers --set log.retention.ms=604800000
    """
    name = _chosen(kind, name, is_for_all=is_for_all)
    if not settings and not deleted:
        raise click.UsageError("give --set KEY=VALUE or --delete KEY")
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        if is_for_all:
            changes = [*((key, SET, value) for key, value in settings), *((key, DELETE, None) for key in deleted)]
            with_retries(bootstrap_servers, lambda client: alter_all(client, changes))
            resource = _resource(kind, str(min(metadata(client).brokers)))  # any broker knows all names
        else:
            resource = _resource(kind, name)
            _require(client, kind, name)
            alter_settings(client, resource, settings, deleted)
        if kind == "broker":
            _warn_of_unknown(client, resource, settings)
    click.echo(f"{f'{kind} {name}' if name else 'all brokers'}: {len(settings) + len(deleted)} settings changed")


def _require(client: AdminClient, kind: str, name: str) -> None:
    """Raises ClickException for a topic or a broker that is not there. A group may get settings before its first member comes."""
    if kind == "broker":
        require_brokers(client, [int(name)])
    elif kind == "topic":
        topic_metadata(client, name)


def _warn_of_unknown(client: AdminClient, resource: ConfigResource, settings: tuple[tuple[str, str], ...]) -> None:
    """Brokers keep any name, as in Kafka, where plug-ins may know it. They show what they do not know as sensitive."""
    known = [name for name, entry in settings_of(client, resource).items() if not entry.is_sensitive]
    for key, _ in settings:
        if key not in known:
            click.echo(f"{no_such('broker', key, known)}\nIt is kept, and has no effect", err=True)


def alter_settings(
    client: AdminClient, resource: ConfigResource, settings: tuple[tuple[str, str], ...], deleted: tuple[str, ...]
) -> None:
    for key, value in settings:
        resource.add_incremental_config(ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET))
    for key in deleted:
        resource.add_incremental_config(ConfigEntry(key, None, incremental_operation=AlterConfigOpType.DELETE))
    try:
        patiently(
            lambda: client.incremental_alter_configs([resource], request_timeout=REQUEST_TIMEOUT_S)[resource].result(
                RESULT_TIMEOUT_S
            )
        )
    except KafkaException as error:
        if error.args[0].code() == KafkaError.INVALID_CONFIG:
            refuse_unknown(resource.restype.name.lower(), (key for key, _ in settings), settings_of(client, resource))
        raise
