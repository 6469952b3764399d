"""One node, assembled from a configuration and a host: the only module that knows all parts of the core.

    Node.__init__   creates the parts, each from earlier ones
    Node._parts     lists them once: `start` goes down that list, and `stop` goes up

The host (clock, disk, store, peers) is an argument, so that the same node runs on a machine and in the simulator.
"""

import logging
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING
from uuid import UUID

from quorumlog.host.ports import Worker
from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.broker import broker_value
from quorumlog.metadata.image import Image
from quorumlog.partitions.journal.replay import replay_journal
from quorumlog.partitions.log.failed_sync import copy_unsynced
from quorumlog.raft.identity import StorageIdentity, read_identity
from quorumlog.raft.journal import has_raft_log
from quorumlog.security.authorizer import Authorizer
from quorumlog.security.client import Client
from quorumlog.security.sasl.mechanisms import OAUTHBEARER
from quorumlog.wire.ids import NodeId

from .api_table import API_TABLE
from .budgets import Budgets, fetch_caches
from .clocks.agreed_clock import AgreedClock
from .clocks.agreement import Agreement
from .clocks.clocks import Clocks
from .clocks.comparer import ClockComparer
from .compaction.cleaner import InlineCleaner
from .compaction.compactor import Compactor
from .config import RACK_AWARE_SELECTOR, NodeConfig
from .config.partition_settings import partition_settings
from .controller.broker_session import BrokerSession, registration_of
from .controller.client import ControllerClient
from .controller.cluster_view import ClusterView
from .controller.failure_detector import FailureDetector
from .controller.image_spread import ImageSpread
from .controller.producer_ids import ProducerIdSupply
from .controller.quorum_state import QuorumView
from .controller.readiness import Readiness
from .controller.topic_autocreation import TopicAutoCreator
from .controller.voter_addresses import VoterAddresses
from .coordination.cuts import TransactionCuts
from .coordination.final_ends import final_ends_reporter
from .coordination.groups import GroupCoordinator
from .coordination.idle_groups import IdleGroupActions
from .coordination.markers import MarkerSender, MarkerWriter
from .coordination.snapshots import ShardSnapshots
from .coordination.transactions import TransactionCoordinator
from .coordination.verifier import TransactionVerifier
from .departure import Departure
from .features import NodeFeatures
from .features.feature import NodeParts
from .handlers.shared.freshness import OUTDATED
from .kafka.audited import audited
from .kafka.authentication import Authenticator
from .kafka.client_metrics import ClientMetrics
from .kafka.clients import ClientConnections
from .kafka.dispatch import Dispatcher
from .kafka.fetch_sessions import FetchSessions
from .kafka.large_requests import LargeRequests
from .kafka.last_fetches import LastFetches
from .kafka.listeners import KafkaListeners
from .kafka.services import Services
from .kafka.throttling import Throttling
from .kafka.topic_descriptions import TopicDescriptions
from .leading.forwarding import Forwarder
from .leading.leading import Leading
from .leading.reports import Reporter
from .lifecycle import Part, start_parts, stop_parts
from .links.isolation import Isolation
from .links.monitor import LinkMonitor
from .links.watched_peers import WatchedPeers
from .log_levels import LogLevels
from .machine import Host
from .metadata_source import MetadataSource, QuorumMember, QuorumObserver
from .refresh_hints.sender import HintSender
from .repair.damage_reports import DamageReports
from .repair.digest_server import DigestServer
from .repair.diverged_logs import DivergedLogs
from .repair.range_repairs import RangeRepairs
from .repair.replica_comparer import ReplicaComparer
from .repair.scrubber import Scrubber
from .repair.stray_search import StraySearch
from .repair.strays import Strays
from .replication.cold_reads import ColdReads
from .replication.follower_side import FollowerSide
from .replication.isr_updates import IsrUpdates
from .replication.leader_side import LeaderSide
from .replication.live.removed_files import restore_removed
from .replication.live.write_back import WriteBack
from .replication.messages import SERVICE as REPLICATION
from .replication.node_health.disk_activity import DiskActivity
from .replication.node_health.disk_space import DiskSpace
from .replication.node_health.intake import Intake
from .replication.node_health.load_reports import LoadReports
from .replication.node_health.slow_nodes import SlowNodes
from .replication.replicas import Replicas
from .replication.retention import Retention
from .replication.schedule import ChangedPartitions
from .reports.core import CoreReports, log_levels_reporter
from .reports.disk_uses import disk_uses_reporter
from .reports.findings import NodeFindings, Source
from .reports.settings import setting_findings
from .reports.transactions import transaction_findings
from .tasks import Tasks

if TYPE_CHECKING:
    from .kafka.provider_keys import ProviderKeys

logger = logging.getLogger(__name__)

READERS_FOR_CLIENTS = tuple(f"cold reads {number}" for number in range(4))
READERS_FOR_REPLICAS = tuple(f"replica reads {number}" for number in range(2))
WORKERS = (
    "large requests",
    "passwords",
    "records",
    "event ids",
    "disk counters",
    "disk uses",
    "digests",
    "read snapshots",
    "write snapshots",
    *READERS_FOR_CLIENTS,
    *READERS_FOR_REPLICAS,
)  # each starts when first used
ISR_CHECK_S = 0.1
SPACE_CHECK_S = 1.0


class Node:
    """One broker of the cluster, which assembles all its parts from a configuration and a host, and starts and stops them.

    `on_fatal` is called once if the node must not continue. The owner then ends the process.
    """

    def __init__(self, config: NodeConfig, host: Host, *, on_fatal: Callable[[BaseException], None]) -> None:
        """Create all parts, from the lowest layer to the highest. Nothing runs before `start`.

        A part gets only earlier parts. The exceptions are the methods under "calls to later parts". A `_make_` method returns one
        part, and sets no field. The order matters also because images and changes of partitions reach their subscribers in it.
        """
        identity = read_identity(host.store)
        assert identity is not None, "the storage was checked before"
        node_id = config.node_id
        incarnation_id = host.new_uuid()
        self.config = config
        self.host = host
        self._tasks = Tasks(on_fatal)
        self.log_levels = LogLevels(config.log_level)
        self.space = DiskSpace(host.volume, least_free=config.disk_free_min_bytes, ballast=host.ballast)

        # The metadata, and the other nodes.
        self.cluster = ClusterView(config.cluster_id)
        self.peers = WatchedPeers(node_id, host.peers, host.clock.now, patience_s=config.session_timeout_ms / 1000)
        self.failure_detector = FailureDetector(self.cluster, self.peers)
        self.addresses = VoterAddresses(node_id, config.peer_address, config.voter_addresses, self.peers, host.store)
        self.metadata = self._make_metadata_source()
        self.controller = self.metadata.controller
        self.controller_client = ControllerClient(
            node_id, sorted(config.voter_addresses), self.cluster, self.peers, self.controller, incarnation_id=incarnation_id
        )
        self.quorum_view = QuorumView(
            node_id, self.metadata.quorum, self.cluster, self.controller_client, self.peers, self.addresses
        )

        # Threads and clocks.
        self._workers = {name: host.make_worker(name) for name in WORKERS}
        flush_worker = host.make_worker("flusher")
        clocks = Clocks(node_id, host.clock, self.peers, self.cluster)
        clock_agreement = Agreement(is_only_machine=False)
        self.agreed_clock = AgreedClock(host.clock, clock_agreement)

        # The replicas, and their replication.
        self.replicas = self._make_replicas(flush_worker, incarnation_id)
        self.leader_side = self._make_leader_side()
        self.follower_side = self._make_follower_side()
        self.space.on_low = self.follower_side.on_low_space
        self.cluster.subscribe(self.addresses.on_image)
        self.cluster.subscribe(self.replicas.on_image)
        self._write_back = self._make_write_back()
        sync_durations = self.replicas.effects.flusher.durations
        self._disk_activity = DiskActivity(host.disk_counters, sync_durations, self._workers["disk counters"], host.clock.now)

        # Background work on the logs.
        self.changes = ChangedPartitions(self.replicas, host.clock, part_size=config.partitions_handled_at_once_max)
        self.retention = Retention(self.replicas, self.changes)
        self.clock_comparer = self._make_clock_comparer(clocks, clock_agreement)
        self.compactor = self._make_compactor()
        self.scrubber = self._make_scrubber()
        self.damage_reports = DamageReports(self.replicas.effects)
        self.strays = Strays(host.disk, host.clock, self.agreed_clock, self._tasks)
        self.diverged_logs = self._make_diverged_logs(flush_worker)
        self.range_repairs = self._make_range_repairs()
        self.replica_comparer = self._make_replica_comparer()

        # The broker's membership in the cluster.
        self.session = self._make_session(identity, incarnation_id)
        self.link_monitor = self._make_link_monitor()
        self.isolation = Isolation(
            node_id, self.peers, self.cluster, self.session, voters=self._voters, close_clients=self._close_clients
        )
        self.readiness = Readiness(node_id, self.session, self._image, self.peers.broken_links)
        self.isr_updates = self._make_isr_updates()
        if config.replica_delay_max_ms:
            self.replicas.effects.subscribe(self._make_slow_nodes())
        self._load_reports = LoadReports(self.replicas, self.changes, self.controller_client, self.session, host.clock)
        self._departure = Departure(config, self.session, self.replicas, self.metadata, self.peers)

        # What a leader does: writes, groups and features.
        topic_auto_creator = TopicAutoCreator(self.controller_client, self._tasks)
        self.leading = self._make_leading()
        self.cluster.subscribe(self.leading.writes.traffic.on_image)
        self.forwarder = Forwarder(node_id, self.leading, self.peers)
        self.shard_snapshots = self._make_shard_snapshots()
        self._groups = self._make_groups()
        self._cold_reads = ColdReads([self._workers[name] for name in READERS_FOR_CLIENTS])
        self._authorizer = Authorizer(self._image, config.access_policy, now=host.clock.now)
        self.features = self._make_features(clocks, topic_auto_creator)
        self.audit = self.features.audit_log
        self._authorizer.on_denied = self.audit.denied

        # The clients, and the services for their requests.
        self.throttling = Throttling(host.clock)
        self.cluster.subscribe(self.throttling.on_image)
        self.clients = self._make_clients()
        self.cluster.subscribe(self.clients.on_image)
        self._provider_keys = self._make_provider_keys() if OAUTHBEARER in config.sasl_mechanism_names else None
        producer_ids = ProducerIdSupply(self.controller_client, self.session, node_id)
        markers = MarkerWriter(self.leading, self._groups)
        self._transactions = self._make_transactions(producer_ids, markers)
        fetch_sessions, last_fetches = fetch_caches(config, self.replicas.reads, host.rng.randint)
        self.budgets = self._make_budgets(fetch_sessions, last_fetches)
        self.findings = self._make_findings()
        self.services = self._make_services(topic_auto_creator, producer_ids, markers, fetch_sessions, last_fetches)
        self.cluster.subscribe(self._authorizer.on_image)

        # The Kafka ports.
        self.dispatcher = Dispatcher(self.services, audited(API_TABLE, self.audit))
        self.log_levels.subscribe(self.dispatcher.on_log_levels)
        self.kafka = KafkaListeners(config, self.dispatcher, self.clients, self.services.authenticator, on_fatal=on_fatal)
        self.cluster.subscribe(self.kafka.on_image)
        self.hint_sender = HintSender(node_id, self.cluster, self.peers, self.clients, self.dispatcher, self._tasks)
        if config.refresh_hints:
            self.cluster.subscribe(self.hint_sender.on_image)

    # --- running

    def _parts(self) -> list[Part]:
        """Return all parts that start or stop, in the order of the start. They stop in the reverse order.

        A part needs those above it until it has stopped. Each comment gives the reason for the place of the parts that
        follow it. No task runs, and no image arrives, before all have started. Each image then opens the partitions that it gives
        to this node.
        """
        client = self.controller_client
        retention_interval_s = self.config.retention_check_interval_ms / 1000
        keys = self._provider_keys
        provider_keys = [] if keys is None else [Part("provider keys", run=keys.keep_fresh, stop=keys.close)]
        return [
            # The files are repaired before any part reads them.
            Part("recovery of the files", start=self._recover_files),
            # These release what the tasks use, so they stop after them.
            Part("resources of the features", stop=self.features.close),
            *provider_keys,
            Part("tasks", stop=self._tasks.close),
            # The replicas stop after all that changes a log: their last sync and checkpoint let the next start scan nothing.
            Part("damage reports", run=partial(self.damage_reports.run, client, self.session), stop=self.damage_reports.close),
            Part("replicas", stop=self.replicas.close),
            # These work on the files of open logs.
            Part("strays", start=self.strays.limit_tails, stop=self.strays.close),
            Part("diverged logs", stop=self.diverged_logs.close),
            Part("removed files", stop=self._restore_removed_files),
            Part("write-back", stop=self._write_back.close),
            Part("compactor", start=self.compactor.start, stop=self.compactor.close),
            Part("scrubber", start=self.scrubber.start, stop=self.scrubber.close),
            # The coordinators drop their shards before the partitions close.
            Part("groups", stop=self._groups.close),
            Part("transactions", stop=self._transactions.close),
            # The metadata needs the addresses of the voters. It stops before the parts above, to which an image gives new work.
            Part("addresses of the voters", start=self.addresses.start),
            Part("spread of images", start=self.services.spread.start),
            Part(
                "metadata",
                start=partial(self.metadata.start, client, self.quorum_view, self.agreed_clock),
                stop=self.metadata.close,
            ),
            # These talk to the controller, which may be this node's own. The streams from leaders end before the last sync.
            Part("broker session", start=self.session.start, stop=self.session.close),
            Part("links", start=self.link_monitor.start),
            Part("isolation", run=self.isolation.run),
            Part("leader side", start=partial(self.peers.serve_stream, REPLICATION, self.leader_side.serve)),
            Part("follower side", stop=self.follower_side.close),
            Part("ISR updates", start=self.isr_updates.start, stop=self.isr_updates.close),
            # Periodic work, which ends with the tasks.
            Part("handovers", run=partial(self.replicas.handovers.run, client, self.session, self.cluster)),
            Part("comparison of clocks", run=self.clock_comparer.run),
            Part("retention", run=partial(self.retention.run, retention_interval_s)),
            Part("disk space", run=self._watch_space),
            Part("disk activity", start=partial(self._disk_activity.start, self._tasks)),
            Part("load reports", run=self._load_reports.run),
            # Work that is given to a closed thread never ends, so the threads stop after the parts below, which wait for it.
            Part("threads", stop=self._close_workers),
            Part("range repairs", start=self.range_repairs.start, stop=self.range_repairs.close),
            Part("comparison of replicas", start=self.replica_comparer.start, stop=self.replica_comparer.close),
            Part("snapshots of shards", start=self.shard_snapshots.start, stop=self.shard_snapshots.close),
            # The features stop when no client is left, but while partitions are replicated: the audit log writes to a topic.
            Part("features", start=self.features.start, stop=self.features.stop),
            Part("log levels", stop=self.log_levels.close),
            Part("Kafka ports", stop=self.kafka.close),
            # The leadership moves while the clients are connected, so that they learn the new leaders from this node.
            Part("leadership", stop=self._departure.hand_over),
            # Queues wait for the acknowledgments of their workers, and tiered storage uploads: both need the leadership.
            Part("last work of the features", stop=self.features.prepare_stop),
        ]

    async def start(self) -> None:
        """Recover the files, join the cluster, and start the background tasks and the features.

        The caller opens the ports: the one for peers before this or right after it, and the Kafka ports after `registered`.
        """
        start_parts(self._parts(), self._tasks)

    async def stop(self) -> None:
        """Shut down cleanly: hand over leadership, close the Kafka ports, stop all parts, and sync and checkpoint the logs."""
        await stop_parts(self._parts())

    def abandon(self) -> None:
        """Stop the quorum's thread after a failed start, so that the storage can be closed."""
        self.metadata.abandon()

    async def registered(self) -> None:
        """Wait until the image shows this process's own registration, which proves that the image is current."""
        while not await self.cluster.wait_until(lambda _image: self.replicas.is_registered, timeout_s=60.0):
            logger.warning("still waiting to be registered: is a majority of the voters up?")

    def not_ready(self) -> str | None:
        """Return the reason why this node is not ready to serve; None if it is ready."""
        return self.metadata.unready_reason() or self.readiness.unready_reason()

    def _recover_files(self) -> None:
        """Repair the logs before they are opened: replay the journal, and copy what a failed sync may not have saved."""
        replayed = replay_journal(self.host.disk, self.host.store)
        if replayed.restored_bytes:
            logger.info("restored %d bytes of records from the journal", replayed.restored_bytes)
        if replayed.damage is not None:
            logger.error("the journal is damaged: %s. The end of each log is in doubt", replayed.damage)
        if renewed := copy_unsynced(self.host.disk, self.host.store):
            logger.warning("a sync failed before this start; copied what it may not have saved: %s", ", ".join(renewed))

    async def _watch_space(self) -> None:
        """Measure the free disk space periodically, because other programs can change it."""
        while True:
            await sleep(SPACE_CHECK_S)
            self.space.check()

    def _close_workers(self) -> None:
        for worker in self._workers.values():
            worker.close()

    def _restore_removed_files(self) -> None:
        for partition in self.replicas.by_id.values():
            restore_removed(partition, partition.log.segments)

    # --- calls to later parts

    def _is_registered(self) -> bool:
        return self.replicas.is_registered

    def _broker_epoch(self) -> int:
        return self.session.broker_epoch

    def _close_clients(self, reason: str) -> None:
        """Close all client connections, because this node's metadata is or may be outdated.

        Clients would otherwise wait for a former leader that cannot name its successor. Without a connection, they try other
        nodes.
        """
        for connection in list(self.clients.connections):
            connection.refuse(reason)

    def _on_client_left(self, client: Client) -> None:
        self.features.on_disconnected(client)
        self.services.last_fetches.forget(client)

    # --- current values of earlier parts

    def _image(self) -> Image:
        return self.cluster.image

    def _voters(self) -> list[NodeId]:
        return self.addresses.voters

    def _is_fresh(self) -> bool:
        return self.session.is_fresh

    # --- assembling, in the order of `__init__`

    def _make_metadata_source(self) -> MetadataSource:
        config, host = self.config, self.host
        if not (config.is_voter or config.quorum_learner or has_raft_log(host.store)):
            return QuorumObserver(config, host, self._tasks, self.cluster, self.peers, self.addresses)
        return QuorumMember(
            config,
            host,
            self._tasks,
            self.cluster,
            self.peers,
            self.addresses,
            failure_detector=self.failure_detector,
            is_registered=self._is_registered,
        )

    def _make_replicas(self, flush_worker: Worker, incarnation_id: UUID) -> Replicas:
        config, host = self.config, self.host
        return Replicas(
            node_id=config.node_id,
            disk=host.disk,
            store=host.store,
            clock=host.clock,
            agreed_clock=self.agreed_clock,
            flush_worker=flush_worker,
            store_worker=host.make_worker("store"),
            read_workers=[self._workers[name] for name in READERS_FOR_REPLICAS],
            settings=replace(partition_settings(config), segment_bytes_max=self.space.segment_bytes_max),
            broker_defaults=config.broker_defaults,
            incarnation_id=incarnation_id,
            tasks=self._tasks,
        )

    def _make_leader_side(self) -> LeaderSide:
        return LeaderSide(
            self.replicas,
            clock=self.host.clock,
            message_bytes=self.config.replication_message_bytes,
            has_readers=self.config.replica_selector_class == RACK_AWARE_SELECTOR,
        )

    def _make_follower_side(self) -> FollowerSide:
        return FollowerSide(
            self.replicas,
            self.peers,
            self.failure_detector,
            self.agreed_clock,
            self._tasks,
            ping_s=self.config.replication_ping_ms / 1000,
            broker_epoch=self._broker_epoch,
            take_room=self.space.try_reserve,
            has_last_room=self.space.has_last_room,
            run_in_thread=LargeRequests(self._workers["event ids"], self.host.clock.now).run,
        )

    def _make_write_back(self) -> WriteBack:
        config, host, replicas = self.config, self.host, self.replicas
        return WriteBack(
            replicas.journal,
            host.disk,
            host.store,
            self.space,
            host.make_worker("write-back"),
            self._tasks,
            journal_bytes=config.journal_bytes if config.flush_policy == "fsync" else 0,
            wait_for_round_end=replicas.effects.flusher.wait_for_round_end,
            settle_logs=replicas.effects.settling.settle_all,
        )

    def _make_clock_comparer(self, clocks: Clocks, agreement: Agreement) -> ClockComparer:
        return ClockComparer(
            self.config.node_id,
            self.host.clock,
            clocks,
            self.cluster,
            agreement,
            is_registered=self._is_registered,
            on_resumed=self.changes.note_all,
        )

    def _make_compactor(self) -> Compactor:
        config, host = self.config, self.host
        return Compactor(
            self.replicas,
            self.changes,
            host.store,
            self.agreed_clock,
            self._tasks,
            make_cleaner=host.make_cleaner or (lambda: InlineCleaner(host.disk, volume=host.volume)),
            make_worker=host.make_worker,
            setting=lambda name: broker_value(self.cluster.image, name, config.broker_defaults, config.node_id),
            space=self.space,
        )

    def _make_scrubber(self) -> Scrubber:
        config, host = self.config, self.host
        return Scrubber(
            self.replicas,
            host.clock,
            host.make_worker("scrubber"),
            self._tasks,
            interval_s=config.scrub_interval_s,
            bytes_per_s=config.scrub_mb_per_s * 1e6,
        )

    def _make_diverged_logs(self, flush_worker: Worker) -> DivergedLogs:
        host = self.host
        effects = self.replicas.effects
        return DivergedLogs(self.strays, host.clock, flush_worker, effects, self._tasks, has_room=self.space.can_rewrite)

    def _search_for_strays(self) -> None:
        part_size = self.config.partitions_handled_at_once_max
        search = StraySearch(self.replicas, self.strays, self.host.disk, self.host.store, part_size=part_size)
        self._tasks.spawn(search.run(), "set strays aside")

    def _make_range_repairs(self) -> RangeRepairs:
        host = self.host
        return RangeRepairs(
            self.replicas,
            self.strays,
            self.diverged_logs,
            self.peers,
            host.disk,
            host.clock,
            self._tasks,
            has_room=self.space.can_rewrite,
        )

    def _make_replica_comparer(self) -> ReplicaComparer:
        worker = self._workers["digests"]
        clock = self.host.clock
        is_compacting = self.compactor.is_compacting
        server = DigestServer(
            self.replicas, self.scrubber, self.range_repairs, clock, worker, self._tasks, is_compacting=is_compacting
        )
        interval_s = self.config.scrub_interval_s
        return ReplicaComparer(self.replicas, server, self.peers, clock, worker, self._tasks, interval_s=interval_s)

    def _make_session(self, identity: StorageIdentity, incarnation_id: UUID) -> BrokerSession:
        config = self.config
        storage_id = UUID(identity.storage_id)
        return BrokerSession(
            registration_of(config, incarnation_id=incarnation_id, storage_id=storage_id, levels=self.host.levels),
            self.cluster,
            self.peers,
            self.controller_client,
            self.host.clock,
            self._tasks,
            on_in_service=self._search_for_strays,
            is_ready=lambda: not (self.replicas.is_opening or self.damage_reports.is_pending),
            was_busy=Intake(self.replicas, self.host.clock).was_high,
            disk_shortage=self.space.shortage,
            on_outdated=partial(self._close_clients, OUTDATED),
            on_behind=self.metadata.stream.change_to if isinstance(self.metadata, QuorumObserver) else None,
            heartbeat_interval_s=config.heartbeat_interval_ms / 1000,
            session_timeout_s=config.session_timeout_ms / 1000,
        )

    def _make_link_monitor(self) -> LinkMonitor:
        return LinkMonitor(
            self.config.node_id,
            self.peers,
            self.cluster,
            self.controller_client,
            self.session,
            self._tasks,
            voters=self._voters,
            is_following=self.follower_side.has_stream_from,
        )

    def _make_isr_updates(self) -> IsrUpdates:
        return IsrUpdates(
            self.replicas,
            self.changes,
            self.leader_side,
            self.cluster,
            self.controller_client,
            self.session,
            self.host.clock,
            self._tasks,
            interval_s=ISR_CHECK_S,
        )

    def _make_slow_nodes(self) -> SlowNodes:
        return SlowNodes(
            self.config.node_id,
            self.leader_side,
            self.cluster,
            self.controller_client,
            self.session,
            self.host.clock,
            self.host.cpu_waited_s,
            self._tasks,
            delay_max_s=self.config.replica_delay_max_ms / 1000,
            avoid=self.metadata.avoid,
        )

    def _make_leading(self) -> Leading:
        return Leading(
            self.replicas,
            self.cluster,
            self.host.clock,
            self._tasks,
            self.space,
            hand_over=self.isr_updates.on_full,
            agreed_clock=self.agreed_clock,
        )

    def _make_shard_snapshots(self) -> ShardSnapshots:
        return ShardSnapshots(
            self.leading,
            self.host.disk,
            reader=self._workers["read snapshots"],
            writer=self._workers["write snapshots"],
            has_room=self.space.can_rewrite,
            interval_bytes=self.config.coordinator_snapshot_bytes,
        )

    def _make_groups(self) -> GroupCoordinator:
        return GroupCoordinator(
            self.config,
            self.leading,
            self.controller_client,
            new_uuid=self.host.new_uuid,
            is_fresh=self._is_fresh,
            snapshots=self.shard_snapshots,
        )

    def _make_features(self, clocks: Clocks, topic_auto_creator: TopicAutoCreator) -> NodeFeatures:
        parts = NodeParts(
            config=self.config,
            host=self.host,
            peers=self.peers,
            clocks=clocks,
            leading=self.leading,
            changes=self.changes,
            forwarder=self.forwarder,
            controller=self.controller_client,
            topic_auto_creator=topic_auto_creator,
            authorizer=self._authorizer,
            groups=self._groups,
            cold_reads=self._cold_reads,
            run_in_thread=LargeRequests(self._workers["records"], self.host.clock.now).run,
            is_controller=lambda: self.controller is not None and self.controller.is_active,
            is_fresh=self._is_fresh,
        )
        return NodeFeatures(parts)

    def _make_clients(self) -> ClientConnections:
        clients = ClientConnections(
            self.config,
            image=self._image,
            wait_of_connection=self.throttling.charge_connection,
            now=self.host.clock.now,
            loop_budget=self.leading.loop_budget,
        )
        clients.on_left = self._on_client_left
        clients.needs_connection = self.features.needs_connection
        return clients

    def _make_provider_keys(self) -> "ProviderKeys":
        """Create the cache of the identity provider's keys.

        Its libraries are imported here, so that only nodes with OAuth load them.
        """
        from .kafka.provider_keys import ProviderKeys

        return ProviderKeys(self.config.oauth_keys, self.config.token_rules, self.host.make_worker("provider keys"))

    def _make_transactions(self, producer_ids: ProducerIdSupply, markers: MarkerWriter) -> TransactionCoordinator:
        return TransactionCoordinator(
            self.config,
            self.leading,
            self.controller_client,
            producer_ids=producer_ids,
            markers=MarkerSender(self.config.node_id, markers, self.peers, self._tasks),
            is_fresh=self._is_fresh,
            snapshots=self.shard_snapshots,
        )

    def _make_budgets(self, fetch_sessions: FetchSessions, last_fetches: LastFetches) -> Budgets:
        return Budgets(
            self.config,
            self.clients,
            fetch_sessions,
            last_fetches,
            self.features.shares.sessions,
            self.replicas.budgets,
            self.host.used_memory_bytes,
            groups=self._groups.memory,
            transactional_ids=self._transactions.memory,
        )

    def _make_findings(self) -> NodeFindings:
        sources: dict[str, Source] = {
            "its disk": self.space.findings,
            "its damaged partitions": self.damage_reports.findings,
            "its corrupt records": self.range_repairs.findings,
            "its diverged logs": self.strays.findings,
            "the size of its stray logs": lambda: self.strays.size_findings(self.space.total),
            "whether replicas differ": self.replica_comparer.findings,
            "its transactions": partial(transaction_findings, self.leading, self.config.transaction_max_timeout_ms),
            "its compaction": self.compactor.findings,
            "its retention": self.retention.findings,
            "its clock": self.agreed_clock.findings,
            "its address": self.addresses.findings,
            "its limits": self.budgets.findings,
            "its settings": partial(setting_findings, self.cluster, self.host.unknown_variables),
        }
        features = {f"the feature {feature.TITLE!r}": feature for feature in self.features}
        sources |= {subject: feature.findings for subject, feature in features.items()}
        preparations = {subject: feature.prepare_findings for subject, feature in features.items()}
        return NodeFindings(self.config.node_id, self.cluster, sources, preparations)

    def _make_services(
        self,
        topic_auto_creator: TopicAutoCreator,
        producer_ids: ProducerIdSupply,
        markers: MarkerWriter,
        fetch_sessions: FetchSessions,
        last_fetches: LastFetches,
    ) -> Services:
        config, host = self.config, self.host
        transactions = self._transactions
        cuts = self._make_cuts(transactions)
        return Services(
            config=config,
            clock=host.clock,
            cluster=self.cluster,
            failure_detector=self.failure_detector,
            isolation=self.isolation,
            replicas=self.replicas,
            range_repairs=self.range_repairs,
            strays=self.strays,
            writes=self.leading.writes,
            controller=self.controller_client,
            spread=ImageSpread(config.node_id, self.cluster, self.peers),
            topic_auto_creator=topic_auto_creator,
            session=self.session,
            quorum=self.quorum_view,
            new_uuid=host.new_uuid,
            throttling=self.throttling,
            audit=self.audit,
            log_levels=self.log_levels,
            large_requests=LargeRequests(self._workers["large requests"], host.clock.now),
            space=self.space,
            cold_reads=self._cold_reads,
            delays=self.features.delays,
            shares=self.features.shares,
            reporters=self._make_reporters(),
            performers=[
                cuts.performer(),
                *IdleGroupActions(self._groups, self.leading).performers(),
                *self.features.performers(),
            ],
            topic_descriptions=TopicDescriptions(),
            client_metrics=ClientMetrics(),
            producer_ids=producer_ids,
            fetch_sessions=fetch_sessions,
            last_fetches=last_fetches,
            groups=self._groups,
            transactions=transactions,
            markers=markers,
            verifier=TransactionVerifier(config.node_id, transactions, self.cluster, self.peers, self._tasks),
            responses=self.clients.responses,
            waiting_fetches=self.clients.waiting_fetches,
            authenticator=self._make_authenticator(),
            authorizer=self._authorizer,
            api_versions={key: api.advertised_versions for key, api in API_TABLE.items()},
        )

    def _make_reporters(self) -> list[Reporter]:
        config, host = self.config, self.host
        core = CoreReports(
            config,
            self.leading,
            self.compactor,
            self.scrubber,
            self.range_repairs,
            self.replica_comparer,
            self.strays,
            self.controller_client,
            self._disk_activity,
        )
        return [
            *core.reporters(),
            self.findings.reporter(),
            log_levels_reporter(self.log_levels),
            disk_uses_reporter(self.space, host.occupied, self._workers["disk uses"]),
            final_ends_reporter(self.leading, self._transactions, self._is_fresh),
            *self.features.reporters(),
        ]

    def _make_authenticator(self) -> Authenticator:
        return Authenticator(
            self.config,
            self.host.clock,
            self._workers["passwords"],
            image=self._image,
            provider_keys=self._provider_keys,
            on_result=self.audit.authenticated,
        )

    def _make_cuts(self, transactions: TransactionCoordinator) -> TransactionCuts:
        return TransactionCuts(
            self.config.node_id,
            self.leading,
            self.peers,
            transactions=transactions,
            groups=self._groups,
            new_uuid=self.host.new_uuid,
            is_fresh=self._is_fresh,
        )
