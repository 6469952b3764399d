"""Requests that wait for a shard to decide their reply, and then for the commit of the records that the reply depends on.

    requested -> waiting -> held back, up to an offset -> answered

`led_shard.py` has an example.

An outcome is the body of a response, or the error instead of it. It is a result in both cases: the request may be gone when it
arrives, and asyncio reports an exception that is never retrieved as a bug.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from itertools import count

from quorumlog.coordinators.results import Body, Reply, ShardResult, Waiter
from quorumlog.host.ports import NEVER
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import Offset
from quorumlog.wire.values import Value

WAITING_MAX = 50_000
Outcome = Body | ClusterError
Answer = asyncio.Future[Outcome]


class PendingReply(Value, frozen=True):
    """A decided reply that waits until the high watermark reaches `end_offset`, or until its deadline."""

    end_offset: Offset
    deadline: float
    answer: Answer
    outcome: Outcome


class Replies:
    """The unanswered requests of one shard. It holds each reply back until the records before it are committed.

    Owned by a `LedShard`.
    """

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._ids = count(1)
        self._waiting: dict[Waiter, Answer] = {}  # all unanswered requests, also those in _held
        self._held: deque[PendingReply] = deque()  # in the order of their offsets, and so of their deadlines

    def __len__(self) -> int:
        return len(self._waiting)

    def wait(self) -> tuple[Waiter, Answer]:
        """Register a new request, and return its id and the future of its reply.

        Raises COORDINATOR_NOT_AVAILABLE if too many wait.
        """
        if len(self._waiting) >= WAITING_MAX:
            raise ClusterError(
                ErrorCode.coordinator_not_available, f"{WAITING_MAX} requests wait for this coordinator, which is the limit"
            )
        waiter = next(self._ids)
        answer = asyncio.get_running_loop().create_future()
        self._waiting[waiter] = answer
        answer.add_done_callback(lambda _: self._waiting.pop(waiter, None))
        return waiter, answer

    def hold(self, waiter: Waiter, outcome: Outcome, *, end_offset: Offset, high_watermark: Offset, now: float) -> None:
        """Answer when everything below `end_offset` is committed. Does nothing if the request is gone."""
        answer = self._waiting.get(waiter)
        if answer is None or answer.done():
            return
        if end_offset <= high_watermark:
            answer.set_result(outcome)
        else:
            self._held.append(PendingReply(end_offset, now + self._timeout_s, answer, outcome))

    def release(self, high_watermark: Offset) -> None:
        """Deliver the held replies whose records are committed at this high watermark."""
        while self._held and self._held[0].end_offset <= high_watermark:
            reply = self._held.popleft()
            _settle(reply.answer, reply.outcome)

    def next_deadline(self) -> float:
        return self._held[0].deadline if self._held else NEVER

    def expire(self, now: float, error: ClusterError) -> None:
        """Answer with `error` the held replies whose deadline has passed. Their records may be committed later, or never."""
        while self._held and self._held[0].deadline <= now:
            _settle(self._held.popleft().answer, error)

    def fail(self, error: ClusterError) -> None:
        """Answer all waiting requests with `error`, because the shard was dropped."""
        self._held.clear()
        for answer in list(self._waiting.values()):
            _settle(answer, error)


def read_only_operation[T](read: Callable[[T], Body]) -> Callable[[T, Waiter], ShardResult]:
    """Turn a function that reads a shard into an operation that logs nothing, and replies with the function's result."""
    return lambda shard, waiter: ShardResult((), (Reply(waiter, read(shard)),))


def _settle(answer: Answer, outcome: Outcome) -> None:
    if not answer.done():
        answer.set_result(outcome)
