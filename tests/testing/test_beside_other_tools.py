"""Tests of the test kit in combination with mocks, frozen clocks, forks and green threads."""

import multiprocessing
import os
import socket
import subprocess
import sys
import time
from pathlib import Path
from unittest import mock

import pytest
import time_machine
from confluent_kafka import Consumer, Producer

from quorumlog.testing import Cluster, LocalClusterError, Record
from tests.support.sources import code_mentions

ROOT = Path(__file__).parents[2]
forks = pytest.mark.skipif(not hasattr(os, "fork"), reason="this system cannot fork")


def python(program):
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=False)


def produce(cluster, topic, **more):
    errors, producer = [], Producer({"bootstrap.servers": cluster.bootstrap_servers})
    producer.produce(topic, b"x", on_delivery=lambda error, _: errors.append(error), **more)
    producer.flush(30)
    assert errors == [None]


def test_no_node_calls_the_sleep_that_tests_replace():
    sources = [path for folder in ("node", "host", "raft", "local/memory") for path in (ROOT / folder).rglob("*.py")]
    assert [path.name for path in sources if code_mentions(path, "asyncio.sleep")] == []
    assert code_mentions(Path(__file__), "asyncio.sleep"), "the search finds this line"


@pytest.mark.extended
@pytest.mark.slow
def test_an_idle_cluster_calls_no_mock():
    """An idle cluster calls none of the time and sleep functions that a user's test has mocked.

    This runs in a new process, because the mocks would also count threads left by earlier tests.
    """
    done = python(f"import sys; sys.path.insert(0, {str(ROOT)!r}); import {__name__} as test; test.idle_beside_mocks()")
    assert done.returncode == 0, done.stderr


def idle_beside_mocks():
    with Cluster() as cluster:
        topic = cluster.create_topic()
        cluster.advance(5)  # the last steps of the start
        names = ("asyncio.sleep", "time.sleep", "time.time", "time.time_ns", "time.monotonic", "time.perf_counter")
        patches = [mock.patch(name) for name in names]
        mocks = [patch.start() for patch in patches]
        try:
            for _ in range(6):
                cluster.advance(5)
        finally:
            mock.patch.stopall()
        counts = {name: one.call_count for name, one in zip(names, mocks, strict=True)}
        assert counts == dict.fromkeys(names, 0), counts
        produce(cluster, topic)


def test_nodes_keep_the_real_time_while_time_machine_is_active():
    before_ms = int(time.time() * 1000)
    with time_machine.travel(0, tick=False), Cluster(nodes=1) as cluster:
        topic = cluster.create_topic(configs={"message.timestamp.type": "LogAppendTime"})
        produce(cluster, topic)
        (record,) = cluster.records(topic)
    assert before_ms <= record.timestamp_ms <= time.time() * 1000
    assert record == Record(0, 0, None, b"x", ())


@forks
@pytest.mark.filterwarnings("ignore:.*use of fork")
def test_a_killed_node_is_dead_although_the_test_has_forked():
    with Cluster(nodes=1) as cluster:
        host, port = cluster.bootstrap_servers.split(":")
        with socket.create_connection((host, int(port)), 30) as before:
            before.sendall(b"\0\0\0\x0a\0\x12\0\0\0\0\0\0\0\0")  # ApiVersions
            assert before.recv(1 << 16)
            worker = multiprocessing.get_context("fork").Process(target=time.sleep, args=(60,))
            worker.start()
            try:
                cluster.kill(1)
                assert before.recv(1) == b""
                with pytest.raises(ConnectionRefusedError):
                    socket.create_connection((host, int(port)), 30)
            finally:
                worker.kill()
                worker.join()


@forks
@pytest.mark.slow
def test_a_program_and_its_fork_exit_with_an_open_cluster():
    done = python(
        "import os\n"
        "from quorumlog.testing import Cluster\n"
        "cluster = Cluster(nodes=1).__enter__()\n"
        "if os.fork():\n"
        "    print(os.wait()[1], cluster.create_topic('orders'))\n"
    )
    assert (done.returncode, done.stdout) == (0, "0 orders\n"), done.stderr


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.process
def test_under_gevent_a_cluster_in_memory_is_refused_and_processes_work():
    done = python(
        "from gevent import monkey; monkey.patch_all()\n"
        "from quorumlog.testing import Cluster, LocalCluster\n"
        "with LocalCluster(nodes=1) as cluster:\n"
        "    print(cluster.records(cluster.create_topic()))\n"
        "Cluster().__enter__()\n"
    )
    assert done.stdout == "[]\n", done.stderr
    assert "LocalClusterError: gevent or eventlet has replaced threads" in done.stderr


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_test_can_wait_until_a_group_is_assigned(protocol):
    with Cluster(nodes=1) as cluster:
        topic = cluster.create_topic(partitions=2)
        with pytest.raises(LocalClusterError, match="group 'g' has 0 members"):
            cluster.wait_assigned("g", timeout_s=0.1)
        consumer = Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "g", "group.protocol": protocol})
        consumer.subscribe([topic])
        cluster.wait_assigned("g", poll=lambda: consumer.poll(0))
        assert [member.group for member in cluster.group_members()] == ["g"]
        consumer.close()
