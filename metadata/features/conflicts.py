"""Refuses combinations of features, and levels that lack a feature. The table is built from the declarations.

The check uses a topic's effective settings and the state in its partitions, whichever of them a request changes. Only a new
conflict is refused, so that a topic that has one already can be repaired.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.wording import join_limited

from ..image import Image
from ..internal_topics import OFFSETS_TOPIC
from . import FEATURES
from .declaration import Declaration, TopicView, Until

Known = Mapping[str, Collection[str] | ClusterError]
"""By topic, the names of the features whose data its partitions hold, or the error of the request for them."""


class StateNeeded(Exception):
    """Signals that a decision needs the state in the partitions of these topics, which must be requested from their leaders."""

    def __init__(self, topics: Iterable[str]) -> None:
        self.topics = sorted(topics)


class HeldState:
    """The features whose data the partitions of each topic hold, for one request to the controller."""

    def __init__(self, known: Known) -> None:
        self._known = known
        self._missing: set[str] = set()

    def topics_with(self, feature: Declaration, topics: Sequence[str]) -> list[str]:
        """Return those of the topics whose partitions hold data of the feature.

        If the request for a topic's state failed, its error is raised. Topics with unknown state are noted for `check_complete`.
        """
        topics_with_data = []
        for topic in topics:
            if (features := self._known.get(topic)) is None:
                self._missing.add(topic)
            elif isinstance(features, ClusterError):
                raise features
            elif feature.name in features:
                topics_with_data.append(topic)
        return topics_with_data

    def check_complete(self) -> None:
        """Raise StateNeeded if `topics_with` was asked about a topic whose state is not known yet."""
        if self._missing:
            raise StateNeeded(self._missing)


class FeatureConflict(NamedTuple):
    """Two features that a topic cannot have together, and the reason. From `ending_level` on, they can be combined."""

    feature: Declaration
    other: Declaration
    reason: str
    ending_level: int | None = None

    def __str__(self) -> str:
        return f"{_described(self.feature)} and {_described(self.other)}: {self.reason}"

    def applies_at_level(self, level: int) -> bool:
        """Return whether the two features still conflict at this level of the cluster."""
        return self.ending_level is None or level < self.ending_level


def _conflict(feature: Declaration, other: Declaration, why: str | Until) -> FeatureConflict:
    if isinstance(why, str):
        return FeatureConflict(feature, other, why)
    return FeatureConflict(feature, other, f"below level {why.level}, {why.reason}", why.level)


CONFLICTS = tuple(_conflict(feature, other, why) for feature in FEATURES for other, why in feature.conflicts.items())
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
    return [
        conflict
        for conflict in CONFLICTS
        if conflict.feature in features and conflict.other in features and conflict.applies_at_level(topic.image.level)
    ]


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


def check_features(
    before: Image, image: Image, topics: Iterable[str], broker_defaults: Mapping[str, str], state: HeldState
) -> None:
    """Refuse a change that gives one of these topics a conflict, or a feature above the cluster's level.

    Raises INVALID_CONFIG.
    """
    node_ids = (None, *(int(name) for name in sorted(image.broker_configs) if name))  # each broker can have its own defaults
    for topic in sorted(name for name in topics if name in image.topics):
        for node_id in node_ids:
            old = _features_of(TopicView(before, topic, broker_defaults, node_id)) if topic in before.topics else None
            _check_topic(TopicView(image, topic, broker_defaults, node_id), old, state)


def why_level_is_needed(image: Image, level: int, state: HeldState) -> str | None:
    """Return why the cluster cannot be downgraded to this level, or None if no feature in use prevents it."""
    for feature in FEATURES:
        if level < feature.level <= image.level and feature.downgrade is not None:
            users = sorted(feature.downgrade.users(image))
            if not users and feature.state is not None:
                # A feature that does not belong to topics has its state with the groups.
                topics = [name for name in sorted(image.topics) if feature.switch is not None or name == OFFSETS_TOPIC]
                users = state.topics_with(feature, topics)
            if users:
                return f"level {level} has no {feature.name}: {feature.downgrade.remedy} {join_limited(users)}"
    for conflict in CONFLICTS:
        if (
            conflict.applies_at_level(level)
            and not conflict.applies_at_level(image.level)
            and (users := _topics_with(conflict, image, state))
        ):
            return f"the topics {join_limited(users)} have both {conflict}. Switch one off, and delete the records that used it"
    return None


def _topics_with(conflict: FeatureConflict, image: Image, state: HeldState) -> list[str]:
    """Return topics that have both features of the conflict: switched on, or else the first one as remaining data."""
    with_other = [name for name in sorted(image.topics) if conflict.other.is_on(TopicView(image, name, {}))]
    with_both = [name for name in with_other if conflict.feature.is_on(TopicView(image, name, {}))]
    return with_both if with_both or conflict.feature.state is None else state.topics_with(conflict.feature, with_other)


def _features_of(topic: TopicView) -> list[Declaration]:
    return [feature for feature in FEATURES if feature.is_on(topic)]


def _check_topic(topic: TopicView, old: list[Declaration] | None, state: HeldState) -> None:
    """Refuse the features that a topic gains if they need a higher level, or conflict with another feature or its data.

    `old` lists the topic's features before the change, and is None for a new topic.
    """
    features = _features_of(topic)
    added = [feature for feature in features if feature not in (old or ())]
    for feature in added:
        feature.check_level(topic.image)
    for conflict in (candidate for candidate in CONFLICTS if candidate.applies_at_level(topic.image.level)):
        if conflict.feature in features and conflict.other in features and (conflict.feature in added or conflict.other in added):
            raise ClusterError(ErrorCode.invalid_config, f"topic {topic.name!r} cannot have both {conflict}")
        stateful_feature = conflict.feature
        may_have_state = old is not None and stateful_feature.state is not None and topic.image.level >= stateful_feature.level
        if conflict.other in added and may_have_state and state.topics_with(stateful_feature, [topic.name]):
            message = f"topic {topic.name!r} may have {stateful_feature.state}, and cannot have both {conflict}"
            raise ClusterError(ErrorCode.invalid_config, f"{message}. Switch off {stateful_feature.name} first, and wait")


def _described(feature: Declaration) -> str:
    return feature.name if feature.switch is None else f"{feature.name} ({feature.switch.words})"
