"""Tests of a switch between two clusters: fences, clients that stay behind, and tails that are set aside."""

import time
from contextlib import closing
from unittest.mock import patch

import pytest
from confluent_kafka import Consumer, KafkaException
from kafka import KafkaAdminClient

from quorumlog.admin import Admin, AdminError, Refused, TopicPartition
from quorumlog.admin.actions import perform
from quorumlog.admin.mirrors import reversal
from quorumlog.admin.mirrors.status import TAIL_PREFIX, resource_of
from quorumlog.admin.producing import produce_batch
from quorumlog.wire.actions import ACTIONS, DELETE_IDLE_GROUPS, LIST_IDLE_GROUPS, TAKE_CUT, TRUNCATE_TOPIC, Action, TopicEnds
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.records.record import Record, build_batch
from tests.mirror.operating import (
    TIMEOUT_S,
    acl,
    create,
    data,
    in_transaction,
    on_virtual_time,
    producer_of,
    read,
    run,
    standby,
    values,
    wait_for,
    write,
)
from tests.support.waiting import wait_until

ORDERS = TopicPartition("orders", 0)
REFUSED = ["POLICY_VIOLATION"]
OPEN_TO_ALL = {"authorization": "acl", "super_users": "User:root", "allow_everyone_if_no_acl_found": True}


def wait_for_health(cluster, words):
    """Wait until a reason or a warning has these words, and return whether the cluster is healthy then."""
    wait_until(lambda: words in str(data(cluster, "cluster", "health", status=None)), words, timeout_s=TIMEOUT_S)
    return data(cluster, "cluster", "health", status=None)["healthy"]


def tails(cluster):
    return sorted(name for name in cluster.client.topics.all() if name.startswith(TAIL_PREFIX))


def lose_primary(old, new, *uncopied):
    """Fail over from a killed primary that has these records alone, and start it again."""
    wait_for(new, "shop", lag_records=0)
    run(new, "mirror", "pause", "shop")
    assert write(old, "orders", *uncopied) == []
    old.kill(1)
    run(new, "mirror", "failover", "shop")
    old.start(1)
    wait_for_health(old, "is fenced")


@on_virtual_time
def test_a_promotion_fences_the_primary_until_it_follows(old, new):
    standby(new, old)
    assert "primary of the standby shop" in run(old, "mirror", "list").output
    assert data(new, "mirror", "promote", "shop")["fences_source"]
    old.restart(1)
    assert write(old, "orders", "late") == write(old, old.create_topic("fresh"), "late") == REFUSED
    assert write(old, old.create_topic("_own"), "local") == []
    with pytest.raises(AdminError, match="POLICY_VIOLATION"):
        old.client.groups.commit("billing", {ORDERS: 1})
    assert wait_for_health(old, "former primary")
    standby(old, new, "--truncate", "--yes")
    assert write(old, "orders", "late") == REFUSED and not tails(old)
    run(old, "mirror", "promote", "shop")
    assert (write(old, "orders", "back"), write(new, "orders", "late")) == ([], REFUSED)


@pytest.mark.slow
@on_virtual_time
def test_an_old_primary_is_fenced_and_its_records_are_reported_and_set_aside(old, new):
    topic_id = old.client.topics.describe("orders").id
    standby(new, old)
    lose_primary(old, new, "lost", "too")
    assert write(old, "orders", "late") == REFUSED
    assert not wait_for_health(old, "2 offsets that the new primary lacks (orders-0 from offset 3 to 4)")
    assert wait_for_health(new, "2 offsets that this cluster lacks: orders-0 from offset 3 to 4")
    write(new, "orders", "d")
    assert "set aside 2 records of orders" in standby(old, new, "--truncate", "--yes").output
    (tail,) = tails(old)
    assert values(old, tail) == [(0, "lost"), (1, "too")]
    wait_until(lambda: values(old, "orders") == values(new, "orders"), "the copy", timeout_s=TIMEOUT_S)
    assert old.client.topics.describe("orders").id == topic_id
    assert wait_for_health(old, tail)
    wait_until(lambda: not data(new, "cluster", "health")["warnings"], "no warning", timeout_s=TIMEOUT_S)


@pytest.mark.extended
@on_virtual_time
def test_the_records_of_a_topic_that_was_never_copied_are_set_aside(old, new):
    write(old, old.create_topic("deleted"), "copied")
    old.create_topic("kept")
    standby(new, old)
    wait_for(new, "shop", lag_records=0)
    run(new, "mirror", "pause", "shop")
    write(old, old.create_topic("young"), "only here")
    run(new, "mirror", "failover", "shop", "--rehearsal")
    new.delete_topic("deleted")
    old.delete_topic("orders")
    write(old, old.create_topic("orders"), "again")
    wait_for_health(new, "2 offsets that this cluster lacks: orders-0 from offset 0 to 0, young-0 from offset 0 to 0")
    standby(old, new, "--truncate", "--yes")
    assert [values(old, tail) for tail in tails(old)] == [[(0, "again")], [(0, "only here")]]


@pytest.mark.slow
@on_virtual_time
def test_an_interrupted_reversal_keeps_the_topics_read_only_and_must_be_repeated(old, new):
    standby(new, old)
    lose_primary(old, new, "lost")
    with patch.object(reversal, "set_tails_aside", side_effect=KeyboardInterrupt):
        standby(old, new, "--truncate", "--yes", status=None)
    assert write(old, "orders", "late") == REFUSED
    assert not wait_for_health(old, "has not finished with orders")
    assert "repeat" in run(old, "mirror", "resume", "shop", status=1).output
    standby(old, new, "--truncate", "--yes")
    assert [values(old, tail) for tail in tails(old)] == [[(0, "lost")]]


@pytest.mark.extended
@on_virtual_time
def test_the_records_of_an_added_partition_are_set_aside(old, new):
    standby(new, old)
    run(new, "mirror", "failover", "shop", "--rehearsal")
    run(old, "topics", "grow", "orders", 2, "--no-keep-order")
    produce_batch(
        old.client.transport, TopicPartition("orders", 1), build_batch([Record(timestamp=0, key=None, value=b"added")]), leader=1
    )
    assert "restart the clients" in standby(old, new, "--truncate", "--yes").output
    (tail,) = tails(old)
    assert old.client.topics.watermarks([TopicPartition(tail, 1)])[TopicPartition(tail, 1)].end == 1
    assert len(old.client.topics.describe("orders").partitions) == 1


@pytest.mark.extended
@on_virtual_time
def test_no_group_keeps_a_position_in_a_truncated_tail(old, new):
    create(new, "move", old, "--topic", "orders")
    run(new, "mirror", "promote", "move")
    write(old, "orders", "late", "later")
    write(new, "orders", "d", "e", "f")
    old.client.groups.commit("ahead", {ORDERS: 5})
    old.client.groups.commit("behind", {ORDERS: 3})
    old.client.shares.reset("workers", {ORDERS: 5})
    create(old, "back", new, "--topic", "orders", "--truncate", "--yes")
    commits = old.client.groups.commits(["ahead", "behind"])
    assert not commits["ahead"] and commits["behind"][ORDERS].offset == 3
    assert old.client.shares.starts(["workers"])["workers"][ORDERS].offset == 3


@pytest.mark.extended
@on_virtual_time
def test_of_two_primaries_only_the_later_one_says_which_must_follow(old, new):
    standby(new, old)
    run(new, "mirror", "promote", "shop")
    standby(old, new)
    wait_for(old, "shop", lag_records=0)
    old.kill(1)
    run(new, "mirror", "unpair", "shop", "--yes")
    time.sleep(5)
    assert "not fenced yet" not in str(data(new, "cluster", "health"))
    new.kill(1)
    old.start(1)
    run(old, "mirror", "failover", "shop", "--rehearsal")
    new.start(1)
    wait_for_health(new, f"the cluster at {old.bootstrap_servers} has taken over from this one")
    wait_for_health(old, "--discard-takeover")


@pytest.mark.extended
@on_virtual_time
def test_the_mirror_of_an_earlier_takeover_does_not_speak_for_a_new_standby(old, new):
    for follower, leader in ((new, old), (old, new)):
        standby(follower, leader)
        run(follower, "mirror", "promote", "shop")
    run(new, "mirror", "standby", "second", "--source", old.bootstrap_servers, "--sync-interval", 0.1)
    for _ in range(20):
        assert write(old, "orders", "d") == []
        time.sleep(0.3)
    run(new, "mirror", "promote", "second")
    time.sleep(5)
    assert write(old, "orders", "late") == REFUSED


@pytest.mark.slow
@on_virtual_time
def test_a_fenced_cluster_is_not_promoted(old, new):
    standby(new, old)
    run(new, "mirror", "promote", "shop")
    create(old, "back", new, "--topic", "orders")
    assert "mirror unpair shop" in run(old, "mirror", "promote", "back", status=1).output
    run(old, "mirror", "unpair", "shop", "--yes")
    run(old, "mirror", "promote", "back")
    assert write(old, "orders", "d") == []


@pytest.mark.sampled(every=2)
@on_virtual_time
@pytest.mark.parametrize("words", [("failover", "--rehearsal"), ("promote", "--rehearsal")])
def test_a_rehearsal_never_fences_the_primary(old, new, words):
    standby(new, old)
    run(new, "mirror", words[0], "shop", *words[1:])
    assert wait_for_health(old, "two primaries") and wait_for_health(new, "two primaries")
    assert write(old, "orders", "real") == write(new, "orders", "rehearsed") == []
    standby(new, old, "--truncate", "--yes", "--discard-takeover")
    wait_until(lambda: values(new, "orders") == values(old, "orders"), "the copy", timeout_s=TIMEOUT_S)
    assert not tails(new) and not data(old, "cluster", "health")["warnings"]


@on_virtual_time
def test_a_failover_beside_a_working_primary_needs_a_choice(old, new):
    standby(new, old)
    for words in (("--yes",), ("--allow-loss",)):
        assert "give --fence, or --rehearsal" in run(new, "mirror", "failover", "shop", *words, status=1).output
    assert (write(old, "orders", "d"), write(new, "orders", "early")) == ([], REFUSED)
    run(new, "mirror", "failover", "shop", "--fence")
    wait_for_health(old, "is fenced")
    assert (write(old, "orders", "late"), write(new, "orders", "e")) == (REFUSED, [])


@on_virtual_time
def test_a_failover_beside_a_working_source_that_has_no_fence_needs_consent(old, new):
    create(new, "move", old, "--topic", "orders")
    assert "both clusters would accept" in run(new, "mirror", "failover", "move", "--yes", status=1).output
    assert write(new, "orders", "early") == REFUSED
    run(new, "mirror", "failover", "move", "--allow-loss")
    assert write(new, "orders", "d") == []


@pytest.mark.extended
@on_virtual_time
def test_a_repeated_failover_fences_a_working_primary_and_an_operator_can_lift_that(old, new):
    standby(new, old)
    run(new, "mirror", "failover", "shop", "--rehearsal")
    run(new, "mirror", "failover", "shop", "--fence")
    wait_for_health(old, "is fenced")
    run(old, "mirror", "unpair", "shop", "--yes")
    time.sleep(5)
    assert write(old, "orders", "again") == []
    wait_for_health(new, "it has ended the pair")
    assert not wait_for_health(new, "has accepted 1 offset")


@pytest.mark.extended
@on_virtual_time
def test_a_primary_continues_without_its_standby_and_after_a_cancelled_promotion(old, new):
    standby(new, old)
    new.kill(1)
    time.sleep(60)
    assert write(old, "orders", "d") == []
    new.start(1)
    new.client.configs.alter(resource_of("shop"), {"fence": "true"})  # as a killed command leaves it
    wait_for_health(old, "mirror resume shop")
    assert write(old, "orders", "e") == REFUSED
    run(new, "mirror", "resume", "shop")
    wait_until(lambda: write(old, "orders", "e") == [], "the end of the fence", timeout_s=TIMEOUT_S)


@pytest.mark.slow
@on_virtual_time
def test_fencing_needs_its_own_permission(start, new):
    old = start(OPEN_TO_ALL)
    write(old, old.create_topic("orders"), "a")
    run(
        old,
        "acls",
        "create",
        "--user",
        "ANONYMOUS",
        "--operation",
        "describe-configs",
        "--operation",
        "alter",
        "--resource",
        "cluster",
    )
    assert "CLUSTER_ACTION" in standby(new, old, status=1).output and not new.client.topics.all()
    standby(new, old, "--allow-loss")
    assert wait_for_health(new, "could not fence")
    assert "cannot be fenced" in run(new, "mirror", "promote", "shop", "--dry-run").output
    acl(old, "ANONYMOUS", "cluster-action", "cluster")
    wait_until(lambda: "primary of the standby" in run(old, "mirror", "list").output, "the pair", timeout_s=TIMEOUT_S)
    assert data(new, "mirror", "promote", "shop")["fences_source"]


@pytest.mark.extended
@on_virtual_time
def test_a_failover_that_cannot_fence_a_lost_primary_needs_consent(start, new):
    old = start(OPEN_TO_ALL)
    write(old, old.create_topic("orders"), "a")
    for operation in ("alter", "describe-configs"):
        acl(old, "ANONYMOUS", operation, "cluster")
    standby(new, old, "--allow-loss")
    wait_for_health(new, "could not fence")
    old.kill(1)
    time.sleep(30)
    for words in ((), ("--fence",)):
        assert "CLUSTER_ACTION" in run(new, "mirror", "failover", "shop", *words, status=1).output
    assert write(new, "orders", "b") == REFUSED
    run(new, "mirror", "failover", "shop", "--allow-loss")
    assert write(new, "orders", "b") == []


@on_virtual_time
def test_an_action_needs_its_permission_and_a_valid_argument(start):
    cluster = start(OPEN_TO_ALL)
    transport = cluster.client.transport
    topic_id = cluster.client.topics.describe(cluster.create_topic("orders")).id
    for action, argument, code in (
        (Action("unheard-of", None, None), None, "UNSUPPORTED_VERSION"),
        (TRUNCATE_TOPIC, "orders", "INVALID_REQUEST"),
        (TRUNCATE_TOPIC, TopicEnds(topic_id, topic_id, (1 << 63,)), "INVALID_REQUEST"),
        (TRUNCATE_TOPIC, TopicEnds(topic_id, topic_id, (0,)), "POLICY_VIOLATION"),
    ):
        with pytest.raises(Refused, match=code):
            perform(transport, action, argument)
    acl(cluster, "root", "all", "cluster")
    for action in set(ACTIONS) - {LIST_IDLE_GROUPS, DELETE_IDLE_GROUPS}:  # those need permissions on groups instead
        with pytest.raises(Refused, match="CLUSTER_AUTHORIZATION_FAILED"):
            perform(transport, action, None)


@pytest.mark.extended
@on_virtual_time
def test_another_mirror_leaves_its_source_writable_and_names_stragglers(old, new):
    create(new, "move", old, "--topic", "orders")
    assert "none" in run(new, "mirror", "failover", "move", "--fence", status=1).output
    run(new, "mirror", "promote", "move")
    assert write(old, "orders", "late") == []
    assert wait_for_health(new, "orders-0 from offset 3 to 3")
    create(old, "back", new, "--topic", "orders", "--truncate", "--yes")
    assert [values(old, tail) for tail in tails(old)] == [[(0, "late")]]
    wait_until(lambda: not data(new, "cluster", "health")["warnings"], "no warning", timeout_s=TIMEOUT_S)


@pytest.mark.extended
@pytest.mark.slow
def test_a_promotion_refuses_while_a_group_of_its_topics_has_members(old, new):
    old.create_topic("other")
    create(new, "move", old, "--topics", ".*", "--groups", ".*")
    with Consumer({"bootstrap.servers": old.bootstrap_servers, "group.id": "billing", "auto.offset.reset": "earliest"}) as member:
        member.subscribe(["orders"])
        wait_until(lambda: member.poll(0.1), "a record", timeout_s=TIMEOUT_S)
        member.commit(asynchronous=False)
        assert "members at the source: billing" in run(new, "mirror", "promote", "move", "--stalled", 2, status=1).output
        run(new, "mirror", "promote", "move", "--topic", "other")
        run(new, "mirror", "promote", "move", "--ignore-clients")
        assert wait_for_health(new, "still have members at its former source: billing")


@pytest.mark.slow
def test_a_promotion_ends_the_transactions_of_the_primary(old, new):
    standby(new, old)
    producer = in_transaction(old, "orders")
    run(new, "mirror", "promote", "shop")
    with pytest.raises(KafkaException, match="fenced"):
        producer.commit_transaction(TIMEOUT_S)
    assert [value for _, value in values(old, "orders")] == [value for _, value in values(new, "orders")] == ["a", "b", "c"]


@pytest.mark.slow
def test_a_tail_has_a_transaction_that_began_before_it_and_its_delayed_records(old, new):
    old.create_topic("later", configs={"quorumlog.delay.enable": "true"})
    standby(new, old)
    committed = in_transaction(old, "orders")
    write(old, "orders", "copied")
    wait_until(lambda: len(read(new, "orders", "read_uncommitted")) == 5, "the open transaction", timeout_s=TIMEOUT_S)
    run(new, "mirror", "failover", "shop", "--rehearsal")
    committed.commit_transaction(TIMEOUT_S)
    in_transaction(old, "orders").abort_transaction(TIMEOUT_S)
    timer = producer_of(old)
    timer.produce("later", "remind", headers={"deliver-id": "7", "deliver-after-ms": "3600000"})
    timer.produce("later", None, headers={"deliver-cancel": "6"})
    assert timer.flush(TIMEOUT_S) == 0
    standby(old, new, "--truncate", "--yes")
    later, orders = tails(old)
    assert values(old, orders) == [(0, "sold")]
    assert [[name for name, _ in record[5]] for record in read(old, later)] == [["deliver-id", "deliver-at"], ["deliver-cancel"]]
    run(old, "mirror", "promote", "shop")
    assert sum(count.waiting for count in old.client.delays.counts("later")) == 0
    run(old, "copy", later, "later")
    run(old, "copy", orders, "orders")
    assert [value for _, value in values(old, "orders")] == ["a", "b", "c", "copied", "sold"]
    assert sum(count.waiting for count in old.client.delays.counts("later")) == 1


@pytest.mark.extended
@pytest.mark.slow
def test_a_tail_from_offset_0_has_its_delayed_records(old, new):
    old.create_topic("later", configs={"quorumlog.delay.enable": "true"})
    standby(new, old)
    run(new, "mirror", "failover", "shop", "--rehearsal")
    timer = producer_of(old)
    timer.produce("later", "remind", headers={"deliver-after-ms": "3600000"})
    timer.produce("later", "now")
    assert timer.flush(TIMEOUT_S) == 0
    timer = producer_of(new)
    timer.produce("later", "other", headers={"deliver-after-ms": "3600000"})
    assert timer.flush(TIMEOUT_S) == 0
    standby(old, new, "--truncate", "--yes")
    assert [[value for _, value in values(old, tail)] for tail in tails(old)] == [["remind", "now"]]


@pytest.mark.extended
def test_only_our_tools_are_offered_the_api_for_actions(old):
    with Admin(old.bootstrap_servers, client_id="shop") as admin:
        assert perform(admin.transport, TAKE_CUT, None).topics["orders"].ends == [3]
    with closing(KafkaAdminClient(bootstrap_servers=old.bootstrap_servers)) as foreign:
        assert ApiKey.PERFORM_ACTION not in foreign.api_versions()
