"""Hooks into the steps that end a transaction, so that the simulator can crash a node at any of them.

end received -> prepare logged -> prepare committed -> marker sent -> marker appended -> markers written -> completion logged

with watched_steps(world.reach):     each step calls the callback, and stops if the callback has killed the node
"""

import asyncio
import functools
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any
from unittest.mock import patch

from quorumlog.coordinators.results import ShardResult
from quorumlog.coordinators.transactions.transactions import EndDecided
from quorumlog.node.coordination.led_shard import LedShard
from quorumlog.node.coordination.markers import MarkerSender, MarkerWriter
from quorumlog.node.coordination.transactions import TransactionCoordinator

END_RECEIVED = "end received"  # nothing is decided
PREPARE_LOGGED = "prepare logged"  # decided, and on this node's disk perhaps
PREPARE_COMMITTED = "prepare committed"  # decided for good; the producer has no answer yet
MARKER_SENT = "marker sent"  # to one node; perhaps the others have none
MARKER_APPENDED = "marker appended"  # to one partition, and not committed
MARKERS_WRITTEN = "markers written"  # on all partitions that were asked, and committed there
COMPLETION_LOGGED = "completion logged"
STEPS = (
    *(END_RECEIVED, PREPARE_LOGGED, PREPARE_COMMITTED),
    *(MARKER_SENT, MARKER_APPENDED, MARKERS_WRITTEN, COMPLETION_LOGGED),
)
HERE, COORDINATOR = "here", "coordinator"

StepCallback = Callable[[str], bool]
"""A callback that takes the step that the running process has reached, and returns whether it has killed the process."""


@dataclass(slots=True, eq=False)
class Trap:
    """A one-time crash that triggers at a transaction step, after the step has been reached `to_pass` times.

    The victim is the node at that step, or the transaction coordinator.
    """

    step: str
    to_pass: int
    victim: str
    power: bool
    is_sprung: bool = False

    def springs(self, step: str) -> bool:
        if self.is_sprung or step != self.step:
            return False
        self.to_pass -= 1
        self.is_sprung = self.to_pass < 0
        return self.is_sprung


@contextmanager
def watched_steps(reach: StepCallback) -> Iterator[None]:
    with ExitStack() as patches:
        for owner, name, wrap in (
            (TransactionCoordinator, "end", _report_before(END_RECEIVED)),
            (LedShard, "_apply", _when_decided),
            (TransactionCoordinator, "_perform", _report_after_call(PREPARE_COMMITTED)),
            (MarkerSender, "_codes", _when_sent),
            (MarkerWriter, "_append", _report_after_call(MARKER_APPENDED)),
            (TransactionCoordinator, "_send", _report_after_await(MARKERS_WRITTEN)),
            (TransactionCoordinator, "_complete", _report_after_call(COMPLETION_LOGGED)),
        ):
            original = getattr(owner, name)
            patches.enter_context(patch.object(owner, name, functools.wraps(original)(wrap(original, reach))))
        yield


def _report_before(step: str) -> Any:
    """Return a wrapper that reports `step` before a coroutine runs, and never runs it if the node is killed there."""

    def wrap(original: Any, reach: StepCallback) -> Any:
        async def wrapped(*args: Any, **named: Any) -> Any:
            if reach(step):
                await asyncio.get_running_loop().create_future()
            return await original(*args, **named)

        return wrapped

    return wrap


def _report_after_await(step: str) -> Any:
    def wrap(original: Any, reach: StepCallback) -> Any:
        async def wrapped(*args: Any, **named: Any) -> Any:
            result = await original(*args, **named)
            if reach(step):
                await asyncio.get_running_loop().create_future()
            return result

        return wrapped

    return wrap


def _report_after_call(step: str) -> Any:
    """Return a wrapper that reports `step` after a synchronous function returns."""

    def wrap(original: Any, reach: StepCallback) -> Any:
        def wrapped(*args: Any, **named: Any) -> Any:
            result = original(*args, **named)
            reach(step)
            return result

        return wrapped

    return wrap


def _when_decided(original: Any, reach: StepCallback) -> Any:
    def wrapped(led: Any, result: ShardResult) -> None:
        original(led, result)
        if any(isinstance(effect, EndDecided) for effect in result.effects):
            reach(PREPARE_LOGGED)

    return wrapped


def _when_sent(original: Any, reach: StepCallback) -> Any:
    """Wrap a coroutine so that it reports MARKER_SENT as soon as its request is in flight."""

    async def wrapped(*args: Any, **named: Any) -> Any:
        asyncio.get_running_loop().call_soon(reach, MARKER_SENT)
        return await original(*args, **named)

    return wrapped
