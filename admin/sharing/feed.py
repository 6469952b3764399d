"""The two connections of a share client to one node, each with a thread: one for exchanges, and one for watches."""

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from uuid import UUID

from quorumlog.admin.connection import Connection
from quorumlog.admin.errors import AdminError, Refused

from .locked import LockedRecord
from .schedule import Exchange, Schedule
from .session import MemberShareSession, ShareFetchResult, watch

GATHER_S = 0.002  # the wait for the acknowledgments of other records, because each exchange costs a write
WATCH_S = 10.0
WATCH_RETRY_S = 2.0


@dataclass(frozen=True, slots=True)
class FeedContext:
    """What the feeds of a `ShareClient` share."""

    member_id: str
    schedule: Schedule
    lock: threading.RLock  # of the schedule
    closed: threading.Event
    connect: Callable[[str], Connection]
    wake_feeds: Callable[[], None]
    on_records: Callable[[str, list[LockedRecord]], None]
    on_error: Callable[[str, AdminError], None]


class Feed:
    """Sends the requests that the schedule has for one node. Its owner runs `keep_exchanging` and `keep_watching` in threads.

    The connection stays open even without partitions: its end would release the locks of a partition that has just returned.
    """

    def __init__(self, node: str, context: FeedContext) -> None:
        self.schedule_changed = threading.Event()
        self.connections: dict[str, Connection] = {}  # by their purpose
        self._node = node
        self._context = context
        self._sessions: dict[str, MemberShareSession] = {}  # by group
        self._watch_needed = threading.Event()

    def interrupt(self) -> None:
        """Make the requests in progress fail, and wake the threads. Safe to call from any thread."""
        for connection in list(self.connections.values()):
            connection.interrupt()
        self.schedule_changed.set()
        self._watch_needed.set()

    def keep_exchanging(self) -> None:
        """Send acknowledgments and fetch records until the client is closed."""
        context = self._context
        try:
            while not context.closed.is_set():
                self.schedule_changed.clear()
                with context.lock:
                    now = time.monotonic()
                    exchange = context.schedule.begin_exchange(self._node, now)
                    idle_s = context.schedule.idle_s(self._node, now)
                    holds_several = context.schedule.held_count > 1
                if exchange is not None:
                    self._perform(exchange)
                    if context.schedule.shares_slots:
                        context.wake_feeds()  # another one may get the unused slots
                elif self.schedule_changed.wait(idle_s) and holds_several:
                    time.sleep(GATHER_S)
        finally:
            self._disconnect("exchanges")

    def _perform(self, exchange: Exchange) -> None:
        """Send one request, and pass its records and errors on."""
        context = self._context
        try:
            result = self._send(exchange)
        except AdminError as error:
            is_connection_lost = not isinstance(error, Refused)
            if is_connection_lost:
                self._disconnect("exchanges")
            with context.lock:
                context.schedule.on_failure(exchange, time.monotonic(), is_connection_lost=is_connection_lost)
            context.on_error(exchange.source.group, error)
            return
        with context.lock:
            records, refusals = context.schedule.on_result(exchange, result, time.monotonic())
        for refusal in refusals:
            context.on_error(exchange.source.group, refusal)
        if records:
            context.on_records(self._node, records)
        elif exchange.records_max:
            self._watch_needed.set()

    def _send(self, exchange: Exchange) -> ShareFetchResult:
        source = exchange.source
        if exchange.opens_session:
            self._sessions[source.group] = MemberShareSession(
                self._connection("exchanges"), group=source.group, member_id=self._context.member_id, topic_id=source.topic_id
            )
        acknowledgments = {position: value for due in exchange.acknowledgments.values() for position, value in due.items()}
        return self._sessions[source.group].exchange(exchange.partitions, acknowledgments, records_max=exchange.records_max)

    def keep_watching(self) -> None:
        """Wait at the node for new records until the client is closed, and tell the schedule of them."""
        context = self._context
        try:
            while not context.closed.is_set():
                self._watch_needed.clear()
                with context.lock:
                    groups = context.schedule.begin_watch(self._node)
                try:
                    has_expired = bool(groups) and not self._watch(groups)
                except AdminError:  # the exchanges poll instead, and report what is wrong
                    self._disconnect("watches")
                    context.closed.wait(WATCH_RETRY_S)
                    continue
                if not has_expired:
                    self._watch_needed.wait(WATCH_S)
        finally:
            self._disconnect("watches")

    def _watch(self, groups: list[str]) -> bool:
        """Send one watch, and return whether there are records."""
        context = self._context
        ready_topics: set[UUID] = set()
        try:
            ready_topics = watch(self._connection("watches"), context.member_id, groups, WATCH_S)
        finally:
            with context.lock:
                context.schedule.end_watch(self._node, ready_topics)
            self.schedule_changed.set()
        return bool(ready_topics)

    def _connection(self, purpose: str) -> Connection:
        if purpose not in self.connections:
            self.connections[purpose] = self._context.connect(self._node)
        return self.connections[purpose]

    def _disconnect(self, purpose: str) -> None:
        if (connection := self.connections.pop(purpose, None)) is not None:
            connection.close()
