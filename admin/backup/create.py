"""Adds what is new in a cluster to a backup."""

import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource, values_of
from quorumlog.admin.errors import AdminError, partly
from quorumlog.admin.groups import Commit
from quorumlog.admin.left_behind import Omission, find, losses_in
from quorumlog.admin.observer import SILENT, Observer
from quorumlog.admin.permissions import has_cluster_permission
from quorumlog.admin.records import targets
from quorumlog.admin.records.gapless import TopicReading, stable_spans
from quorumlog.admin.records.positions import Span
from quorumlog.admin.records.tombstones import may_be_purged
from quorumlog.admin.shares import SHARE
from quorumlog.admin.topics import EARLIEST
from quorumlog.admin.units import size_text
from quorumlog.admin.wording import join_limited
from quorumlog.metadata.features.all_state_kinds import state_kinds
from quorumlog.metadata.features.delays import WAITING_RECORDS
from quorumlog.metadata.features.state_kind import CopyMethod, CopyOutcome
from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC
from quorumlog.wire.acls import Operation
from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.identity import ClusterIdentity, updated_pin
from quorumlog.wire.ids import TopicPartition

from . import deletions, generations
from .blocks import DamagedFile
from .catalogue import (
    BACKUP,
    CLUSTER,
    FORMAT_WITH_EARLIER,
    FORMAT_WITH_WAITING,
    Backup,
    Catalogue,
    DiskError,
    PartitionCopy,
    Settings,
    TopicCopy,
    chosen,
)
from .completeness import losses_of
from .continuation import next_offsets
from .cut import Ambiguous, Offsets
from .cutting import Commits, Cut, take_cut
from .files import TopicWriter
from .history import Generation, History, TopicState, present_state
from .objects import StoreError
from .positions import groups_of, update_positions
from .purges import REPARTITION, MissedRecords, missed_records, streams_applications
from .retention import CLUSTER_NAMES
from .rules import add_rules
from .settings import read_settings
from .source import checked_source, id_of, implied_source
from .subscriptions import read_subscriptions, with_hidden_urls
from .tenants import read_tenants
from .waiting import delete_waiting, save_waiting, stored_generations

__all__ = ["Creation"]

INTERNAL = ("__consumer_offsets", "__transaction_state", "__share_group_state")
SAVE_S = 15.0  # at most this much is read again after an interruption
PASS_S = 10.0  # while a pass takes longer, compaction can remove what it has not read yet
CUTS_MAX = 5
TORN = "transactions may be restored in part, or without their group offsets"
MISSED_TOMBSTONES = (
    "a restore may bring back deleted keys, because the run read the topic for longer than its tombstones last; "
    "raise delete.retention.ms, and back it up again"
)


@dataclass(frozen=True, slots=True)
class Work:
    """The offset ranges that one backup run must read from one topic."""

    topic: TopicCopy
    wanted: dict[int, Span]
    is_compacted: bool
    replaces: bool  # the topic is copied again from its start, and the present copy becomes an earlier one
    began_ms: int
    tombstones_ms: int | None = None  # how long a compacted topic keeps them
    expires_ms: int | None = None  # the least age at which retention deletes records

    @property
    def offsets(self) -> int:
        """The number of offsets to read, in all partitions together."""
        return sum(span.end - span.start for span in self.wanted.values())


class Creation:
    """One run of `quorumlog backup create`, which adds a cluster's new records and its present state to a backup.

    `problems` names the topics that could not be read; the others are complete.

    `left_out` has what the backup lacks, by topic or CLUSTER. Generations and earlier copies of compacted topics are kept for
    `keep_earlier_ms` after they were replaced; by default for ever.
    """

    def __init__(
        self,
        admin: Admin,
        catalogue: Catalogue,
        patterns: Sequence[str] = (),
        observer: Observer = SILENT,
        *,
        keep_earlier_ms: int | None = None,
    ) -> None:
        """Load the existing backup, if there is one, and select the topics.

        Hold `locked(catalogue.root)` from here to the end of `run`. Raises AdminError.
        """
        self._admin = admin
        self._catalogue = catalogue
        self._notify = observer.notify
        self._progress = observer.progress
        cluster = admin.metadata()
        self.backup = catalogue.load() if (catalogue.root / BACKUP).exists() else Backup(cluster.cluster_id or "")
        self._history = History(catalogue)
        self._pinned = self._history.index.source or implied_source(catalogue, self.backup)
        self._check_source()
        topics = [topic for topic in cluster.topics.values() if topic.name not in INTERNAL]
        self._replicas = {topic.name: topic.replication_factor for topic in topics}
        self._brokers = set(cluster.brokers)
        replica_nodes = {
            node for topic in cluster.topics.values() for partition in topic.partitions for node in partition.replicas
        }
        self._down_brokers = sorted(replica_nodes - self._brokers)
        self._settings = catalogue.load_settings() or Settings()
        self._patterns = patterns
        self._works: dict[str, Work] = {}  # of the topics that this run has read without a problem
        self._records_before: dict[str, int] = {}
        self._copied_again: set[str] = set()  # the topics that this run began again, because it may have missed a tombstone
        self._deleted: dict[TopicPartition, list[range]] = {}  # offsets that the cluster deleted before this run read them
        self._is_consistent = True
        self._with_markers: set[str] = set()  # topics that are not compacted, and in which the run read offsets without records
        self.names = chosen(list(self._replicas), patterns)
        self.problems: list[str] = []
        self.left_out: dict[str, list[Omission]] = {CLUSTER: []}
        self._waiting_counts: dict[str, int] = {}  # of the delayed records at the last cut, by topic
        self._keep_earlier_ms = keep_earlier_ms
        self._wants_all = not patterns or any(set(pattern) & set("*?[") for pattern in patterns)

    @property
    def losses(self) -> list[str]:
        """A sentence for each omission after which a restore could lack records, or have wrong ones."""
        return losses_in(self.left_out)

    def planned(self) -> list[Work]:
        """Return the offsets to read from each selected topic. A topic that cannot be continued is added to `problems`."""
        plans = self._plan_topics(self.names)
        try:
            self._find_left_out()
        except AdminError as error:
            self.problems.append(f"what the backup leaves out is not known: {error}")
        return plans

    def expiring(self) -> list[int]:
        """Return the numbers of the present generations that a complete run would delete because of `keep_earlier_ms`."""
        numbers = [entry.number for entry in self._history.index.entries]
        if self._keep_earlier_ms is None:
            return []
        if self._keep_earlier_ms == 0:  # the run's own generation replaces them all
            return numbers
        return numbers[: self._history.count_expired(round(1000 * time.time()) - self._keep_earlier_ms)]

    def _plan_topics(self, names: Sequence[str]) -> list[Work]:
        plans = []
        owners = {name.lower(): name for name in self.backup.topics}
        for name in names:
            with self._reporting(name):
                self._catalogue.refuse_shared_folder(name, owners.setdefault(name.lower(), name))
                plans.append(self._plan_topic(name))
        return plans

    @contextmanager
    def _reporting(self, name: str) -> Iterator[None]:
        """Add an error of one topic to `problems`, and continue the run without that topic."""
        try:
            yield
        except DiskError, StoreError:
            raise
        except AdminError as error:
            self.problems.append(f"{name}: {error}")
            self._works.pop(name, None)

    def _check_source(self) -> ClusterIdentity:
        """Return the cluster's identity, or raise AdminError if it is another cluster. Call it between reading and saving."""
        seen = checked_source(self._admin, self._catalogue, self._pinned)
        self._pinned = updated_pin(self._pinned, seen)
        return seen

    def _find_left_out(self) -> None:
        """Record in `left_out` the state of the cluster that a backup cannot contain."""
        omissions = [
            omission
            for state_kind in state_kinds(CopyMethod.FILES, CopyOutcome.LEFT)
            for omission in find(self._admin, CopyMethod.FILES, state_kind, self.names)
        ]
        if omissions:
            self._notify("the advice below on what is left out applies after a restore, not now")
        for omission in omissions:
            self._note(replace(omission, message=f"left out: {omission.message}"), self.left_out[CLUSTER])

    def _note_unreadable(self, message: str) -> None:
        self._note(Omission("unreadable", message), self.left_out[CLUSTER])

    def _note(self, omission: Omission, omissions: list[Omission]) -> None:
        if omission not in omissions:
            omissions.append(omission)
            self._notify(omission.message)

    def run(self) -> list[dict[str, Any]]:
        """Perform the backup, and return a row for each topic with its new and total records and its size."""
        self._catalogue.protect()
        self._history.pin(self._pinned)
        previous_states = self._continue_history()
        if self._wants_all:
            self._note_hidden()
        if not self._history.index.entries:  # so that an interrupted first run has them
            self._add_settings(list(self._admin.groups.all()))
            add_rules(self.backup, self._admin, self._note_unreadable)
        self._copy(self.planned())
        starts = self._share_starts()
        self._add_generation(previous_states, self._read_to_a_cut(), starts)
        if self._keep_earlier_ms is not None:
            self._expire(round(1000 * time.time()) - self._keep_earlier_ms)
        rows = [self._row(work.topic) for _, work in sorted(self._works.items())]
        if self._keep_earlier_ms is None and (size := sum(row["earlier_bytes"] for row in rows)):
            self._notify(f"earlier copies of compacted topics take {size_text(size)}; --keep-earlier limits their age")
        return rows

    def _row(self, topic: TopicCopy) -> dict[str, Any]:
        """Return one topic's row in the result of the run."""
        return {
            "topic": topic.name,
            "partitions": len(topic.partitions),
            "new_records": topic.records - self._records_before[topic.name],
            "records": topic.records,
            "delayed_records": self._waiting_counts.get(topic.name, 0),
            "bytes": topic.size,
            "earlier_bytes": topic.earlier_size,
        }

    def _continue_history(self) -> dict[str, TopicState]:
        """Load the newest generation, and return its topics. What a version up to 0.4 has left becomes a generation first."""
        number = self._history.newest(self.backup)
        if number is not None:
            try:
                newest = self._history.load(number)
            except DamagedFile as error:
                self.problems.append(f"{error}; this run continues from {BACKUP}")
            else:
                self.backup = replace(newest.backup, topics=self.backup.topics, format=self.backup.format)
                self._settings = newest.settings
                return newest.topics
        if self.backup.finished_ms is None and not (self.backup.groups or self._settings.share_starts):
            return {}
        time_ms = self.backup.finished_ms or round(1000 * time.time())
        states = {topic.name: present_state(topic, time_ms) for topic in self._catalogue.intact_topics(self.backup.topics)}
        self._settings.left_out.setdefault(CLUSTER, []).append(Omission("transactions", f"{TORN}: this generation has no cut"))
        self._history.add(Generation(self.backup, self._settings, states), time_ms, is_complete=bool(self.backup.finished_ms))
        return states

    def _copy(self, planned: Sequence[Work]) -> None:
        """Add the planned topics to the backup's documents, and copy their records."""
        self._check_source()
        # A topic is in the list before its first record is in the directory.
        self.backup.topics = sorted({*self.backup.topics, *(work.topic.name for work in planned)})
        for work in planned:
            if not work.replaces:
                self._catalogue.save_topic(work.topic)
        # The earlier losses of a topic stay until it has been read.
        self._settings.left_out |= {name: omissions for name, omissions in self.left_out.items() if omissions or name == CLUSTER}
        self._catalogue.save_settings(self._settings)
        self._catalogue.save(self.backup)
        for work in planned:
            self._records_before[work.topic.name] = work.topic.records
            with self._reporting(work.topic.name):
                self._read_all(work)

    def _read_to_a_cut(self) -> Cut:
        """Take a cut, and copy the records that were written between the first pass and the cut.

        A record after the cut lets compaction remove one before it. So the cut comes last, compacted topics are read first, and
        another cut is taken if that took long and offsets are missing. Another one is also taken if the cluster has deleted
        records that the groups of the cut need. Topics in which that is likely are read before all others. The same holds if
        the delayed records that wait at the cut cannot be determined.
        """
        for _ in range(CUTS_MAX):
            self._copy_new_topics()
            log_starts = self._log_starts()
            cut = take_cut(self._admin, set(self._works), self._commits)
            cut_s = time.monotonic()
            ends: dict[str, dict[int, int]] = {name: {} for name in self._works}
            for (name, number), end in cut.ends.items():
                ends[name][number] = end
            self._drop_deleted([name for name in ends if not ends[name]])
            doubtful = []
            purged = {partition.topic for partition in self._deleted} | {name for name in ends if name.endswith(REPARTITION)}
            for name, work in sorted(self._works.items(), key=lambda item: (item[0] not in purged, not item[1].is_compacted)):
                with self._reporting(name):
                    has_gaps = self._read_up_to(work, ends[name])
                    if has_gaps and work.is_compacted and time.monotonic() - cut_s >= PASS_S:
                        doubtful.append(name)
            missed = self._missed_records(cut, log_starts)
            unsaved = self._save_waiting(cut)
            if not doubtful and not missed and not unsaved:
                break
        for name, reason in unsaved.items():
            message = f"{name}: the backup lacks the delayed records that wait, because {reason}"
            self._note(Omission(WAITING_RECORDS.name, message, is_loss=True), self.left_out[name])
        for records in missed:
            self._note(Omission("deleted records", str(records), is_loss=True), self.left_out[records.partition.topic])
        if missed:
            self.problems.append(
                f"the generation is not complete: {CUTS_MAX} cuts have failed, the last because records were deleted before they "
                "were read. Repeat the command, stop the application, or raise its repartition.purge.interval.ms"
            )
        for name in doubtful:
            message = f"{name}: keys may be missing if they were updated and compacted while the run read its last records"
            self._note(Omission("compacted values", message, is_loss=True), self.left_out[name])
        if cut.doubt:
            is_loss = cut.has_transactions or bool(self._with_markers)
            self._note(Omission("transactions", f"{TORN}: {cut.doubt}", is_loss), self.left_out[CLUSTER])
        if cut.mirrored:
            message = f"{TORN}: a mirror writes {join_limited(list(cut.mirrored))}; a backup of its source avoids that"
            self._note(Omission("transactions", message, not self._with_markers.isdisjoint(cut.mirrored)), self.left_out[CLUSTER])
        if uncertain := list(self._works) if cut.doubt or cut.mirrored else doubtful:
            self._note_running_streams(uncertain)
        return cut

    def _save_waiting(self, cut: Cut) -> dict[str, Ambiguous]:
        """Store the delayed records that wait at the cut. Return the topics for which that needs another cut, with the reason."""
        self._waiting_counts = {}
        delete_waiting(self._catalogue, self._history.next_number)  # those of an interrupted run, or of an earlier cut
        unsaved = {}
        for name, work in list(self._works.items()):
            with self._reporting(name):
                try:
                    count = save_waiting(self._admin, self._catalogue, self._history.next_number, work.topic, cut)
                except Ambiguous as reason:
                    unsaved[name] = reason
                else:
                    self._waiting_counts[name] = count
        if any(self._waiting_counts.values()):
            self._raise_format(FORMAT_WITH_WAITING)
        return unsaved

    def _raise_format(self, least: int) -> None:
        if self.backup.format < least:
            self.backup.format = least
            self._catalogue.save(self.backup)

    def _log_starts(self) -> Offsets:
        """Fetch the first offset of each partition that the run has read, if the partition still has a leader."""
        topics = self._admin.metadata().topics
        partitions = [partition for name in self._works.keys() & topics.keys() for partition in topics[name].leaders()]
        starts, _ = partly(lambda: self._admin.topics.offsets(partitions, EARLIEST))
        return {partition: start or 0 for partition, start in starts.items()}

    def _missed_records(self, cut: Cut, log_starts: Offsets) -> list[MissedRecords]:
        """Return the records that the groups of the cut need, and that were deleted before the run could read them."""
        deleted = {partition: ranges for partition, ranges in self._deleted.items() if partition.topic in self._works}
        return missed_records(cut, deleted, log_starts=log_starts, later_commits=self._commits()) if deleted else []

    def _note_running_streams(self, uncertain_topics: Sequence[str]) -> None:
        """Mark the generation as inconsistent if a running Kafka Streams application has its state in one of these topics."""
        running = [group.id for group in self._admin.groups.all().values() if group.state not in ("empty", "dead")]
        if applications := streams_applications(running, uncertain_topics):
            self._is_consistent = False
            message = f"the generation is not complete: the state of {join_limited(applications)} may not match its offsets"
            self._note(Omission("transactions", message, is_loss=True), self.left_out[CLUSTER])

    def _drop_deleted(self, names: Sequence[str]) -> set[str]:
        """Return those of these topics that the cluster has deleted, and continue the run without them."""
        errors = self._admin.metadata(names).errors if names else {}
        deleted = {name for name, error in errors.items() if error.code is ErrorCode.unknown_topic_or_partition}
        for name in sorted(deleted & self._works.keys()):
            self._notify(f"{name}: it was deleted during the run; the backup keeps its records, and earlier runs' group offsets")
            del self._works[name]
        return deleted

    def _copy_new_topics(self) -> None:
        """Copy the selected topics that were created during the run, because transactions of the cut may have written to them."""
        topics = self._admin.metadata().topics
        self._replicas |= {name: topic.replication_factor for name, topic in topics.items() if name not in INTERNAL}
        if added := sorted(set(chosen(list(self._replicas), self._patterns)) - set(self.names)):
            self.names += added
            self._copy(self._plan_topics(added))

    def _read_up_to(self, work: Work, ends: Mapping[int, int]) -> bool:
        """Continue the copy of a topic up to the ends of a cut, and return whether some of the new offsets have no record."""
        topic = work.topic
        if not ends.keys() >= topic.partitions.keys():
            raise AdminError("it was deleted during the run, or a partition has no leader. Repeat the command")
        if ends == {number: copied.next for number, copied in topic.partitions.items()}:
            return False
        began_ms = round(1000 * time.time())
        spans = self._missing_spans(topic)
        if not spans.keys() >= ends.keys():
            raise AdminError("the topic was deleted and created again during the run")
        wanted = {
            number: Span(spans[number].start, max(spans[number].start, end), spans[number].epoch) for number, end in ends.items()
        }
        for number, span in wanted.items():
            if unread := range(topic.partitions[number].next, span.start):
                self._deleted.setdefault(TopicPartition(topic.name, number), []).append(unread)
        return self._read(replace(work, wanted=wanted, replaces=False, began_ms=began_ms))

    def _add_generation(self, previous_states: Mapping[str, TopicState], cut: Cut, starts: Commits) -> None:
        """Read the rules and settings, and store them with the cut as a new generation."""
        old_group_settings = self._settings.resources.get("group", {})
        self._add_settings([*cut.commits, *starts])
        self.problems += add_rules(self.backup, self._admin, self._note_unreadable)
        topic_ids = self._check_source().topic_ids
        gone = self._gone_topics(topic_ids)
        deleted = self._drop_deleted(sorted(gone - topic_ids.keys()))
        for name in sorted(gone & self._works.keys()):
            self.problems.append(f"{name}: it was hidden, or deleted and created again, during the run")
            del self._works[name]
        update_positions(self.backup, self._settings, commits=cut.commits, starts=starts, read=self._works, gone=gone)
        for group in groups_of(self.backup, self._settings, gone) - {*cut.commits, *starts}:
            if group in old_group_settings:
                self._settings.resources["group"].setdefault(group, old_group_settings[group])
        now_ms = round(1000 * time.time())
        states = {name: replace(state, is_deleted=name in deleted) for name, state in previous_states.items()}
        for topic in self._catalogue.intact_topics(sorted(deleted - states.keys())):
            states[topic.name] = replace(present_state(topic, now_ms), is_deleted=True)
        log_starts = self._log_starts()
        for name, work in self._works.items():
            states[name] = self._next_state(work, states.get(name), log_starts, now_ms)
            self._settings.left_out[name] = self.left_out[name]
        for partition, end in sorted(cut.ends.items()):
            if partition.topic in self._works:
                states[partition.topic].ends[partition.partition] = end
                if late := [offsets for offsets in cut.late.get(partition, ()) if offsets[0] < end]:
                    states[partition.topic].late[partition.partition] = late
        if not self.problems:
            self.backup.finished_ms = now_ms
        generation = Generation(self.backup, self._settings, states, cut.has_transactions, topic_ids.get(SCHEMAS_TOPIC))
        self._history.index.source = self._pinned
        others = [name for name, state in states.items() if not state.is_deleted and name not in self._works]
        losses = losses_of(
            self._settings, [*(work.topic for work in self._works.values()), *self._catalogue.intact_topics(others)]
        )
        self._history.add(
            generation, now_ms, is_complete=not self.problems, is_consistent=self._is_consistent, has_losses=bool(losses)
        )
        self._catalogue.save_settings(self._settings)
        self._catalogue.save(self.backup)

    def _next_state(self, work: Work, previous: TopicState | None, log_starts: Offsets, now_ms: int) -> TopicState:
        """Return the state of a topic that the run has read, still without its ends."""
        topic = work.topic
        places = (TopicPartition(topic.name, number) for number in topic.partitions)
        starts = {place.partition: log_starts[place] for place in places if place in log_starts}
        waiting_in = self._history.next_number if self._waiting_counts.get(topic.name) else None
        state = replace(present_state(topic, now_ms), ends={}, starts=starts, expires_ms=work.expires_ms, waiting_in=waiting_in)
        if previous is None:
            return state
        state = replace(state, starts=previous.starts | starts)  # a partition may have no leader now
        erased = deletions.erased_since(self._catalogue.folder(topic.name), topic, previous, state)
        return replace(state, erased=previous.erased | erased)

    def _gone_topics(self, topic_ids: Mapping[str, uuid.UUID]) -> set[str]:
        """Return the copied topics that are deleted, hidden or created again, given the cluster's present topics."""
        unread = [name for name in self.backup.topics if name in topic_ids and name not in self._works]
        copies = [*(work.topic for work in self._works.values()), *self._catalogue.intact_topics(unread)]
        replaced = {topic.name for topic in copies if topic_ids.get(topic.name) != id_of(topic)}
        return replaced | (set(self.backup.topics) - topic_ids.keys())

    def _expire(self, oldest_ms: int) -> None:
        """Delete the generations, delayed records and earlier copies that no restore to `oldest_ms` or a later time needs."""
        self._history.expire(oldest_ms)
        oldest = self._history.index.entries[0].number
        oldest_states = self._history.load(oldest).topics
        for generation in sorted(stored_generations(self._catalogue)):
            if generation < oldest:
                needed = [name for name, state in oldest_states.items() if state.waiting_in == generation]
                delete_waiting(self._catalogue, generation, needed)
        for name, work in self._works.items():
            if any(partition.earlier for partition in work.topic.partitions.values()):
                generations.expire(work.topic, min(oldest_ms, oldest_states[name].time_ms) if name in oldest_states else 0)
                self._catalogue.save_topic(work.topic)
                self._catalogue.remove_leftovers(work.topic)

    def _commits(self) -> Commits:
        """Fetch the committed offsets of all consumer groups."""
        groups = [group.id for group in self._admin.groups.all().values() if group.type != SHARE]
        return self._permitted_offsets(self._admin.groups.commits, groups)

    def _share_starts(self) -> Commits:
        """Fetch the start offsets of all share groups."""
        groups = list(self._admin.groups.all(of_type=SHARE))
        starts = self._permitted_offsets(self._admin.shares.starts, groups)
        return {group: {partition: Commit(start.offset) for partition, start in starts[group].items()} for group in groups}

    def _permitted_offsets[T](
        self, read: Callable[[list[str]], dict[str, dict[TopicPartition, T]]], groups: list[str]
    ) -> dict[str, dict[TopicPartition, T]]:
        """Fetch the offsets of these groups with `read`. A group that the user may not read is reported, and gets no offsets."""
        offsets, errors = partly(lambda: read(groups))
        for group, error in errors.items():
            if not error.is_not_permitted:
                raise error
            self._note_unreadable(f"the backup has no offsets of group {group!r}: {error}")
        return {group: offsets.get(group, {}) for group in groups}

    def _note_hidden(self) -> None:
        """Report that the user may not describe all topics or groups. That is a loss if the whole cluster is to be backed up.

        The probe is a random topic name: it is reported as unknown to a user who may describe all topics, and refused otherwise.
        """
        if any(error.is_not_permitted for error in self._admin.metadata([f"backup-probe-{uuid.uuid4().hex}"]).errors.values()):
            message = "the user may not describe all topics: the backup has only those that it may describe"
            self._note(Omission("unreadable", message, is_loss=not self._patterns), self.left_out[CLUSTER])
        if not has_cluster_permission(self._admin, Operation.DESCRIBE):
            message = "the user lacks DESCRIBE on the cluster: the backup has only the groups that it may describe"
            self._note(Omission("unreadable", message, is_loss=not self._patterns), self.left_out[CLUSTER])

    def _plan_topic(self, name: str) -> Work:
        """Plan the backup of one topic: continue its copy, or begin a new one if compaction may have removed tombstones."""
        now_ms = round(1000 * time.time())
        topic_id = targets.topic_id(self._admin, name)
        described = self._admin.configs.describe(Resource.topic(name))
        values = values_of(described)
        settings = targets.own(described)
        old = self._catalogue.load_topic(name) if name in self.backup.topics else None
        if old is not None and old.id != topic_id:
            raise AdminError(
                "the topic was deleted and created again, replaced by a mirror, or restored since the last run. "
                "Keep this directory for the old records, and back up all topics into another directory from now on"
            )
        self.left_out.setdefault(name, [])
        old_values = {**values, **self._settings.inherited.get(name, {}), **(old.settings if old else {})}
        self._settings.inherited[name] = {key: values[key] for key in CLUSTER_NAMES if key in described and key not in settings}
        is_compacted = "compact" in values["cleanup.policy"]
        # Compaction removes a tombstone delete.retention.ms after the values before it. A run that comes later would never see
        # that the key was deleted.
        limits_ms = [int(each["delete.retention.ms"]) for each in (old_values, values) if "compact" in each["cleanup.policy"]]
        tombstones_ms = min(limits_ms, default=None)
        topic = old or TopicCopy(name, topic_id, read_ms=now_ms)
        replaces = (
            topic.records > 0
            and tombstones_ms is not None
            and may_be_purged(complete_ms=topic.read_ms, retention_ms=tombstones_ms, now_ms=now_ms)
        )
        if replaces:
            self._missing_spans(topic, is_continued=False)  # the new copy must continue the old one
            topic = generations.successor(topic)
        topic.settings = settings
        topic.replicas = self._replicas[name]
        wanted = self._missing_spans(topic, is_continued=not replaces, is_first=name not in self._finished_topics)
        return Work(topic, wanted, is_compacted, replaces, now_ms, tombstones_ms, deletions.expiry_ms(values))

    @cached_property
    def _finished_topics(self) -> set[str]:
        """The topics that an earlier run has read to their ends. In doubt, those are all topics of the backup."""
        number = self._history.newest(self.backup)
        if number is None:
            return set(self.backup.topics if self.backup.finished_ms else ())
        try:
            return set(self._history.load(number).topics)
        except DamagedFile:
            return set(self.backup.topics)

    def _missing_spans(self, topic: TopicCopy, *, is_continued: bool = True, is_first: bool = False) -> dict[int, Span]:
        """Return the offsets of each partition that the backup still lacks.

        If a copy `is_continued`, the records that were deleted since it was last read are reported. Until the first run
        for a topic has finished, a partition without copied records begins at the start of its log, and lacks nothing before it.
        """
        spans = stable_spans(self._admin, topic.name, self._notify)
        starts = next_offsets(self._admin, topic, spans)
        for number, span in spans.items():
            copied = topic.partitions.setdefault(number, PartitionCopy(since_ms=topic.read_ms))
            if is_first and not copied.files:
                copied.next = max(copied.next, span.start)
            if is_continued and copied.next < span.start:
                self._note_unread(topic, number, range(copied.next, span.start))
            is_contiguous = copied.next >= span.start and copied.files
            spans[number] = Span(max(starts.get(number, 0), span.start), span.end, copied.epoch if is_contiguous else None)
        return spans

    def _note_unread(self, topic: TopicCopy, number: int, offsets: range) -> None:
        """Report offsets that were deleted before the run could read them, and store that for a restore."""
        deletions.remember_unread(topic.partitions[number], offsets)
        self._note(deletions.unread_omission(topic.name, number, offsets), self.left_out[topic.name])

    def _read_all(self, work: Work) -> None:
        """Copy the planned records of a topic, and repeat for a compacted topic until a pass is short.

        If a key is updated beyond the end of a long pass, compaction may remove the older record before the pass reads it.
        """
        while True:
            began_s = time.monotonic()
            self._read(work)
            if not work.is_compacted or time.monotonic() - began_s < PASS_S:
                return
            work = replace(self._works[work.topic.name], began_ms=round(1000 * time.time()), replaces=False)
            work = replace(work, wanted=self._missing_spans(work.topic))

    def _read(self, work: Work) -> bool:
        """Copy the planned offsets of a topic, and return whether some have no record.

        If those may have been tombstones of copied keys, the whole topic is copied again. That happens once in a run: if
        reading the topic takes longer than its tombstones last, each further copy would have the same doubt.
        """
        topic = work.topic
        records_before = topic.records
        has_skipped = any(
            topic.partitions[number].files and topic.partitions[number].next < span.start for number, span in work.wanted.items()
        )
        if has_skipped and work.tombstones_ms is not None:
            topic.read_ms = 0  # the next run copies it again, too, if this one is interrupted
        since_ms = topic.read_ms if records_before else round(1000 * time.time())
        writer = self._append(work)
        has_gaps = has_skipped or topic.records - records_before < work.offsets
        if has_gaps and not has_skipped and not work.is_compacted:
            self._with_markers.add(topic.name)
        now_ms = round(1000 * time.time())
        doubt = Omission("deleted keys", f"{topic.name}: {MISSED_TOMBSTONES}", is_loss=True)
        if has_gaps and topic.records and work.tombstones_ms is not None and abs(now_ms - since_ms) > work.tombstones_ms:
            if records_before and topic.name not in self._copied_again:
                writer.save()
                self._copied_again.add(topic.name)
                self._records_before[topic.name] = 0
                topic = generations.successor(topic)
                self._read(
                    replace(
                        work, topic=topic, wanted=self._missing_spans(topic, is_continued=False), replaces=True, began_ms=now_ms
                    )
                )
                return True
            self._note(doubt, self.left_out[topic.name])
        topic.read_ms = work.began_ms
        if work.tombstones_ms is not None and doubt in self.left_out[topic.name]:
            topic.read_ms = min(topic.read_ms, now_ms - work.tombstones_ms)  # so that the next run copies it again
        self._keep_earlier(work)
        writer.save()
        self._catalogue.remove_leftovers(topic)
        self._works[topic.name] = work
        return has_gaps

    def _append(self, work: Work) -> TopicWriter:
        """Append the planned offsets to a topic's files, and save the progress periodically. The caller saves the rest."""
        reading = TopicReading(self._admin, work.topic.name, work.wanted, SILENT.notify)
        if targets.topic_id(self._admin, work.topic.name) != work.topic.id:
            raise AdminError("the topic was deleted and created again during the run")
        self._catalogue.remove_leftovers(self._catalogue.load_topic(work.topic.name))
        writer = TopicWriter(self._catalogue, work.topic)
        saved_s = time.monotonic()
        with self._progress(work.topic.name, work.offsets) as advance:
            for block in reading.blocks():
                writer.append(block)
                copied = work.topic.partitions[block.partition]
                copied.epoch = copied.last_epoch = reading.epochs[block.partition]
                advance(len(block))
                # While records are replaced, the old ones count until the new ones are complete.
                if not work.replaces and time.monotonic() - saved_s > SAVE_S:
                    writer.save()
                    saved_s = time.monotonic()
        for partition, unread in reading.deleted:
            self._deleted.setdefault(partition, []).append(unread)
            self._note_unread(work.topic, partition.partition, unread)
        for number, span in work.wanted.items():
            copied = work.topic.partitions[number]
            if span.end > copied.next:
                # Markers follow the last record. They may be of a later epoch, which a client does not see.
                copied.next = span.end
                copied.epoch = None
        return writer

    def _keep_earlier(self, work: Work) -> None:
        """Update a topic's earlier copies after a pass, and raise the backup's format if any remain."""
        now_ms = round(1000 * time.time())
        if work.replaces:
            generations.complete(work.topic, now_ms)
        if work.topic.earlier_size:
            self._raise_format(FORMAT_WITH_EARLIER)

    def _add_settings(self, groups: Sequence[str]) -> None:
        """Read the settings of brokers and groups, the tenants and the subscriptions into the backup."""
        earlier = self._settings.resources.get("broker", {})
        self._settings.resources = read_settings(self._admin, self._brokers, groups, self._note_unreadable)
        self._settings.tenants = read_tenants(self._admin)
        self._settings.subscriptions = read_subscriptions(self._admin)
        if hidden := with_hidden_urls(self._settings.subscriptions):
            message = f"the URLs of the subscriptions {join_limited(hidden)}: they need ALTER_CONFIGS on their groups"
            self._note(Omission("unreadable", message, is_loss=True), self.left_out[CLUSTER])
        for node in map(str, self._down_brokers):
            self._note_unreadable(f"broker {node} is down: the backup has its settings only if an earlier run has read them")
            if node in earlier:
                self._settings.resources["broker"][node] = earlier[node]
