"""Planted bugs in the live path: rounds, and batches that wait in memory."""

from .mutant import Mutant, edit

INCOMING = "quorumlog.partitions.replication.stream.incoming_rounds:IncomingRounds"
DERIVED = "quorumlog.partitions.log.derived:Derived"

ROUNDS: tuple[Mutant, ...] = (
    Mutant(
        name="acknowledges-an-unsynced-round",
        breaks="A follower acknowledges a round only when all its parts are synced.",
        needs="A round that arrives during the sync of an earlier one.",
        edits=(edit(f"{INCOMING}.take_synced", ("if partition.replica.flushed_offset < end_offset:", "if False:")),),
        seeds=10,
    ),
    Mutant(
        name="writes-back-without-the-batches-in-memory",
        breaks="The journal releases a batch only when its segment has it.",
        needs="A write-back before a log has settled; for clients, a crash then.",
        edits=(edit("quorumlog.node.replication.live.write_back:WriteBack._write_back", ("segment.write_out()", "pass")),),
        seeds=40,
        judge="journal",
    ),
    Mutant(
        name="checks-sequences-with-old-producers",
        breaks="The producers catch up with the small batches before they are read.",
        needs="Several small batches of an idempotent producer.",
        edits=(edit(f"{DERIVED}.producers", ("if self._in_producers < len(self.unapplied):", "if False:")),),
        seeds=10,
    ),
)
