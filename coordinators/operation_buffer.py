"""Collects the records, replies and effects that one operation of a shard produces.

`OperationBuffer.log` replays each record at once. Later steps of the operation therefore see its effect, and the state of a live
shard always equals the state after a replay. If the append fails afterwards, the shell drops the whole shard and replays the log,
so nothing has to be undone.
"""

from collections.abc import Callable
from functools import wraps
from typing import Any, Concatenate, Protocol

from .results import Body, LogRecord, Reply, ShardResult, TransactionalWriter, Waiter


class OperationBuffer[RecordT]:
    """A buffer for the records, replies and effects of a shard's current operation.

    It is owned by the shard, and is empty between operations.
    """

    def __init__(
        self,
        encode: Callable[[RecordT], LogRecord],
        replay: Callable[[RecordT], None],
        replay_for: Callable[[int, RecordT], None] | None = None,
    ) -> None:
        self._encode = encode
        self._replay = replay
        self._replay_for = replay_for
        self._records: list[LogRecord] = []
        self._replies: list[Reply] = []
        self._effects: list[Any] = []
        self._writer: TransactionalWriter | None = None

    @property
    def is_empty(self) -> bool:
        return not self._records and not self._replies and not self._effects

    def log(self, record: RecordT) -> None:
        """Queue a record for appending, and apply it to the shard's state at once."""
        assert self._writer is None, "what is logged in a transaction is logged alone"
        self._records.append(self._encode(record))
        self._replay(record)

    def log_for(self, writer: TransactionalWriter, record: RecordT) -> None:
        """Queue a record that belongs to a producer's transaction, and apply it to the shard's state as pending."""
        assert self._replay_for is not None
        assert self._writer is writer or not self._records, "what is logged in a transaction is logged alone"
        self._writer = writer
        self._records.append(self._encode(record))
        self._replay_for(writer.producer_id, record)

    def reply(self, waiter: Waiter, body: Body) -> None:
        """Queue a response for a waiting request. The shell sends it when all records logged so far are committed."""
        self._replies.append(Reply(waiter, body))

    def effect(self, effect: Any) -> None:
        """Queue an action that the shell performs when all records logged so far are committed."""
        self._effects.append(effect)

    def take(self) -> ShardResult:
        """Return the collected records, replies and effects, and empty the buffer."""
        result = ShardResult(tuple(self._records), tuple(self._replies), tuple(self._effects), self._writer)
        self._records.clear()
        self._replies.clear()
        self._effects.clear()
        self._writer = None
        return result


class HasBuffer(Protocol):
    @property
    def buffer(self) -> OperationBuffer[Any]: ...


def decides[ShardT: "HasBuffer", **P](
    operation: Callable[Concatenate[ShardT, P], None],
) -> Callable[Concatenate[ShardT, P], ShardResult]:
    """Decorate an operation of a shard so that it returns, as a `ShardResult`, what it has put into the shard's buffer."""

    @wraps(operation)
    def decide(shard: ShardT, /, *args: P.args, **kwargs: P.kwargs) -> ShardResult:
        operation(shard, *args, **kwargs)
        return shard.buffer.take()

    return decide
