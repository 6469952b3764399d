"""Tests that an offset belongs to the id of its topic, and that offsets of the last release get that id."""

from dataclasses import replace
from types import SimpleNamespace
from uuid import UUID

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.coordinators.groups import offset_topics
from quorumlog.coordinators.groups.codec import encode_record
from quorumlog.coordinators.groups.offset_table import OffsetTable
from quorumlog.coordinators.groups.offsets import CopiedOffset
from quorumlog.coordinators.groups.records import CommittedOffset, OffsetCommit
from quorumlog.coordinators.results import GroupRequest
from quorumlog.metadata.image import Image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.offline.bucket_restore.batches import GroupRecords
from quorumlog.wire.levels import OFFSET_TOPIC_IDS

from .consumer_stage import ConsumerGroupHarness, image_of, topic_id
from .offsets_harness import WALL_MS
from .transactional_harness import TransactionalOffsetsHarness

OLD_LEVEL = OFFSET_TOPIC_IDS - 1
NEW_ID = UUID(int=77)


def recreated(image: Image) -> Image:
    """Return the image with another topic in place of "t"."""
    topics = image.topics.set("t", replace(image.topics["t"], topic_id=NEW_ID))
    return replace(image, topics=topics, topic_names=PersistentMap({topic.topic_id: name for name, topic in topics.items()}))


def at_level(level: int) -> TransactionalOffsetsHarness:
    desk = TransactionalOffsetsHarness()
    desk.show(replace(desk.image, level=level))
    return desk


def offsets(desk: TransactionalOffsetsHarness, group: str = "g") -> dict[tuple[str, int], int]:
    return {place: fetched[0] for place, fetched in desk.fetch(None, group=group).items()}


@pytest.mark.parametrize("metadata", ["", "note"])
def test_a_topic_that_is_created_again_without_a_coordinator_inherits_no_offset(metadata):
    desk = at_level(OFFSET_TOPIC_IDS)
    desk.commit({"t": {0: (5, metadata), 1: (6, metadata)}, "u": {0: 7}})
    desk._take(desk.shard.copy_offsets("copied", [CopiedOffset("t", 0, 8, metadata)], 1, WALL_MS))
    desk.commit_as(1, {"t": {2: 9}})
    desk.image = recreated(desk.image)
    desk.reload()
    desk.end(1, commit=True)
    assert (offsets(desk), offsets(desk, "copied")) == ({("u", 0): 7}, {})
    assert {topic.name for topic in desk.shard._offsets.table.topics} == {"u"}


@pytest.mark.parametrize("level", [OLD_LEVEL, OFFSET_TOPIC_IDS])
def test_offsets_of_a_deleted_topic_vanish_at_once_and_get_tombstones_in_steps(level, monkeypatch):
    monkeypatch.setattr(offset_topics, "LOGGED_MAX", 2)
    desk = at_level(level)
    for group in "abcg":
        desk.commit({"t": {0: 5, 1: 5, 2: 5}}, group=group)
    desk.log.clear()
    desk.show(recreated(desk.image), "t")
    assert (len(desk.log), offsets(desk), desk.shard.readers_of("g")) == (3, {}, [])
    assert desk.shard.offsets_in(["t"]) == {}
    desk.commit({"t": {0: 1}})
    desk.commit_as(1, {"t": {1: 2}})
    desk.pass_time(5)
    desk.end(1, commit=True)
    desk.reload()
    assert [offsets(desk, group) for group in "abcg"] == [{}, {}, {}, {("t", 0): 1, ("t", 1): 2}]


def test_a_load_replaces_the_offset_of_the_old_topic_with_that_of_the_new_one():
    desk = at_level(OFFSET_TOPIC_IDS)
    desk.image = recreated(desk.image)
    for partition, offset, of_topic in [(0, 5, topic_id("t")), (1, 5, topic_id("t")), (0, 1, NEW_ID), (1, 2, NEW_ID)]:
        record = OffsetCommit("g", "t", partition, CommittedOffset(offset, -1, "", WALL_MS, of_topic))
        desk.events.append((-1, encode_record(record)))
    desk.reload()
    assert (offsets(desk), desk.log) == ({("t", 0): 1, ("t", 1): 2}, [])


def test_offsets_get_their_topic_id_only_when_the_level_rises():
    desk = at_level(OLD_LEVEL)
    desk.commit({"t": {0: (5, "note")}})
    desk.pass_time(3_600)
    desk.reload()
    old = CommittedOffset(5, 4, "note", WALL_MS)
    assert desk.log == [OffsetCommit("g", "t", 0, old)]
    desk.show(replace(desk.image, level=OFFSET_TOPIC_IDS))
    assert desk.log[1:] == [OffsetCommit("g", "t", 0, replace(old, topic_id=topic_id("t")))]
    assert offsets(desk) == {("t", 0): 5}
    desk.image = recreated(desk.image)
    desk.reload()
    assert offsets(desk) == {}


@pytest.mark.parametrize(("commits", "offset"), [(True, 9), (False, 5)])
def test_an_open_transaction_keeps_its_offset_when_the_level_rises(commits, offset):
    desk = at_level(OLD_LEVEL)
    desk.commit({"t": {0: 5}})
    desk.commit_as(1, {"t": {0: 9}})
    desk.image = replace(desk.image, level=OFFSET_TOPIC_IDS)
    desk.reload()
    desk.pass_time(10)
    desk.end(1, commit=commits)
    desk.pass_time(10)
    assert desk.log[-1] == OffsetCommit("g", "t", 0, CommittedOffset(offset, 4, "", WALL_MS, topic_id("t")))
    assert offsets(desk) == {("t", 0): offset}


def test_a_member_that_still_has_the_deleted_topic_commits_nothing_in_its_successor():
    stage = ConsumerGroupHarness({"t": 1})

    def commit(epoch: int) -> str:
        partition = SimpleNamespace(partition_index=0, committed_offset=100, committed_leader_epoch=-1, committed_metadata="")
        member = {"generation_id_or_member_epoch": epoch, "member_id": "a", "group_instance_id": None}
        message = SimpleNamespace(group_id="g", topics=[SimpleNamespace(name="t", partitions=[partition])], **member)
        (reply,) = stage.shard.commit(GroupRequest(0, 9, message), stage.now, stage.wall_ms).replies
        return reply.body["topics"][0]["partitions"][0]["error_code"].name

    epoch = stage.join("a", "t")["member_epoch"]
    assert commit(epoch) == "none"
    stage.shard.on_image(recreated(image_of({"t": 1})), stage.now, deleted=["t"])
    assert commit(epoch) == "unknown_topic_or_partition"
    stage.beat("a", epoch, owned={"t": [0]})
    assert commit(epoch) == "unknown_topic_or_partition"  # while it revokes the partition
    assert commit(stage.beat("a", epoch, owned={})["member_epoch"]) == "none"


def test_a_restore_from_a_bucket_keeps_the_offsets_of_its_topics_and_not_those_of_a_namesake():
    collected = GroupRecords()
    for group, of_topic in [("own", topic_id("t")), ("without an id", None), ("of a namesake", NEW_ID)]:
        record = encode_record(OffsetCommit(group, "t", 0, CommittedOffset(5, -1, "", WALL_MS, of_topic)))
        collected.replay(record.key, record.value)
    _, groups, _ = collected.restored({("t", 0): 10, (topic_id("t"), 0): 10}, WALL_MS)
    assert groups == {"own", "without an id"}


IDS = st.sampled_from([None, UUID(int=1), UUID(int=2)])
OFFSETS = st.builds(CommittedOffset, st.integers(-1, 2**63 - 1), st.integers(-3, 9), st.sampled_from(["", "x"]), st.just(1), IDS)
PLACES = st.tuples(st.sampled_from("gh"), st.sampled_from("tu"), st.sampled_from([-1, 0, 1, 2**31 - 1]))


@given(st.lists(st.tuples(PLACES, st.none() | OFFSETS), min_size=10))
def test_the_table_keeps_the_last_offset_of_each_key_as_a_dictionary_does(changes):
    table, expected = OffsetTable(), {}
    for place, committed in changes:
        if committed is None:
            table.remove(*place)
            expected.pop(place, None)
        else:
            table.put(*place, committed, committed.topic_id or UUID(int=1))
            expected[place] = committed
    stored = [
        ((group, one.topic.name, one.partition), one.committed) for group in table.group_ids for one in table.of_group(group)
    ]
    assert (dict(stored), len(stored)) == (expected, len(expected))
    assert set(table.group_ids) == {group for group, _, _ in expected}
    assert sum(topic.offset_count for topic in table.topics) == len(expected)
    assert all(topic.offset_count for topic in table.topics)
