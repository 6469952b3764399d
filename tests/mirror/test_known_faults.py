"""Tests of mirrors in situations where the mirroring tools of other systems have failed."""

import pytest

from quorumlog.admin import Admin, TopicPartition
from quorumlog.testing import Cluster
from tests.mirror.operating import TIMEOUT_S, create, data, producer_of, run, values, wait_for, write
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow
PLACE = TopicPartition("t", 0)


@pytest.fixture
def old():
    with Cluster() as cluster:
        cluster.create_topic("t")
        yield cluster


@pytest.fixture
def new():
    with Cluster() as cluster:
        yield cluster


@pytest.fixture
def there(old):
    with Admin(old.bootstrap_servers, timeout_s=60) as admin:
        yield admin


@pytest.fixture
def here(new):
    with Admin(new.bootstrap_servers, timeout_s=60) as admin:
        yield admin


def fill(cluster, count, size=1, **options):
    producer = producer_of(cluster, **{"linger.ms": 100, "batch.num.messages": 7})
    for _ in range(count):
        producer.produce("t", "x" * size, **options)
    assert producer.flush(TIMEOUT_S) == 0


def wait_for_log(admin, start, end):
    wait_until(
        lambda: admin.topics.watermarks([PLACE])[PLACE] == (start, end), f"the log is {start} to {end}", timeout_s=TIMEOUT_S
    )


def committed(admin):
    found = admin.groups.commits(["g"])["g"].get(PLACE)
    return found and found.offset


def pause(new):
    run(new, "mirror", "pause", "m")
    wait_for(new, "m", state="paused")


@pytest.mark.extended
def test_the_start_follows_exactly_on_each_replica_and_without_new_records(old, new, there, here):
    fill(old, 300)
    create(new, "m", old, "--topic", "t")
    wait_for_log(here, 0, 300)
    new.move("t", to=new.leader("t") % 3 + 1)
    there.topics.delete_records({PLACE: 100})
    for node in (1, 2, 3):
        wait_for_log(here, 100, 300)
        new.move("t", to=node)
    pause(new)
    there.topics.delete_records({PLACE: 300})
    run(new, "mirror", "resume", "m")
    wait_for_log(here, 300, 300)


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("reason", ["before they were copied", "created it again"])
def test_what_the_source_loses_during_a_pause_stops_the_partition(old, new, there, here, reason):
    write(old, "t", "a")
    create(new, "m", old, "--topic", "t")
    wait_for_log(here, 0, 1)
    pause(new)
    if reason == "created it again":
        old.delete_topic("t")
        old.create_topic("t")
    fill(old, 10)
    there.topics.delete_records({PLACE: 5 if reason == "before they were copied" else 0})
    run(new, "mirror", "resume", "m")
    wait_until(lambda: reason in run(new, "cluster", "health", status=None).output, reason, timeout_s=TIMEOUT_S)
    wait_for(new, "m", state="stopped")
    assert values(new, "t") == [(0, "a")]


def test_no_group_is_beyond_the_end_after_a_failover(old, new, there, here):
    fill(old, 500, size=1000)
    there.groups.commit("g", {PLACE: 500})
    create(new, "m", old, "--topic", "t", "--groups", "g", "--throttle", 1000)
    wait_until(lambda: committed(here), "the group has an offset", timeout_s=TIMEOUT_S)
    (copy,) = data(new, "mirror", "failover", "m", "--rehearsal")["partitions"]
    assert copy["lag_records"] > 0
    assert committed(here) <= len(values(new, "t")) < 500


@pytest.mark.extended
def test_an_emptied_partition_keeps_its_offsets_and_old_timestamps_are_accepted(old, new, there, here):
    fill(old, 500)
    there.groups.commit("g", {PLACE: 500})
    there.topics.delete_records({PLACE: 500})
    create(new, "m", old, "--topic", "t", "--groups", "g")
    wait_for_log(here, 500, 500)
    wait_until(lambda: committed(here) == 500, "the group is at the end", timeout_s=TIMEOUT_S)
    pause(new)
    run(old, "configs", "alter", "topic", "t", "--set", "retention.ms=-1")
    fill(old, 1, timestamp=1_000_000)
    run(old, "configs", "alter", "topic", "t", "--set", "message.timestamp.before.max.ms=1000")
    run(new, "mirror", "resume", "m")
    run(new, "mirror", "promote", "m")
    assert values(new, "t") == [(500, "x")]


@pytest.mark.extended
def test_offsets_follow_while_the_only_bootstrap_server_is_down(old, new, there, here):
    fill(old, 100)
    victim = old.coordinator("g")
    there.groups.commit("g", {PLACE: 10})
    words = ("--source", old.nodes[victim - 1].kafka, "--topic", "t", "--groups", "g", "--sync-interval", 0.1)
    run(new, "mirror", "create", "m", *words)
    wait_until(lambda: committed(here) == 10, "the first offset", timeout_s=TIMEOUT_S)
    old.kill(victim)
    there.groups.commit("g", {PLACE: 20})
    wait_until(lambda: committed(here) == 20, "the second offset", timeout_s=TIMEOUT_S)


@pytest.mark.extended
def test_the_offsets_of_a_lagging_group_follow_after_a_restart(old, new, there, here):
    fill(old, 100)
    there.groups.commit("g", {PLACE: 10})
    create(new, "m", old, "--topic", "t", "--groups", "g")
    wait_until(lambda: committed(here) == 10, "the first offset", timeout_s=TIMEOUT_S)
    for node in (1, 2, 3):
        new.restart(node)
    there.groups.commit("g", {PLACE: 20})
    wait_until(lambda: committed(here) == 20, "the second offset", timeout_s=TIMEOUT_S)


@pytest.mark.extended
def test_a_frozen_source_holds_up_neither_a_restart_nor_a_failover(old, new, here):
    write(old, "t", "a")
    create(new, "m", old, "--topic", "t", "--groups", "g")
    wait_for_log(here, 0, 1)
    for node in (1, 2, 3):
        old.pause(node)
    new.restart(new.leader("t"))
    run(new, "mirror", "pause", "m")
    run(new, "mirror", "failover", "m")
    assert write(new, "t", "b") == []
    assert [value for _, value in values(new, "t")] == ["a", "b"]


def test_each_partition_accepts_producers_when_a_promotion_returns(old, new):
    old.create_topic("wide", partitions=200)
    create(new, "m", old, "--topic", "wide")
    run(new, "mirror", "promote", "m")
    producer, errors = producer_of(new), []
    for number in range(200):
        producer.produce("wide", "x", partition=number, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(TIMEOUT_S) == 0
    assert errors == [None] * 200
