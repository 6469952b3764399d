"""The controller's decisions on changes of settings (KIP-339), and their immediate effects, such as clearing an ELR (KIP-966)."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import assert_never

from quorumlog.wire.cursor import TEXT_BYTES_MAX
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID
from quorumlog.wire.levels import CONTENT_ALWAYS_COMPARED
from quorumlog.wire.pairs import FENCE

from ..draft import Draft
from ..elections import change_between, elect_missing_leaders
from ..features.conflicts import SWITCHES_OF_BROKERS, check_features
from ..features.delays import CANCEL_BY_KEY
from ..growth import GROWTH
from ..image import CLUSTER_DEFAULT, Image, Mirrored
from ..pairs import end_reversed_pairs
from ..records import ConfigRecord, CopiedRecord, MirroredRecord, ResourceKind
from ..remote_logs import on_topic_settings
from ..replicas.balancing import ROUND_KEYS, on_changed_round
from ..replicas.evacuation import on_changed_lists
from ..requests import AlterConfigs, AlterConfigsReply, ConfigChange, ConfigOperation, ResourceChanges, ResourceResult
from ..tenants import check_configured_groups, check_dead_letter_owner, enforce_tenant_policy, on_tenant_settings
from .broker import BROKER_SETTINGS
from .client_metrics import CLIENT_METRICS_SETTINGS, check_client_metrics
from .dead_letters import check_dead_letter_topics, dead_letter_topic
from .group import GROUP_SETTINGS, check_group_config
from .growth import check_growth
from .maintenance import NODE_LISTS
from .mirror import (
    ENDED,
    EXISTING,
    IDENTITY,
    MIRROR_SETTINGS,
    PAUSED,
    REPORT,
    RUNNING,
    check_mirror_config,
    state_of,
    topics_of,
)
from .protection import check_settings_are_safe
from .removed import BY_CONTENT, REMOVED_SETTINGS, is_always_so
from .setting import SettingDefinition, SettingType, layers, setting_named, split_list
from .share import DEAD_LETTER_OWNER
from .subscription import SUBSCRIPTION_SETTINGS, check_subscription_config
from .tenant import TOPIC_DEFAULT, tenant_settings
from .topic import MIN_INSYNC_REPLICAS, TOPIC_SETTINGS, UNCLEAN_LEADER_ELECTION, check_topic_config, effective_min_isr
from .unknown import unknown_setting


def alter_configs(draft: Draft, request: AlterConfigs) -> AlterConfigsReply:
    """Change the settings of the requested resources, and return a result for each.

    The changes of one resource are made together or not at all.
    """
    resource_counts = Counter((resource.kind, resource.name) for resource in request.resources)
    results = []
    for resource in request.resources:
        times_named = resource_counts[resource.kind, resource.name]
        outcome = draft.decide_item(partial(_alter, draft, resource, times_named), keep=not request.validate_only)
        code, message = (ErrorCode.none, None) if outcome is None else (outcome.code, outcome.message)
        results.append(ResourceResult(resource.kind, resource.name, code, message))
    return AlterConfigsReply(tuple(results))


def normalize_value(setting: SettingDefinition, value: str | None) -> str:
    """Validate a value for the setting, and return the normalized text to store. Raises INVALID_CONFIG."""
    if value is None:
        raise ClusterError(ErrorCode.invalid_config, f"{setting.name} needs a value")
    parsed = value if setting.is_secret else setting.parse(value)  # a secret keeps its blanks, and no refusal quotes it
    if (size := len(value.encode(errors="replace"))) > TEXT_BYTES_MAX:  # a list that has grown: no response could contain it
        raise ClusterError(ErrorCode.invalid_config, f"{setting.name} would have {size} bytes; allowed are {TEXT_BYTES_MAX}")
    return parsed if isinstance(parsed, str) else value.strip()


def _alter(draft: Draft, resource: ResourceChanges, times_named: int) -> None:
    """Validate the changes of one resource's settings, and add their records and consequences to the draft.

    `times_named` is how often the request names the resource. Raises ClusterError.
    """
    if times_named > 1:
        raise ClusterError(ErrorCode.invalid_request, f"{resource.kind} {resource.name!r} is named {times_named} times")
    table, current_values = _table_and_values(draft.image, resource)
    changes = (*resource.changes, *_implied_deletions(resource, current_values)) if resource.replaces else resource.changes
    keys = [change.key for change in changes]
    if len(set(keys)) < len(keys):
        raise ClusterError(ErrorCode.invalid_request, f"{resource.kind} {resource.name!r}: a setting is named twice")
    before = draft.image
    for change in changes:
        if change.operation is ConfigOperation.DELETE and change.key not in current_values:
            continue  # as Kafka does, whatever the name
        if change.operation is ConfigOperation.DELETE and change.key.removeprefix(TOPIC_DEFAULT) in REMOVED_SETTINGS:
            draft.add(ConfigRecord(resource.kind, resource.name, change.key, None))
            continue
        if resource.kind is ResourceKind.TOPIC and is_always_so(change.key, change.value):
            if before.level < CONTENT_ALWAYS_COMPARED and change.value != current_values.get(change.key):
                draft.add(ConfigRecord(resource.kind, resource.name, change.key, change.value))
            continue
        if change.value is None and change.operation is not ConfigOperation.DELETE:
            raise ClusterError(
                ErrorCode.invalid_request,
                f"{change.operation.name} of {change.key[:100]!r} needs a value; to reset the setting, delete it",
            )
        with _with_broker_error_code(resource.kind):
            setting = _alterable_setting(table, current_values, resource, change)
        _check_operation(setting, change)
        with _with_broker_error_code(resource.kind):
            value = _value_after(draft, resource, setting, change)
        _check_cluster_only(setting, resource, change)
        if value != current_values.get(change.key):
            draft.add(ConfigRecord(resource.kind, resource.name, change.key, value))
    if resource.kind is ResourceKind.TOPIC:
        enforce_tenant_policy(draft, before, resource.name)
    draft.check_features(before, _topics_concerned(draft.image, resource, keys))
    _on_changed(draft, before, resource)
    _check_dead_letters(draft, before, resource)
    _follow_up(draft, before, set(keys), resource.name if resource.kind is ResourceKind.TOPIC else None)


def _implied_deletions(resource: ResourceChanges, current_values: Mapping[str, str]) -> Iterator[ConfigChange]:
    """Yield a deletion for each current setting that a replacing request does not name.

    These stay: the brokers' min.insync.replicas, which cannot be removed, and a topic's GROWTH, CANCEL_BY_KEY and BY_CONTENT.
    """
    kept_keys = {change.key for change in resource.changes} | {GROWTH, CANCEL_BY_KEY, BY_CONTENT}
    for key in sorted(current_values):
        if key not in kept_keys and not (resource.kind is ResourceKind.BROKER and key == MIN_INSYNC_REPLICAS):
            yield ConfigChange(key, ConfigOperation.DELETE, None)


def _topics_concerned(image: Image, resource: ResourceChanges, keys: Iterable[str]) -> Iterable[str]:
    """Return the topics whose features may change with these settings.

    A tenant's defaults reach a topic only when the topic is created or altered.
    """
    if resource.kind is ResourceKind.BROKER:
        return () if SWITCHES_OF_BROKERS.isdisjoint(keys) else image.topics
    if resource.kind is ResourceKind.GROUP:
        return [dead_letter_topic(image, resource.name)]
    return [resource.name] if resource.kind is ResourceKind.TOPIC else ()


def _on_changed(draft: Draft, before: Image, resource: ResourceChanges) -> None:
    """Check the settings of one resource together, and add the records that follow from them. Raises ClusterError."""
    set_keys = [change.key for change in resource.changes if change.operation is not ConfigOperation.DELETE]
    match resource.kind:
        case ResourceKind.GROUP:
            _drop_unused_owner(draft, resource.name)
            check_dead_letter_owner(draft.image, resource.name)
            check_configured_groups(before, draft.image, resource.name)
            check_group_config(draft.image.group_configs.get(resource.name, {}), draft.config.broker_defaults)
        case ResourceKind.TOPIC:
            check_topic_config(draft.image, resource.name, draft.config.broker_defaults)
            check_growth(before, draft.image, resource.name)
            on_topic_settings(draft, before, resource.name)
            check_settings_are_safe(before, draft.image, resource.name, draft.config.broker_defaults)
        case ResourceKind.BROKER:
            check_topic_config(draft.image, "", draft.config.broker_defaults)  # the defaults of topics, as all brokers have them
        case ResourceKind.CLIENT_METRICS:
            check_client_metrics(draft.image.client_metrics_configs.get(resource.name, {}))
        case ResourceKind.MIRROR:
            _drop_outdated_notes(draft, before, resource.name, set_keys)
            check_mirror_config(before, draft.image, resource.name, set_keys)
            may_replace_topics = state_of(draft.image, resource.name) == PAUSED
            if EXISTING in set_keys and not may_replace_topics:
                _check_takeover(draft, resource.name)
            _clear_stops(draft, before, resource.name)
            end_reversed_pairs(draft)
            if (
                resource.name not in draft.image.mirror_configs
            ):  # the mirror is deleted: what it created belongs to this cluster now
                draft.add_all(
                    [CopiedRecord(key, None) for key, mirror in sorted(before.copied.items()) if mirror == resource.name]
                )
        case ResourceKind.SUBSCRIPTION:
            check_subscription_config(before, draft.image, resource.name, set_keys)
        case ResourceKind.TENANT:
            on_tenant_settings(draft, before, resource.name)
        case _:
            assert_never(resource.kind)


def _drop_unused_owner(draft: Draft, group_id: str) -> None:
    """Delete the owner of a group's dead-letter settings if it is empty, or if the group has no dead-letter topic."""
    settings: Mapping[str, str] = draft.image.group_configs.get(group_id, {})
    if DEAD_LETTER_OWNER in settings and not (settings[DEAD_LETTER_OWNER] and dead_letter_topic(draft.image, group_id)):
        draft.add(ConfigRecord(ResourceKind.GROUP, group_id, DEAD_LETTER_OWNER, None))


def _drop_outdated_notes(draft: Draft, before: Image, mirror: str, set_keys: list[str]) -> None:
    """Delete the settings that outlast their meaning: when a mirror is deleted, ends without a report, or begins again."""
    keys = set(draft.image.mirror_configs.get(mirror, ()))
    if keys <= {IDENTITY, REPORT, FENCE} and not set_keys:
        draft.add_all([ConfigRecord(ResourceKind.MIRROR, mirror, key, None) for key in sorted(keys)])
    elif REPORT in keys.difference(set_keys) and state_of(before, mirror) != ENDED == state_of(draft.image, mirror):
        draft.add(ConfigRecord(ResourceKind.MIRROR, mirror, REPORT, None))
    if (
        FENCE in keys.difference(set_keys)
        and state_of(before, mirror) == ENDED
        and state_of(draft.image, mirror) in (RUNNING, PAUSED)
    ):
        draft.add(ConfigRecord(ResourceKind.MIRROR, mirror, FENCE, None))  # a standby that begins again does not switch


def _check_takeover(draft: Draft, mirror: str) -> None:
    """Refuse a mirror's takeover of an existing topic that has a feature which conflicts with mirroring.

    The mirror would get the same refusal later, but then no operator is waiting for the result.
    """
    image = draft.image
    mirrored = draft.image.mirrored
    topics = split_list(image.mirror_configs[mirror][EXISTING])
    for topic in topics:
        mirrored = mirrored.set(topic, Mirrored(mirror, NO_TOPIC_ID))
    check_features(image, replace(image, mirrored=mirrored), topics, draft.config.broker_defaults)


def _clear_stops(draft: Draft, before: Image, mirror: str) -> None:
    """Clear the stopped partitions of a mirror that is resumed, so that their leaders compare them with the source again."""
    if (state_of(before, mirror), state_of(draft.image, mirror)) == (PAUSED, RUNNING):
        for topic in topics_of(before, mirror):
            if (mirrored := before.mirrored[topic]).stops:
                draft.add(MirroredRecord(before.topics[topic].topic_id, replace(mirrored, stops=(), caught_up_ms=())))


def _check_dead_letters(draft: Draft, before: Image, resource: ResourceChanges) -> None:
    """Check that the dead-letter topics of groups stay usable after a change of the resource's settings."""
    image = draft.image
    is_group = resource.kind is ResourceKind.GROUP
    check_dead_letter_topics(before, image, [resource.name] if is_group else image.group_configs, draft.config.broker_defaults)


def _table_and_values(image: Image, resource: ResourceChanges) -> tuple[Mapping[str, SettingDefinition], Mapping[str, str]]:
    """Return the table of settings for the resource's kind, and the values that are set on the resource.

    Raises ClusterError for an unknown topic or broker, or a missing name.
    """
    name = resource.name
    match resource.kind:
        case ResourceKind.TOPIC:
            if name not in image.topics:
                raise ClusterError(ErrorCode.unknown_topic_or_partition, f"there is no topic {name[:249]!r}")
            return TOPIC_SETTINGS, image.topic_configs.get(name, {})
        case ResourceKind.BROKER:
            if name != CLUSTER_DEFAULT and name not in map(str, image.brokers):
                raise ClusterError(
                    ErrorCode.invalid_request,
                    f"there is no broker {name[:20]!r}; expected a registered node id, or nothing for all brokers",
                )
            return BROKER_SETTINGS, image.broker_configs.get(name, {})
        case ResourceKind.GROUP:
            if not name:
                raise ClusterError(ErrorCode.invalid_request, "the group name must not be empty")
            return GROUP_SETTINGS, image.group_configs.get(name, {})
        case ResourceKind.CLIENT_METRICS:
            if not name:
                raise ClusterError(ErrorCode.invalid_request, "the name of a client metrics subscription must not be empty")
            return CLIENT_METRICS_SETTINGS, image.client_metrics_configs.get(name, {})
        case ResourceKind.MIRROR:
            return MIRROR_SETTINGS, image.mirror_configs.get(name, {})
        case ResourceKind.SUBSCRIPTION:
            return SUBSCRIPTION_SETTINGS, image.subscription_configs.get(name, {})
        case ResourceKind.TENANT:
            current_values: Mapping[str, str] = image.access.tenants.get(name, {})
            return tenant_settings([*current_values, *(change.key for change in resource.changes)]), current_values
        case _:
            assert_never(resource.kind)


@contextmanager
def _with_broker_error_code(kind: ResourceKind) -> Iterator[None]:
    """Convert INVALID_CONFIG to INVALID_REQUEST inside the block if the resource is a broker.

    In Kafka each broker validates changes of its own settings, and responds with that code (KAFKA-13609).
    """
    try:
        yield
    except ClusterError as error:
        if kind is ResourceKind.BROKER and error.code is ErrorCode.invalid_config:
            raise ClusterError(ErrorCode.invalid_request, error.message) from error
        raise


def _alterable_setting(
    table: Mapping[str, SettingDefinition], current_values: Mapping[str, str], resource: ResourceChanges, change: ConfigChange
) -> SettingDefinition:
    """Return the definition of the setting that the change names, if it can be altered.

    Raises INVALID_CONFIG for a read-only or unknown setting. Brokers accept most unknown names (`unknown.py`).
    """
    if resource.kind is ResourceKind.BROKER and change.key not in table:
        return unknown_setting(change.key, current_values, table)
    setting = setting_named(table, change.key, kind=resource.kind)
    if setting.read_only:
        raise ClusterError(
            ErrorCode.invalid_config, f"{setting.name} is read when a node starts; set it in the node's configuration"
        )
    return setting


def _check_operation(setting: SettingDefinition, change: ConfigChange) -> None:
    """Refuse APPEND and SUBTRACT on a setting that is not a list. Raises INVALID_CONFIG, also for brokers."""
    if change.operation in (ConfigOperation.APPEND, ConfigOperation.SUBTRACT) and setting.type is not SettingType.LIST:
        what = "unknown here" if setting.type is SettingType.UNKNOWN else "no list"
        raise ClusterError(ErrorCode.invalid_config, f"{setting.name[:100]} is {what}: it can only be set or deleted")


def _check_cluster_only(setting: SettingDefinition, resource: ResourceChanges, change: ConfigChange) -> None:
    """Refuse a cluster-wide setting for a single broker, and the deletion of the brokers' min.insync.replicas (KIP-966).

    A setting that the controller uses must have one value for all brokers. Raises INVALID_CONFIG.
    """
    if resource.kind is not ResourceKind.BROKER:
        return
    if setting.cluster_only and resource.name != CLUSTER_DEFAULT:
        raise ClusterError(ErrorCode.invalid_config, f"{setting.name} cannot be set for one broker, only for all brokers")
    if setting.name == MIN_INSYNC_REPLICAS and change.operation is ConfigOperation.DELETE:
        # Without it each controller would count by its own static configuration (KIP-966 forbids this, too).
        raise ClusterError(ErrorCode.invalid_config, f"{setting.name} of all brokers can be set, but not removed")


def _value_after(draft: Draft, resource: ResourceChanges, setting: SettingDefinition, change: ConfigChange) -> str | None:
    """Return the validated value that the setting has after the change, or None if it is deleted."""
    match change.operation:
        case ConfigOperation.SET:
            return normalize_value(setting, change.value)
        case ConfigOperation.DELETE:
            return None
        case ConfigOperation.APPEND | ConfigOperation.SUBTRACT:
            return _list_after(draft, resource, setting, change)
        case _:
            assert_never(change.operation)


def _list_after(draft: Draft, resource: ResourceChanges, setting: SettingDefinition, change: ConfigChange) -> str:
    """Return the value of a list setting after an APPEND or SUBTRACT, which starts from the effective value."""
    topic = resource.name if resource.kind is ResourceKind.TOPIC else None
    node_id = int(resource.name) if resource.kind is ResourceKind.BROKER and resource.name else None
    effective = next(layers(setting, draft.image, draft.config.broker_defaults, topic=topic, node_id=node_id))
    own_values = _table_and_values(draft.image, resource)[1]  # the layers are only those of topics and brokers
    current_items = split_list(own_values.get(setting.name, effective.value))
    changed_items = split_list(change.value or "")
    if change.operation is ConfigOperation.APPEND:
        return normalize_value(setting, ",".join((*current_items, *changed_items)))
    return normalize_value(setting, ",".join(part for part in current_items if part not in changed_items))


def _follow_up(draft: Draft, before: Image, keys: set[str], topic: str | None) -> None:
    """Add the records that follow from the changed `keys`: cleared ELRs, unclean elections, drains and balancing.

    `topic` is the topic whose settings changed, or None if all topics may be affected.
    """
    if MIN_INSYNC_REPLICAS in keys:
        _end_elrs(draft, before, topic)
    if UNCLEAN_LEADER_ELECTION in keys:
        elect_missing_leaders(draft, topic)
    if not keys.isdisjoint(NODE_LISTS):
        on_changed_lists(draft, before)
    if not keys.isdisjoint(ROUND_KEYS):
        on_changed_round(draft, before)


def _end_elrs(draft: Draft, before: Image, of_topic: str | None) -> None:
    """Clear the ELR of each partition whose effective min.insync.replicas has changed.

    With the new minimum, the ISR may commit records that the ELR members lack. If the ISR is empty, the ELR stays: nothing is
    committed there, and only the ELR says which replicas are complete.
    """
    for topic, state in draft.partitions(of_topic):
        if not (state.elr and state.isr):
            continue
        count = len(state.original)
        changed = effective_min_isr(before, topic, count, draft.config.broker_defaults) != draft.min_isr(topic, state)
        change = change_between(state, replace(state, elr=())) if changed else None
        if change is not None:
            draft.add(change)
