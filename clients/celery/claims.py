"""Decides which worker begins a task when its acknowledgment alone cannot.

If the response to an acknowledgment is lost, the worker cannot tell whether the task is now its own or has gone to another
worker. To drop it could lose it, and to begin it could run it twice. So that worker *claims* the task, and so does each worker
that gets a task after its first delivery. Only the first claim wins. A first delivery with a confirmed acknowledgment has no
rival, and needs no claim.
"""

import threading
import time
from uuid import uuid4

from quorumlog.admin import Admin, AdminError, ErrorCode, InvalidInput, NotFound, Refused
from quorumlog.admin.first_writer import is_first_writer
from quorumlog.admin.sharing.locked import LockedRecord

from .errors import is_transient

WINDOW = "quorumlog.dedup.window.ms"
SETTINGS: dict[str, str | float] = {"cleanup.policy": "delete", WINDOW: 24 * 3600 * 1000}
RETENTION: dict[str, str | float] = {"retention.ms": 7 * 24 * 3600 * 1000}  # a claim counts only within the window
AT_ONCE_MAX = 4
RETRY_S = 0.5


class Claims:
    """The topic in which one application's workers claim tasks. It is created at the first claim. Several threads may use it."""

    def __init__(self, admin: Admin, topic: str) -> None:
        self._admin = admin
        self.topic = topic
        self._has_topic = False
        self._turns = threading.Semaphore(AT_ONCE_MAX)

    def win(self, locked: LockedRecord, stopped: threading.Event) -> bool:
        """Claim a task, and return whether this call is the first to do so.

        It retries during an outage until `stopped` is set. Raises AdminError.
        """
        key = f"{locked.topic_id}:{locked.position.partition}:{locked.position.offset}".encode()
        writer = uuid4().hex.encode()
        while True:
            try:
                with self._turns:
                    self._ensure_topic()
                    return is_first_writer(self._admin, self.topic, key=key, writer=writer)
            except AdminError as error:
                self._has_topic = False
                if stopped.is_set() or not (is_transient(error) or isinstance(error, NotFound)):
                    raise
            time.sleep(RETRY_S)

    def _ensure_topic(self) -> None:
        if not self._has_topic:
            try:
                self._admin.topics.create(self.topic, partitions=1, configs=SETTINGS | RETENTION, exist_ok=True)
            except Refused as error:
                if error.code is not ErrorCode.policy_violation:  # a tenant's limit is lower, and applies instead
                    raise
                self._admin.topics.create(self.topic, partitions=1, configs=SETTINGS, exist_ok=True)
            if self._admin.configs.of_topic(self.topic).get(WINDOW, "0") == "0":
                raise InvalidInput(f"topic {self.topic!r} lacks the setting {WINDOW}")
            self._has_topic = True
