"""Tests that the controller decides a retried request only once."""

import asyncio
from functools import partial
from unittest.mock import patch
from uuid import UUID

import pytest

from quorumlog.metadata.image import Image
from quorumlog.metadata.requests import AllocateProducerIdsReply
from quorumlog.node.controller import attempts
from quorumlog.node.controller.answers import CommittedReply
from quorumlog.node.controller.client import CALL_TIMEOUT_S, RETRY_PAUSE_S, ControllerClient
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.fakes.virtual_time import run
from tests.node.controller.server_harness import REQUEST, run_with_server


def client_of(made, incarnation=1):
    cluster = ClusterView("test")
    cluster.publish(Image("test", index=4), None)
    return ControllerClient(2, [1], cluster, made.broker, None, incarnation_id=UUID(int=incarnation << 32))


@pytest.mark.parametrize("delay_s", [CALL_TIMEOUT_S + 1, 2 * CALL_TIMEOUT_S + RETRY_PAUSE_S / 2])
def test_a_slow_controller_decides_each_request_once(delay_s):
    """A request that is retried while the controller is slow is decided once.

    A new request with equal content is decided separately, also after a restart of the sender.
    """

    async def play(made):
        decided = []

        async def submit(request, _origin):
            decided.append(request)
            reply = AllocateProducerIdsReply(first=len(decided), count=1)
            await asyncio.sleep(delay_s if len(decided) == 1 else 0)
            return CommittedReply(reply, 4)

        made.controller.submit = submit
        first, restarted = client_of(made), client_of(made, incarnation=2)
        assert [(await client.request(REQUEST, timeout_s=30)).first for client in (first, first, restarted)] == [1, 2, 3]

    run_with_server(play)


def test_a_node_that_becomes_the_controller_decides_what_it_has_turned_away():
    async def play(made):
        made.cluster.on_leader(1, 1)
        made.controller.error = ClusterError(ErrorCode.not_controller, "not yet")
        asyncio.get_running_loop().call_later(1, setattr, made.controller, "error", None)
        assert (await client_of(made).request_with_index(REQUEST, timeout_s=2)).index == 4

    run_with_server(play)


@pytest.mark.parametrize("limit", ["REMEMBERED_MAX", "REMEMBERED_BYTES_MAX"])
def test_the_oldest_answers_are_forgotten(limit):
    async def main():
        first_attempts = attempts.FirstAttempts()
        for request_id, new, expected in [(1, b"a", b"a"), (2, b"b", b"b"), (3, b"c", b"c"), (2, b"d", b"b"), (1, b"e", b"e")]:
            assert await first_attempts.answer((2, request_id), partial(asyncio.sleep, 0, new)) == expected

    with patch.object(attempts, limit, 2):
        run(main())
