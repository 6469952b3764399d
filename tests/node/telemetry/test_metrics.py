"""Tests of reading a node's metrics outside the event loop while topics are created and deleted."""

import asyncio
import tracemalloc
from types import SimpleNamespace
from typing import Any

import pytest

from quorumlog.node.controller.quorum_state import QuorumView
from quorumlog.node.measures.metrics import Observation
from quorumlog.node.telemetry.metrics import read_metrics
from quorumlog.node.telemetry.observed import _of_cluster, _of_dedup
from quorumlog.node.telemetry.telemetry import SharedPageBuilder
from quorumlog.wire.ids import TopicPartition


def values(observed):
    return {
        f"quorumlog.{reading.metric.name}": [point.value for point in reading.numbers] for reading in read_metrics(observed, {})
    }


def test_metrics_of_deleted_topics_do_not_leak_memory() -> None:
    """The metric series of deleted topics do not accumulate in memory.

    The instruments of the OpenTelemetry SDK would keep 1 KB for each series that ever existed.
    """
    generation = 0

    def observe() -> list[Observation]:
        return [Observation(generation, {"topic": f"{generation}", "partition": index}) for index in range(200)]

    observed = {"partition.high_watermark": observe}
    values(observed)
    tracemalloc.start()
    try:
        for generation in range(20):
            assert values(observed) == {"quorumlog.partition.high_watermark": [generation] * 200}
        assert tracemalloc.get_traced_memory()[0] < 500_000
    finally:
        tracemalloc.stop()


def test_one_unreadable_metric_hides_no_other(caplog: pytest.LogCaptureFixture) -> None:
    """If reading one metric raises an error, the error is logged and the other metrics are still reported."""

    def fail() -> list[Observation]:
        raise RuntimeError("changed during iteration")

    observed = {"disk.low": fail, "starved": lambda: [Observation(1)]}
    assert values(observed) == {"quorumlog.starved": [1]}
    assert caplog.messages == ["the metric disk.low cannot be read"]


def test_counters_do_not_fall_when_a_partition_moves_away() -> None:
    """Deduplication counters are reported per partition, so no counter falls when a partition moves away.

    Prometheus treats a falling counter as a reset to 0, and its rate jumps.
    """

    def partition(index: int, dropped: int) -> Any:
        return SimpleNamespace(tp=TopicPartition("orders", index), dedup=SimpleNamespace(dropped=dropped))

    by_id = {0: partition(0, 1000), 1: partition(1, 7)}
    services: Any = SimpleNamespace(replicas=SimpleNamespace(by_id=by_id))
    observe = _of_dedup(services)["dedup.dropped"]
    assert [one.value for one in observe()] == [1000, 7]
    del by_id[0]
    assert [(one.value, one.attributes) for one in observe()] == [(7, {"topic": "orders", "partition": 1})]


def test_a_starting_voter_does_not_report_term_zero() -> None:
    """A starting voter reports no term until it knows one, because a rise from 0 would fire ControllerChangesOften."""
    cluster = SimpleNamespace(term=0)
    services: Any = SimpleNamespace(cluster=cluster, quorum=SimpleNamespace(is_voter=True))
    observe = _of_cluster(services, lambda: False)["controller.term"]
    assert observe() == []
    cluster.term = 7
    assert [one.value for one in observe()] == [7]


def test_only_a_present_voter_shows_its_term() -> None:
    """A node reports the controller term only if the metadata log lists it as a voter.

    The configuration may lack a voter that was added later, or still list a removed one.
    """
    status = SimpleNamespace(voters=(1, 2))
    later, removed = (QuorumView(node, SimpleNamespace(status=lambda: status), *[None] * 4) for node in (2, 3))  # type: ignore

    def terms(view: QuorumView) -> list[float]:
        services: Any = SimpleNamespace(cluster=SimpleNamespace(term=7), quorum=view)
        return [one.value for one in _of_cluster(services, lambda: False)["controller.term"]()]

    assert (terms(later), terms(removed)) == ([7], [])


def test_many_scrapes_share_a_page() -> None:
    """Scrapes that arrive while a metrics page is being built share the next page, and a failed build is not reused."""

    async def run() -> None:
        made, release = 0, asyncio.Event()

        async def make() -> bytes:
            nonlocal made
            made += 1
            await release.wait()
            if made == 3:
                raise OSError
            return b"%d" % made

        page = SharedPageBuilder(make)
        scrapes = [asyncio.ensure_future(page.get())]
        await asyncio.sleep(0)
        scrapes += [asyncio.ensure_future(page.get()) for _ in range(50)]
        await asyncio.sleep(0)
        release.set()
        assert await asyncio.gather(*scrapes) == [b"1", *[b"2"] * 50]
        with pytest.raises(OSError):
            await page.get()
        assert await page.get() == b"4"

    asyncio.run(run())
