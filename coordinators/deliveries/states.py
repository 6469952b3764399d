"""The states of an unfinished record in a share partition. A deliverable record's state is an int: its delivery count."""

from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from quorumlog.wire.ids import Offset


class DeadLetterCause(IntEnum):
    """The reason why a record is not delivered again. The numbers are stored."""

    REJECTED = 0  # a member or an operator has rejected it
    EXHAUSTED = 1  # it has reached the limit of deliveries
    EXPIRED = 2  # it has passed its expiry time


class AcquisitionLock(NamedTuple):
    """The state of a record that one member has acquired and not yet acknowledged."""

    deliveries: int  # including this delivery
    member_id: str
    since: float  # when the lock was taken, on the monotonic clock; a renewal resets it, except that of our worker in a queue
    until: float  # when the lock expires
    is_inherited: bool = False  # an earlier leader granted the lock


@dataclass(frozen=True, slots=True)
class Pause:
    """The state of a record that is backing off: it becomes available again at the monotonic time `until`."""

    deliveries: int
    until: float


@dataclass(frozen=True, slots=True)
class DeadLetterPending:
    """The state of a record that has failed for good, while its dead-letter record is being written."""

    deliveries: int
    cause: DeadLetterCause
    reason: str = ""  # as the member has stated it
    traceback: str = ""


State = int | AcquisitionLock | Pause | DeadLetterPending


@dataclass(slots=True)
class Cohort:
    """The records that one response has delivered together, for the last time before they are isolated. It is not stored."""

    first: Offset
    end: Offset
    size: int = 0  # the number of records, because there can be gaps
