"""The elements of a history: the operations of processes, and their sends and polls."""

from dataclasses import dataclass
from enum import StrEnum


class Outcome(StrEnum):
    """The result of an operation as its client knows it.

    FAIL: it certainly did not happen. UNKNOWN: it may have, or may still.
    """

    OK = "ok"
    FAIL = "fail"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class Send:
    """A step of an operation that sends one value to the partition `key`. `offset` is None if the client did not receive it."""

    key: str
    value: str
    offset: int | None = None


@dataclass(frozen=True, slots=True)
class Poll:
    """The records that one poll returned from the partition `key`, as (offset, value) in the order of their delivery."""

    key: str
    records: tuple[tuple[int, str], ...] = ()


@dataclass(frozen=True, slots=True)
class Queued:
    """A record of a share group in the partition `key`.

    `count` is its delivery count. `order` is the record's own key, if the group orders by key.
    """

    key: str
    offset: int
    value: str
    count: int
    order: str | None = None


@dataclass(frozen=True, slots=True)
class Operation:
    """One action of a client process, such as a send, poll or transaction, with its times and outcome.

    Times are seconds from any one start. `kind` is one of `history.KINDS`. `keys` is what assign and seek name, and the
    topics of subscribe. `rebalanced` is what the group gave or took away while the operation ran. `ending` is when the client
    of a txn first requested its commit. None if it never did, or if the history does not say. `group` and `records`
    belong to the operations of queues.
    """

    process: int
    kind: str
    invoked: float
    completed: float | None  # None if the operation never completed
    outcome: Outcome
    steps: tuple[Send | Poll, ...] = ()
    keys: tuple[str, ...] = ()
    rebalanced: tuple[str, ...] = ()
    ending: float | None = None
    group: str | None = None
    records: tuple[Queued, ...] = ()

    @property
    def ended(self) -> float:
        """The time of the operation's completion, or of its invocation if it never completed."""
        return self.invoked if self.completed is None else self.completed
