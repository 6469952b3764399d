"""Where a node gets its metadata: as a member of the quorum, or as an observer that receives it from a voter.

Both classes publish each image to the node's `ClusterView`. The rest of the node uses either one through `MetadataSource`.
"""

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence

from quorumlog.metadata.controller import ControllerConfig
from quorumlog.metadata.image import Image
from quorumlog.metadata.machine import MetadataMachine
from quorumlog.metadata.records import Record
from quorumlog.raft.driver import QuorumDriver
from quorumlog.raft.quorum import Quorum
from quorumlog.wire.ids import NodeId, Term

from .clocks.agreed_clock import AgreedClock
from .config import NodeConfig
from .controller.active_controller import ActiveController
from .controller.client import ControllerClient
from .controller.cluster_view import ClusterView
from .controller.expired_tokens import remove_expired_tokens
from .controller.failure_detector import FailureDetector
from .controller.first_users import first_users
from .controller.metadata_stream import MetadataObserver, MetadataPublisher
from .controller.quorum_events import QuorumEvents, quorum_config
from .controller.quorum_state import QuorumView
from .controller.server import ControllerServer
from .controller.voter_addresses import VoterAddresses
from .controller.voter_streams import QuorumLink
from .links.watched_peers import WatchedPeers
from .machine import Host
from .peers.last_release import refuse_older_nodes
from .tasks import Tasks

logger = logging.getLogger(__name__)

THREAD_STOP_S = 5.0
TRANSFER_WAIT_S = 1.0


class MetadataSource(ABC):
    """The part of a node that applies the committed metadata, and publishes the images. The node owns it."""

    quorum: QuorumDriver | None = None  # None on an observer, like the controller
    controller: ActiveController | None = None

    def __init__(
        self, config: NodeConfig, host: Host, tasks: Tasks, cluster: ClusterView, peers: WatchedPeers, addresses: VoterAddresses
    ) -> None:
        self._config = config
        self._tasks = tasks
        self._cluster = cluster
        self._peers = peers
        self._addresses = addresses
        self.machine = MetadataMachine(config.cluster_id, on_image=self._on_image, supported=host.levels)

    @abstractmethod
    def start(self, client: ControllerClient, view: QuorumView, clock: AgreedClock) -> None:
        """Begin to receive metadata, and keep `client` informed about the voters."""

    @abstractmethod
    async def close(self) -> None:
        """Stop receiving metadata."""

    @abstractmethod
    def abandon(self) -> None:
        """Stop any thread that uses the storage, after a failed start."""

    @abstractmethod
    async def resign(self) -> None:
        """Transfer the leadership of the quorum to another voter, if this node has it."""

    @abstractmethod
    async def avoid(self, node_id: NodeId) -> None:
        """Get the metadata from another node than this slow one, if there is a choice."""

    @abstractmethod
    def voters(self) -> Sequence[NodeId]:
        """Return the voters: those of the log on a member, and the configured ones on an observer."""

    @abstractmethod
    def unready_reason(self) -> str | None:
        """Return why the quorum does not count this node although it should, or None."""

    def _on_image(self, image: Image, records: tuple[Record, ...] | None) -> None:
        """Publish a new image. Called on the event loop."""
        try:
            self._cluster.publish(image, records)
        except Exception as error:  # a node that cannot follow the metadata must not serve by an older image
            logger.exception("the metadata image %d cannot be applied", image.index)
            self._tasks.on_fatal(error)


class QuorumObserver(MetadataSource):
    """The metadata of a node outside the quorum, which one voter streams to it."""

    def __init__(
        self, config: NodeConfig, host: Host, tasks: Tasks, cluster: ClusterView, peers: WatchedPeers, addresses: VoterAddresses
    ) -> None:
        super().__init__(config, host, tasks, cluster, peers, addresses)
        self.stream = MetadataObserver(self.machine, addresses, peers, tasks, part_size=config.partitions_handled_at_once_max)

    def start(self, client: ControllerClient, view: QuorumView, clock: AgreedClock) -> None:
        self.stream.start()
        self._addresses.notify_of_voters(client.on_voters)

    async def close(self) -> None:
        await self.stream.close()

    def abandon(self) -> None:
        """Do nothing: an observer has no thread."""

    async def resign(self) -> None:
        """Do nothing: an observer never leads the quorum."""

    async def avoid(self, node_id: NodeId) -> None:
        await self.stream.avoid(node_id)

    def voters(self) -> Sequence[NodeId]:
        return tuple(self._config.voter_addresses)

    def unready_reason(self) -> str | None:
        return None


class QuorumMember(MetadataSource):
    """A voter or a learner: the quorum's thread, and the controller, which is active while this node leads the quorum."""

    quorum: QuorumDriver
    controller: ActiveController

    def __init__(
        self,
        config: NodeConfig,
        host: Host,
        tasks: Tasks,
        cluster: ClusterView,
        peers: WatchedPeers,
        addresses: VoterAddresses,
        *,
        failure_detector: FailureDetector,
        is_registered: Callable[[], bool],  # whether the image shows the registration of this process
    ) -> None:
        super().__init__(config, host, tasks, cluster, peers, addresses)
        self._loop = asyncio.get_running_loop()
        self._levels = host.levels
        self._is_registered = is_registered
        self._activation: asyncio.Task[None] | None = None  # of the controller, while it waits for other nodes
        events = QuorumEvents(
            cluster, self._deliver, activate=self._activate, deactivate=self._deactivate, on_voters=addresses.on_voters
        )
        self._link = QuorumLink(
            config.node_id, peers, failure_detector, tasks, connect=addresses.connect, on_gone=self._on_voter_gone
        )
        quorum = Quorum(
            quorum_config(config),
            store=host.store,
            disk=host.disk,
            machine=self.machine,
            listener=events,
            send=self._link.send,
            clock=host.clock,
            rng=host.rng,
        )
        self.quorum = host.make_driver(quorum, deliver=self._deliver, on_fatal=tasks.on_fatal)
        self.controller = ActiveController(
            cluster,
            self.quorum,
            host.clock,
            _controller_config(config, host),
            new_uuid=host.new_uuid,
            first_users=first_users(host.store),
            quorum_heartbeat_s=config.raft_heartbeat_ms / 1000,
            is_restarting=lambda: not is_registered(),
        )
        self.server = ControllerServer(self.controller, cluster, peers, failure_detector)
        self._publisher = MetadataPublisher(cluster, peers, addresses, part_size=config.partitions_handled_at_once_max)

    def start(self, client: ControllerClient, view: QuorumView, clock: AgreedClock) -> None:
        self.server.start()
        self._publisher.start()
        self._link.start(self.quorum)  # before the thread, which sends through it
        self.quorum.start()
        view.start()
        self._addresses.notify_of_voters(client.on_voters, self._link.on_voters)
        self._addresses.find_voters(
            self._tasks, self._link.reaches, lambda: self._cluster.leader, view.register, self._is_registered
        )
        self._tasks.spawn(remove_expired_tokens(self.controller, self._cluster, clock.expiry_ms), "expired tokens")

    async def close(self) -> None:
        await self._link.close()
        self.quorum.stop(timeout_s=THREAD_STOP_S)

    def abandon(self) -> None:
        self.quorum.stop(timeout_s=THREAD_STOP_S)

    async def resign(self) -> None:
        if self.controller.is_active:
            self.quorum.transfer_leadership()
            await self._cluster.wait_for_change(TRANSFER_WAIT_S)

    async def avoid(self, node_id: NodeId) -> None:
        """Do nothing: a member gets the metadata from the leader of the quorum."""

    def voters(self) -> Sequence[NodeId]:
        return self.quorum.status().voters

    def unready_reason(self) -> str | None:
        status = self.quorum.status()
        return status.unadmitted_reason or status.uncounted_vote_reason

    def _deliver(self, call: Callable[[], None]) -> None:
        """Schedule a call on the node's event loop. Safe to call from the quorum's thread."""
        self._loop.call_soon_threadsafe(call)

    def _on_image(self, image: Image, records: tuple[Record, ...] | None) -> None:
        """Pass a new image from the quorum's thread to the event loop, which publishes it."""
        publish = super()._on_image
        self._deliver(lambda: publish(image, records))

    def _activate(self, term: Term) -> None:
        image = self._cluster.image
        if image.brokers and image.level < self._levels.least:
            self._activation = self._tasks.spawn(self._activate_on_old_data(term), "look for older nodes")
        else:
            self._activate_now(term)

    async def _activate_on_old_data(self, term: Term) -> None:
        """Activate the controller, which raises the level, unless an older node still runs. Raises ClusterTooOld."""
        image = self._cluster.image
        await refuse_older_nodes(self._peers, sorted(set(image.brokers) - {self._config.node_id}))
        logger.info("raising the level from %d to %d; older versions cannot run it", image.level, self._levels.least)
        self._activate_now(term)

    def _activate_now(self, term: Term) -> None:
        self.controller.activate(term)
        self._tasks.spawn(self.server.probe_silent_brokers(), "probe brokers")

    def _deactivate(self) -> None:
        if self._activation is not None:
            self._activation.cancel()
        self.controller.deactivate()

    def _on_voter_gone(self, node_id: NodeId) -> None:
        if self.controller.is_active:
            self._tasks.spawn(self.controller.on_process_gone(node_id), f"fence broker {node_id}")


def _controller_config(config: NodeConfig, host: Host) -> ControllerConfig:
    return ControllerConfig(
        session_timeout_s=config.session_timeout_ms / 1000,
        leader_rebalance_interval_s=config.leader_rebalance_interval_s or float("inf"),
        partitions_max=config.partitions_max,
        changes_at_once_max=config.partitions_handled_at_once_max,
        broker_defaults=config.broker_defaults,
        levels=host.levels,
    )
