"""`quorumlog mirror`: topics that this cluster copies from another one, with their offsets."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import click

from quorumlog.admin import Admin, Servers
from quorumlog.admin.json_values import plain
from quorumlog.admin.mirrors import control, ending, pairs, transactions, verifying
from quorumlog.admin.mirrors.broker_settings import SettingsComparison, compare_settings
from quorumlog.admin.mirrors.final_report import FinalMirrorReport, stored_report
from quorumlog.admin.mirrors.plan import MirrorPlan, MirrorSpec, plan_mirror
from quorumlog.admin.mirrors.standby import StandbyPlan, make_standby, plan_standby
from quorumlog.admin.mirrors.status import Copy, MirrorStatus, mirror_names, read_status, status_of
from quorumlog.admin.settings.choice import read_file
from quorumlog.admin.settings.servers import ADDRESSES, servers_of
from quorumlog.admin.waiting import STALLED_S
from quorumlog.admin.wording import counted, join_limited
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.options import (
    admin_of,
    admin_option,
    allow_loss_option,
    bootstrap_option,
    combine_options,
    confirm,
    confirm_action,
    confirm_removal,
    parse_addresses,
    rate,
    removal_options,
    will_ask,
)
from quorumlog.cli.output import output_option, print_data, print_result, print_rows, say, watch_option
from quorumlog.cli.progress import TERMINAL, notify
from quorumlog.cli.seconds import Seconds

PARTITION_COLUMNS = ("topic", "partition", "state", "high_watermark", "source_end", "lag_records", "lag_seconds")
DIFFERS = "this differs from the source:"
NOT_COPIED = "this is not copied:"
KEPT = "these settings are inherited at the source, but stay on the topics here:"
name_argument = click.argument("name")
throttle_option = click.option(
    "--throttle", type=rate, metavar="RATE", help="Maximum bytes per second that each node copies, such as 20MB."
)
topics_option = click.option("--topic", "topics", multiple=True, metavar="NAME", help="Only this topic. Repeatable.")
stalled_option = click.option(
    "--stalled",
    "stalled_s",
    type=Seconds(min=0),
    default=STALLED_S,
    show_default=True,
    help="Give up after this time without progress.",
)
sync_option = click.option(
    "--sync-interval",
    "sync_s",
    type=Seconds(min=0.1, max=60),
    help="How often new topics, settings, offsets of groups and ACLs are copied.  [default: 5]",
)
rehearsal_option = click.option(
    "--rehearsal", "is_rehearsal", is_flag=True, help="The clients stay at the source: do not fence it."
)
source_options = combine_options(
    click.option("--source", type=parse_addresses, metavar="HOST:PORT[,...]", help="Nodes of the cluster to copy from."),
    click.option("--source-config", metavar="FILE", help="Client properties for the source, as for --command-config."),
)


@click.group(cls=AliasedGroup)
def mirror() -> None:
    """Copy topics from another cluster, with the same offsets, and take over from it.

    Run these commands against the destination cluster. The source may be any cluster that speaks Kafka's protocol.
    """


@mirror.command()
@name_argument
@source_options
@click.option("--topic", "topics", multiple=True, metavar="NAME", help="A topic to copy. Repeatable.")
@click.option("--topics", "topics_pattern", metavar="REGEX", help="Copy each topic whose whole name matches, also future ones.")
@click.option("--groups", "groups_pattern", metavar="REGEX", help="Copy each group whose whole name matches.")
@click.option("--schemas", is_flag=True, help="Copy the schemas, with their ids.")
@click.option("--acls", is_flag=True, help="Copy the ACLs of these topics and groups.")
@click.option("--rules", is_flag=True, help="Copy the tenants, the quotas, and all ACLs but those of the cluster.")
@throttle_option
@sync_option
@click.option("--truncate", is_flag=True, help="Allow the deletion of records that only this cluster has.")
@removal_options
@admin_option
@output_option
def create(
    *,
    name: str,
    source: str | None,
    source_config: str | None,
    throttle: int | None,
    sync_s: float | None,
    truncate: bool,
    dry_run: bool,
    yes: bool,
    admin: Admin,
    output: str,
    **selection: Any,
) -> None:
    """Start a mirror. Its topics refuse producers until it is promoted.

    \b
    quorumlog mirror create move --source old:9092 --topic orders --groups '.*'
    quorumlog mirror create move --source-config old.properties --topics '.*' --dry-run

    A topic that exists in the destination is compared with the source's. If it has offsets that the source lacks, these are
    shown, and --truncate is required.
    """
    source_admin = _source(source, source_config)
    spec = MirrorSpec(**selection, throttle_bytes_per_s=throttle, sync_interval_ms=round(sync_s * 1000) if sync_s else None)
    plan = plan_mirror(admin, source_admin, name, spec, TERMINAL)
    _print_plan(plan, _compare_settings(admin, source_admin), output)
    if dry_run:
        return
    if plan.deletes and truncate:
        confirm("Delete these records in this cluster?", yes=yes, risks=["it would delete the listed records here"])
    started = control.create(admin, source_admin, plan, truncate=truncate, observer=TERMINAL)
    for problem in (*started.problems, *started.differences):
        notify(f"warning: {problem}")
    notify(f"mirror {name} copies from {started.source}")


@mirror.command()
@name_argument
@source_options
@click.option(
    "--topic", "topics", multiple=True, metavar="NAME", help="Also copy this topic, whose name begins with _. Repeatable."
)
@throttle_option
@sync_option
@click.option("--truncate", is_flag=True, help="Allow the deletion of records, offsets and rules that only this cluster has.")
@click.option(
    "--discard-takeover",
    "discards_takeover",
    is_flag=True,
    help="Follow the former primary again, as after a rehearsal, and lose what was written here since. Needs --truncate.",
)
@allow_loss_option("Follow the source although its user may not fence it.")
@removal_options
@admin_option
@output_option
def standby(
    *,
    name: str,
    source: str | None,
    source_config: str | None,
    topics: Sequence[str],
    throttle: int | None,
    sync_s: float | None,
    truncate: bool,
    discards_takeover: bool,
    allows_loss: bool,
    dry_run: bool,
    yes: bool,
    admin: Admin,
    output: str,
) -> None:
    """Make this cluster the standby of the source: a mirror of all topics, groups, schemas and rules.

    After a failover or a promotion, run it against the former primary to reverse the direction. It can be interrupted and
    repeated. Example: quorumlog mirror standby shop --source primary:9092
    """
    source_admin = _source(source, source_config)
    spec = MirrorSpec(topics, throttle_bytes_per_s=throttle, sync_interval_ms=round(sync_s * 1000) if sync_s else None)
    plan = plan_standby(admin, source_admin, name, spec, TERMINAL, discards_takeover=discards_takeover)
    _print_standby_plan(plan, _compare_settings(admin, source_admin), output)
    plan.check(truncate=truncate or dry_run, allows_loss=allows_loss)
    if dry_run:
        return
    if plan.deletes:
        confirm("Delete this data in this cluster?", yes=yes, risks=["it would delete the listed data here"])
    started = make_standby(admin, source_admin, plan, truncate=truncate, allows_loss=allows_loss, observer=TERMINAL)
    for problem in (*started.problems, *started.differences):
        notify(f"warning: {problem}")
    notify(f"this cluster is the standby of {started.source}")


@mirror.command("list")
@watch_option
@bootstrap_option
@output_option
def list_mirrors(bootstrap_servers: Servers, output: str) -> None:
    """List the mirrors, with their states and their lag. Example: quorumlog mirror list"""
    click.get_current_context().invoke(status, name=None, bootstrap_servers=bootstrap_servers, output=output)


@mirror.command("describe")
@click.argument("name", required=False)
@watch_option
@admin_option
@output_option
def status(name: str | None, admin: Admin, output: str) -> None:
    """Show the partitions of mirror NAME; without NAME, list the mirrors. Example: quorumlog mirror describe move"""
    statuses = (
        [status_of(admin, mirror_name) for mirror_name in mirror_names(admin)] if name is None else [read_status(admin, name)]
    )
    report = None if name is None else stored_report(admin, name)
    if output != "table":
        details = {} if name is None else {"final_report": plain(report), "source_watch": plain(pairs.read_watch(admin, name))}
        print_data(output, plain(statuses) if name is None else plain(statuses[0]) | details)
        return
    print_rows(
        [_row(mirror_status) for mirror_status in statuses],
        output,
        ("name", "state", "source", "topics", "lag_records", "lag_seconds"),
    )
    if name is not None and statuses[0].partitions:
        rows = [
            {key: None if value == -1 else value for key, value in _row(partition).items()}
            for partition in statuses[0].partitions
        ]
        say("")
        print_rows(rows, output, PARTITION_COLUMNS)
    say(
        *(
            f"{mirror_status.name}: {line}"
            for mirror_status in statuses
            for line in (*mirror_status.stop_reasons(), *mirror_status.other_problems(), *mirror_status.differences)
        )
    )
    if name is None:
        say(*map(pairs.describe_role, pairs.standbys_of(admin)))
    else:
        say(*_listed(NOT_COPIED, statuses[0].omissions), *_listed(KEPT, statuses[0].kept_settings))
        of_source = pairs.findings_about_source(admin, statuses[0])
        say(*of_source.reasons, *of_source.warnings)
    if report is not None:
        say("", f"it was last ended by a {'failover' if report.may_be_missing else 'promotion'}", *_ending_lines(report))


@mirror.command()
@name_argument
@source_options
@click.option("--add-topic", "added_topics", multiple=True, metavar="NAME", help="Also copy this topic. Repeatable.")
@click.option(
    "--remove-topic",
    "removed_topics",
    multiple=True,
    metavar="NAME",
    help="Remove this topic from the mirror's list of topics. Repeatable.",
)
@click.option("--topics", "topics_pattern", metavar="REGEX", help="Replace the pattern of topics; '' for none.")
@click.option("--groups", "groups_pattern", metavar="REGEX", help="Replace the pattern of groups; '' for none.")
@click.option("--schemas/--no-schemas", default=None, help="Whether to copy the schemas.")
@click.option("--acls/--no-acls", default=None, help="Whether to copy the ACLs.")
@click.option("--rules/--no-rules", default=None, help="Whether to copy tenants, quotas and all ACLs.")
@throttle_option
@click.option("--no-throttle", is_flag=True, help="Remove the throttle.")
@click.option(
    "--accept-new-source",
    "accepts_new_source",
    is_flag=True,
    help="Follow the given source although it is another cluster, and delete the copied rules that it lacks.",
)
@removal_options
@admin_option
@output_option
def alter(
    *,
    name: str,
    source: str | None,
    source_config: str | None,
    throttle: int | None,
    no_throttle: bool,
    dry_run: bool,
    yes: bool,
    admin: Admin,
    output: str,
    **selection: Any,
) -> None:
    """Change what a mirror copies, its throttle, or the source's addresses and credentials together.

    \b
    quorumlog mirror alter move --source-config new-password.properties
    quorumlog mirror alter move --remove-topic carts --no-acls

    A topic that is not selected any more remains mirrored until you delete it in this cluster. A topic that this cluster has
    already cannot be added, and neither can schemas if it has its own.
    """
    if throttle and no_throttle:
        raise click.UsageError("give --throttle or --no-throttle, not both")
    wanted = control.Alteration(**selection, throttle_bytes_per_s=0 if no_throttle else throttle)
    source_admin = _source(source, source_config) if source or source_config else None
    if source_admin is None and wanted == control.Alteration():
        raise click.UsageError("give an option that says what to change")
    endangered = control.endangered_rules(admin, name, source_admin) if source_admin and wanted.accepts_new_source else []
    risks = [f"the new source lacks this, so the mirror deletes it if it has copied it: {rule}" for rule in endangered]
    if dry_run:
        control.check_selection(admin, name, wanted, source_admin)
    if confirm_action(f"change mirror {name}", dry_run=dry_run, yes=yes or not risks, risks=risks, output=output):
        control.alter(admin, name, wanted, source_admin)
        _print_result(name, "changed", output)


@mirror.command()
@name_argument
@admin_option
@output_option
def pause(name: str, admin: Admin, output: str) -> None:
    """Stop copying. The topics remain read-only. Example: quorumlog mirror pause move"""
    control.pause(admin, name)
    _print_result(name, "paused", output)


@mirror.command()
@name_argument
@click.option("--retry-stopped", is_flag=True, help="Try stopped partitions again, and accept that they may lack tombstones.")
@admin_option
@output_option
def resume(name: str, retry_stopped: bool, admin: Admin, output: str) -> None:
    """Continue a paused mirror, or cancel an interrupted promotion. Example: quorumlog mirror resume move"""
    control.resume(admin, name, retry_stopped=retry_stopped)
    _print_result(name, "resumed", output)


@mirror.command()
@name_argument
@topics_option
@stalled_option
@admin_option
@output_option
def verify(name: str, topics: Sequence[str], stalled_s: float, admin: Admin, output: str) -> None:
    """Compare records, offsets of groups, ACLs and settings with the source. The exit status is 1 if they differ.

    The nodes read all records of the source again. Its clients can keep running. Example: quorumlog mirror verify move
    """
    result = verifying.verify(admin, name, topics, stalled_s=stalled_s, observer=TERMINAL)
    offsets = counted(sum(partition.offset - partition.start_offset for partition in result.partitions), "offset")
    lag = f"; {result.lag_records} more are not copied yet" if result.lag_records else ""
    scope = " in what was compared" if result.omissions else ""
    verdict = _listed(DIFFERS, result.differences) or [f"mirror {name} agrees with its source{scope}"]
    verdict += [*_listed("this was not compared:", result.omissions), *_listed(KEPT, result.kept_settings)]
    print_result(output, plain(result), f"compared {offsets} in {counted(len(result.partitions), 'partition')}{lag}", *verdict)
    if result.differences:
        raise click.ClickException(f"mirror {name} has {counted(len(result.differences), 'difference')}")


@mirror.command()
@name_argument
@topics_option
@click.option("--no-verify", is_flag=True, help="Do not compare the records with the source's.")
@click.option(
    "--ignore-clients",
    "ignores_clients",
    is_flag=True,
    help="If the source cannot be fenced: promote although it has open transactions, or groups with members.",
)
@allow_loss_option("Promote although groups, schemas or denials of the topics stay at the source, or offsets differ.")
@rehearsal_option
@stalled_option
@removal_options
@admin_option
@output_option
def promote(
    *, name: str, topics: Sequence[str], no_verify: bool, dry_run: bool, yes: bool, admin: Admin, output: str, **choices: Any
) -> None:
    """Wait until nothing is missing, verify it, and then let the topics accept producers. This is final.

    A standby fences its primary, which then refuses records and offsets, and aborts its open transactions. With any other
    mirror, stop the producers and consumers of the source first. To rehearse beside running producers, use `failover`.
    The command refuses if groups, schemas or denials of the topics would stay behind, or if a group has other offsets here.
    Example: quorumlog mirror promote move
    """
    mirror_status = read_status(admin, name, topics)
    subject = f"mirror {name}" + (f" of {join_limited(topics)}" if topics else "")
    if not dry_run:
        for line in _findings(mirror_status) if will_ask(yes=yes) else ():
            notify(line)
        confirm(f"Promote {subject}? It cannot copy again afterwards.", yes=yes)
        ended = ending.promote(admin, name, topics=topics, verifies=not no_verify, observer=TERMINAL, **choices)
        _print_ending(ended, output)
        notify(f"{subject} is promoted: its topics accept producers")
        return
    reasons = ending.preview_promotion(admin, name, topics, verifies=not no_verify, observer=TERMINAL, **choices)
    print_result(
        output,
        {
            "name": name,
            "waits_for": reasons,
            "differences": mirror_status.differences,
            "omissions": mirror_status.omissions,
            "kept_settings": mirror_status.kept_settings,
        },
        *_listed("a promotion would wait:", reasons) or ["no record is missing at present"],
        *_findings(mirror_status),
    )


@mirror.command()
@name_argument
@click.option("--fence", is_flag=True, help="Fence the primary of this standby although it still works.")
@rehearsal_option
@allow_loss_option("Fail over although the source cannot be fenced, and may accept more records.")
@removal_options
@admin_option
@output_option
def failover(
    *, name: str, fence: bool, is_rehearsal: bool, allows_loss: bool, dry_run: bool, yes: bool, admin: Admin, output: str
) -> None:
    """Let the topics accept producers now, and say what may be missing. This is final.

    Use it if the source is lost. Open transactions are aborted. A standby fences its lost primary as soon as that returns.
    Beside a primary that works, the command needs --fence or --rehearsal.
    Example: quorumlog mirror failover standby --dry-run
    """
    if fence and is_rehearsal:
        raise click.UsageError("give --fence or --rehearsal, not both")
    fences = fence if fence or is_rehearsal else None
    if dry_run:
        _print_ending(ending.preview_failover(admin, name, fences=fences, allows_loss=allows_loss), output)
        return
    if will_ask(yes=yes):
        for line in _ending_lines(ending.preview_failover(admin, name, fences=fences, allows_loss=allows_loss)):
            notify(line)
        confirm("Fail over?", yes=yes)
    ending.fail_over(admin, name, on_report=lambda report: _print_ending(report, output), fences=fences, allows_loss=allows_loss)
    if own_fence := pairs.own_fence(admin):
        raise click.ClickException(f"mirror {name} has ended, but its topics refuse producers: {own_fence}")
    notify(f"mirror {name} has ended: its topics accept producers")


@mirror.command()
@name_argument
@removal_options
@admin_option
@output_option
def unpair(name: str, dry_run: bool, yes: bool, admin: Admin, output: str) -> None:
    """Make a primary forget its standby with the mirror NAME, and lift the fence.

    Use it if the standby is gone for good. If it has taken over and still runs, both clusters accept writes afterwards.
    Example: quorumlog mirror unpair shop
    """
    standbys = pairs.require_standby(admin, name)
    for standby in standbys:
        notify(pairs.describe_role(standby))
    is_fenced = any(standby.state.fences for standby in standbys)
    risks = [f"if standby {name} still runs, both clusters accept records afterwards"] if is_fenced else []
    action = f"{'lift the fence of' if is_fenced else 'forget'} standby {name}"
    if confirm_action(action, dry_run=dry_run, yes=yes, risks=risks, output=output):
        pairs.unpair(admin, name)
        _print_result(name, "unpaired", output)


@mirror.command()
@name_argument
@removal_options
@admin_option
@output_option
def delete(name: str, dry_run: bool, yes: bool, admin: Admin, output: str) -> None:
    """Delete a mirror that has ended or has no topics, and its credentials. Example: quorumlog mirror delete move"""
    control.check_deletion(admin, name)
    if dry_run and output != "table":
        _print_result(name, "would be deleted", output)
    elif confirm_removal(f"mirror {name}", dry_run=dry_run, yes=yes):
        control.delete(admin, name)
        _print_result(name, "deleted", output)


def _source(source_addresses: str | None, config: str | None) -> Admin:
    """Return a client for the source cluster, from the addresses of --source and the file of --source-config.

    The environment and the profile are not used, because their credentials belong to the destination.
    """
    properties = (read_file(Path(config)) if config else {}) | ({ADDRESSES: source_addresses} if source_addresses else {})
    if ADDRESSES not in properties:
        raise click.UsageError(f"give --source, or {ADDRESSES} in --source-config")
    return admin_of(servers_of(properties))


def _compare_settings(admin: Admin, source: Admin) -> SettingsComparison:
    from quorumlog.node.config.kafka.table import CLIENTS_NEED, RENAMED  # late: it imports the settings of a node

    return compare_settings(admin, source, CLIENTS_NEED, RENAMED)


def _row(item: MirrorStatus | Copy) -> dict[str, Any]:
    """Return the status of a mirror, or of one of its partitions, as a table row."""
    row = {**plain(item), "lag_seconds": round(max(0, item.lag_ms or 0) / 1000, 1)}
    if isinstance(item, MirrorStatus):
        row |= {
            "topics": len(item.topics),
            "state": f"{item.state}, with errors" if item.stop_reasons() or item.other_problems() else item.state,
        }
    return row


def _print_standby_plan(plan: StandbyPlan, settings: SettingsComparison, output: str) -> None:
    dropped = [
        *(f"topic {topic}" for topic in plan.dropped_topics),
        *(f"the offsets of group {group} in {join_limited(partitions)}" for group, partitions in plan.dropped_offsets.items()),
        *plan.dropped_rules,
    ]
    if output != "table":
        print_data(output, _plan_data(plan.mirror, settings) | {"dropped": dropped, "obstacles": plan.obstacles})
        return
    _print_plan(plan.mirror, settings, output, if_empty="the source has no topic that is not copied yet")
    say(*_listed("only this cluster has these, and a standby deletes them:", dropped))


def _plan_data(plan: MirrorPlan, settings: SettingsComparison) -> dict[str, Any]:
    return {
        "name": plan.name,
        "topics": plain(plan.topics),
        "omissions": plan.omissions,
        "warnings": plan.warnings,
        "settings": plain(settings.differing),
        "not_compared": settings.not_compared,
    }


def _print_plan(
    plan: MirrorPlan, settings: SettingsComparison, output: str, if_empty: str = "no topic of the source matches at present"
) -> None:
    if output != "table":
        print_data(output, _plan_data(plan, settings))
        return
    print_rows(plain(plan.topics), output, ("topic", "partitions", "offsets", "action"))
    deleted: list[str] = []
    saved: list[str] = []
    for topic in plan.topics:
        for loss in topic.losses:
            lines = saved if topic.saves_tail and loss.cause == "diverged" else deleted
            lines.append(f"{loss.partition}: offsets {loss.start} to {loss.end - 1} ({loss.cause})")
    say(*_listed("only this cluster has these offsets, and their records are set aside:", saved))
    say(*_listed("only this cluster has these offsets, and the mirror deletes them:", deleted))
    say(*(f"{topic} is deleted here, and copied again" for topic in plan.replaced))
    if not plan.topics:
        say(if_empty)
    for line in (
        *_listed(NOT_COPIED, plan.omissions),
        *_listed("this is not guaranteed:", plan.warnings),
        *_listed("clients depend on these settings, which differ:", [str(setting) for setting in settings.differing]),
        *_listed("this was not compared:", settings.not_compared),
    ):
        notify(line)


def _print_ending(result: FinalMirrorReport, output: str) -> None:
    print_result(output, plain(result), *_ending_lines(result))


def _ending_lines(result: FinalMirrorReport) -> list[str]:
    """Return the lines that describe a promotion or failover: what may be missing, differs, is aborted or is paused."""
    still_open = [
        f"{partition.place}: {partition.open_transactions}" for partition in result.partitions if partition.open_transactions
    ]
    return [
        *_listed("this may be missing:", result.may_be_missing),
        *_findings(result),
        *_listed("open transactions are aborted:", still_open),
        *_listed(
            "these transactions may be here only in part:", list(transactions.describe_transactions(result.doubtful_transactions))
        ),
        *_listed("these subscriptions are paused until `quorumlog subscriptions resume NAME`:", result.paused_subscriptions),
        *_listed(
            "exactly-once services may repeat these transactions, which are newer than the groups' offsets:",
            result.may_be_repeated,
        ),
        *(
            ["exactly-once services can continue: each transaction is here whole, or not at all"]
            if result.is_exactly_once
            else []
        ),
        *(
            ["this cluster keeps trying to fence the former primary; `quorumlog cluster health` warns until it has"]
            if result.fences_source and result.may_be_missing
            else []
        ),
        *(["the former primary is fenced"] if result.fences_source and not result.may_be_missing else []),
        *(["the report was too long, and only this part is stored"] if result.is_shortened else []),
    ]


def _findings(mirror: MirrorStatus | FinalMirrorReport) -> list[str]:
    """Return the lines about what differs from the source, what stays there, and the settings that topics keep."""
    return [*_listed(DIFFERS, mirror.differences), *_listed(NOT_COPIED, mirror.omissions), *_listed(KEPT, mirror.kept_settings)]


def _listed(title: str, lines: Sequence[str]) -> list[str]:
    """Return the title followed by the lines as bullet points, or nothing if there are no lines."""
    return [title, *(f"- {line}" for line in lines)] if lines else []


def _print_result(name: str, result: str, output: str) -> None:
    print_result(output, {"name": name, "result": result}, f"{result} mirror {name}")
