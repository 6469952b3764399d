"""The metadata of the restored cluster, made from that of the old one. No I/O."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from uuid import UUID, uuid5

from quorumlog.metadata.configs.maintenance import NODE_LISTS
from quorumlog.metadata.features.restore import ORIGINAL_REPLICAS, original_replicas
from quorumlog.metadata.features.tiering import AS_TOTAL
from quorumlog.metadata.growth import GROWTH, steps_of, steps_text, truncated_steps
from quorumlog.metadata.image import CLUSTER_DEFAULT, NO_LEADER, Bucket, Endpoint, Image, PartitionState
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC
from quorumlog.metadata.old_levels import DISASTER_RECOVERY, INCARNATIONS
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.metadata.records import BrokerRecord, BucketRecord, ConfigRecord, LineageRecord, Record, RemoteRecord, ResourceKind
from quorumlog.metadata.replay import replay_all
from quorumlog.wire.identity import RESTORED
from quorumlog.wire.ids import NodeId
from quorumlog.wire.lineage import STILL_COPIED, Fork, forked, with_end

from .copied import CopiedPartition
from .plan import RestorePlan
from .survey import BackupForm, SourcePartition, Survey

PRODUCER_ID_MARGIN = 1 << 32  # covers the ids that were given out after the last metadata in the bucket
NO_ENDPOINT = Endpoint("", 0)  # a broker's address until it registers


def restored_image(plan: RestorePlan, survey: Survey, partitions: Sequence[CopiedPartition]) -> Image:
    """Build the new cluster's metadata from the old one's, with the new nodes, replicas, epochs and remote logs.

    It looks as after a stop of all nodes: each is fenced, and each replica is complete and eligible.
    """
    old = survey.image
    topics = dict(survey.image.topics)
    keeps_replicas = set(old.brokers) == set(plan.nodes)
    for position, source in enumerate(survey.sources):
        topic = topics[source.topic]
        state = _partition(source, _replica_count(old, source), plan.nodes, position, keeps_replicas)
        topics[topic.name] = replace(topic, partitions=topic.partitions.set(state.partition, state))
    kept_brokers = {CLUSTER_DEFAULT, *map(str, plan.nodes)}
    image = replace(
        old,
        cluster_id=plan.cluster_id,
        incarnation=f"{RESTORED}-{uuid5(plan.bucket_id, 'incarnation').hex}" if old.level >= INCARNATIONS else "",
        brokers=PersistentMap(),
        topics=PersistentMap(topics),
        broker_configs=PersistentMap({name: values for name, values in old.broker_configs.items() if name in kept_brokers}),
        next_producer_id=old.next_producer_id + PRODUCER_ID_MARGIN,
        bucket=None,
        remotes=PersistentMap(),
    )
    records: list[Record] = [_broker(plan, node, old.next_broker_epoch + index) for index, node in enumerate(plan.nodes)]
    records.append(BucketRecord(Bucket(plan.bucket_id, is_claimed=True)))
    records += (ConfigRecord(ResourceKind.BROKER, CLUSTER_DEFAULT, key, None) for key in NODE_LISTS)
    records += (record for record, _ in setting_changes(plan, survey))
    for copied in partitions:
        if copied.manifest is not None:
            records.append(RemoteRecord(copied.source.state.topic_id, copied.source.state.partition, copied.manifest.summary()))
    if old.level >= DISASTER_RECOVERY:
        records += _original_replicas(plan, survey)
        records += (_lineage(old, topic, list(group)) for topic, group in groupby(survey.sources, lambda source: source.topic))
    return replay_all(image, records, old.index + 1, plan.wall_ms)


def _lineage(old: Image, topic: str, sources: Sequence[SourcePartition]) -> LineageRecord:
    """Return the record that adds a fork to a topic's lineage, at the restored ends of its partitions.

    `__consumer_offsets` forks at 0, because it is written again. No mirror continues a restored topic, so a fork that was still
    being copied gets its end too.
    """
    topic_id = old.topics[topic].topic_id
    forks = list(old.lineages.get(topic, ()))
    ends = tuple(0 if topic == OFFSETS_TOPIC else source.end_offset for source in sources)
    fork = Fork(topic_id, True, ends, tuple(source.leader_epoch for source in sources))
    for index, earlier in enumerate(forks):
        for partition in (number for number, end in enumerate(earlier.ends) if end == STILL_COPIED):
            forks[index] = with_end(forks[index], partition, fork.end(partition), fork.epoch(partition))
    return LineageRecord(topic_id, forked(forks, fork, topic_id))


def _replica_count(old: Image, source: SourcePartition) -> int:
    """Return the replication factor that a partition should have: its own, or a greater one from before an earlier restore."""
    return max(len(source.state.target), original_replicas(old, source.topic))


def reduced_topics(plan: RestorePlan, survey: Survey) -> dict[str, int]:
    """Return the topics whose replication factor exceeds the number of new nodes, each with that factor."""
    counts = sorted((source.topic, _replica_count(survey.image, source)) for source in survey.sources)
    return {topic: count for topic, count in counts if count > len(plan.nodes)}


def _original_replicas(plan: RestorePlan, survey: Survey) -> Iterator[ConfigRecord]:
    """Yield the settings that remember the replication factor of each reduced topic, or clear it where it fits again."""
    reduced = reduced_topics(plan, survey)
    for topic in sorted(survey.image.topics):
        if topic in reduced or original_replicas(survey.image, topic):
            yield ConfigRecord(
                ResourceKind.TOPIC, topic, ORIGINAL_REPLICAS.name, str(reduced[topic]) if topic in reduced else None
            )


def _partition(
    source: SourcePartition, count: int, nodes: Sequence[NodeId], position: int, keeps_replicas: bool
) -> PartitionState:
    """Return the state of a restored partition: no leader, all replicas eligible, and epochs above the old cluster's.

    It keeps its old replicas if that is allowed and they fit. Otherwise they are assigned round-robin over `nodes`.
    """
    old = source.state
    replicas = old.target
    count = min(count, len(nodes))
    if not (keeps_replicas and set(replicas) <= set(nodes) and len(replicas) == count):
        replicas = tuple(nodes[(position + replica_index) % len(nodes)] for replica_index in range(count))
    epochs = source.leader_epoch + 1, old.partition_epoch + source.leader_epoch - old.leader_epoch
    return PartitionState(old.topic_id, old.partition, replicas, (), tuple(sorted(replicas)), NO_LEADER, *epochs)


def _broker(plan: RestorePlan, node: NodeId, broker_epoch: int) -> BrokerRecord:
    """Return the record that registers a new node as a fenced broker, with its planned storage id and no address."""
    return BrokerRecord(
        node, broker_epoch, UUID(int=0), plan.storage_id(node), NO_ENDPOINT, NO_ENDPOINT, None, fenced=True, in_shutdown=False
    )


def setting_changes(plan: RestorePlan, survey: Survey) -> Iterator[tuple[ConfigRecord, str]]:
    """Yield the changes of topic settings that keep restored records from being deleted or withheld.

    Each comes with a note for the report, which may be empty.
    """
    for topic, group in groupby(survey.sources, lambda source: source.topic):
        sources = list(group)
        for key, value, note in (*_growth(survey.image, topic, sources), *_changes_of_topic(plan, sources)):
            yield ConfigRecord(ResourceKind.TOPIC, topic, key, value), note and f"topic {topic}: {note}"


def _growth(image: Image, topic: str, sources: Sequence[SourcePartition]) -> Iterator[tuple[str, str, str]]:
    """Yield (setting, value, note) if a topic's steps of ordered growth must be limited to the restored ends."""
    steps = steps_of(image, topic)
    restored = truncated_steps(steps, {source.state.partition: source.end_offset for source in sources})
    if restored != steps:
        yield GROWTH, steps_text(restored), "records from before its growth in order are lost, and groups do not wait for them"


def _changes_of_topic(plan: RestorePlan, sources: Sequence[SourcePartition]) -> Iterator[tuple[str, str, str]]:
    """Yield (setting, value, note) for each cleanup or retention setting that would delete restored records of one topic.

    With `allow_deletion`, a retention keeps its value, and the note is a warning.
    """
    config = sources[0].config
    if sources[0].kind is BackupForm.BACKUP and not config.is_compacted:
        yield "cleanup.policy", "compact", "gets cleanup.policy=compact, because it was compacted at its last backup"
        return
    if not config.is_deleting:
        return
    logs = [(source.extent.first, source.extent.size) for source in sources if source.extent.first]
    is_old = any(0 <= first.newest_ms < plan.wall_ms - config.retention_ms for first, _ in logs)
    is_large = any(size - first.size >= config.retention_bytes for first, size in logs)
    limits = (
        ("ms", config.retention_ms, config.local_retention_ms, is_old),
        ("bytes", config.retention_bytes, config.local_retention_bytes, is_large),
    )
    for unit, limit, local_limit, is_exceeded in limits:
        if limit < 0 or not is_exceeded:
            continue
        if plan.allow_deletion:
            yield f"retention.{unit}", str(limit), f"retention.{unit}={limit} will delete restored records"
            continue
        advice = "Set it again when they may be deleted"
        yield f"retention.{unit}", "-1", f"gets retention.{unit}=-1, because {limit} would delete restored records. {advice}"
        if config.remote_storage_enable and local_limit == AS_TOTAL and not config.remote_log_copy_disable:
            yield f"local.retention.{unit}", str(limit), ""  # or the disks would keep more than before
