"""Planted bugs in how a mirror copies its source, detects divergence, and ends."""

from .mutant import Mutant, edit

WITHOUT_EPOCHS = edit("quorumlog.partitions.mirroring:PartitionMirror.check_epoch", ("if 0 <= end", "if False and 0 <= end"))
"""An edit that disables the mirror's epoch check, as if the source had no leader epochs.

Only the comparison of the last batch remains.
"""

MIRRORING: tuple[Mutant, ...] = (
    Mutant(
        name="compares-offsets-only",
        breaks="The last copied batch must be the source's, by its checksum: else the copy continues with another history.",
        needs="An unclean election at the source, whose new log grows beyond the copy.",
        edits=(
            edit(
                "quorumlog.partitions.mirroring:PartitionMirror._compare",
                ("(ours.base_offset, ours.crc) == (theirs.base_offset, theirs.crc)", "ours.base_offset == theirs.base_offset"),
            ),
            WITHOUT_EPOCHS,
        ),
        seeds=40,
        judge="mirror",
    ),
    Mutant(
        name="trusts-a-new-source-leader",
        breaks="Each new leader at the source may have truncated its log, so the last batch is compared again.",
        needs="An unclean election at the source, while the mirror keeps its leader.",
        edits=(
            edit("quorumlog.node.features.mirror.led:LedCopy.set_source_leader", ("self.copy.require_comparison()", "pass")),
            WITHOUT_EPOCHS,
        ),
        seeds=40,
        judge="mirror",
    ),
    Mutant(
        name="skips-what-the-source-deleted",
        breaks="A copy that has begun must not pass over records that the source has deleted.",
        needs="A deletion at the source while the mirror lags.",
        edits=(
            edit(
                "quorumlog.partitions.mirroring:PartitionMirror._is_blank",
                ("self._last is None and log.start_offset == 0 and not log.has_gaps", "not log.has_gaps"),
            ),
        ),
        seeds=40,
        judge="mirror",
    ),
    Mutant(
        name="takes-compaction-for-divergence",
        breaks="The source's compaction may rewrite or remove the last copied batch.",
        needs="A compaction at the source, and then a new connection or leader.",
        edits=(
            edit("quorumlog.partitions.mirroring:PartitionMirror._compare", ("if self._partition.is_compacted:", "if False:")),
        ),
        seeds=16,
        judge="mirror",
    ),
    Mutant(
        name="ends-without-aborting",
        breaks="The end of a mirror aborts the source's open transactions.",
        needs="A transaction that is open at the source when the mirror ends.",
        edits=(
            edit(
                "quorumlog.partitions.mirroring:PartitionMirror.end",
                ("*self._aborts(wall_ms), ", ""),
            ),
        ),
        seeds=16,
        judge="mirror",
    ),
    Mutant(
        name="remembers-the-sources-producers",
        breaks="After the end of a mirror, no replica knows the source's producers: local ones have the same ids.",
        needs="The end of a mirror that has copied an idempotent producer.",
        edits=(
            edit("quorumlog.partitions.producers.history:ProducerHistory.apply_batch", ("self._states.forget_idle()", "pass")),
        ),
        seeds=16,
        judge="mirror",
    ),
    Mutant(
        name="copies-offsets-beyond-the-end",
        breaks="A group's offset waits for its records, and is clamped to the end of the copy.",
        needs="A group at the source that is ahead of the mirror.",
        edits=(
            edit(
                "quorumlog.node.features.mirror.offsets:PositionCopier._write",
                ("min(position.offset, ends.offsets[tp])", "position.offset"),
            ),
            edit("quorumlog.node.features.mirror.offsets:PositionCopier._ends_after", ("if has_records or", "if True or")),
        ),
        seeds=60,
        judge="mirror",
    ),
    Mutant(
        name="follows-an-empty-source",
        breaks="A mirror follows only the cluster that it has pinned.",
        needs="A source that returns empty.",
        edits=(edit("quorumlog.wire.identity:why_another_cluster", ('return "it was formatted again"', "return None")),),
        seeds=24,
        judge="everything",
    ),
    Mutant(
        name="forgets-the-report-of-a-failover",
        breaks="The request that ends a mirror stores its report.",
        needs="A failover that is repeated.",
        edits=(
            edit(
                "quorumlog.admin.mirrors.ending:_end",
                ("changes.append(Change(REPORT, Operation.SET, encode_report(report)))", "pass"),
            ),
        ),
        seeds=24,
        judge="everything",
    ),
    Mutant(
        name="standby-stays-untiered",
        breaks="A standby switches tiered storage on when it takes over.",
        needs="A standby of a tiered topic.",
        edits=(edit("quorumlog.metadata.mirrors:_take_over", ("if mirrored.deferred:", "if False:")),),
        seeds=24,
        judge="everything",
    ),
    Mutant(
        name="keeps-inherited-settings",
        breaks="The end of a mirror removes the settings that a topic inherits in both clusters.",
        needs="A mirror that ends at level 6.",
        edits=(edit("quorumlog.metadata.mirrors:on_report", ("name, old.inherited)", "name, ())")),),
        seeds=8,
        judge="mirror",
    ),
)
