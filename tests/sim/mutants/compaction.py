"""Planted bugs in log compaction and in the replacement of compacted segments."""

from .mutant import Mutant, edit

COMPACTION: tuple[Mutant, ...] = (
    Mutant(
        name="drops-the-last-of-each-key",
        breaks="The last record of each key stays.",
        needs="Any compaction.",
        edits=(
            edit(
                "quorumlog.partitions.compaction.record_filter:RecordFilter._kept",
                ("offset < last_offset_of(", "offset <= last_offset_of("),
            ),
        ),
        seeds=10,
        judge="compaction",
    ),
    Mutant(
        name="compacts-above-the-mark",
        breaks="What is not committed is not compacted: it may be cut, and what it made obsolete counts again.",
        needs="A leader that closes a segment while its followers lag.",
        edits=(edit("quorumlog.partitions.compaction.job:measure_dirty", ("if segment.next_offset > limit or _is", "if _is")),),
        seeds=40,
        judge="compaction",
    ),
    Mutant(
        name="leaves-a-hole-at-the-end",
        breaks="The last batch of a segment stays, emptied if need be: the log goes on behind it.",
        needs="A batch at the end of a segment whose keys all come again.",
        edits=(
            edit(
                "quorumlog.partitions.compaction.record_filter:RecordFilter.compact_batch",
                ("if not is_last and not self._is_needed(", "if not self._is_needed("),
            ),
        ),
        seeds=20,
        judge="compaction",
    ),
)
