"""Resolves names or patterns of topics to the partitions to read."""

from collections.abc import Collection, Sequence

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import NotFound
from quorumlog.admin.metadata import Topic
from quorumlog.wire.ids import TopicPartition

from .filters import expression


def select(
    admin: Admin, topics: Sequence[str], partitions: Collection[int] = (), *, is_regex: bool = False
) -> list[TopicPartition]:
    """Return the given partitions of each named topic, or all of its partitions. Raises NotFound.

    With `is_regex`, the names are regular expressions, which never select an internal topic.
    """
    selected = _matching(admin, topics) if is_regex else [admin.topics.describe(name) for name in dict.fromkeys(topics)]
    return [partition for topic in selected for partition in topic.places(partitions)]


def _matching(admin: Admin, patterns: Sequence[str]) -> list[Topic]:
    expressions = {pattern: expression(pattern, is_whole=True) for pattern in patterns}
    all_topics = admin.topics.all()
    selected = dict[str, Topic]()
    for pattern, matches in expressions.items():
        matching = {name: topic for name, topic in all_topics.items() if not topic.is_internal and matches(name.encode())}
        if not matching:
            raise NotFound(f"no topic matches {pattern!r}")
        selected |= matching
    return list(selected.values())
