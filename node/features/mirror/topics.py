"""Copies the source's topics without their records: partitions, settings and lineages."""

import json
from collections.abc import Mapping

from msgspec import ValidationError

from quorumlog.metadata.configs.mirror import RUNNING, state_of
from quorumlog.metadata.configs.setting import KAFKA_RETENTION_MS, SettingSource
from quorumlog.metadata.configs.topic import TOPIC_SETTINGS
from quorumlog.metadata.features import tiering
from quorumlog.metadata.features.conflicts import needed_settings
from quorumlog.metadata.features.declaration import TopicView
from quorumlog.metadata.features.delays import DELAY_ENABLE, DELAY_MAX
from quorumlog.metadata.features.mirror import MIRRORS
from quorumlog.metadata.features.schemas import STRATEGY_SETTINGS, VALIDATION
from quorumlog.metadata.growth import GROWTH, Step, parse_steps, steps_of, steps_text, truncated_steps
from quorumlog.metadata.image import DeferredSetting
from quorumlog.metadata.mirrors import FOLLOWED, followed_value, is_followed
from quorumlog.metadata.requests import ConfigEntry, MirrorTopic
from quorumlog.metadata.tenants import RETENTION
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.lineage import Fork
from quorumlog.wire.reports import LINEAGE, forks_in, text_in

from .acls import adopt_old_grants
from .cycle import RESOURCES_AT_ONCE, SyncCycle
from .inheritance import Inheritance, read_static_defaults
from .source import SourceError, check

TOPIC = 2  # the resource type in DescribeConfigs
DEFERRED = tuple(setting.name for setting in tiering.SETTINGS)
SWITCHED_OFF = needed_settings(MIRRORS)  # the controller sets these on a topic that it creates for a mirror


async def copy_topics(cycle: SyncCycle) -> None:
    """Create or update each mirrored topic here with the source's partition count, settings and lineage."""
    named = sorted({*cycle.config.named_topics, *cycle.topics()})
    topics = await (cycle.source_topics() if cycle.config.topics_pattern else cycle.source.topics(named))
    names = sorted(
        topic for topic in {*named, *cycle.config.select_topics(topics)} if state_of(cycle.image, cycle.mirror, topic) == RUNNING
    )
    if not names:
        return
    static_defaults = await read_static_defaults(cycle.parts)
    inheritance = Inheritance(cycle.image, static_defaults)
    for start in range(0, len(names), RESOURCES_AT_ONCE):
        part = names[start : start + RESOURCES_AT_ONCE]
        settings = await cycle.settings(TOPIC, [name for name in part if name in topics], [*FOLLOWED, *DEFERRED, LINEAGE.name])
        for name in part:
            with cycle.recording_problems(f"topic {name}"):
                await _copy_topic(cycle, name, topics.get(name), settings.get(name), inheritance)
    cycle.kept_settings = inheritance.kept_settings()


async def _copy_topic(now: SyncCycle, name: str, topic: Struct | None, settings: Struct | None, inheritance: Inheritance) -> None:
    """Create or update one topic from the source's metadata and settings. Raises SourceError if it cannot be mirrored."""
    if topic is None or settings is None or topic.error_code == ErrorCode.unknown_topic_or_partition:
        remedy = ". If it was dropped on purpose, delete it here too" if name in now.image.mirrored else ""
        raise SourceError(f"the source has no such topic, or does not let this user describe it{remedy}")
    check(topic.error_code, "its partitions")
    check(settings.error_code, "its settings")
    values = {entry.name: entry.value for entry in settings.configs if entry.value is not None}
    if values.get(DELAY_ENABLE, "").lower() != "true":
        values.pop(DELAY_MAX, None)  # its default can be more than a tenant allows
    followed = await _followed(now, name, values)
    own = followed.keys() & {entry.name for entry in settings.configs if entry.config_source == SettingSource.TOPIC}
    followed = _switched_off(now, name) | followed
    if _has_kafkas_retention(settings) and inheritance.keeps_forever(name):
        followed[RETENTION] = "-1"
    unneeded = inheritance.inheritable(name, {key: value for key, value in followed.items() if key not in own})
    # A broker's default can change while the topic is mirrored, so such a setting stays until the end.
    inherited = tuple(key for key in unneeded if TOPIC_SETTINGS[key].broker_name)
    removed = set(unneeded) - set(inherited)
    entries = tuple(ConfigEntry(key, None if key in removed else value) for key, value in followed.items())
    deferred = _deferred(now, name, values)
    request = MirrorTopic(now.mirror, name, topic.topic_id, len(topic.partitions), entries, forks_of(values), deferred, inherited)
    if not is_followed(now.image, request):
        await adopt_old_grants(now, name)
        await now.request_controller(request)
    if not (now.config.schemas or now.config.standby) and VALIDATION.is_on(TopicView(now.image, name, {})):
        now.differences.append(f"topic {name} validates schemas, and this mirror copies none, so it may refuse producers")


def _has_kafkas_retention(settings: Struct) -> bool:
    """Return whether a topic of the source has the seven days that nobody has chosen: those of Kafka and of its sample file."""
    return any(
        (entry.name, entry.value) == (RETENTION, str(KAFKA_RETENTION_MS))
        and entry.config_source in (SettingSource.DEFAULT, SettingSource.STATIC)
        for entry in settings.configs
    )


def _switched_off(cycle: SyncCycle, topic: str) -> dict[str, str]:
    """Return the settings by which the controller has switched features off for the topic, or will do so when it creates it."""
    if topic not in cycle.image.topics:
        return SWITCHED_OFF
    own: Mapping[str, str] = cycle.image.topic_configs.get(topic, {})
    return {key: value for key, value in SWITCHED_OFF.items() if own.get(key) == value}


def _deferred(cycle: SyncCycle, topic: str, values: Mapping[str, str]) -> tuple[DeferredSetting, ...]:
    """Return the settings of tiered storage that a standby gives the topic when it takes over."""
    if not cycle.config.standby or values.get(tiering.REMOTE_ENABLE, "").lower() != "true":
        return ()
    if cycle.parts.config.broker_defaults.get(tiering.REMOTE_SYSTEM_ENABLE) != "true":
        cycle.differences.append(f"topic {topic} is tiered, and this cluster has no object store: set remote_storage_url")
    return tuple(DeferredSetting(key, values[key]) for key in DEFERRED if key in values)


def forks_of(values: Mapping[str, str | None]) -> tuple[Fork, ...]:
    """Parse the forks of a topic's lineage from the source's DescribeConfigs values. Raises SourceError if they are invalid."""
    try:
        return forks_in(json.loads(text)) if (text := text_in(values, LINEAGE.name)) else ()
    except (ValidationError, ValueError, TypeError, KeyError, RecursionError) as error:
        raise SourceError(f"its lineage cannot be read: {error}") from error


async def _followed(now: SyncCycle, topic: str, values: Mapping[str, str]) -> dict[str, str]:
    """Return the settings that the mirrored topic gets here, derived from the source's values.

    A setting that cannot be copied is reported and left out, so that the records are still copied.
    """
    configs = {}
    for key in filter(values.__contains__, FOLLOWED):
        with now.recording_problems(f"a setting of topic {topic}"):
            setting = TOPIC_SETTINGS[key]
            if setting in STRATEGY_SETTINGS and values[key] not in setting.choices:
                now.differences.append(f"topic {topic}: {key} is not copied, because its class runs only at the source")
            elif (value := followed_value(key, values[key])) is not None:
                configs[key] = value
    if steps := parse_steps(configs.get(GROWTH, "")):
        del configs[GROWTH]
        with now.recording_problems(f"the growth of topic {topic}"):
            configs[GROWTH] = steps_text(await _copied_steps(now, topic, steps))
    return configs


async def _copied_steps(now: SyncCycle, topic: str, steps: tuple[Step, ...]) -> tuple[Step, ...]:
    """Return the source's steps of growth in order, with their end offsets limited to what is copied here.

    After a failover, groups would otherwise wait for records that are lost.
    """
    if steps[-1].ends is None:
        now.differences.append(
            f"topic {topic} is growing in order, and groups wait until `quorumlog topics grow TOPIC COUNT --keep-order` finishes"
        )
    if steps == steps_of(now.image, topic):
        return steps
    ends = {tp.partition: end for tp, end in (await now.ends()).offsets.items() if tp.topic == topic}
    if not ends.keys() >= set(range(steps[-1].before)):
        raise SourceError("it waits until all partitions are being copied")
    return truncated_steps(steps, ends)
