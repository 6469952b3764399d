"""Tests of committing, fetching, deleting and expiring the offsets of consumer groups."""

import struct
from dataclasses import replace

import pytest

from quorumlog.coordinators.groups.offsets import CopiedOffset
from quorumlog.coordinators.groups.records import CommittedOffset, GroupMetadata, OffsetCommit, encode_key
from quorumlog.metadata.image import Image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.wire.errors import ClusterError

from .consumer_stage import image_of, topic_id
from .offsets_harness import WALL_MS, OffsetsHarness

MINUTE_MS = 60_000
DAY_S = 86_400


# --- committing and fetching


def test_committed_offsets_are_fetched_before_and_after_a_reload() -> None:
    desk = OffsetsHarness()
    assert desk.commit({"t": {0: (5, "note"), 2: 7}}) == [("t", 0, "none"), ("t", 2, "none")]
    expected = {("t", 0): (5, 4, "note"), ("t", 1): (-1, -1, ""), ("t", 2): (7, 4, "")}
    assert desk.fetch({"t": [0, 1, 2]}) == expected
    desk.reload()
    assert desk.fetch({"t": [0, 1, 2]}) == expected
    assert desk.log == [
        OffsetCommit("g", "t", 0, CommittedOffset(5, 4, "note", WALL_MS)),
        OffsetCommit("g", "t", 2, CommittedOffset(7, 4, "", WALL_MS)),
    ]


def test_all_topics_of_a_group_are_fetched_without_naming_one() -> None:
    desk = OffsetsHarness()
    desk.commit({"u": {0: 1}, "t": {1: 2}})
    desk.commit({"t": {0: 9}}, group="other")
    assert desk.fetch(None) == {("t", 1): (2, 4, ""), ("u", 0): (1, 4, "")}
    assert desk.fetch(None, group="nobody") == {}


def test_each_partition_that_does_not_exist_is_refused_by_itself() -> None:
    desk = OffsetsHarness()
    answer = desk.commit({"t": {0: 1, 3: 1}, "nothing": {0: 1}})
    assert answer == [
        ("t", 0, "none"),
        ("t", 3, "unknown_topic_or_partition"),
        ("nothing", 0, "unknown_topic_or_partition"),
    ]
    assert desk.fetch(None) == {("t", 0): (1, 4, "")}


def test_metadata_is_taken_up_to_its_limit_as_java_counts_it() -> None:
    desk = OffsetsHarness(offset_metadata_max_bytes=4)
    answer = desk.commit(
        {"t": {0: (1, "four"), 1: (1, "five!"), 2: (1, "\U0001f600\U0001f600")}, "u": {0: (1, "a\U0001f600\U0001f600")}}
    )
    assert answer == [
        ("t", 0, "none"),
        ("t", 1, "offset_metadata_too_large"),
        ("t", 2, "none"),
        ("u", 0, "offset_metadata_too_large"),
    ]


def test_topics_go_by_their_ids_in_version_10() -> None:
    desk = OffsetsHarness()
    answer = desk.commit({"t": {0: 1}, "nothing": {0: 1}}, version=10)
    assert answer == [(str(topic_id("t")), 0, "none"), (str(topic_id("nothing")), 0, "unknown_topic_id")]
    fetched = desk.fetch({"t": [0], "nothing": [0]}, version=10)
    assert fetched == {(str(topic_id("t")), 0): (1, 4, ""), (str(topic_id("nothing")), 0): "unknown_topic_id"}
    assert desk.fetch(None, version=10) == {(str(topic_id("t")), 0): (1, 4, "")}
    assert desk.fetch({"t": [0]}) == {("t", 0): (1, 4, "")}


@pytest.mark.parametrize(("version", "code"), [(8, "illegal_generation"), (9, "group_id_not_found")])
def test_a_member_of_a_group_that_does_not_exist_commits_nothing(version: int, code: str) -> None:
    desk = OffsetsHarness()
    answer = desk.commit({"t": {0: 1}}, version=version, generation_id_or_member_epoch=3, member_id="m")
    assert (answer, desk.log) == ([("t", 0, code)], [])


def test_a_group_with_members_accepts_commits_only_from_its_current_generation() -> None:
    desk = OffsetsHarness()
    member = desk.join("t")
    assert desk.commit({"t": {0: 1}}) == [("t", 0, "unknown_member_id")]
    assert desk.commit({"t": {0: 1}}, generation_id_or_member_epoch=7, member_id=member) == [("t", 0, "illegal_generation")]
    assert desk.commit({"t": {0: 1}}, generation_id_or_member_epoch=1, member_id=member) == [("t", 0, "none")]


def test_a_commit_renews_the_session_of_its_member() -> None:
    desk = OffsetsHarness()
    member = desk.join("t", session_timeout_ms=10_000)
    for _ in range(4):
        desk.pass_time(6)
        assert desk.commit({"t": {0: 1}}, generation_id_or_member_epoch=1, member_id=member) == [("t", 0, "none")]
    desk.pass_time(11)
    assert desk.commit({"t": {0: 1}}, generation_id_or_member_epoch=1, member_id=member) == [("t", 0, "unknown_member_id")]


# --- deleting


def test_offsets_of_a_topic_that_members_read_stay() -> None:
    desk = OffsetsHarness()
    desk.commit({"t": {0: 1}, "u": {0: 1}})
    desk.join("t")
    assert desk.delete({"t": [0], "u": [0, 1]}) == [
        ("t", 0, "group_subscribed_to_topic"),
        ("u", 0, "none"),
        ("u", 1, "unknown_topic_or_partition"),
    ]
    assert desk.fetch(None) == {("t", 0): (1, 4, "")}
    desk.reload()
    assert desk.fetch(None) == {("t", 0): (1, 4, "")}


def test_offset_delete_refuses_an_unknown_group_and_an_active_non_consumer_group() -> None:
    desk = OffsetsHarness()
    with pytest.raises(ClusterError, match="group_id_not_found"):
        desk.delete({"t": [0]})
    desk.join(protocol_type="connect")
    with pytest.raises(ClusterError, match="non_empty_group"):
        desk.delete({"t": [0]})


def test_only_an_empty_group_can_be_deleted_and_its_offsets_are_deleted_too() -> None:
    desk = OffsetsHarness()
    desk.join("t", session_timeout_ms=10_000)
    with pytest.raises(ClusterError, match="non_empty_group"):
        desk.shard.delete_group("g", 1)
    desk.pass_time(30)
    desk.commit({"t": {0: 1, 1: 1}})
    desk.log.clear()
    desk._take(desk.shard.delete_group("g", 1))
    assert desk.log == [OffsetCommit("g", "t", 0, None), OffsetCommit("g", "t", 1, None), GroupMetadata("g", None)]
    with pytest.raises(ClusterError, match="group_id_not_found"):
        desk.shard.delete_group("g", 1)
    desk.reload()
    assert desk.shard.groups() == []


def test_offsets_of_a_deleted_topic_are_dropped() -> None:
    desk = OffsetsHarness()
    desk.commit({"t": {0: 1}, "u": {0: 1}})
    desk.commit({"t": {1: 1}}, group="other")
    desk.log.clear()
    desk.show(image_of({"u": 1}), "t")
    assert desk.log == [OffsetCommit("g", "t", 0, None), OffsetCommit("other", "t", 1, None)]
    assert desk.fetch(None) == {("u", 0): (1, 4, "")}


def test_offsets_of_a_topic_that_was_deleted_while_nobody_coordinated_are_dropped() -> None:
    desk = OffsetsHarness()
    desk.commit({"t": {0: 1}, "u": {0: 1}})
    desk.image = image_of({"u": 1})
    desk.reload()
    assert desk.fetch(None) == {("u", 0): (1, 4, "")}
    assert desk.log[-1] == OffsetCommit("g", "t", 0, None)


# --- retention


def test_by_default_no_offset_expires() -> None:
    desk = OffsetsHarness(offsets_retention_check_interval_ms=DAY_S * 1000, group_max_session_timeout_ms=2**31 - 1)
    desk.commit({"t": {0: 1}}, group="manual")
    desk.commit({"t": {0: 2}, "u": {0: 3}})
    desk.join("t", session_timeout_ms=20 * DAY_S * 1000)  # it does not subscribe to "u", and then it stops
    for _ in range(2):
        desk.pass_time(200 * DAY_S)
        desk.reload()
    assert desk.fetch(None, group="manual") == {("t", 0): (1, 4, "")}
    assert desk.fetch(None) == {("t", 0): (2, 4, ""), ("u", 0): (3, 4, "")}


def test_by_default_a_group_without_members_and_offsets_is_deleted() -> None:
    desk = OffsetsHarness()
    desk.join("t")
    desk.commit({"u": {0: 1}}, group="of a deleted topic")
    desk.show(image_of({"t": 3}), "u")
    desk.pass_time(11 * 60)
    assert desk.shard.groups() == []


@pytest.mark.parametrize(("retention_minutes", "records"), [(-1, 1), (24 * 60, 2)])
def test_a_copied_offset_is_written_again_only_if_it_would_expire(retention_minutes: int, records: int) -> None:
    desk = OffsetsHarness(offsets_retention_minutes=retention_minutes)
    for _ in range(2):
        desk._take(desk.shard.copy_offsets("g", [CopiedOffset("t", 0, 5, "")], 1, desk.wall_ms))
        desk.pass_time(2 * 3600)
    assert len(desk.log) == records


def test_offsets_without_members_expire_by_the_time_of_their_commit() -> None:
    desk = OffsetsHarness(offsets_retention_minutes=10, offsets_retention_check_interval_ms=MINUTE_MS)
    desk.commit({"t": {0: 1}})
    desk.pass_time(5 * 60)
    desk.commit({"t": {1: 1}})
    desk.pass_time(6 * 60)
    assert desk.fetch(None) == {("t", 1): (1, 4, "")}
    desk.pass_time(5 * 60)
    assert desk.fetch(None) == {}
    assert desk.log[-2:] == [OffsetCommit("g", "t", 1, None), GroupMetadata("g", None)]


def test_offsets_of_a_group_are_kept_while_it_has_members_and_then_for_the_whole_retention() -> None:
    desk = OffsetsHarness(offsets_retention_minutes=10, offsets_retention_check_interval_ms=MINUTE_MS)
    member = desk.join("t", session_timeout_ms=30 * MINUTE_MS)
    desk.commit({"t": {0: 1}}, generation_id_or_member_epoch=1, member_id=member)
    desk.pass_time(39 * 60)  # the session ends within, and a new count begins
    assert desk.fetch(None) == {("t", 0): (1, 4, "")}
    desk.pass_time(3 * 60)
    assert desk.fetch(None) == {}
    assert desk.shard.groups() == []


def test_offsets_of_unsubscribed_topics_expire_in_an_active_group() -> None:
    desk = OffsetsHarness(offsets_retention_minutes=10, offsets_retention_check_interval_ms=MINUTE_MS)
    desk.commit({"t": {0: 1}, "u": {0: 1}})
    desk.join("t", session_timeout_ms=30 * MINUTE_MS)
    desk.pass_time(12 * 60)
    assert desk.fetch(None) == {("t", 0): (1, 4, "")}


@pytest.mark.parametrize("retention_minutes", [-1, 60])
def test_the_retention_time_of_an_old_client_is_ignored(retention_minutes: int) -> None:
    desk = OffsetsHarness(offsets_retention_minutes=retention_minutes, offsets_retention_check_interval_ms=MINUTE_MS)
    desk.commit({"t": {0: 1}}, version=4, retention_time_ms=2 * MINUTE_MS)
    stored_with_expiry = struct.pack(">hqhqq", 1, 7, 0, WALL_MS, WALL_MS + 2 * MINUTE_MS)
    desk.shard.replay(encode_key(OffsetCommit("g", "t", 1, None)), stored_with_expiry)
    desk.pass_time(30 * 60)
    assert desk.fetch(None) == {("t", 0): (1, -1, ""), ("t", 1): (7, -1, "")}


def test_many_offsets_expire_in_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorumlog.coordinators.groups.offset_retention.EXPIRED_MAX", 3)
    desk = OffsetsHarness(offsets_retention_minutes=10, offsets_retention_check_interval_ms=MINUTE_MS)
    for number in range(5):
        desk.commit({"t": {0: 1, 1: 1}}, group=f"g{number}")
    steps = []
    end = 11 * 60.0
    while (at := desk.shard.next_deadline()) <= end:
        desk.now = at
        result = desk.shard.tick(desk.now, desk.wall_ms)
        desk._take(result)
        steps.append(len(result.records))
    assert [step for step in steps if step] == [6, 6, 3]
    assert desk.shard.groups() == []


def test_a_new_image_without_deleted_topics_leaves_offsets_unchanged() -> None:
    desk = OffsetsHarness()
    desk.commit({"t": {0: 1}})
    desk.log.clear()
    desk.show(
        Image(
            "cluster",
            index=2,
            topics=PersistentMap({"t": desk.image.topics["t"]}),
            topic_names=PersistentMap({topic_id("t"): "t"}),
        )
    )
    assert desk.log == []


def grow(desk: OffsetsHarness, step: str) -> None:
    """Show the shard an image in which the topic "t" has grown in order, and has 4 partitions."""
    configs = PersistentMap({"t": PersistentMap({"quorumlog.growth": step})})
    desk.show(replace(image_of({"t": 4}), topic_configs=configs, time_ms=desk.wall_ms))


def stay(desk: OffsetsHarness, member: str, minutes: int) -> None:
    """Let the time pass while a member renews its session, and commits no offset."""
    for _ in range(minutes // 10):
        desk.pass_time(10 * 60)
        desk.commit({}, member_id=member, generation_id_or_member_epoch=desk.shard._context.groups["g"].generation)


@pytest.mark.parametrize(("commits", "kept"), [(True, {("t", 0): 7, ("t", 3): 0}), (False, {})])
def test_a_group_that_reads_a_new_partition_and_never_commits_loses_its_start(commits, kept):
    desk = OffsetsHarness()
    desk.commit({"t": {0: 7}} if commits else {})
    member = desk.join("t", session_timeout_ms=30 * MINUTE_MS)
    grow(desk, "3>6")
    stay(desk, member, minutes=180)
    assert desk.fetch({"t": [3]})["t", 3][:2] == (0, -1)  # the partition is withheld while the growth is open
    grow(desk, "3>6:0,0,0")
    desk.pass_time(40 * 60)  # the member misses the rebalance for the new partition
    stay(desk, desk.join("t", session_timeout_ms=30 * MINUTE_MS), minutes=80)
    assert {place: one[0] for place, one in desk.fetch(None).items()} == kept


def test_a_stopped_group_keeps_the_start_of_a_new_partition():
    desk = OffsetsHarness()
    desk.join("t")
    grow(desk, "3>6")
    grow(desk, "3>6:0,0,0")
    desk.pass_time(30 * DAY_S)
    stay(desk, desk.join("t", session_timeout_ms=30 * MINUTE_MS), minutes=50)
    assert desk.fetch(None) == {("t", 3): (0, -1, "")}


@pytest.mark.parametrize("fails_over", [False, True])
def test_many_stopped_groups_get_the_start_of_a_new_partition_in_steps(fails_over, monkeypatch):
    monkeypatch.setattr("quorumlog.coordinators.groups.children.EMPTY_GROUPS_AT_ONCE_MAX", 2)
    desk = OffsetsHarness()
    for group in "abcde":
        desk.commit({"t": {0: 7}}, group=group)
    desk.log.clear()
    grow(desk, "3>6")
    assert len(desk.log) == 2
    if fails_over:
        desk.reload()
    desk.pass_time(1)
    assert [(record.group_id, record.partition) for record in desk.log] == [(group, 3) for group in "abcde"]
