"""`quorumlog chaos`: run a load on a cluster while its nodes fail, and check that nothing is lost."""

import contextlib
import itertools
import os
import secrets
import shlex
import time
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

import quorumlog
from quorumlog.admin import AdminError, Servers
from quorumlog.admin.settings.choice import choose
from quorumlog.admin.wording import counted
from quorumlog.chaos.container import OWN_CONTAINER
from quorumlog.chaos.errors import ChaosError
from quorumlog.chaos.messages import PREFIX, LoadPlan, Survey
from quorumlog.chaos.plan import FIXED_SETTINGS, PARTITIONS_PER_NODE, REPLICAS, Plan, topic_defaults
from quorumlog.chaos.remote import RemoteLoad
from quorumlog.chaos.report import left_out_text, plan_rows, report_page
from quorumlog.chaos.result import HELD, INCONCLUSIVE, TOO_SLOW, VIOLATED, Result, judge
from quorumlog.chaos.run import Run
from quorumlog.chaos.targets.checks import with_obstacles
from quorumlog.chaos.targets.commands import commands_target, with_filling
from quorumlog.chaos.targets.compose import compose_target
from quorumlog.chaos.targets.helm import helm_target
from quorumlog.chaos.targets.local import local_target
from quorumlog.chaos.targets.target import ALL_FAULTS, CUT, Target
from quorumlog.checker.history import read_history
from quorumlog.cli.options import (
    HAS_ADDRESSES,
    PROPERTIES,
    SOURCE,
    confirm,
    connection_option,
    removal_options,
    set_option,
    will_ask,
)
from quorumlog.cli.output import output_option, print_data, print_result, print_rows, printable, say
from quorumlog.cli.paths import UserPath
from quorumlog.cli.progress import TERMINAL, notify
from quorumlog.cli.seconds import Seconds
from quorumlog.cli.stopping import StopSignals
from quorumlog.host.waiting import attempts
from quorumlog.local.development import development_directory
from quorumlog.local.layout import LocalClusterError

STATUSES = {HELD: 0, VIOLATED: 1, TOO_SLOW: 1, INCONCLUSIVE: 3}
FAULT_COLUMNS = ("fault", "nodes", "at_s", "fault_s", "recovery_s", "write_pause_s", "read_pause_s")
NEEDS_REPAIR_STATUS = 4
RECORDS_MAX = 3_000_000  # the checker needs the whole history in memory
TRANSACTIONAL_RECORDS_PER_S = 50
PREVIEWED_FAULTS = 4
START_S = 60.0  # for the nodes of a target that was only just started


class NoRun(click.ClickException):
    """The error for a run that could not be performed. Status 1 is reserved for a run that the cluster has failed."""

    exit_code = STATUSES[INCONCLUSIVE]


@dataclass(frozen=True, slots=True)
class Options:
    """The options of the command."""

    bootstrap_servers: Servers
    local: str | None
    compose: str | None
    helm: str | None
    namespace: str | None
    stop: str | None
    start: str | None
    fill: str | None
    free: str | None
    duration: float
    seed: int | None
    faults: list[str] | None
    fault_duration: float
    nodes_down: int
    whole_hosts: bool
    allow_majority_loss: bool
    recovery_timeout: float
    max_pause: float | None
    rate: int
    acks: str
    settings: tuple[tuple[str, str], ...]
    keep: bool
    report: Path | None
    dry_run: bool
    yes: bool
    output: str


def parse_faults(text: str) -> list[str]:
    """Parse a comma-separated list of kinds of faults, or `none`."""
    kinds = set() if text == "none" else {word.strip() for word in text.split(",")}
    if not kinds <= set(ALL_FAULTS):
        raise click.BadParameter(f"{text!r} is neither none nor a list of {', '.join(ALL_FAULTS)}")
    return [kind for kind in ALL_FAULTS if kind in kinds]


@click.command()
@click.option(
    "--local", is_flag=False, flag_value="", metavar="[DIR]", help="Target: a local cluster, by default the development cluster."
)
@click.option(
    "--compose",
    is_flag=False,
    flag_value="",
    metavar="[PROJECT]",
    help="Target: a compose project, by default that of this directory.",
)
@click.option("--helm", metavar="RELEASE", help="Target: a Helm release in the current context of kubectl.")
@click.option("--namespace", metavar="NAME", help="The namespace of the Helm release.")
@click.option("--stop", metavar="COMMAND", help="Target: your shell command that stops node {node}, whose host is {host}.")
@click.option("--start", metavar="COMMAND", help="Your shell command that starts that node again, and then exits.")
@click.option("--fill", metavar="COMMAND", help="Your shell command that fills the disk of node {node}, with any target or none.")
@click.option("--free", metavar="COMMAND", help="Your shell command that frees that disk, and starts the node if it has exited.")
@click.option("--duration", type=Seconds(min=1), default="2m", show_default=True, help="How long the load runs.")
@click.option("--seed", type=click.IntRange(0, 2**53), metavar="NUMBER", help="Repeat the faults of the run with this seed.")
@click.option(
    "--faults",
    type=parse_faults,
    metavar="KIND[,...]",
    help=f"Some of {', '.join(ALL_FAULTS)}; or none. [default: all but {CUT}]",
)
@click.option(
    "--fault-duration", type=Seconds(min=5), default="10s", show_default=True, help="Maximum time until a fault is undone."
)
@click.option(
    "--nodes-down", type=click.IntRange(min=1), default=1, show_default=True, help="Number of nodes that fail together."
)
@click.option("--whole-hosts", is_flag=True, help="Each fault strikes all nodes of one host at once.")
@click.option("--allow-majority-loss", is_flag=True, help="Allow faults that stop the whole cluster.")
@click.option(
    "--recovery-timeout",
    type=Seconds(min=1, max=86_400),
    default="6m",
    show_default=True,
    help="Time limit of each command, of each recovery, and of the last read.",
)
@click.option("--max-pause", type=Seconds(min=0.01), help="Fail the run if a write or a read has to wait longer.")
@click.option("--rate", type=click.IntRange(10, 20_000), default=200, show_default=True, help="Records per second.")
@click.option("--acks", type=click.Choice(["all", "1"]), default="all", show_default=True, help="With 1, Kafka can lose records.")
@set_option("A setting of the load's topics. Repeatable.")
@click.option("--keep", is_flag=True, help="Keep the topics and the history, as after a violation.")
@click.option("--report", type=UserPath(dir_okay=False, path_type=Path), help=f"The HTML report. [default: {PREFIX}ID.html]")
@removal_options
@output_option
@connection_option
@click.pass_context
def chaos(context: click.Context, /, **given: Any) -> None:
    """Run a load while nodes fail, and check that no acknowledged record is lost, duplicated or reordered.

    The faults hit the target that you name, and are always undone. Without a target, the command only verifies while you cause
    faults or upgrade. It writes only to its own topics.

    \b
    Exit status: 0 the guarantees held, 1 they were violated or a pause exceeded --max-pause,
    3 the run proved nothing, 4 you must repair something.

    \b
    quorumlog chaos --compose --duration 10m
    quorumlog chaos --helm quorumlog --namespace events
    quorumlog chaos -b node-1:9092 --stop './stop.sh {node}' --start './start.sh {node}'
    quorumlog chaos -b host-1:19092 --whole-hosts --stop './stop.sh {host}' --start './start.sh {host}'
    """
    options = Options(**given)
    _check_usage(options)
    try:
        target, servers = _find_target(context, options)
        with contextlib.closing(RemoteLoad(target.inside if target else ())) as load:
            plan = _plan(options, target, _connect(load, servers, target, options))
            plan.require_safe()
            load.check(plan.load)
            if not _is_confirmed(plan, options):
                return
            result = _perform(plan, load, options)
    except (AdminError, LocalClusterError, OSError) as error:
        raise NoRun(printable(str(error))) from error
    except click.Abort, KeyboardInterrupt:
        raise NoRun("aborted") from None
    context.exit(NEEDS_REPAIR_STATUS if result.repairs and result.outcome != VIOLATED else STATUSES[result.outcome])


def _check_usage(options: Options) -> None:
    if os.name == "nt":
        raise NoRun("this command needs Linux or macOS: run it in WSL, or in a container")
    targets = [name for name in (options.local, options.compose, options.helm, options.stop) if name is not None]
    if len(targets) > 1:
        raise click.UsageError("give only one of --local, --compose, --helm and --stop")
    if (options.stop is None) != (options.start is None):
        raise click.UsageError("give --stop and --start together")
    if (options.fill is None) != (options.free is None):
        raise click.UsageError("give --fill and --free together")
    if options.namespace and not options.helm:
        raise click.UsageError("--namespace needs --helm")
    if not targets and options.fill is None and (options.faults or options.nodes_down > 1 or options.whole_hosts):
        raise click.UsageError("faults need a target: --local, --compose, --helm, or --stop and --start")
    if options.whole_hosts and options.nodes_down > 1:
        raise click.UsageError("give only one of --whole-hosts and --nodes-down")
    if options.whole_hosts and CUT in (options.faults or ()):
        raise click.UsageError(f"the fault {CUT} is between two nodes, so it does not go with --whole-hosts")
    if not options.duration * (options.rate + TRANSACTIONAL_RECORDS_PER_S) <= RECORDS_MAX:
        raise click.UsageError(f"one run can check at most {RECORDS_MAX:,} records: lower --duration or --rate")
    for key, value in options.settings:
        if FIXED_SETTINGS.get(key, value) != value:
            raise click.UsageError(f"--set {key} could remove records, which would count as lost: leave it out")
    if options.report and options.report.suffix.lower() != ".html":
        raise click.UsageError("the name of --report must end in .html")
    if options.report and OWN_CONTAINER in os.environ and not options.report.resolve().is_relative_to(Path.cwd()):
        raise click.UsageError("this --report would be removed with the container: give a relative path in the project")


def _find_target(context: click.Context, options: Options) -> tuple[Target | None, Servers | None]:
    """Return the named deployment, and the cluster for the load. The user's addresses and login override the target's."""
    servers = options.bootstrap_servers
    has_login = SOURCE in context.meta or any(context.meta.get(PROPERTIES, ()))
    has_addresses = context.get_parameter_source("bootstrap_servers") is not ParameterSource.DEFAULT
    has_addresses |= has_login and context.meta[HAS_ADDRESSES]
    if options.local is not None:
        directory = options.local or os.environ.get("QUORUMLOG_LOCAL_DIR") or development_directory()
        target = local_target(Path(directory).expanduser())
    elif options.compose is not None:
        target = compose_target(options.compose, needs_servers=not has_addresses)
    elif options.helm is not None:
        needs_servers = not (has_addresses or has_login)
        target = helm_target(options.helm, options.namespace, needs_servers=needs_servers, whole_hosts=options.whole_hosts)
    else:
        return None, servers
    if has_login and not has_addresses and target.servers:
        # `servers` is the default cluster of this machine, and may have the development cluster's password.
        overrides, _ = context.meta[PROPERTIES]
        return target, choose(target.servers.addresses, are_given=False, source=context.meta.get(SOURCE), overrides=overrides)
    return target, servers if has_addresses or has_login else target.servers


def _connect(load: RemoteLoad, servers: Servers | None, target: Target | None, options: Options) -> Survey:
    """Return the state of the cluster. The nodes of a target get some time, because they may still be starting or catching up."""
    for attempt in attempts(START_S, pause_s=1):
        failure = None
        try:
            cluster = load.connect(servers, of_hosts=options.whole_hosts)
            if target is None or not _is_starting(target, cluster, with_faults=options.faults != []):
                break
        except ChaosError as error:
            if target is None or load.is_lost:
                raise
            failure = error
        if attempt == 1:
            notify(f"waiting up to {START_S:g} s for the nodes: {failure or 'not all are in service and in sync'}")
    if failure is not None:
        raise failure
    return cluster


def _is_starting(target: Target, cluster: Survey, *, with_faults: bool) -> bool:
    """Return whether the cluster is that of the target, and lacks one of its nodes, or cannot bear a fault yet."""
    if target.cluster_id != cluster.cluster_id:
        return False
    return bool(target.actions.keys() - cluster.addresses.keys() or (with_faults and cluster.problems))


def _plan(options: Options, target: Target | None, cluster: Survey) -> Plan:
    if options.stop is not None and options.start is not None:
        target = commands_target(cluster.addresses, stop=options.stop, start=options.start, hosts=cluster.hosts)
    if options.fill is not None and options.free is not None:
        target = with_filling(target, cluster.addresses, fill=options.fill, free=options.free, hosts=cluster.hosts)
    if target is not None:
        target = with_obstacles(target, ALL_FAULTS if options.faults is None else options.faults)
    replicas = min(REPLICAS, len(cluster.addresses))
    load = LoadPlan(
        name=PREFIX + secrets.token_hex(4),
        seed=secrets.randbelow(1_000_000) if options.seed is None else options.seed,
        partitions=PARTITIONS_PER_NODE * len(cluster.addresses),
        replicas=replicas,
        records_per_s=options.rate,
        acks=options.acks,
        topic_settings=topic_defaults(replicas) | dict(options.settings),
        keeps_topics=options.keep,
    )
    return Plan(
        cluster,
        load,
        target,
        kinds=target.kinds if target and options.faults is None else options.faults or [],
        duration_s=options.duration,
        fault_s=options.fault_duration,
        recovery_s=options.recovery_timeout,
        nodes_down=options.nodes_down,
        max_pause_s=options.max_pause,
        whole_hosts=options.whole_hosts,
        may_lose_majority=options.allow_majority_loss,
    )


def _is_confirmed(plan: Plan, options: Options) -> bool:
    """Show the plan, and return whether to perform it. Raises Abort if the user declines."""
    lines = [f"{subject:<9} {text}" for subject, text in plan_rows(plan)]
    faults = list(itertools.islice(plan.faults(), PREVIEWED_FAULTS))
    for number, fault in enumerate(faults, 1):
        assert plan.target is not None
        lines.append(f"  {number}. {fault}")
        for action in plan.target.actions_for(fault.kind, fault.nodes).values():
            undo = f"after {fault.seconds:g} s: {shlex.join(action.undo)}" if action.undo else "the node returns by itself"
            lines += [f"       {shlex.join(action.inject)}", f"       {undo}"]
    if faults:
        lines.append("  and so on, while there is time. All clients of the cluster will notice the faults.")
    warnings = plan.cluster.problems + plan.cluster.warnings
    if plan.nodes_down > 1:
        warnings.append("a partition with replicas on several failed nodes may be unavailable during a fault")
    lines += [f"warning: {warning}" for warning in warnings]
    if options.dry_run:
        print_result(options.output, _identity(plan) | {"first_faults": list(map(asdict, faults)), "warnings": warnings}, *lines)
        return False
    for line in lines:
        notify(line)
    if faults and not options.yes and not will_ask(yes=False):
        raise click.UsageError("without a terminal, faults need --yes")
    confirm("Start the load and the faults?" if faults else "Start the load?", yes=options.yes)
    return True


def _identity(plan: Plan) -> dict[str, Any]:
    target = plan.target.name if plan.target else None
    return {
        "cluster_id": plan.cluster.cluster_id,
        "target": target,
        "seed": plan.load.seed,
        "topics": list(plan.load.settings_by_topic),
        "version": quorumlog.__version__,
        "node_versions": {str(node): version for node, version in plan.cluster.versions.items()},
    }


def _perform(plan: Plan, load: RemoteLoad, options: Options) -> Result:
    """Perform and judge the run, clean up, write the report, and print the result."""
    report = options.report or Path(f"{plan.load.name}.html")
    history = report.with_name(f"{plan.load.name}.jsonl")
    title = f"quorumlog chaos, {time.strftime('%Y-%m-%d %H:%M %Z')}"
    if not os.access(report.parent, os.W_OK) or (report.exists() and not os.access(report, os.W_OK)):
        raise ChaosError(f"cannot write {report}: name a file in a writable directory with --report")
    with StopSignals() as signals:
        try:
            with history.open("x", encoding="utf-8") as file:
                course = Run(plan, load, file, TERMINAL, signals.is_set).perform()
        except ChaosError:
            history.unlink()
            raise
        operations = read_history(history)
        result = judge(operations, course, plan.load, max_pause_s=plan.max_pause_s)
        is_kept = options.keep or result.outcome == VIOLATED
        try:
            load.clean(keeps_topics=is_kept)
        except ChaosError as error:
            if not is_kept:
                repair = f"delete the topics {', '.join(plan.load.settings_by_topic)}, which the run could not do: {error}"
                result = replace(result, repairs=[*result.repairs, repair])
        report.write_text(report_page(plan, operations, result, title=title), encoding="utf-8")
    if not is_kept:
        history.unlink()
    _print(plan, result, options.output, report=report, history=history if is_kept else None)
    return result


def _print(plan: Plan, result: Result, output: str, *, report: Path, history: Path | None) -> None:
    if output != "table":
        print_data(output, result.as_json() | _identity(plan) | {"report": str(report), "history": history and str(history)})
        return
    if result.faults:
        say("")
        rows = [asdict(fault) | {"fault_s": fault.fault_s or fault.lasted_s} for fault in result.faults]
        for row in rows:
            row["nodes"] = row["nodes"] if row["host"] is None else f"host {row['host']}"
        print_rows(rows, output, FAULT_COLUMNS)
    counts = [f"{name}: {count:,}" for name, count in result.counts.items() if count or name not in ("altered", "unverified")]
    say("", f"records {', '.join(counts)}; {counted(result.transactions, 'transaction')}")
    say(f"replicas: {result.replicas_text}")
    if result.anomalies:
        say("anomalies: " + ", ".join(f"{count:,} {kind}" for kind, count in result.anomalies.items()))
    if result.left_out:
        say(f"faults left out: {left_out_text(result.left_out)}")
    if history:
        say(f"kept: the history {history}, and the topics {plan.load.name}-*")
    say(f"report: {report}" + (f"; --seed {plan.load.seed} repeats the faults" if plan.kinds else ""))
    reasons = [*result.replicas.differences, *map(str, result.long_pauses), *result.gaps]
    say(result.headline + (":" if reasons else "."), *(f"  {reason}" for reason in reasons))
    say(*(f"To repair: {repair}" for repair in result.repairs))
