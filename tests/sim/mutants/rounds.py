"""Planted bugs in the live path: rounds, batches that wait in memory, and standing fetches."""

from .mutant import Mutant, edit

INCOMING = "quorumlog.node.replication.live.incoming_rounds:IncomingRounds"
OUTGOING = "quorumlog.node.replication.live.outgoing_rounds:OutgoingRounds"
DERIVED = "quorumlog.partitions.log.derived:Derived"
STANDING_FETCH = "quorumlog.node.handlers.shared.standing_fetch:StandingFetch"

ROUNDS: tuple[Mutant, ...] = (
    Mutant(
        name="acknowledges-an-unsynced-round",
        breaks="A follower acknowledges a round only when all its parts are synced.",
        needs="A round that arrives during the sync of an earlier one.",
        edits=(edit(f"{INCOMING}.take_synced", ("if partition.replica.flushed_offset < end_offset:", "if False:")),),
        seeds=10,
    ),
    Mutant(
        name="counts-a-round-for-an-ended-handle",
        breaks="The acknowledgment of a round says nothing about a partition whose handle has ended.",
        needs="A follower that cannot append its part of a round.",
        edits=(edit("quorumlog.node.replication.sender:ReplicaSender._note_flushed", ("if progress.is_dropped:", "if False:")),),
        judge="unit",
    ),
    Mutant(
        name="leaves-a-gap-in-a-round",
        breaks="A round continues each partition where its follower is.",
        needs="A batch that no round has carried.",
        edits=(edit(f"{OUTGOING}.add", (" or batch.base_offset != progress.next_offset", "")),),
        judge="unit",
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
        name="releases-entries-before-their-checkpoints",
        breaks="Each synced batch has an entry in the journal or a durable checkpoint.",
        needs="A power failure soon after a write-back; for clients, also a batch that rots on all replicas.",
        edits=(
            edit(
                "quorumlog.node.replication.live.settling:Settling.settle_all", ("await self._flusher.sync_checkpoints()", "pass")
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="leaves-the-last-checkpoints-unsynced",
        breaks="A checkpoint is synced within about a second.",
        needs="A node that becomes idle; for clients, also a power failure, and a batch that rots on all replicas.",
        edits=(
            edit("quorumlog.node.replication.live.flusher:Flusher._run", ("elif self._has_unsynced_checkpoints:", "elif False:")),
        ),
        judge="unit",
    ),
    Mutant(
        name="checks-sequences-with-old-producers",
        breaks="The producers catch up with the small batches before they are read.",
        needs="Several small batches of an idempotent producer.",
        edits=(edit(f"{DERIVED}.producers", ("if self._in_producers < len(self.unapplied):", "if False:")),),
        seeds=10,
    ),
    Mutant(
        name="serves-an-uncommitted-tail",
        breaks="A standing fetch gets only committed batches.",
        needs="A fetch between an append and its commit.",
        edits=(
            edit(
                "quorumlog.partitions.reading:PartitionReader.read_tail",
                ("else result.high_watermark", "else log.end_offset"),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="keeps-the-permission-of-a-standing-fetch",
        breaks="Each read of a standing fetch checks the permission.",
        needs="An ACL that changes while a consumer waits.",
        edits=(edit(f"{STANDING_FETCH}._read_tail", ("if authorizer.is_enforced and not", "if False and not")),),
        judge="unit",
    ),
)
