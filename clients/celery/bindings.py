"""The bindings of task queues, in a compacted topic: a sender can route to a queue that only its workers declare."""

import json
import threading
import time
from contextlib import suppress
from math import inf

from quorumlog.admin import Admin, ErrorCode, NotFound, Refused
from quorumlog.admin.appending import RecordAppender
from quorumlog.admin.fetching import PartitionPoller
from quorumlog.admin.metadata import Topic

from .routing import Binding

AGE_MAX_S = 5.0
SETTINGS = {"cleanup.policy": "compact"}
REWRITE_S = 3600.0


class Bindings:
    """A cached copy of the stored bindings. Several threads may use it, and each method raises AdminError.

    The key of a record is a binding as a JSON array. A tombstone removes it. A tenant may be unable to have a compacted topic, so
    each process writes the bindings that it has declared again from time to time, before retention deletes them.
    """

    def __init__(self, admin: Admin, appender: RecordAppender, topic: str) -> None:
        self._admin = admin
        self._appender = appender
        self._topic = topic
        self._poller: PartitionPoller | None = None
        self._written_at: dict[Binding, float] = {}  # the stored bindings, with the wall time of their last record
        self._declared: set[Binding] = set()  # by this process
        self._snapshot: frozenset[Binding] = frozenset()  # of `_written_at`, for readers without the lock
        self._read_at = -inf
        self._lock = threading.Lock()

    def all(self, age_max_s: float = AGE_MAX_S) -> frozenset[Binding]:
        """Return the bindings, and read their changes first if the copy is older than `age_max_s`."""
        with self._lock:
            if time.monotonic() >= self._read_at + age_max_s:
                self._refresh()
            return self._snapshot

    def cached(self, age_max_s: float) -> frozenset[Binding] | None:
        """Return the bindings without waiting, or None if the copy is older than `age_max_s`."""
        return self._snapshot if time.monotonic() < self._read_at + age_max_s else None

    def add(self, binding: Binding) -> None:
        with self._lock:
            self._refresh(binding)

    def remove(self, binding: Binding) -> None:
        with self._lock:
            self._appender.append(self._topic, None, key=json.dumps(binding).encode())
            self._refresh()

    def _refresh(self, *added: Binding) -> None:
        self._read_changes()
        self._declared.update(added)
        self._write_declared()
        self._snapshot = frozenset(self._written_at)
        self._read_at = time.monotonic()

    def _write_declared(self) -> None:
        """Write the bindings of this process that are not stored, or whose records are old."""
        for binding in self._declared:
            if time.time() >= self._written_at.get(binding, -inf) + REWRITE_S:
                self._appender.append(self._topic, b"bound", key=json.dumps(binding).encode())
                self._written_at[binding] = time.time()

    def _read_changes(self) -> None:
        if self._poller is not None:
            with suppress(NotFound):  # the topic was deleted
                self._apply_records(self._poller)
                return
        topic = self._admin.topics.find(self._topic) or self._create_topic()
        self._written_at.clear()
        self._poller = PartitionPoller(self._admin, topic, from_start=True)
        self._apply_records(self._poller)

    def _apply_records(self, poller: PartitionPoller) -> None:
        for record in poller.read_to_end():
            with suppress(TypeError, ValueError):  # another program has written the record
                binding = Binding(*json.loads(record.key or b""))
                if record.value is None:
                    self._written_at.pop(binding, None)
                    self._declared.discard(binding)
                else:
                    self._written_at[binding] = record.timestamp / 1000

    def _create_topic(self) -> Topic:
        try:
            return self._admin.topics.create(self._topic, partitions=1, configs=SETTINGS, exist_ok=True)
        except Refused as error:
            if error.code is not ErrorCode.policy_violation:
                raise
            return self._admin.topics.create(self._topic, partitions=1, exist_ok=True)
