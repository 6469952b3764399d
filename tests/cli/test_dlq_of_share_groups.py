"""Tests of replaying and discarding the dead-letter records of queues, share groups and subscriptions."""

import random
import time
from dataclasses import replace
from unittest.mock import patch

import pytest
from confluent_kafka import AcknowledgeType

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.admin.dead_letters.replay import Replay
from quorumlog.admin.errors import Refused
from quorumlog.admin.records.letters import read_letters
from quorumlog.admin.shares import Shares
from quorumlog.admin.subscriptions import control
from quorumlog.admin.subscriptions.identity import webhook_id
from quorumlog.testing import Cluster
from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.records.record import Record
from tests.cli.queueing import finish, send, worker
from tests.cli.share_group import run
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow
ACCEPT, REJECT = AcknowledgeType.ACCEPT, AcknowledgeType.REJECT
JOBS = TopicPartition("jobs", 0)


@pytest.fixture
def cluster():
    """A single-node cluster with the queue "jobs", and a share group "plain" that uses the same dead-letter topic."""
    with Cluster(nodes=1) as cluster:
        cluster.create_queue("jobs")
        letters = {"errors.deadletterqueue.topic.name": "dlq.jobs", "errors.deadletterqueue.copy.record.enable": "true"}
        cluster.configure_group("plain", {"share.auto.offset.reset": "earliest", **letters})
        yield cluster


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as admin:
        yield admin


def open_letters(admin, count):
    wait_until(lambda: len([*read_letters(admin, "dlq.jobs")]) == count, f"{count} letters", timeout_s=30)
    return [*read_letters(admin, "dlq.jobs")]


def replay(cluster, *words, status=0):
    return run(cluster, "dlq", "replay", "dlq.jobs", *words, status=status)


def test_the_original_is_redelivered_once_per_failure_also_after_an_interruption(cluster, admin, monkeypatch):
    def interrupted(*arguments, redeliver=Shares.redeliver):
        redeliver(*arguments)
        raise KeyboardInterrupt

    send(cluster, "jobs", "a", "b")
    with worker(cluster, "jobs") as consumer:
        finish(consumer, REJECT, 2)
        assert "1 record replayed" in replay(cluster, "--id", open_letters(admin, 2)[1].fields()["id"])
        assert [(job.offset(), job.delivery_count()) for job in finish(consumer, REJECT)] == [(1, 1)]
        open_letters(admin, 2)
        with monkeypatch.context() as patched:
            patched.setattr(Shares, "redeliver", interrupted)
            replay(cluster, status=1)
        assert finish(consumer, ACCEPT)[0].value() == b"a"
        assert [replay(cluster, "--output", "json")["count"] for _ in range(2)] == [2, 0]
        assert finish(consumer, ACCEPT)[0].value() == b"b"
    queue = admin.queues.describe("jobs")
    assert (queue.waiting, queue.accepted, len(cluster.records("jobs"))) == (0, 2, 2)


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("event", ["retention", "compaction", "new topic"])
def test_without_a_redelivery_only_the_queue_gets_a_copy(cluster, admin, event):
    send(cluster, "jobs", "failed", key="k")
    with worker(cluster, "jobs", "plain") as plain, worker(cluster, "jobs") as own:
        finish(plain, REJECT)
        finish(own, REJECT)
    open_letters(admin, 2)
    if event == "new topic":
        cluster.delete_topic("jobs")
        cluster.create_queue("jobs")
    send(cluster, "jobs", "other", key="k")
    if event == "retention":
        admin.topics.delete_records({JOBS: 1})
    elif event == "compaction":
        admin.configs.alter(Resource.topic("jobs"), {"cleanup.policy": "compact"})
        admin.logs.wait_for_compaction("jobs", admin.logs.compact("jobs"))
    assert "would replay 1 record to jobs" in replay(cluster, "--dry-run", status=1)
    text = replay(cluster, status=1)
    assert "1 record replayed, but 1 dead-letter record cannot" in text and "--to-source" in text
    assert open_letters(admin, 1)[0].group == "plain"
    wait_until(lambda: [one.value for one in cluster.records("jobs")[-2:]] == [b"other", b"failed"], "the copy", timeout_s=30)


@pytest.mark.extended
def test_a_copy_is_not_deduplicated_expired_or_delayed(cluster, admin):
    ignoring = {"quorumlog.delay.enable": False, "quorumlog.delay.ignore.headers": True}
    admin.configs.alter(Resource.topic("jobs"), {"quorumlog.dedup.window.ms": 3_600_000, **ignoring})
    headers = {"event-id": "e1", "until": "1000", "deliver-after-ms": "3600000", "deliver-id": "d1"}
    send(cluster, "jobs", "old", headers=headers, timestamp=round(time.time() - 7_200) * 1000)
    with worker(cluster, "jobs") as consumer:
        finish(consumer, REJECT)
        open_letters(admin, 1)
        cluster.configure_group("jobs", {"share.record.expiry.header": "until", "share.record.expiry.ms": "3600000"})
        admin.configs.alter(Resource.topic("jobs"), {"quorumlog.delay.enable": True})
        replay(cluster, "--to-source")
        assert dict(finish(consumer, ACCEPT)[0].headers()) == {"event-id": b"e1", "deliver-id": b"d1"}


@pytest.mark.extended
def test_a_refused_copy_does_not_repeat_the_others_for_a_group_that_reads_aborted_records(cluster, admin):
    send(cluster, "jobs", "small", random.Random(0).randbytes(200_000))
    with worker(cluster, "jobs", "plain") as consumer:
        finish(consumer, REJECT, 2)
        open_letters(admin, 2)
        admin.configs.alter(Resource.topic("jobs"), {"max.message.bytes": 100_000})
        for _ in range(2):
            assert "TOO_LARGE" in replay(cluster, "--to-source", status=1)
        send(cluster, "jobs", "last")
        assert [job.value() for job in finish(consumer, ACCEPT, 2)] == [b"small", b"last"]


@pytest.mark.extended
def test_copies_keep_their_webhook_id_and_other_records_cannot_take_it(cluster, admin):
    secret = control.create(admin, control.SubscriptionSpec("billing", "jobs", control.PushEndpoint("http://127.0.0.1/unused")))

    def id_of(job, secret=secret, **changes):
        record = Record(timestamp=job.timestamp()[1], key=job.key(), value=job.value(), headers=tuple(job.headers()))
        return webhook_id("billing", admin.topics.describe("jobs").id, (0, job.offset()), replace(record, **changes), [secret])

    send(cluster, "jobs", "order", headers={"type": "paid"})
    with worker(cluster, "jobs") as consumer:
        (original,) = finish(consumer, REJECT)
        for _ in range(2):
            open_letters(admin, 1)
            replay(cluster, "--to-source")
            (copy,) = finish(consumer, REJECT)
            assert id_of(copy) == id_of(original)
    for changes in ({"value": b"forged"}, {"key": b""}, {"headers": tuple(copy.headers()[1:])}, {"secret": "whsec_other"}):
        assert id_of(copy, **changes) != id_of(original)


def test_a_discarded_letter_is_not_replayed_also_after_a_restore(cluster, admin, tmp_path):
    send(cluster, "jobs", "a", "b", "c")
    with worker(cluster, "jobs") as consumer:
        finish(consumer, REJECT, 3)
    open_letters(admin, 3)
    assert "would discard 3 records" in run(cluster, "dlq", "discard", "dlq.jobs", "--dry-run")
    assert "1 record discarded" in run(cluster, "dlq", "discard", "dlq.jobs", "--record", "0:1", "--yes")
    admin.topics.delete_records({TopicPartition("dlq.jobs", 0): 1})  # so the restored letters get other offsets
    open_letters(admin, 1)
    run(cluster, "backup", "create", tmp_path / "backup")
    with Cluster(nodes=1) as restored:
        run(restored, "backup", "restore", tmp_path / "backup")
        assert "1 record replayed" in replay(restored)
        with worker(restored, "jobs") as consumer:
            assert finish(consumer, ACCEPT)[0].value() == b"c"


@pytest.mark.extended
def test_a_record_that_fails_again_after_a_reset_can_be_replayed_again(cluster, admin):
    send(cluster, "jobs", "job")
    for _ in range(2):
        admin.shares.reset("jobs", {JOBS: 0})
        with worker(cluster, "jobs") as consumer:
            finish(consumer, REJECT)
            open_letters(admin, 1)
            replay(cluster)
            assert finish(consumer, ACCEPT)[0].offset() == 0


def failed_job(cluster, admin, **fields):
    send(cluster, "jobs", "job", **fields)
    with worker(cluster, "jobs") as consumer:
        finish(consumer, REJECT)
    return open_letters(admin, 1)[0]


@pytest.mark.extended
@pytest.mark.parametrize("code", [ErrorCode.group_authorization_failed, ErrorCode.coordinator_not_available])
def test_a_copy_does_not_depend_on_groups_that_cannot_be_described(cluster, admin, code):
    failed_job(cluster, admin)
    with patch.object(Shares, "starts", side_effect=Refused(code, "another group")):
        assert "1 record replayed" in replay(cluster, "--to-source")


@pytest.mark.extended
def test_near_its_expiry_a_job_is_copied_and_another_record_causes_a_warning(cluster, admin):
    failed_job(cluster, admin, timestamp=round(time.time() - 13.5 * 86_400) * 1000)
    with worker(cluster, "jobs", "plain") as consumer:
        finish(consumer, REJECT)
    open_letters(admin, 2)
    assert "may delete 1 record" in replay(cluster)
    wait_until(lambda: len(cluster.records("jobs")) == 2, "the copy", timeout_s=30)


@pytest.mark.extended
def test_a_duplicate_of_a_replayed_dead_letter_is_not_listed(cluster, admin):
    letter = failed_job(cluster, admin)
    replay(cluster)
    send(cluster, "dlq.jobs", "job", headers=letter.message.headers())
    send(cluster, "dlq.jobs", "last")
    assert open_letters(admin, 1)[0].message.value() == b"last"


@pytest.mark.extended
def test_a_selection_without_a_match_is_reported_and_stops_no_replay(cluster, admin):
    assert "0:9: not found" in replay(cluster, "--record", "0:9")
    running = Replay(admin, "dlq.jobs")
    assert "typo: not found" in replay(cluster, "--id", "typo", status=1)
    assert "0:9: not found" in run(cluster, "dlq", "discard", "dlq.jobs", "--record", "0:9", status=1)
    assert "0 records" in run(cluster, "dlq", "discard", "dlq.jobs")
    assert running.discard([(0, 0)]) == 1


@pytest.mark.extended
def test_a_deletion_keeps_the_dead_letter_topic_of_a_group_with_only_settings(cluster, admin):
    assert admin.queues.check_delete("jobs") == ["jobs"]
