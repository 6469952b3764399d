"""Checks whether a cluster is healthy, and lists every reason why it is not."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from quorumlog.admin.advertised import REMEDY
from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError
from quorumlog.admin.nodes import Host
from quorumlog.admin.wording import about_partitions, amount
from quorumlog.wire import reports
from quorumlog.wire.ids import TopicPartition

from .by_host import grouped_by_host, known_hosts, links_by_host
from .checks import CHECKS, FORECAST, ClusterCheck, run_checks
from .contention import ContendedDisk
from .state import Condition, PartitionState, State, read_state
from .survey import Survey

__all__ = ["ContendedDisk", "Health", "MirrorLag", "check_health"]

LINKS_SHOWN_MAX = 10
NODE_STATES: Mapping[str, str] = {
    "down": "is down",
    "fenced": "responds, but the controller has not admitted it (yet); if this lasts, it may be cut off from the other "
    "nodes, and its log names those that it cannot reach",
    "no answer": "does not respond to this command, but the controller counts it as in service; "
    f"if this lasts, its advertised address may be wrong: {REMEDY}",
}


@dataclass(frozen=True, slots=True)
class MirrorLag:
    """How far a mirror is behind its source: the records of all partitions, and the greatest delay of any partition."""

    records: int
    seconds: float
    can_take_over: bool = False
    omissions: Sequence[str] = ()  # the source's topics and groups that `can_take_over` does not cover


@dataclass(frozen=True, slots=True)
class Health:
    """The result of a health check: whether the cluster is healthy, why not, and the affected nodes and partitions.

    The defaults describe a cluster that does not respond. `under_replicated` has the replicas that are not in sync.
    `unchecked` names the checks that were not made, as for lack of a permission. A healthy cluster has none, and no `reasons`.
    """

    healthy: bool
    reasons: Sequence[str]
    quorum: bool = False
    controller: int | None = None
    nodes: Mapping[int, Condition] = field(default_factory=dict)
    partitions: int | None = None
    leaderless: Sequence[TopicPartition] = ()
    under_min_in_sync: Sequence[TopicPartition] = ()
    under_replicated: Mapping[TopicPartition, Sequence[int]] = field(default_factory=dict)
    moving: Mapping[TopicPartition, Sequence[int]] = field(default_factory=dict)
    slow: Mapping[int, str] = field(default_factory=dict)  # nodes on probation, with the evidence
    warnings: Sequence[str] = ()  # they do not make the cluster unhealthy
    mirrors: Mapping[str, MirrorLag] = field(default_factory=dict, compare=False)  # a changed lag is no change of health
    contended_disks: Mapping[int, ContendedDisk] = field(default_factory=dict, compare=False)  # by node; each has a warning
    broken_links: Sequence[reports.BrokenLinkReport] = ()
    unchecked: Sequence[str] = ()


def check_health(admin: Admin, nodes_min: int = 0) -> Health:
    """Check the cluster's quorum, nodes, links, disks, clocks, partitions, tenants, object store and mirrors.

    At least `nodes_min` nodes must be up. A cluster that does not respond is reported as unhealthy; AdminError is not raised.
    """
    try:
        return health_of(admin, read_state(admin), nodes_min, (*CHECKS, FORECAST))
    except AdminError as error:
        return Health(healthy=False, reasons=[str(error)])


def health_of(admin: Admin, state: State, nodes_min: int = 0, checks: Sequence[ClusterCheck] = CHECKS) -> Health:
    """Check the health of a cluster whose state was already read, requesting what else is needed. Raises AdminError."""
    if state.complaint:
        health = assess(state, {}, nodes_min)
        return replace(health, reasons=grouped_by_host(health.reasons, known_hosts(admin)))
    survey = Survey(admin, state)
    run_checks(survey, checks)
    hosts = survey.hosts
    health = assess(state, survey.min_in_sync, nodes_min, hosts)
    reasons = grouped_by_host([*health.reasons, *survey.reasons], hosts)
    return replace(
        health,
        healthy=not reasons and not survey.unchecked,
        reasons=reasons,
        warnings=grouped_by_host(survey.warnings, hosts),
        unchecked=grouped_by_host(survey.unchecked, hosts),
        mirrors={
            mirror.name: MirrorLag(mirror.lag_records, mirror.lag_ms / 1000, mirror.can_take_over, mirror.omissions)
            for mirror in survey.mirrors
        },
        contended_disks=survey.contended_disks,
    )


def assess(state: State, least: Mapping[str, int], nodes_min: int = 0, hosts: Collection[Host] = ()) -> Health:
    """Derive the health of the quorum, the nodes and the partitions from a state, without any request.

    `least` has `min.insync.replicas` by topic, as far as it is known. New replicas of a move that are not in sync yet do not make
    the cluster unhealthy.
    """
    summary = state.summary
    degraded = state.summary.not_whole
    leaderless = [entry.partition for entry in degraded if entry.leader is None]
    lacking = {
        entry.partition: [node for node in _expected_replicas(entry, state) if node not in entry.in_sync] for entry in degraded
    }
    missing = {partition: nodes for partition, nodes in lacking.items() if nodes}
    refusing = [
        entry.partition
        for entry in degraded
        if len(entry.in_sync) < min(least.get(entry.partition.topic, 0), len(_expected_replicas(entry, state)))
    ]
    conditions = {node.id: node.state for node in summary.nodes}
    wordings = {**NODE_STATES, "no answer": "does not respond"} if state.complaint else NODE_STATES  # there is no controller
    # Servers that do not list brokers out of service still name them as replicas.
    unlisted = sorted({node for nodes in missing.values() for node in nodes} - conditions.keys())
    reasons = [
        *([state.complaint] if state.complaint else []),
        *(f"node {node.id} ({node.address}) {wordings[node.state]}" for node in summary.nodes if node.state != "up"),
        *_link_reasons(state.broken_links, hosts),
        *(f"node {node} is slow, and on probation: {evidence}" for node, evidence in state.slow.items()),
        *(
            [f"{amount(len(state.up), 'node is', 'nodes are')} up, and {nodes_min} are expected"]
            if len(state.up) < nodes_min
            else []
        ),
        *(f"node {node} is not in service" for node in unlisted),
        *(f"voter {voter} does not count: its disk was replaced" for voter in summary.uncounted_voters),
        *about_partitions(leaderless, "without a leader"),
        *about_partitions(refusing, "with fewer in-sync replicas than min.insync.replicas (records are refused)"),
        *about_partitions(list(missing), "under-replicated"),
    ]
    return Health(
        healthy=not reasons,
        reasons=reasons,
        quorum=state.complaint is None,
        controller=summary.controller,
        nodes=conditions,
        partitions=summary.partitions,
        leaderless=leaderless,
        under_min_in_sync=refusing,
        under_replicated=missing,
        moving={partition: move.to for partition, move in state.moves.items()},
        slow=state.slow,
        broken_links=state.broken_links,
    )


def _link_reasons(broken: Sequence[reports.BrokenLinkReport], hosts: Collection[Host]) -> list[str]:
    """Return a message for each of the first pairs of nodes or hosts with broken links, and one for the rest."""
    shown = links_by_host(broken, hosts)[:LINKS_SHOWN_MAX]
    rest = len(broken) - sum(count for _, count in shown)
    more = [f"{amount(rest, 'more link is', 'more links are')} broken; see `--output json`"] if rest > 0 else []
    return [*(message for message, _ in shown), *more]


def _expected_replicas(partition_state: PartitionState, state: State) -> list[int]:
    """Return the replicas that are expected to be in sync: all but those that a move is adding."""
    move = state.moves.get(partition_state.partition)
    return [node for node in partition_state.replicas if not move or node not in move.adding]
