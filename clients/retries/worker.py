"""Handles the records of a group's partitions, and decides where each of them goes.

A record ends in one of three ways: it is done, it moves to a retry topic, or it moves to the DLQ. What it produces
and the offset behind it are committed in one transaction. `RetryWorker` uses the cluster only through `WorkerCluster`, so that
tests can replace it.

Each committed offset has a note in its metadata. The notes identify a record that crashes the process each time:

(empty)       the last owner of the partition stopped cleanly
started:N     N owners began here, and none of them committed anything since
handling:N    N owners began to handle exactly the record at this offset
"""

import logging
import math
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from quorumlog.clients.retries.chain import RetryChain
from quorumlog.clients.retries.names import RetriesError, dead_letter_topic, retry_topic
from quorumlog.clients.retries.records import (
    ConsumedRecord,
    Crash,
    GiveUp,
    Output,
    Record,
    Spot,
    due_ms,
    moving_headers,
    record_of,
    split_dead_letter,
)

log = logging.getLogger("quorumlog.retries")

ChainId = tuple[str, int]  # topic and partition
RECORDS_MAX = 500  # in one transaction
BYTES_MAX = 16 * 2**20  # of what is produced in one transaction
RECORDS_AFTER_CRASH_MAX = 20  # records in one transaction after a crash
COMMIT_S = 0.2
LINGER_S = 0.02  # without another record, a transaction waits for this time
IDLE_S = 0.1
REFRESH_S = 3600.0
STARTED, HANDLING = "started", "handling"


class GroupOffset(NamedTuple):
    """A group's offset in one partition, with the note that is committed as its metadata."""

    offset: int
    note: str = ""


class OpenedChain(NamedTuple):
    """The state of a newly assigned retry chain: its committed offsets, and the records that wait in its retry topics."""

    positions: Mapping[Spot, GroupOffset]  # without an entry, the group has not committed an offset
    waiting: Sequence[tuple[bytes | None, int, int]]  # as `RetryChain` takes them


class RefusedOutput(NamedTuple):
    """A permanent refusal of one record of a transaction. `output` is its index among the outputs."""

    output: int
    reason: Exception
    is_too_large: bool = False


class Unready(Exception):
    """A transient failure of the cluster. The caller should call `keep_membership`, and try again."""


class WorkerCluster(Protocol):
    """The interface through which a worker reads, produces and commits.

    `poll` and `keep_membership` may call the worker's `on_assigned`, `on_revoked` and `on_lost`.
    """

    def poll(self, timeout_s: float) -> ConsumedRecord | None: ...
    def keep_membership(self) -> None:
        """Remain a member of the group for a short time, without receiving records."""

    def open(self, chains: Sequence[ChainId]) -> Mapping[ChainId, OpenedChain]:
        """Start reading these retry chains, and return their committed offsets and waiting records. Raises Unready."""

    def release(self, chains: Sequence[ChainId]) -> None: ...
    def commit(self, outputs: Sequence[Output], positions: Mapping[Spot, GroupOffset]) -> RefusedOutput | None:
        """Produce the outputs and commit the offsets atomically. Return the refusal of an output, or None. Raises Unready."""

    def past_markers(self, spot: Spot, offset: int) -> int:
        """Return `offset`, or a later one if only markers and aborted records are known to follow it."""

    def pause(self, spot: Spot) -> None: ...
    def resume(self, spot: Spot) -> None: ...
    def now(self) -> float:
        """Return the Unix time in seconds."""


@dataclass(frozen=True, slots=True)
class RetryPolicy:
    """The retry settings of a group: its delays, the exceptions that are not retried, and its limits."""

    group: str
    delays_s: Sequence[float]
    give_up: tuple[type[Exception], ...] = ()
    crashes_max: int = 3
    waiting_max: int = 10_000  # records of one partition


@dataclass(slots=True)
class _Place:
    """A worker's state for one source or retry partition: its offset, and the messages that are not due yet.

    While a message is held, the partition is paused, because the following ones are due later.
    """

    position: GroupOffset | None
    is_noted: bool = False  # this owner has written its first note
    held: deque[ConsumedRecord] = field(default_factory=deque)


class _Fate(NamedTuple):
    """A finished record that is not committed yet, with the records to produce for it."""

    spot: Spot
    record: Record
    outputs: Sequence[Output]
    is_dead: bool = False


class RetryWorker:
    """A group member that calls the handler for each record, and moves failed records to retry or dead-letter topics.

    Its owner calls `step` in a loop, and `close` at the end.
    """

    def __init__(self, cluster: WorkerCluster, policy: RetryPolicy, handle: Callable[[Record], None]) -> None:
        self._cluster = cluster
        self._policy = policy
        self._handle = handle
        self._new: list[ChainId] = []
        self._chains: dict[ChainId, RetryChain] = {}
        self._places: dict[Spot, _Place] = {}
        self._full: set[ChainId] = set()  # their source partitions are paused
        self._due_ms = math.inf  # of the first held message
        self._fates: list[_Fate] = []
        self._positions: dict[Spot, GroupOffset] = {}  # to be committed with the outputs of those records
        self._bytes = 0  # the size of those outputs
        self._handling: Spot | None = None
        self._is_unsettled = False  # a commit of partitions that are still here may have succeeded or not
        self._suspects: dict[Spot, int] = {}  # with the number of records that are noted before they are handled
        self._small_commits_left = 0  # the number of records for which transactions are small
        self._committed_at = self._refreshed_at = cluster.now()

    def step(self) -> None:
        """Handle at most one record, and commit if a transaction is due.

        Raises RetriesError, and whatever the handler raises that is no `Exception`, such as SystemExit.
        """
        if message := self._due():
            self._receive(message, is_due=True)
        else:
            is_idle = not self._positions
            message = self._cluster.poll(self._poll_timeout_s() if is_idle else LINGER_S)
            self._open()
            if self._is_unsettled:
                self._commit()  # the same outputs as before, so that the cluster can say whether it has them
            if message is None and is_idle:
                self._suspects.clear()
            if message is not None and message.spot[:2] in self._chains:
                self._receive(message)
        if message is None or self._is_commit_due():
            self._refresh()
            self._commit()

    def close(self) -> None:
        """Commit the finished records and release all partitions. Another member continues from there."""
        self.on_revoked(list(self._chains))

    # --- partitions come and go

    def on_assigned(self, chains: Sequence[ChainId]) -> None:
        self._new += chains

    def on_revoked(self, chains: Sequence[ChainId]) -> None:
        """Try to commit the finished records, with the notes of a clean stop, and release these chains."""
        for spot, state in self._places.items():
            # If the handler ends the process, the note about its record remains.
            if spot[:2] not in chains or state.position is None or spot == self._handling:
                continue
            offset = self._cluster.past_markers(spot, state.position.offset)
            if state.is_noted:
                self._positions[spot] = GroupOffset(offset)
            elif offset != state.position.offset:
                self._positions[spot] = state.position._replace(offset=offset)
        try:
            self._commit_once()
        except Unready as error:
            log.warning("the last records of %s may be handled again: %s", chains, error)
            self._is_unsettled = True
        self.on_lost(chains)

    def on_lost(self, chains: Sequence[ChainId]) -> None:
        """Release these chains and discard their uncommitted results. Another member may already handle their records."""
        lost = set(chains)
        self._cluster.release([chain for chain in chains if chain in self._chains])
        self._new = [chain for chain in self._new if chain not in lost]
        self._chains = {chain: retry_chain for chain, retry_chain in self._chains.items() if chain not in lost}
        self._places = {spot: state for spot, state in self._places.items() if spot[:2] not in lost}
        self._positions = {spot: position for spot, position in self._positions.items() if spot[:2] not in lost}
        self._fates = [fate for fate in self._fates if fate.spot[:2] not in lost]
        self._full -= lost

    def _open(self) -> None:
        """Load the state of newly assigned chains, retrying until the cluster is ready."""
        while self._new:
            try:
                opened = self._cluster.open(self._new)
            except Unready as error:
                log.info("the partitions are not ready: %s", error)
                self._cluster.keep_membership()
                continue
            self._new.clear()
            for chain, (positions, waiting) in opened.items():
                self._chains[chain] = RetryChain(waiting)
                self._places |= {spot: _Place(position) for spot, position in positions.items()}
                self._limit(chain)

    def _limit(self, chain: ChainId) -> None:
        """Pause a source partition while too many of its records wait for a retry, and resume it at half that number.

        This keeps an outage from moving a whole topic.
        """
        source = Spot(*chain, 0)
        count = self._chains[chain].count
        if chain not in self._full and count >= self._policy.waiting_max:
            log.warning("%s-%d is paused: %d of its records wait for a retry", *chain, count)
            self._full.add(chain)
            self._cluster.pause(source)
        elif chain in self._full and count <= self._policy.waiting_max // 2:
            self._full.remove(chain)
            self._cluster.resume(source)

    # --- messages

    def _poll_timeout_s(self) -> float:
        """Return how long an idle poll may wait before a held message is due."""
        return max(0.0, min(IDLE_S, self._due_ms / 1000 - self._cluster.now()))

    def _due(self) -> ConsumedRecord | None:
        """Remove and return a held message that is due, or return None."""
        now_ms = self._cluster.now() * 1000
        if now_ms < self._due_ms:
            return None
        message = None
        for spot, state in self._places.items():
            if message is None and state.held and due_ms(state.held[0]) <= now_ms:
                message = state.held.popleft()
                if not state.held:
                    self._cluster.resume(spot)
        self._due_ms = min((due_ms(state.held[0]) for state in self._places.values() if state.held), default=math.inf)
        return message

    def _hold(self, message: ConsumedRecord, state: _Place) -> None:
        if not state.held:
            self._cluster.pause(message.spot)
        state.held.append(message)
        self._due_ms = min(self._due_ms, due_ms(state.held[0]))

    def _receive(self, message: ConsumedRecord, *, is_due: bool = False) -> None:
        """Hold a message until it is due, move it behind an older record of its key, or handle it."""
        spot = message.spot
        record = record_of(message)
        state = self._places.setdefault(spot, _Place(None))
        level = self._chains[spot[:2]].level_ahead(record.key, record.offset)
        if not is_due and (state.held or (level is None and due_ms(message) > self._cluster.now() * 1000)):
            self._hold(message, state)
        elif level is not None and not message.invalid_reason:
            self._move(message, record, level)
        else:
            self._try(message, record, state)

    def _try(self, message: ConsumedRecord, record: Record, state: _Place) -> None:
        """Call the handler for a record, unless it is unreadable or has caused too many crashes, and queue the result."""
        crashes = self._note(message, state)
        if self._places.get(message.spot) is not state:
            return  # the partition has another owner now
        try:
            if 0 < self._policy.crashes_max <= crashes:
                raise Crash(f"{crashes} times, a process ended or lost the partition while it handled this record")
            if message.invalid_reason:
                raise GiveUp(message.invalid_reason)
            self._handling = message.spot
            self._handle(record)
        except Exception as error:
            self._fail(message, record, error)
        else:
            self._chains[message.spot[:2]].remove(record.key, record.offset)
            self._finish(message, record, tuple(record.outputs))
        self._handling = None

    def _fail(self, message: ConsumedRecord, record: Record, error: Exception) -> None:
        """Send a failed record to the next retry topic, or to the dead-letter topic if no further attempt is allowed."""
        policy = self._policy
        record_name = _name(record)
        if isinstance(error, (GiveUp, Crash, *policy.give_up)) or record.attempt > len(policy.delays_s):
            log.error("%s goes to the dead-letter topic after %d attempts: %r", record_name, record.attempt, error)
            self._chains[message.spot[:2]].remove(record.key, record.offset)
            self._finish(message, record, [self._letter(message.spot.partition, record, error)], is_dead=True)
            return
        delay_s = policy.delays_s[record.attempt - 1]
        log.warning("%s is tried again in %g s: %r", record_name, delay_s, error)
        self._move(message, record, record.attempt, error, round((self._cluster.now() + delay_s) * 1000))

    def _move(self, message: ConsumedRecord, record: Record, level: int, error: Exception | None = None, due_ms: int = 0) -> None:
        """Queue a record for a retry topic: after a failure, or to wait for an older record of its key."""
        attempts = record.attempt if error else record.attempt - 1
        headers = moving_headers(record, group=self._policy.group, attempts=attempts, due_ms=due_ms, error=error)
        topic = retry_topic(self._policy.group, record.topic, level)
        self._chains[message.spot[:2]].put(record.key, record.offset, level)
        self._finish(message, record, [Output(topic, message.spot.partition, record.key, record.value, headers)])

    def _letter(self, partition: int, record: Record, error: Exception) -> Output:
        headers = moving_headers(record, group=self._policy.group, attempts=record.attempt, due_ms=0, error=error)
        return Output(dead_letter_topic(self._policy.group, record.topic), partition, record.key, record.value, headers)

    def _finish(self, message: ConsumedRecord, record: Record, outputs: Sequence[Output], *, is_dead: bool = False) -> None:
        """Add a finished record's outputs and its next offset to the pending transaction."""
        spot = message.spot
        self._fates.append(_Fate(spot, record, outputs, is_dead))
        self._bytes += sum(len(output.value or b"") for output in outputs)
        self._set(spot, GroupOffset(message.offset + 1, f"{STARTED}:1"))
        self._limit(spot[:2])
        self._small_commits_left = max(0, self._small_commits_left - 1)
        if spot in self._suspects:
            self._suspects[spot] -= 1
            if not self._suspects[spot]:
                del self._suspects[spot]

    # --- offsets

    def _set(self, spot: Spot, position: GroupOffset) -> None:
        self._places[spot].position = self._positions[spot] = position

    def _note(self, message: ConsumedRecord, state: _Place) -> int:
        """Commit a note before a record is handled, and return how many earlier owners crashed at this record.

        A note is needed only for the first record of a partition, and while crashes are suspected.
        """
        crashes = 0
        spot = message.spot
        if state.is_noted and not self._suspects:
            return 0
        note = ""
        if not state.is_noted:
            kind, starts = _parsed(state.position)
            state.is_noted = True
            crashes = starts if kind == HANDLING else 0
            self._small_commits_left = RECORDS_MAX if starts else self._small_commits_left
            if crashes or starts > 1:
                self._suspects[spot] = RECORDS_AFTER_CRASH_MAX
            note = f"{STARTED}:{starts + 1}"
        if self._suspects:
            note = f"{HANDLING}:{crashes + 1}"
        self._set(spot, GroupOffset(message.offset, note))
        self._commit()
        return crashes

    def _is_commit_due(self) -> bool:
        """Return whether to commit now, because the pending transaction is large or the last commit is long ago."""
        count_max = RECORDS_AFTER_CRASH_MAX if self._small_commits_left else RECORDS_MAX
        is_large = len(self._fates) >= count_max or self._bytes >= BYTES_MAX
        return is_large or self._cluster.now() >= self._committed_at + COMMIT_S

    def _refresh(self) -> None:
        """Once an hour, add all known offsets to the pending transaction, so that they do not expire.

        Kafka, and a cluster with `offsets.retention.minutes`, expire the offsets of topics to which the group does not subscribe.
        The offsets move past the markers of transactions, whose deletion would otherwise look like a gap.
        """
        now = self._cluster.now()
        if now < self._refreshed_at + REFRESH_S:
            return
        self._refreshed_at = now
        for spot, state in self._places.items():
            if state.position is not None and spot not in self._positions:
                self._set(spot, state.position._replace(offset=self._cluster.past_markers(spot, state.position.offset)))

    def _commit(self) -> None:
        """Commit the pending transaction, retrying until it succeeds or its partitions are lost."""
        while self._positions:
            try:
                self._commit_once()
            except Unready as error:
                log.warning("not committed yet: %s", error)
                self._cluster.keep_membership()

    def _commit_once(self) -> None:
        """Commit the pending transaction, replacing refused outputs by dead-letter records.

        Raises Unready, and RetriesError if a dead-letter record is refused.
        """
        while self._positions:
            outputs = [(number, output) for number, fate in enumerate(self._fates) for output in fate.outputs]
            refused = self._cluster.commit([output for _, output in outputs], self._positions)
            if refused is None:
                self._fates.clear()
                self._positions.clear()
                self._bytes = 0
                self._is_unsettled = False
            else:
                self._refuse(outputs[refused.output][0], refused)
        self._committed_at = self._cluster.now()

    def _refuse(self, number: int, refused: RefusedOutput) -> None:
        """Replace the refused outputs of a record by a dead-letter record, or split a dead-letter record that is too large."""
        (spot, record, outputs, is_dead), reason = self._fates[number], refused.reason
        if is_dead:
            if not refused.is_too_large or not (parts := split_dead_letter(outputs)):
                raise RetriesError(f"{outputs[0].topic} refuses {_name(record)}: {reason}") from reason
            self._fates[number] = _Fate(spot, record, parts, is_dead=True)
            return
        log.error("%s goes to the dead-letter topic: %r", _name(record), reason)
        self._chains[spot[:2]].remove(record.key, record.offset)
        self._fates[number] = _Fate(spot, record, [self._letter(spot.partition, record, reason)], is_dead=True)


def _name(record: Record) -> str:
    return f"{record.topic}-{record.partition}:{record.offset}"


def _parsed(position: GroupOffset | None) -> tuple[str, int]:
    """Parse the note of an offset into its kind and count. Return ("", 0) for any other text, which other programs may commit."""
    kind, _, count = position.note.partition(":") if position else ("", "", "")
    return (kind, int(count)) if kind in {STARTED, HANDLING} and count.isdecimal() else ("", 0)
