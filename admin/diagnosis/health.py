"""Checks whether a cluster is healthy, and lists every reason why it is not."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

import msgspec

from quorumlog.admin.advertised import REMEDY
from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.errors import AdminError, if_permitted, partly
from quorumlog.admin.json_values import typed
from quorumlog.admin.logs import comparisons_in
from quorumlog.admin.mirrors.pairs import PairFindings, findings_about_pairs
from quorumlog.admin.mirrors.status import ENDED, PAUSED, TAIL_PREFIX, MirrorStatus, visible_mirrors
from quorumlog.admin.moves import final_replicas
from quorumlog.admin.node_states import TIMEOUT_S, node_states
from quorumlog.admin.nodes import Host
from quorumlog.admin.tiers import STORE, lost_replica_warnings, problems_in
from quorumlog.admin.transport import in_parallel
from quorumlog.admin.wording import about_partitions, amount, join_limited
from quorumlog.wire import reports
from quorumlog.wire.ids import TopicPartition

from .budgets import exhausted_limit_warnings
from .by_host import grouped_by_host, known_hosts, links_by_host
from .contention import ContendedDisk, find_contended_disks
from .copies import missing_copy_warnings
from .leftovers import missing_voter_warnings, throttle_warnings
from .log_faults import log_faults
from .shared_domains import crowded_partitions, partition_warnings, quorum_warnings, shared_domains
from .stalled_work import late_upload_warnings, stalled_work_warnings
from .state import Condition, PartitionState, State, read_state

__all__ = ["ContendedDisk", "Health", "MirrorLag", "check_health"]

TOPICS_MAX = 500  # the settings of at most this many topics are requested
MIRROR_LAG_S = 60  # a greater lag is a warning
LOSS_SHOWN_S = 86_400
LINKS_SHOWN_MAX = 10
# Settings. `quorumlog.metadata` has them, too, but is too slow to import for a command that scripts repeat.
MIN_IN_SYNC, STORED_MAX = "min.insync.replicas", "stored.bytes.max"
DELAY_ENABLE, DELAY_WAITING_MAX = "quorumlog.delay.enable", "quorumlog.delay.waiting.max"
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


def check_health(admin: Admin, nodes_min: int = 0) -> Health:
    """Check the cluster's quorum, nodes, links, disks, clocks, partitions, tenants, object store and mirrors.

    At least `nodes_min` nodes must be up. A cluster that does not respond is reported as unhealthy; AdminError is not raised.
    """
    try:
        state = read_state(admin)
        health = health_of(admin, state, nodes_min)
    except AdminError as error:
        return Health(healthy=False, reasons=[str(error)])
    return replace(health, warnings=[*health.warnings, *_growth(admin, state)])


def health_of(admin: Admin, state: State, nodes_min: int = 0) -> Health:
    """Check the health of a cluster whose state was already read, requesting what else is needed. Raises AdminError."""
    topics = [] if state.complaint else sorted({partition.partition.topic for partition in state.summary.not_whole})
    hosts = known_hosts(admin)
    health = assess(state, min_in_sync(admin, topics[:TOPICS_MAX])[0], nodes_min, hosts)
    stores = {} if state.complaint else node_states(admin, sorted(state.up), STORE)
    (failures, unused), losses = problems_in(stores), [loss for store in stores.values() for loss in store.get("losses", ())]
    reasons = [*health.reasons, *(f"retained records are missing in the bucket: {loss}" for loss in losses)]
    reasons += [f"node {node} cannot use the object store: {error}" for node, error in failures.items() if error not in losses]
    warnings = [f"node {node} saves nothing to the object store: {cause}" for node, cause in unused.items()]
    for subject, check in () if state.complaint else CHECKS.items():
        try:
            reasons += check(admin, state)
        except AdminError as error:
            if not error.is_not_permitted:
                raise
            warnings.append(f"{subject} are not checked: {error}")
    reasons += [] if state.complaint else _waiting_nodes(admin, state)
    reasons += [] if state.complaint else _wrong_clocks(admin, sorted(state.up))
    warnings += [] if state.complaint else lost_replica_warnings(admin, state.up)
    warnings += [] if state.complaint else missing_copy_warnings(admin, state)
    all_mirrors = [] if state.complaint else visible_mirrors(admin)
    mirrors = [mirror for mirror in all_mirrors if mirror.state != ENDED or mirror.topics]
    reasons += [f"mirror {mirror.name}: {stop}" for mirror in mirrors for stop in mirror.stop_reasons()]
    warnings += [f"mirror {mirror.name}: {text}" for mirror in mirrors for text in _mirror_warnings(mirror)]
    of_pairs = PairFindings() if state.complaint else findings_about_pairs(admin, all_mirrors)
    reasons += of_pairs.reasons
    warnings += [*of_pairs.warnings, *_saved_tails(state)]
    warnings += _failing_subscriptions(admin, state)
    warnings += _hung_workers(admin, state)
    warnings += [] if state.complaint else _lost_jobs(admin, sorted(state.up))
    warnings += [] if state.complaint else stalled_work_warnings(admin, sorted(state.up))
    warnings += late_upload_warnings(stores)
    warnings += [] if state.complaint else _overdue_comparisons(admin, sorted(state.up))
    warnings += [] if state.complaint else if_permitted(lambda: _shared_domains(admin, state)) or []
    warnings += [] if state.complaint else if_permitted(lambda: missing_voter_warnings(admin, state)) or []
    warnings += [] if state.complaint else if_permitted(lambda: throttle_warnings(admin, state, topics[:TOPICS_MAX])) or []
    warnings += [] if state.complaint else exhausted_limit_warnings(admin, sorted(state.up))
    warnings += [] if state.complaint else _unknown_variables(admin, sorted(state.up))
    warnings += [] if state.complaint else _refused_addresses(admin, sorted(state.up))
    contended = {} if state.complaint else _contended_disks(admin, state)
    warnings += [
        f"another program slows the disk {disk.device} of node {node}, so producers wait for syncs; "
        "find it with `pidstat -d 5` on that machine, and stop it or move its files to another disk"
        for node, disk in contended.items()
    ]
    lags = {
        mirror.name: MirrorLag(mirror.lag_records, mirror.lag_ms / 1000, mirror.can_take_over, mirror.omissions)
        for mirror in mirrors
    }
    reasons = grouped_by_host(reasons, hosts)
    warnings = grouped_by_host(warnings, hosts)
    return replace(health, healthy=not reasons, reasons=reasons, warnings=warnings, mirrors=lags, contended_disks=contended)


def _full_disks(admin: Admin, state: State) -> list[str]:
    """Return a message for each node whose disk has no room for records, or that does not say. Raises AdminError.

    The metadata does not show it: a full node stays the leader if no other replica can take over.
    """
    directories = admin.logs.directories((), state.up)
    full = sorted({directory.node for directory in directories if directory.is_full})
    silent = sorted(state.up - {directory.node for directory in directories})
    details = {node: f" ({report['problem']})" for node, report in node_states(admin, full, reports.DISK_WARNING.name).items()}
    return [
        *(
            f"node {node} refuses records, because its disk is almost full{details.get(node, '')}; see `quorumlog disk usage`"
            for node in full
        ),
        *(f"node {node} does not say whether its disk has room" for node in silent),
    ]


def _full_tenants(admin: Admin, _state: State) -> list[str]:
    """Return a message for each visible tenant that has reached its limit of stored bytes. Raises AdminError."""
    return [
        f"records of tenant {tenant.name} are refused: it stores {tenant.usage.stored_bytes} bytes, and {STORED_MAX} is {limit}"
        for tenant in admin.tenants.visible()
        if (limit := tenant.limits.get(STORED_MAX)) and tenant.usage and tenant.usage.stored_bytes >= int(limit)
    ]


def _full_delays(admin: Admin, state: State) -> list[str]:
    """Return a message if visible partitions have reached their limit of delayed records. Raises AdminError."""
    topics = map(Resource.topic, state.topics)
    described, _ = partly(lambda: admin.configs.describe_all(topics, [DELAY_ENABLE, DELAY_WAITING_MAX]))
    full = [
        TopicPartition(topic.name, count.partition)
        for topic, settings in described.items()
        if DELAY_ENABLE in settings and settings[DELAY_ENABLE].value == "true"
        for count in _waiting_counts(admin, state, topic)
        if count.waiting >= int(settings[DELAY_WAITING_MAX].value or 0)
    ]
    return list(about_partitions(sorted(full), f"at {DELAY_WAITING_MAX} (delayed records are refused)"))


def _waiting_counts(admin: Admin, state: State, topic: Resource) -> list[reports.Waiting]:
    """Return the number of delayed records in each partition of a topic whose leader responds. Raises AdminError."""
    leaders = state.up & set(state.topics[topic.name].leaders().values())
    by_node = admin.transport.try_each(
        leaders, lambda node: admin.configs.state(topic, reports.WAITING_COUNTS.name, node=node, timeout_s=TIMEOUT_S)
    )
    return [typed(reports.Waiting, entry) for entries in by_node.values() for entry in entries or ()]


def _overdue_comparisons(admin: Admin, nodes: Iterable[int]) -> list[str]:
    """Return a warning if the in-sync replicas of partitions were not compared in full, or in time."""
    overdue = sorted(
        TopicPartition(comparison.topic, comparison.partition)
        for entries in node_states(admin, nodes, reports.COMPARISONS.name).values()
        for comparison in comparisons_in(entries)
        if comparison.is_overdue
    )
    remedy = "`quorumlog partitions verify TOPIC --wait` compares them, or gives the reason"
    return [f"{text}; {remedy}" for text in about_partitions(overdue, "with in-sync replicas whose comparison is overdue")]


# These checks find refused or lost records. If the user may not run one, a warning names its subject.
CHECKS = {"the disks": _full_disks, "the tenants": _full_tenants, "the delayed records": _full_delays, "the logs": log_faults}


def _waiting_nodes(admin: Admin, state: State) -> list[str]:
    """Return a message for each node that counts as down although its process runs, such as one with a wiped disk."""
    down = [node for node in state.summary.nodes if node.state == "down"]
    reasons = in_parallel(lambda node: admin.transport.unready_reason(node.address), down)
    return [f"node {node.id} runs, but has not joined: {reason}" for node, reason in zip(down, reasons, strict=True) if reason]


def _wrong_clocks(admin: Admin, nodes: Iterable[int]) -> list[str]:
    """Return a message for each node whose clock disagrees with the majority."""
    return [
        f"the clock of node {node} is {abs(clock['ahead_ms']) // 1000} s {'ahead of' if clock['ahead_ms'] > 0 else 'behind'} "
        "those of other nodes, so it deletes nothing by time; synchronize the clocks"
        for node, clock in node_states(admin, nodes, reports.CLOCK.name).items()
    ]


def _unknown_variables(admin: Admin, nodes: Iterable[int]) -> list[str]:
    """Return a warning for each variable that nodes ignore, because they do not know it."""
    nodes_by_finding: dict[tuple[str, str], list[str]] = {}
    for node, variables in node_states(admin, nodes, reports.UNKNOWN_VARIABLES.name).items():
        for name, advice in variables.items():
            nodes_by_finding.setdefault((name, advice), []).append(f"node {node}")
    return [
        f"the unknown variable {name!r} is ignored by {join_limited(affected)}; {advice}"
        for (name, advice), affected in sorted(nodes_by_finding.items())
    ]


def _refused_addresses(admin: Admin, nodes: Iterable[int]) -> list[str]:
    """Return a warning for each voter whose `peer_advertised` has not worked. The others may still reach it at its old one."""
    by_node = node_states(admin, nodes, reports.REFUSED_ADDRESS.name)
    return [f"node {node}: {report['problem']}" for node, report in by_node.items()]


def _shared_domains(admin: Admin, state: State) -> list[str]:
    """Return warnings about racks and hosts whose loss would stop the quorum or partitions. Raises AdminError."""
    domains = shared_domains(admin.nodes.services())
    if not domains:
        return []
    crowded = crowded_partitions(domains, final_replicas(state.topics.values(), state.moves))
    minimums, _ = min_in_sync(admin, sorted({partition.topic for partition in crowded})[:TOPICS_MAX])
    return [*quorum_warnings(domains, admin.quorum.voters()), *partition_warnings(domains, crowded, minimums)]


def _contended_disks(admin: Admin, state: State) -> dict[int, ContendedDisk]:
    by_node = node_states(admin, sorted(state.up), reports.DISK_ACTIVITY.name)
    activities = msgspec.convert(by_node, dict[int, reports.DiskActivityReport])
    return find_contended_disks(activities, [node.id for node in state.summary.nodes])


def _failing_subscriptions(admin: Admin, state: State) -> list[str]:
    from .subscriptions import subscription_warnings  # `cluster status` starts faster without it

    return subscription_warnings(admin, state)


def _growth(admin: Admin, state: State) -> list[str]:
    from .filling import growth_warnings  # `cluster status` starts faster without it

    return growth_warnings(admin, state)


def _hung_workers(admin: Admin, state: State) -> list[str]:
    from .workers import worker_warnings  # `cluster status` starts faster without it

    return worker_warnings(admin, state)


def _lost_jobs(admin: Admin, nodes: Iterable[int]) -> list[str]:
    """Return a warning if records were deleted in the last day before their share group finished them."""
    node_reports = node_states(admin, nodes, reports.LOSSES.name).values()
    losses = [
        loss
        for report in node_reports
        for loss in msgspec.convert(report, list[reports.ShareLossReport])
        if loss.age_s < LOSS_SHOWN_S
    ]
    names = sorted({f"{loss.group} (up to {amount(loss.offsets, 'record')} of {loss.topic})" for loss in losses})
    return [f"records were deleted before their share group finished them: {join_limited(names)}"] if names else []


def _saved_tails(state: State) -> list[str]:
    """Return a warning if topics have records that a reversal has set aside."""
    topics = sorted(topic for topic in state.topics if topic.startswith(TAIL_PREFIX))
    remedy = "salvage them with `quorumlog copy`, and delete these topics"
    return [f"records that only this cluster had accepted are set aside in {join_limited(topics)}; {remedy}"] if topics else []


def _mirror_warnings(mirror: MirrorStatus) -> list[str]:
    """Return warnings about a mirror that is paused, failing, late, or differs from its source.

    A source that is down does not make this cluster unhealthy.
    """
    if mirror.state == PAUSED:
        return ["it is paused"]
    is_late = mirror.lag_ms > MIRROR_LAG_S * 1000
    differences = [f"it differs from its source: {join_limited(mirror.differences)}"] if mirror.differences else []
    return [*mirror.other_problems(), *differences, *[f"it is more than {MIRROR_LAG_S} s behind its source"] * is_late]


def min_in_sync(admin: Admin, topics: Iterable[str]) -> tuple[dict[str, int], list[AdminError]]:
    """Return `min.insync.replicas` of each topic, and the errors for topics that are deleted or hidden from the user."""
    described, errors = partly(lambda: admin.configs.describe_all(map(Resource.topic, topics), [MIN_IN_SYNC]))
    values = {
        topic.name: int(settings[MIN_IN_SYNC].value or 1) for topic, settings in described.items() if MIN_IN_SYNC in settings
    }
    return values, list(errors.values())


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
