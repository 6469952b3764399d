"""Tests of the load reports that a node sends to the controller for the partitions that it leads."""

import asyncio
from types import SimpleNamespace
from typing import Any

from quorumlog.metadata.image import Image
from quorumlog.metadata.replicas.requests import UNKNOWN, ReportLoads
from quorumlog.node.replication.node_health.load_reports import INTERVAL_S, RETRY_S, LoadReports
from quorumlog.node.replication.schedule import ChangedPartitions
from quorumlog.partitions.partition import Partition
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.fakes.virtual_time import LoopClock, run
from tests.partitions.stage import TOPIC_ID, Host, send


class LoadReportHarness:
    """A `LoadReports` with one leader partition, a fake session, and a fake controller that records reports."""

    def __init__(self) -> None:
        self.partition: Partition = Host().leader()
        send(self.partition, [b"x" * 100] * 10)
        self.node_id = 7
        self.by_id = {0: self.partition}
        self.image = Image("c")
        self.session = SimpleNamespace(is_fresh=False, controller=1, broker_epoch=5)
        self.received: list[tuple[float, ReportLoads]] = []
        self.is_refusing = False
        parts: Any = self
        self.effects = SimpleNamespace(subscribe=lambda _listener: None)
        self.changes = ChangedPartitions(parts, LoopClock(), part_size=2)
        self.reports = LoadReports(parts, self.changes, parts, parts.session, LoopClock())

    async def request(self, request: ReportLoads, *, timeout_s: float) -> None:
        if self.is_refusing:
            raise ClusterError(ErrorCode.request_timed_out, f"no controller within {timeout_s} s")
        self.received.append((asyncio.get_running_loop().time(), request))


def test_reports_need_a_session_and_are_resent_after_a_failure_or_failover() -> None:
    """Load reports need a session, are retried soon after a failure, and go to a new controller at once."""

    async def main() -> None:
        harness = LoadReportHarness()
        task = asyncio.create_task(harness.reports.run())
        await asyncio.sleep(3)
        assert not harness.received
        harness.session.is_fresh = harness.is_refusing = True
        await asyncio.sleep(3)
        harness.is_refusing = False
        await asyncio.sleep(RETRY_S + 0.5)
        assert len(harness.received) == 1
        harness.session.controller = 2
        await asyncio.sleep(1)
        assert len(harness.received) == 2
        await asyncio.sleep(2 * INTERVAL_S)
        assert len(harness.received) == 4
        task.cancel()

    run(main())


def test_traffic_is_measured_over_some_seconds() -> None:
    """The first report has no write rate; the next divides the new bytes by the time between the reports."""

    async def main() -> None:
        harness = LoadReportHarness()
        harness.session.is_fresh = True
        task = asyncio.create_task(harness.reports.run())
        await asyncio.sleep(1)
        size = harness.partition.size
        send(harness.partition, [b"x" * 100] * 10)
        await asyncio.sleep(INTERVAL_S)
        (first_at, first), (second_at, second) = harness.received
        assert (first.node_id, first.broker_epoch) == (7, 5)
        assert [(one.topic_id, one.partitions, one.size_bytes) for one in first.topics] == [(TOPIC_ID, (0,), (size,))]
        assert first.topics[0].bytes_per_s == (UNKNOWN,)
        assert second.topics[0].bytes_per_s == (round(size / (second_at - first_at)),)
        task.cancel()

    run(main())


def test_many_partitions_are_reported_in_parts() -> None:
    async def main() -> None:
        harness = LoadReportHarness()
        for _ in range(4):
            harness.changes.note(Host().leader())
        harness.session.is_fresh = True
        task = asyncio.create_task(harness.reports.run())
        await asyncio.sleep(1)
        parts = [(sum(len(topic.partitions) for topic in one.topics), one.has_more) for _, one in harness.received]
        assert parts == [(2, True), (2, True), (1, False)]
        task.cancel()

    run(main())


def test_an_idle_partition_is_left_out() -> None:
    """An idle partition is reported again only after a write, failover or failed report."""

    async def main() -> None:
        stage = LoadReportHarness()
        stage.session.is_fresh = True
        task = asyncio.create_task(stage.reports.run())

        async def rates_after(seconds: float) -> list[int]:
            await asyncio.sleep(seconds)
            return [rate for topic in stage.received[-1][1].topics for rate in topic.bytes_per_s]

        assert await rates_after(5 * INTERVAL_S + 1) == []
        assert stage.received[-1][1].only_changes
        size = stage.partition.size
        send(stage.partition, [b"x" * 100] * 10)
        stage.changes.note(stage.partition)
        assert await rates_after(INTERVAL_S) == [round(size / INTERVAL_S)]
        await asyncio.sleep(2 * INTERVAL_S)
        stage.session.controller = 2
        assert await rates_after(1) == [0]
        await asyncio.sleep(INTERVAL_S)
        stage.is_refusing = True
        await asyncio.sleep(INTERVAL_S)
        stage.is_refusing = False
        assert await rates_after(RETRY_S + 1) == [0]
        task.cancel()

    run(main())
