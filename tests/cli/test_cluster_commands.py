"""Tests of the cluster commands on in-memory nodes, with missing permissions, restarts and stalled operations."""

import json
from dataclasses import fields

import pytest
from confluent_kafka import Producer

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.acls import CLUSTER_NAME, Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.diagnosis.health import Health, check_health
from quorumlog.admin.waiting import Stalled
from quorumlog.cli.cluster.top import measurements
from quorumlog.testing import Cluster
from tests.support.waiting import wait_until

REFUSED = """
    topics create other; topics delete orders; topics alter orders --config retention.ms=1; topics grow orders 2
    topics delete-records orders --before end; topics compact orders --wait; topics reassign orders --to 1 --wait
    topics reassign orders --to 1 --throttle 5; topics reassign orders --cancel; topics reassignments
    topics elect; topics elect orders
    configs describe topic orders; configs describe broker 1; configs describe broker --all-brokers; configs describe group g
    configs alter topic orders --set retention.ms=1; configs alter broker --all-brokers --delete log.retention.ms
    cluster explain orders:0; cluster events; cluster safe-to-stop 1; disk usage
    quorum describe; quorum add 4 --yes; quorum remove 1 --yes; quorum replace 1 4 --yes; quorum alter 1 127.0.0.1:1
    features upgrade 8 --yes; balance plan; balance run --wait; balance status; balance stop
    nodes list; nodes drain 1; nodes undrain 1; nodes decommission 1; nodes delete 1
    partitions hot orders; partitions verify orders --wait; topics describe secret
    transactions describe t; transactions list --partition orders; transactions find-hanging
    transactions abort orders:0 --start-offset 0
"""
ALLOWED = """
    topics list; topics describe orders; cluster status; cluster health --allow-unchecked; cluster top --once --interval 0.5
    features describe; transactions list
"""


def commands(text):
    return [words.strip() for line in text.strip().splitlines() for words in line.split(";")]


@pytest.fixture(scope="module")
def restricted():
    """The bootstrap servers of a cluster in which the client may only describe the topic `orders`."""

    def rule(kind, name, operation, principal="User:other"):
        return Acl(kind, PatternType.LITERAL, name, principal, "*", operation, Permission.ALLOW)

    with Cluster(1, settings={"authorization": "acl", "allow_everyone_if_no_acl_found": True}) as cluster:
        cluster.create_topic("orders", partitions=1)
        with Admin(cluster.bootstrap_servers) as admin:
            cluster_rule = rule(ResourceType.CLUSTER, CLUSTER_NAME, Operation.ALL)
            others = [
                rule(kind, "*", Operation.ALL) for kind in (ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID)
            ]
            put_record(cluster)
            admin.acls.create([rule(ResourceType.TOPIC, "orders", Operation.DESCRIBE, "User:ANONYMOUS"), *others, cluster_rule])
        yield cluster.bootstrap_servers


def put_record(cluster):
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    producer.produce("orders", b"x")
    assert producer.flush(30) == 0


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("words", commands(REFUSED))
def test_a_missing_permission_gives_one_error_message(run, restricted, words):
    result = run(*words.split(), "--bootstrap-server", restricted, "--timeout", 10)
    assert (result.exit_code, type(result.exception)) == (1, SystemExit), result.output
    assert result.output.count("Error: ") == 1 and "AUTHORIZATION_FAILED" in result.output, result.output


@pytest.mark.parametrize("words", commands(ALLOWED))
def test_what_needs_no_further_permission_works(run, restricted, words):
    result = run(*words.split(), "--bootstrap-server", restricted)
    assert result.exit_code == 0, result.output


def test_a_bundle_names_the_parts_that_are_not_permitted(run, restricted, tmp_path):
    result = run("support-bundle", tmp_path / "a.zip", "--bootstrap-server", restricted)
    assert result.exit_code == 0 and "not available: quorum, disks, broker_settings, topic_settings" in result.output


@pytest.mark.extended
@pytest.mark.slow
def test_top_and_health_outlive_a_rolling_restart_and_an_outage():
    with Cluster() as cluster, Admin(cluster.bootstrap_servers, timeout_s=1) as admin:
        cluster.create_topic("orders", partitions=3)
        reports = measurements(admin, 0.01)

        def reports_all_nodes():
            return not isinstance(report := next(reports), AdminError) and len(report.nodes) == 3

        assert reports_all_nodes()
        for nodes in ([1], [2], [3], [1, 2, 3]):
            for node in nodes:
                cluster.kill(node)
            assert isinstance(next(reports), AdminError) or len(nodes) == 1
            assert not check_health(admin).healthy
            cluster.heal()
            wait_until(lambda: check_health(admin).healthy)
            admin.moves.elect()
            wait_until(reports_all_nodes)


@pytest.mark.extended
def test_health_names_a_wrong_clock_until_it_is_corrected():
    with Cluster() as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.step_clock(2, seconds=-3600.5)
        cluster.advance(0)
        wait_until(lambda: not check_health(admin).healthy)
        (reason,) = check_health(admin).reasons
        assert reason.startswith("the clock of node 2 is 3600 s behind those of other nodes")
        cluster.heal()
        wait_until(lambda: check_health(admin).healthy)


@pytest.mark.extended
def test_a_move_that_does_not_progress_ends_the_wait(run, monkeypatch):
    monkeypatch.setattr("quorumlog.cli.topics.moves.STALLED_S", 0.1)
    with Cluster() as cluster:
        at = ("--bootstrap-server", cluster.bootstrap_servers)
        cluster.create_topic("orders", partitions=1, replicas=1)
        put_record(cluster)
        other = 1 + cluster.leader("orders", 0) % 3
        cluster.fill_disk(other)
        ended = run("topics", "reassign", "orders", "--to", other, "--wait", *at)
        assert ended.exit_code == 1 and "nothing was copied for 0.1 s" in ended.output, ended.output
        assert [row["to"] for row in json.loads(run("topics", "reassignments", "--output", "json", *at).output)] == [[other]]


def test_a_request_that_no_replica_meets_ends_the_wait():
    with Cluster(1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.topics.create("prices", partitions=1, configs={"cleanup.policy": "compact"})
        for start, wait in (
            (admin.logs.compact, admin.logs.wait_for_compaction),
            (admin.logs.verify, admin.logs.wait_for_verification),
        ):
            first, second = start("prices"), start("prices")
            assert [one.node for one in wait("prices", first)] == [1], "a later request satisfies an earlier one"
            with pytest.raises(Stalled, match="such as prices-0 on node 1"):
                wait("prices", second + 1, stalled_s=0.1)


def test_a_cluster_that_does_not_answer_is_not_healthy(run):
    """`cluster health` exits with 1 and the reason if no node responds, and refuses `--wait` together with `--watch`."""
    result = run("cluster", "health", "--bootstrap-server", "127.0.0.1:1")
    assert result.exit_code == 1 and "not healthy:\n- no node answers" in result.output
    result = run("cluster", "health", "--bootstrap-server", "127.0.0.1:1", "--output", "json")
    report = json.loads(result.stdout)
    assert result.exit_code == 1 and report["healthy"] is False
    assert report.keys() >= {field.name for field in fields(Health)}
    assert run("cluster", "health", "--wait", 1, "--watch").exit_code == 2


def test_an_unknown_topic_is_one_line(run, mock_cluster):
    """`partitions hot` prints a one-line error for an unknown topic, and exits with 1."""
    result = run("partitions", "hot", "nothing", "--bootstrap-server", mock_cluster)
    assert result.exit_code == 1 and result.output.count("\n") == 1, result.output
