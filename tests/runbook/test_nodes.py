"""Tests of the runbook entries about nodes that are down, unreachable, slow or short of resources."""

import resource
import socket
import time
from contextlib import ExitStack

import pytest
from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.testing import Cluster, LocalCluster
from tests.chaos.slow.delays import Delays
from tests.cluster.leaders import active_controller, metric
from tests.runbook.stage import SCENARIO, change_file, commit, readiness_of, reconfigure, repeating, traffic, values_of
from tests.support.waiting import wait_until

pytestmark = SCENARIO


def freeze(cluster, node_id, seconds):
    """Pause a node's process for the given number of seconds."""
    cluster.pause(node_id)
    time.sleep(seconds)
    cluster.resume(node_id)


def test_a_crashed_node_is_started(follow):
    with LocalCluster(nodes=3) as cluster, follow("NodeDown", cluster) as operator:
        cluster.move(cluster.create_topic("orders", partitions=1), to=3)
        cluster.kill(3)
        operator.sees_alert(unhealthy=f"node 3 ({cluster.nodes[2].kafka}) is down")
        commit(cluster, "orders", b"meanwhile")

        operator.run("quorumlog cluster status", shows="down")
        cluster.start(3, wait=False)
        operator.run("quorumlog cluster health --wait 600", shows="all in sync")

        operator.sees_recovery()
        assert values_of(cluster, "orders") == [b"meanwhile"]


def test_node_missing_fires_while_a_node_is_no_scrape_target(follow):
    with LocalCluster(nodes=3) as cluster, follow("NodeMissing", cluster) as operator:
        cluster.kill(3)
        operator.set_targets(cluster.nodes[:2])
        operator.sees_alert(unhealthy="is down")

        operator.run("quorumlog cluster status", shows="down")
        cluster.start(3)
        operator.set_targets(cluster.nodes)

        operator.sees_recovery()


def test_cluster_missing_fires_while_there_are_no_scrape_targets(follow):
    with LocalCluster(nodes=1) as cluster, follow("ClusterMissing", cluster) as operator:
        operator.set_targets([])
        operator.sees_alert()

        operator.run("quorumlog cluster status", shows="up")
        operator.set_targets(cluster.nodes)

        operator.sees_recovery()


def test_a_controller_is_elected_when_the_missing_voters_run(follow):
    with LocalCluster(nodes=3) as cluster, follow("NoActiveController", cluster) as operator:
        cluster.move(cluster.create_topic("orders", partitions=1, replicas=1), to=[1])
        cluster.kill(2)
        cluster.kill(3)
        operator.sees_alert(unhealthy="the cluster has no quorum")
        commit(cluster, "orders", b"without a quorum")

        operator.run("quorumlog cluster status", status=1, shows="no quorum")
        wait_until(lambda: readiness_of(cluster, 1)[0] == 503)
        cluster.start(2, wait=False)
        cluster.start(3)

        operator.sees_recovery()
        cluster.create_topic("payments")
        assert values_of(cluster, "orders") == [b"without a quorum"]


def test_the_controller_stays_with_higher_timeouts(follow):
    with LocalCluster(nodes=3) as cluster, follow("ControllerChangesOften", cluster, range_s=20, scrape_s=3) as operator:

        def freezing_the_controller():
            return repeating(lambda: freeze(cluster, active_controller(cluster), 1.5), pause_s=1)

        with freezing_the_controller():
            operator.sees_alert()
            operator.sees("quorumlog_starved == 1")

        reconfigure(cluster, **operator.read_settings())

        with freezing_the_controller():
            operator.sees_no_alert(quiet_s=20)
        operator.sees_recovery()


def test_a_node_is_not_starved_with_higher_timeouts(follow):
    with LocalCluster(nodes=1) as cluster, follow("NodeStarved", cluster) as operator:
        with repeating(lambda: freeze(cluster, 1, 0.7), pause_s=2):
            operator.sees_alert()
        assert "this node ran" in cluster.log(1)

        reconfigure(cluster, **operator.read_settings())

        with repeating(lambda: freeze(cluster, 1, 0.7), pause_s=2):
            operator.sees_no_alert(quiet_s=8)
        operator.sees_recovery()


@pytest.mark.needs("cc")
def test_a_fenced_node_returns_when_the_network_is_repaired(follow, tmp_path):
    delays = Delays(tmp_path / "delays")
    with LocalCluster(nodes=3, node_command=delays.node_command) as cluster, follow("NodeFenced", cluster) as operator:
        cut_off = cluster.controller() % 3 + 1
        cluster.move(cluster.create_topic("orders", partitions=1), to=cut_off)
        cluster.kill(cut_off)  # a node that is cut off while it runs does not learn that it is fenced
        cluster.start(cut_off, wait=False)
        wait_until((tmp_path / "delays" / str(cluster.pid(cut_off))).exists)
        delays.set(cluster.pid(cut_off), link_s=10)
        operator.sees("sum_over_time(quorumlog_broker_fenced[8s]) > 4")  # each start is fenced for a moment
        operator.sees_alert(unhealthy=f"node {cut_off}")

        status, explanation = readiness_of(cluster, cut_off)
        assert status == 503, explanation
        delays.set(cluster.pid(cut_off))

        operator.sees_recovery()
        commit(cluster, "orders", b"later")


def test_a_wrong_peer_address_is_named_until_it_is_corrected(follow):
    with LocalCluster(nodes=4) as cluster, follow("LinkBroken", cluster) as operator, socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        wrong = f"127.0.0.1:{unused.getsockname()[1]}"
        node = cluster.nodes[3]
        settings = node.config_file.read_text()
        cluster.stop(4)
        change_file(node, peer_advertised=wrong)
        cluster.start(4)
        operator.sees_alert(unhealthy="cannot reach node 4")

        operator.run("quorumlog cluster health", status=1, shows=f"node 1 cannot reach node 4 at {wrong}")
        cluster.stop(4)
        node.config_file.write_text(settings)
        cluster.start(4)

        operator.sees_recovery()


def test_health_warns_of_a_voter_that_advertises_a_wrong_address_and_works_at_its_old_one():
    with LocalCluster(nodes=3) as cluster, socket.socket() as unused, Admin(cluster.bootstrap_servers) as admin:
        unused.bind(("127.0.0.1", 0))
        wrong = f"127.0.0.1:{unused.getsockname()[1]}"
        voter = cluster.controller() % 3 + 1
        cluster.stop(voter)
        change_file(cluster.nodes[voter - 1], peer_advertised=wrong)
        cluster.start(voter)
        expected = f"node {voter}: the quorum has refused its peer_advertised, {wrong}"
        wait_until(lambda: any(warning.startswith(expected) for warning in check_health(admin).warnings), timeout_s=60)


@pytest.mark.needs("cc")
def test_a_slow_node_is_named_until_its_disk_is_fast(follow, tmp_path):
    delays = Delays(tmp_path / "delays")
    with LocalCluster(nodes=3, node_command=delays.node_command) as cluster, follow("NodeSlow", cluster) as operator:
        slow = cluster.controller() % 3 + 1
        cluster.move(cluster.create_topic("orders", partitions=1), to=cluster.controller())
        with traffic(cluster, "orders"):
            delays.set(cluster.pid(slow), sync_s=0.7)
            operator.sees_alert(unhealthy=f"node {slow} is slow")

            operator.run("quorumlog cluster health", status=1, shows="for it to acknowledge records")
            delays.set(cluster.pid(slow))

            operator.sees_recovery()


def test_a_node_has_enough_descriptors_with_a_higher_limit(follow):
    with LocalCluster(nodes=1) as cluster, follow("FewFileDescriptors", cluster) as operator, ExitStack() as connections:
        (node,) = cluster.nodes
        host, _, port = node.kafka.rpartition(":")

        def connect_clients():
            for _ in range(200):
                connections.enter_context(socket.create_connection((host, int(port))))

        limit = int(metric(node.http, "process_open_fds")) + 230
        resource.prlimit(cluster.pid(1), resource.RLIMIT_NOFILE, (limit, limit))
        connect_clients()
        operator.sees_alert()
        operator.sees("quorumlog_connections >= 200")

        cluster.restart(1)  # with the higher limit of this process
        connections.close()
        connect_clients()

        operator.sees_recovery()
        operator.sees("quorumlog_connections >= 200")


def test_a_finding_without_an_alert_of_its_own_is_described_by_health(follow):
    with LocalCluster(nodes=1) as cluster, follow("NodeFinding", cluster) as operator:
        cluster.create_topic("reminders", configs={"quorumlog.delay.enable": "true", "quorumlog.delay.waiting.max": 1})
        with Producer({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0}) as producer:
            producer.produce("reminders", b"later", headers={"deliver-after-ms": "3600000"})
            assert producer.flush(30) == 0
        operator.sees_alert(unhealthy="delayed records are refused")

        operator.run("quorumlog cluster health", status=1, shows="quorumlog.delay.waiting.max")
        operator.do("configs", "alter", "topic", "reminders", "--set", "quorumlog.delay.waiting.max=10")

        operator.sees_recovery()


def test_a_corrected_clock_needs_no_restart(follow):
    with Cluster(nodes=3) as cluster, follow("A clock is wrong", cluster) as operator:
        commit(cluster, cluster.create_topic("orders", partitions=1, configs={"retention.ms": 3_600_000}), b"kept")
        wrong = cluster.leader("orders")
        cluster.step_clock(wrong, seconds=86_400)
        operator.sees_alert(unhealthy=f"the clock of node {wrong} is")

        operator.run("quorumlog cluster health", status=1, shows="ahead of")
        cluster.step_clock(wrong, seconds=-86_400)

        operator.sees_recovery()
        assert "resume" in cluster.log(wrong)
        assert values_of(cluster, "orders") == [b"kept"]
