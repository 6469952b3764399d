"""What is known of an unfinished record in each of its states. A deliverable record has only the number of its deliveries."""

from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple


class Cause(IntEnum):
    """Why a record becomes a dead letter. The numbers are stored."""

    REJECTED = 0
    EXHAUSTED = 1
    EXPIRED = 2


class Lock(NamedTuple):
    deliveries: int
    member_id: str
    since: float
    until: float
    is_inherited: bool = False  # from an earlier leader


@dataclass(frozen=True, slots=True)
class Pause:
    deliveries: int
    until: float


@dataclass(frozen=True, slots=True)
class Failure:
    deliveries: int
    cause: Cause


State = int | Lock | Pause | Failure
