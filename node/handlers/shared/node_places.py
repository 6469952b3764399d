"""The host and the rack of each node, as a setting of all brokers that is returned only if it is requested by name.

Kafka's protocol has a place for the rack only.
"""

from collections.abc import Sequence

from quorumlog.metadata.configs.setting import ConfigDescription
from quorumlog.metadata.image import Image

from .states import object_state

PLACES = "quorumlog.node.places"


def node_places(image: Image, names: Sequence[str]) -> list[ConfigDescription]:
    """A JSON object, if it is requested: node id -> {"host", "rack"}."""
    if PLACES not in names:
        return []
    places = {str(node): {"host": broker.host, "rack": broker.rack} for node, broker in sorted(image.brokers.items())}
    return object_state(PLACES, places, lambda some: dict(list(some.items())[: len(some) // 2]))
