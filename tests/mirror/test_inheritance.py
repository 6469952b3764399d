"""Tests of the comparison of a source's defaults with those of each node."""

from dataclasses import replace

from quorumlog.metadata.image import Mirrored
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.features.mirror.inheritance import Inheritance
from tests.metadata.given import uuid
from tests.metadata.mirror_settings import controller_of

INHERITED = {"retention.ms": "-1", "segment.ms": "604800000", "quorumlog.delay.enable": "false"}
IMAGE = controller_of().image
ALL_NODES = {node_id: {} for node_id in IMAGE.brokers}


def test_one_node_with_a_shorter_retention_keeps_the_setting_on_the_topic():
    inheritance = Inheritance(IMAGE, ALL_NODES | {2: {"log.retention.ms": "1000"}})
    assert inheritance.inheritable("events", INHERITED) == ["quorumlog.delay.enable", "segment.ms"]
    (sentence,) = inheritance.kept_settings()
    assert "--all-brokers --set log.retention.ms=-1" in sentence


def test_while_a_node_is_silent_only_settings_that_were_compared_before_are_inherited():
    image = replace(IMAGE, mirrored=PersistentMap({"events": Mirrored("west", uuid(5), inherited=("segment.ms",))}))
    inheritance = Inheritance(image, {node_id: {} for node_id in IMAGE.brokers if node_id != 2})
    assert inheritance.inheritable("events", INHERITED) == ["quorumlog.delay.enable", "segment.ms"]
    (sentence,) = inheritance.kept_settings()
    assert "the defaults of the nodes 2 are unknown" in sentence
