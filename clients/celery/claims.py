"""Decides which worker begins a task when its acknowledgment alone cannot.

If the response to an acknowledgment is lost, the worker cannot tell whether the task is now its own or has gone to another
worker. To drop it could lose it, and to begin it could run it twice. So that worker *claims* the task, and so does each worker
that gets a task after its first delivery. Only the first claim wins. A first delivery with a confirmed acknowledgment has no
rival, and needs no claim.
"""

import logging
import threading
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
REFUSED_RETRY_S = 10.0
PERMISSIONS = "CREATE, DESCRIBE_CONFIGS, READ and WRITE"

logger = logging.getLogger(__name__)


class Claims:
    """The topic in which one application's workers claim tasks. It is created on demand. Several threads may use it."""

    def __init__(self, admin: Admin, topic: str) -> None:
        self._admin = admin
        self.topic = topic
        self._has_topic = False
        self._turns = threading.Semaphore(AT_ONCE_MAX)

    def obstacle(self) -> str | None:
        """Make a claim as a trial, and return what an administrator must change so that claims succeed, or None."""
        try:
            self._claim(uuid4().hex.encode(), b"trial")
        except AdminError as error:
            if error.is_not_permitted:
                return f"grant the worker {PERMISSIONS} on topic {self.topic!r}"
            if isinstance(error, InvalidInput) or (isinstance(error, Refused) and error.code is ErrorCode.policy_violation):
                return str(error)
        return None  # an outage or a full disk ends by itself

    def win(self, locked: LockedRecord, stopped: threading.Event) -> bool:
        """Claim a task, and return whether this call is the first to do so.

        The task may exist nowhere else, so each error is retried. The last one is raised when `stopped` is set.
        """
        key = f"{locked.topic_id}:{locked.position.partition}:{locked.position.offset}".encode()
        writer = uuid4().hex.encode()
        while True:
            try:
                return self._claim(key, writer)
            except AdminError as error:
                is_refused = not (is_transient(error) or isinstance(error, NotFound))
                if is_refused:
                    logger.error("a task waits in this worker until it can be claimed in topic %r: %s", self.topic, error)
                if stopped.wait(REFUSED_RETRY_S if is_refused else RETRY_S):
                    raise

    def _claim(self, key: bytes, writer: bytes) -> bool:
        try:
            with self._turns:
                self._ensure_topic()
                return is_first_writer(self._admin, self.topic, key=key, writer=writer)
        except AdminError:
            self._has_topic = False
            raise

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
