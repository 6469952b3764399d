"""Keeps the retries of a change away from a topic that was deleted and created again between two attempts."""

from collections.abc import Iterable
from uuid import UUID

from quorumlog.wire.ids import NO_TOPIC_ID

from .errors import NotFound
from .metadata import Metadata, read_metadata
from .transport import Transport


class TopicPins:
    """The ids that topics had when one call of `Admin` first saw them.

    A topic has no pin if the user may not describe it, or if the server is older than Kafka 2.8.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._ids: dict[str, UUID] = {}

    def replaced(self, names: Iterable[str]) -> dict[str, NotFound]:
        """Look up the topics, pin the new ones, and return an error for each that has another id now."""
        wanted = list(names)
        return self.replaced_in(read_metadata(self._transport, wanted)) if wanted else {}

    def replaced_in(self, metadata: Metadata) -> dict[str, NotFound]:
        """Pin the new topics of this metadata, and return an error for each that has another id there."""
        errors = {}
        for name, topic in metadata.topics.items():
            if topic.id != NO_TOPIC_ID and self._ids.setdefault(name, topic.id) != topic.id:
                errors[name] = NotFound(f"topic {name!r} was deleted and created again meanwhile; the change is not repeated")
        return errors

    def id_of(self, name: str) -> UUID | None:
        return self._ids.get(name)
