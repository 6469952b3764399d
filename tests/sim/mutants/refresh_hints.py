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
    Mutant(
        name="hint-is-overtaken",
        breaks="After a hint to a producer without sequences, its connection appends nothing more.",
        needs="A leader that fails silently, and such a producer that pipelines batches and resends them.",
        edits=(edit(f"{SENDER}:HintSender._handle_produce", ("client in self._draining and", "False and")),),
        judge="unit",
    ),
    Mutant(
        name="hint-closes-before-the-responses",
        breaks="A hint ends a connection only when each appended batch is answered.",
        needs="A hint while a batch without a sequence waits for its commit. Its producer then stores it twice.",
        edits=(edit("quorumlog.node.kafka.connection:KafkaConnection.close_if_drained", ("self._slots or ", "")),),
        judge="unit",
    ),
)
