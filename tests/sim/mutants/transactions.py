"""Planted bugs in transactions, such as dirty reads, early or lost markers, and missing producer fencing."""

from .mutant import Mutant, edit

DECISIONS = "quorumlog.coordinators.transactions.shard:TransactionShard"
STATE = "quorumlog.coordinators.transactions.state:TransactionMetadata"

TRANSACTIONS: tuple[Mutant, ...] = (
    Mutant(
        name="reads-open-transactions",
        breaks="Whoever reads what is committed reads below the last stable offset.",
        needs="A reader at a transaction that is open, and aborts.",
        edits=(edit("quorumlog.partitions.log.log:Log.last_stable_offset", ("if first is None else min(", "if True else min(")),),
        seeds=20,
        judge="transactions",
    ),
    Mutant(
        name="tells-no-aborted-transactions",
        breaks="Readers of committed records are told which transactions were aborted.",
        needs="A transaction that is aborted.",
        edits=(
            edit("quorumlog.partitions.reading:PartitionReader.aborted_between", ("self._log.aborted.between(start, end)", "()")),
        ),
        seeds=10,
        judge="transactions",
    ),
    Mutant(
        name="sends-markers-before-the-decision-is-committed",
        breaks="Partitions hear of an end when it cannot change any more.",
        needs="Any decision; for clients, a coordinator that fails with it alone, and a successor that decides otherwise.",
        edits=(
            edit(
                "quorumlog.node.coordination.led_shard:LedShard._perform_committed",
                ("self._effects[0][0] <= self.partition.high_watermark", "True"),
            ),
        ),
        seeds=4,
        judge="transactions",
    ),
    Mutant(
        name="forgets-what-was-decided",
        breaks="The next coordinator carries out what was decided.",
        needs="A coordinator that falls between the decision and the last marker.",
        edits=(edit(f"{DECISIONS}.on_loaded", ("if transaction.state.is_ending:", "if False:")),),
        seeds=40,
        judge="transactions",
    ),
    Mutant(
        name="fences-nobody",
        breaks="A producer whose transaction the coordinator aborts is shut out by the next epoch.",
        needs="A second instance of a transactional id, or a transaction that takes too long, and a first that goes on.",
        edits=(edit(f"{STATE}.fenced", ("epoch=self.epoch + 1,", "")),),
        seeds=40,
        judge="transactions",
    ),
    Mutant(
        name="counts-offsets-before-the-end",
        breaks="Offsets of a transaction count when it commits.",
        needs="A mover that aborts, or falls, when it has committed its offsets.",
        edits=(
            edit(
                "quorumlog.coordinators.groups.offsets:CommittedOffsets.replay_pending",
                ("self._note_group(record.group_id)", "self.replay(record)"),
            ),
        ),
        seeds=20,
        judge="transactions",
    ),
    Mutant(
        name="any-marker-breaks-a-guard",
        breaks="A transaction may begin on a partition while the marker of the one before is on its way there (KIP-890).",
        needs="A producer of version 2 that goes on at once.",
        edits=(
            edit(
                "quorumlog.partitions.checks.verification:Verifications.on_marker",
                ("(verifying.epoch < epoch or (verifying.epoch == epoch and not is_strict))", "True"),
            ),
        ),
        seeds=40,
        judge="transactions",
    ),
    Mutant(
        name="takes-a-reused-sequence-for-a-repeat",
        breaks="A batch with the sequence numbers of an ended transaction is no repeat: it may have other records.",
        needs="A producer of version 1 that aborts, goes back to the sequence of its last batch, and commits.",
        edits=(
            edit(
                "quorumlog.partitions.producers.states:ProducerStates.check",
                ("self._check_same_transaction(header, batch)", "pass"),
            ),
        ),
        seeds=120,
        judge="transactions",
    ),
)
