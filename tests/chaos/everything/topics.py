"""Helpers that create the workload's topics and enable their features, as an operator would."""

import json

from tests.chaos.faults.maintenance import quorumlog
from tests.chaos.tiered_target import CONFIGS as TIERED
from tests.cluster.group_settings import configure_group
from tests.support.events import create_topic

from .plan import Feature, Topic

PARTITIONS = 2
CONFIGS = {
    Feature.COMPACTION: {"cleanup.policy": "compact", "segment.ms": "3000", "min.cleanable.dirty.ratio": "0.01"},
    Feature.DEDUPLICATION: {"quorumlog.dedup.window.ms": "86400000"},
    Feature.DELAYS: {"quorumlog.delay.enable": "true"},
    Feature.TIERS: TIERED,
    Feature.VALIDATION: {"quorumlog.schema.validation": "payload"},
}
QUEUE = {"share.auto.offset.reset": "earliest", "share.isolation.level": "read_committed"}


def create(bootstrap: str, topic: Topic) -> int:
    """Create the topic with its features, and return the id of its schema, or 0 if it has none."""
    config = {name: value for feature in topic.features for name, value in CONFIGS.get(feature, {}).items()}
    create_topic(bootstrap, topic.name, partitions=PARTITIONS, config=config | {"retention.ms": "-1"})
    if Feature.SHARE_GROUPS in topic:
        configure_group(bootstrap, group_of(topic, Feature.SHARE_GROUPS), QUEUE)
    if Feature.VALIDATION not in topic:
        return 0
    registered = quorumlog(bootstrap, "schema", "register", f"{topic.name}-value", "-", "--output", "json", stdin='"string"')
    return json.loads(registered)["id"]


def grow(bootstrap: str, topic: Topic) -> None:
    """Double the topic's partitions while keeping the order of keys. No producer may be running."""
    quorumlog(bootstrap, "topics", "grow", topic.name, 2 * PARTITIONS, "--keep-order", "--wait-for-producers", "0s", "--yes")


def tier(bootstrap: str, topic: Topic) -> None:
    quorumlog(bootstrap, "configs", "alter", "topic", topic.name, "--set", "remote.storage.enable=true")


def group_of(topic: Topic, kind: Feature) -> str:
    return f"{topic.name}-{kind.name.lower()}"
