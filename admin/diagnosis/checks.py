"""The checks of `cluster health` as one table, and the one rule for a check that cannot be made.

What a node can find by itself is no row here, but a finding of that node (`wire/findings.py`).
"""

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from quorumlog.admin.configs import Kind
from quorumlog.admin.errors import AdminError
from quorumlog.admin.logs import full_disks
from quorumlog.admin.mirrors.pairs import findings_about_pairs
from quorumlog.admin.mirrors.status import ENDED, PAUSED, TAIL_PREFIX, MirrorStatus, status_of
from quorumlog.admin.moves import final_replicas
from quorumlog.admin.nodes import hosts_in
from quorumlog.admin.transport import in_parallel
from quorumlog.admin.wording import join_limited
from quorumlog.wire.codes import ApiKey

from .copies import missing_copy_warnings
from .leftovers import missing_voter_warnings, throttle_warnings
from .node_findings import check_nodes
from .shared_domains import crowded_partitions, partition_warnings, quorum_warnings, shared_domains
from .state import min_in_sync
from .survey import TOPICS_MAX, Survey

MIRROR_LAG_S = 60  # a greater lag is a warning
STORED_MAX = "stored.bytes.max"  # `quorumlog.metadata` has it, too, but is too slow to import for a command that scripts repeat


class ClusterCheck(NamedTuple):
    """One check of the cluster. `run` adds what it finds to the survey, and raises AdminError if it cannot."""

    subject: str
    run: Callable[[Survey], None]
    needs_quorumlog: bool = False  # Apache Kafka has no such thing
    needs_leaders: bool = False  # its requests would wait for a node or a leader that is missing


def run_checks(survey: Survey, checks: Sequence[ClusterCheck]) -> None:
    """Run the checks that apply to the cluster, and name each one that is not made. Raises AdminError.

    A missing permission leaves a subject unchecked. Any other failure is a fault of the cluster.
    """
    omitted: dict[str, list[str]] = {}  # the subjects, by the cause
    has_timed_out = False
    for check in [check for check in checks if survey.is_quorumlog or not check.needs_quorumlog]:
        cause = None
        if has_timed_out:
            cause = "an earlier check has timed out"
        elif check.needs_leaders and (survey.state.summary.leaderless or survey.has_silent_node):
            cause = "a node or a leader is missing"
        else:
            try:
                check.run(survey)
            except AdminError as error:
                if error.is_not_permitted:
                    cause = str(error)
                else:
                    survey.reasons.append(f"{check.subject} cannot be checked: {error}")
                    has_timed_out = error.is_retriable
        if cause is not None:
            omitted.setdefault(cause, []).append(check.subject)
    survey.unchecked += (f"{', '.join(subjects)}: {cause}" for cause, subjects in omitted.items())


def _quorum(survey: Survey) -> None:
    admin = survey.admin
    if not survey.state.voters and admin.transport.version_of(ApiKey.DESCRIBE_QUORUM) is not None:
        admin.quorum.response()  # raises the refusal for which the state has no voters
    if survey.is_quorumlog:  # the voters of Kafka need not be brokers
        survey.warnings += missing_voter_warnings(survey.state)


def _waiting_nodes(survey: Survey) -> None:
    """Name each node that counts as down although its process runs, such as one with a wiped disk."""
    down = [node for node in survey.state.summary.nodes if node.state == "down"]
    reasons = in_parallel(lambda node: survey.admin.transport.unready_reason(node.address), down)
    survey.reasons += (
        f"node {node.id} runs, but has not joined: {reason}" for node, reason in zip(down, reasons, strict=True) if reason
    )


def _disks(survey: Survey) -> None:
    """Name the full disks of the nodes without findings, such as brokers of Apache Kafka.

    The metadata does not show them: a full node stays the leader if no other replica can take over.
    """
    full, error = full_disks(survey.admin.logs, survey.state.up - survey.reporting_nodes)
    survey.reasons += (
        f"node {node} refuses records, because its disk is almost full; see `quorumlog disk usage`" for node in full
    )
    if error is not None:
        raise error


def _tenants(survey: Survey) -> None:
    """Name each tenant that has reached its limit of stored bytes. A tenant's users see only their own."""
    survey.reasons += (
        f"records of tenant {tenant.name} are refused: it stores {tenant.usage.stored_bytes} bytes, and {STORED_MAX} is {limit}"
        for tenant in survey.admin.tenants.all()
        if (limit := tenant.limits.get(STORED_MAX)) and tenant.usage and tenant.usage.stored_bytes >= int(limit)
    )


def _replicas(survey: Survey) -> None:
    admin, state = survey.admin, survey.state
    survey.min_in_sync, errors = min_in_sync(admin, survey.degraded_topics)
    survey.warnings += missing_copy_warnings(admin, state)
    survey.warnings += throttle_warnings(admin, state, survey.degraded_topics)
    _raise_missing_permission(errors)


def _placement(survey: Survey) -> None:
    """Learn the hosts, and warn of racks and hosts whose loss would stop the quorum or partitions."""
    state = survey.state
    services = survey.admin.nodes.services()
    survey.hosts = list(hosts_in(services).values())
    domains = shared_domains(services)
    if not domains:
        return
    crowded = crowded_partitions(domains, final_replicas(state.topics.values(), state.moves))
    minimums, errors = min_in_sync(survey.admin, sorted({partition.topic for partition in crowded})[:TOPICS_MAX])
    survey.warnings += [*quorum_warnings(domains, state.voters), *partition_warnings(domains, crowded, minimums)]
    _raise_missing_permission(errors)


def _raise_missing_permission(errors: Iterable[AdminError]) -> None:
    for error in errors:
        if error.is_not_permitted:
            raise error


def _mirrors(survey: Survey) -> None:
    admin = survey.admin
    mirrors = [status_of(admin, resource.name) for resource in admin.configs.resources(Kind.MIRROR)]
    survey.mirrors = [mirror for mirror in mirrors if mirror.state != ENDED or mirror.topics]
    for mirror in survey.mirrors:
        survey.reasons += (f"mirror {mirror.name}: {stop}" for stop in mirror.stop_reasons())
        survey.warnings += (f"mirror {mirror.name}: {text}" for text in _mirror_warnings(mirror))
    of_pairs = findings_about_pairs(admin, mirrors)
    survey.reasons += of_pairs.reasons
    survey.warnings += of_pairs.warnings
    if tails := sorted(topic for topic in survey.state.topics if topic.startswith(TAIL_PREFIX)):
        remedy = "salvage them with `quorumlog copy`, and delete these topics"
        survey.warnings.append(f"records that only this cluster had accepted are set aside in {join_limited(tails)}; {remedy}")


def _mirror_warnings(mirror: MirrorStatus) -> list[str]:
    """Return warnings about a mirror that is paused, failing, late, or differs from its source.

    A source that is down does not make this cluster unhealthy.
    """
    if mirror.state == PAUSED:
        return ["it is paused"]
    is_late = mirror.lag_ms > MIRROR_LAG_S * 1000
    differences = [f"it differs from its source: {join_limited(mirror.differences)}"] if mirror.differences else []
    return [*mirror.other_problems(), *differences, *[f"it is more than {MIRROR_LAG_S} s behind its source"] * is_late]


def _subscriptions(survey: Survey) -> None:
    from .subscriptions import subscription_warnings  # `cluster status` starts faster without it

    survey.warnings += subscription_warnings(survey.admin, survey.state)


def _workers(survey: Survey) -> None:
    from .workers import worker_warnings  # `cluster status` starts faster without it

    survey.warnings += worker_warnings(survey.admin)


def _growth(survey: Survey) -> None:
    from .filling import growth_warnings  # `cluster status` starts faster without it

    survey.warnings += growth_warnings(survey.admin, survey.state.up)


CHECKS = (
    ClusterCheck("the quorum", _quorum),
    ClusterCheck("the nodes' clocks, logs, limits and links", check_nodes, needs_quorumlog=True),
    ClusterCheck("the disks", _disks),
    ClusterCheck("the nodes that are down", _waiting_nodes),
    ClusterCheck("the racks and hosts", _placement, needs_quorumlog=True),
    ClusterCheck("the replicas", _replicas),
    ClusterCheck("the tenants", _tenants, needs_quorumlog=True),
    ClusterCheck("the mirrors", _mirrors, needs_quorumlog=True),
    ClusterCheck("the push subscriptions", _subscriptions, needs_quorumlog=True, needs_leaders=True),
    ClusterCheck("the workers of queues", _workers, needs_quorumlog=True, needs_leaders=True),
)
FORECAST = ClusterCheck("the growth of the disks", _growth, needs_leaders=True)  # too costly for the console, which repeats them
