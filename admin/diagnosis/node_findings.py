"""Reads what each node finds wrong with itself, with one request to each. A node that gives no report is not checked."""

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from quorumlog.admin.configs import Resource, read_reports
from quorumlog.admin.errors import AdminError, partly
from quorumlog.admin.json_values import typed
from quorumlog.admin.transport import in_parallel
from quorumlog.wire.findings import FINDINGS, WARNING, Check, NodeFinding, sentences
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.reports import DISK_ACTIVITY, STORE, DiskActivityReport, ObjectStoreReport

from .contention import find_contended_disks
from .survey import Survey

TIMEOUT_S = 6.0  # longer than a node takes for its checks
REPORTS = (FINDINGS.name, DISK_ACTIVITY.name, STORE.name)  # the last two mean something only beside those of the other nodes
ONGOING = "Ongoing"  # Kafka's word for the state of a transaction that has not begun to end
UNUSED_STORE = {  # no failures: a cluster passes through these states while its nodes are restarted one by one
    "off": "it has no remote_storage_url",
    "starting": "it is starting; if this lasts, check that the controller has remote_storage_url",
}


def check_nodes(survey: Survey) -> None:
    """Add the findings of each node that is up, and what only their reports together show. Raises AdminError."""
    reports = _read_reports(survey)
    findings: list[NodeFinding] = []
    for node, report in reports.items():
        if report[FINDINGS.name] is None:
            survey.unchecked.append(f"the clock, logs and limits of node {node}: its version is too old to report them")
        else:
            survey.reporting_nodes.add(node)
            findings += (typed(NodeFinding, entry) for entry in report[FINDINGS.name])
    findings = _without_ongoing_transactions(survey, findings)
    survey.reasons += sentences(finding for finding in findings if finding.severity != WARNING)
    survey.warnings += _unused_stores(_of_each(reports, STORE.name))
    survey.warnings += sentences(finding for finding in findings if finding.severity == WARNING)

    activities = msgspec.convert(_of_each(reports, DISK_ACTIVITY.name), dict[int, DiskActivityReport])
    survey.contended_disks = find_contended_disks(activities, [node.id for node in survey.state.summary.nodes])
    survey.warnings += (
        f"another program slows the disk {disk.device} of node {node}, so producers wait for syncs; "
        "find it with `pidstat -d 5` on that machine, and stop it or move its files to another disk"
        for node, disk in survey.contended_disks.items()
    )


def _read_reports(survey: Survey) -> dict[int, dict[str, Any]]:
    """Return the reports of the nodes that respond, and add a reason for each other one. Raises a missing permission."""

    def read(node: int) -> dict[str, Any] | AdminError:
        try:
            return read_reports(survey.admin.transport, Resource.broker(node), REPORTS, node=node, timeout_s=TIMEOUT_S)
        except AdminError as error:
            if error.is_not_permitted:
                raise
            return error

    nodes = sorted(survey.state.up)
    reports = {}
    for node, outcome in zip(nodes, in_parallel(read, nodes), strict=True):
        if isinstance(outcome, AdminError):
            survey.reasons.append(f"node {node} does not report the state of its clock, logs and limits: {outcome}")
        else:
            reports[node] = outcome
    return reports


def _of_each(reports: Mapping[int, Mapping[str, Any]], name: str) -> dict[int, Any]:
    return {node: report[name] for node, report in reports.items() if report[name]}


def _unused_stores(stores: Mapping[int, ObjectStoreReport]) -> list[str]:
    """Return a warning for each node that does not use the object store, unless none is configured to."""
    if all(store["state"] == "off" for store in stores.values()):
        return []
    return [
        f"node {node} saves nothing to the object store: {UNUSED_STORE[store['state']]}"
        for node, store in stores.items()
        if store["state"] in UNUSED_STORE and not store["error"]
    ]


def _without_ongoing_transactions(survey: Survey, findings: list[NodeFinding]) -> list[NodeFinding]:
    """Drop the overdue transactions that their coordinator counts as ongoing: after an outage, they get their timeout again."""
    overdue = [finding for finding in findings if finding.check == Check.HANGING_TRANSACTION.label and finding.details]
    ongoing = _ongoing(survey, {finding.details["producer_id"] for finding in overdue})
    excused = [
        finding
        for finding in overdue
        if TopicPartition(finding.topic, finding.details["partition"]) in ongoing.get(finding.details["producer_id"], ())
    ]
    return [finding for finding in findings if finding not in excused]


def _ongoing(survey: Survey, producer_ids: set[int]) -> dict[int, Sequence[TopicPartition]]:
    """Return the partitions of the ongoing transaction of each of these producers, as far as the coordinators say at once."""
    if not producer_ids or survey.has_silent_node:
        return {}
    transactions = survey.admin.transactions
    try:
        listed = transactions.all([ONGOING], producer_ids)
    except AdminError:
        return {}
    described, _ = partly(lambda: transactions.describe_each(listing.transactional_id for listing in listed))
    return {transaction.producer_id: transaction.partitions for transaction in described.values() if transaction.state == ONGOING}
