"""The form in which a feature is declared. The declaration has no defaults, so that no part can be forgotten."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from quorumlog.wire.ids import NodeId

from ..configs.setting import SettingDefinition, Value, layers
from ..image import Image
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


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Declaration:
    """The description of one feature: its topic settings, conflicts with other features, and kinds of state."""

    name: str  # a noun phrase for messages and the manual
    settings: tuple[SettingDefinition, ...]  # of topics
    switch: Switch | None  # None if the feature does not belong to topics
    conflicts: Mapping[Declaration, str]  # features that a topic cannot have beside this one, and why
    state_kinds: tuple[StateKind, ...]  # what becomes of its settings and its state when the cluster moves

    def is_on(self, topic: TopicView) -> bool:
        return self.switch is not None and self.switch.is_on(topic)
