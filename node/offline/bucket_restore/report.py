"""What a restore will restore, up to when, and what it cannot. The fields of `RestoreReport` are those of `--output json`."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from itertools import groupby
from typing import Any

from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC, TRANSACTIONS_TOPIC
from quorumlog.metadata.old_levels import DISASTER_RECOVERY
from quorumlog.wire.ids import TopicIdPartition
from quorumlog.wire.wording import counted, join_limited

from .copied import CopiedPartition
from .cut import CommittedTransaction, ConsistentCut
from .image import reduced_topics, setting_changes
from .in_doubt import InDoubtTransactions, expired_markers, unchecked_commits
from .left_behind import left_behind
from .plan import RestorePlan
from .survey import BackupForm, SourcePartition, Survey

YEAR_10000_MS = 253_402_300_800_000
PARTIAL_NAMED_MAX = 100


@dataclass(slots=True)
class RestoreReport:
    """The summary of a restore for the operator: the two clusters, the restored topics, and all that is not restored."""

    source: str  # the URL of the old prefix
    source_cluster_id: str
    cluster_id: str
    nodes: list[int]
    metadata_ms: int  # when the restored metadata was saved
    users: int
    acls: int
    quotas: int
    topics: list[dict[str, Any]]
    notes: list[str]  # remarks that do not make the restore incomplete
    left_out: list[str]  # data that is not restored, or possibly not, apart from `damage`
    damage: list[str]  # objects that are missing or damaged
    groups: int | None = None  # this count and the next are known only after the copy
    aborted_transactions: int | None = None

    @property
    def is_complete(self) -> bool:
        """Whether the report names no lost data and no damaged object."""
        return not (self.left_out or self.damage)

    def lines(self) -> Iterator[str]:
        """Yield the whole report as lines of text."""
        yield f"cluster {self.source_cluster_id} in {self.source} -> cluster {self.cluster_id}, nodes {self.nodes}"
        rules = f"{counted(self.users, 'user')}, {counted(self.acls, 'ACL')}, {counted(self.quotas, 'quota')}"
        yield f"metadata of {_time(self.metadata_ms)}: {rules}"
        yield "whatever was revoked or deleted after its last upload comes back: revoke or delete it again"
        if not any(topic["topic"] == SCHEMAS_TOPIC and topic["bytes"] for topic in self.topics):
            yield "the bucket has no schemas: if the old cluster had any, import them first, or their ids are given out again"
        yield "each partition continues at its restored end: if the old cluster had later records, their offsets are used again"
        yield from _table(self.topics)
        yield from self.remarks()

    def changes(self, before: RestoreReport) -> Iterator[str]:
        """Yield the lines of this report that are new or differ from `before`, the report that was printed before the copy."""
        rows = set(map(_row, before.topics))
        remarks = set(before.remarks())
        if topics := [topic for topic in self.topics if _row(topic) not in rows]:
            yield "after the copy, these topics differ from the first table:"
            yield from _table(topics)
        yield from (line for line in self.remarks() if line not in remarks)

    def remarks(self) -> Iterator[str]:
        """Yield the lines with the notes, and with all that is not restored."""
        yield from (f"note: {line}" for line in self.notes)
        yield from (f"not restored: {line}" for line in (*self.left_out, *self.damage))


def report_of(plan: RestorePlan, survey: Survey) -> RestoreReport:
    """Build the report of a restore from its plan and the current state of its survey."""
    image = survey.image
    access = survey.image.access
    notes = [note for _, note in setting_changes(plan, survey) if note] + [
        *_limits(survey),
        *left_behind(image),
        *_offsets(survey),
    ]
    if set(image.brokers) != set(plan.nodes):
        notes.append(f"the old cluster had the nodes {sorted(image.brokers)}: replicas are placed again, without regard to racks")
    if fewer := [f"{topic} (it had {count})" for topic, count in reduced_topics(plan, survey).items()]:
        unseen = ". With so old a bucket, `cluster health` does not warn about this" * (image.level < DISASTER_RECOVERY)
        notes.append(f"these topics get a replication factor of only {len(plan.nodes)}: {', '.join(fewer)}{unseen}")
    by_topic = groupby((source for source in survey.sources if source.topic != TRANSACTIONS_TOPIC), lambda source: source.topic)
    return RestoreReport(
        source=plan.source,
        source_cluster_id=image.cluster_id,
        cluster_id=plan.cluster_id,
        nodes=plan.nodes,
        metadata_ms=plan.metadata_ms,
        users=len({user for user, _ in access.credentials}),
        acls=len(access.acls),
        quotas=len(access.quotas),
        topics=[_topic(name, list(sources)) for name, sources in by_topic],
        notes=notes,
        left_out=[
            *survey.left_out,
            *(f"possibly delayed records that waited in {_deletion(source)}" for source in survey.sources if source.lost_timers),
        ],
        damage=list(survey.damage),
    )


def _limits(survey: Survey) -> Iterator[str]:
    """Yield notes on what a restore cannot have: transactions' records in topics without uploads, and old levels' event ids."""
    has_transactions = TRANSACTIONS_TOPIC in survey.image.topics
    level = survey.image.level
    if has_transactions and any(not source.is_uploaded and source.topic != TRANSACTIONS_TOPIC for source in survey.sources):
        yield "a transaction is restored without its records in topics that were not uploaded"
    if level < DISASTER_RECOVERY and (
        topics := sorted({source.topic for source in survey.sources if source.backup and source.config.quorumlog_dedup_window_ms})
    ):
        yield f"at level {level}, the event ids of records that compaction has removed are lost: {join_limited(topics)}"


def _offsets(survey: Survey) -> Iterator[str]:
    """Yield notes on the topics that begin again at offset 0, and on offsets that the old cluster has deleted meanwhile."""
    if empty := sorted({source.topic for source in survey.sources if source.kind is BackupForm.NONE} - {TRANSACTIONS_TOPIC}):
        yield f"these topics begin again at offset 0: {join_limited(empty)}"
    yield from (f"the restore omits {_deletion(source)}" for source in survey.sources if source.deleted)


def _deletion(source: SourcePartition) -> str:
    """Describe the offsets of a partition that the old cluster has deleted during the restore."""
    return f"offsets {source.deleted[0]} to {source.deleted[-1]} of {source.name}, which the old cluster has deleted meanwhile"


def possible_losses(survey: Survey, partitions: Sequence[CopiedPartition]) -> Iterator[str]:
    """Yield the report's lines about in-doubt transactions, which the cut cannot check and which may be restored in part."""
    if in_doubt := unchecked_commits(survey, partitions):
        traces = {copied.source.partition_id: copied.progress.trace for copied in partitions}
        last = sorted(
            f"{_names(survey, [tp])} (producer {traces[tp].unchecked_producer_id} at {_time(traces[tp].unchecked_ms)})"
            for tp in in_doubt.may_have_part
        )
        yield (
            f"possibly parts of transactions from before level {DISASTER_RECOVERY} or from another cluster, "
            f"whose last commits are in {join_limited(last)}: {_unconfirmed(survey, in_doubt)}. "
            "If a group is ahead of their outputs, reset it to an earlier time"
        )
    if in_doubt := expired_markers(survey, partitions):
        yield (
            f"possibly parts of transactions whose markers have expired: {_names(survey, in_doubt.may_have_part)} can have "
            f"delayed records or deletions of them, and {_unconfirmed(survey, in_doubt)}"
        )


def _unconfirmed(survey: Survey, in_doubt: InDoubtTransactions) -> str:
    """Return the clause that names the partitions whose uploads are not confirmed, and says since when or why."""
    uploads = f"the uploads of {_names(survey, in_doubt.may_lack_part)} are not confirmed"
    if survey.image.level < DISASTER_RECOVERY:
        return f"{uploads}, because the old cluster was at level {survey.image.level}"
    since_ms = 0 if survey.coverage is None else min(map(survey.coverage.confirmed_ms().__getitem__, in_doubt.may_lack_part))
    return f"{uploads} after {_time(since_ms)}" if since_ms else uploads


def expected_cut(plan: RestorePlan, survey: Survey) -> Iterator[str]:
    """Yield the notes of a dry run about the transactions that may be incomplete, judging by the upload watermarks.

    The cut itself depends on all records, and so would cost a download of the whole bucket.
    """
    yield from possible_losses(survey, ())
    if survey.image.level < DISASTER_RECOVERY and TRANSACTIONS_TOPIC in survey.image.topics:
        yield f"the old cluster was at level {survey.image.level}: its last transactions can be restored in part"
    if survey.coverage is None or TRANSACTIONS_TOPIC not in survey.image.topics:
        return
    confirmed = survey.coverage.confirmed_ms()
    behind = sorted(filter(survey.coverage.is_behind, confirmed), key=confirmed.__getitem__)
    if uploads := [f"{_names(survey, [tp])} ({_time(confirmed[tp]) if confirmed[tp] else 'never'})" for tp in behind]:
        yield f"these partitions may lack transactions; their uploads were last confirmed: {join_limited(uploads)}"
    since_ms = min(confirmed.values(), default=0)
    which = f"transactions from {_time(since_ms)} on" if since_ms else "transactions"
    fate = "restored in part" if plan.keep_partial_transactions else "left out, with the later records of their partitions"
    yield f"a dry run reads no records: if {which} are incomplete, they will be {fate}"


def losses_of(cut: ConsistentCut, survey: Survey) -> Iterator[str]:
    """Yield the report's lines about the transactions and offsets that the cut removes, or keeps only in part.

    Call it before the cut is applied, while the sources still have their old ends.
    """
    names = partial(_names, survey)

    def since(commits: Iterable[CommittedTransaction]) -> str:
        return _time(min(commit.note.decided_ms for commit in commits))

    if cut.ends:
        yield (
            f"{counted(len(cut.removed), 'transaction')} from {since(cut.removed)} on, because the uploads of "
            f"{names(cut.behind)} were "
            "behind. A restore with --keep-partial-transactions keeps all that the bucket has"
        )
    for source in survey.sources:
        end = cut.ends.get(source.partition_id)
        if end is not None:
            yield (
                f"offsets {end} to {source.end_offset - 1} of {names([source.partition_id])}, "
                "which follow an incomplete transaction"
            )
    if cut.partial:
        yield f"parts of {counted(len(cut.partial), 'transaction')}, because the uploads of {names(cut.behind)} were behind"
    for commit in sorted(cut.partial, key=lambda commit: commit.note.decided_ms)[:PARTIAL_NAMED_MAX]:
        partition_names = names(commit.note.partitions or commit.parts)
        yield f"a part of the transaction of producer {commit.producer_id} at {since([commit])} in {partition_names}"


def _names(survey: Survey, partitions: Iterable[TopicIdPartition]) -> str:
    """Return a sorted, possibly abbreviated list of these partitions as text, each as TOPIC-NUMBER."""
    return join_limited(sorted(f"{survey.image.topic_names.get(topic_id, topic_id)}-{number}" for topic_id, number in partitions))


def _topic(name: str, sources: Sequence[SourcePartition]) -> dict[str, Any]:
    """Return a topic's item of `RestoreReport.topics`: its origin, its bytes, and the offsets and times of each partition."""
    partitions = [
        {
            "partition": source.state.partition,
            "start_offset": source.log.start_offset if source.log else 0,
            "end_offset": source.end_offset,
            "saved_ms": source.log.written_ms if source.log else None,
            "newest_ms": source.extent.newest_ms if source.extent.newest_ms >= 0 else None,
        }
        for source in sources
    ]
    size = sum(source.extent.size for source in sources)
    return {"topic": name, "from": sources[0].kind.value, "bytes": size, "partitions": partitions}


def _table(topics: Iterable[dict[str, Any]]) -> Iterator[str]:
    """Format the topics of a report as aligned lines with a heading."""
    rows = [("TOPIC", "FROM", "PARTITIONS", "OFFSETS", "MB", "NEWEST RECORDS"), *map(_row, topics)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return ("  ".join(map(str.ljust, row, widths, strict=True)).rstrip() for row in rows)


def _row(topic: dict[str, Any]) -> tuple[str, ...]:
    """Return the cells of a topic's row in the report's table."""
    offsets = sum(partition["end_offset"] - partition["start_offset"] for partition in topic["partitions"])
    counts = str(len(topic["partitions"])), str(offsets), f"{topic['bytes'] / 1e6:.1f}"
    return topic["topic"], topic["from"], *counts, _newest_times(topic)


def _newest_times(topic: dict[str, Any]) -> str:
    """Format the range of the times of the newest record in each partition of a topic.

    A single time would hide a partition whose uploads had stopped.
    """
    times = [partition["newest_ms"] for partition in topic["partitions"] if partition["newest_ms"] is not None]
    if not times:
        return "-"
    empty = len(topic["partitions"]) - len(times)
    return " to ".join(dict.fromkeys(map(_time, (min(times), max(times))))) + (f"; none in {empty}" if empty else "")


def _time(wall_ms: int) -> str:
    """Format a time as ISO 8601 in UTC, or as milliseconds if it is beyond the year 9999."""
    if wall_ms >= YEAR_10000_MS:  # a producer may send any number
        return f"{wall_ms} ms"
    return datetime.fromtimestamp(wall_ms / 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
