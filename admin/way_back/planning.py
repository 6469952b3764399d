"""Compares the topics of both clusters with the journal, and finds what one pass of the copy has to do. It writes nothing."""

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from uuid import UUID

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.consent import require_consent
from quorumlog.admin.errors import InvalidInput, NotFound, partly
from quorumlog.admin.metadata import Topic
from quorumlog.admin.records.continuity import RecordsDeleted
from quorumlog.admin.records.history import Diverged, StoredPosition, resume
from quorumlog.admin.records.positions import Span
from quorumlog.admin.topics import Watermarks
from quorumlog.admin.wording import counted, join_limited
from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC
from quorumlog.wire.ids import NO_TOPIC_ID, TopicPartition
from quorumlog.wire.lineage import Fork
from quorumlog.wire.reports import LINEAGE, forks_in

from . import checks
from .batches import stored_batches
from .checks import BEGIN_AGAIN, CannotContinue
from .journal import Journal
from .progress import Head, Progress, begin

CREATE, ADD_PARTITIONS, APPEND = "create", "add partitions", "append"
EMPTY = Watermarks(0, 0)
Logs = Mapping[TopicPartition, Watermarks]


@dataclass(frozen=True, slots=True)
class TopicPlan:
    """What one pass does for a topic. `wanted` has the partitions with new offsets."""

    source: Topic
    action: str
    partitions: dict[int, Progress]
    wanted: dict[int, Span]
    began_ms: int
    tombstones_ms: int | None  # how long the source keeps them, if the topic is compacted and has new offsets

    @property
    def offsets(self) -> int:
        return sum(span.count for span in self.wanted.values())


class Planner:
    """Plans the passes of one run, and keeps the progress of each partition between them. Its methods raise AdminError."""

    def __init__(
        self,
        admin: Admin,
        to_admin: Admin,
        patterns: Sequence[str],
        journal: Journal,
        notify: Callable[[str], None],
        *,
        allows_loss: bool,
    ) -> None:
        self._admin = admin
        self._to_admin = to_admin
        self._patterns = patterns
        self._journal = journal
        self._notify = notify
        self._allows_loss = allows_loss
        self._known: dict[str, Progress] = {}  # by key

    def plan(self) -> list[TopicPlan]:
        """Return the plan for each selected topic. Raises CannotContinue, with all topics that cannot be continued."""
        began_ms = round(1000 * time.time())
        sources = self._selected()
        cluster = self._to_admin.metadata()
        targets = {source.name: cluster.topics[source.name] for source in sources if source.name in cluster.topics}
        logs = self._admin.topics.watermarks([place for source in sources for place in source.places()], committed=True)
        target_logs = self._to_admin.topics.watermarks([place for target in targets.values() for place in target.places()])
        plans = []
        refusals: list[str] = []
        for source in sources:
            target = targets.get(source.name)
            try:
                partitions = self._progress_of(source, target, cluster.cluster_id, target_logs, began_ms)
                plans.append(self._plan_topic(source, target, partitions, logs, began_ms))
            except CannotContinue as error:
                refusals += error.details or [str(error)]
        if refusals:
            raise CannotContinue("the copy cannot continue onto these topics of the target").with_details(refusals)
        return plans

    def require_tombstones(self, plan: TopicPlan, number: int, end: int) -> None:
        """Raise CannotContinue if compaction may have removed an uncopied tombstone of a partition below the offset `end`."""
        head = plan.partitions[number].head
        if plan.tombstones_ms is not None and head.end and 1000 * time.time() - head.read_ms > plan.tombstones_ms:
            partition = TopicPartition(plan.source.name, number)
            offsets = range(head.position, end)
            if checks.has_removed_records(offsets, stored_batches(self._admin, partition, offsets)):
                raise checks.missed_deletions(partition)

    def check_deleted(self, plan: TopicPlan, partition: TopicPartition, offsets: range) -> None:
        """Refuse to continue after deleted offsets, if the target has earlier records and would get a gap.

        Raises CannotContinue for a compacted topic, whose tombstones may be missing, and otherwise ConsentNeeded.
        """
        if not plan.partitions[partition.partition].head.end:
            return
        if plan.tombstones_ms is not None:
            raise checks.missed_deletions(partition)
        loss = str(RecordsDeleted(partition, offsets))
        require_consent([loss], is_given=self._allows_loss, outcome="the copy has stopped")
        self._notify(loss)

    def _confirm_arrivals(self, partition: TopicPartition, progress: Progress, target_end: int) -> None:
        """Advance the progress to the target's end, after checking that the records up to there are the planned ones."""
        checks.require_records(partition, needed_end=progress.head.end, target_end=target_end)
        if arrived := range(progress.head.end, target_end):
            checks.check_own(partition, progress.head, arrived, stored_batches(self._to_admin, partition, arrived))
            progress.confirm(target_end)

    def _selected(self) -> list[Topic]:
        """Return the topics to copy, and report those that are left out."""
        topics = self._admin.topics.all()
        names, left_out = checks.selected_topics(topics, self._patterns)
        if not names:
            raise NotFound(f"no topic that can be copied matches {join_limited(list(map(repr, self._patterns)))}")
        if left_out := [name for name in left_out if name != SCHEMAS_TOPIC]:
            self._notify(f"left out, unless --topics has the exact name: {join_limited(left_out)}")
        return [topics[name] for name in names]

    def _progress_of(
        self, source: Topic, target: Topic | None, cluster_id: str | None, target_logs: Logs, now_ms: int
    ) -> dict[int, Progress]:
        """Return the progress of each partition, advanced to what the target has now."""
        if target and target.id == source.id:
            raise InvalidInput(f"both clusters have the same topic {source.name!r}: give the old one with --to-bootstrap-server")
        if target and len(target.partitions) > len(source.partitions):
            count = counted(len(target.partitions), "partition")
            raise CannotContinue(f"{source.name}: it has {count} at the target, and {len(source.partitions)} here. {BEGIN_AGAIN}")
        target_id = None if target is None else target.id or NO_TOPIC_ID
        forks = None
        partitions = {}
        refusals = []
        for partition in source.places():
            key = f"{source.id}/{cluster_id}/{target_id}/{partition.partition}"
            target_end = target_logs.get(partition, EMPTY).end
            progress = self._known.get(key) or self._journal.load(key)
            # Before Kafka 2.8, a topic that was created again has the same id.
            if progress and target_id == NO_TOPIC_ID and target_end == 0 < progress.head.end:
                progress = None
            try:
                if progress is None:
                    forks = self._lineage(source.name) if forks is None else forks
                    progress = self._begin(key, partition, forks, target_id, target_end, now_ms)
                self._confirm_arrivals(partition, progress, target_end)
                partitions[partition.partition] = self._known[key] = progress
            except CannotContinue as error:
                refusals.append(str(error))
        if refusals:
            raise CannotContinue(source.name).with_details(list(dict.fromkeys(refusals)))
        return partitions

    def _lineage(self, name: str) -> Sequence[Fork]:
        report = self._admin.transport.persist(lambda: self._admin.configs.state(Resource.topic(name), LINEAGE.name))
        return forks_in(report) if report else ()

    def _begin(
        self, key: str, partition: TopicPartition, forks: Sequence[Fork], target_id: UUID | None, target_end: int, now_ms: int
    ) -> Progress:
        """Return the progress of a partition that the journal does not know, which begins at the promotion."""
        if target_id == NO_TOPIC_ID and not target_end:  # without ids, an empty partition may be that of a new topic
            target_id = None
        promotion = checks.promotion_offset(partition, forks, target_id, target_end)
        if later := range(promotion, target_end):
            checks.check_unused(partition, later, stored_batches(self._to_admin, partition, later))
        promoted_ms = self._promotion_time(partition, promotion) if promotion else now_ms
        return begin(key, promotion=promotion, target_end=target_end, promoted_ms=promoted_ms)

    def _promotion_time(self, partition: TopicPartition, promotion: int) -> int:
        """Return the time of the control batch with which the mirror has ended, or 0 if retention has deleted it."""
        first = next(stored_batches(self._admin, partition, range(promotion, promotion + 1)), None)
        return first.header.max_timestamp if first and first.header.is_control else 0

    def _plan_topic(
        self, source: Topic, target: Topic | None, partitions: dict[int, Progress], logs: Logs, began_ms: int
    ) -> TopicPlan:
        """Find the offsets that the target lacks, and check that the source still has what the target needs."""
        name = source.name
        action = CREATE if target is None else ADD_PARTITIONS if len(target.partitions) < len(partitions) else APPEND
        heads = {number: progress.head for number, progress in partitions.items()}
        changed = {number: head for number, head in heads.items() if head.position != logs[TopicPartition(name, number)].end}
        if not changed:
            return TopicPlan(source, action, partitions, {}, began_ms, None)
        self._require_history(source, changed)
        settings = self._admin.configs.of_topic(name)
        tombstones_ms = int(settings["delete.retention.ms"]) if "compact" in settings["cleanup.policy"] else None
        plan = TopicPlan(source, action, partitions, {}, began_ms, tombstones_ms)
        for number, head in changed.items():
            partition = TopicPartition(name, number)
            log = logs[partition]
            if log.start > head.position:
                self.check_deleted(plan, partition, range(head.position, log.start))
            if log.end > head.position:  # a new leader can report an earlier end
                self.require_tombstones(plan, number, log.end)
                plan.wanted[number] = Span(max(head.position, log.start), log.end)
        return plan

    def _require_history(self, source: Topic, heads: Mapping[int, Head]) -> None:
        """Raise CannotContinue if the source has lost copied records, through a restore or an unclean leader election."""
        positions = {
            number: StoredPosition(head.position, source.id.hex, head.epoch, head.epoch_offset)
            for number, head in heads.items()
            if head.position > head.promotion
        }
        resumed, errors = partly(lambda: resume(self._admin, source.name, positions))
        for failure in errors.values():
            if not isinstance(failure, Diverged):
                raise failure
        if lost := sorted({*errors, *(number for number in resumed if resumed[number].offset < positions[number].offset)}):
            raise CannotContinue(f"{source.name}-{lost[0]}: this cluster has lost records that were copied. {BEGIN_AGAIN}")
