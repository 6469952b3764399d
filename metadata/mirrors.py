"""The controller's decisions about mirrored topics (docs/architecture/mirror.md)."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from uuid import UUID

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.identity import parse_identity, why_another_cluster
from quorumlog.wire.ids import NO_TOPIC_ID
from quorumlog.wire.lineage import STILL_COPIED, Fork, forked, with_end
from quorumlog.wire.wording import counted

from .configs import subscription
from .configs.alter import alter_configs, normalize_value
from .configs.mirror import (
    ENDED,
    IDENTITY,
    MIRROR_SETTINGS,
    RUNNING,
    mirror_config,
    pinned_identity,
    running_subscription_key,
    state_of,
)
from .configs.removed import REMOVED_SETTINGS
from .configs.setting import SettingType, setting_named, split_list
from .configs.topic import TOPIC_SETTINGS, check_topic_config
from .draft import Draft
from .features.all_state_kinds import state_kinds
from .features.conflicts import needed_settings
from .features.mirror import MIRRORS
from .features.state_kind import CopyMethod, CopyOutcome
from .image import Image, Mirrored, MirrorStop
from .mirrored_settings import remove_inherited
from .records import ConfigRecord, CopiedRecord, LineageRecord, MirroredRecord, ResourceKind
from .requests import (
    AlterConfigs,
    ConfigChange,
    ConfigEntry,
    ConfigOperation,
    CreateTopics,
    Done,
    MirrorReport,
    MirrorTopic,
    NewTopic,
    NoteCopied,
    PinSource,
    ReportMirrored,
    ResourceChanges,
)
from .tenants import enforce_tenant_policy
from .topics import USE_DEFAULT, Partitions, create_topics

REASON_LENGTH_MAX = 500
_COPIED_NAMES = {
    name for kind in state_kinds(CopyMethod.MIRROR, CopyOutcome.CARRIED, CopyOutcome.INCLUDED) for name in kind.stored_in
}
FOLLOWED = tuple(name for name in TOPIC_SETTINGS if name in _COPIED_NAMES)
"""The settings that a mirror copies."""
FOLLOWED_DEFAULTS = {TOPIC_SETTINGS[key].broker_name: key for key in FOLLOWED if TOPIC_SETTINGS[key].broker_name}
"""The copied topic settings that have a default at the brokers, by the name of that broker setting."""


def followed_value(key: str, value: str) -> str | None:
    """Convert the value of a source topic's setting to the value for the mirrored topic, or None if there is no equivalent.

    Redpanda describes each limit that is switched off as -1. Raises INVALID_CONFIG.
    """
    setting = TOPIC_SETTINGS[key]
    if value == "-1" and setting.least >= 0:
        return str(setting.most) if setting.type is SettingType.LONG else None
    if (key, value) == ("quorumlog.record.validation", "sample"):  # the default of 0.6, and the same as today's
        return "all"
    return normalize_value(setting, value)


def is_followed(image: Image, request: MirrorTopic) -> bool:
    """Return whether the mirrored topic already matches the source's partitions, settings and lineage in the request."""
    mirrored = image.mirrored.get(request.name)
    if mirrored is None or mirrored.mirror != request.mirror or request.source_id not in (mirrored.source_id, NO_TOPIC_ID):
        return False
    if mirrored.deferred != request.deferred or mirrored.inherited != request.inherited:
        return False
    has_settings = all(_held(image, request.name, entry.key) == entry.value for entry in request.configs)
    has_lineage = image.lineages.get(request.name, ()) == _lineage(image, request)
    return has_settings and has_lineage and len(image.topics[request.name].partitions) == request.partitions


def mirror_topic(draft: Draft, request: MirrorTopic, new_uuid: Callable[[], UUID]) -> Done:
    """Create or take over a topic for a mirror, and give it the source's partitions and settings. Raises ClusterError."""
    name = request.name
    before = draft.image
    if state_of(draft.image, request.mirror, name) != RUNNING:
        raise _refused(f"mirror {request.mirror} is not running")
    if name in draft.image.topics:
        _check_owned(draft.image, request)
    elif not mirror_config(draft.image.mirror_configs[request.mirror]).select_topics([name]):
        raise _refused("it was dropped from the mirror")  # during the cycle that has sent this request
    else:
        stated = tuple(ConfigEntry(key, value) for key, value in needed_settings(MIRRORS).items())
        new_topic = NewTopic(name, request.partitions, USE_DEFAULT, configs=stated)
        (created,) = create_topics(draft, CreateTopics((new_topic,)), new_uuid).topics
        if created.error_code is not ErrorCode.none:
            raise ClusterError(created.error_code, created.error_message or created.error_code.name)
    old = draft.image.mirrored.get(name)
    if old is None or old.source_id == NO_TOPIC_ID != request.source_id:  # the upgrade to Kafka 2.8 gives topics their ids
        new = replace(old or Mirrored(request.mirror, NO_TOPIC_ID), source_id=request.source_id)
        draft.add(MirroredRecord(draft.image.topics[name].topic_id, new))
    unsettled = draft.image
    for entry in request.configs:
        if entry.key in REMOVED_SETTINGS:  # a node of version 0.6 copies them
            continue
        setting = setting_named(TOPIC_SETTINGS, entry.key, kind=ResourceKind.TOPIC)
        value = None if entry.value is None else normalize_value(setting, entry.value)
        if value != _held(draft.image, name, entry.key):
            draft.add(ConfigRecord(ResourceKind.TOPIC, name, entry.key, value))
    enforce_tenant_policy(draft, unsettled, name)
    draft.check_features(before, [name])
    check_topic_config(draft.image, name, draft.config.broker_defaults)
    _follow_partitions(draft, request)
    topic_id = draft.image.topics[name].topic_id
    mirrored = draft.image.mirrored[name]
    added = range(len(before.topics[name].partitions) if name in before.topics else 0, request.partitions)
    if added:
        draft.add(MirroredRecord(topic_id, replace(mirrored, beginning=(*mirrored.beginning, *added))))
    if request.deferred != mirrored.deferred:
        draft.add(MirroredRecord(topic_id, replace(draft.image.mirrored[name], deferred=request.deferred)))
    if request.inherited != mirrored.inherited:
        draft.add(MirroredRecord(topic_id, replace(draft.image.mirrored[name], inherited=request.inherited)))
    if (lineage := _lineage(draft.image, request)) != draft.image.lineages.get(name, ()):
        draft.add(LineageRecord(topic_id, lineage))
    return Done()


def _lineage(image: Image, request: MirrorTopic) -> tuple[Fork, ...]:
    """Return the lineage that a mirrored topic should have: the source's ancestors, and then the source itself.

    The topic keeps its own ancestors if the source names none. It also keeps its truncations, which the source cannot know.
    """
    source_id = image.mirrored[request.name].source_id
    own_id = image.topics[request.name].topic_id
    own_forks = image.lineages.get(request.name, ())
    ancestors = request.lineage or [
        fork for fork in own_forks if fork.is_restore or fork.topic_id not in (source_id, NO_TOPIC_ID)
    ]
    last = image.truncations.get(request.name)
    truncations = [] if last is None else [Fork(own_id, True, last.ends, last.epochs)]
    unknown = [fork for fork in truncations if fork in own_forks and fork not in ancestors]
    fork = Fork(source_id, False, (STILL_COPIED,) * request.partitions, (-1,) * request.partitions)
    return forked([*ancestors, *unknown], fork, own_id)


def _check_owned(image: Image, request: MirrorTopic) -> None:
    """Raise POLICY_VIOLATION unless the mirror of the request may write to the existing topic of this name."""
    mirrored = image.mirrored.get(request.name)
    if mirrored is None:
        if request.name not in split_list(mirror_config(image.mirror_configs[request.mirror]).topics_existing):
            raise _refused("a topic of this name exists here, and is not mirrored")
    elif mirrored.mirror != request.mirror:
        raise _refused(f"it belongs to mirror {mirrored.mirror}")
    elif NO_TOPIC_ID != mirrored.source_id != request.source_id != NO_TOPIC_ID:
        raise _refused("the source has created it again; delete it here to copy the new one")


def _follow_partitions(draft: Draft, request: MirrorTopic) -> None:
    """Add partitions until the topic has as many as its source. Raises POLICY_VIOLATION if it has more."""
    topic = draft.image.topics[request.name]
    current_count = len(topic.partitions)
    if current_count > request.partitions:
        raise _refused(f"it has {counted(current_count, 'partition')} here, and {request.partitions} at the source")
    if current_count < request.partitions:
        partitions = Partitions(draft)
        existing = [state.target for _, state in sorted(topic.partitions.items())]
        factor = partitions.intended_factor(topic)
        added = partitions.assign_replicas(request.name, existing, request.partitions - current_count, factor)
        partitions.add(topic.topic_id, current_count, added)


def on_report(draft: Draft, request: ReportMirrored) -> Done:
    """Record the progress, divergence or end of mirroring that a leader reports for its partitions.

    Reports from another leader epoch than the current one are ignored.
    """
    name = draft.image.topic_names.get(request.topic_id, "")
    if (old := draft.image.mirrored.get(name)) is None:
        return Done()
    states = draft.image.topics[name].partitions
    reports = [
        report
        for report in request.partitions
        if report.partition in states and states[report.partition].leader_epoch == report.leader_epoch
    ]
    new = _with_progress(old, reports, len(states))
    if state_of(draft.image, old.mirror, name) == ENDED:
        ended = {report.partition: report for report in reports if report.has_ended and report.partition not in old.ended}
        new = replace(new, ended=tuple(sorted({*old.ended, *ended})))
        _end_lineage(draft, name, ended.values())
    if new != old:
        draft.add(MirroredRecord(request.topic_id, None if len(new.ended) == len(states) else new))
    if name not in draft.image.mirrored:
        remove_inherited(draft, name, old.inherited)
        if mirror_config(draft.image.mirror_configs[old.mirror]).standby:
            _take_over(draft, name, old)
    return Done()


def _take_over(draft: Draft, topic: str, mirrored: Mirrored) -> None:
    """Switch on what a standby's topic had at the source, and could not have as a copy: tiered storage and subscriptions.

    A refusal must not keep the topic read-only. The sync has reported its causes: a missing object store, or a missing secret.
    """

    def try_to_set(kind: ResourceKind, name: str, settings: Mapping[str, str]) -> None:
        changes = tuple(ConfigChange(key, ConfigOperation.SET, value) for key, value in settings.items())
        alter_configs(draft, AlterConfigs((ResourceChanges(kind, name, changes),)))

    if mirrored.deferred:
        try_to_set(ResourceKind.TOPIC, topic, {setting.key: setting.value for setting in mirrored.deferred})
    for name, settings in sorted(draft.image.subscription_configs.items()):
        key = running_subscription_key(name)
        if settings[subscription.TOPIC] == topic and draft.image.copied.get(key) == mirrored.mirror:
            draft.add(CopiedRecord(key, None))
            try_to_set(ResourceKind.SUBSCRIPTION, name, {subscription.TOPIC: topic, subscription.STATE: subscription.RUNNING})


def _with_progress(old: Mirrored, reports: Sequence[MirrorReport], partitions: int) -> Mirrored:
    """Return a topic's mirror state, updated with the stops, catch-up times and source epochs in the reports."""
    stops = {stop.partition: stop for stop in old.stops}
    times = [*map(old.caught_up_at, range(partitions))]
    epochs = [*map(old.source_epoch, range(partitions))]
    for report in reports:
        if report.stop is not None:
            stops.setdefault(report.partition, MirrorStop(report.partition, report.stop[:REASON_LENGTH_MAX]))
        times[report.partition] = report.caught_up_ms or times[report.partition]
        if report.source_epoch is not None:
            epochs[report.partition] = max(report.source_epoch, epochs[report.partition])
    caught_up = {report.partition for report in reports if report.has_caught_up}
    return replace(
        old,
        stops=tuple(stop for _, stop in sorted(stops.items())),
        caught_up_ms=tuple(times) if any(times) else (),
        source_epochs=tuple(epochs) if max(epochs) >= 0 else (),
        beginning=tuple(partition for partition in old.beginning if partition not in caught_up),
    )


def _end_lineage(draft: Draft, topic: str, reports: Iterable[MirrorReport]) -> None:
    """Record in the topic's lineage the offsets at which the reported partitions stopped copying their source.

    A topic has no open fork if its mirror has not run since an upgrade from version 0.3, which had no lineages.
    """
    forks = old_forks = draft.image.lineages.get(topic, ())
    for report in reports:
        if forks and forks[-1].end(report.partition) == STILL_COPIED:
            forks = (*forks[:-1], with_end(forks[-1], report.partition, report.copied_end, report.leader_epoch))
    if forks != old_forks:
        draft.add(LineageRecord(draft.image.topics[topic].topic_id, forks))


def note_copied(draft: Draft, request: NoteCopied) -> Done:
    """Record which items, such as ACLs, a mirror has created or deleted. Raises ClusterError."""
    if state_of(draft.image, request.mirror) != RUNNING:
        raise _refused(f"mirror {request.mirror} is not running")
    copied = draft.image.copied
    draft.add_all([CopiedRecord(key, request.mirror) for key in request.added if is_unclaimed(draft.image, key)])
    draft.add_all([CopiedRecord(key, None) for key in request.removed if copied.get(key) == request.mirror])
    return Done()


def is_unclaimed(image: Image, key: str) -> bool:
    """Return whether a mirror may claim the item with this key: it belongs to no mirror, or to one that has ended."""
    owner = image.copied.get(key)
    return owner is None or state_of(image, owner) == ENDED


def pin_source(draft: Draft, request: PinSource) -> Done:
    """Store the identity of a mirror's source, unless another cluster was pinned meanwhile. Raises ClusterError."""
    if state_of(draft.image, request.mirror) != RUNNING:
        raise _refused(f"mirror {request.mirror} is not running")
    text = normalize_value(MIRROR_SETTINGS[IDENTITY], request.identity)
    try:
        reason = why_another_cluster(pinned_identity(draft.image, request.mirror), parse_identity(text))
    except ValueError as error:
        reason = str(error)
    if reason:
        raise _refused(reason)
    if text != draft.image.mirror_configs[request.mirror].get(IDENTITY):
        draft.add(ConfigRecord(ResourceKind.MIRROR, request.mirror, IDENTITY, text))
    return Done()


def _held(image: Image, topic: str, key: str) -> str | None:
    """Return the value of a setting that is set on the topic itself, or None."""
    return image.topic_configs[topic].get(key) if topic in image.topic_configs else None


def _refused(reason: str) -> ClusterError:
    return ClusterError(ErrorCode.policy_violation, reason)
