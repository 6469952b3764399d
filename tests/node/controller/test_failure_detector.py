"""Tests of how `FailureDetector` probes disconnected nodes, and waits until dead nodes are fenced."""

import asyncio
from typing import Any

import pytest

from quorumlog.metadata.image import Image
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.controller.failure_detector import PROBE_PAUSE_S, PROBES, SUSPICION_S, FailureDetector
from tests.fakes.virtual_time import run
from tests.metadata.given import broker_record, image_of


class FakePeers:
    """A fake `Peers` whose port refuses connections from probe number `refuses_at` on."""

    def __init__(self, refuses_at: int | None) -> None:
        self.asked = 0
        self._refuses_at = refuses_at

    async def is_refused(self, _node_id: int) -> bool:
        self.asked += 1
        return self._refuses_at is not None and self.asked >= self._refuses_at


def detector_of(refuses_at: int | None) -> tuple[FailureDetector, ClusterView, FakePeers]:
    cluster, peers = ClusterView("test"), FakePeers(refuses_at)
    cluster.publish(image_of(), None)
    port: Any = peers
    return FailureDetector(cluster, port), cluster, peers


def without(node_id: int) -> Image:
    """Return an image of three brokers in which the given broker is fenced."""
    return image_of([node if node != node_id else broker_record(node, node, fenced=True) for node in (1, 2, 3)])


@pytest.mark.parametrize("refuses_at", range(1, PROBES + 1))
def test_a_dying_process_is_found_out(refuses_at: int) -> None:
    """A dying process is detected even if its port still accepts the first probes while its sockets close."""

    async def main() -> None:
        detector, _, peers = detector_of(refuses_at)
        assert (peers.asked, detector.has_suspects) == (0, False)
        assert await detector.probe_suspect(2)
        assert peers.asked == refuses_at
        assert detector.has_suspects

    run(main())


def test_a_process_that_answers_is_no_suspect() -> None:
    """A node that accepts all probes counts as alive, and delays no request."""

    async def main() -> None:
        detector, _, peers = detector_of(None)
        assert not await detector.probe_suspect(2)
        assert (peers.asked, detector.has_suspects) == (PROBES, False)
        await detector.wait_until_no_suspects()

    run(main())


def test_a_request_stops_waiting_when_the_suspect_turns_out_to_be_alive() -> None:
    """The wait for suspected nodes ends when the probes show the node is alive, without any metadata change."""

    async def main() -> None:
        detector, _, _ = detector_of(None)
        loop = asyncio.get_running_loop()
        started, examined = loop.time(), asyncio.create_task(detector.probe_suspect(2))
        await asyncio.sleep(0)
        assert detector.has_suspects
        await detector.wait_until_no_suspects()
        assert examined.done()
        assert loop.time() - started < (PROBES + 2) * PROBE_PAUSE_S < SUSPICION_S

    run(main())


def test_the_image_is_settled_when_the_suspect_is_fenced() -> None:
    """The wait for suspected nodes ends as soon as the image shows the dead node as fenced."""

    async def main() -> None:
        detector, cluster, _ = detector_of(1)
        loop = asyncio.get_running_loop()
        await detector.probe_suspect(2)
        loop.call_later(0.1, cluster.publish, image_of(), ())
        loop.call_later(0.2, cluster.publish, without(2), ())
        started = loop.time()
        await detector.wait_until_no_suspects()
        assert loop.time() - started == pytest.approx(0.2)
        assert not detector.has_suspects

    run(main())


def test_a_suspicion_expires_if_the_node_is_not_fenced() -> None:
    """If the suspected nodes are never fenced, the wait ends when the latest suspicion expires."""

    async def main() -> None:
        detector, _, _ = detector_of(1)
        loop = asyncio.get_running_loop()
        await detector.probe_suspect(2)
        await asyncio.sleep(0.2)
        await detector.probe_suspect(3)
        started = loop.time()
        await detector.wait_until_no_suspects()
        assert loop.time() - started == pytest.approx(SUSPICION_S)

    run(main())
