"""Recognizes a topic that was mistaken for a dead-letter topic. Its consumers would receive the notes of a replay or discard."""

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, InvalidInput, if_offered
from quorumlog.admin.queue_creation import is_queue
from quorumlog.admin.records.letters import ERROR, TOPIC_NAME, Letter, topics_of_letters
from quorumlog.admin.shares import SHARE
from quorumlog.metadata.configs.share import DEAD_LETTER_TOPIC, TAKES_DEAD_LETTERS
from quorumlog.wire.ids import TopicPartition

RETRY_SUFFIX = re.compile(r"\.retry\.\d+$")


class LetterGuard:
    """Checks that a topic is a dead-letter topic, by its setting, by its name, or by the headers of its records."""

    def __init__(self, admin: Admin, topic: str, warn: Callable[[str], None] | None = None) -> None:
        """Inspect the topic's settings and name. Raises InvalidInput if it is a queue.

        Readers pass `warn` to get a warning instead of an error from `checked`, because other programs write dead-letter records
        without headers.
        """
        self._admin = admin
        self._topic = topic
        self._warn = warn
        admin.topics.describe(topic)
        is_declared = (if_offered(lambda: admin.configs.of_topic(topic)) or {}).get(TAKES_DEAD_LETTERS) == "true"
        if not is_declared and is_queue(group := (if_offered(lambda: admin.shares.settings([topic])) or {}).get(topic, {})):
            raise InvalidInput(f"{topic!r} is a queue; its dead-letter topic is {group.get(DEAD_LETTER_TOPIC) or 'not set'}")
        self._stem = RETRY_SUFFIX.sub("", topic)
        self._is_for_retries = self._stem != topic and f"{self._stem}.dlq" in topics_of_letters(admin)
        self._accepts_all = is_declared or (bool(TOPIC_NAME.search(topic)) and not self._is_for_retries)

    def checked(self, letters: Iterable[Letter]) -> Iterator[Letter]:
        """Yield the records unchanged, but raise InvalidInput, or warn once, at the first that is not a dead-letter record."""
        for letter in letters:
            if not self._accepts_all and (self._is_for_retries or not (letter.origin or ERROR in letter.causes)):
                why = "it is a retry topic" if self._is_for_retries else "record {}:{} names no cause".format(*letter.place)
                problem = f"{self._topic!r} does not look like a dead-letter topic: {why}; {self._advice()}"
                if self._warn is None:
                    raise InvalidInput(problem)
                self._warn(problem)
                self._accepts_all = True
            yield letter

    def _advice(self) -> str:
        """Return a hint that names the dead-letter topics that the user may have meant."""
        admin = self._admin
        similar = re.compile(rf"(^|[._-]){re.escape(self._stem)}($|[._-])")
        names = {name for name in topics_of_letters(admin) if similar.search(name)}
        with suppress(AdminError):  # the user may lack permissions on the groups
            starts = admin.shares.starts(admin.groups.all(of_type=SHARE))
            readers = [group for group, partitions in starts.items() if TopicPartition(self._topic, 0) in partitions]
            names |= {settings.get(DEAD_LETTER_TOPIC, "") for settings in admin.shares.settings(readers).values()}
        candidates = " or ".join(sorted(names - {"", self._topic}))
        return f"did you mean {candidates}?" if candidates else "see `quorumlog dlq list`"
