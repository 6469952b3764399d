"""The header Idempotency-Key. The topic drops a repeat, and acknowledges it with the offset of its original.

The original is then read, and compared with the request. The gateway also remembers recent keys: the caller may be unable to
read the original, which may also be delayed, or in another partition.

The key is the record's event id, and the caller is its scope. With a scope, the acknowledgment of a repeat has an append time,
so a new record needs no read.
"""

import hashlib
import time
from typing import NamedTuple

from anyio import to_thread
from confluent_kafka import TIMESTAMP_LOG_APPEND_TIME, Message

from quorumlog.admin import Admin, AdminError, ErrorCode, TopicPartition
from quorumlog.admin.acls import Operation
from quorumlog.admin.fetching import record_at
from quorumlog.admin.permissions import check_topics, user_of
from quorumlog.web.cache import ResultCache

from .failures import GatewayError, GatewayErrorCode
from .producing import EVENT_ID, TOPIC_AGE_S, TOPICS_MAX, Headers, ProduceTarget

REMEMBERED_MAX = 10_000
EVENT_SCOPE, SCOPE_LENGTH = "quorumlog-event-scope", 16
REUSED = "this Idempotency-Key was used with another body or record key; send a new one for a new record"


class KeyedRecord(NamedTuple):
    """The identity of a record with an Idempotency-Key: the key, its user's scope, and the digest of the record."""

    event_id: bytes
    scope: bytes | None
    digest: bytes

    def headers_for(self, target: ProduceTarget) -> Headers:
        """Return the record's headers for this topic. An empty scope makes a queue compare only the key, as other topics do."""
        has_scope = self.scope or target.compares_content
        return [(EVENT_ID, self.event_id), *([(EVENT_SCOPE, self.scope or b"")] if has_scope else [])]


class Original(NamedTuple):
    """The first record that was stored with an Idempotency-Key."""

    digest: bytes
    stored_at: float  # Unix time
    position: tuple[int, int]  # partition and offset


class KeyReuseDetector:
    """Detects that one caller reuses an Idempotency-Key for a different record.

    Both checks raise GatewayError if the original has another digest than the record.
    """

    def __init__(self, admin: Admin) -> None:
        self._admin = admin
        self._readable = ResultCache(TOPICS_MAX)
        self._scope = ResultCache()
        self._remembered: dict[tuple[object, bytes], Original] = {}  # by topic id and event id

    async def scope(self) -> bytes | None:
        """Return the scope that separates this user's event ids from those of other users.

        Returns None without logins, and for a cluster that is not quorumlog. Raises AdminError.
        """
        if not self._admin.servers.security.uses_sasl:
            return None
        scope: bytes | None = self._scope.peek("", TOPIC_AGE_S)
        if scope is None and await to_thread.run_sync(self._admin.features.is_quorumlog):
            scope = await to_thread.run_sync(lambda: self._scope("", TOPIC_AGE_S, self._request_scope))
        return scope

    def _request_scope(self) -> bytes:
        """Ask the cluster for the user's name, and hash it. The result is the same for a password and for each token."""
        user = self._admin.transport.persist(lambda: user_of(self._admin))
        return hashlib.sha256(user.encode()).hexdigest()[:SCOPE_LENGTH].encode()

    def check_remembered(self, target: ProduceTarget, record: KeyedRecord) -> None:
        """Raise GatewayError if the key is remembered with another digest. Called before the record is sent."""
        if (original := self._remembered.get(name := (target.topic.id, record.event_id))) is None:
            return
        if time.time() - original.stored_at > target.window_s:
            del self._remembered[name]
        elif original.digest != record.digest:
            raise GatewayError(GatewayErrorCode.KEY_REUSED, REUSED)

    async def check_stored(self, target: ProduceTarget, record: KeyedRecord, acknowledged: Message) -> None:
        """Compare an acknowledged record with the original of its key, and remember the original.

        Raises GatewayError if they differ. Raises AdminError only if the topic has dropped the record, and its original cannot be
        read now.
        """
        name = (target.topic.id, record.event_id)
        position = (acknowledged.partition() or 0, acknowledged.offset() or 0)
        is_repeat = _is_repeat(target, record, acknowledged)
        original = self._remembered.get(name)
        if is_repeat is not False and (original is None or original.position != position):
            try:
                original = await to_thread.run_sync(self._read, target.topic.name, position, record.event_id)
            except AdminError:
                if is_repeat:
                    raise
                return
        original = original or self._remembered.get(name)
        if original is None and is_repeat:  # this record must not be remembered in its place
            return
        self._remembered[name] = original = original or Original(record.digest, time.time(), position)
        while len(self._remembered) > REMEMBERED_MAX:
            del self._remembered[next(iter(self._remembered))]
        if original.digest != record.digest:
            raise GatewayError(GatewayErrorCode.KEY_REUSED, REUSED)

    def _read(self, topic: str, position: tuple[int, int], event_id: bytes) -> Original | None:
        """Read the original record from the log. Return None if it is deleted or delayed, or if the caller may not read it."""
        try:
            may_read = self._readable(topic, TOPIC_AGE_S, lambda: self._may_read(topic))
            stored = record_at(self._admin, TopicPartition(topic, position[0]), position[1]) if may_read else None
        except AdminError as error:
            if error.is_not_permitted or error.code is ErrorCode.offset_out_of_range:
                return None
            raise
        if stored is None or dict(stored.headers).get(EVENT_ID) != event_id:
            return None
        return Original(digest_of(stored.key, stored.value), min(stored.timestamp / 1000, time.time()), position)

    def _may_read(self, topic: str) -> bool:
        """Return whether the caller may read the topic. Without this check, refused fetches would fill the audit log."""
        try:
            check_topics(self._admin, [topic], Operation.READ)
        except AdminError as error:
            if error.is_not_permitted:
                return False
            raise
        return True


def _is_repeat(target: ProduceTarget, record: KeyedRecord, acknowledged: Message) -> bool | None:
    """Return whether the topic dropped the record as a duplicate, or None if the acknowledgment does not show it."""
    if record.scope is None or (target.settings or {}).get("message.timestamp.type") == "LogAppendTime":
        return None
    return acknowledged.timestamp()[0] == TIMESTAMP_LOG_APPEND_TIME


def digest_of(key: bytes | None, value: bytes | None) -> bytes:
    """Return a hash of a record's key and value. Headers are left out, because a retry may have another trace id."""
    return hashlib.sha256(b"".join(b"-" if part is None else b"%d:%s" % (len(part), part) for part in (key, value))).digest()
