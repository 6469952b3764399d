"""`kafka-configs`: describe and change the settings of topics and brokers. Users and quotas are in client_configs.py."""

import re
from collections.abc import Mapping, Sequence

from quorumlog.admin import Admin
from quorumlog.admin.configs import ALL_BROKERS, Kind, Resource, Setting, changes_of
from quorumlog.cli.kafka_tools.arguments import Arguments, Option, Syntax, UsageError, integer
from quorumlog.cli.kafka_tools.connection import BOOTSTRAP_SERVER, COMMAND_CONFIG, connected, target_of
from quorumlog.cli.kafka_tools.output import say

KINDS = ("topic", "broker", "client", "user", "ip")
SYNTAX = Syntax(
    "Describe or change the settings of topics and brokers, the SCRAM credentials of users, and the quotas of clients.",
    [
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        Option("describe", "", "Print what is set for an entity, or for all of a type."),
        Option("all", "", "Also print the defaults of a topic or a broker."),
        Option("alter", "", "Change an entity."),
        Option(
            "add-config", "NAME=VALUE,...", "What to set. A value with commas is in brackets: NAME=[A,B].", is_repeatable=True
        ),
        Option("delete-config", "NAME,...", "What to reset or delete.", is_repeatable=True),
        Option("entity-type", "TYPE", "topics, brokers, users, clients or ips.", is_repeatable=True),
        Option("entity-name", "NAME", "The name of the entity.", is_repeatable=True),
        Option("entity-default", "", "The default of all entities of the type, instead of a name."),
        *(Option(kind, "NAME", f"The same as --entity-type {kind}s --entity-name NAME.") for kind in KINDS),
        *(
            Option(f"{kind}-defaults", "", f"The same as --entity-type {kind}s --entity-default.")
            for kind in KINDS
            if kind != "topic"
        ),
        Option("force", "", "Ask no questions, as without it."),
    ],
    remedy="see `quorumlog configs --help`, `quorumlog users --help` and `quorumlog quotas --help`",
    refused={"add-config-file": "give the settings with --add-config"},
)
ACTIONS = {"describe": ("all",), "alter": ("add-config", "delete-config")}
RESOURCE_KINDS = {"topic": Kind.TOPIC, "broker": Kind.BROKER}
DEFAULT = ""  # in place of a name
COMMA_OUTSIDE_BRACKETS = re.compile(r",(?![^\[]*\])")
SOURCES = {  # Kafka's names
    "topic": "DYNAMIC_TOPIC_CONFIG",
    "broker": "DYNAMIC_BROKER_CONFIG",
    "all brokers": "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "static": "STATIC_BROKER_CONFIG",
    "default": "DEFAULT_CONFIG",
}


def run(arguments: Arguments) -> int:
    action = arguments.action(ACTIONS)
    entity = _entity(arguments)
    if action == "describe":
        _describe(arguments, entity)
    else:
        _alter(arguments, entity)
    return 0


def _entity(arguments: Arguments) -> dict[str, str | None]:
    """Return the name of the entity for each of its kinds, such as "user". The name is DEFAULT, or None if there is none."""
    types = arguments.values("entity-type")
    if unknown := [text for text in types if text not in [f"{kind}s" for kind in KINDS]]:
        raise UsageError(
            f"--entity-type {unknown[0]} is not supported, only topics, brokers, users, clients and ips; {SYNTAX.remedy}"
        )
    kinds = [text.removesuffix("s") for text in types]
    names: list[str | None] = [value for option, value in arguments.given if option in ("entity-name", "entity-default")]
    if len(names) > len(kinds):
        raise UsageError("each --entity-name and --entity-default needs an --entity-type")
    names += [None] * (len(kinds) - len(names))
    if empty := [option for option in (*KINDS, "entity-name") if "" in arguments.values(option)]:
        raise UsageError(f"--{empty[0]} is empty")
    for kind in KINDS:
        for name in (*arguments.values(kind), *arguments.values(f"{kind}-defaults")):
            kinds.append(kind)
            names.append(name)
    if len(kinds) != 1 and sorted(kinds) != ["client", "user"]:
        raise UsageError("give one --entity-type, or users together with clients")
    entity = dict(zip(kinds, names, strict=True))
    if entity.get("topic") == DEFAULT:
        raise UsageError("topics have no --entity-default; their defaults are those of --entity-type brokers")
    if broker := entity.get("broker"):
        entity["broker"] = str(integer("the id of the broker", broker, 0))
    return entity


def _describe(arguments: Arguments, entity: Mapping[str, str | None]) -> None:
    kind, name = next(iter(entity.items()))
    with connected(target_of(arguments)) as admin:
        if kind not in RESOURCE_KINDS:
            from quorumlog.cli.kafka_tools import client_configs

            say(*client_configs.described(admin, entity))
            return
        existing = list(admin.topics.all()) if kind == "topic" else [*map(str, admin.metadata(()).brokers), DEFAULT]
        if name is not None and name not in existing:
            if kind == "topic":
                admin.topics.find(name)  # raises an error if the user may not see the topic
            say(f"The {kind} '{name}' doesn't exist and doesn't have dynamic config.")
            return
        for shown in existing if name is None else [name]:
            say(*_resource_lines(admin, Resource(RESOURCE_KINDS[kind], shown), shows_defaults="all" in arguments))


def _resource_lines(admin: Admin, resource: Resource, *, shows_defaults: bool) -> list[str]:
    if resource == ALL_BROKERS:
        own_source = "all brokers"
        heading = "Default configs for brokers in the cluster are:"
    else:
        own_source = resource.kind.name.lower()
        heading = f"{'All' if shows_defaults else 'Dynamic'} configs for {own_source} {resource.name} are:"
    settings = [
        setting for setting in admin.configs.describe(resource).values() if shows_defaults or setting.source == own_source
    ]
    synonyms = admin.configs.synonyms(resource) if settings else {}
    return [heading, *(_setting_line(setting, synonyms.get(setting.name, ())) for setting in settings)]


def _setting_line(setting: Setting, synonyms: Sequence[Setting]) -> str:
    listed = ", ".join(f"{SOURCES.get(synonym.source, 'UNKNOWN')}:{_assignment(synonym)}" for synonym in synonyms)
    return f"  {_assignment(setting)} sensitive={str(setting.is_sensitive).lower()} synonyms={{{listed}}}"


def _assignment(setting: Setting) -> str:
    return f"{setting.name}={'null' if setting.value is None else setting.value}"


def _alter(arguments: Arguments, entity: Mapping[str, str | None]) -> None:
    added = _added(arguments)
    deleted = [name.strip() for text in arguments.values("delete-config") for name in text.split(",") if name.strip()]
    if not added and not deleted:
        raise UsageError("--alter needs --add-config or --delete-config")
    kind, name = next(iter(entity.items()))
    if name is None or None in entity.values():
        raise UsageError("--alter needs --entity-name or --entity-default for each --entity-type")
    with connected(target_of(arguments)) as admin:
        if kind in RESOURCE_KINDS:
            admin.configs.alter(Resource(RESOURCE_KINDS[kind], name), changes_of(added.items(), deleted))
        else:
            from quorumlog.cli.kafka_tools import client_configs

            client_configs.alter(admin, entity, added, deleted)
    if name == DEFAULT:
        say(f"Completed updating default config for {kind}s in the cluster.")
    else:
        say(f"Completed updating config for {kind} {name}.")


def _added(arguments: Arguments) -> dict[str, str]:
    """Parse the values of --add-config. No error repeats one, because it may contain a password."""
    added = {}
    for text in arguments.values("add-config"):
        for item in COMMA_OUTSIDE_BRACKETS.split(text.rstrip(", ")):
            name, equals, value = (part.strip() for part in item.partition("="))
            if not name or not equals or value.startswith("[") != value.endswith("]"):
                raise UsageError("--add-config needs NAME=VALUE,...; a value with commas must be in brackets, as in NAME=[A,B]")
            added[name] = value[1:-1].strip() if value.startswith("[") else value
    return added
