"""Tests of partition reassignment (under load, throttled, cancelled, with a killed node) and of ElectLeaders."""

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from quorumlog.testing import LocalCluster
from quorumlog.wire.errors import ErrorCode
from tests.cluster.leaders import active_controller, metric
from tests.cluster.production import ConfluentClient, produce_with_faults
from tests.cluster.raw import RawConnection, address_of, bugs_in, create, describe
from tests.cluster.segments import segment_files, wait_equal
from tests.support.events import compare_with_acks, create_topic, numbered, read_all, synthetic_events
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]

TOPIC, BROKER = 2, 4
SET, DELETE = 0, 1
PREFERRED, UNCLEAN = 0, 1
RATES = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")
LISTS = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=4, settings={"leader_rebalance_interval_s": 1}) as cluster:
        yield cluster
        assert not bugs_in(cluster)


def ask(cluster: LocalCluster, api: str, version: int, **body: Any) -> Any:
    """Send a request to node 1, which forwards it to the controller if needed, and return the response."""
    with RawConnection(cluster.nodes[0].kafka) as node:
        return node.ask(api, version, **body)


def move(cluster: LocalCluster, topic: str, target: list[int] | None, *, partitions: int = 1) -> set[ErrorCode]:
    wanted = [{"partition_index": index, "replicas": target} for index in range(partitions)]
    answer = ask(
        cluster, "alter_partition_reassignments", 1, timeout_ms=20_000, topics=[{"name": topic, "partitions": wanted}]
    )  # fmt: skip
    assert answer.error_code == ErrorCode.none
    return {ErrorCode(partition.error_code) for partition in answer.responses[0].partitions}


def moving(cluster: LocalCluster, topic: str) -> list[Any]:
    answer = ask(cluster, "list_partition_reassignments", 0, timeout_ms=20_000, topics=None)
    return [partition for listed in answer.topics if listed.name == topic for partition in listed.partitions]


def settle(cluster: LocalCluster, topic: str) -> None:
    wait_until(lambda: not moving(cluster, topic), timeout_s=60)


def replica_lists(cluster: LocalCluster, topic: str) -> set[tuple[int, ...]]:
    return {tuple(partition.replica_nodes) for partition in describe(cluster.nodes[0].kafka, topic).partitions}


def directory_of(cluster: LocalCluster, node_id: int) -> Path:
    return next(node.data_dir for node in cluster.nodes if node.node_id == node_id)


def has_segments(cluster: LocalCluster, node_id: int, topic: str, partition: int = 0) -> bool:
    return bool(segment_files(directory_of(cluster, node_id), topic, partition))


def throttle(cluster: LocalCluster, topic: str, rate: int | None) -> None:
    """Set the replication throttle as `kafka-reassign-partitions --throttle` does, or remove it if `rate` is None."""
    operation = DELETE if rate is None else SET
    rates = [{"name": name, "config_operation": operation, "value": rate and str(rate)} for name in RATES]
    lists = [{"name": name, "config_operation": operation, "value": rate and "*"} for name in LISTS]
    resources = [{"resource_type": BROKER, "resource_name": str(node.node_id), "configs": rates} for node in cluster.nodes]
    resources.append({"resource_type": TOPIC, "resource_name": topic, "configs": lists})
    answer = ask(cluster, "incremental_alter_configs", 1, resources=resources, validate_only=False)
    assert {one.error_code for one in answer.responses} == {ErrorCode.none}, answer


def test_partitions_move_under_load_and_nothing_is_lost(cluster: LocalCluster) -> None:
    """Three reassignments under load, one with a killed controller, lose no record and delete the old replicas.

    Four partitions move from nodes 1, 2, 3 to nodes 4, 3, 2, then to all four nodes, and then to two.
    """
    topic, count, partitions = "moved", 40_000, 4
    create_topic(cluster.bootstrap_servers, topic, partitions=partitions)
    assert move(cluster, topic, [1, 2, 3], partitions=partitions) == {ErrorCode.none}
    settle(cluster, topic)
    assert replica_lists(cluster, topic) == {(1, 2, 3)}

    def to_others() -> None:
        assert move(cluster, topic, [4, 3, 2], partitions=partitions) == {ErrorCode.none}
        victim = active_controller(cluster)
        cluster.kill(victim)
        time.sleep(0.5)
        cluster.start(victim)
        settle(cluster, topic)
        assert replica_lists(cluster, topic) == {(4, 3, 2)}
        wait_until(lambda: not any(has_segments(cluster, 1, topic, index) for index in range(partitions)))

    def to_one_more() -> None:
        assert move(cluster, topic, [4, 3, 2, 1], partitions=partitions) == {ErrorCode.none}
        settle(cluster, topic)

    def to_fewer() -> None:
        assert move(cluster, topic, [1, 3], partitions=partitions) == {ErrorCode.none}
        settle(cluster, topic)

    client = ConfluentClient(cluster.bootstrap_servers, topic)
    promises = produce_with_faults(client, numbered(synthetic_events(count)), count, [to_others, to_one_more, to_fewer])
    assert promises.failed == {}
    found = read_all(cluster.bootstrap_servers, topic)
    assert compare_with_acks(promises, found).is_clean
    assert len(found) == count
    assert replica_lists(cluster, topic) == {(1, 3)}
    wait_equal(cluster, topic, range(partitions), (1, 3))
    wait_until(lambda: not any(has_segments(cluster, node, topic, index) for node in (2, 4) for index in range(partitions)))
    wait_until(lambda: {one.leader_id for one in describe(cluster.nodes[0].kafka, topic).partitions} == {1})


@pytest.mark.extended
def test_a_throttled_move_is_listed_and_can_be_cancelled(cluster: LocalCluster) -> None:
    """A throttled reassignment stays listed, deletes its new replica if cancelled, and completes if unthrottled."""
    topic, count = "throttled", 20_000
    create(cluster, topic, replicas=1)
    assert move(cluster, topic, [1]) <= {ErrorCode.none}
    settle(cluster, topic)
    client = ConfluentClient(cluster.bootstrap_servers, topic)
    promises = produce_with_faults(client, numbered(synthetic_events(count)), count, [])
    throttle(cluster, topic, 10)  # enough for the first batch, with which the new replica gets its files
    assert move(cluster, topic, [4]) == {ErrorCode.none}
    (listed,) = moving(cluster, topic)
    assert (listed.replicas, listed.adding_replicas, listed.removing_replicas) == ((4, 1), (4,), (1,))
    wait_until(lambda: has_segments(cluster, 4, topic))
    # A replica that is being added does not make the partition under-replicated.
    wait_until(lambda: not any(metric(node.http, "quorumlog_partitions_under_replicated") for node in cluster.nodes))
    assert len(moving(cluster, topic)) == 1
    assert move(cluster, topic, None) == {ErrorCode.none}
    assert moving(cluster, topic) == []
    wait_until(lambda: not has_segments(cluster, 4, topic))
    assert move(cluster, topic, None) == {ErrorCode.no_reassignment_in_progress}

    assert move(cluster, topic, [4]) == {ErrorCode.none}
    assert len(moving(cluster, topic)) == 1
    throttle(cluster, topic, None)
    settle(cluster, topic)
    assert compare_with_acks(promises, read_all(cluster.bootstrap_servers, topic)).is_clean
    assert describe(address_of(cluster, 4), topic).partitions[0].leader_id == 4
    wait_until(lambda: not has_segments(cluster, 1, topic))


@pytest.mark.extended
def test_leaders_are_elected_on_request(cluster: LocalCluster) -> None:
    """ElectLeaders returns Kafka's error codes if an election is not needed, or the preferred leader is down.

    A request for all partitions omits those that need no election.
    """
    topic = "elected"
    create(cluster, topic)
    move(cluster, topic, [2, 3, 4])
    settle(cluster, topic)

    def elect(kind: int, *partitions: int) -> dict[int, int]:
        named = [{"topic": topic, "partitions": list(partitions)}]
        answer = ask(cluster, "elect_leaders", 2, election_type=kind, topic_partitions=named, timeout_ms=20_000)
        assert answer.error_code == ErrorCode.none
        return {one.partition_id: one.error_code for one in answer.replica_election_results[0].partition_result}

    wait_until(lambda: elect(PREFERRED, 0) == {0: ErrorCode.election_not_needed})
    assert elect(UNCLEAN, 0, 7) == {0: ErrorCode.election_not_needed, 7: ErrorCode.unknown_topic_or_partition}
    cluster.kill(2)
    wait_until(lambda: elect(PREFERRED, 0) == {0: ErrorCode.preferred_leader_not_available})
    cluster.start(2)
    wait_until(lambda: elect(PREFERRED, 0)[0] in (ErrorCode.none, ErrorCode.election_not_needed))
    wait_until(lambda: describe(cluster.nodes[0].kafka, topic).partitions[0].leader_id == 2)

    def codes_of_all() -> set[int]:
        answer = ask(cluster, "elect_leaders", 2, election_type=PREFERRED, topic_partitions=None, timeout_ms=20_000)
        return {one.error_code for result in answer.replica_election_results for one in result.partition_result}

    wait_until(lambda: codes_of_all() <= {ErrorCode.none})  # once those of other topics are in sync again
