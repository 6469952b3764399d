"""The registry's state. It is immutable, so that a decision can be prepared on a thread while other requests are answered."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from quorumlog.metadata.persistent import PersistentMap

from .association import Association
from .records import ASSOCIATION, CONFIG, EXACT, MODE, NOOP, SCHEMA, Key, Record, encode_json, encode_key, read_key, read_schema
from .schema import RegisteredVersion, Schema
from .subjects import context_of, resolve_relative

LAST_IDS, GONE_IDS = "lastIds", "goneIds"  # in the value of NOOP, which Confluent's registry does not read
DELETED_IDS_MAX = 1_000  # schemas whose ids are remembered after their deletion
SKIPPED_IDS = 10_000  # covers the ids that a lost cluster gave out after its schemas were last copied
ID_MAX = (1 << 31) - 1
NEW_CONTEXTS = "*"  # in `last_ids`: stands for each context that has no entry

SubjectVersion = tuple[str, int]  # subject and version


@dataclass(frozen=True, slots=True)
class RegistryState:
    """The subjects, ids and settings of the registry after a prefix of the records in `_schemas`.

    In `configs` and `modes`, the general settings have an empty subject.
    """

    # Versions by number, also soft-deleted ones.
    subjects: PersistentMap[str, PersistentMap[int, RegisteredVersion]] = field(default_factory=PersistentMap)
    ids: PersistentMap[tuple[str, Schema], int] = field(default_factory=PersistentMap)  # the id of each (context, schema)
    # The versions that have each (context, id). An entry is removed with its last version.
    versions_by_id: PersistentMap[tuple[str, int], PersistentMap[SubjectVersion, None]] = field(default_factory=PersistentMap)
    # For each GUID, its keys in `versions_by_id`.
    guids: PersistentMap[str, PersistentMap[tuple[str, int], None]] = field(default_factory=PersistentMap)
    # For each version, the versions whose schemas reference it.
    referring: PersistentMap[SubjectVersion, PersistentMap[SubjectVersion, None]] = field(default_factory=PersistentMap)
    # The highest id of each context. Permanent deletion does not lower it, so an id never goes to another schema.
    last_ids: PersistentMap[str, int] = field(default_factory=PersistentMap)
    # Remembered ids of permanently deleted schemas, by `_gone_key`.
    deleted_ids: PersistentMap[str, int] = field(default_factory=PersistentMap)
    configs: PersistentMap[str, Mapping[str, Any]] = field(default_factory=PersistentMap)
    modes: PersistentMap[str, str] = field(default_factory=PersistentMap)
    contexts: PersistentMap[str, bool] = field(default_factory=PersistentMap)  # as a set
    associations: PersistentMap[str, Association] = field(default_factory=PersistentMap)  # by the keys of their records
    # The bytes of keys that older registries encoded differently.
    legacy_keys: PersistentMap[Key, bytes] = field(default_factory=PersistentMap)

    # --- queries

    def versions(self, subject: str, *, with_deleted: bool = False) -> list[RegisteredVersion]:
        """Return the versions of a subject in ascending order."""
        by_number = self.subjects.get(subject, PersistentMap())
        return [by_number[number] for number in sorted(by_number) if with_deleted or not by_number[number].is_deleted]

    def version(self, subject: str, number: int, *, with_deleted: bool = False) -> RegisteredVersion | None:
        """Return a version of a subject, or None. The number -1 means the latest version that is not deleted."""
        if number == -1:
            versions = self.versions(subject)
            return versions[-1] if versions else None
        version = self.subjects.get(subject, PersistentMap()).get(number)
        return None if version is None or (version.is_deleted and not with_deleted) else version

    def versions_with_id(self, context: str, schema_id: int) -> list[RegisteredVersion]:
        """Return all versions whose schema has this id in the context, also deleted ones, sorted by subject and number."""
        version_keys = self.versions_by_id.get((context, schema_id), PersistentMap())
        return [self.subjects[subject][number] for subject, number in sorted(version_keys)]

    def referring_to(self, subject: str, number: int, *, with_deleted: bool) -> list[RegisteredVersion]:
        """Return the versions whose schemas reference this version."""
        version_keys = sorted(self.referring.get((subject, number), PersistentMap()))
        versions = (self.subjects[referring_subject][version] for referring_subject, version in version_keys)
        return [version for version in versions if with_deleted or not version.is_deleted]

    def associated(self, subject: str, *, lifecycle: str = "") -> bool:
        """Return whether a topic is associated with the subject. If `lifecycle` is given, only such associations count."""
        lifecycles = (association.lifecycle for association in self.associations.values() if association.subject == subject)
        return any(lifecycle in ("", present) for present in lifecycles)

    def record(self, key: Key, value: bytes | None) -> Record:
        """Build a record for `_schemas`.

        It reuses the key bytes of an older record about the same thing, so that compaction works.
        """
        return self.legacy_keys.get(key) or encode_key(key), value

    def deleted_id(self, context: str, schema: Schema) -> int | None:
        """Return the id that a schema had before it was permanently deleted; None if that is not remembered."""
        return self.deleted_ids.get(_gone_key(context, schema.type, schema.guid))

    def id_preserving_record(self, removal: Iterable[Record]) -> Record:
        """Build a NOOP record that preserves the ids which the records in `removal` delete.

        After a compaction, nothing else in the log has them.
        """
        state = self
        for key, value in removal:
            state = state.replay(key, value)
        gone = dict(sorted(state.deleted_ids.items(), key=lambda item: item[1])[-DELETED_IDS_MAX:])
        return self.record(Key(NOOP), encode_json({LAST_IDS: dict(sorted(self.last_ids.items())), GONE_IDS: gone}))

    def next_id(self, context: str) -> int:
        """Return the id for a new schema in the context."""
        return self.last_ids.get(context, self.last_ids.get(NEW_CONTEXTS, 0)) + 1

    def id_skipping_record(self) -> Record:
        """Build a NOOP record that leaves a gap after the last id of each context, also of contexts that are not known.

        A copy that takes over appends it to `_schemas`: clients and records may know ids of schemas that were never copied.
        """
        last_ids = {context_of(""): 0, NEW_CONTEXTS: 0, **self.last_ids}
        raised = {context: last + max(0, min(SKIPPED_IDS, (ID_MAX - last) // 2)) for context, last in last_ids.items()}
        return replace(self, last_ids=PersistentMap(raised)).id_preserving_record(())

    # --- replaying

    def replay(self, raw_key: bytes, raw_value: bytes | None) -> RegistryState:
        """Return the state after one more record of `_schemas`. A record that cannot be read changes nothing."""
        try:
            key = read_key(raw_key)
            value = None if raw_value is None else json.loads(raw_value)
            state = self._replayed(key, value)
        except ValueError, KeyError, TypeError, AttributeError:
            return self
        if raw_key != encode_key(key) and key.kind in (SCHEMA, CONFIG, MODE, ASSOCIATION):
            return replace(state, legacy_keys=state.legacy_keys.set(key, raw_key))
        return state

    def _replayed(self, key: Key, value: Any) -> RegistryState:
        subject = key.subject
        match key.kind:
            case "SCHEMA":
                bare = self._without(subject, key.version)
                if value is None:
                    return bare
                deleted, exact = bool(value.get("deleted")), bool(value.get(EXACT))
                made_ms = int(value.get("ts") or 0)
                return bare._with(
                    RegisteredVersion(subject, key.version, int(value["id"]), read_schema(value), deleted, made_ms, exact)
                )
            case "DELETE_SUBJECT" if value is not None:
                versions = {
                    number: _deleted_up_to(version, int(value["version"]))
                    for number, version in self.subjects.get(subject, PersistentMap()).items()
                }
                return replace(self, subjects=self.subjects.set(subject, PersistentMap(versions))) if versions else self
            case "CONFIG":
                config = None if value is None else {name: setting for name, setting in value.items() if name != "subject"}
                return replace(self, configs=self.configs.put(subject, config))
            case "MODE":
                return replace(self, modes=self.modes.put(subject, None if value is None else str(value["mode"])))
            case "ASSOC":
                association = None if value is None else Association.read(value)
                return replace(self, associations=self.associations.put(subject, association))
            case "CONTEXT":
                return replace(self, contexts=self.contexts.put(subject, True if value is not None else None))
            case "NOOP" if value is not None:
                last = {context: max(int(number), self.last_ids.get(context, 0)) for context, number in value[LAST_IDS].items()}
                return replace(self, last_ids=self.last_ids.update(last), deleted_ids=PersistentMap(value.get(GONE_IDS, {})))
        return self

    def _with(self, version: RegisteredVersion) -> RegistryState:
        """Return the state with the version added to its subject and to all indexes."""
        context = context_of(version.subject)
        version_key = (version.subject, version.number)
        guid = version.schema.guid
        versions = self.subjects.get(version.subject, PersistentMap()).set(version.number, version)
        places = self.versions_by_id.get((context, version.id), PersistentMap()).set(version_key, None)
        referring = self.referring
        gone = _gone_key(context, version.schema.type, guid)
        for referenced in _referenced(version):
            referring = referring.set(referenced, referring.get(referenced, PersistentMap()).set(version_key, None))
        return replace(
            self,
            subjects=self.subjects.set(version.subject, versions),
            ids=self.ids.set((context, version.schema), version.id),
            versions_by_id=self.versions_by_id.set((context, version.id), places),
            guids=self.guids.set(guid, self.guids.get(guid, PersistentMap()).set((context, version.id), None)),
            referring=referring,
            last_ids=self.last_ids.set(context, max(version.id, self.next_id(context) - 1)),
            deleted_ids=self.deleted_ids.discard(gone),
        )

    def _without(self, subject: str, number: int) -> RegistryState:
        """Return the state with a version permanently removed. The id of a schema that no version has any more is remembered."""
        version = self.subjects.get(subject, PersistentMap()).get(number)
        if version is None:
            return self
        context = context_of(subject)
        version_key = (subject, number)
        referring = self.referring
        for referenced in _referenced(version):
            referring = _without_entry(referring, referenced, version_key)
        places = _without_entry(self.versions_by_id, (context, version.id), version_key)
        is_gone = (context, version.id) not in places
        is_id_gone = is_gone and self.ids.get((context, version.schema)) == version.id
        guid = version.schema.guid
        gone = _gone_key(context, version.schema.type, guid)
        return replace(
            self,
            subjects=_without_entry(self.subjects, subject, number),
            ids=self.ids.delete((context, version.schema)) if is_id_gone else self.ids,
            versions_by_id=places,
            deleted_ids=self.deleted_ids.set(gone, version.id) if is_id_gone else self.deleted_ids,
            guids=_without_entry(self.guids, guid, (context, version.id)) if is_gone else self.guids,
            referring=referring,
        )


def _gone_key(context: str, schema_type: str, guid: str) -> str:
    return f"{context} {schema_type} {guid}"


def _referenced(version: RegisteredVersion) -> list[SubjectVersion]:
    """Return the versions that a version references, each once even if two references lead to it."""
    return sorted(
        {(resolve_relative(version.subject, reference.subject), reference.version) for reference in version.schema.references}
    )


def _deleted_up_to(version: RegisteredVersion, number: int) -> RegisteredVersion:
    """Return the version soft-deleted if its number is at most `number`, and unchanged otherwise."""
    return replace(version, is_deleted=True) if version.number <= number else version


def _without_entry[K](
    outer: PersistentMap[K, PersistentMap[Any, Any]], key: K, inner: Any
) -> PersistentMap[K, PersistentMap[Any, Any]]:
    """Return nested maps without the entry `[key][inner]`. An inner map that becomes empty is removed too."""
    return outer.put(key, outer[key].delete(inner) or None)
