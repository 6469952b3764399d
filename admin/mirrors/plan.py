"""What a new mirror would copy, and what it would delete in this cluster. Nothing here changes a cluster."""

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Literal

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import ALL_BROKERS, Resource, values_of
from quorumlog.admin.errors import (
    AdminError,
    InvalidInput,
    NotFound,
    PartialFailure,
    Refused,
    Unavailable,
    if_offered,
    if_permitted,
)
from quorumlog.admin.identity import read_identity
from quorumlog.admin.left_behind import left_behind
from quorumlog.admin.metadata import Metadata, Topic
from quorumlog.admin.observer import SILENT, Observer
from quorumlog.admin.settings.properties import as_text
from quorumlog.admin.subscriptions.stored import visible_subscriptions
from quorumlog.admin.suggest import unknown
from quorumlog.admin.topics import Watermarks
from quorumlog.admin.transport import in_parallel
from quorumlog.admin.wording import join_limited
from quorumlog.metadata.configs.mirror import IDENTITY
from quorumlog.metadata.features.delays import DELAY_ENABLE
from quorumlog.metadata.features.state_kind import CopyMethod
from quorumlog.metadata.features.tiering import REMOTE_ENABLE
from quorumlog.metadata.mirror_omissions import omitted_topics
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.identity import ClusterIdentity, updated_pin, why_another_cluster
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.regex import compiled

from .comparing import check_formats, check_readable, find_divergence
from .credentials import connection_settings
from .kinship import last_takeover
from .omissions import invisible_topics, omitted_groups, omitted_rules
from .replacing import check_replaceable
from .status import RUNNING, mirror_names, resource_of, status_of, visible_mirrors

SCHEMAS, DELAYS = "_schemas", "quorumlog.delay.enable"
REPEATS_MAX = 3
NOTHING = Watermarks(0, 0)
REPEATED_WORK = (
    "an exactly-once service can repeat its last transactions after a failover, but not after a promotion, because {reason}. "
    "The report of the failover names them"
)
WEAK_IDENTITY = (
    "the source shows no topic ids, so a new cluster with its cluster id and its topic names would be taken for it. "
    "Pause the mirror before you rebuild the source"
)


@dataclass(frozen=True, slots=True)
class MirrorSpec:
    """The selection of what a new mirror copies. A pattern is an RE2 expression for the whole name."""

    topics: Sequence[str] = ()
    topics_pattern: str | None = None  # it never matches a name that begins with _
    groups_pattern: str | None = None
    acls: bool = False
    schemas: bool = False
    throttle_bytes_per_s: int | None = None  # for each node
    sync_interval_ms: int | None = None
    rules: bool = False  # tenants, quotas, and all ACLs but those of the cluster


@dataclass(frozen=True, slots=True)
class LostRange:
    """A range of offsets that only this cluster has and that a mirror would delete, from `start` to before `end`."""

    partition: TopicPartition
    start: int
    end: int
    cause: Literal["diverged", "deleted in the source"]


@dataclass(frozen=True, slots=True)
class PlannedTopic:
    """The planned action for one topic of the source. To replace a topic is to empty it here, and to copy it again."""

    topic: str
    partitions: int
    offsets: int  # to copy
    action: Literal["create", "continue", "replace"]
    losses: Sequence[LostRange] = ()
    truncated_to: Sequence[int] = ()  # by partition, if the topic is continued without its diverged offsets
    saves_tail: bool = False  # the diverged records are set aside first, because the clusters have changed their roles

    @property
    def has_diverged(self) -> bool:
        return any(loss.cause == "diverged" for loss in self.losses)


@dataclass(frozen=True, slots=True)
class MirrorPlan:
    """The preview of a new mirror: what it would copy, delete and leave behind. It contains no credential."""

    name: str
    spec: MirrorSpec
    topics: Sequence[PlannedTopic]
    omissions: Sequence[str] = ()  # sentences about what stays behind at the source
    identity: ClusterIdentity | None = None  # of the source
    warnings: Sequence[str] = ()  # sentences about what the mirror cannot guarantee

    @property
    def replaced(self) -> list[str]:
        """The topics that would be emptied here and copied again."""
        return [planned.topic for planned in self.topics if planned.action == "replace"]

    @property
    def existing(self) -> list[str]:
        """The topics that this cluster has already."""
        return [planned.topic for planned in self.topics if planned.action != "create"]

    @property
    def changed(self) -> list[str]:
        """The topics that would be truncated or replaced here."""
        return [planned.topic for planned in self.topics if planned.action == "replace" or planned.truncated_to]

    @property
    def deletes(self) -> bool:
        """Whether the mirror would delete something in this cluster."""
        return any(planned.losses or planned.action == "replace" for planned in self.topics)


def plan_mirror(admin: Admin, source: Admin, name: str, spec: MirrorSpec, observer: Observer = SILENT) -> MirrorPlan:
    """Plan a new mirror: check its settings and the source, and compare the topics that exist in both clusters.

    Raises AdminError.
    """
    if not (spec.topics or spec.topics_pattern or spec.schemas):
        raise InvalidInput("a mirror needs topics, or a pattern of topics")
    unfinished = status_of(admin, name) if name in mirror_names(admin) else None  # by a run that was interrupted
    if unfinished is not None and (unfinished.is_standby or not unfinished.held_topics):
        raise InvalidInput(f"mirror {name!r} exists already")
    admin.configs.alter(resource_of(name), settings_of(source, MirrorPlan(name, spec, ())), validate_only=True)
    here = admin.metadata()
    try:
        identity = read_identity(source)
        there = source.metadata()
        refuse_same_cluster(here, there)
        chosen = _selected_topics(there, spec)
        watermarks = examine(source, chosen)
        if spec.rules:
            source.acls.describe()
            source.quotas.describe()
    except (Refused, PartialFailure, Unavailable) as error:
        raise AdminError(f"cannot use the source: {error}") from error
    names = {topic.name for topic in chosen}
    chosen = [topic for topic in chosen if unfinished is None or topic.name not in unfinished.topics]
    _refuse_mirrored(admin, source, [topic.name for topic in chosen if topic.name in here.topics])
    omissions = [*omitted_topics(there.topics.keys() - names, spec.topics_pattern), *invisible_topics(source, there.topics)]
    omissions += omitted_rules(admin, source, names, spec.groups_pattern, copies_acls=spec.acls, copies_rules=spec.rules)
    omissions += omitted_groups(source, spec.groups_pattern)
    omissions += left_behind(source, CopyMethod.MIRROR, names)
    topics = [plan_topic(admin, source, topic, here.topics.get(topic.name), watermarks, observer) for topic in chosen]
    plan = MirrorPlan(name, spec, topics, omissions, pin_of(identity), warnings_of(source, spec, identity))
    check_plan(admin, source, plan)
    return plan


def pin_of(identity: ClusterIdentity) -> ClusterIdentity:
    """Return what a new mirror stores of its source's identity."""
    return updated_pin(ClusterIdentity(), identity)


def warnings_of(source: Admin, spec: MirrorSpec, identity: ClusterIdentity) -> list[str]:
    """Return a sentence for each guarantee that a mirror of this source cannot give."""
    reason = _why_no_cuts(source) if spec.groups_pattern else None
    return [*([REPEATED_WORK.format(reason=reason)] if reason else []), *([] if identity.is_distinctive else [WEAK_IDENTITY])]


def _why_no_cuts(source: Admin) -> str | None:
    """Return why a mirror could not copy transactions together with their offsets, or None if it could."""
    if not if_offered(source.features.is_quorumlog):
        return "the source is not quorumlog"
    if if_permitted(lambda: source.configs.describe(ALL_BROKERS)) is None:
        return "the user at the source lacks DESCRIBE_CONFIGS on the cluster"
    if any(mirror.topics for mirror in visible_mirrors(source)):
        return "the source has mirrored topics itself"
    return None


def check_planned_source(source: Admin, plan: MirrorPlan) -> None:
    """Raise AdminError if the source was lost or replaced since the plan, which may have waited for a confirmation."""
    if plan.identity and (reason := why_another_cluster(plan.identity, read_identity(source))):
        raise InvalidInput(f"the source has become another cluster since the preview, and nothing was changed: {reason}")


def check_plan(admin: Admin, source: Admin, plan: MirrorPlan) -> None:
    """Raise AdminError if this cluster would refuse a step of the plan, so that nothing is deleted in vain."""
    admin.configs.alter(resource_of(plan.name), settings_of(source, plan), validate_only=True)
    check_replaceable(admin, plan.changed)
    if existing := plan.existing:
        refuse_open_transactions(admin, existing)
        if pushing := [
            subscription.name
            for subscription in visible_subscriptions(admin)
            if subscription.topic in existing and subscription.state == RUNNING
        ]:
            raise InvalidInput(f"the subscriptions {join_limited(pushing)} would post the copied records again: pause them first")


def refuse_open_transactions(admin: Admin, topics: Sequence[str]) -> None:
    """Raise InvalidInput if one of these topics has an open transaction in this cluster.

    Its coordinator would confirm the commit, although the mirror has aborted or deleted the records in these topics.
    """
    partitions = [partition for topic in admin.metadata(topics).topics.values() for partition in topic.places()]
    if producers := admin.transactions.open_on(partitions):
        message = "topics of this cluster have open transactions. Stop their producers, or see `quorumlog transactions --help`"
        raise InvalidInput(message).with_details(
            [f"{producer.place}: producer {producer.producer_id}, from {producer.start_offset}" for producer in producers]
        )


def settings_of(source: Admin, plan: MirrorPlan, emptied: Sequence[str] = ()) -> dict[str, str]:
    """Return the settings of the planned mirror, with the credentials for the source. It also continues the `emptied` topics."""
    spec = plan.spec
    settings = {
        **connection_settings(source.servers),
        "topics": list(spec.topics),
        "topics.pattern": spec.topics_pattern,
        "topics.existing": [*(planned.topic for planned in plan.topics if planned.action == "continue"), *emptied],
        "groups.pattern": spec.groups_pattern,
        "acls": spec.acls,
        "rules": spec.rules,
        "schemas": spec.schemas,
        "throttle.bytes.per.second": spec.throttle_bytes_per_s,
        "sync.interval.ms": spec.sync_interval_ms,
        "state": RUNNING,
        IDENTITY: plan.identity.as_text() if plan.identity else None,
    }
    return {key: as_text(value) for key, value in settings.items() if value}


def _selected_topics(there: Metadata, spec: MirrorSpec) -> list[Topic]:
    """Return the source's topics that the specification selects, sorted by name."""
    names = {*spec.topics, *[SCHEMAS] * spec.schemas}
    if missing := sorted(names - there.topics.keys()):
        raise NotFound(f"the source lacks a topic, or its user may not describe it: {unknown('topic', missing[0], there.topics)}")
    if spec.topics_pattern:
        try:
            pattern = compiled(spec.topics_pattern, "the pattern")
        except ClusterError as error:
            raise InvalidInput(str(error)) from None
        names |= {name for name in there.topics if not name.startswith("_") and pattern.fullmatch(name)}
    return [there.topics[name] for name in sorted(names)]


def examine(source: Admin, topics: Sequence[Topic]) -> dict[TopicPartition, Watermarks]:
    """Check that the source's topics can be copied, and return their watermarks.

    This needs the same permissions as the nodes do.
    """
    source.configs.describe_all([Resource.topic(topic.name) for topic in topics], [DELAYS])
    watermarks = source.topics.watermarks([partition for topic in topics for partition in topic.places()])
    in_parallel(
        lambda partition: check_readable(source, partition, watermarks[partition].end), [topic.places()[0] for topic in topics]
    )
    check_formats(source, watermarks)
    return watermarks


def refuse_same_cluster(here: Metadata, there: Metadata) -> None:
    """Raise InvalidInput if the source is this cluster.

    The id of a cluster proves nothing by itself: operators copy it with a file of settings.
    """

    def signs(metadata: Metadata) -> set[object]:
        return {*(broker.address for broker in metadata.brokers.values()), *(topic.id for topic in metadata.topics.values())}

    if here.cluster_id == there.cluster_id and signs(here) & signs(there):
        raise InvalidInput("the source is this cluster; a mirror copies from another one")


def _refuse_mirrored(admin: Admin, source: Admin, existing: Sequence[str]) -> None:
    """Raise InvalidInput if one of the topics belongs to a mirror already, in either cluster.

    Two mirrors in opposite directions would make a topic read-only in both clusters.
    """
    for cluster, where in ((admin, "this cluster"), (source, "the source")) if existing else ():
        for mirror in visible_mirrors(cluster):
            if both := sorted(mirror.topics.keys() & existing):
                raise InvalidInput(f"topic {both[0]!r} belongs to mirror {mirror.name!r} of {where}: promote that mirror first")


def _tombstones_from_ms(source: Admin, topic: str) -> int | None:
    """Return the time from which a compacted topic still has all its tombstones, or None if it is not compacted.

    A copy that ends earlier could keep deleted keys.
    """
    settings = source.configs.of_topic(topic)
    if "compact" not in settings.get("cleanup.policy", ""):
        return None
    return max(0, round(time.time() * 1000) - int(settings.get("delete.retention.ms", 0)))


def plan_topic(
    admin: Admin,
    source: Admin,
    topic: Topic,
    local_topic: Topic | None,
    watermarks: Mapping[TopicPartition, Watermarks],
    observer: Observer,
) -> PlannedTopic:
    """Plan one topic, and start again if retention deletes records in either cluster during the comparison."""
    if local_topic is None:
        return PlannedTopic(topic.name, len(topic.partitions), offset_count(topic, watermarks), "create")
    for _ in range(REPEATS_MAX):
        try:
            return _compare_topic(admin, source, topic, local_topic, observer)
        except Refused as error:
            if error.code is not ErrorCode.offset_out_of_range:
                raise
    return _compare_topic(admin, source, topic, local_topic, observer)


def offset_count(topic: Topic, watermarks: Mapping[TopicPartition, Watermarks]) -> int:
    """Return the number of offsets in all partitions of a topic."""
    return sum(watermarks[partition].end - watermarks[partition].start for partition in topic.places())


def _compare_topic(admin: Admin, source: Admin, topic: Topic, local_topic: Topic, observer: Observer) -> PlannedTopic:
    """Decide whether a topic is continued or replaced here, and which local offsets would be lost."""
    # The source is read last. The mirror of an interrupted command may be copying, and its newer records would seem diverged.
    local_watermarks = admin.topics.watermarks(local_topic.places())
    watermarks = source.topics.watermarks(topic.places())
    count = len(topic.partitions)
    everything = offset_count(topic, watermarks)
    tombstones_from_ms = _tombstones_from_ms(source, topic.name)
    takeover = last_takeover(admin, source, local_topic, topic)
    losses = []
    common_ends = []
    copied = 0
    has_deleted_more = False
    continues = len(local_topic.partitions) <= count
    with observer.progress(f"comparing {topic.name}", len(local_topic.partitions)) as advance:
        for partition, here in sorted(local_watermarks.items()):
            there = watermarks.get(partition, NOTHING)
            diverged = find_divergence(admin, source, partition, here, there)
            if takeover is not None and 0 <= takeover.end(partition.partition) < (here.end if diverged is None else diverged):
                diverged = takeover.end(partition.partition)  # the comparison does not see delayed records
            common_end = here.end if diverged is None else max(here.start, diverged)
            if here.start < (deleted_end := min(common_end, there.start)):
                losses.append(LostRange(partition, here.start, deleted_end, "deleted in the source"))
            if common_end < here.end:
                losses.append(LostRange(partition, common_end, here.end, "diverged"))
            common_ends.append(common_end)
            has_deleted_more |= here.start > there.start
            continues &= common_end == 0 or common_end >= there.start
            continues &= diverged is None or (takeover is not None and (common_end == 0 or here.start < common_end))
            if tombstones_from_ms is not None and here.start < here.end < there.end:
                continues &= admin.topics.offsets([partition], tombstones_from_ms)[partition] is not None
            copied += max(0, common_end - there.start)
            advance(1)
    has_diverged = any(loss.cause == "diverged" for loss in losses)
    saves_tail = has_diverged and takeover is not None
    if not continues or (has_diverged and not _can_truncate(admin, topic.name, has_deleted_more=has_deleted_more)):
        return PlannedTopic(topic.name, count, everything, "replace", losses, saves_tail=saves_tail)
    return PlannedTopic(
        topic.name, count, everything - copied, "continue", losses, common_ends if has_diverged else (), saves_tail
    )


def _can_truncate(admin: Admin, topic: str, *, has_deleted_more: bool) -> bool:
    """Return whether a topic can lose its tail alone. Compaction may have used the tail, and a bucket may have it.

    `has_deleted_more` means that a log starts later here than in the source. Delayed records that still wait in the deleted part
    may then have been moved into the tail.
    """
    described = if_permitted(lambda: admin.configs.describe(Resource.topic(topic)))
    if described is None:
        return False
    if has_deleted_more and DELAY_ENABLE in described and not described[DELAY_ENABLE].is_default:
        return False
    settings = values_of(described)
    return "compact" not in settings["cleanup.policy"] and settings[REMOTE_ENABLE] != "true"


def replan_existing(admin: Admin, source: Admin, plan: MirrorPlan) -> list[PlannedTopic]:
    """Return the planned topics, with those that this cluster has compared again. What was to be replaced still is."""
    local_topics = admin.metadata(plan.existing).topics if plan.existing else {}
    source_topics = source.metadata(plan.existing).topics if plan.existing else {}
    missing = [topic for topic in source_topics.values() if topic.name not in local_topics]
    watermarks = source.topics.watermarks([partition for topic in missing for partition in topic.places()])
    planned_topics = []
    for planned in plan.topics:
        if planned.action == "create":
            planned_topics.append(planned)
            continue
        if planned.topic not in source_topics:
            raise InvalidInput(f"the source has lost topic {planned.topic} since the preview: repeat the command")
        current = plan_topic(admin, source, source_topics[planned.topic], local_topics.get(planned.topic), watermarks, SILENT)
        is_replaced = planned.action == "replace" and current.action == "continue"
        planned_topics.append(replace(current, action="replace", truncated_to=()) if is_replaced else current)
    return planned_topics
