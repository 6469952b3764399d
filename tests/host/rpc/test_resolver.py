"""Tests of connecting to peer nodes by host name."""

import socket
import threading
from typing import Any

import pytest

from quorumlog.host.loop import run
from quorumlog.host.ports import PeerGone
from tests.host.certificates import make_authority
from tests.host.echo_peers import CLUSTER, LOOPBACK, pair


@pytest.mark.needs("loopbacks")
def test_a_name_that_dns_does_not_answer_delays_no_other_node(monkeypatch: pytest.MonkeyPatch) -> None:
    """A hanging DNS lookup for one peer is shared by all attempts, and does not delay connections to another peer.

    That other peer listens only on the second address of its name.
    """
    authority, over, names = make_authority(), threading.Event(), []

    def getaddrinfo(host: str, *_: Any, **__: Any) -> list[Any]:
        names.append(host)
        if host == "dead.invalid":
            over.wait(60)
            raise socket.gaierror(socket.EAI_AGAIN, "no answer")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (ip, 0)) for ip in ("127.0.0.222", LOOPBACK)]

    async def main() -> None:
        async with pair(*(authority.credentials(f"node-{node}", CLUSTER) for node in (1, 2))) as (first, _second):
            monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
            first.set_address(2, "alive.invalid", first._addresses[2][1])
            first.set_address(3, "dead.invalid", 1)
            for _ in range(5):
                with pytest.raises(PeerGone, match="in time"):
                    await first.connect(3, "echo", 0.01)
            for _ in range(2):
                await first.connect(2, "echo", 30)
            assert sorted(names) == ["alive.invalid", "alive.invalid", "dead.invalid"]
            assert not await first.is_refused(2)

    try:
        run(main())
    finally:
        over.set()
