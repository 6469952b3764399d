"""Describes a run for people: its plan as rows of text, and its result as one HTML page that loads nothing."""

from collections.abc import Mapping, Sequence
from html import escape

import quorumlog
from quorumlog.admin.diagnosis.by_host import host_text
from quorumlog.admin.nodes import Host
from quorumlog.admin.wording import counted, ids_text
from quorumlog.checker.operations import Operation
from quorumlog.checker.report import STYLE, anomalies_section, html_table
from quorumlog.checker.timeline import timeline

from .chart import Chart
from .pauses import write_waits
from .plan import Plan, nodes_text
from .result import HELD, INCONCLUSIVE, TOO_SLOW, VIOLATED, Result

COLORS = {HELD: "#1a7f4b", VIOLATED: "#c1121f", TOO_SLOW: "#c1121f", INCONCLUSIVE: "#94600a"}


def plan_rows(plan: Plan) -> list[tuple[str, str]]:
    """Return the subjects of a plan, each with its description."""
    load, cluster = plan.load, plan.cluster
    login = f", as user {cluster.user}" if cluster.user else ""
    victims = "all nodes of one host" if plan.whole_hosts else counted(plan.nodes_down, "node")
    faults = f"{', '.join(plan.kinds)}; {victims} at a time; seed {load.seed}"
    rows = [
        ("cluster", f"{cluster.cluster_id} at {', '.join(cluster.addresses.values())}{login}"),
        ("version", _versions_text(plan)),
        ("target", plan.target.name if plan.target else "none"),
        ("load", f"{load.records_per_s:,} records/s with acks={load.acks}, transactions and a group, for {plan.duration_s:g} s"),
        ("topics", f"four new ones, {load.name}-*, with {load.partitions} partitions of {counted(load.replicas, 'replica')}"),
        ("settings", " ".join(f"{key}={value}" for key, value in load.topic_settings.items())),
        ("faults", faults if plan.kinds else "none: the run only verifies"),
    ]
    if plan.target and plan.target.obstacles:
        rows.append(("left out", left_out_text(plan.target.obstacles)))
    if plan.max_pause_s is not None:
        rows.append(("pauses", f"at most {plan.max_pause_s:g} s"))
    return rows


def left_out_text(reasons: Mapping[str, str]) -> str:
    """Return the kinds of faults that a run has left out, grouped by their reason."""
    kinds: dict[str, list[str]] = {}
    for kind, reason in reasons.items():
        kinds.setdefault(reason, []).append(kind)
    return "; ".join(f"{', '.join(names)} ({reason})" for reason, names in kinds.items())


def _versions_text(plan: Plan) -> str:
    nodes: dict[str, list[int]] = {}
    for node in plan.cluster.addresses:
        nodes.setdefault(plan.cluster.versions.get(node, "unknown"), []).append(node)
    of_nodes = "; ".join(f"{version} on {nodes_text(ids)}" for version, ids in nodes.items())
    return f"{of_nodes}; this command has {quorumlog.__version__}"


def report_page(plan: Plan, operations: Sequence[Operation], result: Result, *, title: str) -> str:
    """Return the HTML report of a run."""
    verdict = result.records.verdict
    run = timeline(operations, (), wanted={index for anomaly in verdict.anomalies for index in anomaly.operations})
    chart = Chart(run, write_waits(operations, plan.load.topics[0], run.end), result, list(plan.cluster.addresses))
    counts = result.counts | {"transactions": result.transactions}
    return "\n".join(
        [
            f'<!doctype html><html lang="en"><head><meta charset="utf-8"><title>{escape(title)}</title>',
            f'<meta name="viewport" content="width=device-width, initial-scale=1"><style>{STYLE}</style></head><body>',
            f"<p>{escape(title)}. Version {escape(_versions_text(plan))}.</p>",
            f'<h1 style="color: {COLORS[result.outcome]}">{result.headline}</h1>',
            *(f"<p><strong>Violated:</strong> {escape(difference)}</p>" for difference in result.replicas.differences),
            f"<p><strong>Replicas:</strong> {escape(result.replicas_text)}</p>",
            *(f"<p><strong>Too slow:</strong> {pause}</p>" for pause in result.long_pauses),
            f"<p><strong>Faults left out:</strong> {escape(left_out_text(result.left_out))}</p>" if result.left_out else "",
            *(f"<p><strong>Incomplete:</strong> {escape(gap)}</p>" for gap in result.gaps),
            *(f"<p><strong>To repair:</strong> {escape(repair)}</p>" for repair in result.repairs),
            '<dl class="numbers">',
            *(f"<div><dt>{name}</dt><dd>{count:,}</dd></div>" for name, count in counts.items()),
            f"</dl><figure>{chart.svg()}</figure><h2>Faults</h2>",
            "<p>The recovery begins when the fault is undone, and ends when all replicas are in sync again. The pauses are the",
            "longest times from a send until its acknowledgment, and until a consumer had the record.</p>",
            _faults_table(result),
            "<h2>The run</h2>",
            html_table("plan", [("subject", "kind"), ("plan", "message")], plan_rows(plan)),
            *anomalies_section(run, verdict),
            "</body></html>\n",
        ]
    )


def _faults_table(result: Result) -> str:
    times = [(f"{name}, s", "number") for name in ("at", "lasted", "fault", "recovery", "write pause", "read pause")]
    rows = []
    for fault in result.faults:
        pauses = ["–" if seconds is None else f"{seconds:.2f}" for seconds in (fault.write_pause_s, fault.read_pause_s)]
        parts = ["–" if seconds is None else str(seconds) for seconds in (fault.fault_s, fault.recovery_s)]
        nodes = ids_text(fault.nodes) if fault.host is None else host_text(Host(fault.host, fault.nodes))
        rows.append([fault.fault, nodes, str(fault.at_s), str(fault.lasted_s), *parts, *pauses])
    return html_table("faults", [("fault", "kind"), ("nodes", ""), *times], rows)
