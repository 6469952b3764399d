"""Tests of the simulator's invariants of the metadata image and the controller."""

from dataclasses import replace
from typing import Any

import pytest

from quorumlog.metadata.replica_index import ReplicaIndex

from .sight import Violation
from .stage import ReplicaSetHarness, WatchedNodes, WatchedVoters, image_of, node_of


def expect_violation(name: str, scene: WatchedNodes) -> str:
    with pytest.raises(Violation) as caught:
        scene.look()
    assert caught.value.name == name, caught.value
    return caught.value.message


def test_nodes_may_apply_metadata_at_different_speeds() -> None:
    """No invariant fails when one node lags in the metadata log and another restarts and replays it."""
    scene = ReplicaSetHarness()
    old = scene.image()
    for _ in range(5):
        scene.decide()
        scene.show(old, 3)
        scene.look()
    scene.show(scene.image(), 3)
    scene.crash(2)
    scene.start(2)
    scene.show(old, 2)
    scene.look()
    scene.show(scene.image(), 2)
    scene.look()
    scene.finish()


def test_an_index_that_lacks_a_partition_is_a_violation() -> None:
    scene = ReplicaSetHarness()
    scene.decide()
    scene.show(replace(scene.image(), replica_index=ReplicaIndex()), 2)
    expect_violation("index-equals-search", scene)


def test_different_images_at_one_index_are_a_violation() -> None:
    """A node whose image lacks a topic setting, as after a faulty snapshot, violates `images-agree`."""
    scene = ReplicaSetHarness()
    scene.unclean = True
    scene.decide()
    scene.unclean = False
    scene.show(scene.image(), 2)
    assert "topic_configs" in expect_violation("images-agree", scene)


def test_returning_to_an_older_image_is_a_violation() -> None:
    """A running node that returns to an older metadata image violates `images-go-forward`."""
    scene = ReplicaSetHarness()
    old = scene.image()
    scene.decide()
    scene.look()
    scene.show(old, 2)
    expect_violation("images-go-forward", scene)


def test_a_decreasing_partition_epoch_is_a_violation() -> None:
    """A replica that returns to an older partition epoch violates `images-go-forward`."""
    scene = ReplicaSetHarness()
    scene.decide()
    scene.learn()
    scene.look()
    scene.partitions[2].status.partition_epoch -= 1
    expect_violation("images-go-forward", scene)


@pytest.mark.parametrize(
    "changes",
    [
        {"partition_epoch": 1, "isr": (1, 2)},  # another set in the same partition epoch
        {"leader_epoch": 0},
        {"leader": 2},  # another leader in the same leader epoch
    ],
)
def test_a_change_without_a_higher_epoch_is_a_violation(changes: dict[str, Any]) -> None:
    """A partition change that lowers an epoch, or fails to raise the one it should, violates `epochs-rise`."""
    scene = ReplicaSetHarness()
    scene.decide(**changes)
    expect_violation("epochs-rise", scene)


def test_two_active_controllers_in_one_term_are_a_violation() -> None:
    """Two active controllers are a violation in the same term, but not in different terms."""
    scene = WatchedNodes(
        nodes={n: node_of(image_of(0), quorum=WatchedVoters().start(n)) for n in (1, 2)}, disks={1: None, 2: None}
    )
    for node, term in ((1, 4), (2, 5)):
        scene.nodes[node].controller._term = term
        scene.look()
    scene.nodes[2].controller._term = 4
    assert "in term 4" in expect_violation("one-controller-a-term", scene)
