"""Tests of the cluster's feature level: how it rises, and which node versions may join."""

from dataclasses import replace

import pytest

from quorumlog.metadata.codec import encode_records
from quorumlog.metadata.controller import Controller
from quorumlog.metadata.image import Endpoint, Image
from quorumlog.metadata.machine import MetadataMachine, UnsupportedLevel, dump_image, load_image
from quorumlog.metadata.records import LevelRecord
from quorumlog.metadata.requests import BrokerHeartbeat, RegisterBroker, UnregisterBroker, UpdateLevel
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.levels import SUPPORTED, Levels

from .conftest import ControllerOf
from .given import image_of, uuid

TODAY = SUPPORTED.least
NEXT = TODAY + 1
OLD = Levels(TODAY, TODAY)
NEW = Levels(TODAY, NEXT)  # of a version that has the next level


def register(controller: Controller, node_id: int, levels: Levels) -> None:
    kafka, peer = Endpoint(f"kafka{node_id}", 9092), Endpoint(f"peer{node_id}", 9192)
    controller.decide(RegisterBroker(node_id, uuid(node_id), uuid(node_id), kafka, peer, levels=levels), 0.0)


def beat(controller: Controller, node_id: int, levels: Levels) -> None:
    epoch = controller.image.brokers[node_id].broker_epoch
    controller.decide(BrokerHeartbeat(node_id, epoch, caught_up=True, levels=levels), 0.0)


def refusal(controller: Controller, level: int) -> str:
    with pytest.raises(ClusterError) as refused:
        controller.decide(UpdateLevel(level), 0.0)
    assert refused.value.code is ErrorCode.invalid_update_version
    return refused.value.message


@pytest.mark.parametrize(("first", "level"), [(NEW, NEXT), (OLD, TODAY), (Levels(TODAY, 99), NEXT)])
def test_a_new_cluster_has_the_newest_level(controller_of: ControllerOf, first: Levels, level: int) -> None:
    """A new cluster starts at the highest feature level that both its first node and the controller support."""
    controller = controller_of(Image(cluster_id="test"), levels=NEW)
    register(controller, 1, first)
    assert controller.image.level == level


def test_an_old_cluster_keeps_its_level_until_an_operator_raises_it(controller_of: ControllerOf) -> None:
    """A level upgrade is refused, with the node's id, while any node is too old or has not reported its levels."""
    controller = controller_of(image_of(), levels=NEW)
    beat(controller, 1, NEW)
    beat(controller, 2, OLD)
    assert f"node 2 supports only {TODAY}, not {NEXT}" in refusal(controller, NEXT)
    beat(controller, 2, NEW)
    assert "node 3 is down" in refusal(controller, NEXT)
    controller.decide(UnregisterBroker(3), 0.0)
    assert controller.decide(UpdateLevel(NEXT, validate_only=True), 0.0).records == ()
    assert controller.decide(UpdateLevel(NEXT), 0.0).records == (LevelRecord(NEXT),)
    assert controller.decide(UpdateLevel(NEXT), 0.0).records == ()


def test_an_upgrade_is_refused_while_a_node_is_down(controller_of: ControllerOf) -> None:
    """A level upgrade is refused while a node is down, because that node could restart with an older version."""
    controller = controller_of(image_of(), levels=NEW)
    for node_id in (1, 2, 3):
        beat(controller, node_id, NEW)
    controller.on_process_gone(3, 0.0)
    assert "node 3 is down" in refusal(controller, NEXT)
    beat(controller, 3, NEW)
    controller.decide(UpdateLevel(NEXT), 0.0)


def test_a_duplicate_registration_does_not_change_the_supported_levels(controller_of: ControllerOf) -> None:
    """A refused duplicate registration does not change the levels recorded for the existing node."""
    controller = controller_of(image_of(), levels=NEW)
    for node_id, levels in ((1, NEW), (2, NEW), (3, OLD)):
        beat(controller, node_id, levels)
    kafka, peer = Endpoint("kafka3", 9092), Endpoint("peer3", 9192)
    with pytest.raises(ClusterError) as refused:
        controller.decide(RegisterBroker(3, uuid(33), uuid(33), kafka, peer, levels=NEW), 0.0)
    assert refused.value.code is ErrorCode.duplicate_broker_registration
    assert f"node 3 supports only {TODAY}, not {NEXT}" in refusal(controller, NEXT)


def test_an_old_node_cannot_join_a_newer_cluster(controller_of: ControllerOf) -> None:
    """A node that does not support the cluster's level is not registered, and the error gives both levels."""
    controller = controller_of(Image(cluster_id="test"), levels=NEW)
    register(controller, 1, NEW)
    with pytest.raises(ClusterError, match=rf"the cluster has level {NEXT} .* node 2 supports only {TODAY}") as refused:
        register(controller, 2, OLD)
    assert refused.value.code is ErrorCode.unsupported_version
    assert sorted(controller.image.brokers) == [1]


def test_a_version_stops_at_a_level_that_it_does_not_support() -> None:
    """The state machine raises UnsupportedLevel for a log entry or snapshot with a level that is too new."""
    old = MetadataMachine("test", lambda image, records: None, supported=Levels(1, 1))
    with pytest.raises(UnsupportedLevel, match="the cluster has level 2, and this version supports only 1: start a newer"):
        old.apply(1, 1, encode_records([LevelRecord(2)]))
    assert old.image.level == 1
    image = Image(cluster_id="test", level=2)
    with pytest.raises(UnsupportedLevel):
        old.restore(1, dump_image(image))
    assert load_image(dump_image(image)) == image


def test_a_level_never_falls(controller_of: ControllerOf) -> None:
    controller = controller_of(Image(cluster_id="test"), levels=NEW)
    register(controller, 1, NEW)
    beat(controller, 1, NEW)
    assert [refusal(controller, level).partition(": ")[2] for level in (1, TODAY)] == ["a level never falls"] * 2
    assert f"the active controller supports {NEW}, not {NEXT + 1}" in refusal(controller, NEXT + 1)


FIRST_DECISIONS = {
    "tick": lambda controller: controller.tick(0.0),
    "sweep": lambda controller: controller.continue_sweep(),
    "dead node": lambda controller: controller.on_process_gone(1, 0.0),
    "request": lambda controller: controller.decide(UnregisterBroker(3), 0.0),
}


@pytest.mark.parametrize("old_level", range(1, SUPPORTED.least))
@pytest.mark.parametrize("decide", FIRST_DECISIONS.values(), ids=FIRST_DECISIONS)
def test_the_first_decision_raises_an_old_level(controller_of: ControllerOf, old_level: int, decide) -> None:
    """An old level rises only to the least supported one, so that the nodes can still return to the last release."""
    controller = controller_of(replace(image_of(), level=old_level), levels=NEW)
    assert decide(controller).records[0] == LevelRecord(TODAY)
    assert controller.tick(0.1).records == ()


def test_a_refused_first_request_leaves_the_level_to_the_next_decision(controller_of: ControllerOf) -> None:
    controller = controller_of(replace(image_of(), level=3))
    with pytest.raises(ClusterError):
        controller.decide(UnregisterBroker(99), 0.0)
    assert controller.tick(0.0).records == (LevelRecord(SUPPORTED.least),)


def test_a_node_of_an_older_release_cannot_register_with_old_data(controller_of: ControllerOf) -> None:
    controller = controller_of(replace(image_of(), level=5))
    with pytest.raises(ClusterError, match="node 4 supports 1 to 5"):
        register(controller, 4, Levels(1, 5))


def test_old_levels_and_their_downgrades_are_replayed() -> None:
    machine = MetadataMachine("test", lambda image, records: None)
    for index, level in enumerate((4, 2, 5, 1, 6), start=1):
        machine.apply(index, 1, encode_records([LevelRecord(level)]))
        assert load_image(dump_image(machine.image)).level == level
