"""The header Idempotency-Key. The topic drops a repeat, and refuses another record with that key.

The key is the record's event id, and the caller is its scope. The gateway also remembers recent keys, because the original may be
in another partition, or may still wait for its delay.
"""

import hashlib
import time
from typing import NamedTuple

from anyio import to_thread

from quorumlog.admin import Admin
from quorumlog.admin.permissions import user_of
from quorumlog.web.cache import ResultCache

from .failures import GatewayError, GatewayErrorCode
from .producing import EVENT_ID, TOPIC_AGE_S, Headers, ProduceTarget

REMEMBERED_MAX = 10_000
EVENT_SCOPE, SCOPE_LENGTH = "quorumlog-event-scope", 16
REUSED = "this Idempotency-Key was used with another body or record key; send a new one for a new record"


class KeyedRecord(NamedTuple):
    """The identity of a record with an Idempotency-Key: the key, its user's scope, and the digest of the record."""

    event_id: bytes
    scope: bytes
    digest: bytes

    @property
    def headers(self) -> Headers:
        return [(EVENT_ID, self.event_id), (EVENT_SCOPE, self.scope)]


class Original(NamedTuple):
    """The first record that this gateway has sent with an Idempotency-Key."""

    digest: bytes
    stored_at: float  # Unix time


class KeyReuseDetector:
    """Detects that one caller reuses an Idempotency-Key for a different record at this gateway."""

    def __init__(self, admin: Admin) -> None:
        self._admin = admin
        self._scope = ResultCache()
        self._remembered: dict[tuple[object, bytes], Original] = {}  # by topic id and event id

    async def scope(self) -> bytes:
        """Return the scope that separates this user's event ids from those of other users.

        It is empty without logins, and for a cluster that is not quorumlog. Raises AdminError.
        """
        if not self._admin.servers.security.uses_sasl:
            return b""
        scope: bytes | None = self._scope.peek("", TOPIC_AGE_S)
        if scope is None and await to_thread.run_sync(self._admin.features.is_quorumlog):
            scope = await to_thread.run_sync(lambda: self._scope("", TOPIC_AGE_S, self._request_scope))
        return scope or b""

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

    def remember(self, target: ProduceTarget, record: KeyedRecord) -> None:
        """Remember the key of an acknowledged record, unless it is known."""
        self._remembered.setdefault((target.topic.id, record.event_id), Original(record.digest, time.time()))
        if len(self._remembered) > REMEMBERED_MAX:
            del self._remembered[next(iter(self._remembered))]


def digest_of(key: bytes | None, value: bytes | None) -> bytes:
    """Return a hash of a record's key and value. Headers are left out, because a retry may have another trace id."""
    return hashlib.sha256(b"".join(b"-" if part is None else b"%d:%s" % (len(part), part) for part in (key, value))).digest()
