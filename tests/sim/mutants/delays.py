"""Planted bugs in delayed records, involving failovers, transactions, retention and clocks."""

from .mutant import Mutant, edit

SCHEDULE = "quorumlog.partitions.delays.schedule:Schedule"

DELAYS: tuple[Mutant, ...] = (
    Mutant(
        name="delivers-what-was-aborted",
        breaks="A delayed record of an aborted transaction is never delivered.",
        needs="An aborted transaction with a delayed record.",
        edits=(edit(f"{SCHEDULE}._settlement", ("transaction.producer_id != producer_id", "True")),),
        seeds=4,
        judge="delays",
    ),
    Mutant(
        name="keeps-the-table-of-a-cut-log",
        breaks="A table that was replayed from truncated entries is made again.",
        needs="A leader that is deposed with an uncommitted entry.",
        edits=(edit(f"{SCHEDULE}._check_table", (" or not is_in_log", "")),),
        seeds=200,
        judge="delays",
    ),
    Mutant(
        name="deletes-what-waits",
        breaks="Retention stops at the first entry that has a waiting record.",
        needs="A record that waits for longer than the retention of its topic.",
        edits=(
            edit(
                "quorumlog.partitions.delays.index:EntryIndex.kept_from",
                ("if self.newest == NOTHING:", "if self.newest >= NOTHING:"),
            ),
        ),
        seeds=20,
        judge="delays",
    ),
    Mutant(
        name="trusts-its-own-clock",
        breaks="A record is due by the clocks of several nodes.",
        needs="A leader whose wall clock is ahead.",
        edits=(
            edit(
                "quorumlog.node.clocks.clocks:Clocks.earliest_ms",
                ("-EQUAL_MS <= median_ms - own_ms", "median_ms - own_ms"),
            ),
        ),
        seeds=40,
        judge="delays",
    ),
    Mutant(
        name="cancels-only-in-its-partition",
        breaks="A cancellation finds its record after the topic has grown.",
        needs="A cancellation that is sent to a new partition.",
        edits=(
            edit(
                "quorumlog.node.features.delays.feature:DelayedRecords._searched",
                ("await self._cancellations.cancel(partition, targets)", "pass"),
            ),
        ),
        seeds=20,
        judge="delays",
    ),
    Mutant(
        name="settles-before-its-targets",
        breaks="A committed transaction cancels its records in other partitions.",
        needs="A transaction that sends a cancellation to a new partition.",
        edits=(edit(f"{SCHEDULE}._waits_for_targets", ("self.table.targets_of(location)", "[]")),),
        seeds=40,
        judge="delays",
    ),
)
