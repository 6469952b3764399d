"""`BatchingSender`: a producer whose callers share batches, and wait only as long as each of them chooses.

    submit -> the lane of the topic -> a batch -> RecordAppender.attempt, until it is committed or no caller wants it any more

A lane has one batch in flight, and the records that arrive meanwhile form the next one. A batch whose callers have given up is
not sent again, but its submissions keep it, with its producer id. If one of them is submitted again, the same batch is sent, so
the leader recognizes it however long the cluster has stalled.
"""

import threading
import time
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field

from quorumlog.host.waiting import pause_after
from quorumlog.wire.records.record import Header, Record

from .appending import OutgoingBatch, RecordAppender
from .background import start_thread
from .errors import AdminError, Unavailable
from .retry import is_retriable

BATCH_BYTES_MAX = 512 << 10  # half of the default of max.message.bytes; a larger record is sent alone
RECORD_OVERHEAD_BYTES = 32
WAITING_MAX = 100_000  # records of one topic
IDLE_S = 30.0  # then the thread of a lane ends
PAUSE_FIRST_S, PAUSE_MAX_S = 0.02, 0.5


@dataclass(slots=True, eq=False)
class Submission:
    """One record for a topic, and the progress of sending it. It is stored at most once, however often it is submitted."""

    topic: str
    value: bytes
    headers: Sequence[Header]
    wanted_until: float = 0.0
    is_queued: bool = False
    shipment: Shipment | None = None  # from the first attempt until it is done
    is_done: threading.Event = field(default_factory=threading.Event)
    refusal: Exception | None = None  # if it is done, but not stored

    @property
    def size(self) -> int:
        return RECORD_OVERHEAD_BYTES + len(self.value) + sum(len(name) + len(value or b"") for name, value in self.headers)

    def finish(self, refusal: Exception | None) -> None:
        self.shipment = None
        self.refusal = refusal
        self.is_done.set()


class Shipment:
    """A batch, and the submissions whose records it has."""

    def __init__(self, submissions: Sequence[Submission]) -> None:
        now_ms = int(time.time() * 1000)
        records = [
            Record(offset=offset, timestamp=now_ms, value=submission.value, headers=tuple(submission.headers))
            for offset, submission in enumerate(submissions)
        ]
        self.submissions = submissions
        self.batch = OutgoingBatch(submissions[0].topic, records)
        for submission in submissions:
            submission.shipment = self

    def is_wanted(self, now: float) -> bool:
        return any(now < submission.wanted_until for submission in self.submissions)


@dataclass(slots=True)
class Lane:
    """The submissions that wait for the thread of one topic."""

    arrived: threading.Condition
    waiting: deque[Submission] = field(default_factory=deque)
    last_error: Exception | None = None  # None after a success


class BatchingSender:
    """Sends records without keys, with a thread for each topic in use. Several threads may use it, but not a forked process."""

    def __init__(self, appender: RecordAppender) -> None:
        self._appender = appender
        self._lanes: dict[str, Lane] = {}  # by topic
        self._lock = threading.Lock()  # of the lanes and their submissions

    def submit(self, submission: Submission, deadline: float) -> None:
        """Send a record in the background, with retries until the deadline. Raises Unavailable if too many are waiting."""
        topic = submission.topic
        with self._lock:
            submission.wanted_until = deadline
            if submission.is_queued or submission.is_done.is_set():
                return
            lane = self._lanes.get(topic)
            is_new = lane is None
            if lane is None:
                lane = self._lanes[topic] = Lane(threading.Condition(self._lock))
            if len(lane.waiting) >= WAITING_MAX:
                raise Unavailable(f"{WAITING_MAX:,} records are waiting for topic {topic!r}")
            submission.is_queued = True
            lane.waiting.append(submission)
            lane.arrived.notify()
        if is_new and not start_thread(lambda: self._serve(topic, lane, IDLE_S), f"sender: {topic}"):
            self._serve(topic, lane, idle_s=0)

    def wait(self, submission: Submission) -> None:
        """Return when a submitted record is committed. Raises AdminError; after Unavailable, the record may have been stored."""
        if not submission.is_done.wait(max(0, submission.wanted_until - time.monotonic())):
            lane = self._lanes.get(submission.topic)
            cause = (lane and lane.last_error) or "the cluster does not respond"
            raise Unavailable(f"a message for topic {submission.topic!r} was not confirmed in time: {cause}")
        if submission.refusal is not None:
            raise submission.refusal

    def _serve(self, topic: str, lane: Lane, idle_s: float) -> None:
        while True:
            with self._lock:
                if not lane.arrived.wait_for(lambda: lane.waiting, idle_s):
                    del self._lanes[topic]
                    return
                shipment = _next_shipment(lane.waiting, time.monotonic())
            if shipment is not None:
                self._ship(lane, shipment)

    def _ship(self, lane: Lane, shipment: Shipment) -> None:
        """Send a batch until it is committed or refused, or until none of its callers waits any more."""
        failures = 0
        while shipment.is_wanted(time.monotonic()):
            lane.last_error = error = self._attempt(shipment)
            if error is not None and is_retriable(error):
                failures += 1
                time.sleep(pause_after(failures, first_s=PAUSE_FIRST_S, max_s=PAUSE_MAX_S))
                continue
            if isinstance(error, AdminError) and len(shipment.submissions) > 1:  # one invalid record must not fail the others
                for alone in [Shipment([submission]) for submission in shipment.submissions]:
                    self._ship(lane, alone)
                return
            for submission in shipment.submissions:
                submission.finish(error)
            return

    def _attempt(self, shipment: Shipment) -> Exception | None:
        try:
            self._appender.attempt(shipment.batch)
        except Exception as error:
            return error
        return None


def _next_shipment(waiting: deque[Submission], now: float) -> Shipment | None:
    """Remove submissions from the front of a lane, and return their batch. One that has been sent before keeps its batch."""
    chosen: list[Submission] = []
    size = 0
    while waiting:
        submission = waiting[0]
        size += submission.size
        if chosen and (submission.shipment is not None or size > BATCH_BYTES_MAX):
            break
        waiting.popleft().is_queued = False
        if submission.shipment is not None:
            return submission.shipment
        if now < submission.wanted_until and not submission.is_done.is_set():
            chosen.append(submission)
    return Shipment(chosen) if chosen else None
