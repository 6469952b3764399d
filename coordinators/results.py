"""The input and output of a shard: a request, and the records, replies and effects that it causes.

    GroupRequest -> shard -> ShardResult(records, replies, effects)

The shell appends the records at once. It holds replies and effects back until all records logged so far are committed.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from quorumlog.partitions.checks.verification import VerificationGuard
from quorumlog.wire.ids import ProducerEpoch
from quorumlog.wire.values import Value

Waiter = int  # identifies a request that waits for its reply
Body = dict[str, Any]  # the fields of a response
Visible = Callable[[tuple[str, ...]], tuple[str, ...]]
"""A filter that returns those of the given topics that a client may describe."""


@dataclass(frozen=True, slots=True)
class GroupRequest[Message_co]:
    """A client's request to one group, with the client's identity.

    The shell chooses `waiter`. The reply carries the same number, and may result from a later operation.
    """

    waiter: Waiter
    version: int
    message: Message_co
    """The decoded request. If the API names many groups, it is only the part for this group."""
    client_id: str = ""
    client_host: str = ""
    visible: Visible | None = None  # None: the client may describe every topic


class Reply(Value, frozen=True):
    """The response to one waiting request.

    `body` is the input of the API's encoder. If the request names many groups, it is only the part for this group.
    """

    waiter: Waiter
    body: Body


class LogRecord(Value, frozen=True):
    """An encoded record of a coordinator's internal topic. A `value` of None is a tombstone."""

    key: bytes
    value: bytes | None


class TransactionalWriter(Value, frozen=True):
    """The producer in whose transaction records are logged.

    `guard` represents the verification of the transaction. It is needed unless the transaction is already open on the partition.
    """

    producer_id: int
    producer_epoch: ProducerEpoch
    guard: VerificationGuard | None


class ShardResult(Value, frozen=True):
    """The output of one operation of a shard: records to append, replies to send and effects to perform.

    The records must be appended in this order, all of them or none.
    """

    records: tuple[LogRecord, ...] = ()
    replies: tuple[Reply, ...] = ()
    effects: tuple[Any, ...] = ()
    """Actions for the shell, in order. A newly loaded shard repeats those that the previous coordinator may have missed."""
    writer: TransactionalWriter | None = None
