"""Tests of how the tenants divide a node's share sessions."""

import asyncio

import pytest

from quorumlog.node.features.shares.sessions import ShareSessions
from quorumlog.security.client import Client
from quorumlog.wire.errors import ClusterError


def test_the_tenant_with_the_most_sessions_gives_up_idle_ones():
    async def main():
        closed, locking = [], {"5"}
        sessions = ShareSessions(
            6, closed.append, tenant_of=lambda group_id: group_id, has_locks=lambda session: session.member_id in locking
        )
        for number in range(6):
            sessions.open_or_advance("large", str(number), 0, Client("h"))
        with pytest.raises(ClusterError, match="6 share sessions"):
            sessions.open_or_advance("large", "more", 0, Client("h"))
        for member_id in "abc":
            sessions.open_or_advance("small", member_id, 0, Client("h"))
        with pytest.raises(ClusterError, match="6 share sessions"):
            sessions.open_or_advance("small", "d", 0, Client("h"))
        assert [session.member_id for session in closed] == ["4", "3", "2"]

    asyncio.run(main())
