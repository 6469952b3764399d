"""Tests of how the members of a streams group join, hand over tasks, commit and leave."""

import random
from dataclasses import replace

import pytest

from quorumlog.coordinators.groups.streams import update
from quorumlog.coordinators.groups.streams.tasks import NO_TASKS
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.wire.codes import ApiKey, ErrorCode

from .stage import StreamsGroupHarness, StreamThread, part, request, settle


def test_the_first_assignment_waits_for_more_members():
    stage = StreamsGroupHarness(initial_rebalance_delay_ms=3_000)
    a, b = settle(StreamThread(stage, "a"), StreamThread(stage, "b"))
    assert (a.epoch, a.tasks, a.statuses, stage.group.state_name) == (1, NO_TASKS, ["ASSIGNMENT_DELAYED"], "Assigning")
    stage.wait(3)
    settle(a, b)
    assert (a.roles, b.roles, a.statuses, stage.group.state_name) == (([0], []), ([1], []), [], "Stable")


def test_a_crowd_that_joins_a_large_group_shares_one_assignment():
    stage = StreamsGroupHarness({"in": 1_000, "log": 1_000})
    threads = settle(*(StreamThread(stage, name) for name in "abcd"))
    for epoch in (2, 5):
        for _ in range(5):  # for the parts of the assignment
            stage.wait(0.01)
        settle(*threads)
        assert stage.group.target_epoch == epoch
        stage.wait(1)
        settle(*threads)
    assert [len(thread.tasks.active) for thread in settle(*threads)] == [250] * 4


def test_a_standby_task_becomes_active_in_one_step():
    stage = StreamsGroupHarness(num_standby_replicas=1)
    a, b = settle(StreamThread(stage, "a"), StreamThread(stage, "b"))
    assert (a.roles, b.roles) == (([0], [1]), ([1], [0]))
    stage.wait(40)
    b.beat()
    stage.wait(5)
    b.beat()
    assert (b.roles, a.beat()) == (([0, 1], []), "unknown_member_id")


def test_a_member_that_does_not_revoke_is_removed_also_by_the_next_coordinator():
    stage = StreamsGroupHarness()
    (a,) = settle(StreamThread(stage, "a"))
    (b,) = settle(StreamThread(stage, "b"))
    a.beat(is_lost=True)
    stage.fail_over()
    assert settle(b)[0].tasks == NO_TASKS
    stage.wait(10)
    assert settle(b)[0].roles == ([0, 1], [])


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("seed", range(6))
def test_no_history_gives_a_task_two_owners(seed):
    """No task is active on two members, despite lost responses, membership changes, failovers and deleted topics.

    No member is fenced, and the group ends up stable.
    """
    rng = random.Random(seed)
    topics = {"in": 3, "r": 6, "log": 6}
    stage = StreamsGroupHarness(topics, part("0", "in", writes="r"), part("1", reads="r:6", logs="log"), num_standby_replicas=1)
    threads = {}
    for _ in range(250):
        name = rng.choice("abc") + rng.choice("12")
        thread = threads.setdefault(name, StreamThread(stage, name))
        chance = rng.random()
        if chance < 0.08 and thread.epoch:
            assert threads.pop(name).beat(member_epoch=-1) is None
        elif chance < 0.1:
            stage.fail_over()
        elif chance < 0.13:
            stage.configure(num_standby_replicas=rng.randrange(3))
            stage.change(rng.choice([topics, topics, topics | {"in": 5}, {}]))
        else:
            assert thread.beat(is_lost=chance > 0.8) is None
        active = [task for thread in threads.values() for task in thread.tasks.active]
        assert len(active) == len(set(active))
    stage.change(topics)
    assert sum(len(thread.tasks.active) for thread in settle(*threads.values())) == 9
    assert stage.group.state_name == "Stable"
    assert {name: thread.tasks for name, thread in threads.items()} == stage.group.targets


def test_a_commit_counts_only_for_tasks_that_the_member_has_kept():
    stage = StreamsGroupHarness()
    (a,) = settle(StreamThread(stage, "a"))
    first_epoch = a.epoch
    _, b = settle(a, StreamThread(stage, "b"))
    assert stage.commit("a", a.epoch, 1) == stage.commit("a", a.epoch + 1, 0) == "stale_member_epoch"
    b.beat(member_epoch=-1)
    settle(a)
    stage.fail_over()
    for version, refusal in ((None, "stale_member_epoch"), (5, "illegal_generation"), (6, "stale_member_epoch")):
        commits = [("a", first_epoch, 0), ("a", a.epoch, 1), ("a", first_epoch, 1), ("b", a.epoch, 1)]
        codes = [stage.commit(*commit, transactional_version=version) for commit in commits]
        assert codes == ["none", "none", refusal, "unknown_member_id"]
    assert stage.commit("", -1, 0) == "unknown_member_id"
    assert a.beat(member_epoch=first_epoch) == a.beat(member_epoch=99) == "fenced_member_epoch"


def test_a_static_member_returns_to_its_tasks_without_a_rebalance():
    stage = StreamsGroupHarness(max_size=2)
    a, b = settle(StreamThread(stage, "a", instance_id="pod"), StreamThread(stage, "b"))
    successor = StreamThread(stage, "a2", instance_id="pod")
    epoch = a.epoch
    assert (successor.beat(), StreamThread(stage, "c").beat()) == ("unreleased_instance_id", "group_max_size_reached")
    a.beat(member_epoch=-2)
    stage.fail_over()
    settle(b, successor)
    assert (successor.tasks, successor.epoch, a.beat(member_epoch=epoch)) == (a.tasks, epoch, "fenced_instance_id")


def test_a_shutdown_survives_a_failover_and_ends_with_the_last_member():
    stage = StreamsGroupHarness()
    a, b = settle(StreamThread(stage, "a"), StreamThread(stage, "b"))
    a.beat(member_epoch=-1, shutdown_application=True)
    stage.fail_over()
    assert settle(b)[0].statuses == ["SHUTDOWN_APPLICATION"]
    stage.wait(45)
    assert settle(StreamThread(stage, "c"))[0].statuses == []


def test_endpoints_cover_all_threads_and_are_sent_after_each_change():
    stage = StreamsGroupHarness({"in": 3, "few": 1}, part("0", "in few"))
    a, _, b = settle(*(StreamThread(stage, name, user_endpoint={"host": name[0], "port": 80}) for name in ("a1", "a2", "b")))
    assert {
        entry.user_endpoint.host: {topic.topic: topic.partitions for topic in entry.active_partitions}
        for entry in a.response.partitions_by_user_endpoint
    } == {"a": {"in": (0, 1), "few": (0,)}, "b": {"in": (2,)}}
    epoch = a.response.endpoint_information_epoch
    stage.fail_over()
    a.beat(endpoint_information_epoch=epoch)
    assert a.response.partitions_by_user_endpoint is None
    b.beat(member_epoch=-1)
    a.beat(endpoint_information_epoch=epoch)
    assert len(a.response.partitions_by_user_endpoint) == 1


def test_only_version_1_reports_missing_tags():
    (a,) = settle(StreamThread(StreamsGroupHarness(rack_aware_assignment_tags=("zone",)), "a"))
    assert a.statuses == ["MISSING_CLIENT_TAGS"]
    for fields in ({"version": 0}, {"client_tags": [{"key": "zone", "value": "1"}]}):
        a.beat(**fields)
        assert a.statuses == []


def test_the_topology_changes_only_in_an_empty_group():
    stage = StreamsGroupHarness()
    (a,) = settle(StreamThread(stage, "a"))
    newer = {"epoch": 1, "subtopologies": [part("0", "in", logs="other")]}
    assert StreamThread(stage, "b").beat(topology=newer) == "invalid_request"
    a.beat(member_epoch=-1)
    assert (StreamThread(stage, "b").beat(topology=newer), stage.to_create) == (None, {"other": 2})
    (stale,) = settle(StreamThread(stage, "c"))
    assert (stale.statuses, stage.to_create) == (["STALE_TOPOLOGY"], {})


@pytest.mark.parametrize(
    "fields",
    [
        {"member_id": " "},
        {"member_id": "m" * 256},
        {"topology": None},
        {"member_epoch": 1},
        {"member_epoch": -2, "topology": None},
        {"member_epoch": -3, "topology": None},
        {"standby_tasks": None},
        {"active_tasks": [{"subtopology_id": "0", "partitions": [0]}]},
        {"rebalance_timeout_ms": -1},
        {"client_tags": [{"key": "k", "value": "v" * 500}]},
        {"topology": {"subtopologies": [part(name, name * 200) for name in "xyz"]}},
        {"topology": {"subtopologies": [part("0") | {"source_topic_regex": [".*"]}]}},
    ],
)
def test_an_invalid_request_logs_nothing(fields):
    stage = StreamsGroupHarness()
    stage.shard.limit_records(500)
    assert (StreamThread(stage, "a").beat(**fields), stage.group) == ("invalid_request", None)


def test_the_task_of_a_new_partition_waits_for_its_parent():
    stage = StreamsGroupHarness({"in": 1}, part("0", "in"))
    (a,) = settle(StreamThread(stage, "a"))
    stage.commit("a", a.epoch, 0, 3)
    stage.change({"in": 2}, topic_configs=PersistentMap({"in": PersistentMap({"quorumlog.growth": "1>2:5"})}))
    assert (settle(a)[0].roles, stage.offsets()) == (([0], []), [3, 0])
    stage.commit("a", a.epoch, 0, 5)
    assert settle(a)[0].roles == ([0, 1], [])


def test_an_empty_group_changes_its_protocol_and_keeps_its_offsets():
    def join_classic():
        body = {"group_id": "app", "session_timeout_ms": 9_000, "protocol_type": "consumer", "protocols": [{"name": "stream"}]}
        return stage.done(stage.shard.join(request(ApiKey.JOIN_GROUP, 3, body), stage.now, 0))

    stage = StreamsGroupHarness()
    stage.commit("", -1, 0, 7)
    (a,) = settle(StreamThread(stage, "a"))
    stage.fail_over()
    assert join_classic()["error_code"] is ErrorCode.inconsistent_group_protocol
    a.beat(member_epoch=-1)
    join_classic()
    assert StreamThread(stage, "b").beat() == "group_id_not_found"
    stage.fail_over()
    assert (stage.group.type_name, stage.offsets()) == ("classic", [7])


def test_a_group_expires_only_without_members_and_leaves_no_record():
    week_s = 7 * 86_400
    stage = StreamsGroupHarness(session_timeout_ms=2_000 * week_s)
    stage.config = replace(stage.config, offsets_retention_minutes=week_s // 60)
    (a,) = settle(StreamThread(stage, "a"))
    stage.commit("a", a.epoch, 0, 7)
    stage.wait(week_s + 1)
    assert stage.offsets() == [7]
    stage.wait(week_s)
    stage.wait(600)
    stage.fail_over()
    stage.wait(week_s - 1_200)
    assert (stage.group.is_empty, stage.offsets()) == (True, [7])  # the period runs from when it became empty
    settle(StreamThread(stage, "b"))[0].beat(member_epoch=-1)
    stage.wait(week_s)
    assert stage.offsets() == [7]
    stage.wait(week_s)
    assert (stage.group, stage.compacted()) == (None, [])


def test_a_running_member_joins_again_at_a_cluster_that_has_only_its_offsets():
    stage = StreamsGroupHarness()
    assert StreamThread(stage, "a").beat(member_epoch=5, topology=None) == "unknown_member_id"
    stage.commit("", -1, 0, 7)
    assert StreamThread(stage, "a").beat(member_epoch=5, topology=None) == "unknown_member_id"


@pytest.mark.parametrize("interruption", ["a join", "a static restart", "a failover"])
def test_an_interrupted_incremental_assignment_still_assigns_all_tasks(interruption, monkeypatch):
    monkeypatch.setattr(update, "PART_ITEMS", 1)
    stage = StreamsGroupHarness(num_standby_replicas=1)
    threads = [StreamThread(stage, "a1", instance_id="a")]
    settle(*threads)
    assert (stage.group.state_name, threads[0].roles) == ("Assigning", ([], []))
    if interruption == "a join":
        threads.append(StreamThread(stage, "b"))
    elif interruption == "a static restart":
        threads[0].beat(member_epoch=-2)
        threads = [StreamThread(stage, "a2", instance_id="a")]
    else:
        stage.fail_over()
    for _ in range(20):
        settle(*threads)
        stage.wait(0.01)
    assert stage.group.state_name == "Stable"
    assert sorted(thread.roles for thread in threads) == ([([0], [1]), ([1], [0])] if len(threads) == 2 else [([0, 1], [])])
