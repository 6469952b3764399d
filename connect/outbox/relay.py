"""What a relay does next: plain decisions, without a database, a cluster or a clock.

    AcquireLease -> ReadRows -> Publish -> Remove -> ReadRows -> ...

The relay gets the result of each step and returns the next step. `running.py` performs them.

Why every committed row is published once and in order, whatever crashes:

- A row is removed only after its acknowledgment. If a relay ends before it removes a row, the next relay publishes the row again,
  and the cluster drops it by its event id and content.
- Each read begins with the first row that exists or can still appear (`floor.py`). Numbers are given to rows before their
  transactions commit, so a row can appear behind rows that were read earlier. A relay that continues after the last row that it
  read would lose such a row.
- If a transaction adds an event after another one has committed, its row has a higher number, and every read that contains the
  second row contains the first one, unless that is published. A relay sends the rows of a key in the order of their numbers, and
  nothing after a row that was not accepted. Therefore the first copy of the first row is in the log before the first copy of the
  second, also if several relays send both.

The active relay holds a lease, which it renews with a heartbeat (`Heartbeat`). The lease only keeps two relays from doing the
same work. Nothing above depends on it, so it needs no synchronized clocks.
"""

from dataclasses import dataclass, field

from quorumlog.admin.retry import pause_after
from quorumlog.connect.outbox.floor import Floor

ROWS_MAX = 5_000  # in one step
IDLE_S = 0.1  # between reads of an empty table
PROBLEM_S, PROBLEM_MAX_S = 0.2, 10.0  # pauses after failures of the database or the cluster
HEARTBEAT_S = 1.0
LEASE_S = 5.0  # a relay that has not written its heartbeat for this time has lost its lease
HELD_S, HELD_MAX_S = 5.0, 300.0
HELD_MAX = 100  # keys; if there are more, their topics are held as a whole
HELD_TOPICS_MAX = 200  # with keys; if there are more, everything waits: somebody writes to topics that do not exist


@dataclass(frozen=True, slots=True)
class Row:
    """An event in the table."""

    seq: int
    event_id: str
    topic: str
    key: str
    value: bytes | None
    headers: tuple[tuple[str, str], ...] = ()
    timestamp_ms: int = 0
    invalid_reason: str = ""  # why it cannot be a record


@dataclass(frozen=True, slots=True)
class BlockedEvents:
    """A key or a topic whose events are held back because the cluster refuses the first of them.

    Without a key: all events of the topic.
    """

    topic: str
    key: str | None = None

    def __str__(self) -> str:
        return f"topic {self.topic!r}" if self.key is None else f"key {self.key!r} in topic {self.topic!r}"


@dataclass(frozen=True, slots=True)
class Heartbeat:
    """The heartbeat in the relay table: the name of the active relay, and a counter that each write increases."""

    owner: str  # empty: none
    count: int


# Steps.


@dataclass(frozen=True, slots=True)
class AcquireLease:
    """The step that renews or acquires the lease of the active relay.

    It writes a heartbeat if this relay has the lease, or if `seen` is still the last heartbeat. The result is a `Lease`.
    """

    seen: Heartbeat | None
    published: int
    problem: str


@dataclass(frozen=True, slots=True)
class ReadRows:
    """The step that reads the first committed rows with numbers above `after`. The result is `Rows`."""

    rows_max: int
    excluded: tuple[BlockedEvents, ...] = ()
    only: BlockedEvents | None = None
    after: int = 0
    among: tuple[int, ...] | None = None  # only rows with these numbers (`waiting_rows.py`)


@dataclass(frozen=True, slots=True)
class Publish:
    """The step that sends rows in order, and nothing of a partition after a row that is not accepted.

    The result is `Published`.
    """

    rows: tuple[Row, ...]


@dataclass(frozen=True, slots=True)
class Remove:
    """The step that deletes exactly these rows from the table. The result is `Removed`."""

    seqs: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class Pause:
    """The step that pauses the relay. The result is `Paused`."""

    seconds: float
    is_for_rows: bool = False  # a new row may end it early


Step = AcquireLease | ReadRows | Publish | Remove | Pause


# Results.


@dataclass(frozen=True, slots=True)
class Lease:
    """The result of `AcquireLease`: whether this relay is the active one, and the latest heartbeat."""

    is_ours: bool
    beat: Heartbeat
    writers: frozenset[str] | None = None  # the transactions that write to the table, if the database can name them


@dataclass(frozen=True, slots=True)
class Rows:
    """The result of `ReadRows`: the rows in the order of their numbers."""

    rows: tuple[Row, ...]
    are_first: bool = True  # False if the log has selected them: the table can have others with lower numbers


@dataclass(frozen=True, slots=True)
class Published:
    """The result of `Publish`: the numbers of the acknowledged rows, and any problem.

    Without a refusal, a problem is transient.
    """

    acknowledged: tuple[int, ...]
    problem: str = ""
    is_refused: bool = False  # the cluster permanently refuses one of the unacknowledged rows
    refused_topic: str | None = None


@dataclass(frozen=True, slots=True)
class Removed:
    pass


@dataclass(frozen=True, slots=True)
class Paused:
    pass


@dataclass(frozen=True, slots=True)
class Failed:
    """The result of a step that failed in the database. The step may have taken effect."""

    problem: str


Result = Lease | Rows | Published | Removed | Paused | Failed


@dataclass(slots=True)
class _Hold:
    """The retry state of a held key or topic."""

    until: float
    failures: int
    problem: str


@dataclass(slots=True)
class Relay:
    """The state machine of an outbox relay, which turns the result of each step into the next step.

    `now` is in seconds, by a clock that is never set back.
    """

    rows_max: int = ROWS_MAX
    published: int = 0
    has_lease: bool = False
    unremoved: tuple[int, ...] = ()  # rows that are published and still in the table
    _problem: str = ""  # the last one; empty after a success
    _seen: Heartbeat | None = None  # the last heartbeat that was read; unchanged since `_seen_since`
    _seen_since: float = 0.0
    _beat_at: float = 0.0  # when this relay last renewed its lease
    _window: int = ROWS_MAX  # rows per read, from 1 to `rows_max`; shrinks after a refusal
    _failures: int = 0  # in a row
    _sent: tuple[Row, ...] = ()
    _holds: dict[BlockedEvents, _Hold] = field(default_factory=dict)
    _retried: BlockedEvents | None = None  # the hold whose first row is being retried
    _floor: Floor = field(default_factory=Floor)

    def __post_init__(self) -> None:
        self._window = self.rows_max

    def start(self) -> Step:
        return self._take_turn(None)

    @property
    def held(self) -> tuple[BlockedEvents, ...]:
        return tuple(self._holds)

    @property
    def problem(self) -> str:
        """The reason why events cannot be published; empty if there is none."""
        return self._problem or next((hold.problem for hold in self._holds.values()), "")

    def next(self, result: Result, now: float) -> Step:
        """Process the result of the last step, and return the next step."""
        match result:
            case Lease():
                return self._on_turn(result, now)
            case Rows(rows, are_first):
                self._floor.on_rows([row.seq for row in rows], are_all=are_first and not self._holds)
                return self._on_rows(rows, now)
            case Published():
                return self._on_published(result, now)
            case Removed():
                self.unremoved = ()
                return self._next_read(now)
            case Paused():
                return self._next_read(now) if self.has_lease else self._take_turn(self._expired_beat(now))
            case Failed(problem):
                self._floor.forget()
                return self._after_problem(problem)

    def _take_turn(self, seen: Heartbeat | None) -> Step:
        return AcquireLease(seen, self.published, self.problem)

    def _expired_beat(self, now: float) -> Heartbeat | None:
        """Return the last heartbeat if its lease was released or has expired, and otherwise None."""
        if self._seen and (not self._seen.owner or now - self._seen_since >= LEASE_S):
            return self._seen
        return None

    def _on_turn(self, turn: Lease, now: float) -> Step:
        self.has_lease = turn.is_ours
        if turn.beat != self._seen:
            self._seen = turn.beat
            self._seen_since = now
        if not turn.is_ours:
            expired = self._expired_beat(now)
            return self._take_turn(expired) if expired else Pause(HEARTBEAT_S)
        self._beat_at = now
        if turn.writers is not None:
            self._floor.on_writers(turn.writers)
        return self._next_read(now)

    def _next_read(self, now: float) -> Step:
        """Return the next read, or the removal or lease renewal that must come before it."""
        if self.unremoved:
            return Remove(self.unremoved)
        if now - self._beat_at >= HEARTBEAT_S:
            return self._take_turn(None)
        self._retried = next((held for held, hold in self._holds.items() if now >= hold.until), None)
        if self._retried:
            return ReadRows(1, only=self._retried)
        return ReadRows(self._window, self.held, after=0 if self._holds else self._floor.start_of_read(now))

    def _on_rows(self, rows: tuple[Row, ...], now: float) -> Step:
        self._sent = rows
        if rows:
            return Publish(rows)
        if self._retried:  # somebody removed them
            del self._holds[self._retried]
            return self._next_read(now)
        self._problem = ""
        return Pause(IDLE_S, is_for_rows=True)

    def _on_published(self, result: Published, now: float) -> Step:
        self.published += len(result.acknowledged)
        self.unremoved = result.acknowledged
        if result.refused_topic is not None and not self._retried and len(self._holds) >= HELD_TOPICS_MAX:
            return self._after_problem(f"{HELD_TOPICS_MAX} topics and keys are refused, the last one: {result.problem}")
        if result.refused_topic is not None:
            self._hold(BlockedEvents(result.refused_topic), result.problem, now)
        elif result.is_refused:
            self._on_refusal(result.problem, now)
        elif result.problem:
            return self._after_problem(result.problem)
        else:
            self._problem = ""
            self._failures = 0
            if self._retried:
                del self._holds[self._retried]
            else:
                self._window = min(self.rows_max, 8 * self._window)
        return self._next_read(now)

    def _on_refusal(self, problem: str, now: float) -> None:
        """Send fewer rows at once until the refused row is isolated, then hold its key.

        The cluster refuses a batch as a whole.
        """
        if len(self._sent) > 1:
            self._window = max(1, len(self._sent) // 8)
            return
        [row] = self._sent
        self._hold(BlockedEvents(row.topic, row.key if len(self._holds) < HELD_MAX else None), problem, now)

    def _hold(self, held: BlockedEvents, problem: str, now: float) -> None:
        """Hold back the events of a key or topic, with a backoff that grows after each failed retry."""
        previous = self._holds.pop(self._retried) if self._retried else None
        failures = previous.failures + 1 if previous else 1
        pause_s = pause_after(failures, first_s=HELD_S, max_s=HELD_MAX_S)
        if held.key is None:
            self._holds = {existing: hold for existing, hold in self._holds.items() if existing.topic != held.topic}
        self._holds[held] = _Hold(now + pause_s, failures, f"the events of {held} wait: {problem}")

    def _after_problem(self, problem: str) -> Step:
        """Record a transient problem, and return a wait with backoff."""
        self._problem = problem
        self._failures += 1
        return Pause(pause_after(self._failures, first_s=PROBLEM_S, max_s=PROBLEM_MAX_S))
