"""The base class of a node's features, and the parts of the node that they may use."""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar

from quorumlog.host.ports import Peers
from quorumlog.security.authorizer import Authorizer
from quorumlog.security.client import Client
from quorumlog.wire.findings import NodeFinding

from ..clocks.clocks import Clocks
from ..config import NodeConfig
from ..controller.client import ControllerClient
from ..controller.topic_autocreation import TopicAutoCreator
from ..coordination.groups import GroupCoordinator
from ..leading.actions import Performer
from ..leading.forwarding import Forwarder
from ..leading.leading import Leading
from ..leading.reports import Reporter
from ..machine import Host
from ..measures.metrics import Metric, Observe
from ..replication.cold_reads import ColdReads
from ..replication.schedule import ChangedPartitions


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeParts:
    """The parts of a node that its features may use."""

    config: NodeConfig
    host: Host
    peers: Peers
    clocks: Clocks
    leading: Leading
    changes: ChangedPartitions
    forwarder: Forwarder
    controller: ControllerClient
    topic_auto_creator: TopicAutoCreator
    authorizer: Authorizer
    groups: GroupCoordinator
    cold_reads: ColdReads  # the threads that read from the disk for consumers
    run_in_thread: Callable[[Callable[[], Any]], Awaitable[Any]]  # for work on the records of a request
    is_controller: Callable[[], bool]
    is_fresh: Callable[[], bool]  # False if the node has lost touch with the controller, and may have been deposed


class NodeFeature:
    """The base class of a node's features, with hooks for metrics, findings, reports, clients, startup and shutdown.

    The node creates one instance of each subclass from its `NodeParts`. The constructor adds the feature's steps and partition
    tasks to `parts.leading`. A subclass overrides what it needs. The node calls `start`, and at shutdown `prepare_stop`, `stop`
    and `close`.
    """

    TITLE: ClassVar[str]  # the heading of the feature's section in docs/reference/metrics.md
    METRICS: ClassVar[Sequence[Metric]]

    async def measure(self) -> None:
        """Gather, within a few seconds, the metric values that need a read or another node. The observers run next."""

    def observers(self) -> Mapping[str, Observe]:
        """Return a callback for each of the feature's metrics that reads its current values, by metric name."""
        return {}

    async def prepare_findings(self) -> None:
        """Do the part of `measure` that the feature's findings need. A client's request for them calls it instead."""

    def findings(self) -> Iterable[NodeFinding]:
        """Return what is wrong with the feature on this node, for `cluster health`, the console and the alerts."""
        return ()

    def reporters(self) -> Iterable[Reporter]:
        """Return the reporters through which the feature serves its reports in DescribeConfigs."""
        return ()

    def performers(self) -> Iterable[Performer]:
        """Return the performers of the feature's actions in PerformAction."""
        return ()

    def needs_connection(self, client: Client) -> bool:
        """Return whether the client would lose something with its connection, which the node then does not close as idle."""
        return False

    def on_disconnected(self, client: Client) -> None:
        """Release what the feature has kept for a connection that has ended."""

    def start(self) -> None:
        """Start the feature's background work. Called when the node begins to take part in the cluster."""

    async def prepare_stop(self) -> None:
        """Do the first stage of shutdown, before the node hands over its leadership and closes its clients' connections."""

    async def stop(self) -> None:
        """Do the second stage of shutdown, when no client is connected any more but the partitions are still replicated."""

    async def close(self) -> None:
        """Release the feature's last resources, after the partitions are closed and the node's tasks have ended."""
