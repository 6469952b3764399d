"""Commits the stored offsets of a group's member in place of librdkafka.

librdkafka commits by the name of a topic, also when it closes. It would give the position in a deleted topic to its successor,
and the group would skip the first records of that one.
"""

import time
from dataclasses import replace

from confluent_kafka import Consumer, KafkaError, KafkaException

from quorumlog.admin.errors import AdminError
from quorumlog.admin.settings.servers import Servers

from .continuity import TopicWatch

ENABLE, INTERVAL = "enable.auto.commit", "auto.commit.interval.ms"
INTERVAL_MS = 5_000  # librdkafka's default
CHECK_S = 30.0  # longer than a failover, and than a request to a machine that hangs


class CheckedCommits:
    """The automatic commits of one member. Each follows a comparison of the topic ids.

    The user's tuning applies to them as it would to those of librdkafka. The consumer must be created with `servers`.
    """

    def __init__(self, servers: Servers, watch: TopicWatch) -> None:
        tuning = dict(servers.tuning)
        interval = tuning.get(INTERVAL, "")
        self.is_enabled = tuning.pop(ENABLE, "true").lower() not in ("false", "f", "0")
        self.servers = replace(servers, tuning=tuple(tuning.items()))
        self._watch = watch
        self._interval_s = (int(interval) if interval.isdecimal() else INTERVAL_MS) / 1000
        self._due_at = time.monotonic() + self._interval_s
        self._topics = set[str]()  # with offsets that may not be committed
        self._has_stored = False  # since the last periodic commit

    def on_stored(self, topic: str) -> None:
        if self.is_enabled:
            self._topics.add(topic)
            self._has_stored = True

    def commit_if_due(self, consumer: Consumer) -> None:
        """Begin the periodic commit, without waiting for its result."""
        if self._has_stored and self._interval_s and time.monotonic() >= self._due_at:
            self._has_stored = not self._commit_if_same(consumer, waits=False)
            self._due_at = time.monotonic() + self._interval_s

    def commit_now(self, consumer: Consumer) -> None:
        """Commit before the member gives up partitions. If that fails, the group gets their last records again."""
        if self._topics:
            self._commit_if_same(consumer, waits=True)

    def commit_last(self, consumer: Consumer) -> None:
        """Commit when the member has finished. Raises AdminError if that fails, or its topics may be other ones now."""
        if self._topics:
            self._watch.check(self._topics, timeout_s=CHECK_S)
            if error := _commit(consumer, waits=True):
                raise AdminError(f"the offsets are not committed, so the group gets its last records again: {error.str()}")

    def _commit_if_same(self, consumer: Consumer, *, waits: bool) -> bool:
        """Commit the stored offsets, and return True, unless one of their topics may be another one now."""
        try:
            self._watch.check(self._topics, timeout_s=CHECK_S)
        except AdminError:
            return False
        _commit(consumer, waits=waits)
        return True


def _commit(consumer: Consumer, *, waits: bool) -> KafkaError | None:
    """Commit the stored offsets, and return the error, if there is one."""
    try:
        committed = consumer.commit(asynchronous=False) if waits else consumer.commit(asynchronous=True)
        errors = [partition.error for partition in committed or () if partition.error]
    except KafkaException as failure:
        errors = [failure.args[0]]
    return next((error for error in errors if error.code() != KafkaError._NO_OFFSET), None)  # that means: nothing is new
