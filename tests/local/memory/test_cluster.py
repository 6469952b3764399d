"""Tests of the in-memory `Cluster`: its life cycle, and the effect of each fault on clients."""

import asyncio
import json
import logging
import socket
import sys
import time
from collections.abc import Callable
from urllib.request import Request, urlopen

import pytest

from quorumlog.local.probe import NodeProbe, NotYet
from quorumlog.testing import Cluster, LocalClusterError
from quorumlog.testing.sharing import borrowed
from tests.local.memory.client import API_VERSIONS, Client, produced, values

JOIN_GROUP, CONSUMER_GROUP_HEARTBEAT = (11, 0), (68, 0)


def test_records_survive_a_restart_of_all_nodes(cluster: Cluster) -> None:
    assert produced(cluster, 1, b"a") == "none"
    cluster.kill(1)
    with pytest.raises(ConnectionRefusedError):
        Client(cluster, 1)
    if sys.platform == "linux":  # other systems cannot reserve a port that refuses connections
        with socket.socket() as stranger, pytest.raises(OSError, match="in use"):
            stranger.bind(("127.0.0.1", int(cluster.nodes[0].kafka.rpartition(":")[2])))
    cluster.settled()
    assert cluster.leader("orders") == 2
    cluster.pause(2)
    cluster.kill(2)
    cluster.stop(3)
    assert set(cluster.states().values()) == {"stopped"}
    cluster.heal()
    assert values(cluster) == [b"a"]


def test_a_new_topic_is_created_although_a_response_is_lost(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    create = NodeProbe.create_topic

    def lose_response(*arguments: object, **options: object) -> None:
        create(*arguments, **options)
        raise NotYet("no response")

    monkeypatch.setattr(NodeProbe, "create_topic", lose_response)
    assert cluster.create_topic() in cluster.topics()
    with pytest.raises(LocalClusterError, match="already exists"):
        cluster.create_topic("orders")


def test_a_paused_node_loses_its_partitions_and_responds_afterwards(cluster: Cluster) -> None:
    cluster.pause(1)
    with Client(cluster, 1) as client:
        client.send(API_VERSIONS)
        cluster.advance(4)
        assert (cluster.states()[1], cluster.leader("orders"), client.has_response) == ("paused", 2, False)
        cluster.resume(1)
        assert client.response().api_keys


def test_a_leader_that_its_followers_cannot_answer_acknowledges_nothing(cluster: Cluster) -> None:
    assert produced(cluster, 1, b"a") == "none"
    for follower in (2, 3):
        cluster.disconnect(follower, 1, one_way=True)
    with Client(cluster, 1) as client:
        client.produce(b"b")
        cluster.advance(5)
        assert cluster.leader("orders") != 1
        assert client.stream.read(1) == b"", "it closes the connection instead, so that the client looks for the new leader"


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    "fault",
    [
        pytest.param(lambda cluster: cluster.disconnect("clients", 1, one_way=True), id="requests"),
        pytest.param(lambda cluster: cluster.disconnect(1, "clients", one_way=True), id="responses"),
        pytest.param(lambda cluster: cluster.slow_link(1, "clients", seconds=3600), id="slow link"),
        pytest.param(lambda cluster: cluster.slow_disk(1, seconds=3600), id="slow disk"),
    ],
)
def test_a_response_waits_until_the_fault_ends(cluster: Cluster, fault: Callable[[Cluster], None]) -> None:
    fault(cluster)
    with Client(cluster, 1) as client:
        client.produce(b"a", acks=1)
        cluster.advance(1)
        assert not client.has_response
        cluster.heal()
        assert client.errors() == {"orders": "none"}


def test_a_full_disk_refuses_records(cluster: Cluster) -> None:
    cluster.fill_disk(1)
    assert produced(cluster, 1, b"a") == "kafka_storage_error"


def test_a_failed_sync_stops_the_node(cluster: Cluster) -> None:
    assert produced(cluster, 1, b"b") == "none"
    cluster.fail_sync(1)
    with Client(cluster, 1) as client:
        assert client.produce(b"c").stream.read() == b""
    assert cluster.states()[1] == "stopped" and "input/output error" in cluster.log(1)
    cluster.heal()
    assert values(cluster)[0] == b"b"


def test_clocks_and_quotas_apply_until_the_cluster_is_healed() -> None:
    def observed() -> tuple[int, bool]:
        with Client(cluster, 1) as client:
            response = client.produce(bytes(100_000)).response()
        stored_ms = response.responses[0].partition_responses[0].log_append_time_ms
        return round((stored_ms / 1000 - time.time()) / 3600), response.throttle_time_ms > 0

    with Cluster(nodes=1) as cluster:
        cluster.create_topic("orders", configs={"message.timestamp.type": "LogAppendTime"})
        cluster.step_clock(1, seconds=-7200)
        cluster.throttle(100, client_id="test")
        assert observed() == (-2, True)
        cluster.heal()
        assert observed() == (0, False)


def test_a_partition_moves_to_a_node_that_is_no_voter() -> None:
    with Cluster(nodes=2) as cluster:
        cluster.move(cluster.create_topic("orders", replicas=1), to=1)
        assert produced(cluster, 1, b"a") == "none"
        cluster.move("orders", to=2)
        assert (cluster.leader("orders"), cluster.controller(), values(cluster)) == (2, 1, [b"a"])


def test_members_end_with_their_sessions_or_with_the_test_that_borrowed_the_cluster() -> None:
    def join() -> list[str]:
        with Client(cluster, cluster.coordinator("classic")) as client:
            cluster.group_members()  # waits until the coordinator has loaded
            classic = {"protocol_type": "other", "protocols": [{"name": "any", "metadata": b""}], "session_timeout_ms": 45_000}
            client.send(JOIN_GROUP, group_id="classic", **classic).response()
            newer = {"rebalance_timeout_ms": 45_000, "subscribed_topic_names": ["orders"], "topic_partitions": []}
            client.send(CONSUMER_GROUP_HEARTBEAT, group_id="newer", **newer).response()
        return sorted(member.group for member in cluster.group_members())

    with Cluster(nodes=1) as cluster:
        with borrowed(cluster):
            assert join() == ["classic", "newer"]
        assert cluster.group_members() == []
        assert join() == ["classic", "newer"]
        cluster.advance(60)
        assert cluster.group_members() == []


@pytest.mark.extended
def test_each_node_has_the_schema_registry(cluster: Cluster) -> None:
    body = json.dumps({"schema": '"string"'}).encode()
    with urlopen(Request(f"{cluster.schema_registry_url}/subjects/orders-value/versions", body), timeout=60) as response:
        schema_id = json.load(response)["id"]
    with urlopen(f"http://{cluster.nodes[2].http}/schemas/ids/{schema_id}", timeout=60) as response:
        assert json.load(response)["schema"] == '"string"'
    assert cluster.topics() == ["orders"]


@pytest.mark.extended
def test_misuse_of_the_cluster_raises_an_error_that_names_the_cause(cluster: Cluster) -> None:
    mistakes: dict[str, Callable[[], object]] = {
        "no node 4, only 1 to 3": lambda: cluster.kill(4),
        "only a stopped node can start": lambda: cluster.start(1),
        "no topic 'order'; there are: orders": lambda: cluster.leader("order"),
        "no partition 1, only 0 to 0": lambda: cluster.move("orders", 1, to=2),
        "TOPIC_ALREADY_EXISTS": lambda: cluster.create_topic("orders"),
        "most similar are Produce": lambda: cluster.drop("Producer"),
        "most similar are NOT_ENOUGH_REPLICAS": lambda: cluster.fail("Produce", "NOT_ENOUGH_REPLICA"),
        "a topic cannot select Heartbeat": lambda: cluster.drop("Heartbeat", topic="orders"),
        "seconds is -1": lambda: cluster.advance(-1),
        "did you mean 'num_partitions'": Cluster(settings={"num_partition": 1}).__enter__,
        "do not take the setting kafka_listen": Cluster(settings={"kafka_listen": "SSL://:1"}).__enter__,
        "cannot listen on": Cluster(base_port=int(cluster.nodes[0].kafka.rpartition(":")[2])).__enter__,
    }
    for message, mistake in mistakes.items():
        with pytest.raises(LocalClusterError, match=message):
            mistake()


def test_lines_of_nodes_go_to_the_exception_and_not_to_the_log_of_the_test(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    with pytest.raises(ZeroDivisionError) as failure, Cluster(nodes=1):
        raise ZeroDivisionError
    assert "this broker is in service" in failure.value.__notes__[0]
    assert "this broker is in service" not in caplog.text
    logger = logging.getLogger("quorumlog.node.controller.broker_session")
    assert (logger.level, logger.filters) == (logging.NOTSET, [])


def test_a_bug_of_a_node_is_not_taken_for_a_fault(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorumlog.node.replication.retention.apply_retention", lambda _replicas, _partitions: 1 / 0)
    with pytest.raises(LocalClusterError, match="bug in quorumlog: ZeroDivisionError"), Cluster(nodes=1) as cluster:
        cluster.advance(60)


def test_a_cancelled_start_leaves_no_cluster() -> None:
    async def cancel() -> None:
        starting = asyncio.create_task(cluster.__aenter__())
        await asyncio.sleep(0)
        starting.cancel()
        await asyncio.wait({starting})

    cluster = Cluster(nodes=1)
    asyncio.run(cancel())
    assert not cluster.is_up
