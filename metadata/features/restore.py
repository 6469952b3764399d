"""Declares what a restore to too few nodes records, so that the lost replicas are not forgotten."""

from ..configs.setting import int_setting
from ..image import Image
from .core import STORAGE_SETTINGS
from .declaration import Declaration, Switch, TopicView

ORIGINAL_REPLICAS = int_setting(
    "quorumlog.original.replicas",
    0,
    "The replication factor before a restore to too few nodes. `quorumlog cluster health` warns while a partition has fewer "
    "replicas, and a later restore returns to it. Delete the setting to accept fewer replicas.",
)

LOST_REPLICAS = Declaration(
    name="warnings about lost replicas",
    settings=(ORIGINAL_REPLICAS,),
    switch=Switch(f"{ORIGINAL_REPLICAS.name} is set", lambda topic: bool(topic.value(ORIGINAL_REPLICAS)), {}),
    conflicts={},
    state_kinds=(STORAGE_SETTINGS,),
)


def original_replicas(image: Image, topic: str) -> int:
    """Return the topic's replication factor before a restore reduced it, or 0 if no restore has."""
    return int(str(TopicView(image, topic, {}).value(ORIGINAL_REPLICAS)))


def lost_replicas(image: Image) -> dict[str, int]:
    """Return the original replication factor of each topic that still has fewer replicas than before a restore."""
    counts = {name: count for name in image.topic_configs if (count := original_replicas(image, name))}
    return {
        name: count
        for name, count in sorted(counts.items())
        if any(len(partition.replicas) < count for partition in image.topics[name].partitions.values())
    }
