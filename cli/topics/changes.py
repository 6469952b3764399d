"""`quorumlog topics alter | partitions | delete-records | compact`: what can be changed of a topic that is in use."""

from functools import partial

import click

from quorumlog.admin import Admin, AdminError, ErrorCode, PartialFailure, Unavailable, previews
from quorumlog.admin.topics import LATEST
from quorumlog.admin.wording import counted, join_limited, utc_text
from quorumlog.cli.dependents import warn_of_dependents
from quorumlog.cli.names import TopicArgument
from quorumlog.cli.options import (
    Target,
    admin_option,
    confirm_action,
    parse_topic_partitions,
    removal_options,
    resolve_target,
    set_option,
    will_ask,
)
from quorumlog.cli.output import output_option, print_data, print_result, print_rows, say
from quorumlog.cli.progress import TERMINAL
from quorumlog.cli.stopping import stall_timeout


@click.command()
@click.argument("name", cls=TopicArgument)
@set_option("Change a setting, such as retention.ms=7d. Repeatable.")
@click.option(
    "--delete",
    "deleted",
    multiple=True,
    metavar="KEY",
    help="Reset a setting to its default. Repeatable.",
)
@removal_options
@admin_option
def alter(
    name: str,
    settings: tuple[tuple[str, str], ...],
    deleted: tuple[str, ...],
    dry_run: bool,
    yes: bool,
    admin: Admin,
) -> None:
    """Change settings of topic NAME. Other settings do not change.

    A change that can delete or lose records needs a confirmation, which a script gives with --yes.

    \b
    quorumlog topics alter orders --set retention.ms=1d --delete segment.ms
    """
    from quorumlog.admin.configs import Resource, changes_of
    from quorumlog.cli.altering import confirm_alteration

    if not settings and not deleted:
        raise click.UsageError("give --set KEY=VALUE or --delete KEY")
    resource = Resource.topic(admin.topics.describe(name).name)
    changes = changes_of(settings, deleted)
    if confirm_alteration(admin, resource, changes, dry_run=dry_run, yes=yes):
        admin.configs.alter(resource, changes)
        click.echo(f"{name}: {counted(len(settings) + len(deleted), 'setting')} changed")


@click.command("delete-records")
@click.argument("target", cls=TopicArgument, type=parse_topic_partitions, metavar="TOPIC[:PARTITION,...]")
@click.option("--before", required=True, metavar="OFFSET|end", help="The first offset to keep. `end` deletes all records.")
@removal_options
@admin_option
@output_option
def delete_records(target: Target, before: str, dry_run: bool, yes: bool, admin: Admin, output: str) -> None:
    """Delete the records of partitions before an offset. They cannot be restored.

    \b
    quorumlog topics delete-records orders:0,3 --before 5000
    quorumlog topics delete-records orders --before end --dry-run
    """
    if before != "end" and not before.isdecimal():
        raise click.UsageError(f"--before is {before!r}; expected an offset or `end`")
    target = resolve_target(admin, target, yes=True)  # the question names no partition
    (name, numbers), offset = target, None if before == "end" else int(before)
    count = admin.topics.count_offsets(admin.topics.describe(name), numbers, offset)
    if count.uncounted:
        raise Unavailable(
            f"nothing was deleted: the records of {join_limited(list(map(str, count.uncounted)))} cannot be counted, because no "
            f"leader responds; try again, or name the other partitions as {name}:PARTITION,..."
        )

    def check() -> None:
        for partition, (_, end) in count.logs.items():
            if offset is not None and offset > end:
                raise AdminError(f"{partition} has no offset {offset} yet; --before end deletes all that is there")

    ends = dict.fromkeys(sorted(count.logs), LATEST if offset is None else offset)
    if offset is None and will_ask(yes=yes):  # records that arrive while the user thinks are not in the count
        ends |= {partition: end for partition, (_, end) in count.logs.items()}
    what = f"up to {counted(count.offsets, 'record')} of {name}"
    warn_of_dependents(admin, topics=[name])
    pin = partial(previews.of_topic, admin, name)
    if not confirm_action(f"delete {what}", dry_run=dry_run, yes=yes, check=check, output=output, pin=pin):
        if output != "table":
            planned = [
                {"partition": partition.partition, "log_start": end if offset is None else max(start, offset)}
                for partition, (start, end) in sorted(count.logs.items())
            ]
            print_data(output, planned)
        return
    try:
        starts = admin.topics.delete_records(ends)
    except PartialFailure as failure:
        failure.details = [
            f"the records of {partition} before offset {start} are deleted" for partition, start in failure.results.items()
        ]
        if failure.code is ErrorCode.offset_out_of_range:
            failure.details = [*failure.details, "--before end deletes all that is there"]
        raise
    rows = [{"partition": partition.partition, "log_start": start} for partition, start in starts.items()]
    print_rows(rows, output, columns=("partition", "log_start"))


@click.command()
@click.argument("name", cls=TopicArgument)
@click.option("--wait", is_flag=True, help="Wait until all replicas that can be reached have compacted the topic.")
@removal_options
@admin_option
@output_option
def compact(name: str, wait: bool, dry_run: bool, yes: bool, admin: Admin, output: str) -> None:
    """Compact all records that topic NAME has now, on each replica.

    --wait exits with status 1 if a replica cannot be reached, or if no compaction ends for an hour. With --timeout it waits for
    that time instead.

    \b
    quorumlog topics compact prices --wait
    """
    from quorumlog.admin.logs import COMPACTION_S

    logs = admin.logs
    action = f"compact topic {name!r}, which deletes all but the last record of each key"
    check = partial(logs.check_compaction, name)
    pin = partial(previews.of_topic, admin, name)
    if not confirm_action(action, dry_run=dry_run, yes=yes, check=check, output=output, pin=pin):
        print_result(output, [])  # as without --wait
        return
    request = logs.compact(name)
    if not wait and output == "table":
        say(f"{name}: each replica compacts its log; `quorumlog topics describe {name}` shows the progress")
        return
    replicas = logs.wait_for_compaction(name, request, TERMINAL, stall_timeout(COMPACTION_S)) if wait else []
    rows = [
        {
            "partition": replica.partition,
            "node": replica.node,
            "dirty": replica.dirty_ratio,
            "compacted": utc_text(replica.last_run_ms),
        }
        for replica in replicas
    ]
    print_rows(rows, output, columns=("partition", "node", "dirty", "compacted"))
    if wait and logs.without_state(name, replicas):
        raise AdminError(f"not all replicas of {name} are compacted yet")
