"""What a feature gets from its node, and what it gives to it."""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar

from quorumlog.host.ports import Peers
from quorumlog.metadata.features.declaration import Declaration
from quorumlog.partitions.partition import Partition

from ..config import NodeConfig
from ..controller.client import ControllerClient
from ..controller.topic_autocreation import FirstUses
from ..coordination.groups import GroupCoordinator
from ..leading.forwarding import Forwarder
from ..leading.leading import Leading
from ..leading.reports import Reporter
from ..machine import Host
from ..measures.metrics import Metric, Observe
from ..replication.cold_reads import ColdReads
from ..replication.schedule import Changes


@dataclass(frozen=True, slots=True, kw_only=True)
class Parts:
    """The parts of a node that its features may use."""

    config: NodeConfig
    host: Host
    peers: Peers
    leading: Leading
    changes: Changes
    forwarder: Forwarder
    controller: ControllerClient
    first_uses: FirstUses
    groups: GroupCoordinator
    cold_reads: ColdReads  # those of consumers
    run_in_thread: Callable[[Callable[[], Any]], Awaitable[Any]]  # for work on the records of a request
    is_controller: Callable[[], bool]
    is_fresh: Callable[[], bool]  # False if the node has lost touch with the controller, and may have been deposed


class Feature:
    """The node creates one of each kind from its `Parts`. The constructor adds the steps and partition tasks to `parts.leading`.

    A subclass overrides what it needs. The node calls `start`, and at its end `prepare_stop`, `stop` and `close`.
    """

    TITLE: ClassVar[str]  # of its section in docs/metrics.md
    METRICS: ClassVar[Sequence[Metric]]

    async def measure(self) -> None:
        """The observers run next. A feature gets here, within a few seconds, what they cannot read from its state."""

    def observers(self) -> Mapping[str, Observe]:
        """One for each of its metrics, by name."""
        return {}

    def reporters(self) -> Iterable[Reporter]:
        return ()

    def state_in(self, partition: Partition) -> Iterable[Declaration]:
        """Its declaration, if a partition that this node leads has or can still get the data that the declaration names."""
        return ()

    def start(self) -> None:
        """The node begins to take part in the cluster."""

    async def prepare_stop(self) -> None:
        """The node hands over its leadership next, and then closes the connections of its clients."""

    async def stop(self) -> None:
        """No client is connected any more. The partitions are still replicated."""

    async def close(self) -> None:
        """The partitions are closed, and the node's tasks have ended."""
