"""Tests of queues from creation to deletion, with confluent-kafka workers."""

import gc
from types import SimpleNamespace

import pytest
from confluent_kafka import AcknowledgeType, Producer

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.configs import Kind, Resource
from quorumlog.admin.dead_letters.replay import Replay
from quorumlog.admin.errors import AdminError, Refused
from quorumlog.testing import Cluster
from quorumlog.testing.sharing import borrowed
from quorumlog.wire.codes import ApiKey, ErrorCode
from tests.cli.queueing import finish, send, worker
from tests.cli.share_group import receive, run
from tests.cluster.listeners import cluster_with
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


def described(cluster, *fields):
    queue = run(cluster, "queues", "describe", "jobs", "--output", "json")
    return [queue[field] for field in fields]


def test_an_operator_sees_the_jobs_ends_their_locks_and_deletes_the_queue():
    with Cluster() as cluster:
        run(cluster, "queues", "create", "jobs")
        send(cluster, "jobs", "quick", "hangs")
        assert [(one["name"], one["waiting"]) for one in run(cluster, "queues", "list", "--output", "json")] == [("jobs", 2)]
        with worker(cluster, "jobs") as first:
            assert len(finish(first, AcknowledgeType.ACCEPT)) == 1
            assert list(receive(first)) == [1]
            assert "job 0:1 has run for" in run(cluster, "queues", "describe", "jobs")
            assert "would unlock 1 job" in run(cluster, "queues", "unlock", "jobs", "--record", "0:1", "--dry-run")
            *counts, (lock,) = described(cluster, "waiting", "running", "accepted", "locks")
            assert counts == [0, 1, 1]
            assert "offset 0 is not locked" in run(cluster, "queues", "unlock", "jobs", "--record", "0:0", status=1)
            assert "no lock of member" in run(cluster, "queues", "unlock", "jobs", "--member", "other", status=1)
            run(cluster, "queues", "unlock", "jobs", f"--member={lock['member']}")
            with worker(cluster, "jobs") as second:
                assert receive(second)[1].delivery_count() == 2
                run(cluster, "queues", "unlock", "jobs", "--record", "0:1", "--reject")
            wait_until(lambda: [one.value for one in cluster.records("dlq.jobs")] == [b"hangs"], "the letter", timeout_s=30)
            assert "stop its workers" in run(cluster, "queues", "delete", "jobs", "--yes", status=1)
        run(cluster, "queues", "create", "jobs")
        assert described(cluster, "accepted", "dead") == [1, 1], "a second creation resets nothing"
        assert run(cluster, "queues", "delete", "jobs", "--dry-run", "--output", "json")["topics"] == ["jobs", "dlq.jobs"]
        run(cluster, "queues", "delete", "jobs", "--yes")
        wait_until(lambda: cluster.topics() == [], "the deletion", timeout_s=30)
        assert run(cluster, "groups", "list", "--output", "json") == []


def test_a_running_job_blocks_safe_to_stop_only_for_a_drained_node():
    with Cluster() as cluster:
        send(cluster, cluster.create_queue("jobs"), "long")
        with worker(cluster, "jobs") as consumer:
            job, node = receive(consumer)[0], cluster.leader("jobs", 0)
            assert f"nodes drain {node}" in run(cluster, "cluster", "safe-to-stop", str(node), "--wait", "30")
            for drained in map(str, (node, node % 3 + 1)):
                run(cluster, "nodes", "drain", drained, "--yes")
                assert "1 queue worker" in run(cluster, "cluster", "safe-to-stop", drained, status=1)
            consumer.acknowledge(job, AcknowledgeType.ACCEPT)
            assert not any(consumer.commit_sync(30).values())
            assert run(cluster, "cluster", "safe-to-stop", str(node), "--output", "json") == {"safe": True, "reasons": []}


@pytest.mark.extended
def test_a_job_that_has_ended_at_the_new_leader_does_not_block_safe_to_stop():
    with Cluster() as cluster:
        send(cluster, cluster.create_queue("jobs"), "hangs")
        with worker(cluster, "jobs") as consumer:
            receive(consumer)
            run(cluster, "nodes", "drain", node := str(cluster.leader("jobs", 0)), "--yes")
            run(cluster, "queues", "unlock", "jobs", "--record", "0:0", "--reject")
            assert "can be stopped" in run(cluster, "cluster", "safe-to-stop", node, "--wait", "30")


@pytest.mark.extended
def test_a_node_that_is_not_the_coordinator_accepts_worker_heartbeats():
    def heartbeat(epoch, topics=None):
        body = {"group_id": "jobs", "member_id": "a", "member_epoch": epoch, "subscribed_topic_names": topics}
        return admin.transport.send(ApiKey.SHARE_GROUP_HEARTBEAT, body, node=other)

    with Cluster() as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_queue("jobs", partitions=2)
        other = admin.transport.coordinators(["jobs"])["jobs"] % 3 + 1
        joined = heartbeat(0, ["jobs"])
        assert list(joined.assignment.topic_partitions[0].partitions) == [0, 1]
        answers = [heartbeat(epoch) for epoch in (joined.member_epoch, 99, -1)]
        assert [one.error_code for one in answers] == [0, ErrorCode.fenced_member_epoch, 0]
        assert (answers[0].assignment, admin.queues.describe("jobs").workers) == (None, 0)


@pytest.mark.extended
def test_a_refused_creation_makes_nothing():
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        topics = [cluster.create_topic("dlq.taken"), cluster.create_topic("orders")]
        admin.groups.commit("billing", {TopicPartition("orders", 0): 0})
        cluster.configure_group("tuned", {"share.backoff.ms": "7"})
        for words, reason in {
            "orders": "topic 'orders' exists with other settings",
            "taken": "topic 'dlq.taken' exists",
            "billing": "is a consumer group",
            "tuned": "share.backoff.ms is 7, not 2000",
            "jobs --job-timeout 2h": "share.record.lock.duration.ms",
            "jobs --retention 0s": "must be above 0",
            "a/b": "a/b",
            "x" * 248: "249",
        }.items():
            assert reason in run(cluster, "queues", "create", *words.split(), status=1)
        assert "queue 'orders'" in run(cluster, "queues", "delete", "orders", "--yes", status=1)
        assert cluster.topics() == topics


@pytest.mark.extended
def test_delayed_and_aborted_jobs_do_not_count_as_waiting():
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        send(cluster, cluster.create_queue("jobs"), *"abcde", headers={"deliver-after-ms": "4000000"})
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": "t"})
        producer.init_transactions()
        for end in (producer.abort_transaction, producer.commit_transaction):
            producer.begin_transaction()
            producer.produce("jobs", "job")
            assert producer.flush(30) == 0
            end()
        wait_until(lambda: described(cluster, "waiting") == [1], "the committed job", timeout_s=30)
        admin.topics.delete_records({TopicPartition("jobs", 0): -1})
        assert "deleted:     up to " in run(cluster, "queues", "describe", "jobs")


@pytest.mark.extended
def test_an_interrupted_creation_is_finished(monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    with Cluster(nodes=1) as cluster:
        with monkeypatch.context() as patch:
            patch.setattr("quorumlog.admin.shares.Shares.reset", interrupt)
            run(cluster, "queues", "create", "jobs", status=1)
        send(cluster, "jobs", "early")
        run(cluster, "queues", "create", "jobs")
        assert described(cluster, "waiting") == [1]


def test_a_queue_follows_prefixes_and_limits_but_no_default_that_loses_jobs():
    settings = {"errors_deadletterqueue_topic_name_prefix": "dead-", "authorization": "acl", "super_users": "User:ANONYMOUS"}
    with Cluster(nodes=1, settings=settings) as cluster, Admin(cluster.bootstrap_servers) as admin:
        tenant = {"prefix": "shop.", "retention.ms.max": 86_400_000, "topic.retention.bytes": 10**7}
        admin.configs.alter(Resource(Kind.TENANT, "shop"), tenant | {"topic.cleanup.policy": "compact,delete"})
        assert (admin.queues.create("jobs"), admin.queues.create("shop.jobs")) == ("dead-jobs", "shop.dead-jobs")
        for topic, limit_ms in {"jobs": -1, "dead-jobs": -1, "shop.jobs": 86_400_000, "shop.dead-jobs": 86_400_000}.items():
            wanted = {"cleanup.policy": "delete", "retention.bytes": "-1", "retention.ms": str(limit_ms)}
            assert wanted.items() <= admin.configs.of_topic(topic).items()


@pytest.mark.extended
def test_a_limit_of_partitions_must_have_room_for_both_topics():
    settings = {"authorization": "acl", "super_users": "User:ANONYMOUS"}
    with Cluster(nodes=1, settings=settings) as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.configs.alter(Resource(Kind.TENANT, "shop"), {"prefix": "shop.", "partitions.max": 3})
        with pytest.raises(Refused, match=r"needs 4 partitions.*partitions\.max"):
            admin.queues.create("shop.jobs", partitions=3)
        assert cluster.topics() == []
        for _ in range(2):
            assert admin.queues.create("shop.jobs", partitions=2) == "shop.dlq.jobs"


@pytest.mark.extended
def test_tests_that_share_a_cluster_can_use_one_name_with_other_options():
    with Cluster() as cluster:
        for attempts in (2, 3):
            with borrowed(cluster):
                send(cluster, cluster.create_queue("jobs", attempts=attempts, partitions=3), "job")
                assert described(cluster, "attempts", "waiting") == [attempts, 1]


@pytest.mark.extended
@pytest.mark.process
def test_the_user_of_a_tenant_needs_no_acl():
    with cluster_with({"SECURED": "SASL_PLAINTEXT"}, nodes=1, super_users="User:ANONYMOUS") as cluster:
        with Admin(cluster.bootstrap_servers) as admin:
            admin.users.create("ann", "secret")
        run(cluster, "tenants", "create", "shop", "--user", "ann")
        secured = SimpleNamespace(bootstrap_servers=cluster.bootstrap("SECURED"))
        login = ("-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.username=ann", "-Xsasl.password=secret")
        run(secured, "queues", "create", "shop.jobs", *login)
        send(cluster, "shop.jobs", "job")
        with worker(cluster, "shop.jobs") as consumer:
            for words in (["replay"], ["replay", "--to-source"], ["discard"]):
                finish(consumer, AcknowledgeType.REJECT)
                wait_until(lambda: run(secured, "dlq", "list", "--output", "json", *login), "the letter", timeout_s=30)
                assert "1 record" in run(secured, "dlq", *words, "shop.dlq.jobs", *login)
        assert "shop.jobs" in run(secured, "queues", "list", *login)
        with Admin(cluster.bootstrap_servers) as admin:
            of_operator = Replay(admin, "shop.dlq.jobs")
            run(secured, "dlq", "replay", "shop.dlq.jobs", *login)
            with pytest.raises(AdminError, match=r"(?i)fenced|epoch"):
                of_operator.discard([(0, 0)])
            del of_operator  # its producer would create its topics in the next cluster that gets this port
            gc.collect()
        assert "shop.dlq.jobs stays" in run(secured, "queues", "delete", "shop.jobs", *login)


@pytest.mark.extended
def test_a_queue_without_delays_grows_without_the_search_for_cancellations():
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_queue("jobs", has_delays=False)
        admin.topics.add_partitions("jobs", 2)
        assert admin.configs.of_topic("jobs")["quorumlog.delay.cancel.by.key"] == "false"
