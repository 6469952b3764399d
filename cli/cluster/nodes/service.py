"""Which nodes are out of service: two lists in the settings of all brokers, which the controller obeys.

The hosts and racks of the nodes are read with them.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from quorumlog.cli.cluster.large_state import state_in
from quorumlog.cli.configs.every_broker import (
    APPEND,
    BROKER,
    DELETE,
    EVERY,
    SET,
    SUBTRACT,
    TOPIC,
    Change,
    alter_all,
    alter_together,
    settings_of_all,
)

DRAINED, DECOMMISSIONED = "quorumlog.drained.nodes", "quorumlog.decommissioned.nodes"
PLACES = "quorumlog.node.places"


@dataclass(frozen=True, slots=True)
class Service:
    """By node id. `words` says "drained" or "decommissioned" for the nodes that are out of service."""

    words: dict[int, str]
    places: dict[int, dict[str, str | None]]  # host and rack; empty for nodes of version 0.1


def read_service(client: Any) -> Service:
    """From kafka-python's admin client."""
    values = {entry.name: entry.value or "" for entry in settings_of_all(client, [DRAINED, DECOMMISSIONED, PLACES])}
    words = {
        int(node): word
        for key, word in ((DRAINED, "drained"), (DECOMMISSIONED, "decommissioned"))
        for node in values.get(key, "").split(",")
        if node
    }
    return Service(words, {int(node): place for node, place in (state_in(values, PLACES) or {}).items()})


def take_out(client: Any, key: str, node_id: int, *, validate_only: bool = False) -> None:
    """Add a node to a list. Raises ClickException."""
    alter_all(client, [(key, APPEND, str(node_id))], validate_only=validate_only)


def take_back(client: Any, node_id: int) -> None:
    """Remove a node from both lists. Raises ClickException."""
    alter_all(client, [(key, SUBTRACT, str(node_id)) for key in (DRAINED, DECOMMISSIONED)])


def throttle(client: Any, topics: Iterable[str], bytes_a_second: int | None) -> None:
    """Limit how fast each node copies replicas of these topics; None ends it. Raises ClickException."""

    def settings(what: str, value: str) -> list[Change]:
        names = [f"{side}.replication.throttled.{what}" for side in ("leader", "follower")]
        return [(name, DELETE, None) if bytes_a_second is None else (name, SET, value) for name in names]

    lists = settings("replicas", "*")
    alter_together(client, [(BROKER, EVERY, settings("rate", str(bytes_a_second))), *((TOPIC, topic, lists) for topic in topics)])
