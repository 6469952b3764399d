"""Planted bugs in mirror promotions and restores, which lose state such as timers, offsets or ACLs."""

from .mutant import Mutant, edit

DISASTER_RECOVERY: tuple[Mutant, ...] = (
    Mutant(
        name="mirror-drops-timers",
        breaks="A mirror copies the delayed records that wait.",
        needs="A mirrored topic with delays.",
        edits=(
            edit(
                "quorumlog.partitions.mirroring:PartitionMirror.append_fetched",
                (
                    "convert_delay_entries(self._held, batches)",
                    "[next(_fillers(h.base_offset, h.next_offset)) if is_entry(h) else (h, b) for h, b in batches], None",
                ),
            ),
        ),
        seeds=24,
        judge="everything",
    ),
    Mutant(
        name="mirror-forgets-event-ids",
        breaks="The end of a mirror discards the source's producers, and keeps its event ids.",
        needs="An event that is sent again after a promotion.",
        edits=(
            edit(
                "quorumlog.partitions.mirroring:PartitionMirror.end",
                ("    run = ", "    self._partition.dedup and self._partition.dedup.ids.forget_from(0)\n    run = "),
            ),
        ),
        seeds=24,
        judge="everything",
    ),
    Mutant(
        name="mirror-skips-jobs",
        breaks="A share group continues at its oldest unfinished record.",
        needs="A job that waits during a promotion.",
        edits=(
            edit(
                "quorumlog.node.features.mirror.offsets:PositionCopier._write",
                (
                    "min(position.offset, ends.offsets[tp])",
                    "ends.offsets[tp] if self.IS_SHARE else min(position.offset, ends.offsets[tp])",
                ),
            ),
        ),
        seeds=24,
        judge="everything",
    ),
    Mutant(
        name="mirror-drops-offsets",
        breaks="A consumer group continues at its committed offsets.",
        needs="A promotion with a consumer group.",
        edits=(edit("quorumlog.node.features.mirror.offsets:ConsumerOffsets._offsets_in", ("partition.committed_offset", "-1")),),
        seeds=24,
        judge="everything",
    ),
    Mutant(
        name="mirror-drops-group-settings",
        breaks="A mirror copies all settings of a group.",
        needs="A mirrored share group.",
        edits=(
            edit(
                "quorumlog.node.features.mirror.resources:_own_settings",
                ("== SettingSource.GROUP", "== SettingSource.GROUP and 'lock' not in config.name"),
            ),
        ),
        seeds=24,
        judge="everything",
    ),
    Mutant(
        name="mirror-drops-tenants",
        breaks="A mirror with rules copies the tenants.",
        needs="Any mirror.",
        edits=(edit("quorumlog.node.features.mirror.resources:tenants_at_source", ("if await cycle", "if not await cycle")),),
        seeds=24,
        judge="everything",
    ),
    Mutant(
        name="mirror-drops-quotas",
        breaks="A mirror with rules copies the quotas.",
        needs="Any mirror.",
        edits=(edit("quorumlog.node.features.mirror.quotas:copy_quotas", ("response.entries or ()", "()")),),
        seeds=24,
        judge="everything",
    ),
    Mutant(
        name="mirror-drops-growths",
        breaks="A mirror copies the ends of a growth in order.",
        needs="A promotion of a topic that has grown.",
        edits=(edit("quorumlog.node.features.mirror.topics:_followed", ("configs[GROWTH] = steps_text", "steps_text")),),
        seeds=24,
        judge="everything",
    ),
    Mutant(
        name="restore-drops-timers",
        breaks="The disks get the objects that have waiting records, and the manifest says where these begin.",
        needs="A restore of a tiered topic with delays, and without deduplication.",
        edits=(
            edit(
                "quorumlog.node.offline.bucket_restore.completion:Completion._add_tail", (", *copied.progress.trace.entries", "")
            ),
            edit(
                "quorumlog.node.offline.bucket_restore.completion:Completion._complete_tiered",
                ("waiting_from=waiting_from", "waiting_from=old.end_offset"),
            ),
        ),
        seeds=80,
        judge="everything",
    ),
    Mutant(
        name="restore-drops-event-ids",
        breaks="The disks get the objects within the window of deduplication.",
        needs="A restore of a tiered topic with events.",
        edits=(edit("quorumlog.node.offline.bucket_restore.completion:Completion._add_tail", (" *recent,", "")),),
        seeds=80,
        judge="everything",
    ),
    Mutant(
        name="mirror-drops-acls",
        breaks="A mirror with rules copies the ACLs.",
        needs="Any mirror.",
        edits=(edit("quorumlog.node.features.mirror.sync:Sync.__init__", ("config.acls or config.rules", "config.acls")),),
        seeds=24,
        judge="everything",
    ),
    Mutant(
        name="restore-ignores-the-cut",
        breaks="A restore ends each partition before its first incomplete transaction.",
        needs="A disaster between the uploads of two partitions of a transaction.",
        edits=(
            edit("quorumlog.node.offline.bucket_restore.restoration:BucketRestore._copy", ("await cutting.apply(cut)", "pass")),
        ),
        seeds=200,
        judge="everything",
    ),
    Mutant(
        name="cuts-without-a-pause",
        breaks="No marker is written while the nodes read a cut.",
        needs="A commit on slow disks during the last cut before a failover.",
        edits=(edit("quorumlog.node.coordination.marker_tasks:MarkerTasks.pause", ("if self._started_at:", "if False:")),),
        seeds=24,
        judge="failover",
    ),
    Mutant(
        name="mirror-withholds-nothing",
        breaks="A commit marker enters the copy only with the rest of its transaction.",
        needs="A commit after the last cut before a failover.",
        edits=(edit("quorumlog.node.features.mirror.led:LedCopy.move_cut", ("withheld.cut = end", "withheld.cut = None")),),
        seeds=6,
        judge="failover",
    ),
    Mutant(
        name="sync-overwrites-a-cut",
        breaks="A group that commits in transactions gets its offsets only from cuts.",
        needs="A sync after the last cut before a failover.",
        edits=(
            edit(
                "quorumlog.node.features.mirror.offsets:PositionCopier._write",
                ("group_id in self._cut.groups", "False"),
            ),
        ),
        seeds=24,
        judge="failover",
    ),
)
