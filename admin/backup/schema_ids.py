"""Makes sure that the schema ids in restored records name their schemas, and that no new schema gets one of them."""

import math
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, if_permitted
from quorumlog.admin.records import targets
from quorumlog.admin.records.block import Block
from quorumlog.admin.records.stored_schemas import SAMPLED, all_versions, read_registry, registry_after, schema_ids_in
from quorumlog.admin.wording import join_limited
from quorumlog.registry.records import Record
from quorumlog.registry.schema import RegisteredVersion
from quorumlog.registry.state import RegistryState
from quorumlog.registry.subjects import context_of

from . import files
from .blocks import BackupPath
from .catalogue import Catalogue, PartitionCopy, TopicCopy
from .job import Job, Target
from .schema_merge import Merge, merge, schema_with_id

SCHEMAS = "_schemas"


def skip_schema_ids(job: Job, target: Target) -> None:
    """Append the record that leaves a gap after all ids in the backup, also those of later generations. It can be repeated."""
    append_to_registry(job.admin, [saved_registry(job.catalogue, target.source, target.counts[0]).id_skipping_record()])


def saved_registry(catalogue: Catalogue, source: TopicCopy, count: int) -> RegistryState:
    """Return the registry after `count` records of a copy of `_schemas`. Its last ids are those of the whole backup."""
    folder = catalogue.folder(source.name)
    newest = catalogue.load_topic(source.name).partitions[0]
    last_ids = _replayed(folder, [(copy, copy.records) for copy in (*newest.earlier, newest)]).last_ids
    return replace(_replayed(folder, [(source.partitions[0], count)]), last_ids=last_ids)


def append_to_registry(admin: Admin, records: Sequence[Record]) -> None:
    """Append records to the cluster's `_schemas`, from which its registry reads them. Raises AdminError."""
    count = len(records)
    times_ms = [round(1000 * time.time())] * count
    block = Block(0, list(range(count)), times_ms, [key for key, _ in records], [value for _, value in records], [None] * count)
    with targets.writing(admin, SCHEMAS) as writing:
        writing.write(block)


def plan_merge(admin: Admin, saved: RegistryState) -> Merge:
    """Plan the merge of the backup's schemas into the cluster's. Raises AdminError if its records could lose their schemas."""
    planned = merge(read_registry(admin), saved)
    if used := sorted({version.subject for version in planned.displaced if _may_be_used(admin, version)}):
        raise AdminError(
            f"the backup has other ids for the schemas of {join_limited(used)}, or other schemas with their ids, and records of "
            "this cluster may have these ids. Nothing was changed: restore into another cluster"
        )
    return planned


def used_ids(catalogue: Catalogue, planned: Sequence[Target], saved: RegistryState | None) -> dict[str, set[int]]:
    """Return the schema ids in the first and last records of each partition, for the topics that have any.

    `saved` is the backup's registry, if it has one.
    """
    id_max = math.inf if saved is None else max(saved.last_ids.values(), default=0)  # other bytes merely look like an id
    used = {target.topic.name: {each for each in _sampled_ids(catalogue, target) if each <= id_max} for target in planned}
    return {topic: ids for topic, ids in used.items() if ids}


def unreadable_topics(admin: Admin, used: Mapping[str, set[int]], saved: RegistryState | None) -> list[str]:
    """Return the topics with these schema ids that need a schema which the cluster lacks under its id. Raises AdminError."""
    present = if_permitted(lambda: read_registry(admin)) or RegistryState()
    present_ids = {version.id for version in all_versions(present)}
    return [
        topic
        for topic, ids in used.items()
        if not ids <= present_ids or (saved is not None and _lacks_versions(present, saved, ids))
    ]


def _lacks_versions(present: RegistryState, saved: RegistryState, ids: Iterable[int]) -> bool:
    """Return whether the cluster lacks a version of a subject that has one of these ids. Records may use each version."""
    context = context_of("")
    subjects = {version.subject for schema_id in ids for version in saved.versions_with_id(context, schema_id)}
    versions = (version for subject in subjects for version in saved.versions(subject, with_deleted=True))
    return any(schema_with_id(present, context, version.id) != version.schema for version in versions)


def _sampled_ids(catalogue: Catalogue, target: Target) -> Iterator[int]:
    """Yield the schema ids in the keys and values at both ends of each partition."""
    folder = catalogue.folder(target.source.name)
    for number, count in target.counts.items():
        for start in {0, max(0, count - SAMPLED)}:
            for block in files.records(folder, number, target.source.partitions[number], start, min(count, start + SAMPLED)):
                yield from schema_ids_in((*block.keys, *block.values))


def _may_be_used(admin: Admin, version: RegisteredVersion) -> bool:
    """Return whether the topic after which a subject is named has records, or any topic if it is named after none."""
    topics = {name: topic for name, topic in admin.topics.all().items() if not name.startswith("_")}
    name, _, part = version.subject.rpartition("-")
    candidates = [topics[name]] if name in topics and part in ("key", "value") else topics.values()
    return any(admin.topics.record_count(topic) for topic in candidates)


def _replayed(folder: BackupPath, copies: Iterable[tuple[PartitionCopy, int]]) -> RegistryState:
    """Return the registry's state after the given number of records of each copy."""
    return registry_after(block for copy, count in copies for block in files.records(folder, 0, copy, 0, count))
