"""Options that several commands share, the parsers of their values, and the confirmation of destructive actions."""

import functools
import os
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any, cast

import click
from click.core import ParameterSource

from quorumlog.admin import Admin, InvalidInput, TopicPartition
from quorumlog.admin.connection import split_address
from quorumlog.admin.consent import ALLOW_LOSS, YES, require_consent
from quorumlog.admin.contact import LOCAL_ADDRESS
from quorumlog.admin.pins import Pin
from quorumlog.admin.settings.choice import PropertySource, choose
from quorumlog.admin.settings.profiles import Profiles
from quorumlog.admin.settings.servers import NAMES, Servers, canonical
from quorumlog.admin.suggest import unknown
from quorumlog.admin.units import bytes_per_s, setting_value
from quorumlog.cli.ambiguity import check_choice, source_of
from quorumlog.cli.habits import without_protocol
from quorumlog.cli.output import printable
from quorumlog.cli.progress import notify
from quorumlog.cli.seconds import Seconds
from quorumlog.cli.stopping import limit_time
from quorumlog.local.default_cluster import Candidate, beside_local_clusters, find_default_cluster

Target = tuple[str, tuple[int, ...]]  # a topic and some of its partitions; none means all


def parse_addresses(text: str) -> str:
    """Validate a comma-separated list of HOST:PORT from the command line, and return it without spaces and PLAINTEXT://."""
    parts = [without_protocol(address.strip()) for address in text.split(",")]
    for address in parts:
        if split_address(address) is None:
            raise click.BadParameter(f"{address!r} is not HOST:PORT, such as 127.0.0.1:19092")
    return ",".join(parts)


def bootstrap_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the connection options and --timeout to a command, which receives them as `bootstrap_servers`, a `Servers`.

    The connection options are --bootstrap-server, --command-config, --profile and -X. --timeout limits the whole command.
    """
    return connection_option(_time_limit(command))


def admin_option(command: Callable[..., None]) -> Callable[..., None]:
    """Add the connection options and --timeout to a command, which receives an `Admin` client for that cluster as `admin`."""

    @functools.wraps(command)
    def called(*, bootstrap_servers: Servers, **others: Any) -> None:
        command(admin=admin_of(bootstrap_servers), **others)

    return bootstrap_option(called)


def connection_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the connection options to a command, as `bootstrap_option` does, but without --timeout."""
    return _bootstrap_options(command, takes_tuning=False)


def connection_option_without_login[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the connection options to a command whose users log in themselves: its `Servers` has no user and no password."""
    return _bootstrap_options(command, takes_tuning=False, has_login=False)


def client_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the connection options and --timeout to a command that produces or consumes. -X also takes librdkafka's properties."""
    return client_connection_option(_time_limit(command))


def client_connection_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the connection options, but not --timeout, to a command that produces or consumes. -X takes librdkafka's properties."""
    return _bootstrap_options(command, takes_tuning=True)


def _bootstrap_options[Command: Callable[..., Any]](command: Command, *, takes_tuning: bool, has_login: bool = True) -> Command:
    """Add --bootstrap-server, --command-config, --profile and -X to a command.

    The last three are eager, so click processes them first, and their callbacks store the values in `context.meta`. The callback
    of --bootstrap-server then combines everything into one `Servers`. With `takes_tuning`, -X accepts librdkafka's properties.
    """

    @functools.wraps(command)
    def checked(*arguments: Any, **parameters: Any) -> Any:
        context = click.get_current_context()
        if default := context.meta.pop(DEFAULT_CLUSTER, None):  # --watch calls a command several times
            check_choice(context, default)
        return command(*arguments, **parameters)

    properties = click.option(
        "-X",
        "properties",
        multiple=True,
        metavar="NAME=VALUE",
        is_eager=True,
        expose_value=False,
        callback=functools.partial(_on_properties, takes_tuning),
        help=f"A client property, as in --command-config{', or one of librdkafka' if takes_tuning else ''}. Repeatable.",
    )
    servers = _bootstrap_server(callback=functools.partial(_on_addresses, has_login))
    return cast(Command, _profile(_command_config(servers(properties(checked)))))


def admin_of(servers: Servers, *, needs_quorum: bool = True) -> Admin:
    """Return an `Admin` client for the servers, which is closed when the running command ends.

    At its first request, it warns of advertised addresses that cannot be reached.
    """
    admin = Admin(servers, needs_quorum=needs_quorum, client_id="quorumlog-cli")
    admin.transport.check_addresses(notify)
    return click.get_current_context().with_resource(admin)


def _on_time_limit(context: click.Context, _option: click.Parameter, seconds: float | None) -> None:
    """Start the time limit of --timeout, and cancel it when the command ends."""
    if seconds is not None:
        context.call_on_close(limit_time(seconds))


def _on_source(context: click.Context, option: click.Parameter, name: str | None) -> None:
    """Store the value of --command-config or --profile in the context. An option overrides an environment variable."""
    if not name:
        return
    assert option.name is not None
    is_option = context.get_parameter_source(option.name) is ParameterSource.COMMANDLINE
    source = PropertySource(name, is_option=is_option, is_profile=option.name == "profile")
    earlier: PropertySource | None = context.meta.get(SOURCE)
    if earlier is not None and earlier.is_option and is_option:
        raise click.UsageError("give --command-config or --profile, not both")
    if earlier is None or is_option:
        context.meta[SOURCE] = source


def _on_properties(takes_tuning: bool, context: click.Context, _option: click.Parameter, texts: tuple[str, ...]) -> None:
    """Parse the -X properties, and store them in the context, split into connection settings and librdkafka's tuning.

    No error message repeats a value, because it may be a secret.
    """
    if any("=" not in text or text.lstrip().startswith("=") for text in texts):
        raise click.BadParameter("expected is NAME=VALUE")
    given = dict(map(parse_key_value, texts))
    if "metadata.broker.list" in given:  # librdkafka's other name
        given["bootstrap.servers"] = given.pop("metadata.broker.list")
    tuning = {name: value for name, value in given.items() if name not in NAMES}
    if tuning and not takes_tuning:
        raise click.BadParameter(unknown("property of the connection", next(iter(tuning)), NAMES))
    try:
        context.meta[PROPERTIES] = canonical({name: value for name, value in given.items() if name in NAMES}), tuning
    except InvalidInput as error:
        raise click.BadParameter(str(error)) from error


def _on_addresses(has_login: bool, context: click.Context, _option: click.Parameter, text: str) -> Servers:
    """Combine --bootstrap-server with the stored file, profile and -X properties into the command's `Servers`."""
    origin = context.get_parameter_source("bootstrap_servers")
    overrides, tuning = context.meta.get(PROPERTIES, ({}, {}))
    if "bootstrap.servers" in overrides:
        if origin is ParameterSource.COMMANDLINE:
            raise click.UsageError("give --bootstrap-server or -X bootstrap.servers, not both")
        overrides["bootstrap.servers"] = parse_addresses(overrides["bootstrap.servers"])
    are_given = origin is not ParameterSource.DEFAULT
    source = context.meta.get(SOURCE)
    are_exported = origin is ParameterSource.ENVIRONMENT
    servers_at = functools.partial(
        choose, are_given=are_given, are_exported=are_exported, overrides=overrides, has_login=has_login
    )
    servers = servers_at(text if are_given else "", source=source)
    context.meta[HAS_ADDRESSES] = bool(servers.addresses)
    is_named = are_given or source is not None or "bootstrap.servers" in overrides
    profile = "" if is_named else Profiles.load().current
    if not servers.addresses and (addresses := _default_servers()):
        servers = servers.at([addresses])
    elif not servers.addresses:
        default = find_default_cluster(servers.security, may_be_development=source is None and not profile)
        context.meta[DEFAULT_CLUSTER] = default
        if login := source_of(default.chosen):
            servers = servers_at("", source=login)
        servers = servers.at([default.chosen.addresses])
    if profile:
        context.meta[DEFAULT_CLUSTER] = beside_local_clusters(Candidate(servers.addresses, profile=profile))
    return replace(servers, tuning=tuple(tuning.items()))


def _default_servers() -> str:
    """Return the addresses in QUORUMLOG_DEFAULT_SERVERS, which apply if no option, file or profile has any."""
    text = os.environ.get("QUORUMLOG_DEFAULT_SERVERS", "")
    try:
        return parse_addresses(text) if text else ""
    except click.BadParameter as error:
        raise click.UsageError(f"QUORUMLOG_DEFAULT_SERVERS: {error.message}") from error


SOURCE = "quorumlog.source"  # in the context: the file or profile that was named
PROPERTIES = "quorumlog.properties"  # those of -X: for the connection, and for librdkafka
HAS_ADDRESSES = "quorumlog.has_addresses"  # whether an option, a variable, a file or a profile has named the cluster
DEFAULT_CLUSTER = "quorumlog.default_cluster"  # the cluster that the command uses although it names none
_bootstrap_server = functools.partial(
    click.option,
    "-b",
    "--bootstrap-server",
    "bootstrap_servers",
    envvar="QUORUMLOG_BOOTSTRAP_SERVER",
    type=parse_addresses,
    default=LOCAL_ADDRESS,
    show_envvar=True,
    metavar="HOST:PORT[,...]",
    help="Addresses of one or more nodes. By default, 127.0.0.1:19092 to 19094, or else the development cluster.",
)
_time_limit = click.option(
    "--timeout",
    type=Seconds(min=0, min_open=True),
    expose_value=False,
    callback=_on_time_limit,
    help="Give up after this time.",
)
_source_option = functools.partial(click.option, show_envvar=True, is_eager=True, expose_value=False, callback=_on_source)
_command_config = _source_option(
    "--command-config",
    envvar="QUORUMLOG_COMMAND_CONFIG",
    metavar="FILE",
    help="Client properties, as for Kafka's tools: how to authenticate.",
)
_profile = _source_option(
    "--profile",
    envvar="QUORUMLOG_PROFILE",
    metavar="NAME",
    help="Use the client properties that `quorumlog profile` saved under this name.",
)


def parse_key_value(text: str) -> tuple[str, str]:
    """Parse a command-line argument KEY=VALUE into its key and value. The value may contain further equals signs."""
    key, equals, value = text.partition("=")
    if not equals or not key.strip():
        raise click.BadParameter(f"{text!r} is not KEY=VALUE")
    return key.strip(), value


def parse_setting(text: str) -> tuple[str, str]:
    """Parse a setting KEY=VALUE of a topic, a broker or a group.

    A duration or size with a unit (retention.ms=7d) is converted.
    """
    key, value = parse_key_value(text)
    return key, setting_value(key, value)


def parse_node_ids(text: str) -> list[int]:
    """Parse a comma-separated list of distinct node ids, such as 1,2,3."""
    try:
        ids = [int(word) for word in text.split(",")]
    except ValueError as error:
        raise click.BadParameter(f"{text!r} is not a list of node ids like 1,2,3") from error
    if min(ids) < 0 or len(set(ids)) != len(ids):
        raise click.BadParameter(f"{text!r}: node ids must not be negative or repeated")
    return ids


def click_type_from[Value](parse: Callable[[str], Value]) -> Callable[[str], Value]:
    """Wrap a parser for use as a click `type=`, so that its ValueError becomes a BadParameter with the same message.

    Old versions of click would drop the message.
    """

    @functools.wraps(parse)
    def checked(text: str) -> Value:
        try:
            return parse(text)
        except ValueError as error:
            raise click.BadParameter(str(error)) from error

    return checked


rate = click_type_from(bytes_per_s)


def parse_topic_partitions(text: str) -> Target:
    """Parse TOPIC or TOPIC:0,3 into the topic and its sorted partition numbers. No numbers means all partitions."""
    topic, colon, numbers = text.partition(":")
    words = [word.strip() for word in numbers.split(",")] if colon else []
    if not topic or not all(word.isdecimal() for word in words):
        raise click.BadParameter(f"{text!r} is not TOPIC or TOPIC:PARTITION[,...]")
    return topic, tuple(sorted(set(map(int, words))))


def one_partition(target: Target) -> TopicPartition:
    """Return the single partition that an argument such as orders-3 or orders:3 names. Raises BadParameter otherwise."""
    topic, numbers = target if target[1] else _as_partition(target[0])
    if len(numbers) != 1:
        raise click.BadParameter(f"{topic!r} is not one partition, such as orders-3")
    return TopicPartition(topic, numbers[0])


def resolve_target(admin: Admin, target: Target, *, yes: bool = False) -> Target:
    """Interpret a target such as orders-3 as partition 3 of the topic orders, if no topic is itself named orders-3.

    Other targets are returned unchanged. The interpretation needs a user at a terminal who sees the result, and otherwise raises
    ClickException: a script for a deleted topic logs-1 must not affect a partition of logs.
    """
    topic, numbers = _as_partition(target[0])
    if target[1] or not numbers:
        return target
    existing = admin.topics.all()
    if topic not in existing or target[0] in existing:
        return target
    if not will_ask(yes=yes):
        raise click.ClickException(f"there is no topic {target[0]!r}; for that partition of {topic}, write {topic}:{numbers[0]}")
    return topic, numbers


def _as_partition(text: str) -> Target:
    """Split a name such as orders-3 into ("orders", (3,)). A name without such a suffix gets no partition numbers."""
    topic, _, number = text.rpartition("-")
    return (topic, (int(number),)) if topic and number.isdecimal() else (text, ())


def parse_record_position(text: str) -> tuple[int, int]:
    """Parse a record's position PARTITION:OFFSET, such as 0:17, into the partition number and the offset."""
    partition, colon, offset = text.partition(":")
    if not colon or not partition.isdecimal() or not offset.isdecimal() or int(offset) >= 2**63 - 1:
        raise click.BadParameter(f"{text!r} is not PARTITION:OFFSET, such as 0:17")
    return int(partition), int(offset)


def combine_options[Command: Callable[..., Any]](*options: Callable[[Any], Any]) -> Callable[[Command], Command]:
    """Combine several click options into one decorator. The help lists them in the given order."""
    return lambda command: functools.reduce(lambda decorated, option: option(decorated), reversed(options), command)


node_argument = click.argument("node_id", type=click.IntRange(min=0), metavar="ID")
throttle_option = click.option(
    "--throttle", "speed", type=rate, metavar="RATE", help="Maximum rate at which each node copies, such as 10MB/s."
)


def set_option[Command: Callable[..., Any]](text: str) -> Callable[[Command], Command]:
    """Return the repeatable option --set KEY=VALUE for the settings of a topic, with `text` as its help."""
    return click.option(
        "--set",
        "settings",
        multiple=True,
        type=parse_setting,
        metavar="KEY=VALUE",
        help=text,
    )


def wait_option[Command: Callable[..., Any]](**how: Any) -> Callable[[Command], Command]:
    """Return the option --wait [DURATION]. The command receives `wait_s`, which is infinite if no duration is given."""
    return click.option("--wait", "wait_s", is_flag=False, flag_value="inf", metavar="[DURATION]", type=Seconds(min=0), **how)


# For a command that deletes, moves or revokes something. It calls `confirm_action`, or `confirm`.
removal_options = combine_options(
    click.option("--dry-run", is_flag=True, help="Check and show what would happen, and change nothing."),
    click.option(YES, is_flag=True, help="Do not ask for confirmation. A script needs it to accept a risk."),
)


def allow_loss_option[Command: Callable[..., Any]](text: str) -> Callable[[Command], Command]:
    """Return the flag --allow-loss, with `text` as its help. The command receives it as `allows_loss`."""
    return click.option(ALLOW_LOSS, "allows_loss", is_flag=True, help=text)


def confirm_action(
    action: str,
    *,
    dry_run: bool,
    yes: bool,
    check: Callable[[], object] | None = None,
    output: str = "table",
    risks: Sequence[str] = (),
    also_scripts: bool = False,
    pin: Callable[[], Pin] | None = None,
) -> bool:
    """Return whether to perform an action such as "delete user 'ann'", after asking for confirmation on a terminal.

    A dry run prints "would ..." and returns False. If the user declines, Abort is raised. Without a terminal and without `yes`,
    ConsentNeeded is raised if the action has `risks`, or if `also_scripts` must confirm it.

    `check` raises what the action would raise. It runs only before a preview or a question on a terminal, so a script needs no
    permission for it. `pin` is as for `confirm`.
    """
    if check and (dry_run or will_ask(yes=yes)):
        check()
    if dry_run or yes or _has_terminal():  # otherwise the refusal has them
        for risk in risks:
            notify(risk)
    if dry_run:
        click.echo(f"would {printable(action)}", err=output != "table")
        return False
    confirm(f"{action[0].upper()}{action[1:]}?", yes=yes, risks=[f"it would {action}"] if also_scripts else risks, pin=pin)
    return True


def confirm_removal(
    what: str, *, dry_run: bool, yes: bool, check: Callable[[], object] | None = None, pin: Callable[[], Pin] | None = None
) -> bool:
    """Return whether to delete `what`: False in a dry run, and True after any confirmation that `confirm_action` asks for."""
    return confirm_action(f"delete {what}", dry_run=dry_run, yes=yes, check=check, pin=pin)


def confirm(question: str, *, yes: bool, risks: Sequence[str] = (), pin: Callable[[], Pin] | None = None) -> None:
    """Ask the user at a terminal a yes/no question, unless `yes` is set, and raise Abort if the user declines.

    A script is not asked. If there are `risks`, it needs `yes`, or ConsentNeeded is raised with them.

    `pin` reads the state on which the question is based. If that changes while the user thinks, Changed is raised.
    """
    if will_ask(yes=yes):
        shown = pin() if pin else None
        click.confirm(printable(question), abort=True, err=True)
        if pin and shown:
            pin().require(shown.state)
    else:
        require_consent(risks, is_given=yes, option=YES)


def will_ask(*, yes: bool) -> bool:
    """Return whether `confirm` would ask a user: there is a terminal, and --yes was not given."""
    return not yes and _has_terminal()


def _has_terminal() -> bool:
    """Return whether the standard input is a terminal. On Windows NUL also claims to be one, so stderr is checked too."""
    return sys.stdin is not None and sys.stdin.isatty() and (os.name != "nt" or sys.stderr.isatty())
