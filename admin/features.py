"""Feature levels, which decide the formats that the nodes use among themselves: `Admin.features` (KIP-584)."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum

from quorumlog.wire import levels
from quorumlog.wire.client.conversation import OWN_SOFTWARE
from quorumlog.wire.codes import ApiKey

from .errors import Unsupported, checked
from .metadata import read_metadata
from .transport import Node, Transport

__all__ = ["Direction", "Feature", "Features", "Levels"]

FEATURE = levels.FEATURE
TIMEOUT_MS = 7_000  # within the time that a node has to respond


class Direction(IntEnum):
    """The direction in which a feature level changes. Only Apache Kafka accepts downgrades."""

    UPGRADE = 1
    SAFE_DOWNGRADE = 2
    UNSAFE_DOWNGRADE = 3


@dataclass(frozen=True, slots=True)
class Feature:
    """A feature's level in the cluster, and the lowest and the highest level that a node supports."""

    level: int
    least: int
    most: int


@dataclass(frozen=True, slots=True)
class Levels:
    """The features of a cluster, and for each node in service its lowest and highest supported level of FEATURE."""

    features: Mapping[str, Feature]
    nodes: Mapping[int, tuple[int, int]]

    @property
    def level(self) -> int:
        """The cluster's level of `quorumlog.version`. Raises Unsupported."""
        if FEATURE not in self.features:
            raise Unsupported(f"no node has the feature {FEATURE}: this cluster is not quorumlog")
        return self.features[FEATURE].level

    @property
    def highest(self) -> int:
        """The highest level that all nodes support; 0 if there is none."""
        return min((most for _, most in self.nodes.values()), default=0)

    def findings(self) -> list[str]:
        """Return sentences that name the nodes with an older version, or else say that the level can be raised."""
        newest = max((most for _, most in self.nodes.values()), default=0)
        old = [
            f"node {node} runs an older version: it supports {least} to {most}"
            for node, (least, most) in self.nodes.items()
            if most < newest
        ]
        can_rise = FEATURE in self.features and self.level < newest
        return old or [f"all nodes support level {newest} of {FEATURE}: quorumlog features upgrade"] * can_rise


class Features:
    """Reads and changes the feature levels of the cluster. Each method raises AdminError."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def describe(self) -> Levels:
        """Return the cluster's feature levels, and the levels that each node supports. All brokers in service must respond."""
        nodes = self._transport.persist(lambda: {node: self._of(node) for node in read_metadata(self._transport, ()).brokers})
        newest = max(nodes.values(), key=len, default={})
        by_node = {node: features[FEATURE] for node, features in nodes.items() if FEATURE in features}
        return Levels(dict(sorted(newest.items())), {node: (feature.least, feature.most) for node, feature in by_node.items()})

    def is_quorumlog(self) -> bool:
        """Return whether the cluster runs quorumlog. This needs no permission."""
        return FEATURE in self._transport.persist(lambda: self._of(None))

    def level(self) -> int:
        """Return the level of `quorumlog.version` as one node knows it, or 0 if it lacks that feature.

        This needs no permission.
        """
        features = self._transport.persist(lambda: self._of(None))
        return features[FEATURE].level if FEATURE in features else 0

    def update(self, level: int, direction: Direction, *, feature: str = FEATURE, validate_only: bool = False) -> None:
        """Change the level of a feature."""
        update = {"feature": feature, "max_version_level": level, "upgrade_type": int(direction)}
        body = {"timeout_ms": TIMEOUT_MS, "feature_updates": [update], "validate_only": validate_only}
        for result in self._transport.request(ApiKey.UPDATE_FEATURES, body, versions=range(1, 100)).results:
            checked(result, feature)

    def _of(self, node: Node) -> dict[str, Feature]:
        """Request the features that a node supports, with their levels in the cluster."""
        response = checked(self._transport.send(ApiKey.API_VERSIONS, OWN_SOFTWARE, node=node, versions=range(3, 100)))
        finalized = {feature.name: feature.max_version_level for feature in response.finalized_features}
        return {
            feature.name: Feature(finalized.get(feature.name, 0), feature.min_version, feature.max_version)
            for feature in response.supported_features
        }
