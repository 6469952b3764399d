"""Says which topics refuse writes because another cluster is their writer, although no mirror copies them yet."""

from collections.abc import Mapping

from .configs.mirror import ENDED, EXISTING, PAUSED, mirror_config, state_of
from .configs.setting import split_list
from .image import Image
from .internal_topics import SCHEMAS_TOPIC


class ReadOnlyTopics:
    """The read-only topics of one image: those that a standby has taken over, and those that a mirror is about to continue."""

    def __init__(self, image: Image) -> None:
        self._image = image
        self._of_cluster = cluster_read_only_reason(image)
        self._named = {topic for standby in image.standbys.values() if standby.state.fences for topic in standby.topics}
        self._awaited = awaited_topics(image)

    def holds_for(self, image: Image) -> bool:
        """Return whether another image has the same read-only topics."""
        old = self._image
        return image.standbys is old.standbys and image.mirror_configs is old.mirror_configs

    def __bool__(self) -> bool:
        return bool(self._of_cluster or self._awaited)

    def reason(self, topic: str) -> str | None:
        """Return why a topic refuses writes, or None if it is not read-only."""
        if topic in self._awaited:
            return f"mirror {self._awaited[topic]} copies it from another cluster, until it is promoted"
        is_of_standby = not topic.startswith("_") or topic == SCHEMAS_TOPIC or topic in self._named
        return self._of_cluster if is_of_standby else None


def cluster_read_only_reason(image: Image) -> str | None:
    """Return why the whole cluster refuses writes, or None if no standby has fenced it."""
    mirrors = [standby.mirror for standby in image.standbys.values() if standby.state.fences]
    return f"this cluster is fenced, and its standby (mirror {min(mirrors)}) is the new primary" if mirrors else None


def awaited_topics(image: Image) -> Mapping[str, str]:
    """Return the topics that a mirror may continue and has not ended, each with the name of that mirror."""
    return {
        topic: mirror
        for mirror, settings in sorted(image.mirror_configs.items())
        if EXISTING in settings
        for topic in mirror_config(settings).select_topics(split_list(settings[EXISTING]))
        if state_of(image, mirror, topic) != ENDED
    }


def held_topics(image: Image, mirror: str) -> list[str]:
    """Return the topics that a paused mirror keeps read-only, and has not begun to copy. A reversal has not finished them."""
    awaited = awaited_topics(image) if state_of(image, mirror) == PAUSED else {}
    return [
        topic for topic, owner in awaited.items() if owner == mirror and topic in image.topics and topic not in image.mirrored
    ]
