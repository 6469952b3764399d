"""`quorumlog partitions`: how records spread over partitions, and whether they are intact."""

import json

import click

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.diagnosis.hot.report import SAMPLE, examine, proposal
from quorumlog.admin.json_values import plain
from quorumlog.admin.logs import comparison_gaps
from quorumlog.admin.records.positions import Goal, goal
from quorumlog.admin.tiers import ENABLE
from quorumlog.admin.waiting import STALLED_S
from quorumlog.admin.wording import counted, join_limited
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.names import TopicArgument
from quorumlog.cli.options import Target, admin_option, click_type_from, confirm_action, parse_topic_partitions, removal_options
from quorumlog.cli.output import output_option, print_data, print_result, print_rows, say
from quorumlog.cli.partitions.drawing import draw
from quorumlog.cli.progress import TERMINAL
from quorumlog.cli.stopping import stall_timeout


@click.group(cls=AliasedGroup)
def partitions() -> None:
    """Find out how records spread over partitions and whether they are intact, or give up corrupt ones."""


@partitions.command()
@click.argument("topic", cls=TopicArgument)
@click.option("--by-field", is_flag=True, help="The values are JSON objects: compare their fields as keys.")
@click.option(
    "--by",
    "weight",
    type=click.Choice(["records", "bytes"]),
    default="records",
    show_default=True,
    help="Rank keys by their number of records, or by their bytes.",
)
@click.option(
    "--from",
    "since",
    type=click_type_from(goal),
    metavar="beginning|-N|AGE|TIME",
    default="beginning",
    show_default=True,
    help="Sample only the records from this position on.",
)
@click.option("--sample", type=click.IntRange(min=1), default=SAMPLE, show_default=True, help="Number of records to read.")
@admin_option
@output_option
def hot(topic: str, by_field: bool, weight: str, since: Goal, sample: int, admin: Admin, output: str) -> None:
    """Show how evenly the records of TOPIC spread over its partitions, and the heaviest keys.

    Records from everywhere in the topic are read, in proportion to the size of each partition. Nothing is committed or changed.

    \b
    Which partition is hot, because of which key, and which field would be a better key:
        quorumlog partitions hot orders --by-field
    Only what was written within the last hour:
        quorumlog partitions hot orders --from 1h
    """
    analysis = examine(admin, topic, since, sample=sample, by_bytes=weight == "bytes", by_field=by_field)
    fields = {name: value for name, value in plain(analysis).items() if value is not None}
    report = json.loads(json.dumps(fields), parse_float=lambda text: round(float(text), 4))
    if output != "table":
        print_data(output, report)
    else:
        draw(report, proposal(analysis))


@partitions.command()
@click.argument("topic", cls=TopicArgument)
@click.option("--wait", is_flag=True, help="Show the progress, and the result of each replica that can be reached.")
@admin_option
@output_option
def verify(topic: str, wait: bool, admin: Admin, output: str) -> None:
    """Let each replica of TOPIC check every batch of its log for damage, and compare the replicas.

    \b
    quorumlog partitions verify orders --wait

    A replica fetches invalid batches again from another one. The leaders also read the topic's objects in the
    bucket, and upload a damaged one again if they still have its records. Each leader then compares what consumers would
    get from its in-sync replicas.

    With --wait, the exit status is 1 if there was damage, if replicas differ, if a replica cannot be reached or compared, or if
    nothing is read for five minutes. With --timeout it waits for that time instead.
    """
    logs = admin.logs
    request = logs.verify(topic)
    if not wait and output == "table":
        say(f"{topic}: each replica checks its log; nodes log damage, and the metrics quorumlog_scrub_* count it")
        return
    replicas = logs.wait_for_verification(topic, request, TERMINAL, stall_timeout(STALLED_S)) if wait else []
    checks = (
        {
            bucket_check.partition: bucket_check
            for bucket_check in logs.wait_for_bucket_check(topic, request, TERMINAL, stall_timeout(STALLED_S))
        }
        if wait
        else {}
    )
    comparisons = logs.wait_for_comparison(topic, request, TERMINAL, stall_timeout(STALLED_S)) if wait else []
    by_partition = {comparison.partition: comparison for comparison in comparisons}
    rows = [plain(replica) | {"result": replica.result} for replica in replicas]
    for row in rows:
        comparison = by_partition.get(row["partition"])
        row["comparison"] = comparison.result_of(row["node"]) if comparison else "not compared"
        row["difference"] = comparison and plain(comparison.difference)
    for row in rows if checks else ():
        check = checks.get(row["partition"])
        row |= {"bucket": check.result if check else "not checked", "bucket_loss": check and check.loss}
    columns = ("partition", "node", "size", "damaged_segments", "result", "comparison") + ("bucket",) * bool(checks)
    print_rows(rows, output, columns=columns)
    differing = [comparison for comparison in comparisons if comparison.difference is not None]
    for comparison in differing:
        TERMINAL.notify(f"the replicas of {topic}-{comparison.partition} differ: {comparison.difference}")
    for loss in filter(None, (bucket_check.loss for bucket_check in checks.values())):
        TERMINAL.notify(loss)
    if wait and logs.without_state(topic, replicas):
        raise AdminError(f"not all replicas of {topic} are checked yet")
    if any(replica.partition not in checks for replica in replicas) and (
        checks or admin.configs.of_topic(topic).get(ENABLE) == "true"
    ):
        raise AdminError(f"not all objects of {topic} in the bucket are checked: a leader is missing, or is not quorumlog")
    results = [*(replica.result for replica in replicas), *(check.result for check in checks.values())]
    if gaps := comparison_gaps(topic, (replica.partition for replica in replicas), comparisons):
        TERMINAL.notify(join_limited(gaps))
    if differing or gaps or any(result != "valid" for result in results):
        click.get_current_context().exit(1)


@partitions.command("give-up")
@click.argument("target", cls=TopicArgument, type=parse_topic_partitions, metavar="TOPIC[:PARTITION,...]")
@removal_options
@admin_option
@output_option
def give_up(target: Target, dry_run: bool, yes: bool, admin: Admin, output: str) -> None:
    """Give up the corrupt records of which no replica finds a copy, so that consumers can continue. They cannot be restored.

    \b
    quorumlog partitions give-up orders --dry-run
    quorumlog partitions give-up orders:0

    It first lists the ranges, and says why each cannot be repaired. If a node does not answer, it may have the records: start it
    instead, if you can. All other records keep their offsets.
    """
    topic, numbers = target
    described = admin.topics.describe(topic)
    wanted = {partition.partition for partition in described.places(numbers)}
    corrupt = [records for records in admin.logs.corrupt_records(topic) if records.partition in wanted]
    stalled = [records for records in corrupt if records.problem]
    if len(stalled) < len(corrupt):
        raise AdminError(f"{topic} is being repaired, so it is not known yet what is lost; try again in a moment")
    rows = [plain(records) for records in stalled]
    result = {"topic": topic, "ranges": rows}
    if not stalled:
        print_result(
            output, result | {"result": "nothing to give up"}, f"no replica of {topic} reports corrupt records on its disk"
        )
        return
    if output == "table":
        shown = [row | {"last_offset": row["end_offset"] - 1} for row in rows]
        print_rows(shown, output, columns=("partition", "node", "start_offset", "last_offset", "problem"))
    if described.is_internal:
        TERMINAL.notify(f"{topic} has the cluster's own state: what these records have changed returns to its earlier value")
    ranges = {(records.partition, records.start_offset, records.end_offset) for records in stalled}
    what = f"{counted(sum(end - start for _, start, end in ranges), 'offset')} of {topic}"
    if confirm_action(f"give up {what}", dry_run=dry_run, yes=yes, output=output, also_scripts=True):
        admin.logs.give_up(stalled, TERMINAL, stall_timeout(STALLED_S) or STALLED_S)
        print_result(output, result | {"result": "given up"}, f"gave up {what}")
    else:
        print_result(output, result | {"result": "would be given up"})
