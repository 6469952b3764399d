"""The features of a node, one in each folder. The node reaches them only through `NodeFeatures` (docs/architecture/features.md).

Change here: add a feature to the list.
"""

from collections.abc import Iterator

from quorumlog.security.client import Client

from ..leading.actions import Performer
from ..leading.reports import Reporter
from .audit.feature import Auditing
from .delays.feature import DelayedRecords
from .feature import NodeFeature, NodeParts
from .lag.feature import Lag
from .mirror.feature import Mirrors
from .pairs.feature import Pairs
from .schemas.feature import Schemas
from .shares.feature import ShareGroupService
from .tenants.feature import TenantStorage
from .tiering.feature import TieredStorage

FEATURES = (Auditing, DelayedRecords, Lag, Mirrors, Pairs, Schemas, ShareGroupService, TenantStorage, TieredStorage)


class NodeFeatures:
    """One instance of each feature. It passes the node's events to all of them, in the order of `FEATURES`.

    The attributes are what request handlers and the HTTP port use directly, because they serve a feature's own requests.
    """

    def __init__(self, parts: NodeParts) -> None:
        self._features: list[NodeFeature] = [kind(parts) for kind in FEATURES]
        self.audit_log = self.get(Auditing).log
        self.schema_registry = self.get(Schemas).registry
        self.delays = self.get(DelayedRecords)
        self.shares = self.get(ShareGroupService)

    def __iter__(self) -> Iterator[NodeFeature]:
        return iter(self._features)

    def get[F: NodeFeature](self, kind: type[F]) -> F:
        """Return the instance of the feature class `kind`."""
        return next(feature for feature in self if isinstance(feature, kind))

    def reporters(self) -> list[Reporter]:
        return [reporter for feature in self for reporter in feature.reporters()]

    def performers(self) -> list[Performer]:
        return [performer for feature in self for performer in feature.performers()]

    def needs_connection(self, client: Client) -> bool:
        """Return whether any feature needs the client's connection to stay open although it is idle."""
        return any(feature.needs_connection(client) for feature in self)

    def on_disconnected(self, client: Client) -> None:
        for feature in self:
            feature.on_disconnected(client)

    def start(self) -> None:
        for feature in self:
            feature.start()

    async def prepare_stop(self) -> None:
        for feature in self:
            await feature.prepare_stop()

    async def stop(self) -> None:
        for feature in reversed(self._features):  # the audit log last, because it may wait for its topic
            await feature.stop()

    async def close(self) -> None:
        for feature in self:
            await feature.close()
