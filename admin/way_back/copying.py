"""Runs the passes of the copy onto the old topics, and finally moves the groups."""

import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from types import TracebackType
from typing import Self

from quorumlog.admin.client import Admin
from quorumlog.admin.consent import require_consent
from quorumlog.admin.errors import AdminError
from quorumlog.admin.observer import SILENT, Observer
from quorumlog.admin.records import targets
from quorumlog.admin.records.ages import age_limit_ms, is_too_old, why_too_old
from quorumlog.admin.records.block import Block
from quorumlog.admin.records.gapless import BLOCK_BYTES, BLOCK_RECORDS, TopicReading
from quorumlog.admin.records.history import NO_EPOCH
from quorumlog.admin.records.renumbering import with_translated_notes
from quorumlog.admin.topics import LATEST
from quorumlog.admin.wording import counted, join_limited
from quorumlog.host.waiting import attempts
from quorumlog.metadata.configs.topic import SCRUB_REQUEST
from quorumlog.metadata.features.compaction import COMPACTION_REQUEST
from quorumlog.metadata.growth import GROWTH
from quorumlog.wire.batches import NO_PRODUCER
from quorumlog.wire.ids import TopicPartition

from .checks import CannotContinue, Overtaken
from .groups import move_groups, obstacles, read_groups
from .journal import Journal
from .planning import ADD_PARTITIONS, APPEND, CREATE, Planner, TopicPlan
from .progress import Progress
from .schemas import missing_schemas
from .sending import new_producer_id, send_block

PAUSE_S = 0.5  # between the passes of a copy that follows
REPORT_S = 10.0
MARKERS_S = 10.0  # for the markers of the last transactions of services that have just stopped
ATTEMPTS_MAX = 3  # of a pass that meets the last records of an earlier run


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a run or of its preview: a row for each topic, and the groups that are moved."""

    topics: list[dict[str, object]]
    groups: list[str]


class WayBack:
    """One run of `quorumlog copy --since-promotion`, for a `with` statement. Its methods raise AdminError.

    `topics` are regular expressions. Unless it `is_preview`, a run takes over from any other one in the source cluster.
    """

    def __init__(
        self,
        admin: Admin,
        to_admin: Admin,
        topics: Sequence[str],
        observer: Observer = SILENT,
        *,
        is_preview: bool = False,
        allows_loss: bool = False,
    ) -> None:
        self._admin = admin
        self._to_admin = to_admin
        self._observer = observer
        self._allows_loss = allows_loss
        self._notices: set[str] = set()
        self._copied: Counter[str] = Counter()  # records, by topic
        self._producer_id = NO_PRODUCER
        self._journal = Journal(admin, is_read_only=is_preview)
        self._planner = Planner(admin, to_admin, topics, self._journal, self._notify_once, allows_loss=allows_loss)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None, /) -> None:
        self._journal.close()

    def preview(self, groups: Sequence[str] = ()) -> Outcome:
        """Return what `run` would do, and report what would keep the groups from moving now. It writes nothing."""
        self._require_schemas()
        plans = self._planner.plan()
        for plan in plans:
            if plan.action == CREATE:
                self._new_topic(plan)
            else:
                self._target_size_max(plan.source.name)
        names = [plan.source.name for plan in plans]
        states = read_groups(self._admin, self._to_admin, groups, names, self._notify_once) if groups else []
        reasons = [reason for state in states for reason in obstacles(state, _by_partition(plans))]
        for reason in [*reasons, *self._waiting_records(plans)]:
            self._notify_once(reason)
        return Outcome([_row(plan) | {"offsets": plan.offsets} for plan in plans], [state.id for state in states])

    def run(self, groups: Sequence[str] = ()) -> Outcome:
        """Copy the committed records that the target lacks, and then move the groups that match these regular expressions."""
        self._require_schemas()
        first_plans = self._plan()
        if groups:
            self._await_markers(first_plans)
        actions = {plan.source.name: plan.action for plan in first_plans}
        plans = self._copy_all(lambda: None)
        rows = [
            _row(plan) | {"action": actions.get(plan.source.name, CREATE), "records": self._copied[plan.source.name]}
            for plan in plans
        ]
        if groups:
            return Outcome(rows, self._move(groups, plans))
        for warning in self._waiting_records(plans):
            self._notify_once(warning)
        return Outcome(rows, [])

    def follow(self, check_stop: Callable[[], None]) -> None:
        """Copy new records, partitions and topics until `check_stop` raises an exception."""
        self._require_schemas()
        reported_s = time.monotonic() - REPORT_S
        while True:
            began_s = time.monotonic()
            self._copy_all(check_stop)
            if time.monotonic() - reported_s >= REPORT_S:
                reported_s = time.monotonic()
                count = counted(self._copied.total(), "record")
                self._observer.notify(f"{count} copied; the target is {reported_s - began_s:.1f} s behind")
            time.sleep(PAUSE_S)
            check_stop()

    def _require_schemas(self) -> None:
        """Raise ConsentNeeded if the target lacks schemas that the copied records may need."""
        missing = missing_schemas(self._admin, self._to_admin)
        require_consent(missing, is_given=self._allows_loss, outcome="nothing was copied")
        for sentence in missing:
            self._notify_once(sentence)

    def _plan(self) -> list[TopicPlan]:
        try:
            return self._planner.plan()
        except CannotContinue, Overtaken:
            self._journal.require_ownership()  # the unknown records may be those of a later run
            raise

    def _copy_all(self, check_stop: Callable[[], None]) -> list[TopicPlan]:
        """Make one pass over all topics, and return their plans."""
        for _ in range(ATTEMPTS_MAX - 1):
            try:
                return self._make_pass(check_stop)
            except Overtaken:
                time.sleep(PAUSE_S)
        return self._make_pass(check_stop)

    def _make_pass(self, check_stop: Callable[[], None]) -> list[TopicPlan]:
        plans = self._plan()
        prepared: set[str] = set()
        for _ in attempts(self._to_admin.transport.timeout_s, pause_s=0.1):  # a broker can learn of a new topic late
            unprepared = [plan for plan in plans if plan.action != APPEND]
            for plan in unprepared:
                if plan.source.name not in prepared:
                    self._prepare(plan)
                    prepared.add(plan.source.name)
            if not unprepared:
                break
            plans = self._plan()
        if missing := [plan.source.name for plan in plans if plan.action != APPEND]:
            raise AdminError(f"the target does not show all partitions of {join_limited(missing)} yet; repeat the command")
        for plan in plans:
            if plan.wanted:
                self._copy_topic(plan, check_stop)
            for number, progress in plan.partitions.items():
                if number not in plan.wanted:
                    progress.head.read_ms = plan.began_ms
        return plans

    def _prepare(self, plan: TopicPlan) -> None:
        """Create the topic or the partitions that were added since the promotion."""
        name = plan.source.name
        if plan.action == ADD_PARTITIONS:
            self._to_admin.topics.add_partitions(name, len(plan.partitions))
        else:
            new = self._new_topic(plan)
            self._to_admin.topics.create(name, partitions=new.partitions, replication_factor=new.replicas, configs=new.settings)

    def _new_topic(self, plan: TopicPlan) -> targets.NewTarget:
        """Plan a topic with the source's own settings, as far as the target accepts them, and report the others."""
        source = plan.source
        own = targets.own_settings(self._admin, source.name)
        settings = {key: value for key, value in own.items() if key not in (SCRUB_REQUEST, COMPACTION_REQUEST, GROWTH)}
        new = targets.plan_topic(
            self._to_admin,
            source.name,
            partitions=len(source.partitions),
            replicas=source.replication_factor,
            settings=settings,
            largest=0,
        )
        new.keep_as_long_as(self._admin.configs.of_topic(source.name))
        for note in new.notes:
            self._notify_once(f"{source.name}: {note}")
        return new

    def _target_size_max(self, name: str) -> int:
        """Return the max.message.bytes of a topic at the target, and warn if the topic replaces timestamps."""
        settings = self._to_admin.configs.of_topic(name)
        if settings.get("message.timestamp.type") == "LogAppendTime":
            self._notify_once(f"{name}: records get the time of the copy, because the target has LogAppendTime")
        return int(settings[targets.SIZE_MAX])

    def _copy_topic(self, plan: TopicPlan, check_stop: Callable[[], None]) -> None:
        """Append the wanted records of a topic to the target, and save the progress."""
        name = plan.source.name
        size_max = self._target_size_max(name)
        limit_ms = age_limit_ms(self._to_admin.configs.of_topic(name))
        reading = TopicReading(self._admin, name, plan.wanted, SILENT.notify)
        record_ends: dict[int, int] = {}
        with self._observer.progress(name, plan.offsets) as advance:
            for blocks in _cycles(reading.blocks()):
                check_stop()
                self._require_no_deletions(plan, reading)
                if limit_ms is not None and any(is_too_old(block.times_ms[0], limit_ms) for block in blocks):
                    raise AdminError(f"at the target, {why_too_old(name, limit_ms)}; then repeat the command")
                self._send_cycle(plan, blocks, size_max)
                record_ends |= {block.partition: block.offsets[-1] + 1 for block in blocks}
                self._copied[name] += sum(map(len, blocks))
                advance(sum(map(len, blocks)))
        self._require_no_deletions(plan, reading)
        for number, span in plan.wanted.items():
            self._planner.require_tombstones(plan, number, span.end)
            progress = plan.partitions[number]
            progress.complete(span.end, plan.began_ms)
            if number in record_ends:
                epoch = reading.epochs[number]
                progress.head.epoch = NO_EPOCH if epoch is None else epoch
                progress.head.epoch_offset = record_ends[number]
        self._journal.save(plan.partitions[number] for number in plan.wanted)

    def _require_no_deletions(self, plan: TopicPlan, reading: TopicReading) -> None:
        """Check the offsets that retention has deleted during the copy, before later records are sent."""
        for partition, offsets in reading.deleted:
            self._planner.check_deleted(plan, partition, offsets)

    def _send_cycle(self, plan: TopicPlan, blocks: Sequence[Block], size_max: int) -> None:
        """Send one block to each of some partitions. The plan is saved first, so that a later run knows what may have arrived."""
        name = plan.source.name
        for block in blocks:
            self._planner.require_tombstones(plan, block.partition, block.offsets[-1] + 1)
            progress = plan.partitions[block.partition]
            if progress.head.producer_id == NO_PRODUCER:
                progress.head.producer_id = self._own_producer_id()
            progress.plan(block.offsets)
        self._journal.save(plan.partitions[block.partition] for block in blocks)
        for block in blocks:
            progress = plan.partitions[block.partition]
            translated = with_translated_notes(block, lambda number, offset: plan.partitions[number].translate(offset))
            send_block(self._to_admin, name, translated, progress.head, size_max)
        ends = self._to_admin.topics.offsets([TopicPartition(name, block.partition) for block in blocks], LATEST)
        for block in blocks:
            progress = plan.partitions[block.partition]
            expected_end = progress.head.end + len(block)
            end = ends[TopicPartition(name, block.partition)]
            if end != expected_end:  # the next plan finds out who has written
                raise Overtaken(f"{name}-{block.partition} ends at offset {end} at the target, and not at {expected_end}")
            progress.confirm(expected_end)

    def _own_producer_id(self) -> int:
        if self._producer_id == NO_PRODUCER:
            self._producer_id = new_producer_id(self._to_admin)
        return self._producer_id

    def _await_markers(self, plans: Sequence[TopicPlan]) -> None:
        """Wait a short time until no selected partition has an open transaction."""
        partitions = _by_partition(plans)
        for _ in attempts(MARKERS_S, pause_s=0.1):
            if self._admin.topics.offsets(partitions, LATEST, committed=True) == self._admin.topics.offsets(partitions, LATEST):
                return

    def _move(self, patterns: Sequence[str], plans: Sequence[TopicPlan]) -> list[str]:
        """Move all selected groups, or none if the services still use one of the clusters, and return their ids.

        The ends are read after the offsets. If they are the copied ones, the target has the results of all consumed records.
        """
        partitions = _by_partition(plans)
        groups = read_groups(self._admin, self._to_admin, patterns, [plan.source.name for plan in plans], self._notify_once)
        reasons = [reason for group in groups for reason in obstacles(group, partitions)]
        reasons += [f"{warning}; wait, or cancel them" for warning in self._waiting_records(plans)]
        ends = self._admin.topics.offsets(_by_partition(self._plan()), LATEST)
        copied_ends = {partition: progress.head.position for partition, progress in partitions.items()}
        if busy := sorted(partition for partition, end in ends.items() if end != copied_ends.get(partition)):
            reasons.append(f"this cluster has new records or an open transaction in {join_limited(busy)}; stop the producers")
        if reasons:
            raise AdminError("the committed records are copied, but no group was moved").with_details(reasons)
        self._journal.require_ownership()
        move_groups(self._to_admin, groups, partitions)
        return [group.id for group in groups]

    def _waiting_records(self, plans: Sequence[TopicPlan]) -> list[str]:
        """Return a sentence for each topic with delayed records that are not due yet."""
        names = (plan.source.name for plan in plans)
        return [warning for name in names if (warning := self._admin.delays.left_out(name, self._admin.configs.of_topic(name)))]

    def _notify_once(self, text: str) -> None:
        if text not in self._notices:
            self._notices.add(text)
            self._observer.notify(text)


def _cycles(blocks: Iterable[Block]) -> Iterator[list[Block]]:
    """Group consecutive blocks of different partitions, so that one save of the journal serves them all."""
    gathered: dict[int, Block] = {}
    count = size = 0
    for block in blocks:
        if block.partition in gathered or count >= BLOCK_RECORDS or size >= BLOCK_BYTES:
            yield list(gathered.values())
            gathered = {}
            count = size = 0
        gathered[block.partition] = block
        count += len(block)
        size += sum(len(value or b"") for value in block.values)
    if gathered:
        yield list(gathered.values())


def _by_partition(plans: Iterable[TopicPlan]) -> dict[TopicPartition, Progress]:
    return {TopicPartition(plan.source.name, number): progress for plan in plans for number, progress in plan.partitions.items()}


def _row(plan: TopicPlan) -> dict[str, object]:
    return {"topic": plan.source.name, "partitions": len(plan.partitions), "action": plan.action}
