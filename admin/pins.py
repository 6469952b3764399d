"""Keeps an action away from a thing that has changed since the action was planned.

A plan notes the `Pin` of the thing that it depends on. The action reads the pin again, and continues only if it is the same.
The console sends the state of a pin with each preview, a command keeps it while it asks, and `Admin` keeps it between retries.
"""

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Self
from uuid import UUID

from quorumlog.wire.ids import NO_TOPIC_ID

from .errors import AdminError, NotFound
from .metadata import Metadata, Topic, read_metadata
from .transport import Transport


class Changed(AdminError):
    """The thing that an action was planned for has changed, so the action has not touched it."""

    def __init__(self, pin: Pin) -> None:
        super().__init__(f"{pin.change} meanwhile, so it was left as it is")


class PinnedTopicReplaced(Changed, NotFound):
    """The topic for which a call of `Admin` began is gone, and another one has its name."""


@dataclass(frozen=True, slots=True)
class Pin:
    """The state of a thing, as far as an action depends on it. `change` says in words what another state means."""

    state: str
    change: str

    @classmethod
    def of(cls, *facts: object, change: str) -> Self:
        """Return a pin whose state is a digest of the facts."""
        return cls(hashlib.blake2b(repr(facts).encode(), digest_size=16).hexdigest(), change)

    def require(self, planned: str | None) -> None:
        """Raise Changed unless `planned` is the state of this pin. None stands for an action without a preview."""
        if planned not in (None, self.state):
            raise Changed(self)


def topic_pin(topic: Topic) -> Pin:
    return Pin(str(topic.id), f"topic {topic.name!r} was deleted and created again")


class TopicPins:
    """The pins that topics had when one call of `Admin` first saw them.

    A topic has no pin if the user may not describe it, or if the server is older than Kafka 2.8.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._pins: dict[str, Pin] = {}

    def replaced(self, names: Iterable[str]) -> dict[str, Changed]:
        """Look up the topics, pin the new ones, and return an error for each that has another id now."""
        wanted = list(names)
        return self.replaced_in(read_metadata(self._transport, wanted)) if wanted else {}

    def replaced_in(self, metadata: Metadata) -> dict[str, Changed]:
        """Pin the new topics of this metadata, and return an error for each that has another id there."""
        present = {name: topic_pin(topic) for name, topic in metadata.topics.items() if topic.id != NO_TOPIC_ID}
        return {name: PinnedTopicReplaced(pin) for name, pin in present.items() if self._pins.setdefault(name, pin) != pin}

    def id_of(self, name: str) -> UUID | None:
        return UUID(self._pins[name].state) if name in self._pins else None
