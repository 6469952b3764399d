"""Finds the faults of logs that the metadata does not show: damage, replicas that differ, and transactions that do not end."""

from collections.abc import Iterator
from typing import Any

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.json_values import typed
from quorumlog.admin.logs import comparisons_in
from quorumlog.admin.node_states import TIMEOUT_S
from quorumlog.admin.transactions import MAX_TIMEOUT_MS, PATIENCE_MS
from quorumlog.admin.wording import amount
from quorumlog.wire import reports

from .state import State


def log_faults(admin: Admin, state: State) -> list[str]:
    """Return a message for each fault that a node reports of its logs, and for each report that a node does not give.

    A node reports only some of its partitions. Raises AdminError.
    """
    nodes = sorted(state.up)
    messages = []
    for name, (subject, describe) in REPORTS.items():
        by_node = _read_reports(admin, nodes, name)
        messages += [f"node {node} does not say whether {subject}" for node in nodes if node not in by_node]
        for node, report in sorted(by_node.items()):
            if report is not None:  # Kafka has no such report
                messages += describe(node, report)
    return messages


def _read_reports(admin: Admin, nodes: list[int], name: str) -> dict[int, Any]:
    """Return the report `name` of each node that responds. Raises AdminError."""
    return admin.transport.try_each(
        nodes, lambda node: admin.configs.state(Resource.broker(node), name, node=node, timeout_s=TIMEOUT_S)
    )


def _damage(node: int, report: Any) -> Iterator[str]:
    """Yield a message if the node leads damaged partitions, and one if it has set committed records aside.

    A damaged replica stays the leader if no other one is complete.
    """
    if report["led"]:
        led = amount(report["led"], "damaged partition")
        yield f"node {node} leads {led}, without a complete replica; its log has the names"
    if diverged := report.get("diverged"):
        yield (
            f"node {node} has committed records that their leader lacked, in {amount(diverged, 'log')} under stray/; "
            "see `quorumlog stray list DATA_DIR` there, and delete them when they are salvaged"
        )


def _corrupt_records(node: int, report: Any) -> Iterator[str]:
    """Yield a message for each replica that has records which it cannot read."""
    for records in (typed(reports.CorruptRecords, entry) for entry in report):
        remedy = f"see `quorumlog partitions give-up {records.topic} --dry-run`"
        progress = f"cannot be repaired: {records.problem}; {remedy}" if records.problem else "are being repaired"
        yield f"{records} on node {node} are corrupt, and {progress}"


def _differences(_node: int, report: Any) -> Iterator[str]:
    """Yield a message for each partition whose replicas differ."""
    for comparison in comparisons_in(report):
        if comparison.difference is not None:
            yield (
                f"the replicas of {comparison.topic}-{comparison.partition} differ: {comparison.difference}; "
                "see ReplicasDiffer in the runbook"
            )


def _overdue_transactions(_node: int, report: Any) -> Iterator[str]:
    """Yield a message for each transaction that its coordinator should have ended long ago."""
    for transaction in (typed(reports.OverdueTransaction, entry) for entry in report):
        if transaction.idle_ms >= transaction.timeout_max_ms + PATIENCE_MS:
            yield (
                f"the transaction at offset {transaction.start_offset} of {transaction.topic}-{transaction.partition} has "
                f"outlived its timeout, and read_committed consumers wait at it; see `{_finding_command(transaction)}`"
            )


def _finding_command(transaction: reports.OverdueTransaction) -> str:
    """Return the command that lists an overdue transaction if its coordinator does not know it."""
    command = f"quorumlog transactions find-hanging --topic {transaction.topic}:{transaction.partition}"
    is_default = transaction.timeout_max_ms == MAX_TIMEOUT_MS
    return command if is_default else f"{command} --max-timeout-ms {transaction.timeout_max_ms}"


# By the name of a report: what a node that does not give it leaves open, and the function that describes its faults.
REPORTS = {
    reports.DAMAGE.name: ("its logs are damaged", _damage),
    reports.CORRUPT_RECORDS.name: ("it has corrupt records", _corrupt_records),
    reports.COMPARISONS.name: ("replicas differ", _differences),
    reports.OVERDUE_TRANSACTIONS.name: ("transactions hang", _overdue_transactions),
}
