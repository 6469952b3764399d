"""Fetch sessions (KIP-227): the node remembers a consumer's partitions, so requests and responses name only what has changed.

A session also tracks which partitions may have something new (`FetchSession.changed`), and only those are read. In this
example, a consumer is at offset 5 of partition A and at offset 9 of B, which are the ends of both logs:

    request                           read    response                                 changed afterwards
    id 0, epoch 0: A at 5, B at 9     A, B    id 77; A and B without records           none
    id 77, epoch 1: no partition      none    waits                                    none
      records 5 and 6 commit in A     A       A with records 5 and 6                   A
    id 77, epoch 2: A at 7            A       no partition, after the maximum wait     none

If a response is lost, the consumer's epoch no longer matches. It gets an error, and begins a new session with a full fetch.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.fetch import INITIAL_EPOCH, FetchedPartition, FetchRequest, FetchResponse, FetchTopic

from ..replication.waits import ReadWaits
from .memory.waiting_line import NO_TENANT, TENANT_DIVISOR
from .watched import UNSENT, Offsets, WantedPartition, WatchedPartitions, grouped_by_topic

NO_SESSION = 0
EPOCH_MAX = ID_MAX = 2**31 - 1
SESSIONS_MAX = 1_000
PARTITIONS_MAX = 200_000  # of all sessions together
PARTITION_BYTES = 500
EVICTION_S = 120.0  # a session that was used or created within this time is not replaced by another one


class ReadSummary(NamedTuple):
    """The result of reading one partition, reduced to what decides whether a fetch session sends it and reads it again."""

    offsets: Offsets
    size: int = 0  # bytes of records
    is_at_end: bool = False  # nothing more can be read until the partition wakes the session
    is_urgent: bool = False  # an error, a divergence, another replica to read from: sent each time as long as it applies


class FetchSession(WatchedPartitions):
    """One consumer's fetch session: its partitions, their fetch offsets, and what was last sent for each.

    It lives from a full fetch until the client closes it or it is evicted.
    """

    def __init__(self, session_id: int, *, uses_topic_ids: bool, watches: ReadWaits, now: float, tenant: str = NO_TENANT) -> None:
        super().__init__(watches)
        self.tenant = tenant  # of the client that has opened it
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
        """Add, update and remove the partitions that an incremental fetch names, and take over its isolation level."""
        for item in requested_partitions(request.topics):
            self._put(item)
        for topic in request.forgotten_topics:
            for partition in topic.partitions:
                self._forget((topic.name, topic.topic_id.int, partition))
        if request.isolation_level != self._isolation_level:
            self._isolation_level = request.isolation_level
            self._changed.update(dict.fromkeys(self._partitions.values()))  # each is now readable up to another offset

    def adopt(self, partitions: Sequence[WantedPartition], isolation_level: int) -> None:
        """Fill a new session with the partitions and the isolation level of the full fetch that opened it."""
        self._isolation_level = isolation_level
        for item in partitions:
            self._put(item)

    def refusal(self, epoch: int) -> ClusterError | None:
        """Return the error for a waiting fetch if the session was closed or has moved past `epoch`; otherwise None."""
        if not self.is_open:
            return ClusterError(ErrorCode.fetch_session_id_not_found, f"fetch session {self.id} was closed")
        if epoch != self.epoch:
            return ClusterError(ErrorCode.invalid_fetch_session_epoch, f"fetch session {self.id}: another request came meanwhile")
        return None

    def must_send(self, item: WantedPartition, summary: ReadSummary) -> bool:
        """Return whether a partition belongs in the response: it has records, new offsets, or something urgent such as an error.

        If not, and it was read to its end, it is not read again until it changes.
        """
        if summary.is_urgent or summary.size or summary.offsets != item.sent:
            return True
        if summary.is_at_end:
            self._changed.pop(item, None)
        return False

    def on_sent(self, item: WantedPartition, summary: ReadSummary) -> None:
        """Record the offsets that a response reported for a partition, and decide whether the next fetch reads it again."""
        item.sent = UNSENT if summary.is_urgent else summary.offsets
        if item not in self._changed or summary.is_urgent:
            return  # removed meanwhile, or sent again the next time
        if summary.size:
            del self._changed[item]
            self._changed[item] = None
        elif summary.is_at_end:
            del self._changed[item]

    def note_idle(self, item: WantedPartition, answer: FetchedPartition) -> bool:
        return not self.must_send(item, _summary_at_end(answer))

    def respond_at_end(self, answers: Mapping[WantedPartition, FetchedPartition]) -> FetchResponse:
        for item, answer in answers.items():
            self.on_sent(item, _summary_at_end(answer))
        return FetchResponse(grouped_by_topic(answers), session_id=self.id)

    def advance(self, now: float) -> None:
        """Increment the session epoch after a request was accepted, and wake an earlier request that still waits."""
        self.epoch = self.epoch % EPOCH_MAX + 1
        self.used_at = now
        self._call()


class FetchSessions:
    """The node's cache of fetch sessions, limited in sessions and in partitions. A tenant gets half of each.

    If there is no room for a session, the consumer continues without one, and names all its partitions in each request.
    """

    def __init__(
        self,
        watches: ReadWaits,
        random_int: Callable[[int, int], int],  # a random number between two limits, both included
        *,
        sessions_max: int = SESSIONS_MAX,
        partitions_max: int = PARTITIONS_MAX,
    ) -> None:
        self._watches = watches
        self._draw = random_int
        self._sessions_max = sessions_max
        self._partitions_max = partitions_max
        self._sessions: dict[int, FetchSession] = {}  # the least recently used first
        self.partition_count = 0  # the sum over all sessions
        self._tenant_sessions: Counter[str] = Counter()
        self._tenant_partitions: Counter[str] = Counter()

    def __len__(self) -> int:
        return len(self._sessions)

    def apply_incremental(self, request: FetchRequest, *, uses_topic_ids: bool, now: float) -> FetchSession | None:
        """Apply an incremental fetch to its session, advance the epoch, and return the session.

        A session without partitions is closed, and None is returned. Raises ClusterError if the request does not match a session,
        or if the cache now has too many partitions.
        """
        session = self._expected(request, uses_topic_ids=uses_topic_ids)
        size = len(session)
        session.update(request)
        self._count(session.tenant, partitions=len(session) - size)
        if not len(session):
            self._remove(session)
            return None
        if self.partition_count > self._partitions_max or self._exceeds_tenant_limit(session.tenant):
            self._remove(session)
            raise ClusterError(
                ErrorCode.fetch_session_id_not_found,
                f"fetch session {session.id} is closed: the sessions of the node or of the tenant have too many partitions",
            )
        session.advance(now)
        self._sessions[session.id] = self._sessions.pop(session.id)
        return session

    def open(
        self,
        partitions: Sequence[WantedPartition],
        *,
        isolation_level: int,
        uses_topic_ids: bool,
        now: float,
        tenant: str = NO_TENANT,
    ) -> FetchSession | None:
        """Create a session for the partitions of a full fetch. Return None if it has no partitions, or if there is no room."""
        if not partitions or not self._has_tenant_room(tenant, len(partitions), now) or not self._has_room(len(partitions), now):
            return None
        session = FetchSession(self._new_id(), uses_topic_ids=uses_topic_ids, watches=self._watches, now=now, tenant=tenant)
        session.adopt(partitions, isolation_level)
        self._sessions[session.id] = session
        self._count(tenant, sessions=1, partitions=len(session))
        return session

    def close(self, session_id: int) -> None:
        """Close and remove the session with this id, if it exists."""
        session = self._sessions.get(session_id)
        if session is not None:
            self._remove(session)

    def _expected(self, request: FetchRequest, *, uses_topic_ids: bool) -> FetchSession:
        """Return the request's session. Raises ClusterError if it is unknown, or if its epoch or its use of topic ids differs."""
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
                f"fetch session {session.id} began with topic {'ids' if session.uses_topic_ids else 'names'}, and must keep them",
            )
        return session

    def _count(self, tenant: str, *, sessions: int = 0, partitions: int) -> None:
        self.partition_count += partitions
        self._tenant_sessions[tenant] += sessions
        self._tenant_partitions[tenant] += partitions

    def _exceeds_tenant_limit(self, tenant: str, *, sessions: int = 0, partitions: int = 0) -> bool:
        """Return whether a tenant would exceed its limit with so many further sessions and partitions."""
        return tenant != NO_TENANT and (
            (self._tenant_sessions[tenant] + sessions) * TENANT_DIVISOR > self._sessions_max
            or (self._tenant_partitions[tenant] + partitions) * TENANT_DIVISOR > self._partitions_max
        )

    def _has_tenant_room(self, tenant: str, size: int, now: float) -> bool:
        """Evict idle sessions until a new one with `size` partitions fits the tenant's limit, and return whether it does."""
        while self._exceeds_tenant_limit(tenant, sessions=1, partitions=size):
            evicted = self._idle_session(now)
            if evicted is None:
                return False
            self._remove(evicted)
        return True

    def _has_room(self, size: int, now: float) -> bool:
        """Evict sessions until a new one with `size` partitions fits, and return whether it does.

        As in Kafka, the session that has been idle for longest goes first, then the smallest old one.
        """
        while len(self._sessions) >= self._sessions_max or self.partition_count + size > self._partitions_max:
            evicted = self._idle_session(now) or self._smaller_old_session(size, now)
            if evicted is None:
                return False
            self._remove(evicted)
        return True

    def _idle_session(self, now: float) -> FetchSession | None:
        """Return the least recently used session if it has been idle for more than EVICTION_S."""
        least_recent = next(iter(self._sessions.values()), None)
        if least_recent is not None and now - least_recent.used_at > EVICTION_S:
            return least_recent
        return None

    def _smaller_old_session(self, size: int, now: float) -> FetchSession | None:
        """Return the smallest session older than EVICTION_S, if it has at most `size` partitions."""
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
        self._count(session.tenant, sessions=-1, partitions=-len(session))
        session.close()


def _summary_at_end(answer: FetchedPartition) -> ReadSummary:
    offsets = answer.high_watermark, answer.last_stable_offset, answer.log_start_offset
    return ReadSummary(offsets, sum(map(len, answer.records)), not answer.records)


def requested_partitions(topics: Iterable[FetchTopic]) -> list[WantedPartition]:
    """Return the partitions of a fetch request as a flat list.

    If one is repeated, only its last occurrence applies, as in Kafka.
    """
    items = [WantedPartition(topic.name, topic.topic_id, wanted) for topic in topics for wanted in topic.partitions]
    if len(items) == 1:
        return items
    return list({item.key: item for item in items}.values())
