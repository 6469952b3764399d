"""Tests of `groups explain` on staged faults: each raises only its own alarm, and similar healthy groups raise none."""

from contextlib import closing

import pytest
from confluent_kafka import Consumer

from quorumlog.admin import Admin
from quorumlog.admin.diagnosis import commits, groups_explained
from quorumlog.admin.diagnosis.causes import partition_findings
from quorumlog.admin.diagnosis.explain import read_facts
from quorumlog.admin.diagnosis.groups import describe_group, summaries
from quorumlog.admin.retry import poll
from quorumlog.admin.sharing.locked import release
from quorumlog.testing import Cluster
from tests.admin.situations.stage import SituationBuilder
from tests.cli.share_group import run

pytestmark = pytest.mark.slow
DELAYED = {"deliver-after-ms": "3600000"}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1, settings={"group_initial_rebalance_delay_ms": 0}) as running:
        yield running


@pytest.fixture
def stage(cluster, monkeypatch):
    monkeypatch.setattr(groups_explained, "WATCH_S", 0)
    with Admin(cluster.bootstrap_servers) as admin, SituationBuilder(cluster, admin) as made:
        yield made


def verdict(stage):
    """Explain the group, and return the kinds of its alarms, or "healthy" with the kind of the first finding.

    A question mark follows each kind that is a guess.
    """
    return verdict_of(stage.explain().reasons)


def verdict_of(findings):
    def word(one):
        return one.kind + "?" * bool(one.guess)

    return ", ".join(word(one) for one in findings if one.is_alarm) or f"healthy: {word(findings[0])}"


def backlog(stage, partitions=1, *, has_member=True):
    """Create a topic in which the group committed 3 of 10 records per partition ten minutes ago."""
    stage.topic(partitions)
    with stage.earlier():
        if has_member:
            stage.join()
        for partition in range(partitions):
            stage.write(10, partition)
            stage.commit(3, partition)


# --- an offset that stands still


def test_a_deadlocked_member_that_sends_heartbeats_is_reported_as_stuck(stage):
    backlog(stage)
    assert verdict(stage) == "stuck?"
    report = run(stage.cluster, "groups", "explain", stage.name, "--output", "json")
    first = report["details"][0]
    assert "hangs" not in first["observed"] and "hangs" in first["guess"]
    assert report["findings"][0].startswith(f"{first['observed']} Guess: ")
    assert (first["partitions"], report["members"][0]["assigned"]) == ([f"{stage.name}-0"], [f"{stage.name}:0"])


@pytest.mark.extended
def test_a_member_that_commits_the_same_offset_again_is_reported_as_stuck(stage):
    backlog(stage)
    stage.commit(3)
    assert verdict(stage) == "stuck?"


def test_a_member_that_catches_up_with_old_records_is_healthy(stage):
    backlog(stage)
    stage.commit(4)
    assert verdict(stage) == "healthy: slowest"


@pytest.mark.extended
def test_the_first_record_after_an_idle_period_raises_no_alarm(stage):
    backlog(stage)
    with stage.earlier():
        stage.commit(10)
    stage.write(1)
    assert verdict(stage) == "healthy: slowest"


@pytest.mark.extended
def test_a_partition_that_stays_paused_is_reported_as_stuck(stage):
    backlog(stage, 2)
    stage.commit(10, 0)
    assert verdict(stage) == "stuck?"
    assert stage.explain().reasons[0].partitions == [stage.place(1)]


@pytest.mark.extended
def test_a_busy_member_with_a_hot_key_is_healthy(stage):
    backlog(stage, 2)
    stage.write(500, 0, key="hot")
    stage.commit(5, 0)
    assert verdict(stage) == "healthy: busy?"


@pytest.mark.extended
def test_a_stuck_partition_is_reported_although_another_has_a_recent_backlog(stage):
    backlog(stage, 2)
    with stage.earlier(20):
        stage.write(5, 1)
    stage.commit(12, 1)
    assert verdict(stage) == "stuck?"


@pytest.mark.extended
def test_a_repeated_commit_in_a_short_window_is_no_progress(stage, monkeypatch):
    monkeypatch.setattr(commits, "SEARCHED", 2)
    backlog(stage)
    stage.commit(3)
    stage.commit(3)
    assert "Whether it advances is not known" in stage.explain().findings[0]
    stage.commit(4)
    assert stage.explain().group.partitions[0].advances


@pytest.mark.extended
def test_a_new_record_with_an_old_event_time_raises_no_alarm(stage, monkeypatch):
    def commit_while_watched(*arguments, **options):
        stage.commit(11)
        return poll(*arguments, **options)

    backlog(stage)
    with stage.earlier():
        stage.commit(10)
        stage.write(1)
    monkeypatch.setattr(groups_explained, "poll", commit_while_watched)
    assert verdict(stage) == "healthy: fine"


def test_a_crash_loop_at_one_record_is_reported_as_stuck(stage):
    backlog(stage)
    with stage.earlier(300):
        stage.leave("a")
        stage.join("b")
        stage.leave("b")
    stage.join("c")
    assert verdict(stage) == "stuck?"


@pytest.mark.extended
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_consumer_that_starts_after_a_deployment_is_healthy(stage, protocol):
    def start():
        settings = {"group.id": stage.name, "group.protocol": protocol, "enable.auto.commit": False}
        consumer = Consumer({"bootstrap.servers": stage.cluster.bootstrap_servers, **settings})
        consumer.subscribe([stage.name])
        return closing(consumer)

    backlog(stage, has_member=False)
    with stage.earlier(300), start() as old:
        old.commit(old.poll(30), asynchronous=False)
    with start() as new:
        assert new.poll(30).offset() == 4
        assert verdict(stage) == "healthy: starting?"


@pytest.mark.extended
def test_a_new_group_that_begins_at_the_log_end_is_healthy(stage):
    stage.topic()
    with stage.earlier():
        stage.write(10)
        stage.join()
    assert verdict(stage) == "healthy: slowest"
    assert "have begun at the end" in stage.explain().reasons[1].guess


# --- members


def test_a_backlog_without_members_raises_an_alarm(stage):
    backlog(stage)
    stage.leave()
    assert verdict(stage) == "no_members?"


@pytest.mark.extended
def test_a_job_that_assigns_its_partitions_itself_is_healthy(stage):
    backlog(stage, has_member=False)
    stage.commit(8)
    assert verdict(stage) == "healthy: no_members?"


@pytest.mark.extended
def test_delayed_records_that_are_not_due_do_not_count_as_lag(stage):
    stage.topic(configs={"quorumlog.delay.enable": "true"})
    with stage.earlier():
        stage.commit(0)
        stage.write(3, headers=DELAYED)
    assert (verdict(stage), stage.explain().group.lag) == ("healthy: fine", 0)


@pytest.mark.extended
def test_lag_on_an_unsubscribed_topic_is_reported_as_not_owned(stage):
    other = SituationBuilder(stage.cluster, stage.admin)
    backlog(other, has_member=False)
    stage.topic()
    stage.admin.groups.commit(stage.name, {other.place(): 3})
    stage.join()
    assert verdict(stage) == "not_owned?"
    assert "delete its offsets" in stage.explain().findings[0]


@pytest.mark.extended
def test_a_standby_member_raises_no_alarm(stage):
    stage.topic()
    stage.join("a")
    stage.join("b")
    stage.heartbeat("a")
    assert verdict(stage) == "healthy: idle_members"


@pytest.mark.extended
def test_a_member_that_does_not_revoke_its_partitions_raises_a_rebalance_alarm(stage):
    backlog(stage, 2)
    with stage.earlier(200):
        stage.join("b")
    assert verdict(stage) == "rebalance?, stuck?"


@pytest.mark.extended
def test_a_group_that_is_scaling_out_is_healthy(stage):
    backlog(stage, 2)
    stage.commit(5, 0)
    stage.commit(5, 1)
    stage.join("b")
    assert verdict(stage) == "healthy: rebalance"


# --- transactions and retention


def test_a_producer_that_died_in_a_transaction_raises_an_alarm(stage):
    backlog(stage)
    with stage.earlier(300):
        stage.commit(10)
        stage.transaction(3)
    assert verdict(stage) == "transaction?"


@pytest.mark.extended
def test_a_transaction_that_has_just_begun_raises_no_alarm(stage):
    backlog(stage)
    stage.commit(10)
    stage.transaction(3)
    assert verdict(stage) == "healthy: transaction?"


@pytest.mark.extended
def test_a_read_uncommitted_consumer_is_healthy_during_a_long_transaction(stage):
    backlog(stage)
    with stage.earlier(300):
        stage.transaction(3)
    stage.commit(13)
    assert verdict(stage) == "healthy: fine"


@pytest.mark.extended
def test_a_read_uncommitted_consumer_that_hangs_past_an_open_transaction_is_stuck(stage):
    stage.topic()
    with stage.earlier():
        stage.join()
        stage.transaction(1)
        stage.write(10)
        stage.commit(5)
    assert (verdict(stage), stage.explain().group.lag) == ("stuck?", 6)


@pytest.mark.extended
def test_markers_and_aborted_records_do_not_count_as_lag(stage):
    stage.topic()
    with stage.earlier():
        stage.join()
        stage.end(stage.transaction(3).commit_transaction)
        stage.end(stage.transaction(5).abort_transaction)
        stage.commit(3)
    stage.admin.groups.commit("behind", {stage.place(): 1})
    assert verdict(stage) == "healthy: fine"
    listed = {one.group: one.lag for one in summaries(stage.admin)}
    assert [(listed[group], describe_group(stage.admin, group).lag) for group in (stage.name, "behind")] == [(0, 0), (2, 2)]
    stage.cluster.fail("DescribeConfigs", "INVALID_REQUEST")
    assert describe_group(stage.admin, "behind").lag == 9, "without the report, offsets count"


def test_deleting_unread_records_raises_an_alarm(stage):
    backlog(stage)
    stage.commit(4)
    stage.admin.topics.delete_records({stage.place(): 8})
    assert verdict(stage) == "deleted?"


@pytest.mark.extended
def test_deleting_only_an_unread_marker_raises_no_alarm(stage):
    stage.topic()
    stage.end(stage.transaction(3).commit_transaction)
    stage.commit(3)
    stage.admin.topics.delete_records({stage.place(): 4})
    assert verdict(stage) == "healthy: deleted?"


@pytest.mark.extended
def test_a_committed_offset_beyond_the_log_end_raises_an_alarm(stage):
    backlog(stage)
    stage.commit(5_000)
    assert verdict(stage) == "ahead?"


# --- queues


def test_a_queue_with_jobs_and_no_workers_raises_an_alarm(stage):
    stage.queue()
    stage.write(3)
    assert verdict(stage) == "no_members"


@pytest.mark.extended
def test_an_idle_queue_with_only_delayed_jobs_is_healthy(stage):
    stage.queue(has_delays=True)
    stage.write(3, headers=DELAYED)
    assert (verdict(stage), stage.explain().group.lag) == ("healthy: fine", 0)


@pytest.mark.extended
@pytest.mark.parametrize(("timeout_s", "expected"), [(200, "old_lock?"), (900, "healthy: old_lock")])
def test_an_old_job_lock_raises_an_alarm_only_near_the_job_timeout(timeout_s, expected):
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin, SituationBuilder(cluster, admin) as stage:
        stage.queue(job_timeout_ms=timeout_s * 1000)
        stage.write(1)
        stage.take_job(worker := stage.worker())
        for _ in range(8):
            cluster.advance(20)
            worker.heartbeat()
        assert verdict(stage) == expected


@pytest.mark.extended
@pytest.mark.parametrize(("outcome", "expected"), [(release(), "blocking_key"), (None, "healthy: blocking_key")])
def test_a_blocked_key_raises_an_alarm_only_if_its_job_has_failed(stage, outcome, expected):
    stage.queue(is_ordered=True, backoff_ms=600_000)
    stage.write(3, key="customer")
    stage.take_job(stage.worker(), outcome)
    assert verdict(stage) == expected


@pytest.mark.extended
def test_deleting_unprocessed_jobs_raises_an_alarm(stage):
    stage.queue()
    stage.write(3)
    stage.admin.topics.delete_records({stage.place(): 3})
    assert verdict(stage) == "deleted"


# --- nodes


def test_a_stopped_node_raises_alarms_until_it_restarts():
    with Cluster(nodes=3) as cluster, Admin(cluster.bootstrap_servers) as admin, SituationBuilder(cluster, admin) as stage:
        stage.topic(2)
        stage.commit(0)
        node = min({1, 2, 3} - {cluster.controller(), cluster.coordinator(stage.name)})
        cluster.move(stage.name, 0, to=[node])
        cluster.stop(node)
        cluster.advance(30)
        assert verdict(stage) == "no_leader"
        assert verdict_of(partition_findings(read_facts(admin, stage.place(0)))) == "no_leader, node_down, last_replica"
        assert verdict_of(partition_findings(read_facts(admin, stage.place(1)))) == "out_of_sync"
        cluster.heal()
        assert verdict_of(partition_findings(read_facts(admin, stage.place(1)))) == "healthy: whole"
