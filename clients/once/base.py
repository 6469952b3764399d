"""The part of `Consumer` and `AsyncConsumer` that needs no I/O: their arguments, periodic work, and the reaction to errors."""

import logging
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from datetime import timedelta
from typing import Any, Literal, Protocol, get_args

from quorumlog.admin import AdminError, TopicPartition
from quorumlog.admin.records.continuity import RecordsDeleted, explain
from quorumlog.admin.records.history import Diverged, StoredPosition
from quorumlog.admin.records.tombstones import Hole, PurgeInspector
from quorumlog.admin.rewinds import ONCE_NOTE
from quorumlog.clients.histories import Outcomes
from quorumlog.clients.once.errors import Fenced, GapError, OnceError, Unconfirmed, is_transient
from quorumlog.clients.once.ownership import Claim, Ownership, Partition

RECORDS_MAX = 500
RETRY_S = 60.0
FORGET_EVERY_S = 60.0
MOVES_EVERY_S = 5.0  # a partition without new records has no transaction that would notice `move_to`
ENDS_PAUSE_S = 5.0
REMEMBER = timedelta(days=7)

Start = Literal["earliest", "latest"]
Errors = dict[Partition, Exception]


class Stop(Protocol):
    """A signal that ends a consumer's loop, such as a `threading.Event`."""

    def is_set(self) -> bool: ...


class Interval:
    """A timer for periodic work, which is due at once and then after each interval."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._due_at = 0.0

    def has_passed(self) -> bool:
        """Return whether the work is due, and if so start the next interval."""
        if time.monotonic() < self._due_at:
            return False
        self._due_at = time.monotonic() + self._seconds
        return True


def with_fixed(settings: Mapping[str, Any], fixed: Mapping[str, Any]) -> dict[str, Any]:
    """Return the user's settings with the `fixed` ones added. Raises OnceError if the user has set other values for them."""
    if conflicts := sorted(name for name in fixed.keys() & settings.keys() if settings[name] != fixed[name]):
        raise OnceError(f"the setting {conflicts[0]} is decided by this consumer; remove it")
    return {**settings, **fixed}


@contextmanager
def collect_error(errors: Errors, partition: Partition) -> Iterator[None]:
    """Catch an exception of the block and store it in `errors` under the partition, so that other partitions continue."""
    try:
        yield
    except Exception as error:
        errors[partition] = error


def confirm_claims(
    claims: Iterable[Claim], resume: Callable[[str, Mapping[int, StoredPosition]], Outcomes]
) -> tuple[dict[Partition, Claim], Errors]:
    """Check the claims' positions with the cluster, and return the confirmed claims and the errors of the others.

    Each confirmed claim has the position at which its log continues. `resume` is called once for each topic.
    """
    by_topic: dict[str, dict[int, Claim]] = {}
    for claim in claims:
        by_topic.setdefault(claim.partition[0], {})[claim.partition[1]] = claim
    confirmed_claims = {}
    errors = Errors()
    for topic, topic_claims in by_topic.items():
        for number, outcome in resume(topic, {number: claim.position for number, claim in topic_claims.items()}).items():
            if isinstance(outcome, StoredPosition):
                confirmed_claims[topic, number] = topic_claims[number].with_position(outcome)
            elif isinstance(outcome, Diverged):
                errors[topic, number] = GapError(topic, number, str(outcome), outcome.offset)
            else:
                errors[topic, number] = _unconfirmed(outcome)
    return confirmed_claims, errors


def with_harmless_purges(stored: Claim, confirmed: Claim, purges: PurgeInspector | None) -> Claim:
    """Return the confirmed claim, with its `harmless_to` if it had no history and so begins now. Raises OnceError."""
    if purges is None or stored.last_known.topic_id:
        return confirmed
    try:
        return replace(confirmed, harmless_to=purges.harmless_to(TopicPartition(*confirmed.partition)))
    except AdminError as error:
        raise _unconfirmed(error) from error


def require_tombstones(claim: Claim, holes: Iterable[Hole], purges: PurgeInspector | None) -> None:
    """Raise GapError if compaction may have removed a needed tombstone from holes after the claim's offset. Raises OnceError."""
    partition = TopicPartition(*claim.partition)
    try:
        offsets = purges and purges.suspect(partition, holes, harmless_to=claim.harmless_to)
    except AdminError as error:
        raise _unconfirmed(error) from error
    if offsets:
        cause = (
            f"{partition}: compaction has removed offsets {offsets.start} to {offsets.stop - 1} before they were read. They may "
            "have held a tombstone or a transaction's marker, so the consumer may have missed deletions. Build its results "
            "again from offset 0, or keep them"
        )
        raise GapError(*partition, cause, claim.offset)


def gap_at(partition: Partition, offset: int, *, start: int, end: int) -> GapError:
    """Return the error for an offset at which a log with the offsets from `start` to `end` does not continue."""
    cause = explain(TopicPartition(*partition), offset, start=start, end=end)
    return GapError(*partition, str(cause), start if isinstance(cause, RecordsDeleted) else None)


def _unconfirmed(error: AdminError) -> OnceError:
    return (OnceError if error.is_not_permitted else Unconfirmed)(str(error))


class BaseConsumer(ABC):
    """The state and error handling that `Consumer` and `AsyncConsumer` share. `Consumer` describes the arguments."""

    _log: logging.Logger
    _note = ONCE_NOTE  # the metadata of the offsets that it reports to the group, because of which `groups reset` refuses

    def __init__(
        self, group: str, start: Start, by_event_id: bool, remember: timedelta, records_max: int, retry_s: float
    ) -> None:
        """Validate and store the arguments. Raises OnceError."""
        if start not in get_args(Start):
            raise OnceError(f"start is {start!r}; allowed are 'earliest' and 'latest'")
        if not 1 <= records_max <= 1_000_000:
            raise OnceError(f"records_max is {records_max}; allowed are 1 to 1000000")
        self._group = group
        self._start = start
        self._records_max = records_max
        self._retry_s = retry_s
        self._by_event_id = by_event_id
        self._remember = remember
        self._ownership = Ownership()
        self._forgetting = Interval(FORGET_EVERY_S)
        self._moves = Interval(MOVES_EVERY_S)
        self._failure: Exception | None = None  # from a callback, which must not raise
        self._ends_due_at: dict[str, float] = {}  # by topic, after a failure

    @abstractmethod
    def _set_aside(self, partition: Partition) -> float:
        """Pause a partition until it is claimed again, and return for how many seconds it has been failing."""

    @contextmanager
    def _requesting_ends(self, topic: str) -> Iterator[None]:
        """Guard a request for a topic's end offsets: after a failure, further attempts fail at once for a few seconds.

        Otherwise each partition of the topic would wait for the same missing leader.
        """
        if time.monotonic() < self._ends_due_at.get(topic, 0.0):
            raise TimeoutError(f"the end offsets of topic {topic} are not known yet")
        try:
            yield
        except Exception:
            self._ends_due_at[topic] = time.monotonic() + ENDS_PAUSE_S
            raise

    def _on_error(self, partition: Partition, error: Exception) -> None:
        """Pause the partition for a retry, or raise the error if it is permanent or has lasted longer than `retry_s`."""
        if isinstance(error, GapError):  # if the caller continues, so do the other partitions
            self._set_aside(partition)
        if not isinstance(error, Fenced) and not is_transient(error):
            raise error
        failed_s = self._set_aside(partition)
        if not isinstance(error, Fenced | Unconfirmed) and failed_s > self._retry_s:
            raise error
        self._log.warning("%s-%s: the records are tried again: %s", *partition, error)

    def _on_unclaimed(self, partition: Partition, error: Exception) -> None:
        """Schedule another claim of a newly assigned partition whose claim failed. The next step raises a permanent error."""
        self._ownership.on_failed(partition, time.monotonic())
        self._failure = self._failure if is_transient(error) else error
        self._log.warning("%s-%s cannot be claimed yet: %s", *partition, error)

    def _raise_failure(self) -> None:
        """Raise and clear the error that was saved for the next step, if there is one."""
        if self._failure:
            failure = self._failure
            self._failure = None
            raise failure
