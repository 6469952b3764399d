"""Checks that requests to the controller take effect at most once, and on the intended topic."""

from collections.abc import Callable
from uuid import UUID

from .sight import ClusterChanges, Invariant

TOPIC, GROUP = "contested", "contested"
TOPIC_KEY, GROUP_KEY = "retention.ms", "consumer.session.timeout.ms"
CONCURRENT_S = 2.2  # the documented 2 s, on a slow clock


class RequestsApplyOnce(Invariant):
    """Checks that a configuration change is never applied twice, or to a topic created long after the request.

    Each request sets a unique value.
    """

    name = "requests-apply-once"

    def __init__(self, now: Callable[[], float]) -> None:
        self.sent_at: dict[str, float] = {}  # by value
        self._now = now
        self._index = 0
        self._created_at: dict[UUID, float] = {}
        self._current: set[str] = set()
        self._replaced: set[str] = set()

    def look(self, news: ClusterChanges) -> None:
        for _, _, image in news.images:
            if image.index <= self._index:
                continue
            self._index = image.index
            of_topic = image.topic_configs.get(TOPIC, {}).get(TOPIC_KEY)
            values = {of_topic, image.group_configs.get(GROUP, {}).get(GROUP_KEY)} - {None}
            if returned := values & self._replaced:
                raise self.broken(f"the value {min(returned)} was set a second time at index {image.index}")
            self._replaced |= self._current - values
            self._current = values
            if TOPIC in image.topics:
                created_at = self._created_at.setdefault(image.topics[TOPIC].topic_id, self._now())
                if of_topic is not None and created_at > self.sent_at[of_topic] + CONCURRENT_S:
                    raise self.broken(f"a request of {self.sent_at[of_topic]:.2f} s has changed a topic of {created_at:.2f} s")
