"""`quorumlog groups`: consumer groups and share groups, their members, lag and offsets."""

import time
from functools import partial
from typing import Any

import click

from quorumlog.admin import Admin, TopicPartition, previews
from quorumlog.admin.consent import YES, ConsentNeeded
from quorumlog.admin.diagnosis.groups import describe_group, summaries
from quorumlog.admin.errors import partly
from quorumlog.admin.groups import IdleGroup
from quorumlog.admin.json_values import plain
from quorumlog.admin.permissions import may_lack_topics
from quorumlog.admin.records.positions import Goal, goal
from quorumlog.admin.resets import explain_clamping, logs_to_reset, offsets_of, places_to_reset, plan_reset, set_offsets
from quorumlog.admin.rewinds import UselessReset, explain_projection, require_own_offsets, require_single_replay
from quorumlog.admin.shares import SHARE
from quorumlog.admin.units import age, duration_ms
from quorumlog.admin.wording import counted, join_limited, with_hyphen
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.dependents import warn_of_dependents
from quorumlog.cli.names import GroupArgument, topic_names
from quorumlog.cli.options import (
    Target,
    admin_option,
    allow_loss_option,
    click_type_from,
    confirm,
    confirm_action,
    confirm_removal,
    parse_topic_partitions,
    removal_options,
    resolve_target,
    will_ask,
)
from quorumlog.cli.output import output_option, print_data, print_rows, say, watch_option
from quorumlog.cli.progress import TERMINAL, notify

SHOWN_MAX = 20
EXPLAINED_COLUMNS = ("member", "client", "host", "partitions", "lag", "waiting", "last_commit")
PARTITION_COLUMNS = ("topic", "partition", "committed", "log_end", "lag", "member")
SHARE_COLUMNS = ("topic", "partition", "start", "lag", "in_flight", "oldest_lock", "waiting", "failed", "expired")
MEMBER_COLUMNS = ("member", "instance", "client", "host", "assigned")

unknown_queue_option = allow_loss_option("Continue although you may not read whether the share group is that of a queue.")
target_option = click.option(
    "--topic",
    "targets",
    shell_complete=topic_names,
    type=parse_topic_partitions,
    multiple=True,
    metavar="TOPIC[:PARTITION,...]",
    help="A topic, or some of its partitions. Repeatable.",
)


@click.group(cls=AliasedGroup)
def groups() -> None:
    """List, describe and delete consumer groups and share groups, and reset their offsets."""


@groups.command("list")
@click.option("--time", "with_time", is_flag=True, help="Show the age of the oldest unread record, by reading it.")
@watch_option
@admin_option
@output_option
def list_groups(with_time: bool, admin: Admin, output: str) -> None:
    """List the groups of the cluster, with their members and the number of records that they have not read yet.

    \b
    Groups with the oldest waiting records:
        quorumlog groups list --time
    """
    rows = plain(summaries(admin, with_time=with_time))
    if rows:
        _note_hidden_topics(admin)
    if output == "table":
        rows = [row | {"waiting": age(row.get("waiting_s"))} for row in rows]
    print_rows(rows, output, columns=("group", "type", "state", "members", "lag", *(("waiting",) if with_time else ())))


@groups.command()
@click.argument("group", cls=GroupArgument)
@watch_option
@admin_option
@output_option
def describe(group: str, admin: Admin, output: str) -> None:
    """Show the members of GROUP, their partitions, and the lag of each partition.

    \b
    quorumlog groups describe billing --watch 2

    \b
    Columns for a share group:
    start     the first offset that is not finished
    waiting   records that wait for their key, a backoff or the dead-letter topic
    failed    records that were rejected, or have reached the delivery limit
    """
    description = plain(describe_group(admin, group))
    _note_hidden_topics(admin)
    if description["type"] == SHARE:
        description["deliveries"] = plain(admin.shares.deliveries(group))
    if output != "table":
        print_data(output, description)
        return
    members = description["members"]
    coordinator = description["coordinator"]
    state = f"{description['state']}, {description['type']}"
    say(f"{group}: {state}, coordinator {coordinator}, lag {description['lag']}")
    if members:
        standby = ("standby",) if "standby" in members[0] else ()  # only in a streams group
        rows = [member | {role: [*map(with_hyphen, member[role])] for role in ("assigned", *standby)} for member in members]
        print_rows(rows, output, columns=(*MEMBER_COLUMNS, *standby))
        click.echo()
    if description["type"] == SHARE:
        print_rows(_share_rows(description), output, columns=SHARE_COLUMNS)
    else:
        print_rows(description["partitions"], output, columns=PARTITION_COLUMNS)


def _note_hidden_topics(admin: Admin) -> None:
    if may_lack_topics(admin):
        notify("the lag counts only the topics that this user may see")


def _share_rows(description: dict[str, Any]) -> list[dict[str, Any]]:
    """Return a row for each partition of a share group, with the state of its deliveries where that is known."""
    by_partition = {(deliveries["topic"], deliveries["partition"]): deliveries for deliveries in description["deliveries"]}
    rows = []
    for row in description["partitions"]:
        shown = dict.fromkeys(SHARE_COLUMNS) | row | {"start": row["committed"]}
        deliveries = by_partition.get((row["topic"], row["partition"]))
        if deliveries is not None:
            waiting = deliveries["backing_off"] + deliveries["waiting_for_key"] + deliveries["archiving"]
            lock = deliveries["oldest_lock"]
            shown |= deliveries | {"waiting": waiting, "oldest_lock": lock and age(lock["age_s"])}
        rows.append(shown)
    return rows


@groups.command()
@click.argument("group", cls=GroupArgument)
@target_option
@click.option("--all-topics", is_flag=True, help="All partitions with a committed offset.")
@click.option(
    "--to",
    "wanted",
    type=click_type_from(goal),
    required=True,
    metavar="earliest|latest|OFFSET|+N|-N|AGE|TIME",
    help="The new position of the group in each partition.",
)
@click.option("--dry-run", is_flag=True, help="Only show the new offsets. This is the default without a terminal.")
@click.option("--yes", "execute", is_flag=True, help="Change the offsets, and do not ask.")
@click.option("--create", is_flag=True, help="GROUP may be new: do not look for a group with a similar name.")
@click.option("--share", "is_share", is_flag=True, help="If GROUP is new, create it as a share group.")
@admin_option
@output_option
def reset(
    group: str,
    targets: tuple[Target, ...],
    all_topics: bool,
    wanted: Goal,
    dry_run: bool,
    execute: bool,
    create: bool,
    is_share: bool,
    admin: Admin,
    output: str,
) -> None:
    """Reset the committed offsets of GROUP. The group must not have members. One that does not exist is created.

    A share group delivers everything from the new offsets on, also records that it has finished. Its delivery counts begin again.
    The command refuses an exactly-once consumer and a projection, whose offsets are in their database.

    \b
    earliest, latest   the first record; the end offset
    1234               this offset
    +100, -100         this number of records after or before the committed offset
    90s, 15m, 2h, 1d   the first record that is not older than this age
    2025-01-31T12:00Z  the first record that is not older than this time; without a zone, it is local time

    \b
    quorumlog groups reset billing --topic orders --to 2h --dry-run     # shows the new offsets ...
    quorumlog groups reset billing --topic orders --to 2h --yes         # ... and commits them
    """
    if bool(targets) == all_topics:
        raise click.UsageError("give either --topic TOPIC[:PARTITION,...] or --all-topics")
    require_own_offsets(admin, group)
    exists = admin.groups.require_idle(group)
    if not exists and not create:
        notify(str(admin.groups.not_found(group)))  # it names a similar one, in case of a typing error
        if projection := explain_projection(admin, group):
            if all_topics:
                raise UselessReset(projection)
            notify(f"warning: {projection}")  # an ordinary consumer may have the same name
    committed = offsets_of(admin, group)
    partitions = places_to_reset(admin, [resolve_target(admin, target, yes=execute) for target in targets], committed)
    logs = logs_to_reset(admin, partitions)
    new_offsets = plan_reset(admin, wanted, partitions, committed, round(time.time() * 1000), logs)
    require_single_replay(group, new_offsets, committed)
    if clamping := explain_clamping(wanted, new_offsets, committed=committed, logs=logs):
        notify(f"warning: {clamping}")
    rows = [
        partition._asdict() | {"committed": committed.get(partition), "new": new_offsets[partition]} for partition in partitions
    ]
    show = partial(print_rows, rows, output, columns=("topic", "partition", "committed", "new"))
    is_asked = bool(new_offsets) and not dry_run and will_ask(yes=execute)
    if is_asked:
        show()
        confirm(f"Reset the offsets of group {group!r}?", yes=False, pin=partial(previews.of_offsets, admin, group, partitions))
    execute = is_asked or (execute and not dry_run)
    if execute and new_offsets:
        set_offsets(admin, group, new_offsets, is_share=is_share)
    if not is_asked:
        show()
    if dry_run:
        click.echo("nothing was changed", err=True)
    elif not execute:
        raise ConsentNeeded([f"it would {'change the offsets of' if exists else 'create'} group {group!r}"], option=YES)
    elif new_offsets and not exists:
        click.echo(f"created group {group!r}", err=True)


@groups.command()
@click.argument("names", cls=GroupArgument, nargs=-1, metavar="[GROUP]...")
@click.option(
    "--idle",
    "idle_ms",
    type=click_type_from(duration_ms),
    metavar="AGE",
    help="Instead of GROUP, all groups that have had no member and no commit for this time, such as 90d. Share groups stay.",
)
@unknown_queue_option
@removal_options
@admin_option
@output_option
def delete(
    names: tuple[str, ...], idle_ms: int | None, allows_loss: bool, dry_run: bool, yes: bool, admin: Admin, output: str
) -> None:
    """Delete groups and their committed offsets. The groups must not have members.

    With --idle, a script needs --yes. A group stays if a member joins it, or if it commits, while the command runs.

    \b
    quorumlog groups delete billing
    quorumlog groups delete --idle 90d --dry-run     # shows the groups ...
    quorumlog groups delete --idle 90d --yes         # ... and deletes them
    """
    if bool(names) == (idle_ms is not None):
        raise click.UsageError("give either GROUP... or --idle AGE")
    if idle_ms is not None:
        _delete_idle(admin, idle_ms / 1000, dry_run=dry_run, yes=yes, output=output)
        return
    for name in names:
        admin.groups.describe(name)
        admin.queues.refuse_deletion_of_group(name, allows_loss=allows_loss)
    warn_of_dependents(admin, groups=names)
    what = f"the committed offsets of {', '.join(names)}"

    def check() -> None:
        for name in names:
            admin.groups.require_idle(name)

    pin = partial(previews.of_groups, admin, names)
    is_confirmed = confirm_action(f"delete {what}", dry_run=dry_run, yes=yes, check=check, output=output, pin=pin)
    for name in dict.fromkeys(names) if is_confirmed else ():
        admin.groups.delete(name)
        if output == "table":
            say(f"deleted {name}")
    if output != "table":
        print_data(output, [{"group": name, "deleted": is_confirmed} for name in dict.fromkeys(names)])


def _delete_idle(admin: Admin, idle_s: float, *, dry_run: bool, yes: bool, output: str) -> None:
    """Delete the groups that have been idle for this time, and print the result. Raises the error of groups that have failed."""
    idle = admin.groups.idle(idle_s)
    if idle and output == "table":
        _show_idle(idle, len(idle) if dry_run else SHOWN_MAX)
    action = f"delete {counted(len(idle), 'idle group')} with the committed offsets"
    is_confirmed = bool(idle) and confirm_action(action, dry_run=dry_run, yes=yes, output=output, also_scripts=True)
    gone, errors = partly(lambda: admin.groups.delete_idle(idle if is_confirmed else (), TERMINAL))
    if output != "table":
        rows = [{"group": one.group, "idle_since_ms": one.idle_since_ms, "deleted": gone.get(one.group, False)} for one in idle]
        print_data(output, rows)
    elif is_confirmed:
        say(f"deleted {counted(sum(gone.values()), 'group')}")
    elif not idle:
        say(f"no group has been idle for {age(idle_s)}")
    if used := [group for group, is_gone in gone.items() if not is_gone]:
        notify(f"kept, because they were used meanwhile: {join_limited(used)}")
    if errors:
        raise click.ClickException(f"{counted(len(errors), 'group')} may not be deleted yet: {next(iter(errors.values()))}")


def _show_idle(idle: list[IdleGroup], count: int) -> None:
    """Print up to `count` idle groups as a table. Those that were used last come first, because they are most likely needed."""
    now_s = time.time()
    latest = sorted(idle, key=lambda one: -one.idle_since_ms)[:count]
    rows = [{"group": one.group, "idle": age(now_s - one.idle_since_ms / 1000)} for one in latest]
    print_rows(rows, "table", columns=("group", "idle"))
    if len(idle) > count:
        say(f"... and {len(idle) - count:,} more; --dry-run shows all")


@groups.command("delete-offsets")
@click.argument("group", cls=GroupArgument)
@target_option
@unknown_queue_option
@removal_options
@admin_option
def delete_offsets(group: str, targets: tuple[Target, ...], allows_loss: bool, dry_run: bool, yes: bool, admin: Admin) -> None:
    """Delete the committed offsets of GROUP for a topic that none of its members reads.

    \b
    quorumlog groups delete-offsets billing --topic orders:0
    """
    if not targets:
        raise click.UsageError("give --topic TOPIC[:PARTITION,...]")
    targets = tuple(resolve_target(admin, target, yes=yes) for target in targets)
    description = admin.groups.describe(group)
    topics = sorted({topic for topic, _ in targets})

    def check() -> None:
        for topic, numbers in targets:
            admin.topics.describe(topic).places(numbers)
        if description.type == SHARE:
            admin.groups.require_idle(group)
        elif topics_in_use := [
            partition.topic for member in description.members for partition in member.assigned if partition.topic in topics
        ]:
            raise click.ClickException(f"a member of group {group!r} reads {topics_in_use[0]}; stop it first")

    if description.type == SHARE and any(numbers for _, numbers in targets):
        raise click.UsageError("the offsets of a share group can be deleted only for whole topics")
    if group in topics:
        admin.queues.refuse_deletion_of_group(group, allows_loss=allows_loss)
    partitions: set[TopicPartition] = set()
    for topic, numbers in targets:
        partitions.update([TopicPartition(topic, number) for number in numbers] or admin.topics.describe(topic).places())
    warn_of_dependents(admin, groups=[group])
    named = ", ".join(", ".join(f"{topic}-{number}" for number in numbers) or topic for topic, numbers in targets)
    pin = partial(previews.of_offsets, admin, group, sorted(partitions))
    if not confirm_removal(f"the offsets of group {group!r} in {named}", dry_run=dry_run, yes=yes, check=check, pin=pin):
        return
    if description.type == SHARE:
        admin.shares.forget(group, topics)
        say(f"{group}: deleted the offsets in {', '.join(topics)}")
        return
    admin.groups.delete_offsets(group, sorted(partitions))
    say(f"{group}: deleted {counted(len(partitions), 'offset')}")


@groups.command()
@click.argument("group", cls=GroupArgument)
@admin_option
@output_option
def explain(group: str, admin: Admin, output: str) -> None:
    """Say in plain words what holds GROUP back, and show how far behind each member is.

    Each finding says what was observed. A cause that the cluster cannot see follows the word "Guess".

    \b
    waiting       age of the oldest record that is not read yet
    last commit   as far as `__consumer_offsets` shows it

    \b
    Why does the group `billing` lag?
        quorumlog groups explain billing
    """
    from quorumlog.admin.diagnosis.groups_explained import explain_group

    explanation = explain_group(admin, group)
    report = {"findings": explanation.findings, "details": plain(explanation.reasons)} | plain(explanation.group)
    if output != "table":
        print_data(output, report)
        return
    say(*report["findings"])
    if report["members"] and report["type"] != SHARE:  # the lag of a share group belongs to no member
        click.echo()
        rows = [_member_row(member) for member in sorted(report["members"], key=lambda member: -member["lag"])]
        print_rows(rows[:SHOWN_MAX], "table", columns=EXPLAINED_COLUMNS)


def _member_row(member: dict[str, Any]) -> dict[str, Any]:
    """Return a group member as a table row, with readable ages and the number of its partitions."""
    times = {"waiting": age(member["waiting_s"]), "last_commit": age(member["last_commit_s"])}
    return member | times | {"partitions": len(member["assigned"]), "lag": f"{member['lag']:,}"}
