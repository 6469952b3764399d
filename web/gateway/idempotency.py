"""The header Idempotency-Key. The topic drops a repeat, and acknowledges it with the offset of its original.

That acknowledgment looks like any other, so the record at its offset is compared with the request. The gateway also
remembers recent keys: the caller may be unable to read the original, which may also be delayed, or in another partition.
"""

import hashlib
import time
from urllib.parse import quote

from anyio import to_thread

from quorumlog.admin import Admin, AdminError, ErrorCode, TopicPartition, Unavailable
from quorumlog.admin.fetching import fetch
from quorumlog.web.cache import Cache
from quorumlog.wire.acls import Operation
from quorumlog.wire.batches import read_header
from quorumlog.wire.records.record import Record, records_at

from .failures import Code, Rejected
from .permissions import check_topics
from .producing import EVENT_ID, TOPIC_AGE_S, TOPICS_MAX, Target

REMEMBERED_MAX = 10_000
BATCH_BYTES_MAX = 64 << 20
REUSED = "this Idempotency-Key was used with another body or record key; send a new one for a new record"


def event_id_of(key: bytes, user: str | None) -> bytes:
    return key if user is None else b"%s:%s" % (quote(user, safe="").encode(), key)


class Originals:
    """Owned by a caller. Both checks raise Rejected if the original has another key or value."""

    def __init__(self, admin: Admin) -> None:
        self._admin = admin
        self._readable = Cache(TOPICS_MAX)
        self._remembered: dict[tuple[object, bytes], tuple[bytes, float]] = {}  # digest and time, by topic id and event id

    def check_remembered(self, target: Target, event_id: bytes, record: Record) -> None:
        """Before the record is sent."""
        if (found := self._remembered.get(name := (target.topic.id, event_id))) is None:
            return
        digest, since_s = found
        if time.monotonic() - since_s > target.window_s:
            del self._remembered[name]
        elif digest != _digest(record):
            raise Rejected(Code.KEY_REUSED, REUSED)

    async def check_stored(self, target: Target, event_id: bytes, record: Record, partition: int, offset: int) -> None:
        """After the acknowledgment. Raises AdminError, too."""
        name, own = (target.topic.id, event_id), _digest(record)
        first, since_s = self._remembered.setdefault(name, (own, time.monotonic()))
        try:
            stored = await to_thread.run_sync(self._read, TopicPartition(target.topic.name, partition), offset)
        except AdminError:
            self._remembered.pop(name, None)  # this record may not be the original
            raise
        if stored is not None and dict(stored.headers).get(EVENT_ID) == event_id:
            self._remembered[name] = (first := _digest(stored)), since_s
        while len(self._remembered) > REMEMBERED_MAX:
            del self._remembered[next(iter(self._remembered))]
        if first != own:
            raise Rejected(Code.KEY_REUSED, REUSED)

    def _read(self, place: TopicPartition, offset: int) -> Record | None:
        """None if the record is deleted or delayed, or if the caller may not read it."""

        def attempt() -> Record | None:
            if not (batch := fetch(self._admin, place, offset, bytes_max=1)):  # the first batch is always complete
                raise Unavailable(f"{place} does not return offset {offset} yet; repeat the request with its Idempotency-Key")
            return next(records_at(batch, read_header(batch), [offset], decompressed_bytes_max=BATCH_BYTES_MAX), None)

        try:
            may_read = self._readable(place.topic, TOPIC_AGE_S, lambda: self._may_read(place.topic))
            return self._admin.transport.persist(attempt) if may_read else None
        except AdminError as error:
            if error.is_not_permitted or error.code is ErrorCode.offset_out_of_range:
                return None
            raise

    def _may_read(self, topic: str) -> bool:
        """A refused fetch for each record would fill the audit log."""
        try:
            check_topics(self._admin, [topic], Operation.READ)
        except AdminError as error:
            if error.is_not_permitted:
                return False
            raise
        return True


def _digest(record: Record) -> bytes:
    """Without headers, because a retry may have another trace id."""
    parts = record.key, record.value
    return hashlib.sha256(b"".join(b"-" if one is None else b"%d:%s" % (len(one), one) for one in parts)).digest()
