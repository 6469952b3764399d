"""`quorumlog configs`: the settings of topics, brokers and groups, with where each value comes from."""

import click

from quorumlog.admin import Admin, partly
from quorumlog.admin.configs import ALL_BROKERS, Kind, Resource, changes_of
from quorumlog.admin.suggest import no_such_setting
from quorumlog.admin.wording import counted
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.altering import confirm_alteration
from quorumlog.cli.names import resource_names
from quorumlog.cli.options import admin_option, parse_setting, removal_options
from quorumlog.cli.output import output_option, print_rows, say
from quorumlog.cli.progress import notify

KINDS = {"topic": Kind.TOPIC, "broker": Kind.BROKER, "group": Kind.GROUP}

kind_argument = click.argument("kind", type=click.Choice(list(KINDS)))
name_argument = click.argument("name", required=False, shell_complete=resource_names)
every_option = click.option("--all-brokers", "is_for_all", is_flag=True, help="All brokers at once, instead of the NAME of one.")


@click.group(cls=AliasedGroup)
def configs() -> None:
    """Show and change the settings of topics, brokers and groups.

    A value for all brokers applies to each broker that has no value of its own.
    """


@configs.command()
@kind_argument
@name_argument
@every_option
@click.option("--all", "with_defaults", is_flag=True, help="Include defaults and the static settings of the nodes.")
@admin_option
@output_option
def describe(kind: str, name: str | None, is_for_all: bool, with_defaults: bool, admin: Admin, output: str) -> None:
    """Show the settings of a topic, a broker or a group that differ from the defaults.

    \b
    What was set for all brokers, and what applies to broker 1:
        quorumlog configs describe broker --all-brokers
        quorumlog configs describe broker 1
    """
    resource = _selected_resource(kind, name, is_for_all=is_for_all)
    if resource.kind is Kind.TOPIC:
        admin.topics.describe(resource.name)
    rows = [config.row() for config in admin.configs.describe(resource).values() if with_defaults or not config.is_default]
    print_rows(rows, output, columns=("name", "value", "source"))


@configs.command()
@kind_argument
@name_argument
@every_option
@click.option(
    "--set",
    "settings",
    multiple=True,
    type=parse_setting,
    metavar="KEY=VALUE",
    help="Change a setting, such as retention.ms=7d. Repeatable.",
)
@click.option("--delete", "deleted", multiple=True, metavar="KEY", help="Reset a setting to its default. Repeatable.")
@removal_options
@admin_option
def alter(
    kind: str,
    name: str | None,
    is_for_all: bool,
    settings: tuple[tuple[str, str], ...],
    deleted: tuple[str, ...],
    dry_run: bool,
    yes: bool,
    admin: Admin,
) -> None:
    """Change settings of a topic, a broker or a group. Other settings do not change.

    A change that can delete or lose records needs a confirmation, which a script gives with --yes.

    \b
    Keep the records of all topics without a setting of their own for a week:
        quorumlog configs alter broker --all-brokers --set log.retention.ms=7d
    """
    resource = _selected_resource(kind, name, is_for_all=is_for_all)
    if not settings and not deleted:
        raise click.UsageError("give --set KEY=VALUE or --delete KEY")
    if resource.kind is Kind.TOPIC:  # a group may get settings before its first member joins
        admin.topics.describe(resource.name)
    if not confirm_alteration(admin, resource, changes := changes_of(settings, deleted), dry_run=dry_run, yes=yes):
        return
    admin.configs.alter(resource, changes)
    if resource.kind is Kind.BROKER and settings:
        _warn_of_unknown(admin, resource, [key for key, _ in settings])
    say(f"{f'{kind} {name}' if name else 'all brokers'}: {counted(len(settings) + len(deleted), 'setting')} changed")


def _selected_resource(kind: str, name: str | None, *, is_for_all: bool) -> Resource:
    """Return the topic, broker or group that the arguments KIND, NAME and --all-brokers select. Raises UsageError."""
    if is_for_all and (kind != "broker" or name is not None):
        raise click.UsageError("--all-brokers goes with `broker`, and without a NAME")
    if is_for_all:
        return ALL_BROKERS
    if not name:
        raise click.UsageError(f"give the NAME of the {kind}{', or --all-brokers' if kind == 'broker' else ''}")
    if kind == "broker" and not (name.isdecimal() and len(name) < 10):
        raise click.UsageError(f"{name!r} is not a broker id")
    return Resource.broker(int(name)) if kind == "broker" else Resource(KINDS[kind], name)


def _warn_of_unknown(admin: Admin, resource: Resource, names: list[str]) -> None:
    """Warn about each of `names` that is not a setting that the broker knows.

    Brokers store any name, as in Kafka, where a plug-in may use it. They report unknown settings as sensitive.
    """
    if resource == ALL_BROKERS:
        resource = Resource.broker(min(admin.metadata(()).brokers))  # any broker knows all names
    described, _ = partly(lambda: admin.configs.describe_all([resource]))
    known_names = [name for name, config in described.get(resource, {}).items() if not config.is_sensitive]
    for name in names:
        if known_names and name not in known_names:
            notify(no_such_setting("broker", name, known_names))
            notify("It is kept, and has no effect")
