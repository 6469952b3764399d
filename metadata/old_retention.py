"""Removes the limits of age that version 0.6 and earlier have stored for queues, their dead-letter topics and retry topics.

Those versions wrote their defaults into the topics' settings, where they look like a user's choice. Their topics also arrive with
a restore, a promotion, or an application that has the old library. So the controller looks for them after changes of settings.

Each topic is converted once, and gets a setting that those versions never wrote. A limit that is set afterwards stays, whatever
its value.
"""

import re
from collections.abc import Iterator, Mapping
from itertools import islice

from quorumlog.wire.levels import FINISHED_RETENTION_LEVEL

from .configs.group import effective_group_config
from .configs.share import DEAD_LETTER_TOPIC
from .configs.tenant import RETENTION_MAX, tenants_of
from .draft import Draft
from .features.deduplication import WINDOW
from .features.shares import FINISHED_RETENTION, FINISHED_RETENTION_MS
from .image import Image
from .records import ConfigRecord, ResourceKind
from .tenants import RETENTION

DAY_MS = 86_400_000
OLD_JOBS_MS, OLD_RETRIES_MS = 14 * DAY_MS, 7 * DAY_MS
RETENTION_BYTES = "retention.bytes"
STATED_BY_QUEUES = {"cleanup.policy": "delete", RETENTION_BYTES: "-1"}
RETRY_TOPIC = re.compile(r"(.+\..+)\.retry\.[0-9]+")


def convert_old_topics(draft: Draft, count_max: int) -> bool:
    """Convert up to `count_max` queues and retry topics, and return whether more may be left."""
    conversions = list(islice(_conversions(draft.image, draft.config.broker_defaults), count_max))
    for records in conversions:
        draft.add_all(records)
    return len(conversions) == count_max


def old_jobs_ms(longest_ms: int) -> int:
    """Return the retention that version 0.6 gave a queue by default. `longest_ms` is the tenant's limit, or -1."""
    return longest_ms if 0 <= longest_ms < OLD_JOBS_MS else OLD_JOBS_MS


def has_old_retry_retention(own: Mapping[str, str]) -> bool:
    """Return whether a retry topic with these settings of its own has the limit that version 0.6 gave it."""
    return own.get(RETENTION) == str(OLD_RETRIES_MS) and RETENTION_BYTES not in own


def _conversions(image: Image, broker_defaults: Mapping[str, str]) -> Iterator[list[ConfigRecord]]:
    """Yield the changes for each old queue and retry topic. A mirror's copy has its source's settings until the promotion."""
    for name in sorted(name for name in image.group_configs if _is_old_queue(image, name, broker_defaults)):
        if name not in image.mirrored and image.group_configs[name].get(DEAD_LETTER_TOPIC, "") not in image.mirrored:
            yield list(_queue_changes(image, name))
    for name in sorted(name for name in image.topic_configs if ".retry." in name and _is_old_retry_topic(image, name)):
        if name not in image.mirrored:
            yield [_without_limit(image, name), ConfigRecord(ResourceKind.TOPIC, name, RETENTION_BYTES, "-1")]


def _is_old_queue(image: Image, name: str, broker_defaults: Mapping[str, str]) -> bool:
    """Return whether a group and the topic of its name are a queue that has not been converted.

    A reader can configure a group, so the topic itself must have the settings of a queue. Before version 0.5, those did not
    include a window; such a queue is converted before the level rises.
    """
    own = _own(image, name)
    if FINISHED_RETENTION in own or not _has_queue_settings(own):
        return False
    group = effective_group_config(image, name, broker_defaults).share
    has_window = WINDOW.name in own or image.level < FINISHED_RETENTION_LEVEL
    return has_window and group.limits_members and group.share_assignor == "all"


def _queue_changes(image: Image, name: str) -> Iterator[ConfigRecord]:
    """Yield the changes of a queue's two topics. A retention that is not the old default still applies to all jobs."""
    jobs_ms = int(_own(image, name).get(RETENTION, -1))
    has_default = jobs_ms == old_jobs_ms(_longest_ms(image, name))
    yield ConfigRecord(ResourceKind.TOPIC, name, FINISHED_RETENTION, str(FINISHED_RETENTION_MS if has_default else -1))
    if has_default:
        yield _without_limit(image, name)
    dead_letter_topic = image.group_configs[name].get(DEAD_LETTER_TOPIC, "")
    of_letters = _own(image, dead_letter_topic)
    old_defaults = {str(2 * OLD_JOBS_MS), str(2 * max(jobs_ms, OLD_JOBS_MS))}  # the first if the jobs' retention was raised later
    if _has_queue_settings(of_letters) and of_letters.get(RETENTION) in old_defaults:
        yield _without_limit(image, dead_letter_topic)


def _is_old_retry_topic(image: Image, name: str) -> bool:
    """Return whether a topic has the name and the old limit of a retry topic, beside the DLQ that a handler has created."""
    match = RETRY_TOPIC.fullmatch(name)
    if match is None or not has_old_retry_retention(_own(image, name)):
        return False
    return _own(image, f"{match[1]}.dlq").get(RETENTION) == "-1"


def _without_limit(image: Image, topic: str) -> ConfigRecord:
    """Return the change that lets a topic keep its records for as long as its tenant allows."""
    return ConfigRecord(ResourceKind.TOPIC, topic, RETENTION, str(_longest_ms(image, topic)))


def _longest_ms(image: Image, topic: str) -> int:
    tenant = tenants_of(image).owner(topic)
    return -1 if tenant is None else tenant.numbers.get(RETENTION_MAX, -1)


def _has_queue_settings(own: Mapping[str, str]) -> bool:
    return all(own.get(key) == value for key, value in STATED_BY_QUEUES.items())


def _own(image: Image, topic: str) -> Mapping[str, str]:
    return image.topic_configs.get(topic, {})
