"""Makes sure that the schema ids in restored records name their schemas, and that no new schema gets one of them."""

import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError
from quorumlog.admin.observer import SILENT
from quorumlog.admin.records import targets
from quorumlog.admin.records.block import Block
from quorumlog.admin.records.gapless import TopicReading, stable_spans
from quorumlog.admin.wording import join_limited
from quorumlog.registry.records import Record
from quorumlog.registry.schema import RegisteredVersion
from quorumlog.registry.state import RegistryState
from quorumlog.registry.subjects import context_of

from . import files
from .blocks import BackupPath
from .catalogue import Catalogue, PartitionCopy
from .job import Job, Target
from .schema_merge import Merge, merge, schema_with_id

SCHEMAS = "_schemas"
SAMPLED = 100  # records at each end of a partition


def skip_schema_ids(job: Job, target: Target) -> None:
    """Append the record that leaves a gap after all ids in the backup, also those of later generations. It can be repeated."""
    folder = job.catalogue.folder(target.source.name)
    newest = job.catalogue.load_topic(target.source.name).partitions[0]
    last_ids = _replayed(folder, [(copy, copy.records) for copy in (*newest.earlier, newest)]).last_ids
    restored = _replayed(folder, [(target.source.partitions[0], target.counts[0])])
    append_to_registry(job.admin, [replace(restored, last_ids=last_ids).id_skipping_record()])


def append_to_registry(admin: Admin, records: Sequence[Record]) -> None:
    """Append records to the cluster's `_schemas`, from which its registry reads them. Raises AdminError."""
    count = len(records)
    times_ms = [round(1000 * time.time())] * count
    block = Block(0, list(range(count)), times_ms, [key for key, _ in records], [value for _, value in records], [None] * count)
    with targets.writing(admin, SCHEMAS) as writing:
        writing.write(block)


def plan_merge(admin: Admin, catalogue: Catalogue) -> Merge:
    """Plan the merge of the backup's schemas into the cluster's. Raises AdminError if its records could lose their schemas."""
    planned = merge(_present(admin), _saved(catalogue))
    if used := sorted({version.subject for version in planned.displaced if _may_be_used(admin, version)}):
        raise AdminError(
            f"the backup has other ids for the schemas of {join_limited(used)}, or other schemas with their ids, and records of "
            "this cluster may have these ids. Nothing was changed: restore into another cluster"
        )
    return planned


def unreadable_topics(admin: Admin, catalogue: Catalogue, planned: Sequence[Target]) -> list[str]:
    """Return the topics whose records need a schema of the backup that the cluster lacks under its id. Raises AdminError.

    The first and last records of each partition show which subjects a topic uses. It may use each of their versions.
    """
    saved = _saved(catalogue)
    context = context_of("")
    needed: dict[str, list[RegisteredVersion]] = {}
    for target in planned:
        ids = set(_sampled_ids(catalogue, target))
        subjects = {version.subject for schema_id in ids for version in saved.versions_with_id(context, schema_id)}
        if subjects:
            needed[target.topic.name] = [version for name in subjects for version in saved.versions(name, with_deleted=True)]
    present = _present(admin) if needed and admin.topics.find(SCHEMAS) else RegistryState()
    return [
        topic
        for topic, versions in needed.items()
        if any(schema_with_id(present, context, version.id) != version.schema for version in versions)
    ]


def _sampled_ids(catalogue: Catalogue, target: Target) -> Iterator[int]:
    """Yield the schema ids in the keys and values at both ends of each partition: four bytes after a zero."""
    folder = catalogue.folder(target.source.name)
    for number, count in target.counts.items():
        for start in {0, max(0, count - SAMPLED)}:
            for block in files.records(folder, number, target.source.partitions[number], start, min(count, start + SAMPLED)):
                framed = (content for content in (*block.keys, *block.values) if content and len(content) >= 5 and not content[0])
                yield from (int.from_bytes(content[1:5]) for content in framed)


def _may_be_used(admin: Admin, version: RegisteredVersion) -> bool:
    """Return whether the topic after which a subject is named has records, or any topic if it is named after none."""
    topics = {name: topic for name, topic in admin.topics.all().items() if not name.startswith("_")}
    name, _, part = version.subject.rpartition("-")
    candidates = [topics[name]] if name in topics and part in ("key", "value") else topics.values()
    return any(admin.topics.record_count(topic) for topic in candidates)


def _present(admin: Admin) -> RegistryState:
    """Read the state of the cluster's registry."""
    return _state_after(TopicReading(admin, SCHEMAS, stable_spans(admin, SCHEMAS, SILENT.notify), SILENT.notify).blocks())


def _saved(catalogue: Catalogue) -> RegistryState:
    """Read the newest state of the backup's registry."""
    newest = catalogue.load_topic(SCHEMAS).partitions[0]
    return _replayed(catalogue.folder(SCHEMAS), [(newest, newest.records)])


def _replayed(folder: BackupPath, copies: Iterable[tuple[PartitionCopy, int]]) -> RegistryState:
    """Return the registry's state after the given number of records of each copy."""
    return _state_after(block for copy, count in copies for block in files.records(folder, 0, copy, 0, count))


def _state_after(blocks: Iterable[Block]) -> RegistryState:
    state = RegistryState()
    for block in blocks:
        for key, value in zip(block.keys, block.values, strict=True):
            state = state.replay(key or b"", value)
    return state
