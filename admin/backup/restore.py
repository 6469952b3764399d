"""Plans the restore of a backup into a running cluster. steps.py carries the plan out.

Record i of a partition gets offset i, because Kafka's protocol cannot choose offsets. The offsets of groups are translated.
"""

import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.consent import require_consent
from quorumlog.admin.errors import AdminError, InvalidInput, if_offered
from quorumlog.admin.left_behind import Omission, losses_in, omitted
from quorumlog.admin.observer import SILENT, Observer
from quorumlog.admin.records import targets
from quorumlog.admin.records.targets import NewTarget
from quorumlog.admin.wording import counted, join_limited, utc_text
from quorumlog.metadata.configs.setting import KAFKA_RETENTION_MS
from quorumlog.metadata.features.core import USERS
from quorumlog.metadata.features.delays import DELAY_ENABLE, WAITING_RECORDS
from quorumlog.metadata.features.growth import GROWTHS
from quorumlog.metadata.features.shares import AUTHORIZATION_REQUIRED, SUBSCRIPTION_HEADERS, SUBSCRIPTION_SECRETS
from quorumlog.metadata.features.state_kind import CopyMethod
from quorumlog.metadata.growth import GROWTH
from quorumlog.registry.records import Record
from quorumlog.registry.state import RegistryState
from quorumlog.wire.delays import DELAYED_UNTIL

from . import deletions, files, generations, retention
from .blocks import DamagedFile
from .catalogue import CLUSTER, NO_SETTINGS, Catalogue, Settings, TopicCopy
from .create import INTERNAL, TORN
from .event_ids import WINDOW, unique_end
from .history import Generation, History, TopicState
from .job import COPYING, DONE, UNKNOWN_ID, Choice, Job, Target
from .progress import Progress
from .rules import missing_denials, plan_acls
from .schema_ids import SCHEMAS, append_to_registry, plan_merge, saved_registry, unreadable_topics, used_ids
from .settings import Change, differing_keys, plan_settings
from .steps import run_steps
from .subscriptions import Subscriptions, plan_subscriptions
from .waiting import Waiting

__all__ = ["Choice", "Restoration", "Target"]

NOT_RESTORED = "nothing was restored"


class Restoration:
    """One restore of a backup into a cluster: call `plan`, and then `run`.

    `notes` says what the plan leaves out; `problems` names what failed although the records were restored.

    `left_out` has the same for programs, by the old name of a topic or CLUSTER.
    """

    def __init__(self, admin: Admin, catalogue: Catalogue, choice: Choice, observer: Observer = SILENT) -> None:
        """Load the backup, and the progress of earlier restores into this cluster.

        Hold `locked(catalogue.root)` from here to the end of `run`, unless the backup is read-only. Raises AdminError.
        """
        self._admin = admin
        self._catalogue = catalogue
        self._choice = choice
        self._observer = observer
        self._cluster = admin.metadata()
        self.backup = catalogue.load()
        self._progress = Progress(catalogue.root, self._cluster.cluster_id)
        self._states = self._progress.load()
        self._history = History(catalogue)
        self._unfinished = self._unfinished_progress()
        self._number = self._generation_number()
        self._generation = None if self._number is None else self._history.load(self._number)
        if self._generation is not None:
            self.backup = replace(self._generation.backup, topics=self.backup.topics)
        settings = catalogue.load_settings() if self._generation is None else self._generation.settings
        self._has_settings = settings is not None
        self._settings = settings or Settings()
        self._with_later_records = self._wants_later_records()
        if self._generation is not None and choice.generation is None:
            self._add_later_settings(self._generation)
        for group, topic, number, offset in self._settings.share_starts:
            self.backup.groups.setdefault(group, {}).setdefault(topic, {})[number] = offset
        self._changes: list[Change] = []
        self._subscriptions: Subscriptions = {}
        self._schema_records: list[Record] = []  # that merge the backup's schemas into those of the cluster
        self._losses: list[Omission] = []  # that concern no single topic
        self.left_out: dict[str, list[Omission]] = {}
        self.notes: list[str] = []
        self.problems: list[str] = []

    @property
    def losses(self) -> list[str]:
        """A sentence for each reason why the planned restore may lack records, or give wrong, unreadable or unprotected ones."""
        return losses_in(self.left_out)

    def _unfinished_progress(self) -> dict[str, Any] | None:
        """Return the progress of a selected topic whose restore from an existing generation was interrupted."""
        for name in self._choice.names(self.backup.topics).values():
            begun = self._saved_progress(name)
            if begun and begun["stage"] != DONE and self._history.has(begun.get("generation")):
                return begun
        return None

    def _generation_number(self) -> int | None:
        """Return the generation to restore: the chosen one, that of an interrupted restore, or the newest."""
        if self._choice.generation is not None:
            if self._choice.until is not None:
                raise AdminError("--generation and --until each say where the records end; give only one of them")
            return self._choice.generation
        return int(self._unfinished["generation"]) if self._unfinished else self._history.newest(self.backup)

    def _wants_later_records(self) -> bool:
        """Return whether the restore goes beyond its generation, because a run has copied records and added no cut for them."""
        if self._generation is None or self._choice.generation is not None:
            return False
        if self._unfinished:
            return bool(self._unfinished.get("with_later_records"))
        for name in self._choice.names(self.backup.topics):
            state = self._generation.topics.get(name)
            if state is None or not state.is_deleted:
                ends = state.ends if state else {}
                if any(copy.next > ends.get(number, 0) for number, copy in self._catalogue.load_topic(name).partitions.items()):
                    return True
        return False

    def _add_later_settings(self, generation: Generation) -> None:
        """Add the inherited retention and the omissions of the topics that are restored beyond the generation."""
        names = [name for name in self.backup.topics if self._with_later_records or name not in generation.topics]
        if names:
            latest = self._catalogue.load_settings() or Settings()
            self._settings.inherited |= {name: latest.inherited[name] for name in names if name in latest.inherited}
            self._settings.left_out |= {name: latest.left_out[name] for name in names if name in latest.left_out}

    def _names(self) -> dict[str, str]:
        """Map the old names of the topics to their new ones. A deleted topic must be asked for."""
        choice = self._choice
        names = choice.names(self.backup.topics)
        if self._generation is None:
            return names
        states = self._generation.topics
        later = [] if choice.generation is None else [name for name in names if name not in states]
        unnamed = [] if choice.patterns or choice.with_deleted or choice.until else sorted(names.keys() - choice.renamed.keys())
        deleted = [name for name in unnamed if name in states and states[name].is_deleted]
        notes = []
        if later:
            notes.append(f"not restored with --generation: {join_limited(later)}, which generation {self._number} lacks")
        if deleted:
            notes.append(
                f"not restored without --topic or --with-deleted: {join_limited(deleted)}, which the cluster had deleted"
            )
        if notes and (len(later) + len(deleted) == len(names) or not set(later).isdisjoint([*choice.patterns, *choice.renamed])):
            raise AdminError("; ".join(notes))
        self.notes += notes
        return {old: new for old, new in names.items() if old not in later and old not in deleted}

    def _note_limits(self, names: Mapping[str, str]) -> None:
        """Add a note for each guarantee that this restore cannot give."""
        generation = self._generation
        if generation is None:
            self.notes.append(f"{TORN}: the last run was interrupted, or made by version 0.4 or earlier")
        elif generation.has_transactions and self._choice.until is not None:
            self.notes.append(f"{TORN}: --until goes by timestamps, unlike --generation")
        elif self._with_later_records and self._choice.until is None:
            message = (
                f"{TORN}: the records after the last cut, such as those of an interrupted run, are restored too; "
                f"--generation {self._number} avoids that"
            )
            self._losses.append(Omission("transactions", message, is_loss=generation.has_transactions))
        elif generation.has_transactions:
            times_ms = {generation.topics[name].time_ms if name in generation.topics else None for name in names}
            if len(times_ms) > 1:
                self._losses.append(
                    Omission("transactions", f"{TORN}: the topics were last read by different runs", is_loss=True)
                )
        if generation is not None and self._number != self._history.index.entries[-1].number:
            self.notes.append(f"generation {self._number} is not the newest: what was revoked or deleted after it comes back")
        if SCHEMAS in names.values() and not if_offered(self._admin.features.level):
            self.notes.append("a registry other than quorumlog's may give out again the schema ids that the backup lacks")

    def _merges_schemas(self, names: Mapping[str, str]) -> bool:
        """Return whether the backup's schemas are selected, and the registry of a quorumlog cluster has some already."""
        if names.get(SCHEMAS) != SCHEMAS or SCHEMAS not in self._cluster.topics or self._saved_progress(SCHEMAS) is not None:
            return False
        return any(targets.ends(self._admin, SCHEMAS, 1).values()) and bool(if_offered(self._admin.features.level))

    def _saved_schemas(self) -> tuple[RegistryState, list[Omission]]:
        """Return the backup's registry at the selected time or generation, and what to report about it."""
        until_ms = self._choice.until[1] if self._choice.until else None
        source, omissions = self._selected_records(self._catalogue.load_topic(SCHEMAS), until_ms)
        return saved_registry(self._catalogue, source, self._counts(source, until_ms)[0]), omissions

    def _counts(self, source: TopicCopy, until_ms: int | None) -> dict[int, int]:
        """Return how many records of each partition are restored."""
        folder = self._catalogue.folder(source.name)
        return {
            number: partition.records if until_ms is None else files.count_before(folder, partition, until_ms)
            for number, partition in sorted(source.partitions.items())
        }

    def _plan_merge(self) -> None:
        """Plan the merge of the backup's schemas into those of the cluster."""
        saved, self.left_out[SCHEMAS] = self._saved_schemas()
        merge = plan_merge(self._admin, saved)
        self._schema_records = merge.records
        self.notes.append("the backup's schemas are added to the registry" if merge.records else "the registry has all schemas")
        if subjects := sorted({version.subject for version in merge.displaced}):
            self.notes.append(f"schemas of {join_limited(subjects)} get other ids: restart the clients that have used them")

    def _note_missing_schemas(self, planned: Sequence[Target]) -> None:
        """Name the topics that cannot be read without the source's schemas, which this restore leaves out."""
        if not self._lacks_schemas():
            return
        saved = self._saved_schemas()[0] if SCHEMAS in self.backup.topics else None
        used = used_ids(self._catalogue, planned, saved)
        if not used:
            return
        remedy = "the backup lacks that topic: import the schemas" if saved is None else "restore that topic under its own name"
        if topics := unreadable_topics(self._admin, used, saved):
            message = f"the records of {join_limited(topics)} cannot be read without the source's {SCHEMAS}; {remedy}"
            self._losses.append(Omission("schemas", message, is_loss=True))
        else:
            self.notes.append(f"without the source's {SCHEMAS}, the ids in records may be given to other schemas; {remedy}")

    def _note_outdated_topics(self, names: Mapping[str, str]) -> None:
        """Name the topics that the run of the generation did not read, and the last generation in which they were current."""
        if self._generation is None or self._with_later_records:
            return
        entries = self._history.index.entries
        run_ms = next(entry.time_ms for entry in entries if entry.number == self._number)
        outdated: dict[int, list[str]] = {}
        for name, state in sorted(self._generation.topics.items()):
            if name in names and not state.is_deleted and state.time_ms != run_ms:
                outdated.setdefault(state.time_ms, []).append(name)
        numbers = {entry.time_ms: entry.number for entry in entries}
        for time_ms, topics in sorted(outdated.items()):
            remedy = f"; --generation {numbers[time_ms]} returns the other topics to that time too" if time_ms in numbers else ""
            self.notes.append(f"{join_limited(topics)}: the backup lacks what was written after {utc_text(time_ms)}{remedy}")

    def _lacks_schemas(self) -> bool:
        """Return whether the source is known to have had a topic with schemas that this cluster does not have."""
        source_id = self._generation.schemas_id if self._generation else None
        present = self._cluster.topics.get(SCHEMAS)
        if present is None:
            return source_id is not None or SCHEMAS in self.backup.topics
        return source_id not in (None, present.id) and self._saved_progress(SCHEMAS) is None

    def _selected_records(self, topic: TopicCopy, until_ms: int | None) -> tuple[TopicCopy, list[Omission]]:
        """Return the part of a topic's copy that the time or the generation selects, and what to report about it."""
        if until_ms is not None:
            return generations.as_of(topic, until_ms), []
        if self._generation is None or topic.name not in self._generation.topics:
            return topic, []
        state = self._generation.topics[topic.name]
        for number, end in state.ends.items():
            if reason := self._catalogue.shortfall(topic, number, end):
                raise DamagedFile(reason)
        if self._with_later_records or (state.is_deleted and self._choice.generation is None):
            return self._without_erased(topic, state)
        selected = generations.in_state(self._catalogue.folder(topic.name), topic, state)
        omissions = []
        if any(copy.since_ms > state.time_ms and copy.records < copy.next for copy in selected.partitions.values()):
            message = f"{topic.name}: keys may be missing, because the copy of generation {self._number} was deleted"
            omissions.append(Omission("compacted values", message, is_loss=True))
        if self._choice.generation is None and any(topic.partitions[number].next > end for number, end in state.ends.items()):
            message = f"{topic.name}: the restore continues with generation {self._number}, without the records after it"
            omissions.append(Omission("note", message))
        selected, erased = self._without_erased(selected, state)
        return selected, [*omissions, *erased]

    def _without_erased(self, topic: TopicCopy, state: TopicState) -> tuple[TopicCopy, list[Omission]]:
        """Return a topic's copy without the records that clients had deleted, unless they are asked for, and notes."""
        if self._choice.with_deleted:
            return topic, []
        rest = deletions.without_erased(self._catalogue.folder(topic.name), topic, state.erased)
        return rest, deletions.erased_omissions(topic, rest, state.erased)

    def _require_choice_about_erased(self) -> None:
        """Raise InvalidInput if the plan has erased records, and the user has not said whether they return."""
        erased = [each.message for omissions in self.left_out.values() for each in omissions if each.kind == deletions.ERASED]
        if erased and self._choice.with_deleted is None:
            raise InvalidInput(
                f"{NOT_RESTORED}: a client, or a retention that no run has seen, has deleted records of the backup. "
                "Give --with-deleted to restore them, or --without-deleted:"
            ).with_details([f"- {message}" for message in erased])

    def plan(self) -> list[Target]:
        """Check the restore without writing anything, and return the plan for each topic.

        Raises AdminError if it would be refused.
        """
        if self.backup.finished_ms is None:
            message = "the backup is not complete: no run of `quorumlog backup create DIRECTORY` has succeeded"
            self._losses.append(Omission("records", message, is_loss=True))
        names = self._names()
        has_schemas = SCHEMAS in names.values()
        if self._merges_schemas(names):
            del names[SCHEMAS]
            self._plan_merge()
        self._check_existing_topics(names)
        self._note_limits(names)
        self._note_outdated_topics(names)
        groups = [group for group, topics in sorted(self.backup.groups.items()) if not names.keys().isdisjoint(topics)]
        self._plan_settings(list(names.values()), groups)
        planned = [self._plan_topic(old, new) for old, new in names.items()]
        self._require_choice_about_erased()
        if not has_schemas:
            self._note_missing_schemas(planned)
        if self._choice.groups:
            self._note_active_groups(planned, groups)
            self._subscriptions, notes = plan_subscriptions(self._admin, self._settings.subscriptions, names)
            self.notes += notes
        if (self.backup.acls or self.backup.quotas) and not self._choice.rules:
            acls = counted(len(self.backup.acls), "ACL")
            quotas = counted(len(self.backup.quotas), "quota")
            self.notes.append(f"not restored without --rules: {acls}, {quotas}")
        if self._choice.rules:
            self.notes += plan_acls(self.backup, self._admin, names).sentences()
        else:
            denials = missing_denials(self.backup, self._admin, names)
            self._losses += (Omission("denials", denial, is_loss=True) for denial in denials)
        self.left_out[CLUSTER] = [*(Omission("note", note) for note in self.notes), *self._losses, *self._lacking()]
        self.notes = [omission.message for omissions in self.left_out.values() for omission in omissions]
        return planned

    def _lacking(self) -> list[Omission]:
        """Return the cluster-wide state that the backup lacks, such as passwords and the secrets of subscriptions.

        Users are taken from their names, which older backups also have. Only a subscription that this run creates needs a secret.
        """
        names_by_kind = {USERS: list(self.backup.users), SUBSCRIPTION_SECRETS: list(self._subscriptions)}
        names_by_kind[SUBSCRIPTION_HEADERS] = [
            name for name, settings in self._subscriptions.items() if AUTHORIZATION_REQUIRED in settings
        ]
        stored = [
            omission
            for omission in self._settings.left_out.get(CLUSTER, ())
            if all(omission.kind != state_kind.name for state_kind in names_by_kind)
        ]
        named = [
            omission
            for state_kind, names in names_by_kind.items()
            for omission in omitted(CopyMethod.FILES, state_kind, names, len(names))
        ]
        return [*stored, *(replace(omission, message=f"left out: {omission.message}") for omission in named)]

    def _plan_settings(self, topics: Sequence[str], groups: Sequence[str]) -> None:
        """Decide which settings of brokers, client metrics and groups are restored, and add a note for the others."""
        if not self._has_settings:
            self.notes.append(NO_SETTINGS)
            return
        wanted = dict(self._settings.resources)
        of_groups = wanted.pop("group", {})
        if not self._choice.rules:
            if keys := differing_keys(self._admin, wanted):
                self.notes.append(f"not restored without --rules: settings of the cluster and its brokers ({', '.join(keys)})")
            if self._settings.tenants:
                self.notes.append(f"not restored without --rules: the tenants {', '.join(self._settings.tenants)}")
            wanted = {}
        if self._choice.groups:
            wanted["group"] = {name: values for name, values in of_groups.items() if name in groups or not self._choice.patterns}
        others = sorted(self._cluster.topics.keys() - {*topics, *INTERNAL, SCHEMAS})
        self._changes, notes = plan_settings(
            self._admin, wanted, brokers=self._cluster.brokers, topics=topics, other_topics=others, may_replace=self._choice.rules
        )
        self.notes += notes

    def _note_active_groups(self, planned: Sequence[Target], groups: Sequence[str]) -> None:
        """Add a note for each group whose offsets cannot be restored now, for example because it has members."""
        for group in groups:
            group_targets = [target for target in planned if target.source.name in self.backup.groups[group]]
            if any(
                target.state is None or (target.state["stage"] != DONE and group in target.state["groups"])
                for target in group_targets
            ):
                try:
                    self._admin.groups.require_idle(group)
                except AdminError as error:
                    if error.is_not_permitted:
                        raise AdminError(
                            f"the offsets of group {group!r} need the permission READ for it; see --no-groups"
                        ) from error
                    self.notes.append(f"the offsets of a group cannot be restored now: {error}")

    def _saved_progress(self, name: str) -> dict[str, Any] | None:
        """Return the saved progress of a topic that an earlier run began to restore, or None if that topic no longer exists."""
        state = self._states.get(name)
        if state is None or name not in self._cluster.topics:
            return None
        return state if state["id"] == targets.topic_id(self._admin, name) else None

    def _plan_topic(self, old: str, new: str) -> Target:
        """Plan the restore of the backup's topic `old` under the name `new`. Raises AdminError."""
        source = self._catalogue.load_topic(old)
        begun = self._saved_progress(new)
        until, until_ms = self._choice.until or (None, None)
        if begun is not None:
            if (begun["source"], begun["until"]) != (old, until):
                raise AdminError(f"topic {new!r} was restored from {begun['source']!r}, or up to another time")
            until_ms = begun["until_ms"]  # an age counts from the first run
            exact_number = None if begun.get("with_later_records") else begun.get("generation")
            if self._choice.generation not in (None, exact_number):
                raise AdminError(f"topic {new!r} was restored from another generation. Delete it, or use --rename or --prefix")
        unread = {number: copy.unread for number, copy in source.partitions.items()}
        source, omissions = self._selected_records(source, until_ms)
        omissions += (
            deletions.unread_omission(old, number, range(*offsets))
            for number, copy in source.partitions.items()
            for offsets in unread[number]
            if offsets[0] < copy.next
        )
        counts = self._counts(source, until_ms)
        state = self._generation.topics.get(old) if self._generation else None
        waiting = Waiting.load(self._catalogue, state.waiting_in, old) if state and state.waiting_in else None
        topic = targets.plan_topic(
            self._admin,
            new,
            partitions=len(counts),
            replicas=source.replicas,
            settings={**targets.without_growth(source.settings), **self._choice.settings},
            largest=max(source.largest, waiting.topic.largest if waiting else 0),
        )
        target = Target(source, topic, counts, until_ms, begun, exists=new in self._cluster.topics)
        if begun is not None:
            _check_continues(target, begun)
        if state is not None and waiting is not None:
            omissions += self._plan_waiting(target, waiting, state)
        self.left_out[old] = list(dict.fromkeys([*omissions, *self._lacking_records(target), *self._lacking_values(target)]))
        if begun is None or begun["stage"] == COPYING:
            target.topic = self._as_it_exists(target) if target.exists else self._with_inherited(target)
            self._keep_records(target)
            self._plan_event_ids(target)
            self._plan_growth(target)
        return target

    def _plan_waiting(self, target: Target, waiting: Waiting, state: TopicState) -> list[Omission]:
        """Plan to send the delayed records of the generation again, and return the losses if they do not fit the restore."""
        records = f"{target.source.name}: {counted(waiting.topic.records, 'delayed record')} that waited in the last run"
        if not if_offered(self._admin.features.is_quorumlog):
            return [Omission(WAITING_RECORDS.name, f"{records} cannot be restored: this cluster has no delays", is_loss=True)]
        if target.until_ms is not None:
            message = f"{records} cannot be restored with --until; --generation has those of its time"
            return [Omission(WAITING_RECORDS.name, message, is_loss=True)]
        target.waiting = waiting
        if any(copy.next > state.ends.get(number, 0) for number, copy in target.source.partitions.items()):
            message = f"{records} may be delivered twice, because an unfinished run has copied later records"
            return [Omission(WAITING_RECORDS.name, f"{message}; --generation {self._number} avoids that", is_loss=True)]
        return []

    def _lacking_records(self, target: Target) -> list[Omission]:
        """Return the records that the backup of a topic lacks.

        The backup knows the delayed records only for the cuts of its generations.
        """
        name = target.source.name
        stored = self._settings.left_out.get(target.source.name)
        if not stored and target.source.settings.get(DELAY_ENABLE) == "true" and (stored is None or target.until_ms is not None):
            message = f"{name}: if delayed records waited at that time, they are not restored"
            return [Omission(WAITING_RECORDS.name, message, is_loss=self._has_later_deliveries(target))]
        return stored or []

    def _has_later_deliveries(self, target: Target) -> bool:
        """Return whether a delayed record was delivered after the records that are restored."""
        folder = self._catalogue.folder(target.source.name)
        return any(
            name == DELAYED_UNTIL
            for number, copy in target.source.partitions.items()
            for block in files.records(folder, number, copy, target.counts[number], copy.records)
            for headers in block.headers
            for name, _ in headers or ()
        )

    def _lacking_values(self, target: Target) -> list[Omission]:
        """Return a warning if a compacted topic is restored to an earlier time whose values compaction may have removed."""
        source = target.source
        folder = self._catalogue.folder(target.source.name)
        kind = "compacted values"
        if target.until_ms is None or target.until_ms >= source.read_ms or not self._was_compacted(source):
            return []
        gapped = [
            partition
            for number, partition in source.partitions.items()
            if generations.has_gaps(folder, partition, target.counts[number])
        ]
        if not gapped:
            return []
        if target.until_ms < (since_ms := max(partition.since_ms for partition in gapped)):
            reach = f"the backup reaches back only to {utc_text(since_ms + 999)}"
            return [Omission(kind, f"{source.name}: keys may be missing, because it is compacted and {reach}", is_loss=True)]
        return [Omission(kind, f"{source.name}: changes that compaction removed between two runs are not in the backup")]

    def _was_compacted(self, source: TopicCopy) -> bool:
        """Return whether the original topic was compacted.

        A backup of version 0.2 does not record the default policy. Such a topic is assumed to have kept all records.
        """
        return "compact" in {**retention.KAFKAS_DEFAULTS, **self._inherited(source), **source.settings}[retention.POLICY]

    def _plan_growth(self, target: Target) -> None:
        """Carry over the topic's ordered-growth setting, or list it as left out if the cluster would refuse it."""
        growth = target.source.settings.get(GROWTH, "")
        if growth and (note := targets.growth_refusal(self._admin, target.topic)):
            self.left_out[target.source.name].append(Omission(GROWTHS.name, f"{target.topic.name}: {note}"))
        else:
            target.growth = growth

    def _inherited(self, source: TopicCopy) -> Mapping[str, str]:
        """Return the retention settings that the original topic had from the defaults of its cluster."""
        return self._settings.inherited.get(source.name, {})

    def _defaults(self, present: Mapping[str, str]) -> dict[str, str]:
        """Return the topic defaults as they will be after this run has changed the cluster's settings."""
        changed = {change.key: change.value for change in self._changes if change.affects_retention and not change.name}
        return {**present, **{key: changed[name] for key, name in retention.CLUSTER_NAMES.items() if name in changed}}

    def _with_inherited(self, target: Target) -> NewTarget:
        """Return the new topic with explicit retention settings wherever the defaults of the two clusters differ.

        Kafka's seven days, which nobody has chosen, never shorten the time for which this cluster keeps records.
        """
        topic = replace(target.topic, effective=self._defaults(target.topic.effective))
        by_broker = {change.key for change in self._changes if change.affects_retention and change.name}
        for key, value in self._inherited(target.source).items():
            differs = topic.effective.get(key, value) != value or retention.CLUSTER_NAMES.get(key) in by_broker
            is_refused = key == retention.AGE and topic.age_limit is not None and not 0 <= int(value) <= topic.age_limit.ms
            is_unchosen = key == retention.AGE and int(value) == KAFKA_RETENTION_MS and topic.keeps_for(KAFKA_RETENTION_MS)
            if differs and key not in topic.settings and not is_refused and not is_unchosen:
                topic.settings[key] = value
                topic.notes.append(f"with {key}={value}, which was the default of its cluster")
        return topic

    def _as_it_exists(self, target: Target) -> NewTarget:
        """Return the plan for a topic that already exists, which keeps its own settings.

        After an interrupted run the topic has temporary settings, so the final ones come from the saved progress.
        """
        name = target.topic.name
        state = self._states.get(target.topic.name)
        described = self._admin.configs.describe(Resource.topic(name))
        settings = targets.own(described)
        effective = {
            key: setting.value for key, setting in described.items() if key not in settings and setting.value is not None
        }
        if state is not None and (target.state is not None or state["id"] == UNKNOWN_ID):
            return replace(
                target.topic, settings=dict(state["settings"]), effective=self._defaults(effective | state.get("defaults", {}))
            )
        topic = replace(target.topic, settings=settings, effective=self._defaults(effective), notes=[])
        values = {**topic.effective, **settings}
        origin = {**self._inherited(target.source), **target.topic.settings}
        if differences := [f"{key}={value}" for key, value in origin.items() if values.get(key) != value]:
            topic.notes.append(f"it exists and keeps its own settings, instead of {', '.join(differences)}")
        return topic

    def _keep_records(self, target: Target) -> None:
        """Lift each limit that would delete restored records. Raises AdminError if the user has asked for that limit."""
        source = target.source
        topic = target.topic
        values = {**retention.KAFKAS_DEFAULTS, **topic.effective, **topic.settings}
        folder = self._catalogue.folder(source.name)
        now_ms = round(1000 * time.time())
        losses = retention.losses(folder, source, target.counts, values, was_compacted=self._was_compacted(source), now_ms=now_ms)
        if self._choice.allow_deletion:
            topic.notes.extend(f"the cluster will delete records: {loss}" for loss in losses.values())
            return
        keeping = retention.KEEPING
        if retention.AGE in losses and (limit := topic.age_limit) is not None:
            if retention.older(folder, source, target.counts, now_ms - limit.ms):
                raise limit.refusal(topic.name, "accept the loss with --allow-deletion")
            keeping = keeping | {retention.AGE: str(limit.ms)}
        settings, notes = retention.prevent(topic.name, losses, {} if target.exists else self._choice.settings, keeping)
        topic.settings.update(settings)
        topic.notes.extend(notes)

    def _plan_event_ids(self, target: Target) -> None:
        """Find in each partition the record from which deduplication can be turned on without dropping restored records."""
        source = target.source
        window_ms = int(target.topic.settings.get(WINDOW, 0))
        if not window_ms:
            return
        target.heads = {}
        forgotten = 0
        for number, count in target.counts.items():
            blocks = files.records(self._catalogue.folder(source.name), number, source.partitions[number], 0, count)
            waiting = target.waiting.blocks(number, 0) if target.waiting else ()
            target.heads[number], forgotten_in_partition = unique_end(
                blocks, since_ms=source.read_ms - window_ms, waiting=waiting, window_ms=window_ms
            )
            forgotten += forgotten_in_partition
        if forgotten:
            target.topic.notes.append(
                f"deduplication will not know {forgotten} event ids of its window: they precede an event that the topic has twice"
            )

    def _check_existing_topics(self, names: Mapping[str, str]) -> None:
        """Raise AdminError with all topics that exist with records, or with another number of partitions than the backup."""
        obstacles = []
        recreated = []
        for old, new in names.items():
            if new not in self._cluster.topics or self._saved_progress(new) is not None:
                continue
            source, _ = self._selected_records(
                self._catalogue.load_topic(old), self._choice.until[1] if self._choice.until else None
            )
            partitions = len(self._cluster.topics[new].partitions)
            if partitions != len(source.partitions):
                obstacles.append(
                    f"topic {new!r} exists with {counted(partitions, 'partition')} instead of {len(source.partitions)}"
                )
            elif any(targets.ends(self._admin, new, partitions).values()):
                obstacles.append(f"topic {new!r} exists and is not empty")
            else:
                continue
            if new == old and targets.topic_id(self._admin, new) != source.id:
                recreated.append(new)
        if obstacles:
            raise AdminError(f"{'; '.join(obstacles)}. {self._advice(recreated)}")

    def _advice(self, recreated: Sequence[str]) -> str:
        """Return advice for the user when topics to restore already exist.

        Deletion is suggested only for the `recreated` ones, which have the name of their original and another id.
        """
        advice = []
        if not self._choice.patterns and len(self.backup.topics) > 1:
            advice.append("To restore only some topics of the backup, name them with --topic")
        if recreated and self.backup.cluster_id == self._cluster.cluster_id:
            advice.append(
                f"Created again after the backup, perhaps by a running producer: {', '.join(recreated)}. To replace one, "
                "stop its clients, save its records with `quorumlog copy TOPIC TARGET`, delete it, and restore again"
            )
        elif recreated:
            advice.append(
                "If this cluster is new, running clients may have created them: stop the clients, and use an empty cluster"
            )
        return ". ".join([*advice, "To keep both topics, give the restored one another name with --rename or --prefix"])

    def run(self, planned: Sequence[Target]) -> None:
        """Restore the planned topics and the other selected state.

        Raises ConsentNeeded before it writes if there are `losses`. After another AdminError, another run continues the work.
        """
        require_consent(self.losses, is_given=self._choice.allows_loss, outcome=NOT_RESTORED)
        if self._schema_records:
            append_to_registry(self._admin, self._schema_records)
        with self._progress.writable(self._states, self._observer.notify) as document:
            job = Job(
                admin=self._admin,
                catalogue=self._catalogue,
                observer=self._observer,
                backup=self.backup,
                settings=self._settings,
                choice=self._choice,
                targets=planned,
                changes=self._changes,
                subscriptions=self._subscriptions,
                document=document,
                generation=self._number,
                with_later_records=self._with_later_records,
                states=self._states,
                problems=self.problems,
            )
            run_steps(job)
        if any(target.topic.name == target.source.name for target in planned):
            self._observer.notify("restored records have new offsets: keep this backup, and give `backup create` a new directory")


def _check_continues(target: Target, begun: Mapping[str, Any]) -> None:
    """Check that the backup has as many records of the topic as when its restore began. Raises AdminError."""
    name = target.topic.name
    if begun["records"] != target.records:
        raise AdminError(
            f"topic {name!r} was restored when the backup had {counted(begun['records'], 'record')} of it; "
            f"now it has {target.records}. "
            "Delete that topic first, or give the restored one another name with --rename or --prefix"
        )
    if begun["stage"] == DONE:
        target.topic.notes.append("it was restored before, and is left as it is")
