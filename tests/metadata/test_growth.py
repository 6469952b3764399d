"""Tests of order-preserving partition growth: when new partitions are withheld, and which steps are valid."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.coordinators.groups.holds import PartitionGate
from quorumlog.metadata import requests
from quorumlog.metadata.configs.alter import alter_configs
from quorumlog.metadata.growth import GROWTH, Step, parse_steps, steps_of, steps_text, waiting_children
from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.topics import create_partitions
from quorumlog.wire.errors import ErrorCode
from tests.metadata.configs.drafts import alter, create

OK, INVALID = ErrorCode.none, ErrorCode.invalid_config


def grow(draft, count):
    return create_partitions(draft, requests.CreatePartitions((requests.NewPartitions("t", count, None),))).topics[0].error_code


def topic(*settings, partitions=2):
    draft, _ = create("t", settings)
    assert grow(draft, partitions) == OK
    return draft


@st.composite
def growths(draw):
    steps, count = [], draw(st.integers(1, 3))
    for factor in draw(st.lists(st.integers(2, 3), min_size=1, max_size=3)):
        steps.append(Step(count, count * factor, tuple(draw(st.lists(st.integers(0, 3), min_size=count, max_size=count)))))
        count *= factor
    return tuple(steps)


@given(growths(), st.data())
def test_a_child_is_due_when_each_key_of_it_is_read_in_its_earlier_partitions(steps, data):
    first = steps[0].before
    positions = {number: data.draw(st.integers(0, 3)) if number < first else 0 for number in range(steps[-1].after)}
    expected = {
        key
        for key in range(steps[-1].after)
        for step in steps
        if key % step.after != key % step.before and positions[key % step.before] < step.ends[key % step.before]
    }
    assert waiting_children(steps, positions.get, steps[-1].after) == expected
    assert parse_steps(steps_text(steps)) == steps


@pytest.mark.parametrize(
    ("text", "positions", "waiting"),
    [
        ("2>4", {0: 99, 1: 99, 2: 1}, {2, 3}),
        ("2>10000", {}, {2, 3}),
        ("2>4:5,5", {0: 4, 1: 5, 2: 1}, {2}),
        ("2>4:5,0", {}, {2}),
        ("2>4:5,5", {0: 4, 1: 5}, {2}),
        ("2>4:5,5", {2: 1}, {3}),
        ("1>2:5;2>4:9,0", {0: 5}, {2}),
    ],
)
def test_child_partitions_wait_until_their_parents_are_consumed(text, positions, waiting):
    assert waiting_children(parse_steps(text), positions.get, 4) == waiting


def test_a_group_without_commits_waits_only_while_it_may_be_behind():
    draft, positions = topic(), {0: 1}
    assert [alter(draft, "t", f"{GROWTH}=2>4"), grow(draft, 4), alter(draft, "t", f"{GROWTH}=2>4:5,5")] == [OK] * 3
    holds = PartitionGate(lambda _group, _topic, partition: positions.get(partition))

    def withheld(now, members=("a",)):
        return holds.withheld(draft.image, "g", members, "t", now)

    assert [withheld(0), withheld(100)] == [{2, 3}] * 2
    positions[0] = 5
    assert [withheld(101), withheld(130), withheld(131)] == [{3}, {3}, set()]
    assert [withheld(132, ("a", "b")), withheld(133, ("b",)), withheld(134, ("c",))] == [set(), set(), {3}]


def test_a_withheld_parent_does_not_show_that_a_group_is_behind():
    draft = topic(partitions=4)
    assert alter(draft, "t", f"{GROWTH}=1>2:10;2>4:10,5") == OK
    holds = PartitionGate(lambda _group, _topic, partition: {1: 0}.get(partition))
    assert [holds.withheld(draft.image, "g", ["a"], "t", now) for now in (0, 30)] == [{1, 2, 3}, {3}]


@pytest.mark.parametrize("text", ["2>5", "2>2", "3>6", "2>4:1", "2>4:1,1", "2>4;4>8", "2>4:-1,1", "0>0", "x", "2>20000", "2>٤"])
def test_impossible_steps_are_refused(text):
    assert alter(topic(), "t", f"{GROWTH}={text}") == INVALID


def test_unsuitable_topics_are_refused():
    assert alter(topic("cleanup.policy=compact,delete"), "t", f"{GROWTH}=2>4") == INVALID
    draft = topic()
    assert [alter(draft, "t", f"{GROWTH}=2>4"), alter(draft, "t", "cleanup.policy=compact")] == [OK, INVALID]
    assert alter(topic(partitions=3000), "t", f"{GROWTH}=3000>6000") == INVALID
    assert create("t", [f"{GROWTH}=1>2"])[1] == INVALID


def test_an_open_step_allows_only_its_number_and_survives_a_replacement_of_the_settings():
    draft = topic()
    assert [alter(draft, "t", f"{GROWTH}=2>6"), grow(draft, 4), grow(draft, 6)] == [OK, ErrorCode.invalid_partitions, OK]
    alter_configs(draft, requests.AlterConfigs((requests.ResourceChanges(ResourceKind.TOPIC, "t", (), replaces=True),)))
    assert steps_of(draft.image, "t") == (Step(2, 6),)
