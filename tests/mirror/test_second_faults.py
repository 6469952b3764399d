"""Tests that standbys and backups give safe advice when a second fault precedes a disaster."""

from dataclasses import replace

import pytest

from quorumlog.admin.backup.create import TORN
from quorumlog.admin.mirrors import ending
from quorumlog.admin.mirrors.status import Copy, MirrorStatus, resource_of, status_of
from tests.mirror.operating import TIMEOUT_S, data, in_transaction, on_virtual_time, run, standby, wait_for, write
from tests.support.waiting import wait_until


@pytest.mark.extended
@pytest.mark.slow
def test_a_backup_of_a_standby_has_its_records_and_warns_of_torn_transactions(old, new, tmp_path):
    standby(new, old)
    wait_for(new, "shop", high_watermark=3)
    warning = f"{TORN}: a mirror writes orders"
    assert warning in run(new, "backup", "create", tmp_path).stderr
    assert warning in run(old, "backup", "restore", tmp_path, "--prefix", "restored-").stderr
    assert len(old.records("restored-orders")) == 3
    run(new, "mirror", "failover", "shop", "--rehearsal")
    assert TORN not in run(new, "backup", "create", tmp_path).stderr


@pytest.mark.extended
@pytest.mark.slow
def test_a_restore_names_outdated_topics_and_all_that_are_in_its_way(old, new, tmp_path):
    old.create_topic("mails", partitions=1)
    run(old, "backup", "create", tmp_path)
    old.delete_topic("mails")
    old.create_topic("mails", partitions=1)
    run(old, "backup", "create", tmp_path, status=1)
    notes = run(new, "backup", "restore", tmp_path, "--dry-run").stderr
    assert "mails: the backup lacks what was written after" in notes and "--generation 1 " in notes
    assert "lacks" not in run(new, "backup", "restore", tmp_path, "--dry-run", "--generation", 1).stderr
    new.create_topic("mails", partitions=2)
    write(new, new.create_topic("orders"), "early")
    refusal = run(new, "backup", "restore", tmp_path, status=1).stderr
    assert all(words in refusal for words in ("'mails' exists with 2", "'orders' exists and is not empty", "stop the clients"))


@on_virtual_time
@pytest.mark.slow
def test_an_empty_primary_follows_its_standby_only_after_the_failover(old, new, start):
    standby(new, old)
    empty = start()
    new.client.configs.alter(resource_of("shop"), {"bootstrap.servers": empty.bootstrap_servers})
    wait_until(lambda: status_of(new.client, "shop").source_change, timeout_s=TIMEOUT_S)
    assert "`quorumlog mirror failover shop` against the source" in standby(empty, new, status=1).output
    assert "--accept-new-source" not in run(new, "mirror", "failover", "shop").output
    standby(empty, new)


@on_virtual_time
@pytest.mark.slow
def test_the_report_of_a_failover_does_not_advise_deleting_the_last_copy(old, new):
    old.create_topic("carts")
    standby(new, old)
    old.delete_topic("carts")
    old.delete_topic("orders")
    old.create_topic("orders")
    problems = ("topic carts: the source has no such topic", "topic orders: the source has created it again")
    wait_until(lambda: all(problem in str(status_of(new.client, "shop").problems) for problem in problems), timeout_s=TIMEOUT_S)
    assert "mirror alter" not in str(ending.obstacles(status_of(new.client, "shop")))
    report = str(data(new, "mirror", "failover", "shop", "--rehearsal")["may_be_missing"])
    assert all(problem in report for problem in problems) and "delete it" not in report


def test_a_reason_of_many_partitions_does_not_hide_another():
    copies = [Copy("orders", number, "stopped", "recreated", 0, 0, 0, 0, 0, 0) for number in range(30)]
    copies.append(replace(copies[0], topic="prices", reason="truncated"))
    common, rare = MirrorStatus("shop", "running", "", {}, copies, [], {}, [], 0, 0).stop_reasons()
    assert common.startswith("orders-0 has stopped: recreated (also orders-1, ")
    assert rare == "prices-0 has stopped: truncated"


@pytest.mark.extended
def test_a_backup_of_mirrored_transactions_needs_consent(old, new, tmp_path):
    in_transaction(old, "orders").commit_transaction(TIMEOUT_S)
    standby(new, old)
    wait_for(new, "shop", high_watermark=5)
    assert f"- {TORN}: a mirror writes orders" in run(new, "backup", "create", tmp_path, status=1).stderr
