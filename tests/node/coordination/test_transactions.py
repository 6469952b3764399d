"""Tests of how the transaction coordinator reports fenced producers, also when it may have been deposed."""

from types import SimpleNamespace
from typing import Any

import pytest

from quorumlog.coordinators.transactions.state import ProducerIdAndEpoch
from quorumlog.node.coordination.coordinator import completed_future
from quorumlog.node.coordination.notices import LINES_MAX, WINDOW_S, Notice, Notices
from quorumlog.node.coordination.transactions import TransactionCoordinator
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from tests.fakes.virtual_time import run

TP = TopicPartition("t", 0)


class StubTransactionCoordinator(TransactionCoordinator):
    """A stub transaction coordinator that always decides `outcome`, and has a stale session unless `is_fresh`."""

    def __init__(self, outcome: Any, *, is_fresh: bool) -> None:
        self._config: Any = SimpleNamespace(node_id=1)
        self._is_fresh = lambda: is_fresh
        self._outcome = outcome
        self._clock: Any = SimpleNamespace(now=lambda: 0.0)
        self._notices = Notices()

    def require_led_shard(self, key: str) -> Any:
        return SimpleNamespace(submit=lambda *_, **__: completed_future(self._outcome))


FENCED = ClusterError(ErrorCode.producer_fenced, "an older epoch")
BUSY = ClusterError(ErrorCode.concurrent_transactions, "wait")
ABORTABLE = {"error_code": ErrorCode.none, "codes": {TP: ErrorCode.transaction_abortable}}
ADDED = {"error_code": ErrorCode.none, "codes": {TP: ErrorCode.none}}


@pytest.mark.parametrize(("outcome", "is_passed_on"), [(FENCED, False), (ABORTABLE, False), (BUSY, True), (ADDED, True)], ids=str)
def test_a_coordinator_that_may_be_deposed_fences_no_producer(outcome: Any, is_passed_on: bool) -> None:
    """A coordinator with a stale session returns NOT_COORDINATOR instead of fencing or aborting a producer.

    The producer may have its epoch from the next coordinator, so PRODUCER_FENCED would be both wrong and fatal.
    """

    async def script() -> None:
        for is_fresh in (True, False):
            coordinator = StubTransactionCoordinator(outcome, is_fresh=is_fresh)
            answer = await coordinator.add_partitions("x", ProducerIdAndEpoch(7, 3), [TP], only_verify=True)
            if is_fresh or is_passed_on:
                assert answer is outcome
            else:
                assert isinstance(answer, ClusterError)
                assert answer.code is ErrorCode.not_coordinator

    run(script())


def test_a_client_in_a_loop_has_one_log_line_a_minute(caplog: pytest.LogCaptureFixture) -> None:
    """A repeated fencing error is logged once per minute. All producers share a further limit, which is also logged."""

    async def script() -> None:
        coordinator = StubTransactionCoordinator(FENCED, is_fresh=True)
        for _ in range(5):
            await coordinator.add_partitions("x", ProducerIdAndEpoch(7, 3), [TP])

    run(script())
    assert caplog.messages == ["an older epoch"]
    caplog.clear()
    notices = Notices()
    for number in range(LINES_MAX + 9):
        notices.log(Notice.ABORTED, f"id-{number}", f"{number}", now=1.0)
    assert len(caplog.messages) == LINES_MAX + 1 and "the others are not logged" in caplog.messages[-1]
    notices.log(Notice.ABORTED, "id-0", "again", now=1.0 + WINDOW_S)
    assert caplog.messages[-1] == "again"
