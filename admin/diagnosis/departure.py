"""Checks whether a node can be stopped now, and lists the reasons against it.

In place of a node's id, each function takes a `Host`, and then checks the stop of all its nodes at the same time.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Any, NamedTuple

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.errors import if_permitted
from quorumlog.admin.metadata import Topic
from quorumlog.admin.nodes import Host, Service, argument_of, ids_of
from quorumlog.admin.wording import about_partitions, counted
from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.reports import BUSY_WORKERS

from .state import min_in_sync, read_state

__all__ = ["Verdict", "find_verdict"]

REPORT_TIMEOUT_S = 5.0  # a node waits up to 3 s for the new leaders


class Verdict(NamedTuple):
    """The result of checking whether a node can be stopped: reasons that forbid the stop, and warnings that do not."""

    reasons: list[str]
    warnings: list[str]  # they do not forbid the stop
    is_waiting: bool = False  # for jobs of tenants: they get the time that the operator grants, and no more

    @property
    def is_final(self) -> bool:
        """True if the node can be stopped now: no reason forbids it, and there are no jobs to wait for."""
        return not self.reasons and not self.is_waiting


def find_verdict(admin: Admin, node_id: int | Host, *, is_strict: bool = False) -> Verdict:
    """Check whether stopping a node would harm partitions, the metadata quorum or running queue jobs.

    Unless `is_strict`, the topics and jobs of tenants cause only warnings: one tenant must not block restarts for all others.
    """
    reasons, warnings, _ = partition_verdict = _verdict_of_partitions(admin, node_id)
    if is_strict and warnings:
        return Verdict(reasons + warnings, [])
    if reasons:
        return partition_verdict
    job_verdict = verdict_of_jobs(admin, node_id)
    if is_strict and job_verdict.is_waiting:
        return Verdict(job_verdict.warnings, [])
    return job_verdict._replace(warnings=warnings + job_verdict.warnings)


def verdict_of_jobs(admin: Admin, node_id: int | Host) -> Verdict:
    """Check whether stopping a node could make running queue jobs run again.

    Jobs forbid the stop only of a drained node, because any other node keeps delivering new ones.

    Jobs from other former leaders count, too: a stop makes clients read the metadata, and then drop these acknowledgments.
    """

    def report_of(node: int) -> Any:
        resource = Resource.broker(node)
        return if_permitted(lambda: admin.configs.state(resource, BUSY_WORKERS.name, node=node, timeout_s=REPORT_TIMEOUT_S))

    stopping = set(ids_of(node_id))
    nodes = admin.topics.metadata([]).brokers
    reports = admin.transport.try_each(nodes, report_of)
    counts = [(report, "total" if node in stopping else "moved") for node, report in reports.items() if report]
    busy = sum(report[key] for report, key in counts)
    busy_of_tenants = sum(report.get("of_tenants", {}).get(key, 0) for report, key in counts)
    silent = sorted(node for node in stopping if node in nodes and node not in reports)
    if not busy and not silent:
        return Verdict([], [])
    jobs = f"the running jobs of {counted(busy, 'queue worker')} could run again"
    if silent:
        jobs = f"node {silent[0]} does not report its running jobs, which could run again"
    services = admin.nodes.services()
    if any(services.get(node, Service()).word == Service().word for node in stopping):
        return Verdict(
            [], [f"{jobs}; to wait for them, run `quorumlog nodes drain {argument_of(node_id)}` and repeat this check"]
        )
    if busy == busy_of_tenants and not silent:
        return Verdict([], [f"{jobs}; they belong to tenants"], is_waiting=True)
    return Verdict([f"{jobs}; wait until they have ended"], [])


def _verdict_of_partitions(admin: Admin, node_id: int | Host) -> Verdict:
    """Check whether partitions or the metadata quorum need a node.

    Raises AdminError for an unknown node, and if a setting that matters cannot be read.
    """
    state = read_state(admin)
    if state.complaint:
        return Verdict([state.complaint], [])
    stopping = {node.id for node in state.nodes_of(node_id)}
    voters = admin.quorum.voters()
    hosted = [topic for topic in state.topics.values() if any(stopping.intersection(one.in_sync) for one in topic.partitions)]
    minimums, errors = min_in_sync(admin, (topic.name for topic in hosted))
    if errors := [error for error in errors if error.code is not ErrorCode.unknown_topic_or_partition]:
        raise errors[0]
    up = state.up - set(state.summary.uncounted_voters)
    fragile = [topic for topic in hosted if _has_no_spare_replica(topic, minimums, stopping)]
    warnings = list[str]()
    excused = set[str]()
    for tenant in admin.tenants.visible() if fragile else ():
        tenant_topics = [topic for topic in fragile if topic.name.startswith(tenant.prefix)]
        warnings += [
            f"tenant {tenant.name!r} has topics without a spare replica: {reason}"
            for reason in reasons_against(node_id, tenant_topics, minimums, (), up)
        ]
        excused.update(topic.name for topic in tenant_topics)
    reasons = reasons_against(node_id, [topic for topic in hosted if topic.name not in excused], minimums, voters, up)
    slow = [f"node {node} is slow, and on probation: {evidence}" for node, evidence in state.slow.items() if node not in stopping]
    return Verdict(reasons + slow if reasons else [], warnings)


def _has_no_spare_replica(topic: Topic, minimums: Mapping[str, int], stopping: set[int]) -> bool:
    """Return whether a topic is fully in sync and still has a partition with too few other replicas, so waiting is useless."""
    is_in_sync = all(len(partition.in_sync) == len(partition.replicas) for partition in topic.partitions)
    return is_in_sync and any(
        len(partition.replicas) - max(1, len(stopping.intersection(partition.replicas))) < minimums.get(topic.name, 1)
        for partition in topic.partitions
    )


def reasons_against(
    node_id: int | Host, topics: Iterable[Topic], least: Mapping[str, int], voters: Collection[int], up: Collection[int]
) -> list[str]:
    """Return the reasons not to stop a node: the quorum would lose its majority, or partitions could not serve or commit.

    `least` has `min.insync.replicas` by topic, `voters` is the voter set, and `up` has the nodes that respond. A partition that
    already refuses records is no reason: it does so whether the node stops or not.
    """
    stopping = set(ids_of(node_id))
    waiting = []
    lost = []
    refusing = []
    for topic in topics:
        for tp, partition in zip(topic.places(), topic.partitions, strict=True):
            if stopping.isdisjoint(partition.in_sync):
                continue
            left = len(set(partition.in_sync) - stopping)
            needed = min(least.get(topic.name, 1), len(partition.replicas))
            if left == 0 and not any(node in up for node in partition.in_sync):
                waiting.append(tp)
            elif left == 0:
                lost.append(tp)
            elif left < needed <= len(partition.in_sync):
                refusing.append(tp)
    return [
        *_quorum(stopping, voters, up),
        *about_partitions(waiting, f"can have a leader only when this {'host' if isinstance(node_id, Host) else 'node'} is up"),
        *about_partitions(lost, "would have no leader: no other replica is in sync"),
        *about_partitions(refusing, "would refuse records: fewer in-sync replicas than min.insync.replicas"),
    ]


def _quorum(stopping: set[int], voters: Collection[int], up: Collection[int]) -> list[str]:
    """Return a reason if the metadata quorum would have no majority without these nodes."""
    left = len(set(voters) & set(up) - stopping)
    majority = len(voters) // 2 + 1
    if stopping.isdisjoint(voters) or left >= majority:
        return []
    return [f"the metadata quorum would lose its majority: {left} of {len(voters)} voters would be up, and it needs {majority}"]
