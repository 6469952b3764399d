"""Tests that a process whose node id is already in use is refused, also at later starts."""

from contextlib import asynccontextmanager
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from quorumlog.host.grpc_peers import GrpcPeers
from quorumlog.host.loop import run
from quorumlog.node.config import load_config
from quorumlog.node.controller.second_node import FILE, SecondNodeCheck
from quorumlog.node.links.monitor import SERVICE as PROBES
from quorumlog.node.peers.last_release import ClusterTooOld
from quorumlog.raft.errors import StorageRefused


def check_of(node_id, directory, voter_port=1):
    settings = {"node_id": str(node_id), "cluster_id": "c", "data_dir": str(directory), "voters": f"1@127.0.0.1:{voter_port}"}
    return SecondNodeCheck(load_config(environment={}, overrides=settings), GrpcPeers(cluster_id="c", node_id=node_id))


@asynccontextmanager
async def running(check, node_id, registered, *, is_old=False):
    """Serve a node's duplicate-id check on loopback, and yield the port.

    `registered` maps the ids of the brokers that the node knows to their ports.
    """
    brokers = {node: SimpleNamespace(peer=SimpleNamespace(host="127.0.0.1", port=port)) for node, port in registered.items()}
    peers = GrpcPeers(cluster_id="c", node_id=node_id)
    if not is_old:
        peers.serve_stream(PROBES, AsyncMock())
    check.serve(peers, SimpleNamespace(image=SimpleNamespace(broker=brokers.get)))
    try:
        yield await peers.start("127.0.0.1", 0)
    finally:
        await peers.stop(grace_s=0)


def test_a_second_voter_stays_refused_after_the_first_has_stopped(tmp_path):
    async def main():
        async with running(check_of(1, tmp_path), 1, {}) as port:
            with pytest.raises(StorageRefused, match=f"another node 1 was running at 127.0.0.1:{port}"):
                await check_of(1, tmp_path, port).check()
        with pytest.raises(StorageRefused, match="node id 1 is in use"):
            await check_of(1, tmp_path, port).check()
        (tmp_path / FILE).unlink()
        await check_of(1, tmp_path, port).check()

    run(main())


def test_a_node_is_refused_only_while_a_voter_runs_a_version_before_the_last_release(tmp_path):
    async def main():
        async with running(check_of(1, tmp_path), 1, {}, is_old=True) as port:
            with pytest.raises(ClusterTooOld, match=r"node 1 runs a version before 0\.6.* stop all nodes.* one by one"):
                await check_of(2, tmp_path, port).check()
        await check_of(2, tmp_path, port).check()

    run(main())


def test_a_node_that_is_no_voter_is_found_at_its_registered_address(tmp_path):
    async def main():
        first = check_of(4, tmp_path)
        async with running(first, 4, {}) as port, running(check_of(1, tmp_path), 1, {4: port}) as voter_port:
            own = check_of(4, tmp_path, voter_port)
            async with running(own, 4, {}) as own_port, running(check_of(1, tmp_path), 1, {4: own_port}) as other_port:
                own._config = check_of(4, tmp_path, other_port)._config
                await own.check()  # it finds itself
            await check_of(5, tmp_path, voter_port).check()
            with pytest.raises(StorageRefused, match="node id 4 is in use"):
                await check_of(4, tmp_path, voter_port).check()

    run(main())
