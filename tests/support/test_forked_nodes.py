"""Tests that a forked node behaves like one in a new interpreter."""

import os
import signal
from contextlib import closing

import pytest

from quorumlog.local.cluster import LocalProcesses
from quorumlog.local.processes import parent_of, wait_gone
from quorumlog.testing import LocalCluster, LocalClusterError
from tests.support.forked_nodes import NodeForker

pytestmark = pytest.mark.process


@pytest.fixture
def forker(monkeypatch):
    with closing(NodeForker()) as forker:
        monkeypatch.setattr("quorumlog.local.cluster.spawn", forker.spawn)
        yield forker


def test_a_forked_node_is_found_reports_its_exit_and_dies_with_the_server(forker):
    with LocalCluster(1) as cluster:
        other = LocalProcesses(cluster.directory, die_with_parent=True)
        assert other.pid(1) == cluster.pid(1) and parent_of(cluster.pid(1)) != os.getpid()
        cluster.stop(1)
        assert "stopped" in cluster.log(1)
        other.start(1)
        other.signal(1, signal.SIGKILL)
        assert other.take_exited() == [(1, -signal.SIGKILL)]
        with pytest.raises(LocalClusterError, match=r"(?s)exited with status \d.*no_such_setting"):
            LocalCluster(1, settings={"no_such_setting": 1}).__enter__()
        other.start(1)
        pid = other.pid(1)
        forker.close()
        assert wait_gone(pid, 10)


def test_a_node_with_other_variables_gets_a_new_interpreter(forker, monkeypatch):
    monkeypatch.setenv("PYTHONFAULTHANDLER", "test")
    with LocalCluster(1) as cluster:
        assert parent_of(cluster.pid(1)) == os.getpid()
