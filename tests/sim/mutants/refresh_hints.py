"""Planted bugs in refresh hints, the retriable errors that make clients leave a dead machine."""

from .mutant import Mutant, edit

SENDER = "quorumlog.node.refresh_hints.sender"

REFRESH_HINTS: tuple[Mutant, ...] = (
    Mutant(
        name="hint-forgets-its-batch",
        breaks="A batch behind one that was refused as a hint gets a retriable error, and not OUT_OF_ORDER_SEQUENCE_NUMBER.",
        needs="A leader that fails silently, and an idempotent producer that pipelines batches to another node.",
        edits=(edit(f"{SENDER}:_refuse_produce", ("partition.records", "None")),),
        seeds=20,
        judge="dead-machines",
    ),
)
