"""Tests that `cluster health` names what it has not checked, hides what the user may not see, and sends few requests."""

import json
from collections import Counter

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.admin.connection import Connection
from quorumlog.admin.diagnosis import node_findings
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.admin.errors import Unavailable
from quorumlog.cli.main import quorumlog
from quorumlog.node.reports.findings import NodeFindings
from quorumlog.testing import Cluster
from tests.support.waiting import wait_until

OPEN = {"authorization": "acl", "allow_everyone_if_no_acl_found": "true"}


def run(cluster, command):
    return CliRunner().invoke(quorumlog, f"{command} -b {cluster.bootstrap_servers}", catch_exceptions=False)


def allow(cluster, user, operation, resource):
    """Create an ACL, which takes each other permission on that resource from everyone."""
    assert run(cluster, f"acls create --user {user} --operation {operation} --resource {resource}").exit_code == 0


def test_three_idle_nodes_get_at_most_21_requests(monkeypatch):
    """All requests count but those that open a connection."""
    sent = []
    send = Connection.send

    def counting(connection, request, timeout_s):
        sent.append(request.api.name)
        return send(connection, request, timeout_s)

    with Cluster(nodes=3) as cluster:
        cluster.create_topic("orders", partitions=3)
        assert run(cluster, "cluster health --wait 30").exit_code == 0
        monkeypatch.setattr(Connection, "send", counting)
        assert run(cluster, "cluster health").output == "healthy: 3 nodes, 3 partitions, all in sync\n"
        assert len(sent) <= 21, Counter(sent)


@pytest.mark.parametrize(("operation", "subject"), [("describe", "clocks"), ("describe-configs", "the quorum")])
def test_a_missing_permission_is_named_and_is_not_healthy(operation, subject):
    with Cluster(nodes=1, settings=OPEN) as cluster:
        allow(cluster, "ANONYMOUS", operation, "cluster")
        result = run(cluster, "cluster health")
        verdict, *lines = result.output.splitlines()
        assert result.exit_code == 1 and verdict.startswith("not fully checked:")
        assert all(line.startswith("not checked: ") for line in lines) and subject in result.output
        accepted = run(cluster, "cluster health --allow-unchecked --output json")
        assert (accepted.exit_code, json.loads(accepted.stdout)["healthy"]) == (0, False)


def test_a_queue_that_the_user_may_not_examine_is_named():
    with Cluster(nodes=1, settings=OPEN) as cluster:
        assert run(cluster, "queues create images").exit_code == 0
        assert run(cluster, "cluster health --wait 30").exit_code == 0
        allow(cluster, "ANONYMOUS", "describe", "group:images")
        result = run(cluster, "cluster health")
        assert result.exit_code == 1 and "not checked: the workers of queues" in result.output


def test_a_node_without_findings_is_named_and_its_disk_is_still_checked(monkeypatch):
    async def as_in_the_last_release(_findings, _question):
        return None

    monkeypatch.setattr(NodeFindings, "_report", as_in_the_last_release)
    with Cluster(nodes=1) as cluster:
        result = run(cluster, "cluster health")
        assert result.exit_code == 1 and "of node 1: its version is too old" in result.output
        assert run(cluster, "cluster health --allow-unchecked").exit_code == 0
        cluster.fill_disk(1)
        result = run(cluster, "cluster health --allow-unchecked")
        assert result.exit_code == 1 and "node 1 refuses records" in result.output


def test_a_check_that_fails_is_a_fault(monkeypatch):
    def time_out(*_arguments, **_options):
        raise Unavailable("no answer in time")

    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.fail("DescribeLogDirs", "UNKNOWN_SERVER_ERROR")
        assert check_health(admin).reasons == [
            "the growth of the disks cannot be checked: there is no description of the disk of node 1"
        ]
        monkeypatch.setattr(node_findings, "read_reports", time_out)
        assert check_health(admin).reasons == [
            "node 1 does not report the state of its clock, logs and limits: no answer in time"
        ]
        assert run(cluster, "cluster health --allow-unchecked").exit_code == 1


def test_a_finding_about_a_hidden_topic_counts_without_its_name():
    with Cluster(nodes=1, settings=OPEN) as cluster, Admin(cluster.bootstrap_servers) as admin:
        with Producer({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0}) as producer:
            for topic in ("public", "secret"):
                cluster.create_topic(topic, configs={"quorumlog.delay.enable": "true", "quorumlog.delay.waiting.max": 1})
                producer.produce(topic, b"later", partition=0, headers={"deliver-after-ms": "3600000"})
            assert producer.flush(30) == 0
        allow(cluster, "owner", "read", "topic:secret")
        health = check_health(admin)
        assert sorted(health.reasons) == [
            "1 partition at quorumlog.delay.waiting.max (delayed records are refused): public-0",
            "node 1 has the finding full-delays; its details may name topics or groups that this user may not describe",
        ]
        assert "secret" not in run(cluster, "cluster health --output json").output


def test_a_hidden_partition_that_is_not_whole_counts_without_its_name():
    with Cluster(nodes=3, settings=OPEN) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_topic("secret", partitions=1)
        allow(cluster, "owner", "read", "topic:secret")
        health = check_health(admin)
        assert health.healthy and any("lack the topics that this user may not describe" in text for text in health.warnings)
        cluster.stop(cluster.controller() % 3 + 1)
        reason = "a topic that this user may not describe has a partition that is under-replicated, or without a leader"
        wait_until(lambda: reason in check_health(admin).reasons)


@pytest.mark.slow
def test_a_survivor_that_closes_its_connections_says_that_it_has_no_quorum():
    with Cluster(nodes=3) as cluster:
        cluster.kill(1)
        cluster.kill(2)
        with Admin(cluster.nodes[2].kafka, needs_quorum=False) as admin:
            wait_until(lambda: "no quorum" in "".join(check_health(admin).reasons))
        for api, times in (("DescribeQuorum", 1), ("Metadata", None)):
            cluster.drop(api, times=times)
            with Admin(cluster.nodes[2].kafka, needs_quorum=False, timeout_s=0.1) as admin:
                assert check_health(admin).reasons[0].startswith("the cluster has no quorum")
