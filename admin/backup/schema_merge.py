"""Merges the schemas of a backup into a registry that has its own, so that restored records find their ids. No I/O.

The backup's versions keep their numbers and ids. A version of the registry gives way if the backup's subject has the same schema,
and otherwise gets another number or id where its own is taken. That is right only if no record has its old id.
"""

from dataclasses import dataclass, replace

from quorumlog.admin.records.stored_schemas import all_versions
from quorumlog.registry.records import CONFIG, CONTEXT, MODE, SCHEMA, TENANT, Key, Record, encode_json, encode_key, schema_value
from quorumlog.registry.schema import RegisteredVersion, Schema
from quorumlog.registry.state import RegistryState, SubjectVersion
from quorumlog.registry.subjects import context_of, resolve_relative


@dataclass(frozen=True, slots=True)
class Merge:
    """The records to append to `_schemas`, and the registry's versions whose ids they take away."""

    records: list[Record]
    displaced: list[RegisteredVersion]


def merge(present: RegistryState, saved: RegistryState) -> Merge:
    """Plan the merge of a backup's registry into the present one. If that has all of the backup's versions, nothing changes."""
    missing = [version for version in all_versions(saved) if not _has(present, version)]
    if not missing:
        return Merge([], [])
    merged = saved.replay(*saved.id_skipping_record())
    merged = merged.replay(*replace(merged, last_ids=present.last_ids).id_preserving_record(()))
    numbers: dict[SubjectVersion, int] = {}  # the new ones, by the old ones
    displaced = []
    for version in sorted(all_versions(present), key=lambda each: (bool(each.schema.references), each.id, each.number)):
        placed = _placed(replace(version, schema=_with_references(version, numbers)), merged)
        numbers[version.subject, version.number] = placed.number
        merged = merged.replay(*_record(merged, placed))
        if placed.id != version.id:
            displaced.append(version)
    # All removals come first, so that no id has two schemas at any time.
    removals: list[Record] = [
        present.record(Key(SCHEMA, version.subject, version.number), None)
        for version in all_versions(present)
        if not _has(merged, version)
    ]
    additions = [_record(present, version) for version in all_versions(merged) if not _has(present, version)]
    return Merge([*removals, *additions, *_missing_settings(present, saved), merged.id_preserving_record(())], displaced)


def schema_with_id(state: RegistryState, context: str, schema_id: int) -> Schema | None:
    versions = state.versions_with_id(context, schema_id)
    return versions[0].schema if versions else None


def _placed(version: RegisteredVersion, merged: RegistryState) -> RegisteredVersion:
    """Return a version of the present registry with the number and the id that it has after the merge."""
    if _has(merged, version):
        return version
    for other in merged.versions(version.subject):
        if other.schema == version.schema:
            return other
    context = context_of(version.subject)
    schema_id = version.id
    if schema_with_id(merged, context, schema_id) not in (None, version.schema):
        schema_id = merged.ids.get((context, version.schema)) or merged.next_id(context)
    last_number = max(merged.subjects.get(version.subject, ()), default=0)
    return replace(version, number=max(version.number, last_number + 1), id=schema_id)


def _with_references(version: RegisteredVersion, numbers: dict[SubjectVersion, int]) -> Schema:
    """Return the schema of a version with the new numbers of the versions that it refers to."""
    references = []
    for reference in version.schema.references:
        subject = resolve_relative(version.subject, reference.subject)
        references.append(replace(reference, version=numbers.get((subject, reference.version), reference.version)))
    return replace(version.schema, references=tuple(references))


def _missing_settings(present: RegistryState, saved: RegistryState) -> list[Record]:
    """Return the backup's contexts, and the configurations and modes of the subjects that the present registry lacks."""
    records: list[Record] = [
        (encode_key(Key(CONTEXT, context)), encode_json({"tenant": TENANT, "context": context}))
        for context in sorted(set(saved.contexts) - set(present.contexts))
    ]
    for subject in sorted(set(saved.subjects) - set(present.subjects)):
        if subject in saved.configs and subject not in present.configs:
            records.append(present.record(Key(CONFIG, subject), encode_json(saved.configs[subject])))
        if subject in saved.modes and subject not in present.modes:
            records.append(present.record(Key(MODE, subject), encode_json({"mode": saved.modes[subject]})))
    return records


def _has(state: RegistryState, version: RegisteredVersion) -> bool:
    """Return whether a registry has this version with the same id and schema, whether it is deleted there or not."""
    other = state.version(version.subject, version.number, with_deleted=True)
    return other is not None and (other.id, other.schema) == (version.id, version.schema)


def _record(state: RegistryState, version: RegisteredVersion) -> Record:
    return state.record(Key(SCHEMA, version.subject, version.number), schema_value(version, is_deleted=version.is_deleted))
