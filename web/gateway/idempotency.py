"""The header Idempotency-Key. The topic drops a repeat, and acknowledges it with the offset of its original.

That acknowledgment looks like any other, so the record at its offset is compared with the request. The gateway also
remembers recent keys: the caller may be unable to read the original, which may also be delayed, or in another partition.
"""

import hashlib
import time

from anyio import to_thread

from quorumlog.admin import Admin, AdminError, ErrorCode, TopicPartition
from quorumlog.admin.acls import Operation
from quorumlog.admin.fetching import record_at
from quorumlog.admin.permissions import check_topics
from quorumlog.web.cache import Cache

from .failures import Code, Rejected
from .producing import EVENT_ID, TOPIC_AGE_S, TOPICS_MAX, Target

REMEMBERED_MAX = 10_000
REUSED = "this Idempotency-Key was used with another body or record key; send a new one for a new record"


class Originals:
    """Owned by a caller. Both checks raise Rejected if the original has another digest than `own`."""

    def __init__(self, admin: Admin) -> None:
        self._admin = admin
        self._readable = Cache(TOPICS_MAX)
        self._remembered: dict[tuple[object, bytes], tuple[bytes, float]] = {}  # digest and time, by topic id and event id

    def check_remembered(self, target: Target, event_id: bytes, own: bytes) -> None:
        """Before the record is sent."""
        if (found := self._remembered.get(name := (target.topic.id, event_id))) is None:
            return
        digest, since_s = found
        if time.monotonic() - since_s > target.window_s:
            del self._remembered[name]
        elif digest != own:
            raise Rejected(Code.KEY_REUSED, REUSED)

    async def check_stored(self, target: Target, event_id: bytes, own: bytes, partition: int, offset: int) -> None:
        """After the acknowledgment. Raises AdminError, too."""
        name = target.topic.id, event_id
        first, since_s = self._remembered.setdefault(name, (own, time.monotonic()))
        try:
            stored = await to_thread.run_sync(self._read, TopicPartition(target.topic.name, partition), offset, event_id)
        except AdminError:
            self._remembered.pop(name, None)  # this record may not be the original
            raise
        if stored is not None:
            self._remembered[name] = (first := stored), since_s
        while len(self._remembered) > REMEMBERED_MAX:
            del self._remembered[next(iter(self._remembered))]
        if first != own:
            raise Rejected(Code.KEY_REUSED, REUSED)

    def _read(self, place: TopicPartition, offset: int, event_id: bytes) -> bytes | None:
        """The digest of the original. None if it is deleted or delayed, or if the caller may not read it."""
        try:
            may_read = self._readable(place.topic, TOPIC_AGE_S, lambda: self._may_read(place.topic))
            stored = record_at(self._admin, place, offset) if may_read else None
        except AdminError as error:
            if error.is_not_permitted or error.code is ErrorCode.offset_out_of_range:
                return None
            raise
        return digest_of(stored.key, stored.value) if stored and dict(stored.headers).get(EVENT_ID) == event_id else None

    def _may_read(self, topic: str) -> bool:
        """A refused fetch for each record would fill the audit log."""
        try:
            check_topics(self._admin, [topic], Operation.READ)
        except AdminError as error:
            if error.is_not_permitted:
                return False
            raise
        return True


def digest_of(key: bytes | None, value: bytes | None) -> bytes:
    """Without headers, because a retry may have another trace id."""
    return hashlib.sha256(b"".join(b"-" if one is None else b"%d:%s" % (len(one), one) for one in (key, value))).digest()
