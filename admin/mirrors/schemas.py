"""Finds the mirrored topics whose records need schemas that stay at the source."""

from collections.abc import Collection, Sequence, Set
from itertools import islice

from quorumlog.admin.client import Admin
from quorumlog.admin.fetching import BATCH_BYTES_MAX, fetch
from quorumlog.admin.records.stored_schemas import SAMPLED, all_versions, read_registry, schema_ids_in
from quorumlog.admin.wording import join_limited
from quorumlog.metadata.configs.topic import ALLOW_UNSAFE
from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC
from quorumlog.wire.batches import whole_batches
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.pairs import SourceSchema, SourceSchemas
from quorumlog.wire.records.record import keys_and_values

SAMPLE_BYTES = 256 << 10
OWN_SCHEMAS_REMEDY = (
    "This cluster has schemas of its own, so the mirror cannot copy them. Move them with `quorumlog schema export DIR` at the "
    "source and `quorumlog schema import DIR` here. If their ids are taken, and no record here needs its schema, set "
    f"{ALLOW_UNSAFE}=true on {SCHEMAS_TOPIC} and delete that topic; --schemas then works"
)
HIDDEN_REMEDY = f"The mirror's user needs READ on the source's {SCHEMAS_TOPIC} to compare or to copy them"


def schema_losses(admin: Admin, topics: Collection[str], source: SourceSchemas) -> list[str]:
    """Return a sentence about the topics that need schemas which this cluster lacks under their ids. Raises AdminError.

    A topic needs the schemas of its subjects, and those that the first and last records of its partitions name.
    """
    if source.are_hidden:
        needy = [topic for topic in sorted(topics) if _sampled_ids(admin, topic)]
        return [f"the records of {join_limited(needy)} may need schemas that stay behind. {HIDDEN_REMEDY}"] if needy else []
    missing = _missing(admin, source.versions)
    subjects = {version.subject for version in missing}
    ids = {version.id for version in missing}
    needy = [
        topic
        for topic in sorted(topics)
        if not subjects.isdisjoint([f"{topic}-key", f"{topic}-value"]) or (ids and ids & _sampled_ids(admin, topic))
    ]
    if not needy:
        return []
    remedy = OWN_SCHEMAS_REMEDY if admin.topics.find(SCHEMAS_TOPIC) else "--schemas copies them"
    return [f"the source's schemas stay behind, so the records of {join_limited(needy)} cannot be read here. {remedy}"]


def _missing(admin: Admin, versions: Sequence[SourceSchema]) -> list[SourceSchema]:
    """Return those of the source's versions whose ids name another schema here, or none."""
    if not versions:
        return []
    present = {(version.id, version.schema.digest) for version in all_versions(read_registry(admin))}
    return [version for version in versions if (version.id, version.digest) not in present]


def _sampled_ids(admin: Admin, topic: str) -> Set[int]:
    """Return the schema ids in the records at both ends of each partition."""
    ids = set[int]()
    for partition, log in admin.topics.watermarks(admin.topics.describe(topic).places()).items():
        for offset in {log.start, max(log.start, log.end - SAMPLED)} - {log.end}:
            ids |= _ids_from(admin, partition, offset)
    return ids


def _ids_from(admin: Admin, partition: TopicPartition, offset: int) -> Set[int]:
    """Return the schema ids in the batches of one fetch."""
    batches = whole_batches(fetch(admin, partition, offset, SAMPLE_BYTES))
    return {
        schema_id
        for header, batch in islice(batches, SAMPLED)
        if not header.is_control
        for contents in keys_and_values(batch, header, decompressed_bytes_max=BATCH_BYTES_MAX)
        for schema_id in schema_ids_in(contents)
    }
