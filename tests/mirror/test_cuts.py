"""Tests of mirroring up to a cut: a set of end offsets at which no transaction is partly copied."""

import pytest

from quorumlog.admin.actions import perform
from quorumlog.admin.mirrors.status import status_of
from quorumlog.node.features.mirror.led import STOPPED_RETRY_S
from quorumlog.wire.actions import TAKE_CUT
from tests.mirror.operating import TIMEOUT_S, acl, create, data, in_transaction, on_virtual_time, run, values, wait_for, write
from tests.mirror.other_sources import KAFKA, report_level
from tests.support.waiting import wait_until


@on_virtual_time
def test_a_cut_has_only_the_topics_that_the_user_may_describe(start):
    cluster = start({"authorization": "acl", "super_users": "User:root", "allow_everyone_if_no_acl_found": True})
    for topic in ("orders", "salaries"):
        write(cluster, cluster.create_topic(topic), "a")
    acl(cluster, "bob", "read", "topic:salaries")
    topics = perform(cluster.client.transport, TAKE_CUT, None).topics
    assert topics["orders"].ends == [1] and "salaries" not in topics


@pytest.mark.slow
def test_commits_are_copied_after_the_source_has_stopped_offering_cuts(old, new, monkeypatch):
    create(new, "shop", old, "--topic", "orders", "--groups", ".*")
    wait_until(lambda: status_of(new.client, "shop").is_at_cut, "a cut", timeout_s=TIMEOUT_S)
    report_level(monkeypatch, old, KAFKA)
    in_transaction(old, "orders").commit_transaction(TIMEOUT_S)
    wait_for(new, "shop", high_watermark=5)
    assert not status_of(new.client, "shop").is_at_cut


@on_virtual_time
@pytest.mark.slow
def test_a_promotion_waits_until_a_deletion_has_followed(old, new):
    create(new, "shop", old, "--topic", "orders", "--groups", ".*", "--sync-interval", 1)
    wait_until(lambda: status_of(new.client, "shop").is_at_cut, "a cut", timeout_s=TIMEOUT_S)
    run(old, "topics", "delete-records", "orders", "--before", 2, "--yes")
    run(new, "mirror", "promote", "shop")
    assert values(new, "orders") == [(2, "c")]


@pytest.mark.extended
@pytest.mark.slow
def test_a_topic_that_the_source_has_deleted_is_reported_and_leaves_the_failover_exactly_once(old, new):
    write(old, old.create_topic("carts"), "a")
    create(new, "shop", old, "--topics", ".*", "--groups", ".*")
    old.delete_topic("carts")
    in_transaction(old, "orders").commit_transaction(TIMEOUT_S)
    wait_until(
        lambda: len(values(new, "orders")) == 4 and status_of(new.client, "shop").stop_reasons(), "a stop", timeout_s=TIMEOUT_S
    )
    wait_until(lambda: status_of(new.client, "shop").is_at_cut, "a cut", timeout_s=TIMEOUT_S)
    old.kill(1)
    wait_until(lambda: is_silent(new), "retries of all partitions", timeout_s=TIMEOUT_S)
    report = data(new, "mirror", "failover", "shop")
    assert report["is_exactly_once"] and "no topic carts any more" in str(report["may_be_missing"])


def is_silent(cluster):
    return all(copy.checked_ms_ago > 1500 * STOPPED_RETRY_S for copy in status_of(cluster.client, "shop").partitions)
