"""Tests of tracing, which follows sampled produce requests until their batches are committed."""

import asyncio
import json
import logging
from collections.abc import Awaitable
from types import SimpleNamespace
from typing import Any, cast

import pytest
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import StatusCode, use_span

from quorumlog.node.kafka.api import Api, Call
from quorumlog.node.replication.waits import OffsetWaits
from quorumlog.node.telemetry import traces
from quorumlog.node.telemetry.logs import JsonFormatter
from quorumlog.node.telemetry.traces import Traces, links_in
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.results import AppendResult
from quorumlog.security.client import Client
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.record import Record, build_batch
from tests.fakes.virtual_time import LoopClock

TP = TopicPartition("orders", 3)
CALL = Call(9, None, "shop", Client("10.0.0.1"))


class FakeLeaderPartition:
    """A fake partition with only the attributes that tracing reads."""

    tp, isr, leader_epoch = TP, (1, 2, 3), 7


PARTITION = cast(Partition, FakeLeaderPartition())


class TracingHarness:
    """A traced fake Produce API on node 1, where each request appends one record to a partition."""

    def __init__(self, one_in: int = 1) -> None:
        self._exporter = InMemorySpanExporter()
        provider = TracerProvider()
        provider.add_span_processor(SimpleSpanProcessor(self._exporter))
        self.flushed, self.committed = OffsetWaits(), OffsetWaits()
        effects: Any = SimpleNamespace(flushed=self.flushed, committed=self.committed)
        self.traces = Traces(provider, effects, LoopClock(), node_id=1, one_in=one_in)
        self.api = self.traces.traced(Api(0, range(1), self._produce, ()))
        self.offset = 0
        self.log_line = ""

    def _produce(self, _services: Any, _call: Call) -> Awaitable[str]:
        appended = AppendResult(self.offset, self.offset, -1, log_start_offset=0, duplicate=False, buffers=[b""], size=80)
        self.offset += 1
        self.traces.on_appended([(PARTITION, appended)])
        record = logging.makeLogRecord({"msg": "%s: refused", "args": (TP,)})
        self.log_line = JsonFormatter(1).format(record)
        return asyncio.sleep(0, "answer")

    async def request(self) -> None:
        assert await self.api.handle(cast(Any, None), CALL) == "answer"

    async def spans(self) -> list[ReadableSpan]:
        """Return the finished spans, except those of the produce requests."""
        await asyncio.sleep(0)
        return [span for span in self._exporter.get_finished_spans() if span.name != "produce"]


def nodes(spans: list[ReadableSpan], status: StatusCode = StatusCode.UNSET) -> list[object]:
    """Return the node id of each span that has the given status, with None for a commit span."""
    return [(span.attributes or {}).get("quorumlog.node") for span in spans if span.status.status_code is status]


def test_a_traced_batch_has_a_sync_span_for_each_replica() -> None:
    """The sync span of each replica ends when that replica has synced the batch.

    The span of a replica that leaves the ISR ends with an error, because the commit does not wait for it.
    """

    async def run() -> None:
        scene = TracingHarness()
        await scene.request()
        scene.traces.on_acknowledged(PARTITION, 2, 0)
        assert await scene.spans() == []
        scene.traces.on_acknowledged(PARTITION, 2, 1)
        scene.flushed.release(TP, 1)
        assert nodes(await scene.spans()) == [2, 1]
        scene.committed.release(TP, 1)
        ended = await scene.spans()
        assert (nodes(ended), nodes(ended, StatusCode.ERROR)) == ([2, 1, None], [3])
        scene.traces.on_acknowledged(PARTITION, 3, 1)
        assert len(await scene.spans()) == 4

    asyncio.run(run())


def test_a_batch_of_a_deposed_leader_ends_with_an_error() -> None:
    """A deposed leader ends all spans of a pending batch with an error, because it will not learn the outcome."""

    async def run() -> None:
        scene = TracingHarness()
        await scene.request()
        for waits in (scene.committed, scene.flushed):
            waits.fail(TP, ClusterError(ErrorCode.not_leader_or_follower, "led by another"))
        assert nodes(await scene.spans(), StatusCode.ERROR) == [1, 2, 3, None]

    asyncio.run(run())


def test_each_span_ends_once(caplog: pytest.LogCaptureFixture) -> None:
    """A span that a failed commit has ended is not ended again by a later sync or acknowledgment.

    If the ISR becomes too small, the commit fails before the leader's own sync ends.
    """

    async def run() -> None:
        scene = TracingHarness()
        await scene.request()
        scene.committed.fail(TP, ClusterError(ErrorCode.not_enough_replicas_after_append, "1 of 2"))
        assert len(await scene.spans()) == 4
        scene.flushed.release(TP, 1)
        scene.traces.on_acknowledged(PARTITION, 2, 1)
        assert len(await scene.spans()) == 4

    asyncio.run(run())
    assert caplog.messages == []


def test_a_bounded_number_of_batches_is_traced_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """At most `OPEN_MAX` batches are traced at a time, and tracing resumes when they are committed."""
    monkeypatch.setattr(traces, "OPEN_MAX", 2)

    async def run() -> None:
        scene = TracingHarness()
        for offset, commits in ((5, 2), (10, 4)):
            for _ in range(5):
                await scene.request()
            scene.committed.release(TP, offset)
            assert len([span for span in await scene.spans() if span.name == "commit"]) == commits

    asyncio.run(run())


def test_a_task_that_outlives_its_request_logs_no_trace() -> None:
    """A log line has no trace id once the request's span has ended, although tasks inherit the request's context."""
    span = TracerProvider().get_tracer("test").start_span("produce")
    with use_span(span):
        span.end()
        assert "trace_id" not in json.loads(JsonFormatter(1).format(logging.makeLogRecord({"msg": "later"})))


def test_one_of_many_requests_is_traced() -> None:
    """With `one_in=3`, every third request is traced, and only its log lines have a trace id."""

    async def run() -> None:
        scene = TracingHarness(one_in=3)
        traced = []
        for _ in range(6):
            await scene.request()
            traced.append("trace_id" in json.loads(scene.log_line))
        scene.committed.release(TP, 6)
        assert traced == [False, False, True] * 2
        assert len([span for span in await scene.spans() if span.name == "commit"]) == 2

    asyncio.run(run())


def test_the_traces_of_producers_are_linked() -> None:
    """Each distinct valid W3C `traceparent` header in a batch becomes one span link."""
    first, second = f"00-{1:032x}-{2:016x}-01", f"00-{3:032x}-{4:016x}-00"
    parents = [first, second, first, f"00-{0:032x}-{2:016x}-01", "01-what-is-this"]
    records = [
        Record(offset=index, timestamp=0, value=b"v", headers=(("traceparent", parent.encode()),))
        for index, parent in enumerate(parents)
    ]
    links = [link.context for link in links_in([build_batch(records)])]
    assert [(link.trace_id, link.span_id, link.trace_flags) for link in links] == [(1, 2, 1), (3, 4, 0)]


def test_the_limit_of_links_applies_to_all_buffers_together() -> None:
    parents = [f"00-{number:032x}-{1:016x}-01".encode() for number in range(1, 2 * traces.LINKS_MAX)]
    buffers = [build_batch([Record(offset=0, timestamp=0, headers=(("traceparent", parent),))]) for parent in parents]
    assert len(list(links_in(buffers))) == traces.LINKS_MAX
