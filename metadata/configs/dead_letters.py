"""Checks of the dead-letter topics of share groups. A topic that could drop or refuse a record cannot be one."""

from collections.abc import Iterable, Mapping

from quorumlog.wire.errors import ClusterError, ErrorCode

from ..features.conflicts import conflicts_of
from ..features.declaration import TopicView
from ..features.shares import DEAD_LETTERS
from ..image import Image
from .group import coordinator_value
from .share import DEAD_LETTER_CREATION, DEAD_LETTER_PREFIX, DEAD_LETTER_TOPIC, TAKES_DEAD_LETTERS
from .tenant import tenants_of
from .topic import TOPIC_SETTINGS


def why_unusable(image: Image, topic: str, broker_defaults: Mapping[str, str]) -> str | None:
    """Return why the topic cannot take dead-letter records, or None if it can, or will be created for them."""
    if topic not in image.topics:
        is_created = coordinator_value(DEAD_LETTER_CREATION, broker_defaults)
        return None if is_created else f"it does not exist; create it with {TAKES_DEAD_LETTERS}=true"
    view = TopicView(image, topic, broker_defaults)
    if not view.value(TOPIC_SETTINGS[TAKES_DEAD_LETTERS]):
        return f"it needs the setting {TAKES_DEAD_LETTERS}=true"
    return next((f"it has both {conflict}" for conflict in conflicts_of(view) if conflict.feature is DEAD_LETTERS), None)


def check_dead_letter_topics(before: Image, after: Image, groups: Iterable[str], broker_defaults: Mapping[str, str]) -> None:
    """Refuse a change that gives one of these groups an unusable dead-letter topic, or makes its topic unusable.

    Raises INVALID_CONFIG.
    """
    for group_id in sorted(groups):
        topic = dead_letter_topic(after, group_id)
        if topic and topic != dead_letter_topic(before, group_id):
            problem = why_misnamed(after, topic, broker_defaults) or why_unusable(after, topic, broker_defaults)
        elif topic and not why_unusable(before, topic, broker_defaults):
            problem = why_unusable(after, topic, broker_defaults)
        else:
            continue
        if problem is not None:
            message = f"topic {topic!r} could not take the dead-letter records of group {group_id[:200]!r}: {problem}"
            raise ClusterError(ErrorCode.invalid_config, message)


def why_misnamed(image: Image, topic: str, broker_defaults: Mapping[str, str]) -> str | None:
    """Return why this name is not allowed for a dead-letter topic, or None if it is allowed.

    This is checked only when a group gets the topic, so the name stays valid if its tenant is deleted.
    """
    tenant = tenants_of(image).owner(topic)
    prefix = str(coordinator_value(DEAD_LETTER_PREFIX, broker_defaults))
    if tenant is not None and not topic.startswith(prefix):
        prefix = tenant.prefix + prefix
    if topic.startswith("__") or topic in (".", ".."):
        return "this name is reserved"
    return None if topic.startswith(prefix) else f"its name must begin with {prefix!r} ({DEAD_LETTER_PREFIX})"


def dead_letter_topic(image: Image, group_id: str) -> str:
    """Return the name of the group's dead-letter topic, or "" if it has none."""
    settings: Mapping[str, str] = image.group_configs.get(group_id, {})
    return settings.get(DEAD_LETTER_TOPIC, "")
