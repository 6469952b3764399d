"""The form in which a feature is declared. The declaration has no defaults, so that no part can be forgotten."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId

from ..configs.setting import SettingDefinition, Value, layers
from ..image import Image
from ..levels import FEATURE
from .state_kind import StateKind


class TopicView(NamedTuple):
    """A topic with its effective settings: on one broker, or without `node_id` on each broker that has no values of its own."""

    image: Image
    name: str
    broker_defaults: Mapping[str, str]
    node_id: NodeId | None = None

    def value(self, setting: SettingDefinition) -> Value:
        """Return the effective value of a setting for this topic, converted to its type."""
        given = layers(setting, self.image, self.broker_defaults, topic=self.name, node_id=self.node_id)
        return setting.value_of(next(given).value)


class Switch(NamedTuple):
    """The condition under which a feature is on for a topic, and the settings that turn it off."""

    words: str  # the condition in words, for messages and the manual
    is_on: Callable[[TopicView], bool]
    off: Mapping[str, str]  # the settings that keep the feature off, whatever the defaults of the tenant and the cluster are


class Until(NamedTuple):
    """The reason for a conflict between features that exists only below this level of the cluster."""

    level: int
    reason: str


class Downgrade(NamedTuple):
    """The resources that use a feature and so prevent a downgrade below its level, and the remedy for the operator."""

    users: Callable[[Image], Iterable[str]]  # names of topics, groups or other resources
    remedy: str  # the names follow it


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Declaration:
    """The description of one feature: its level, topic settings, conflicts with other features, and kinds of state."""

    name: str  # a noun phrase for messages and the manual. Nodes also name its state by it
    level: int
    settings: tuple[SettingDefinition, ...]  # of topics
    switch: Switch | None  # None if the feature does not belong to topics
    state: str | None  # data that can outlast the switch. Only the leaders of the partitions know whether it exists
    conflicts: Mapping[Declaration, str | Until]  # features that a topic cannot have beside this one or its state, and why
    downgrade: Downgrade | None  # None for the first level
    state_kinds: tuple[StateKind, ...]  # what becomes of its settings and its state when the cluster moves

    def is_on(self, topic: TopicView) -> bool:
        return self.switch is not None and self.switch.is_on(topic)

    def check_level(self, image: Image, code: ErrorCode = ErrorCode.invalid_config) -> None:
        """Refuse the use of this feature if the cluster's level is too low. Raises ClusterError with `code`."""
        if image.level < self.level:
            lack = f"needs level {self.level} of {FEATURE}, and the cluster has level {image.level}"
            raise ClusterError(code, f"the use of {self.name} {lack}: run `quorumlog features upgrade`")


def topics_with(setting: SettingDefinition) -> Callable[[Image], Iterable[str]]:
    """Return a function that lists the topics of an image on which the setting is true, nonzero or not empty.

    The setting must have no broker default.
    """
    return lambda image: (name for name in image.topic_configs if TopicView(image, name, {}).value(setting))
