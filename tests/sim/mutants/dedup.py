"""Planted bugs in the deduplication of events."""

from .mutant import Mutant, edit

DEDUP: tuple[Mutant, ...] = (
    Mutant(
        name="remembers-what-was-cut",
        breaks="An id goes with its record: else the event is dropped when it comes again, and is nowhere.",
        needs="A leader that falls with an event that only it has.",
        edits=(
            edit("quorumlog.partitions.dedup.dedup:Dedup.forget_from", ("    self.ids.forget_from(point.replayed_from)\n", "")),
        ),
        seeds=40,
        judge="dedup",
    ),
    Mutant(
        name="saves-no-ids",
        breaks="With each snapshot of the producers goes what was learned since the last one.",
        needs="A replica that starts again, and leads.",
        edits=(edit("quorumlog.partitions.dedup.dedup:Dedup.put", ("self._save()", "pass")),),
        seeds=10,
        judge="dedup",
    ),
    Mutant(
        name="searches-only-the-memory",
        breaks="An event id that does not fit the node's share of memory is still found.",
        needs="A small share, and an event that comes again.",
        edits=(edit("quorumlog.partitions.dedup.dedup:Dedup.lookup", ("self._index.lookup(unknown, self.ids.floor)", "{}")),),
        seeds=10,
        judge="dedup",
    ),
    Mutant(
        name="loses-the-tables-of-the-index",
        breaks="The event ids in the index are found after a new start, although they are not loaded.",
        needs="A small share, and a replica that starts again.",
        edits=(edit("quorumlog.partitions.dedup.index:IdIndex.load", ("self._tables = list(", "list(")),),
        seeds=20,
        judge="dedup",
    ),
    Mutant(
        name="keeps-the-index-beyond-a-cut",
        breaks="The ids of records that replace truncated ones are indexed, too.",
        needs="A small share, and a leader that falls with an event that only it has.",
        edits=(edit("quorumlog.partitions.dedup.dedup:Dedup.forget_from", ("if self._index.end > offset:", "if False:")),),
        seeds=40,
        judge="dedup",
    ),
    Mutant(
        name="learns-as-a-leader-only",
        breaks="Followers remember what they copy, so that any of them may lead.",
        needs="Another leader, and an event that comes to it again.",
        edits=(
            edit(
                "quorumlog.partitions.dedup.dedup:Dedup.apply_batch",
                ("self._ids_in(stored) if stored.event_ids is None", "self._ids_in(stored) if not stored.buffers"),
            ),
        ),
        seeds=10,
        judge="dedup",
    ),
    Mutant(
        name="answers-before-the-original-is-safe",
        breaks="An event that came before is acknowledged when the record that holds it is committed.",
        needs="A duplicate right behind its original; for clients, a leader that falls then.",
        edits=(
            edit(
                "quorumlog.partitions.dedup.filter:drop_duplicates",
                ("OriginalOffsets(originals[0], max(originals))", "OriginalOffsets(originals[0], -1)"),
            ),
        ),
        seeds=40,
        judge="dedup",
    ),
    Mutant(
        name="shares-ids-between-scopes",
        breaks="Events with the same id and different scopes are both stored.",
        needs="Two scopes that send the same id to one partition.",
        edits=(edit("quorumlog.partitions.dedup.event_ids:scoped", ("blake2b(scope,", "blake2b(bytes(),")),),
        seeds=10,
        judge="dedup",
    ),
    Mutant(
        name="compares-no-values",
        breaks="Events with the same id and different values are both stored.",
        needs="Two such events in one partition.",
        edits=(edit("quorumlog.partitions.dedup.content:hash_content", ("record.key_and_value", "bytes()")),),
        seeds=10,
        judge="dedup",
    ),
    Mutant(
        name="returns-only-empty-batches",
        breaks="A consumer gets a placeholder instead of a response with only empty batches, on which some clients fail.",
        needs="A consumer at the end of the log, and a batch of duplicates from an idempotent producer.",
        edits=(edit("quorumlog.node.handlers.fetch:_gets_placeholders", ("return (request", "return False and (request")),),
        seeds=10,
        judge="dedup",
    ),
)
