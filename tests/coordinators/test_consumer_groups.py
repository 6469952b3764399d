"""Tests of KIP-848 consumer groups: timeouts, topic changes, failover, offset validation and descriptions."""

import pytest

from quorumlog.coordinators.groups.codec import encode_record
from quorumlog.coordinators.groups.consumer import assignors
from quorumlog.coordinators.groups.consumer.records import CurrentAssignment, MemberAssignment, PartitionMetadata
from quorumlog.metadata.configs.group import GroupConfig
from quorumlog.wire.errors import ClusterError, ErrorCode

from .consumer_stage import ConsumerGroupHarness, topic_id


def check(stage: ConsumerGroupHarness, expected: str) -> None:
    """Assert that the trace since the last check equals `expected`, and that the log reproduces the live state."""
    stage.check_log()
    assert stage.read_trace().splitlines() == [line.strip() for line in expected.strip().splitlines()]


def two_members() -> ConsumerGroupHarness:
    """Return a harness with a stable group in epoch 3: member a owns partitions 0 and 1, and b owns 2 and 3."""
    stage = ConsumerGroupHarness({"t": 4})
    stage.join("a", "t")
    stage.join("b", "t")
    stage.beat("a", 2, owned={"t": [0, 1]})
    stage.beat("b", 3)
    stage.read_trace()
    return stage


# --- what is logged


def test_a_partition_is_assigned_only_after_its_previous_owner_revoked_it() -> None:
    stage = ConsumerGroupHarness({"t": 4})
    stage.join("a", "t")
    stage.join("b", "t")
    stage.beat("a", 2, owned={"t": range(4)})
    stage.beat("b", 3)
    stage.beat("a", 2, owned={"t": range(2)})
    stage.beat("b", 3)
    check(
        stage,
        """
        member a
        group 2
        target a t[0 1 2 3]
        targets 2
        a@2 stable t[0 1 2 3]
        => a@2 t[0 1 2 3]
        member b
        group 3
        target a t[0 1]
        target b t[2 3]
        targets 3
        b@3 unreleased
        => b@3 (nothing)
        a@2 unrevoked t[0 1] -t[2 3]
        => a@2 t[0 1]
        => b@3
        a@3 stable t[0 1]
        => a@3
        b@3 stable t[2 3]
        => b@3 t[2 3]
        """,
    )


def test_a_heartbeat_that_changes_nothing_logs_nothing() -> None:
    stage = two_members()
    stage.beat("a", 3)
    check(stage, "=> a@3")


def test_a_heartbeat_response_has_the_configured_interval() -> None:
    stage = ConsumerGroupHarness({"t": 1}, GroupConfig(group_consumer_heartbeat_interval_ms=1_234))
    assert stage.join("a", "t")["heartbeat_interval_ms"] == 1_234


# --- time


def test_an_expired_member_is_removed_and_the_next_heartbeat_reassigns_its_partitions() -> None:
    stage = two_members()
    stage.wait(44)
    stage.beat("b", 3)
    stage.read_trace()
    stage.wait(1)
    check(stage, "no position a\nno target a\nno member a\ngroup 4")
    assert stage.group().state_name == "Assigning"
    stage.beat("b", 3)
    check(stage, "target b t[0 1 2 3]\ntargets 4\nb@4 stable t[0 1 2 3]\n=> b@4 t[0 1 2 3]")
    assert stage.beat("a", 3)["error_code"] == ErrorCode.unknown_member_id


def test_a_member_that_does_not_revoke_in_time_is_removed_despite_heartbeats() -> None:
    stage = ConsumerGroupHarness({"t": 2})
    stage.join("a", "t", rebalance_timeout_ms=10_000)
    stage.join("b", "t")
    stage.beat("a", 2, owned={"t": [0, 1]})
    stage.wait(9)
    stage.beat("a", 2, owned={"t": [0, 1]})
    stage.read_trace()
    stage.wait(1)
    check(stage, "no position a\nno target a\nno member a\ngroup 4")


def test_a_member_that_revokes_in_time_stays_in_the_group() -> None:
    stage = ConsumerGroupHarness({"t": 2})
    stage.join("a", "t", rebalance_timeout_ms=10_000)
    stage.join("b", "t")
    stage.beat("a", 2, owned={"t": [0, 1]})
    stage.beat("a", 2, owned={"t": [0]})
    stage.wait(30)
    assert set(stage.group().members) == {"a", "b"}


def test_a_static_member_that_does_not_return_within_its_session_is_removed() -> None:
    stage = ConsumerGroupHarness({"t": 2})
    stage.join("a", "t", instance_id="i")
    stage.beat("a", -2, instance_id="i")
    stage.wait(44)
    assert set(stage.group().members) == {"a"}
    stage.wait(1)
    assert stage.group().state_name == "Empty"


def test_a_failover_restarts_the_session_and_revocation_timeouts() -> None:
    stage = ConsumerGroupHarness({"t": 2})
    stage.join("a", "t", rebalance_timeout_ms=10_000)
    stage.join("b", "t")
    stage.beat("a", 2, owned={"t": [0, 1]})
    stage.wait(9)
    stage.fail_over()
    stage.wait(9)
    assert set(stage.group().members) == {"a", "b"}
    stage.wait(1)
    assert set(stage.group().members) == {"b"}
    stage.wait(35)
    assert stage.group().is_empty


# --- topics


def test_new_partitions_are_assigned_at_the_next_heartbeat_of_any_member() -> None:
    stage = two_members()
    stage.change_topics({"t": 6})
    check(stage, "")
    stage.beat("b", 3)
    check(stage, "group 4\ntarget a t[0 1 4]\ntarget b t[2 3 5]\ntargets 4\nb@4 stable t[2 3 5]\n=> b@4 t[2 3 5]")


def test_a_topic_that_nobody_reads_does_not_disturb_the_group() -> None:
    stage = two_members()
    stage.change_topics({"t": 4, "other": 9})
    stage.beat("b", 3)
    check(stage, "=> b@3")


def test_a_deleted_topic_is_revoked_and_a_recreated_one_is_assigned_anew() -> None:
    stage = two_members()
    stage.change_topics({})
    stage.beat("b", 3, owned={"t": [2, 3]})
    check(stage, "group 4\ntarget a\ntarget b\ntargets 4\nb@3 unrevoked -t[2 3]\n=> b@3 (nothing)")
    stage.change_topics({"t": 1})
    stage.beat("b", 3, owned={})
    check(stage, "group 5\ntarget a t[0]\ntargets 5\nb@5 stable\n=> b@5")


def test_a_new_topic_is_assigned_to_members_that_subscribed_by_name_or_regex() -> None:
    stage = ConsumerGroupHarness({"t": 1})
    stage.join("a", "later")
    stage.join("b", subscribed_topic_regex="la.*")
    stage.read_trace()
    stage.change_topics({"t": 1, "later": 2})
    stage.beat("a", 2)
    check(
        stage,
        """
        regex la.* ['later']
        group 4
        target a later[0]
        target b later[1]
        targets 4
        a@4 stable later[0]
        => a@4 later[0]
        """,
    )


def test_internal_topics_are_matched_like_others() -> None:
    """A regex subscription also matches internal topics, as in Kafka, where clients exclude them."""
    stage = ConsumerGroupHarness({"__consumer_offsets": 1, "t": 1})
    stage.join("a", subscribed_topic_regex=".*")
    assert stage.group().subscribed_topics() == frozenset({"__consumer_offsets", "t"})


def test_an_expression_that_nobody_uses_any_more_is_forgotten() -> None:
    stage = ConsumerGroupHarness({"t": 1, "u": 1})
    stage.join("a", subscribed_topic_regex="t|u")
    stage.read_trace()
    stage.beat("a", 2, subscribed_topic_regex="", subscribed_topic_names=["t"], owned={"u": [0], "t": [0]})
    check(
        stage,
        """
        member a
        no regex t|u
        group 3
        target a t[0]
        targets 3
        a@2 unrevoked t[0] -u[0]
        => a@2 t[0]
        """,
    )


# --- records of other versions


def test_the_partition_metadata_of_kafka_4_0_is_deleted_with_the_next_epoch() -> None:
    stage = two_members()
    older = encode_record(PartitionMetadata("g", exists=True))
    stage.log.append(older)
    stage.fail_over()
    stage.join("c", "t")
    assert "no partition metadata" in stage.read_trace()
    stage.check_log()


def test_a_member_in_an_unknown_state_is_fenced_and_can_rejoin() -> None:
    stage = two_members()
    stage.log.append(encode_record(CurrentAssignment("g", "a", MemberAssignment(3, 3, 127, {topic_id("t"): {0: 3, 1: 3}}))))
    stage.fail_over()
    assert stage.beat("a", 3)["error_code"] == ErrorCode.fenced_member_epoch
    assert stage.join("a", "t")["member_epoch"] == 3


# --- what others ask


def test_offsets_are_committed_by_members_in_their_epoch() -> None:
    group = two_members().group()
    group.check_commit(member_id="a", instance_id=None, generation=3, version=9)
    refusals = {
        ("a", 2, 9): ErrorCode.stale_member_epoch,
        ("a", 4, 9): ErrorCode.stale_member_epoch,
        ("x", 3, 9): ErrorCode.unknown_member_id,
        ("", -1, 9): ErrorCode.unknown_member_id,
        ("a", 3, 8): ErrorCode.unsupported_version,
    }
    for (member_id, epoch, version), code in refusals.items():
        with pytest.raises(ClusterError) as refused:
            group.check_commit(member_id=member_id, instance_id=None, generation=epoch, version=version)
        assert refused.value.code is code, (member_id, epoch, version)


def test_a_tool_commits_offsets_of_a_group_without_members() -> None:
    stage = ConsumerGroupHarness({"t": 1})
    stage.join("a", "t")
    stage.beat("a", -1)
    stage.group().check_commit(member_id="", instance_id=None, generation=-1, version=9)


def test_offsets_are_read_by_tools_and_by_members_in_their_epoch() -> None:
    group = two_members().group()
    group.check_fetch(member_id=None, member_epoch=-1)
    group.check_fetch(member_id="a", member_epoch=3)
    for member_id, epoch, code in (("a", 2, ErrorCode.stale_member_epoch), ("x", 3, ErrorCode.unknown_member_id)):
        with pytest.raises(ClusterError) as refused:
            group.check_fetch(member_id=member_id, member_epoch=epoch)
        assert refused.value.code is code


def test_a_group_description_has_its_state_members_and_assignments() -> None:
    stage = two_members()
    stage.join("c", "t", server_assignor="range", instance_id="i", rack_id="r", subscribed_topic_regex="u")
    described = stage.describe()
    assert {name: described[name] for name in ("group_state", "group_epoch", "assignment_epoch", "assignor_name")} == {
        "group_state": "Reconciling",
        "group_epoch": 4,
        "assignment_epoch": 4,
        "assignor_name": "range",
    }
    first, _, third = described["members"]
    assert first["assignment"]["topic_partitions"] == [{"topic_id": topic_id("t"), "topic_name": "t", "partitions": [0, 1]}]
    assert (third["instance_id"], third["rack_id"], third["subscribed_topic_regex"]) == ("i", "r", "u")
    assert (third["member_type"], third["client_id"], third["client_host"]) == (1, "client", "/10.0.0.1")


def test_a_description_lists_partitions_that_a_member_is_still_revoking() -> None:
    stage = two_members()
    stage.join("c", "t")
    stage.beat("b", 3, owned={"t": [2, 3]})
    member = stage.describe()["members"][1]
    assert member["assignment"]["topic_partitions"][0]["partitions"] == [2, 3]
    assert len(member["target_assignment"]["topic_partitions"][0]["partitions"]) == 1


def test_describing_an_unknown_group_returns_group_id_not_found() -> None:
    assert ConsumerGroupHarness().describe("none")["error_code"] == ErrorCode.group_id_not_found


def test_an_empty_group_is_taken_out_of_the_log_by_its_tombstones() -> None:
    stage = ConsumerGroupHarness({"t": 1})
    stage.join("a", subscribed_topic_regex="t")
    stage.beat("a", -1)
    group = stage.group()
    stage.log += [encode_record(record) for record in group.tombstones()]
    assert not stage.replayed(stage.log)._context.groups
    live = {record.key: record.value for record in stage.log}
    assert not any(live.values())


@pytest.mark.parametrize("fails_over", [False, True])
def test_heartbeats_continue_an_assignment_that_has_reached_its_limit(monkeypatch: pytest.MonkeyPatch, fails_over: bool) -> None:
    monkeypatch.setattr(assignors, "STEPS_MAX", 1)
    stage = ConsumerGroupHarness({"t": 5, "u": 1})
    stage.join("a", "t", "u")
    epoch = stage.join("b", "t")["member_epoch"]
    progress = []
    for _ in range(4):
        progress.append((epoch, len(stage.group().targets["b"][topic_id("t")])))
        if fails_over:
            stage.fail_over()
        epoch = stage.beat("b", epoch)["member_epoch"]
    assert progress == [(3, 1), (4, 2), (5, 3), (5, 3)]
    assert not stage.group().may_be_uneven
    stage.check_log()
