"""Planted bugs in the removal of tombstones and markers, in the return of a replica that has missed them, and in expiry."""

from .mutant import Edit, Mutant, edit

PURGES = "quorumlog.partitions.replication.purges"
FILTER = "quorumlog.partitions.compaction.record_filter:RecordFilter"


def _in_absences(name: str, breaks: str, needs: str, *edits: Edit, seeds: int) -> Mutant:
    return Mutant(name, breaks, needs, edits, seeds=seeds, judge="absences")


ABSENCES: tuple[Mutant, ...] = (
    Mutant(
        "expires-records-by-default",
        "Age deletes no record of a topic without a retention.",
        "A year without clients.",
        (edit("quorumlog.partitions.log.retention:kept_until_ms", ('float("inf")', "segment.newest_ms + 604_800_000")),),
        seeds=4,
        judge="years",
    ),
    Mutant(
        "expires-offsets-by-default",
        "The offsets of a group expire only if that is set.",
        "A year in which a group has no member.",
        (edit("quorumlog.coordinators.groups.offsets:CommittedOffsets.retention_ms", ("return None", "return 604_800_000")),),
        seeds=4,
        judge="years",
    ),
    Mutant(
        "keeps-a-log-that-missed-deletions",
        "A replica that has missed purged tombstones copies the log again.",
        "An absence, or a snapshot of a disk, that is older than `delete.retention.ms`.",
        (edit(f"{PURGES}:missed_by", ("position.fetch_offset >= log.compaction.purged_to", "True")),),
        seeds=60,
        judge="keyed-outages",
    ),
    _in_absences(
        "does-not-count-purged-tombstones",
        "A log records the end of its last purged tombstone.",
        "An absence in which a key is deleted, and no later marker is purged.",
        edit(f"{FILTER}._kept", ("self.purged_to = offset + 1", "pass")),
        seeds=40,
    ),
    _in_absences(
        "does-not-count-purged-markers",
        "A log records the end of its last purged marker.",
        "An absence that begins during a transaction, and in which no tombstone is purged.",
        edit(f"{FILTER}.compact_batch", ("header.next_offset if header.is_control else self.purged_to", "self.purged_to")),
        seeds=160,
    ),
    _in_absences(
        "purges-at-the-second-compaction",
        "A tombstone stays for `delete.retention.ms`.",
        "Two compactions within that time.",
        edit(f"{FILTER}.compact_batch", (" + self._job.delete_retention_ms", "")),
        seeds=20,
    ),
    Mutant(
        "copies-past-a-purge",
        "A copy begins again if the leader purges records that it has yet to get.",
        "A slow copy, and a purge meanwhile.",
        (edit(f"{PURGES}:has_overtaken", ("log.purge_count != purge_count", "False")),),
        judge="model",
        case="slow-copy",
    ),
)
