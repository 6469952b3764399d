"""Tests of when a node reports itself ready, which paces a rolling restart."""

from dataclasses import dataclass, replace

import pytest

from quorumlog.metadata.image import NO_LEADER, Image, PartitionState
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.controller.readiness import Readiness
from tests.metadata.given import image_of, state


@dataclass(slots=True)
class FakeSession:
    broker_epoch: int = 1
    fenced: bool = False
    is_lost: bool = False
    services: int = 1
    are_all_disks_low: bool = False


class ReadinessHarness:
    """A harness with node 3's `Readiness`, a fake broker session, and a replaceable image."""

    def __init__(self, *partitions: PartitionState) -> None:
        self.session = FakeSession()
        self.show(*partitions)
        self.readiness = Readiness(3, self.session, lambda: self.image)

    def show(self, *partitions: PartitionState) -> None:
        self.image: Image = image_of(partitions=partitions)

    def reason(self) -> str:
        return self.readiness.unready_reason() or ""


WHOLE = state((1, 2, 3))
BEHIND = state((1, 2, 3), (1, 2))


def test_a_young_cluster_without_partitions_is_ready() -> None:
    """A registered node is ready at once if the cluster has no partitions."""
    assert ReadinessHarness().reason() == ""


@pytest.mark.parametrize(
    ("trouble", "words"),
    [
        (FakeSession(broker_epoch=-1), "not registered"),
        (FakeSession(fenced=True), "fenced"),
        (FakeSession(is_lost=True), "no controller answers"),
    ],
)
def test_a_node_outside_the_cluster_is_not_ready(trouble: FakeSession, words: str) -> None:
    """A node is not ready while it is unregistered, fenced, or unable to reach a controller."""
    stage = ReadinessHarness(WHOLE)
    assert stage.reason() == ""
    stage.readiness = Readiness(3, trouble, lambda: stage.image)  # type: ignore[arg-type]
    assert words in stage.reason()


def test_a_node_is_ready_when_all_its_replicas_are_in_sync() -> None:
    """A node becomes ready only when all its replicas are in the ISR, so that the next node can safely stop."""
    other = replace(BEHIND, partition=1)
    stage = ReadinessHarness(BEHIND, other, replace(WHOLE, partition=2))
    assert stage.reason() == "catching up: 2 replicas here are not in sync yet, events-1 among them"
    stage.show(BEHIND, replace(WHOLE, partition=1))
    assert stage.reason() == "catching up: 1 replica here is not in sync yet, events-0 among them"
    stage.show(WHOLE, replace(BEHIND, partition=1))
    assert "events-1" in stage.reason(), "one that fell behind meanwhile counts"
    stage.show(WHOLE)
    assert stage.reason() == ""


def test_a_node_that_is_behind_is_ready_only_while_all_disks_are_full() -> None:
    stage = ReadinessHarness(BEHIND)
    stage.session.are_all_disks_low = True
    assert stage.reason() == ""
    stage.session.are_all_disks_low = False
    assert "catching up" in stage.reason()


def test_a_node_stays_ready_when_a_replica_falls_behind() -> None:
    """A ready node stays ready if a replica lags, but must catch up again after its session has lapsed."""
    stage = ReadinessHarness(WHOLE)
    assert stage.reason() == ""
    stage.show(BEHIND)
    assert stage.reason() == ""
    stage.session.services += 1
    assert "catching up" in stage.reason()


@pytest.mark.parametrize(
    "waits_for_others",
    [
        replace(BEHIND, leader=NO_LEADER),
        state((1, 2), (1, 2)),
        replace(BEHIND, adding=(3,)),
    ],
)
def test_readiness_ignores_leaderless_and_moving_partitions(waits_for_others: PartitionState) -> None:
    """Readiness ignores leaderless partitions, partitions of other nodes, and replicas that a reassignment is adding."""
    assert ReadinessHarness(waits_for_others).reason() == ""


def test_the_topic_of_a_tenant_is_not_named() -> None:
    stage = ReadinessHarness(BEHIND)
    stage.image = replace(
        stage.image, access=replace(stage.image.access, tenants=PersistentMap({"shop": PersistentMap({"prefix": "ev"})}))
    )
    assert stage.reason() == "catching up: 1 replica here is not in sync yet"
