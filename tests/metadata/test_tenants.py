"""Tests of the tenant limits on replication factor, and on the retention of mirrored topics."""

from dataclasses import replace

import pytest
from msgspec import structs

from quorumlog.metadata.controller import Controller, ControllerConfig
from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.requests import ConfigEntry, CreateTopics, NewTopic, PartitionAssignment
from quorumlog.wire.errors import ClusterError
from tests.metadata.given import uuid
from tests.metadata.mirror_settings import EVENTS, WEST, alter, controller_of


def controller_with(limits):
    config = ControllerConfig()
    defaults = {**config.broker_defaults, "authorizer.class.name": "acl", "default.replication.factor": "3"}
    ids = map(uuid, range(100, 200))
    controller = Controller(
        controller_of().image, now=0.0, config=replace(config, broker_defaults=defaults), new_uuid=ids.__next__
    )
    assert alter(controller, {"prefix": "acme.", **limits}, "acme", ResourceKind.TENANT) is None
    return controller


def test_each_way_to_more_replicas_is_limited():
    controller = controller_with({"replication.factor.max": "2"})
    topics = (
        NewTopic("acme.named", 1, 3),
        NewTopic("acme.assigned", assignments=(PartitionAssignment(0, (1, 2, 3)),)),
        NewTopic("acme.default"),
        NewTopic("other"),
    )
    results = controller.decide(CreateTopics(topics), 0.0).reply.topics
    assert [one.replication_factor for one in results] == [-1, -1, 2, 3]
    assert all("replication.factor.max is 2" in one.error_message for one in results[:2])
    assert "replication.factor.max is 2" in alter(controller, {"default.replication.factor": "3"}, "acme", ResourceKind.TENANT)


def test_a_mirror_cannot_exceed_the_retention():
    controller = controller_with({"retention.ms.max": "90000"})
    assert alter(controller, WEST | {"topics": "acme.t"}) is None
    with pytest.raises(ClusterError, match=r"retention\.ms is -1; retention\.ms\.max is 90000"):
        controller.decide(structs.replace(EVENTS, name="acme.t"), 0.0)
    assert "acme.t" not in controller.image.topics
    controller.decide(structs.replace(EVENTS, name="acme.t", configs=(ConfigEntry("retention.ms", "80000"),)), 0.0)
    assert controller.image.topic_configs["acme.t"]["retention.ms"] == "80000"


def test_a_tenant_can_have_a_minimum_of_replicas():
    controller = controller_with({"replication.factor.min": "2"})
    refused, created = controller.decide(CreateTopics((NewTopic("acme.a", 1, 1), NewTopic("acme.b", 1, 2))), 0.0).reply.topics
    assert "replication.factor.min is 2" in refused.error_message and not created.error_code
    assert "replication.factor.min is 2" in alter(controller, {"replication.factor.max": "1"}, "acme", ResourceKind.TENANT)
