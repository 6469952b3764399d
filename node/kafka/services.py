"""The parts of a node that handlers use, in groups. A handler declares the smallest group that it needs."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from uuid import UUID

from quorumlog.host.ports import Clock
from quorumlog.metadata.image import Image
from quorumlog.security.authorizer import Authorizer

from ..config import NodeConfig
from ..controller.broker_session import BrokerSession
from ..controller.client import ControllerClient
from ..controller.cluster_view import ClusterView
from ..controller.failure_detector import FailureDetector
from ..controller.image_spread import ImageSpread
from ..controller.producer_ids import ProducerIdSupply
from ..controller.quorum_state import QuorumView
from ..controller.topic_autocreation import TopicAutoCreator
from ..coordination.groups import GroupCoordinator
from ..coordination.markers import MarkerWriter
from ..coordination.transactions import TransactionCoordinator
from ..coordination.verifier import TransactionVerifier
from ..features.audit.log import Audit
from ..features.delays.feature import DelayedRecords
from ..features.shares.feature import ShareGroupService
from ..leading.actions import Performer
from ..leading.reports import Reporter
from ..leading.write import Writes
from ..links.isolation import Isolation
from ..log_levels import LogLevels
from ..repair.range_repairs import RangeRepairs
from ..repair.strays import Strays
from ..replication.cold_reads import ColdReads
from ..replication.node_health.disk_space import DiskSpace
from ..replication.replicas import Replicas
from .authentication import Authenticator
from .client_metrics import ClientMetrics
from .fetch_sessions import FetchSessions
from .large_requests import LargeRequests
from .last_fetches import LastFetches
from .memory.responses import ResponseMemory
from .memory.waiting_fetches import WaitingFetches
from .throttling import Throttling
from .topic_descriptions import TopicDescriptions


@dataclass(kw_only=True)
class Basics:
    """The parts of the node that every request handler may use."""

    config: NodeConfig
    clock: Clock
    new_uuid: Callable[[], UUID]
    cluster: ClusterView
    session: BrokerSession
    failure_detector: FailureDetector
    isolation: Isolation
    authorizer: Authorizer
    throttling: Throttling
    large_requests: LargeRequests
    log_levels: LogLevels

    @property
    def image(self) -> Image:
        return self.cluster.image


@dataclass(kw_only=True)
class RecordServices(Basics):
    """The parts of the node for handlers that read or write its partitions."""

    replicas: Replicas
    range_repairs: RangeRepairs
    strays: Strays
    writes: Writes
    space: DiskSpace
    delays: DelayedRecords
    verifier: TransactionVerifier
    fetch_sessions: FetchSessions
    last_fetches: LastFetches
    cold_reads: ColdReads
    controller: ControllerClient
    responses: ResponseMemory
    waiting_fetches: WaitingFetches


@dataclass(kw_only=True)
class ShareServices(RecordServices):
    """The parts of the node for handlers that deliver records to share groups."""

    shares: ShareGroupService


@dataclass(kw_only=True)
class CoordinatorServices(Basics):
    """The parts of the node for handlers of group and transaction requests."""

    groups: GroupCoordinator
    transactions: TransactionCoordinator
    markers: MarkerWriter
    verifier: TransactionVerifier
    producer_ids: ProducerIdSupply


@dataclass(kw_only=True)
class ControllerServices(Basics):
    """The parts of the node for handlers that change the metadata or the quorum."""

    controller: ControllerClient
    spread: ImageSpread
    quorum: QuorumView
    topic_auto_creator: TopicAutoCreator
    topic_descriptions: TopicDescriptions
    audit: Audit


@dataclass(kw_only=True)
class ConnectionServices(Basics):
    """The parts of the node for handlers of requests about the client's own connection: versions, SASL and client metrics."""

    authenticator: Authenticator
    client_metrics: ClientMetrics
    api_versions: dict[int, tuple[int, int]]


@dataclass(kw_only=True)
class Services(ShareServices, CoordinatorServices, ControllerServices, ConnectionServices):
    """All parts of the node that any request handler uses."""

    reporters: Sequence[Reporter]
    performers: Sequence[Performer]
