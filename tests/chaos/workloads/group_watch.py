"""Checks a consumer group's assignments, reads and commits during a run, by the same rules as the simulator.

A member owns a partition from the assign callback until the revoke callback. An accepted commit proves that the member still
owned all its partitions when it sent the commit. So two members own a partition at once if both have commits accepted after the
second was assigned it. (Clients do not expose generations.) Each commit carries a token that identifies it.

A commit with a late response may have been sent twice: to a disconnected coordinator, and to its successor. When the network
heals, the first copy can reach a node that is the coordinator again, and move the offset back, because OffsetCommit has no
sequence number. So such a commit may reappear at any later time.
"""

import threading
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial

from quorumlog.checker.history import Operation, Outcome, Send
from tests.sim.invariants.groups import EVERYBODY, GroupBook, Key
from tests.sim.invariants.sight import Violation

COMPLAINTS_MAX = 20
RESENT_AFTER_S = 1.5  # a slower commit may have been resent; a normal one takes milliseconds
# The timeout of an earlier request on the connection, such as a heartbeat, also resends a commit that has only just been sent.
SOCKET_TIMEOUT_S, RETRY_BACKOFF_S = 2.0, 0.1
LONG_AGO = -1.0  # the time at which a member requested its assignment is unknown


@dataclass(frozen=True, slots=True)
class GroupCounts:
    """The numbers of partition assignments, processed records and accepted commits in one consumer group."""

    assigned: int
    processed: int
    commits: int


class GroupWatch:
    """A thread-safe checker to which the members of one consumer group report their assignments, reads and commits."""

    def __init__(self, name: str, topic: str, partitions: int, now: Callable[[], float]) -> None:
        self.name = name
        self.keys: list[Key] = [(topic, number) for number in range(partitions)]
        self.complaints: list[str] = []
        self.now = now
        self._book = GroupBook(name)
        self._lock = threading.RLock()
        self._assigned = 0
        self._commits = 0
        self._acknowledged: dict[Key, int] = {}  # the greatest commit that was accepted
        self._answered_at: dict[str, float] = {}  # when each member's last commit was accepted
        self._resent: dict[Key, dict[str, int]] = {}  # tokens and offsets of commits that may come again
        self._begins_from: dict[tuple[str, Key], int] = {}  # what a member was assigned and has not read of yet: at least here
        self._places: dict[tuple[str, Key], int] = {}  # what a member reads next
        self._names: set[str] = set()

    @property
    def counts(self) -> GroupCounts:
        return GroupCounts(self._assigned, len(self._names), self._commits)

    # --- owning

    def on_assigned(self, member: str, keys: Iterable[Key]) -> None:
        """Record that the partitions were added to the member's assignment, before it fetches their committed offsets."""
        with self._lock:
            for key in keys:
                self._assigned += 1
                self._begins_from[member, key] = self._acknowledged.get(key, 0)
                self._places.pop((member, key), None)
                told = partial(
                    self._book.on_partitions_granted, member, [key], node_id=EVERYBODY, asked_at=LONG_AGO, now=self.now()
                )
                self._run_check(told)

    def given_up(self, member: str, keys: Iterable[Key] | None = None) -> None:
        """Record that the member no longer owns these partitions, or any partition if `keys` is None."""
        with self._lock:
            self._book.on_given_up(member, keys)

    # --- reading

    def processed(self, member: str, key: Key, records: Iterable[tuple[int, str]]) -> None:
        """Record the (offset, name) pairs that the member read from a partition, and check that the offsets are consecutive."""
        with self._lock:
            for offset, name in records:
                self._check_place(member, key, offset)
                self._places[member, key] = offset + 1
                self._names.add(name)
                self._book.on_processed(key, [offset])

    def _check_place(self, member: str, key: Key, offset: int) -> None:
        place = self._places.get((member, key))
        least = self._begins_from.pop((member, key), 0)
        if place is not None and offset != place:
            self._complain(f"{member} reads offset {offset} of {_named(key)} where {place} comes next")
        elif place is None and offset < least and offset not in self._resent.get(key, {}).values():
            self._complain(f"{member} begins at offset {offset} of {_named(key)}, of which {least} was committed before")
        elif place is None and offset > self._book.processed_to.get(key, 0):
            done = self._book.processed_to.get(key, 0)
            self._complain(f"{member} begins at offset {offset} of {_named(key)}, of which all was processed below {done} only")

    # --- committing

    def committing(self, token: str, offsets: Mapping[Key, int]) -> float:
        """Record that a commit is about to be sent, and return the current time."""
        with self._lock:
            now = self.now()
            for key, offset in offsets.items():
                self._run_check(partial(self._book.on_commit, key, token, offset, is_of_member=True, now=now))
            return now

    def committed(self, member: str, token: str, offsets: Mapping[Key, int], asked_at: float) -> None:
        with self._lock:
            self._commits += 1
            now = self.now()
            follows_silence = now - self._answered_at.get(member, LONG_AGO) >= SOCKET_TIMEOUT_S
            is_resent = now - asked_at > (RETRY_BACKOFF_S if follows_silence else RESENT_AFTER_S)
            self._answered_at[member] = now
            for key, offset in offsets.items():
                if is_resent:
                    self._resent.setdefault(key, {})[token] = offset
                self._book.on_committed(key, token, generation=-1, asked_at=asked_at, now=self.now())
                self._acknowledged[key] = max(self._acknowledged.get(key, 0), offset)
            self._run_check(lambda: self._book.on_ownership_confirmed(member, node_id=EVERYBODY, asked_at=asked_at))

    def is_committed(self, key: Key) -> bool:
        """Return whether the coordinator has accepted any commit for this partition."""
        with self._lock:
            return key in self._acknowledged

    def on_offset_fetched(self, key: Key, token: str, offset: int, asked_at: float) -> None:
        """Check a committed offset that the coordinator has returned. An empty token and offset -1 mean no commit."""
        with self._lock:
            if token in self._resent.get(key, {}):
                return
            self._run_check(lambda: self._book.on_fetched(key, token, offset, asked_at=asked_at, now=self.now()))

    # --- the end

    def missing(self, ends: Mapping[Key, int]) -> str | None:
        """Describe the first partition that is not processed and committed up to its end offset, or return None."""
        with self._lock:
            for key, end in ends.items():
                if (done := self._book.processed_to.get(key, 0)) < end:
                    return f"{_named(key)} is processed to offset {done} of {end}"
                if (committed := self._acknowledged.get(key, 0)) < end:
                    return f"{_named(key)} is committed to offset {committed} of {end}"
        return None

    def finish(self) -> list[str]:
        """Run the final checks, and return a message for each violation in the group."""
        with self._lock:
            self._run_check(self._book.finish)
            return [f"group {self.name}: {complaint}" for complaint in self.complaints]

    def unprocessed(self, operations: Iterable[Operation]) -> list[str]:
        """Return a failure message, in a list, if the history has acknowledged records that no member has processed."""
        keys = {_named(key) for key in self.keys}
        missed = [
            f"{step.value} of {step.key}"
            for operation in operations
            if operation.outcome is Outcome.OK
            for step in operation.steps
            if isinstance(step, Send) and step.key in keys and step.value not in self._names
        ]
        return [f"group {self.name}: {len(missed)} acknowledged records were never processed: {missed[:3]}"] if missed else []

    def _run_check(self, judged: Callable[[], object]) -> None:
        try:
            judged()
        except Violation as violation:
            self._complain(str(violation))

    def _complain(self, complaint: str) -> None:
        if len(self.complaints) < COMPLAINTS_MAX:
            self.complaints.append(complaint)


def _named(key: Key) -> str:
    return f"{key[0]}-{key[1]}"
