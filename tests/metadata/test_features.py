"""Tests of the cluster's feature level: upgrades, downgrades, and which node versions may join."""

import pytest

from quorumlog.metadata.codec import encode_records
from quorumlog.metadata.controller import Controller
from quorumlog.metadata.image import Endpoint, Image
from quorumlog.metadata.levels import FIRST, HOSTS, LEVEL_RECORDS, SUPPORTED, Levels
from quorumlog.metadata.machine import MetadataMachine, UnsupportedLevel, dump_image, load_image
from quorumlog.metadata.records import LevelRecord
from quorumlog.metadata.requests import BrokerHeartbeat, Direction, RegisterBroker, UnregisterBroker, UpdateLevel
from quorumlog.wire.errors import ClusterError, ErrorCode

from .conftest import ControllerOf
from .given import image_of, uuid

OLD = None  # version 0.1 does not say what it supports


def register(controller: Controller, node_id: int, levels: Levels | None, host: str | None = None) -> None:
    kafka, peer = Endpoint(f"kafka{node_id}", 9092), Endpoint(f"peer{node_id}", 9192)
    controller.decide(RegisterBroker(node_id, uuid(node_id), uuid(node_id), kafka, peer, levels=levels, host=host), 0.0)


def beat(controller: Controller, node_id: int, levels: Levels | None) -> None:
    epoch = controller.image.brokers[node_id].broker_epoch
    controller.decide(BrokerHeartbeat(node_id, epoch, caught_up=True, levels=levels), 0.0)


def refusal(controller: Controller, level: int, direction: Direction = Direction.UPGRADE) -> str:
    with pytest.raises(ClusterError) as refused:
        controller.decide(UpdateLevel(level, direction), 0.0)
    assert refused.value.code is ErrorCode.invalid_update_version
    return refused.value.message


@pytest.mark.parametrize(("first", "level"), [(SUPPORTED, SUPPORTED.most), (OLD, FIRST), (Levels(1, 99), SUPPORTED.most)])
def test_a_new_cluster_has_the_newest_level(controller_of: ControllerOf, first: Levels | None, level: int) -> None:
    """A new cluster starts at the highest feature level that both its first node and the controller support."""
    controller = controller_of(Image(cluster_id="test"))
    register(controller, 1, first)
    assert controller.image.level == level


def test_an_old_cluster_keeps_its_level_until_an_operator_raises_it(controller_of: ControllerOf) -> None:
    """A level upgrade is refused, with the node's id, while any node is too old or has not reported its levels."""
    controller = controller_of(image_of())
    beat(controller, 1, SUPPORTED)
    beat(controller, 2, OLD)
    assert "node 2 supports only 1, not 2" in refusal(controller, LEVEL_RECORDS)
    beat(controller, 2, SUPPORTED)
    assert "node 3 is down" in refusal(controller, LEVEL_RECORDS)
    controller.decide(UnregisterBroker(3), 0.0)
    assert controller.decide(UpdateLevel(LEVEL_RECORDS, validate_only=True), 0.0).records == ()
    assert controller.decide(UpdateLevel(LEVEL_RECORDS), 0.0).records == (LevelRecord(LEVEL_RECORDS),)
    assert controller.decide(UpdateLevel(LEVEL_RECORDS), 0.0).records == ()


def test_an_upgrade_is_refused_while_a_node_is_down(controller_of: ControllerOf) -> None:
    """A level upgrade is refused while a node is down, because that node could restart with an older version."""
    controller = controller_of(image_of())
    for node_id in (1, 2, 3):
        beat(controller, node_id, SUPPORTED)
    controller.on_process_gone(3, 0.0)
    assert "node 3 is down" in refusal(controller, LEVEL_RECORDS)
    beat(controller, 3, SUPPORTED)
    controller.decide(UpdateLevel(LEVEL_RECORDS), 0.0)


def test_a_duplicate_registration_does_not_change_the_supported_levels(controller_of: ControllerOf) -> None:
    """A refused duplicate registration does not change the levels recorded for the existing node."""
    controller = controller_of(image_of())
    for node_id, levels in ((1, SUPPORTED), (2, SUPPORTED), (3, OLD)):
        beat(controller, node_id, levels)
    kafka, peer = Endpoint("kafka3", 9092), Endpoint("peer3", 9192)
    with pytest.raises(ClusterError) as refused:
        controller.decide(RegisterBroker(3, uuid(33), uuid(33), kafka, peer, levels=SUPPORTED), 0.0)
    assert refused.value.code is ErrorCode.duplicate_broker_registration
    assert "node 3 supports only 1, not 2" in refusal(controller, LEVEL_RECORDS)


def test_an_old_node_cannot_join_a_newer_cluster(controller_of: ControllerOf) -> None:
    """A node that does not support the cluster's level is not registered, and the error gives both levels."""
    controller = controller_of(Image(cluster_id="test"))
    register(controller, 1, SUPPORTED)
    with pytest.raises(ClusterError, match=r"the cluster has level 6 .* node 2 supports only 1") as refused:
        register(controller, 2, OLD)
    assert refused.value.code is ErrorCode.unsupported_version
    assert sorted(controller.image.brokers) == [1]


def test_a_downgrade_must_be_named_and_reach_every_node(controller_of: ControllerOf) -> None:
    """A downgrade must be explicit and needs all nodes up, since a node that missed it could not run the old version."""
    controller = controller_of(Image(cluster_id="test"))
    for node_id in (1, 2):
        register(controller, node_id, SUPPORTED)
    beat(controller, 1, SUPPORTED)
    assert "is a downgrade" in refusal(controller, FIRST)
    assert "node 2 is down" in refusal(controller, FIRST, Direction.SAFE_DOWNGRADE)
    beat(controller, 2, SUPPORTED)
    assert "supports 1 to 6, not 0" in refusal(controller, 0, Direction.UNSAFE_DOWNGRADE)
    controller.decide(UpdateLevel(FIRST, Direction.SAFE_DOWNGRADE), 0.0)
    assert controller.image.level == FIRST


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


def test_hosts_are_written_only_at_their_level(controller_of: ControllerOf) -> None:
    """A broker's host is stored only from the level HOSTS on, and only an unsafe downgrade may remove it.

    Version 0.1 would drop the field and get a different image. Nodes register again after a level change.
    """
    controller = controller_of(Image(cluster_id="test"))
    register(controller, 1, OLD, host="a")
    assert controller.image.brokers[1].host is None
    beat(controller, 1, SUPPORTED)
    controller.decide(UpdateLevel(HOSTS), 0.0)
    register(controller, 1, SUPPORTED, host="a")
    assert controller.image.brokers[1].host == "a" and controller.image.brokers[1].broker_epoch == 1
    beat(controller, 1, SUPPORTED)
    assert "nodes [1] have a host" in refusal(controller, FIRST, Direction.SAFE_DOWNGRADE)
    controller.decide(UpdateLevel(FIRST, Direction.UNSAFE_DOWNGRADE), 0.0)
    assert controller.image.brokers[1].host is None
