"""Finds the faults of logs that the metadata does not show: damage, replicas that differ, and transactions that do not end."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.errors import AdminError, partly
from quorumlog.admin.json_values import typed
from quorumlog.admin.logs import comparisons_in
from quorumlog.admin.node_states import TIMEOUT_S
from quorumlog.admin.transactions import MAX_TIMEOUT_MS, PATIENCE_MS
from quorumlog.admin.wording import amount
from quorumlog.wire import reports
from quorumlog.wire.ids import TopicPartition

from .state import State

ONGOING = "Ongoing"  # Kafka's word for the state of a transaction that has not begun to end


def log_faults(admin: Admin, state: State) -> list[str]:
    """Return a message for each fault that a node reports of its logs, and for each report that a node does not give.

    A node reports only some of its partitions. Raises AdminError.
    """
    faults = partial(_reported_faults, admin, sorted(state.up))
    return [
        *faults(reports.DAMAGE.name, "its logs are damaged", _damage),
        *faults(reports.CORRUPT_RECORDS.name, "it has corrupt records", _corrupt_records),
        *faults(reports.COMPARISONS.name, "replicas differ", _differences),
        *faults(reports.OVERDUE_TRANSACTIONS.name, "transactions hang", partial(_overdue_transactions, admin, state)),
    ]


def _reported_faults(
    admin: Admin, nodes: Sequence[int], name: str, subject: str, describe: Callable[[int, Any], Iterator[str]]
) -> list[str]:
    """Return what `describe` finds in each node's report `name`, and a message about `subject` for each node that is silent."""
    by_node = admin.transport.try_each(
        nodes, lambda node: admin.configs.state(Resource.broker(node), name, node=node, timeout_s=TIMEOUT_S)
    )
    messages = [f"node {node} does not say whether {subject}" for node in nodes if node not in by_node]
    for node, report in sorted(by_node.items()):
        if report is not None:  # Kafka has no such report
            messages += describe(node, report)
    return messages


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
            "see `quorumlog stray list DATA_DIR` there, salvage them, and then run `quorumlog stray delete DATA_DIR`"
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


def _overdue_transactions(admin: Admin, state: State, _node: int, report: Any) -> Iterator[str]:
    """Yield a message for each transaction that its coordinator should have ended long ago.

    One that its coordinator still counts as ongoing is no fault: after an outage, it gets its whole timeout again.
    """
    reported = (typed(reports.OverdueTransaction, entry) for entry in report)
    overdue = [transaction for transaction in reported if transaction.idle_ms >= transaction.timeout_max_ms + PATIENCE_MS]
    ongoing = _ongoing(admin, state, {transaction.producer_id for transaction in overdue})
    for transaction in overdue:
        partition = TopicPartition(transaction.topic, transaction.partition)
        if partition not in ongoing.get(transaction.producer_id, ()):
            yield (
                f"the transaction at offset {transaction.start_offset} of {partition} has outlived its timeout, "
                f"and read_committed consumers wait at it; see `{_finding_command(transaction)}`"
            )


def _ongoing(admin: Admin, state: State, producer_ids: set[int]) -> dict[int, Sequence[TopicPartition]]:
    """Return the partitions of the ongoing transaction of each of these producers, as far as the coordinators say at once."""
    if not producer_ids or any(node.state == "no answer" for node in state.summary.nodes):
        return {}
    try:
        listed = admin.transactions.all([ONGOING], producer_ids)
    except AdminError:
        return {}
    described, _ = partly(lambda: admin.transactions.describe_each(listing.transactional_id for listing in listed))
    return {transaction.producer_id: transaction.partitions for transaction in described.values() if transaction.state == ONGOING}


def _finding_command(transaction: reports.OverdueTransaction) -> str:
    """Return the command that lists an overdue transaction if its coordinator does not know it."""
    command = f"quorumlog transactions find-hanging --topic {transaction.topic}:{transaction.partition}"
    is_default = transaction.timeout_max_ms == MAX_TIMEOUT_MS
    return command if is_default else f"{command} --max-timeout-ms {transaction.timeout_max_ms}"
