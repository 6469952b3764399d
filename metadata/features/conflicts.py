"""Refuses combinations of features. The table is built from the declarations.

The check uses a topic's effective settings, whichever of them a request changes. Only a new conflict is refused, so that a
topic that has one already can be repaired.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from quorumlog.wire.errors import ClusterError, ErrorCode

from ..image import Image
from . import FEATURES
from .declaration import Declaration, TopicView


class FeatureConflict(NamedTuple):
    """Two features that a topic cannot have together, and the reason."""

    feature: Declaration
    other: Declaration
    reason: str

    def __str__(self) -> str:
        return f"{_described(self.feature)} and {_described(self.other)}: {self.reason}"


CONFLICTS = tuple(FeatureConflict(feature, other, why) for feature in FEATURES for other, why in feature.conflicts.items())
# The broker settings whose value, as a default, can switch a feature on for topics.
SWITCHES_OF_BROKERS = frozenset(
    setting.broker_name
    for feature in FEATURES
    for setting in feature.settings
    if setting.broker_name and feature.switch and setting.name in feature.switch.off
)


def conflicts_of(topic: TopicView) -> list[FeatureConflict]:
    """Return the conflicts between the features that are switched on for the topic."""
    features = _features_of(topic)
    return [conflict for conflict in CONFLICTS if conflict.feature in features and conflict.other in features]


def needed_settings(feature: Declaration) -> dict[str, str]:
    """Return the topic settings that switch off every feature which conflicts with this one.

    The nodes set them on a topic that they create for the feature, so that no default can add a conflict.
    """
    conflicting = (
        conflict.other if conflict.feature is feature else conflict.feature for conflict in CONFLICTS if feature in conflict[:2]
    )
    return {
        key: value
        for conflicting_feature in conflicting
        if conflicting_feature.switch
        for key, value in conflicting_feature.switch.off.items()
    }


def check_features(before: Image, image: Image, topics: Iterable[str], broker_defaults: Mapping[str, str]) -> None:
    """Refuse a change that gives one of these topics a conflict. Raises INVALID_CONFIG."""
    node_ids = (None, *(int(name) for name in sorted(image.broker_configs) if name))  # each broker can have its own defaults
    for topic in sorted(name for name in topics if name in image.topics):
        for node_id in node_ids:
            old = _features_of(TopicView(before, topic, broker_defaults, node_id)) if topic in before.topics else []
            _check_topic(TopicView(image, topic, broker_defaults, node_id), old)


def _features_of(topic: TopicView) -> list[Declaration]:
    return [feature for feature in FEATURES if feature.is_on(topic)]


def _check_topic(topic: TopicView, old: list[Declaration]) -> None:
    """Refuse the features that a topic gains if they conflict with another one. `old` lists those before the change."""
    for conflict in conflicts_of(topic):
        if conflict.feature not in old or conflict.other not in old:
            raise ClusterError(ErrorCode.invalid_config, f"topic {topic.name!r} cannot have both {conflict}")


def _described(feature: Declaration) -> str:
    return feature.name if feature.switch is None else f"{feature.name} ({feature.switch.words})"
