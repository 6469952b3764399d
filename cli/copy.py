"""`quorumlog copy`: copy the records of a topic to another topic, in the same or another cluster."""

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

import click
from click.core import ParameterSource

from quorumlog.admin import Admin
from quorumlog.admin.records.copying import SameTopic, copy_topic
from quorumlog.admin.records.positions import Goal
from quorumlog.admin.settings.choice import PropertySource, choose
from quorumlog.admin.settings.servers import Servers
from quorumlog.admin.wording import counted
from quorumlog.cli.names import topic_names
from quorumlog.cli.options import admin_of, allow_loss_option, client_options, parse_addresses
from quorumlog.cli.output import print_rows, printable
from quorumlog.cli.progress import TERMINAL, notify
from quorumlog.cli.record_options import from_option
from quorumlog.cli.stopping import StopRequested, StopSignals


def _regular_expression(text: str) -> str:
    try:
        re.compile(text)
    except re.error as error:
        raise click.BadParameter(f"{text!r} is not a regular expression: {error}") from error
    return text


@click.command()
@click.argument("topic", required=False, shell_complete=topic_names)  # not as --topic, which could mean either topic
@click.argument("target", required=False)
@from_option
@click.option(
    "--to-bootstrap-server",
    "to_addresses",
    type=parse_addresses,
    metavar="HOST:PORT[,...]",
    help="Addresses of the cluster of TARGET, if it is another cluster.",
)
@click.option("--to-command-config", "to_config", metavar="FILE", help="Client properties for the cluster of TARGET.")
@click.option(
    "--since-promotion",
    is_flag=True,
    help="Instead of TOPIC and TARGET: append what was written after a mirror's promotion to the topics of its old source.",
)
@click.option(
    "--topics",
    type=_regular_expression,
    multiple=True,
    metavar="REGEX",
    help="With --since-promotion: only these topics. Repeatable.",
)
@click.option(
    "--groups",
    type=_regular_expression,
    multiple=True,
    metavar="REGEX",
    help="With --since-promotion: finally move the offsets of these groups. Stop the services first. Repeatable.",
)
@click.option("--follow", is_flag=True, help="With --since-promotion: continue to copy new records until Ctrl-C.")
@click.option("--dry-run", is_flag=True, help="With --since-promotion: show what would be done.")
@allow_loss_option("Succeed even if records are left out: delayed ones that wait, or those that are deleted meanwhile.")
@client_options
def copy(
    topic: str | None,
    target: str | None,
    start: Goal,
    to_addresses: str | None,
    to_config: str | None,
    since_promotion: bool,
    allows_loss: bool,
    bootstrap_servers: Servers,
    **way_back: Any,
) -> None:
    """Copy the records that TOPIC has now to the topic TARGET.

    \b
    quorumlog copy orders orders-test --from 1h
    quorumlog copy orders orders --to-bootstrap-server other:9092
    quorumlog copy --since-promotion --to-bootstrap-server old:9092 --groups '.*'

    Records keep their partition, order, timestamp, key and headers, but not their offsets. Only committed records are copied.

    If TARGET does not exist, it is created with the partitions and settings of TOPIC. Otherwise the records are appended, and it
    must have as many partitions. If the command fails, TARGET has the first records of each partition: delete TARGET or these
    records before you try again.

    --since-promotion is the way back after a migration. It continues each topic of the old cluster where the mirror was promoted,
    and creates the topics and partitions that were added since. You can repeat it, also after a failure: no record is lost or
    doubled. It refuses a topic to which another client has written in the old cluster. Without --allow-loss, it also refuses
    while the old cluster lacks schemas of this one.
    """
    if since_promotion:
        _check_way_back(has_topic=topic is not None, has_cluster=bool(to_addresses or to_config))
    elif given := [name for name, value in way_back.items() if value]:
        raise click.UsageError(f"--{given[0].replace('_', '-')} needs --since-promotion")
    elif topic is None or target is None:
        raise click.MissingParameter(param_type="argument", param_hint="'TOPIC'" if topic is None else "'TARGET'")
    to_admin = admin_of(replace(_servers_of_target(bootstrap_servers, to_addresses, to_config), tuning=bootstrap_servers.tuning))
    to_admin.transport.require_advertised()
    if topic is None or target is None:
        _copy_since_promotion(admin_of(bootstrap_servers), to_admin, allows_loss=allows_loss, **way_back)
        return
    try:
        count = copy_topic(
            admin_of(bootstrap_servers), topic, to_admin, target, start=start, allows_loss=allows_loss, observer=TERMINAL
        )
    except SameTopic as error:
        raise click.UsageError(str(error)) from error
    click.echo(f"{counted(count, 'record')} copied to {target}")


def _check_way_back(*, has_topic: bool, has_cluster: bool) -> None:
    """Refuse the arguments and options that contradict --since-promotion."""
    context = click.get_current_context()
    if has_topic:
        raise click.UsageError("--since-promotion takes no TOPIC and TARGET; select topics with --topics")
    if not has_cluster:
        raise click.UsageError("--since-promotion needs the old cluster: give --to-bootstrap-server")
    if context.get_parameter_source("start") is ParameterSource.COMMANDLINE:
        raise click.UsageError("--from and --since-promotion each say where the copy begins; give only one of them")
    if context.params["follow"] and context.params["groups"]:
        raise click.UsageError("--groups is the last step, after the services have stopped; give it without --follow")


def _copy_since_promotion(
    admin: Admin, to_admin: Admin, *, topics: Sequence[str], groups: Sequence[str], follow: bool, dry_run: bool, allows_loss: bool
) -> None:
    """Preview, follow or run the copy onto the old topics, and print the result."""
    from quorumlog.admin.way_back.copying import WayBack

    to_admin.metadata(())  # a wrong address must not end a copy that follows
    with WayBack(admin, to_admin, topics or [".*"], TERMINAL, is_preview=dry_run, allows_loss=allows_loss) as way_back:
        if follow and not dry_run:
            with StopSignals() as signals, suppress(StopRequested):
                way_back.follow(signals.check)
            return
        outcome = way_back.preview(groups) if dry_run else way_back.run(groups)
    print_rows(outcome.topics, "table", columns=("topic", "partitions", "offsets" if dry_run else "records", "action"))
    if outcome.groups:
        moved = f"{counted(len(outcome.groups), 'group')} {'would be moved' if dry_run else 'moved'}"
        click.echo(printable(f"{moved}: {', '.join(outcome.groups)}"))
    elif not groups:
        notify("the offsets of groups are moved only with --groups")


def _servers_of_target(source: Servers, to_addresses: str | None, to_config: str | None) -> Servers:
    """Return the connection settings of the target cluster: those of `source`, unless the --to-... options override them."""
    if to_config is None:
        return source if to_addresses is None else source.at([to_addresses])
    return choose(
        to_addresses or source.addresses, are_given=to_addresses is not None, source=PropertySource(to_config, is_option=True)
    )
