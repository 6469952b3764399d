"""Checks that a coordinator sends the markers of a transaction only after its decision is committed.

Clients would see an early marker only if the coordinator failed within milliseconds, and its successor decided otherwise.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import wraps
from unittest.mock import patch

from quorumlog.node.coordination.led_shard import LedShard
from quorumlog.node.coordination.transactions import TransactionCoordinator

from .sight import Violation


@contextmanager
def watched_decisions(fail: Callable[[Violation], None]) -> Iterator[None]:
    apply, perform = LedShard._apply, TransactionCoordinator._perform
    ends: dict[int, int] = {}  # by the identity of an effect: the end of the records that were decided with it

    @wraps(apply)
    def noting(led, result):
        ends.update(dict.fromkeys(map(id, result.effects), led.partition.log_end_offset + len(result.records)))
        apply(led, result)

    @wraps(perform)
    def checking(coordinator, led, effect):
        end, committed = ends.pop(id(effect)), led.partition.high_watermark
        if committed < end:
            what = f"the decision about {effect.transactional_id} ends at offset {end}, and the high watermark is {committed}"
            fail(Violation("markers-follow-the-decision", f"{led.partition.tp}: {what}"))
        perform(coordinator, led, effect)

    with patch.object(LedShard, "_apply", noting), patch.object(TransactionCoordinator, "_perform", checking):
        yield
