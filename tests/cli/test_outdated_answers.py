"""Tests that a confirmed command applies to what its question has shown, while the cluster is in use."""

import click
import pytest

from quorumlog.admin import Admin, Changed, ErrorCode, NotFound, Refused, TopicPartition, previews
from quorumlog.admin.configs import ALL_BROKERS, Configs, Resource
from quorumlog.admin.pins import TopicPins
from quorumlog.testing import Cluster
from tests.cli.queueing import send
from tests.cli.share_group import run
from tests.support.waiting import wait_until

HOUR = {"deliver-after-ms": "3600000"}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as running:
        yield running


@pytest.fixture(scope="module")
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as connected:
        yield connected


@pytest.fixture
def during_question(monkeypatch):
    """A function that gives the commands a terminal, at which the user agrees after a given function has run."""

    def install(meanwhile):
        monkeypatch.setattr("quorumlog.cli.options._has_terminal", lambda: True)
        monkeypatch.setattr(click, "confirm", lambda *_, **__: meanwhile())

    return install


def make_due(cluster, admin, queue):
    cluster.advance(3_601)
    wait_until(lambda: admin.queues.describe(queue).waiting == 1)


def test_a_purge_keeps_the_jobs_that_arrive_during_the_question(cluster, admin, during_question):
    def send_both(key):
        send(cluster, queue, "due", key=key)
        send(cluster, queue, "delayed", key=key, headers=HOUR)

    queue = cluster.create_queue()
    send_both("shown")
    during_question(lambda: send_both("later"))
    assert "discarded 2 jobs" in run(cluster, "queues", "purge", queue)
    assert ([record.key for record in admin.delays.records(queue)], admin.queues.pending(queue)) == (["later"], 2)


def test_a_purge_does_not_report_a_job_that_became_due_during_the_question(cluster, admin, during_question):
    queue = cluster.create_queue()
    send(cluster, queue, "delayed", headers=HOUR)
    during_question(lambda: make_due(cluster, admin, queue))
    output = run(cluster, "queues", "purge", queue, status=1)
    assert "discarded 0 jobs" in output and "1 job was not discarded" in output


def test_a_purge_without_a_question_discards_a_job_that_becomes_due(cluster, admin, monkeypatch):
    queue = cluster.create_queue()
    send(cluster, queue, "delayed", headers=HOUR)
    monkeypatch.setattr("quorumlog.cli.queues.confirm_action", lambda *_, **__: make_due(cluster, admin, queue) or True)
    assert "discarded 1 job " in run(cluster, "queues", "purge", queue, "--yes")
    assert admin.queues.pending(queue) == 0


def test_the_deletion_of_a_queue_keeps_a_topic_that_it_has_not_shown(cluster, admin, during_question):
    queue = cluster.create_queue()
    setting = "errors.deadletterqueue.topic.name"
    cluster.configure_group("neighbour", {setting: f"dlq.{queue}"})
    during_question(lambda: admin.configs.alter(Resource.group("neighbour"), {setting: None}))
    assert "so it was left as it is" in run(cluster, "queues", "delete", queue, status=1)
    assert admin.topics.find(f"dlq.{queue}")


@pytest.mark.parametrize("words", ["delete-offsets {0} --topic {0}:0", "reset {0} --topic {0}:0 --to earliest"])
@pytest.mark.parametrize(("committed", "status"), [(1, 0), (0, 1)])
def test_only_a_commit_in_a_named_partition_outdates_an_answer(cluster, admin, during_question, words, committed, status):
    name = cluster.create_topic(partitions=2)
    admin.groups.commit(name, {TopicPartition(name, 0): 0, TopicPartition(name, 1): 0})
    during_question(lambda: admin.groups.commit(name, {TopicPartition(name, committed): 1}))
    output = run(cluster, "groups", *words.format(name).split(), status=status)
    assert ("so it was left as it is" in output) == bool(status)


def test_the_progress_of_a_balance_is_no_change_of_the_settings(admin, monkeypatch):
    before = previews.of_settings(admin, ALL_BROKERS)
    settings = previews.values_of(admin.configs.describe(ALL_BROKERS))
    monkeypatch.setattr(previews, "values_of", lambda _: settings | {"quorumlog.balance.moving": "orders-0:2"})
    assert previews.of_settings(admin, ALL_BROKERS) == before


@pytest.mark.slow
def test_a_move_outdates_neither_a_growth_nor_the_move_of_another_partition(during_question):
    with Cluster(nodes=2) as cluster:
        topic = cluster.create_topic(partitions=2, replicas=1)
        during_question(lambda: cluster.move(topic, 1, to=[3 - cluster.leader(topic, 1)]))
        assert f"{topic}-0: " in run(cluster, "topics", "reassign", f"{topic}:0", "--to", 1)
        run(cluster, "topics", "grow", topic, 3)


@pytest.mark.slow
def test_a_decommission_takes_no_replica_from_a_topic_that_it_has_not_named(during_question):
    with Cluster(nodes=4, settings={"authorization": "acl", "super_users": "User:ANONYMOUS"}) as cluster:
        run(cluster, "tenants", "create", "shop")
        during_question(lambda: cluster.create_topic("shop.all", partitions=1, replicas=4))
        assert "so it was left as it is" in run(cluster, "nodes", "decommission", 4, status=1)


def test_the_offsets_of_a_queue_are_not_deleted(cluster):
    queue = cluster.create_queue()
    for words in (["delete", queue], ["delete-offsets", queue, "--topic", queue]):
        assert "belongs to a queue" in run(cluster, "groups", *words, "--yes", status=1)


def test_a_group_that_may_be_a_queue_is_deleted_only_with_consent(cluster, admin, monkeypatch):
    def refuse(*_, **__):
        raise Refused(ErrorCode.group_authorization_failed)

    queue = cluster.create_queue()
    admin.shares.reset("ordinary", {TopicPartition(queue, 0): 0})
    monkeypatch.setattr(Configs, "describe", refuse)
    for words in (["delete-offsets", queue, "--topic", queue], ["delete", queue]):
        assert "may belong to a queue" in run(cluster, "groups", *words, "--yes", status=1)
    assert "deleted" in run(cluster, "groups", "delete", queue, "--allow-loss")
    assert "deleted" in run(cluster, "groups", "delete", "ordinary")


def test_partitions_that_cannot_be_counted_are_named(cluster):
    topic = cluster.create_topic(partitions=1)
    send(cluster, topic, "kept")
    cluster.fail("ListOffsets", "UNKNOWN_SERVER_ERROR", times=100, topic=topic)
    refusal = run(cluster, "topics", "delete-records", topic, "--before", "end", "--yes", status=1)
    assert f"{topic}-0 cannot be counted" in refusal
    assert f"all records of {topic}-0" in run(cluster, "topics", "delete", topic, "--dry-run")
    cluster.heal()
    assert len(cluster.records(topic)) == 1


def test_a_topic_that_is_replaced_during_a_call_is_changed_and_not_found(cluster, admin):
    topic = cluster.create_topic()
    pins = TopicPins(admin.transport)
    assert not pins.replaced([topic])
    cluster.delete_topic(topic)
    error = pins.replaced([cluster.create_topic(topic)])[topic]
    assert isinstance(error, Changed) and isinstance(error, NotFound)


def test_no_way_creates_a_user_that_is_named_like_a_principal(admin):
    for create in (
        lambda: admin.users.create("*", "secret", replace=True),
        lambda: admin.users.alter_credentials("*", {"SCRAM-SHA-512": ("secret", 4_096)}),
    ):
        with pytest.raises(ValueError, match="cannot be named"):
            create()
