"""Tests of deriving internal topics' partition counts from a streams topology, and of rejecting invalid topologies."""

import pytest

from .stage import StreamsGroupHarness, StreamThread, part, settle

COUNTING = [part("0", "a", writes="r"), part("1", reads="r", logs="log")]
FOREIGN_KEY_JOIN = [
    part("0", "a", reads="response", writes="subscription r", is_joined=True),
    part("1", "b", reads="subscription", writes="response", is_joined=True),
    part("2", reads="r"),
]


@pytest.mark.parametrize(
    ("parts", "existing", "created", "task_count"),
    [
        (COUNTING, {}, {"r": 2, "log": 2}, 4),
        (COUNTING, {"r": 1}, {"log": 1}, 3),  # the source topic has grown
        (COUNTING, {"log": 1}, {"r": 1}, 3),  # and then the repartition topic was deleted
        ([part("0", "a b", logs="log a")], {}, {"log": 5}, 5),
        ([part("0", reads="s"), part("1", reads="r:3", writes="s"), part("2", "a", writes="r")], {}, {"r": 3, "s": 3}, 8),
        ([part("0", "b", writes="r"), part("1", "a", reads="r", is_joined=True)], {}, {"r": 2}, 7),
        (
            [part("0", "a", writes="r"), part("1", "b", writes="s"), part("2", reads="r s", is_joined=True)],
            {},
            {"r": 5, "s": 5},
            12,
        ),
        (FOREIGN_KEY_JOIN, {}, {"subscription": 5, "response": 2, "r": 2}, 9),
    ],
)
def test_internal_topics_get_derived_counts(parts, existing, created, task_count):
    topics = {"a": 2, "b": 5} | existing
    stage = StreamsGroupHarness(topics, *parts)
    (thread,) = settle(StreamThread(stage, "m"))
    assert (thread.statuses, stage.to_create, stage.group.state_name) == (["MISSING_INTERNAL_TOPICS"], created, "NotReady")
    stage.change(topics | created)
    settle(thread)
    assert (thread.statuses, len(thread.tasks.active)) == ([], task_count)


@pytest.mark.parametrize(
    ("subtopology", "status", "detail"),
    [
        (part("0", "a c", logs="log"), "MISSING_SOURCE_TOPICS", "topics c"),
        (part("0", "a b", is_joined=True), "INCORRECTLY_PARTITIONED_TOPICS", "a has 2, b has 5"),
        (part("0", "a", reads="r:3", is_joined=True), "INCORRECTLY_PARTITIONED_TOPICS", "a has 2, r has 3"),
        (part("0", "a", logs="b log"), "INCORRECTLY_PARTITIONED_TOPICS", "b has 5 partitions and needs 2"),
    ],
)
def test_unusable_topics_are_named_and_nothing_is_created(subtopology, status, detail):
    stage = StreamsGroupHarness({"a": 2, "b": 5}, subtopology)
    (thread,) = settle(StreamThread(stage, "m"))
    assert (thread.statuses, thread.roles, stage.to_create) == ([status], ([], []), {})
    assert detail in thread.response.status[0].status_detail


@pytest.mark.parametrize(
    "parts",
    [
        [part("0")],
        [part("0", "a " * 20_001)],
        [part("0" * 101, "a")],
        [part("0", "a"), part("0", "b")],
        [part("0", "a"), part("1", "a")],
        [part("0", "a/b")],
        [part("0", "a", logs="__consumer_offsets")],
        [part("0", "a", logs="log:2")],
        [part("0", reads="r:-1")],
        [part("0", reads="r", writes="r")],
        [part("0", "a") | {"copartition_groups": [{"source_topics": [1]}]}],
        [part(str(number), f"t{number}") for number in range(2_001)],
    ],
)
def test_an_invalid_topology_creates_no_group(parts):
    stage = StreamsGroupHarness({}, *parts)
    assert (StreamThread(stage, "m").beat(), stage.group) == ("streams_invalid_topology", None)
