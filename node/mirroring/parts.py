"""The parts of a node that its mirrors use."""

from collections.abc import Callable
from dataclasses import dataclass

from quorumlog.host.ports import Clock, Peers
from quorumlog.wire.ids import NodeId

from ..controller.client import ControllerClient
from ..controller.cluster_view import ClusterView
from ..coordination.groups import GroupCoordinator
from ..replication.disk_space import DiskSpace
from ..replication.replicas import Replicas
from .source import Dialer

CONTROLLER_TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeParts:
    node_id: NodeId
    clock: Clock
    dialer: Dialer
    cluster: ClusterView
    controller: ControllerClient
    is_controller: Callable[[], bool]
    peers: Peers
    replicas: Replicas
    space: DiskSpace
    groups: GroupCoordinator
