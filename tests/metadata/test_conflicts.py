"""Tests that conflicts between topic features are detected from their effective settings."""

from itertools import permutations

import pytest

from quorumlog.metadata.configs.topic import TOPIC_SETTINGS
from quorumlog.metadata.controller import Controller, ControllerConfig
from quorumlog.metadata.features import FEATURES, page
from quorumlog.metadata.features.conflicts import CONFLICTS
from quorumlog.metadata.features.declaration import TopicView
from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.requests import (
    AlterConfigs,
    ConfigChange,
    ConfigEntry,
    ConfigOperation,
    CreateTopics,
    MirrorTopic,
    NewTopic,
    ResourceChanges,
)
from quorumlog.wire.errors import ClusterError
from tests.docs.blocks import ROOT
from tests.metadata.given import image_of, uuid

TOPIC = "dlq.t"
DEFAULTS = {"remote.log.storage.system.enable": "true", "authorizer.class.name": "acl"}
TIERED = {"remote.storage.enable": "true"}


class ConflictHarness:
    def __init__(self):
        ids = map(uuid, range(1, 100))
        config = ControllerConfig(broker_defaults=DEFAULTS)
        self.controller = Controller(image_of((1,)), now=0.0, config=config, new_uuid=ids.__next__)
        assert not self.create(TOPIC, {"errors.deadletterqueue.group.enable": "true"})
        assert not self.alter(
            ResourceKind.MIRROR, "m", {"bootstrap.servers": "127.0.0.1:1", "topics.pattern": ".*", "topics.existing": TOPIC}
        )

    def create(self, name, settings):
        topic = NewTopic(name, 1, 1, configs=tuple(ConfigEntry(*pair) for pair in settings.items()))
        return self.controller.decide(CreateTopics((topic,)), 0.0).reply.topics[0].error_message

    def alter(self, kind, name, settings):
        changes = tuple(ConfigChange(key, ConfigOperation.SET, value) for key, value in settings.items())
        return self.controller.decide(AlterConfigs((ResourceChanges(kind, name, changes),)), 0.0).reply.resources[0].error_message

    def mirror(self, name=TOPIC):
        try:
            self.controller.decide(MirrorTopic("m", name, uuid(500), 1, ()), 0.0)
        except ClusterError as error:
            return error.message
        return None

    def features(self, name=TOPIC):
        return [one.name for one in FEATURES if one.is_on(TopicView(self.controller.image, name, DEFAULTS))]


def of_topic(settings):
    return lambda cluster: cluster.alter(ResourceKind.TOPIC, TOPIC, settings)


COMPACT = {"log.cleanup.policy": "compact"}
WAYS = {
    "compaction": [
        of_topic({"cleanup.policy": "compact"}),
        lambda cluster: cluster.alter(ResourceKind.BROKER, "", COMPACT),
        lambda cluster: cluster.alter(ResourceKind.BROKER, "1", COMPACT),
    ],
    "dead-letter records": [lambda cluster: cluster.alter(ResourceKind.GROUP, "g", {"errors.deadletterqueue.topic.name": TOPIC})],
    "deduplication": [of_topic({"quorumlog.dedup.window.ms": "1000"})],
    "delayed records": [of_topic({"quorumlog.delay.enable": "true"})],
    "growth in order": [of_topic({"quorumlog.growth": "1>2"})],
    "mirrors": [ConflictHarness.mirror],
    "schema validation": [of_topic({"quorumlog.schema.validation": "id"})],
    "tiered storage": [of_topic(TIERED)],
}


@pytest.mark.parametrize(("first", "second"), list(permutations(WAYS, 2)))
def test_exactly_the_pairs_of_the_table_are_refused_in_each_order_and_by_each_way(first, second):
    is_conflict = any({one.feature.name, one.other.name} == {first, second} for one in CONFLICTS)
    for switch_first in WAYS[first]:
        for switch_second in WAYS[second]:
            cluster = ConflictHarness()
            assert not switch_first(cluster)
            before, refusal = cluster.controller.image, switch_second(cluster)
            assert bool(refusal) == is_conflict
            assert not refusal or (first in refusal and second in refusal and cluster.controller.image is before)


def test_a_conflict_that_a_topic_has_already_does_not_keep_it_from_being_repaired():
    cluster = ConflictHarness()
    assert not cluster.alter(ResourceKind.TOPIC, TOPIC, TIERED)
    config = ControllerConfig(broker_defaults=DEFAULTS | COMPACT)  # the operator has changed the nodes' files
    cluster.controller = Controller(cluster.controller.image, now=0.0, config=config, new_uuid=None)
    assert not cluster.alter(ResourceKind.TOPIC, TOPIC, {"retention.ms": "1000"})
    assert not cluster.alter(ResourceKind.TOPIC, TOPIC, {"cleanup.policy": "delete"})


def test_the_defaults_of_a_tenant_conflict_neither_with_each_other_nor_with_a_mirror():
    cluster, tenant = ConflictHarness(), {"prefix": "shop.", "topic.remote.storage.enable": "true"}
    assert "both tiered storage" in cluster.alter(ResourceKind.TENANT, "shop", tenant | {"topic.cleanup.policy": "compact"})
    assert not cluster.alter(ResourceKind.TENANT, "shop", tenant)
    assert "both tiered storage" in cluster.create("shop.a", {"cleanup.policy": "compact"})
    assert not cluster.mirror("shop.b")
    assert cluster.features("shop.b") == ["mirrors"]


def test_feature_declarations_are_consistent():
    settings = [setting.name for feature in FEATURES for setting in feature.settings]
    assert len(settings) == len(set(settings))
    assert len({frozenset(one[:2]) for one in CONFLICTS}) == len(CONFLICTS)
    for feature in FEATURES:
        assert set(feature.conflicts) <= set(FEATURES)
        for key, value in feature.switch.off.items() if feature.switch else ():
            assert key in settings
            TOPIC_SETTINGS[key].parse(value)


def test_the_combinations_page_matches_its_generator():
    assert (ROOT / "docs/reference/combinations.md").read_text() == page.render()
