"""Reads the metadata of levels 1 to 5, at which no node runs any more.

A stored log can contain upgrades and downgrades between these levels, and all replicas must replay them as the versions of that
time did. A bucket has the level of the cluster that wrote it, which tells a restore what it lacks.
"""

from collections.abc import Container
from dataclasses import replace

from quorumlog.wire.pairs import FENCE

from .image import Image, Topic
from .links.broken import Links
from .persistent import PersistentMap
from .receipts import Receipts

# The level that introduced each kind of data.
HOSTS = 2
PROBATIONS = BUCKETS = 3
DISASTER_RECOVERY = 4  # topics have lineages, and mirrors and buckets carry the state of all features
PSEUDONYMS = 4
UNCLEAN_EPOCHS = INCARNATIONS = STANDBYS = 5
RECEIPTS = LINKS = INHERITED_SETTINGS = PAIRS = 6

STANDBY_SETTINGS = ("standby", "source.identity", "final.report")


def with_level(image: Image, level: int) -> Image:
    """Return the image at another level, without the data that the level cannot express and a snapshot must not contain."""
    brokers = dict(sorted(image.brokers.items()))
    if level < HOSTS:
        brokers = {node: replace(broker, host=None) for node, broker in brokers.items()}
    if level < PROBATIONS:
        brokers = {node: replace(broker, probation=None) for node, broker in brokers.items()}
    if level < DISASTER_RECOVERY:
        mirrored = {name: replace(state, source_epochs=(), beginning=()) for name, state in sorted(image.mirrored.items())}
        image = replace(
            image,
            lineages=PersistentMap(),
            copied=PersistentMap(),
            mirrored=PersistentMap(mirrored),
            notes_from=0,
            pseudonym_key=b"",
        )
    if level < RECEIPTS:
        image = replace(image, receipts=Receipts())
    if level < LINKS:
        image = replace(image, links=Links())
    if level < INHERITED_SETTINGS <= image.level:
        mirrored = {name: replace(state, inherited=()) for name, state in sorted(image.mirrored.items())}
        image = replace(image, mirrored=PersistentMap(mirrored))
    if level < PAIRS <= image.level:
        image = replace(_without_mirror_settings(image, [FENCE]), standbys=PersistentMap(), truncations=PersistentMap())
    if level < INCARNATIONS:
        image = replace(image, incarnation="")
    if level < STANDBYS <= image.level:
        image = _without_standbys(image)
    if level < UNCLEAN_EPOCHS <= image.level:
        image = _without_unclean_epochs(image)
    return replace(image, level=level, brokers=PersistentMap(brokers), bucket=image.bucket if level >= BUCKETS else None)


def _without_standbys(image: Image) -> Image:
    """Return the image with ordinary mirrors in place of standbys, and without pinned identities and reports."""
    mirrored = {name: replace(state, deferred=()) for name, state in sorted(image.mirrored.items())}
    return replace(_without_mirror_settings(image, STANDBY_SETTINGS), mirrored=PersistentMap(mirrored))


def _without_mirror_settings(image: Image, keys: Container[str]) -> Image:
    configs = {
        name: PersistentMap({key: value for key, value in sorted(settings.items()) if key not in keys})
        for name, settings in sorted(image.mirror_configs.items())
    }
    return replace(image, mirror_configs=PersistentMap(configs))


def _without_unclean_epochs(image: Image) -> Image:
    topics = image.topics
    for name, topic in sorted(image.topics.items()):
        cleared = {index: replace(state, unclean_epoch=0) for index, state in topic.partitions.items() if state.unclean_epoch}
        if cleared:
            topics = topics.set(name, Topic(name, topic.topic_id, topic.partitions.update(cleared)))
    return replace(image, topics=topics)
