"""Bugs in delayed records: what a fail-over separates, what a transaction decides, what retention may delete, and the time."""

from .mutant import Mutant, edit

SCHEDULE = "quorumlog.partitions.schedules.schedule:Schedule"

DELAYS: tuple[Mutant, ...] = (
    Mutant(
        name="delivers-what-was-aborted",
        breaks="A delayed record of an aborted transaction is never delivered.",
        needs="An aborted transaction with a delayed record.",
        edits=(edit(f"{SCHEDULE}._settlement", "c273b067f068", ("one.producer_id != producer_id", "True")),),
        seeds=4,
        judge="delays",
    ),
    Mutant(
        name="keeps-the-table-of-a-cut-log",
        breaks="A table that was replayed from truncated entries is made again.",
        needs="A leader that is deposed with an uncommitted entry.",
        edits=(edit(f"{SCHEDULE}._check_table", "1b6580ada0cc", (" or not is_in_log", "")),),
        seeds=24,
        judge="delays",
    ),
    Mutant(
        name="deletes-what-waits",
        breaks="Retention stops at the first entry that has a waiting record.",
        needs="A record that waits for longer than the retention of its topic.",
        edits=(
            edit(
                "quorumlog.partitions.schedules.index:EntryIndex.kept_from",
                "1f7e9211ea1b",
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
                "quorumlog.node.coordination.schedules_clocks:Clocks.earliest_ms",
                "364343217dba",
                ("-EQUAL_MS <= median_ms - own_ms", "median_ms - own_ms"),
            ),
        ),
        seeds=40,
        judge="delays",
    ),
)
