"""Matches the regular expressions of subscriptions against topic names (KIP-848), with RE2's syntax and in linear time.

One expression must not delay other clients, so its cost is checked before anything is matched. When topics are created later,
only the new names are matched.
"""

from dataclasses import dataclass
from typing import Any

from quorumlog.metadata.image import Image
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.regex import compiled

FIELD = "SubscribedTopicRegex"
WORK_MAX = 200_000_000
"""The limit on compiled pattern size times the characters of all topic names: about 0.1 s at worst, and usually 10 ms."""
CACHED_MAX = 1_000


@dataclass(slots=True)
class _Matched:
    """A compiled regular expression, with the topic names that were tested against it and those that matched."""

    pattern: Any | None
    """None if RE2 rejects an expression that another coordinator had accepted."""
    names: frozenset[str]
    """The topic names that have been tested."""
    topics: frozenset[str]


class TopicPatterns:
    """A cache of the topics that match each regular expression, shared by all groups of a shard.

    It is owned by ConsumerGroups.
    """

    def __init__(self) -> None:
        self._matched: dict[str, _Matched] = {}
        self._source: object = None
        self._names: frozenset[str] = frozenset()

    def check(self, regex: str, image: Image) -> None:
        """Raise a ClusterError if RE2 rejects the expression, or if matching it against all topics could take too long."""
        if regex in self._matched:
            return
        pattern = compiled(regex, FIELD)
        work = pattern.programsize * sum(map(len, self._names_of(image)))
        if work > WORK_MAX:
            raise ClusterError(
                ErrorCode.invalid_regular_expression,
                f"{FIELD} `{regex[:200]}` is too large for this cluster: matching it may take {work:,} steps, "
                f"allowed are {WORK_MAX:,}",
            )

    def topics(self, regex: str, image: Image) -> tuple[str, ...]:
        """Return the sorted topics whose whole name matches the expression. Internal topics are included, as in Kafka."""
        names = self._names_of(image)
        matched = self._matched.get(regex) or self._add(regex)
        if matched.pattern is not None and matched.names is not names:
            fullmatch = matched.pattern.fullmatch
            new_matches = frozenset(name for name in names - matched.names if fullmatch(name))
            matched.topics = (matched.topics & names) | new_matches
            matched.names = names
        return tuple(sorted(matched.topics))

    def _add(self, regex: str) -> _Matched:
        if len(self._matched) >= CACHED_MAX:
            del self._matched[next(iter(self._matched))]
        try:
            pattern = compiled(regex, FIELD)
        except ClusterError:
            pattern = None
        matched = self._matched[regex] = _Matched(pattern, frozenset(), frozenset())
        return matched

    def _names_of(self, image: Image) -> frozenset[str]:
        if self._source is not image.topic_names:
            self._source = image.topic_names
            self._names = frozenset(image.topic_names.values())
        return self._names
