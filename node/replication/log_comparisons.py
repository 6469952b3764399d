"""Runs the comparisons of logs that `partitions/replication/log_comparison.py` decides: their deadlines, and their verdicts."""

import asyncio
import logging
from typing import assert_never

from quorumlog.host.ports import Clock
from quorumlog.host.sleep import sleep
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.replication.log_comparison import IsLive, Verdict, Wait
from quorumlog.partitions.results import FollowerPosition
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import BrokerEpoch, NodeId
from quorumlog.wire.wording import counted

from ..tasks import Tasks, cancel_and_wait
from .effects import Effects, PartitionListener
from .handovers import Handovers

logger = logging.getLogger(__name__)

CHECK_INTERVAL_S = 0.25  # for deadlines, and for awaited nodes that have failed again


class LogComparisons(PartitionListener):
    """The led partitions that wait for their followers' positions. `Replicas` owns it."""

    def __init__(self, effects: Effects, handovers: Handovers, clock: Clock, tasks: Tasks, *, is_live: IsLive) -> None:
        self._effects = effects
        self._handovers = handovers
        self._clock = clock
        self._tasks = tasks
        self._is_live = is_live
        self._waiting: dict[Partition, Wait] = {}  # an entry outlasts its wait until the next check
        self._task: asyncio.Task[None] | None = None
        effects.subscribe(self)

    def on_role_changed(self, partition: Partition) -> None:
        if partition.comparison.wait is None or partition.status.is_retired:
            self._waiting.pop(partition, None)
            return
        self._waiting[partition] = partition.comparison.wait
        if self._task is None:
            self._task = self._tasks.spawn(self._run(), "compare logs after an outage")

    def compare(self, partition: Partition, follower: NodeId, broker_epoch: BrokerEpoch, position: FollowerPosition) -> None:
        """Compare a follower's log with the leader's, and return if it may follow. Otherwise raise LEADER_NOT_AVAILABLE."""
        comparison = partition.comparison
        was_waiting = comparison.wait is not None
        now = self._clock.now()
        verdict = comparison.on_position(follower, position, now, self._is_live)
        match verdict:
            case Verdict.ACCEPT:
                if was_waiting:
                    self._effects.perform(partition)
                return
            case Verdict.DEFER:
                pass
            case Verdict.HAND_OVER:
                self._handovers.begin(partition, follower, broker_epoch, stays_eligible=True)
            case Verdict.RESIGN:
                logger.error("%s: node %d has records that this log lacks; another is to lead", partition.tp, follower)
                self._handovers.begin(partition, follower, broker_epoch, stays_eligible=False)
            case _:
                assert_never(verdict)
        raise ClusterError(ErrorCode.leader_not_available, f"{partition.tp}: the logs of its replicas are being compared")

    async def close(self) -> None:
        await cancel_and_wait(self._task)

    async def _run(self) -> None:
        while self._waiting:
            self._end_due_waits()
            await sleep(CHECK_INTERVAL_S)
        self._task = None

    def _end_due_waits(self) -> None:
        now = self._clock.now()
        uncompared_count = 0
        for partition, wait in list(self._waiting.items()):
            if partition.comparison.end_wait_if_due(now, self._is_live):
                self._effects.perform(partition)
            if partition.comparison.wait is None:
                uncompared_count += not (wait.has_witness if wait.witnesses else wait.compared)
                self._waiting.pop(partition, None)
        if uncompared_count:
            logger.warning(
                "continues with its own log of %s: no other complete replica has returned", counted(uncompared_count, "partition")
            )
