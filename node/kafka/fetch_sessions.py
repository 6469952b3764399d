"""Fetch sessions (KIP-227): the node keeps what a consumer fetches. Each request names only what has changed, and so does each
response.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.fetch import INITIAL_EPOCH, FetchRequest, FetchTopic

from ..replication.waits import ReadWaits
from .watched import UNSENT, Offsets, WantedPartition, WatchedPartitions

NO_SESSION = 0
EPOCH_MAX = ID_MAX = 2**31 - 1
SESSIONS_MAX = 1_000
PARTITIONS_MAX = 200_000  # of all sessions together, at about 500 bytes each
EVICTION_S = 120.0  # a session that was used or created within this time is not replaced by another one


class ReadSummary(NamedTuple):
    """The result of a read, as far as a session needs it."""

    offsets: Offsets
    size: int = 0  # bytes of records
    is_at_end: bool = False  # nothing more can be read until the partition wakes the session
    is_urgent: bool = False  # an error, a divergence, another replica to read from: sent each time as long as it applies


class FetchSession(WatchedPartitions):
    """Lives from the first full fetch until the client ends it or another session needs its place."""

    def __init__(self, session_id: int, *, uses_topic_ids: bool, watches: ReadWaits, now: float) -> None:
        super().__init__(watches)
        self.id = session_id
        self.epoch = INITIAL_EPOCH + 1  # expected in the next request
        self.uses_topic_ids = uses_topic_ids
        self.created_at = self.used_at = now
        self._isolation_level = -1

    @property
    def changed(self) -> tuple[WantedPartition, ...]:
        """The partitions to read. Those that returned records go to the end, so that each one gets its turn."""
        return tuple(self._changed)

    def update(self, request: FetchRequest) -> None:
        """Apply the changes in the request."""
        for item in wanted_in(request.topics):
            self._put(item)
        for topic in request.forgotten_topics:
            for partition in topic.partitions:
                self._forget((topic.name, topic.topic_id.int, partition))
        if request.isolation_level != self._isolation_level:
            self._isolation_level = request.isolation_level
            self._changed.update(dict.fromkeys(self._partitions.values()))  # their end is another one now

    def adopt(self, partitions: Sequence[WantedPartition], isolation_level: int) -> None:
        """Add what the full fetch names that begins the session."""
        self._isolation_level = isolation_level
        for item in partitions:
            self._put(item)

    def refusal(self, epoch: int) -> ClusterError | None:
        """The reason why a request of this session epoch gets no more data; None if it may go on."""
        if not self.is_open:
            return ClusterError(ErrorCode.fetch_session_id_not_found, f"fetch session {self.id} was closed")
        if epoch != self.epoch:
            return ClusterError(ErrorCode.invalid_fetch_session_epoch, f"fetch session {self.id}: another request came meanwhile")
        return None

    def must_send(self, item: WantedPartition, summary: ReadSummary) -> bool:
        """Whether the response must contain the partition. If not, and nothing more can be read, the partition is skipped until
        it wakes.
        """
        if summary.is_urgent or summary.size or summary.offsets != item.sent:
            return True
        if summary.is_at_end:
            self._changed.pop(item, None)
        return False

    def on_sent(self, item: WantedPartition, summary: ReadSummary) -> None:
        """The response contains the partition."""
        item.sent = UNSENT if summary.is_urgent else summary.offsets
        if item not in self._changed or summary.is_urgent:
            return  # removed meanwhile, or sent again the next time
        if summary.size:
            del self._changed[item]
            self._changed[item] = None
        elif summary.is_at_end:
            del self._changed[item]

    def advance(self, now: float) -> None:
        """A request was accepted; the next one has another epoch. An earlier one that still waits is woken."""
        self.epoch = self.epoch % EPOCH_MAX + 1
        self.used_at = now
        self._call()


class FetchSessions:
    """Owned by the node. Without room for a session, a consumer goes on without one and names all partitions each time."""

    def __init__(
        self,
        watches: ReadWaits,
        draw: Callable[[int, int], int],  # a random number between two limits, both included
        *,
        sessions_max: int = SESSIONS_MAX,
        partitions_max: int = PARTITIONS_MAX,
    ) -> None:
        self._watches = watches
        self._draw = draw
        self._sessions_max = sessions_max
        self._partitions_max = partitions_max
        self._sessions: dict[int, FetchSession] = {}  # the least recently used first
        self.partition_count = 0

    def __len__(self) -> int:
        return len(self._sessions)

    def step(self, request: FetchRequest, *, uses_topic_ids: bool, now: float) -> FetchSession | None:
        """The session, updated by the request; None if it has no partitions left. Raises ClusterError."""
        session = self._expected(request, uses_topic_ids=uses_topic_ids)
        size = len(session)
        session.update(request)
        self.partition_count += len(session) - size
        if not len(session):
            self._remove(session)
            return None
        if self.partition_count > self._partitions_max:
            self._remove(session)
            raise ClusterError(
                ErrorCode.fetch_session_id_not_found,
                f"fetch session {session.id} is closed: all have more than {self._partitions_max} partitions together",
            )
        session.advance(now)
        self._sessions[session.id] = self._sessions.pop(session.id)
        return session

    def open(
        self, partitions: Sequence[WantedPartition], *, isolation_level: int, uses_topic_ids: bool, now: float
    ) -> FetchSession | None:
        """A new session for what a full fetch named, or None if there is no room."""
        if not partitions or not self._has_room(len(partitions), now):
            return None
        session = FetchSession(self._new_id(), uses_topic_ids=uses_topic_ids, watches=self._watches, now=now)
        session.adopt(partitions, isolation_level)
        self._sessions[session.id] = session
        self.partition_count += len(session)
        return session

    def close(self, session_id: int) -> None:
        """The client has ended the session, or begins a new one."""
        session = self._sessions.get(session_id)
        if session is not None:
            self._remove(session)

    def _expected(self, request: FetchRequest, *, uses_topic_ids: bool) -> FetchSession:
        session = self._sessions.get(request.session_id)
        if session is None:
            raise ClusterError(ErrorCode.fetch_session_id_not_found, f"there is no fetch session {request.session_id}")
        if request.session_epoch != session.epoch:
            raise ClusterError(
                ErrorCode.invalid_fetch_session_epoch,
                f"fetch session {session.id}: epoch {request.session_epoch}, expected {session.epoch}",
            )
        if uses_topic_ids != session.uses_topic_ids:
            raise ClusterError(
                ErrorCode.fetch_session_topic_id_error,
                f"fetch session {session.id} began with topic {'ids' if session.uses_topic_ids else 'names'}",
            )
        return session

    def _has_room(self, size: int, now: float) -> bool:
        """Whether there is room, or room was made. As in Kafka, the session idle for longest goes first, then the smallest old
        one.
        """
        while len(self._sessions) >= self._sessions_max or self.partition_count + size > self._partitions_max:
            leaving = self._stale(now) or self._smaller(size, now)
            if leaving is None:
                return False
            self._remove(leaving)
        return True

    def _stale(self, now: float) -> FetchSession | None:
        longest_at_rest = next(iter(self._sessions.values()), None)
        if longest_at_rest is not None and now - longest_at_rest.used_at > EVICTION_S:
            return longest_at_rest
        return None

    def _smaller(self, size: int, now: float) -> FetchSession | None:
        old = [session for session in self._sessions.values() if now - session.created_at > EVICTION_S]
        smallest = min(old, key=len, default=None)
        return smallest if smallest is not None and len(smallest) <= size else None

    def _new_id(self) -> int:
        # Random, so that a client of the previous process does not match the session of another client.
        while (session_id := self._draw(1, ID_MAX)) in self._sessions:
            pass
        return session_id

    def _remove(self, session: FetchSession) -> None:
        del self._sessions[session.id]
        self.partition_count -= len(session)
        session.close()


def wanted_in(topics: Iterable[FetchTopic]) -> list[WantedPartition]:
    """The partitions of a request, as a flat list. If one is repeated, the last occurrence applies, as in Kafka, and it is read
    once.
    """
    items = [WantedPartition(topic.name, topic.topic_id, wanted) for topic in topics for wanted in topic.partitions]
    if len(items) == 1:
        return items
    return list({one.key: one for one in items}.values())
