"""`quorumlog topics grow`: add partitions to a topic, and keep the order of each key."""

import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from quorumlog.admin import Admin, AdminError, previews
from quorumlog.admin.consent import require_consent
from quorumlog.admin.json_values import plain
from quorumlog.admin.units import age, duration_ms
from quorumlog.admin.wording import counted, join_limited, utc_text
from quorumlog.cli.names import TopicArgument
from quorumlog.cli.options import admin_option, allow_loss_option, click_type_from, confirm, removal_options
from quorumlog.cli.output import output_option, print_data, print_result, say
from quorumlog.cli.progress import TERMINAL, notify, progress

if TYPE_CHECKING:
    from quorumlog.admin.growth import Plan, Waiting

PRODUCERS_S = 330.0  # most clients refresh their metadata every five minutes


@click.command()
@click.argument("name", cls=TopicArgument)
@click.argument("count", type=click.IntRange(1, 2**31 - 1), required=False)
@click.option(
    "--keep-order/--no-keep-order",
    default=None,
    help="Whether groups get a new partition only when they have read the earlier records of its keys.  "
    "[default: if the records have keys]",
)
@click.option(
    "--wait-for-producers",
    "wait_ms",
    type=click_type_from(duration_ms),
    metavar="DURATION",
    help="How long to wait for all producers to discover the new partitions; 0s if they are stopped.  [default: 330s]",
)
@click.option("--any-partitioner", is_flag=True, help="Continue although the keys follow no known partitioner.")
@click.option(
    "--check",
    is_flag=True,
    help="Change nothing: find records that have broken the order of their key since partitions were last added.",
)
@allow_loss_option("Add partitions to a compacted topic, although old values and deleted keys then stay.")
@removal_options
@admin_option
@output_option
def grow(
    name: str,
    count: int | None,
    keep_order: bool | None,
    wait_ms: int | None,
    any_partitioner: bool,
    check: bool,
    allows_loss: bool,
    dry_run: bool,
    yes: bool,
    admin: Admin,
    output: str,
) -> None:
    """Increase the number of partitions of topic NAME to COUNT, after a preview.

    If the records have keys, their order is kept. COUNT must then be a multiple of the present number, and no group gets a new
    partition until the command has finished. If it is interrupted, run it again. --check exits with status 1 if a producer has
    broken the order. A compacted topic with records is refused.

    \b
    quorumlog topics grow orders 12
    quorumlog topics grow orders --check
    """
    if check == (count is not None):
        raise click.UsageError("give either COUNT or --check")
    if keep_order is False and (wait_ms is not None or any_partitioner):
        raise click.UsageError("--wait-for-producers and --any-partitioner do not go with --no-keep-order")
    if count is None:
        _check(admin, name, output)
        return
    from quorumlog.admin.growth import growth_losses, has_keys, plan_growth

    losses = [] if keep_order else growth_losses(admin, name)
    require_consent(losses, is_given=allows_loss)
    try:
        is_in_order = keep_order or (keep_order is None and not losses and has_keys(admin, name))
        plan = plan_growth(admin, name, count, any_partitioner=any_partitioner) if is_in_order else None
    except AdminError as error:
        if keep_order is None and not error.is_retriable:
            error.details = [*error.details, "If the order of each key does not matter, give --no-keep-order."]
        raise
    if plan is None:
        _grow(admin, name, count, dry_run=dry_run, yes=yes, output=output)
    else:
        wait_s = PRODUCERS_S if wait_ms is None else wait_ms / 1000
        _grow_in_order(admin, plan, wait_s, dry_run=dry_run, yes=yes, output=output)


def _grow(admin: Admin, name: str, count: int, *, dry_run: bool, yes: bool, output: str) -> None:
    """Preview, confirm and add partitions to a topic, without keeping the order of keys."""
    from quorumlog.admin.diagnosis.consequences import of_more_partitions

    before = len(admin.topics.describe(name).partitions)
    admin.topics.check_partitions(name, count)
    settings = admin.configs.of_topic(name)
    warnings = of_more_partitions(settings)
    preview = [f"{name}: {before} -> {counted(count, 'partition')}", *warnings]
    if _is_confirmed(admin, name, preview, dry_run=dry_run, yes=yes, output=output):
        admin.topics.add_partitions(name, count)
    _conclude({"topic": name, "before": before, "after": count, "warnings": warnings}, is_done=not dry_run, output=output)


def _grow_in_order(admin: Admin, plan: "Plan", wait_s: float, *, dry_run: bool, yes: bool, output: str) -> None:
    """Preview, confirm and add partitions while keeping each key's order: begin the growth, wait for producers, and finish it."""
    from quorumlog.admin.growth import begin_growth, finish_growth

    name = plan.topic
    if _is_confirmed(admin, name, _preview(plan, wait_s), dry_run=dry_run, yes=yes, output=output):
        try:
            begin_growth(admin, name, plan.after)
            _wait_for_producers(wait_s)
            finish_growth(admin, name)
        except BaseException:
            notify(f"The growth of {name} is not finished, so no group gets its new partitions. Run this command again.")
            raise
    _conclude(plain(plan), is_done=not dry_run, output=output)
    if not dry_run and output == "table":
        say(f"`quorumlog topics grow {name} --check` finds records that producers have still sent to the old partitions.")


def _preview(plan: "Plan", wait_s: float) -> list[str]:
    wait = f"The command waits {age(wait_s)} for that." if wait_s else "The command does not wait: no producer may run now."
    return [
        f"{plan.topic}: {plan.before} -> {counted(plan.after, 'partition')}, in order{' (continued)' * plan.is_begun}",
        *([f"The keys follow the partitioner {plan.partitioner}."] if plan.partitioner else []),
        f"{plan.producers} {wait}",
        *_groups(plan.groups),
        *plan.warnings,
    ]


def _groups(groups: "Sequence[Waiting]") -> list[str]:
    """Return a sentence for each consumer group that must read earlier records before it gets the new partitions."""
    return [
        f"Group {waiting.group} waits for the partitions {join_limited(waiting.partitions)}, "
        f"with {counted(waiting.records, 'record')} to read before." + " It has no members." * (waiting.members == 0)
        for waiting in groups
    ] or ["No group waits."]


def _is_confirmed(admin: Admin, name: str, preview: Sequence[str], *, dry_run: bool, yes: bool, output: str) -> bool:
    """Print the preview, ask for confirmation, and return whether to add the partitions.

    A dry run returns False. Raises Abort if the user declines.
    """
    for line in preview:
        (say if output == "table" else notify)(line)
    if not dry_run:
        confirm("Add the partitions?", yes=yes, pin=lambda: previews.of_growth(admin, name))
    return not dry_run


def _conclude(result: dict[str, object], *, is_done: bool, output: str) -> None:
    """Print the result of a growth, or that nothing was changed."""
    print_result(
        output,
        result | {"is_done": is_done},
        f"{result['topic']}: {result['after']} partitions" if is_done else "Nothing was changed.",
    )


def _wait_for_producers(wait_s: float) -> None:
    """Sleep for `wait_s` with a progress bar, so that producers can discover the new partitions."""
    seconds, rest_s = divmod(wait_s, 1)
    time.sleep(rest_s)
    with progress("waiting for producers", int(seconds)) as advance:
        for _ in range(int(seconds)):
            time.sleep(1)
            advance(1)


def _check(admin: Admin, name: str, output: str) -> None:
    """Print the records that broke their key's order since partitions were last added.

    Raises AdminError if there are any, or if not all keys could be checked.
    """
    from quorumlog.admin.growth import check_order

    order = check_order(admin, name, TERMINAL)
    if output != "table":
        print_data(output, plain(order))
    else:
        say(
            f"{name}: {order.before} -> {counted(order.after, 'partition')}; "
            f"{counted(order.keys, 'key has', 'keys have')} moved, {counted(order.late, 'record is', 'records are')} late"
        )
        say(
            *(
                f"  {name}-{example.partition} at {example.offset}, {utc_text(example.timestamp_ms)}: key {example.key}"
                for example in order.examples
            )
        )
        say(*_groups(order.groups))
    if order.late:
        raise AdminError(f"the order is broken: {counted(order.late, 'record')} went to an old partition after the key had moved")
    if not order.is_complete:
        raise AdminError(f"more than {counted(order.keys, 'key has', 'keys have')} moved; the others were not checked")
