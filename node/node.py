"""One node, assembled from a configuration and a host: the only module that knows all parts of the core.

    start: replay of the journal -> quorum or observer -> broker session -> periodic work -> features
           Each image then opens the partitions that it gives to this node. The caller opens the ports.
    stop:  leadership handed over -> Kafka port -> features -> streams -> quorum -> last flush of the partitions

The host (clock, disk, store, peers) is an argument, so that the same node runs on a machine and in the simulator.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING
from uuid import UUID

from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.broker import broker_value
from quorumlog.metadata.controller import ControllerConfig
from quorumlog.metadata.image import Image
from quorumlog.metadata.machine import MetadataMachine
from quorumlog.metadata.records import Record
from quorumlog.partitions.journal.replay import replay_journal
from quorumlog.partitions.log.failed_sync import copy_unsynced
from quorumlog.raft.identity import StorageIdentity, read_identity
from quorumlog.raft.journal import has_raft_log
from quorumlog.raft.quorum import Quorum
from quorumlog.security.authorizer import Authorizer
from quorumlog.security.client import Client
from quorumlog.security.sasl.mechanisms import OAUTHBEARER
from quorumlog.wire.ids import NodeId, Term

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
from .controller.active_controller import ActiveController
from .controller.broker_session import BrokerSession, registration_of
from .controller.client import ControllerClient
from .controller.cluster_view import ClusterView
from .controller.expired_tokens import remove_expired_tokens
from .controller.failure_detector import FailureDetector
from .controller.first_users import first_users
from .controller.image_spread import ImageSpread
from .controller.metadata_stream import MetadataObserver, MetadataPublisher
from .controller.producer_ids import ProducerIdSupply
from .controller.quorum_events import QuorumEvents, quorum_config
from .controller.quorum_state import QuorumView
from .controller.readiness import Readiness
from .controller.server import ControllerServer
from .controller.topic_autocreation import TopicAutoCreator
from .controller.voter_addresses import VoterAddresses
from .controller.voter_streams import QuorumLink
from .coordination.cuts import TransactionCuts
from .coordination.final_ends import final_ends_reporter
from .coordination.groups import GroupCoordinator
from .coordination.idle_groups import IdleGroupActions
from .coordination.markers import MarkerSender, MarkerWriter
from .coordination.snapshots import ShardSnapshots
from .coordination.transactions import TransactionCoordinator
from .coordination.verifier import TransactionVerifier
from .features import NodeFeatures
from .features.feature import NodeParts
from .handlers.shared.freshness import OUTDATED
from .kafka.audited import audited
from .kafka.authentication import Authenticator
from .kafka.client_metrics import ClientMetrics
from .kafka.clients import ClientConnections
from .kafka.dispatch import Dispatcher
from .kafka.large_requests import LargeRequests
from .kafka.listeners import KafkaListeners
from .kafka.services import Services
from .kafka.throttling import Throttling
from .kafka.topic_descriptions import TopicDescriptions
from .leading.forwarding import Forwarder
from .leading.leading import Leading
from .links.isolation import Isolation
from .links.monitor import LinkMonitor
from .links.watched_peers import WatchedPeers
from .log_levels import LogLevels
from .machine import Host
from .peers.last_release import refuse_older_nodes
from .refresh_hints.sender import HintSender
from .repair.damage_reports import DamageReports
from .repair.digest_server import DigestServer
from .repair.diverged_logs import DivergedLogs
from .repair.range_repairs import RangeRepairs
from .repair.replica_comparer import ReplicaComparer
from .repair.scrubber import Scrubber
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
from .reports.comparisons import comparison_reporters
from .reports.core import CoreReports, address_reporter, log_levels_reporter, variables_reporter
from .reports.disk_uses import disk_uses_reporter
from .reports.stalled_work import stalled_work_reporter
from .reports.transactions import overdue_transactions_reporter
from .tasks import Tasks, background_task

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
QUORUM_CHECK_S = 0.2
SPACE_CHECK_S = 1.0


class Node:
    """One broker of the cluster, which assembles all its parts from a configuration and a host, and starts and stops them.

    `on_fatal` is called once if the node must not continue. The owner then ends the process.
    """

    def __init__(self, config: NodeConfig, host: Host, *, on_fatal: Callable[[BaseException], None]) -> None:
        identity = read_identity(host.store)
        assert identity is not None, "the storage was checked before"
        self.config = config
        self.host = host
        self._on_fatal = on_fatal
        self._loop = asyncio.get_running_loop()
        self._tasks = Tasks(on_fatal)
        self._incarnation_id = host.new_uuid()
        self.log_levels = LogLevels(config.log_level)
        self._activation: asyncio.Task[None] | None = None  # of the controller, while it waits for other nodes
        self.cluster = ClusterView(config.cluster_id)
        self.peers = WatchedPeers(config.node_id, host.peers, host.clock.now, patience_s=config.session_timeout_ms / 1000)
        self.failure_detector = FailureDetector(self.cluster, self.peers)
        self.machine = MetadataMachine(config.cluster_id, on_image=self._on_image, supported=host.levels)
        self.addresses = VoterAddresses(config.node_id, config.peer_address, config.voter_addresses, self.peers, host.store)
        self.space = DiskSpace(host.volume, least_free=config.disk_free_min_bytes, ballast=host.ballast)
        self.has_quorum = config.is_voter or config.quorum_learner or has_raft_log(host.store)
        self.controller = self._make_quorum() if self.has_quorum else None
        voters = sorted(config.voter_addresses)
        self.controller_client = ControllerClient(
            config.node_id, voters, self.cluster, self.peers, self.controller, incarnation_id=self._incarnation_id
        )
        driver = self.quorum if self.has_quorum else None
        self.quorum_view = QuorumView(config.node_id, driver, self.cluster, self.controller_client, self.peers, self.addresses)
        self._workers = {name: host.make_worker(name) for name in WORKERS}
        self._clocks = Clocks(config.node_id, host.clock, self.peers, self.cluster)
        self._clock_agreement = Agreement(is_only_machine=False)
        self.agreed_clock = AgreedClock(host.clock, self._clock_agreement)
        self._flush_worker = host.make_worker("flusher")
        self.replicas = self._make_replicas()
        self._write_back = self._make_write_back()
        sync_durations = self.replicas.effects.flusher.durations
        self._disk_activity = DiskActivity(host.disk_counters, sync_durations, self._workers["disk counters"], host.clock.now)
        self.changes = ChangedPartitions(self.replicas, host.clock, part_size=config.partitions_handled_at_once_max)
        self.retention = Retention(self.replicas, self.changes)
        self.clock_comparer = self._make_clock_comparer()
        self.compactor = self._make_compactor()
        self.scrubber = self._make_scrubber()
        self._make_repairs()
        self.replica_comparer = self._make_replica_comparer()
        self.session = self._make_session(identity)
        self._make_links()
        self.readiness = Readiness(config.node_id, self.session, lambda: self.cluster.image, self.peers.broken_links)
        self.isr_updates = self._make_isr_updates()
        if config.replica_delay_max_ms:
            self.replicas.effects.subscribe(self._make_slow_nodes())
        self._topic_auto_creator = TopicAutoCreator(self.controller_client, self._tasks)
        self.leading = Leading(
            self.replicas,
            self.cluster,
            host.clock,
            self._tasks,
            self.space,
            hand_over=self.isr_updates.on_full,
            agreed_clock=self.agreed_clock,
        )
        self.cluster.subscribe(self.leading.writes.traffic.on_image)
        self.forwarder = Forwarder(config.node_id, self.leading, self.peers)
        self._make_group_coordinator()
        self._cold_reads = ColdReads([self._workers[name] for name in READERS_FOR_CLIENTS])
        self._authorizer = Authorizer(lambda: self.cluster.image, config.access_policy, now=host.clock.now)
        self.features = self._make_features()
        self.audit = self.features.audit_log
        self._authorizer.on_denied = self.audit.denied
        self.throttling = Throttling(host.clock)
        self.cluster.subscribe(self.throttling.on_image)
        self.clients = ClientConnections(
            config,
            image=lambda: self.cluster.image,
            wait_of_connection=self.throttling.charge_connection,
            now=host.clock.now,
            loop_budget=self.leading.loop_budget,
        )
        self.cluster.subscribe(self.clients.on_image)
        self.clients.on_left = self._on_client_left
        self.clients.needs_connection = self.features.needs_connection
        self._provider_keys = self._make_provider_keys() if OAUTHBEARER in config.sasl_mechanism_names else None
        self.services = self._make_services()
        self.cluster.subscribe(self.services.authorizer.on_image)
        self.dispatcher = Dispatcher(self.services, audited(API_TABLE, self.audit))
        self.log_levels.subscribe(self.dispatcher.on_log_levels)
        self.kafka = KafkaListeners(config, self.dispatcher, self.clients, self.services.authenticator, on_fatal=on_fatal)
        self.cluster.subscribe(self.kafka.on_image)
        self.hint_sender = HintSender(config.node_id, self.cluster, self.peers, self.clients, self.dispatcher, self._tasks)
        if config.refresh_hints:
            self.cluster.subscribe(self.hint_sender.on_image)

    # --- assembling

    def _deliver(self, call: Callable[[], None]) -> None:
        """Schedule a call on the node's event loop. Safe to call from the quorum's thread."""
        self._loop.call_soon_threadsafe(call)

    def _make_quorum(self) -> ActiveController:
        """Assemble this node's member of the metadata quorum and its controller, and return the controller."""
        config, host = self.config, self.host
        events = QuorumEvents(
            self.cluster, self._deliver, activate=self._activate, deactivate=self._deactivate, on_voters=self.addresses.on_voters
        )
        connect = self.addresses.connect
        on_gone = self._on_voter_gone
        self.link = QuorumLink(config.node_id, self.peers, self.failure_detector, self._tasks, connect=connect, on_gone=on_gone)
        quorum = Quorum(
            quorum_config(config),
            store=host.store,
            disk=host.disk,
            machine=self.machine,
            listener=events,
            send=self.link.send,
            clock=host.clock,
            rng=host.rng,
        )
        self.quorum = host.make_driver(quorum, deliver=self._deliver, on_fatal=self._on_fatal)
        controller = ActiveController(
            self.cluster,
            self.quorum,
            host.clock,
            self._controller_config(),
            new_uuid=host.new_uuid,
            first_users=first_users(host.store),
            quorum_heartbeat_s=config.raft_heartbeat_ms / 1000,
            is_restarting=lambda: not self.replicas.is_registered,
        )
        self.controller_server = ControllerServer(controller, self.cluster, self.peers, self.failure_detector)
        self.publisher = MetadataPublisher(
            self.cluster, self.peers, self.addresses, part_size=config.partitions_handled_at_once_max
        )
        return controller

    def _controller_config(self) -> ControllerConfig:
        config = self.config
        return ControllerConfig(
            session_timeout_s=config.session_timeout_ms / 1000,
            leader_rebalance_interval_s=config.leader_rebalance_interval_s or float("inf"),
            partitions_max=config.partitions_max,
            changes_at_once_max=config.partitions_handled_at_once_max,
            broker_defaults=config.broker_defaults,
            levels=self.host.levels,
        )

    def _make_replicas(self) -> Replicas:
        config, host = self.config, self.host
        replicas = Replicas(
            node_id=config.node_id,
            disk=host.disk,
            store=host.store,
            clock=host.clock,
            agreed_clock=self.agreed_clock,
            flush_worker=self._flush_worker,
            store_worker=host.make_worker("store"),
            read_workers=[self._workers[name] for name in READERS_FOR_REPLICAS],
            settings=replace(partition_settings(config), segment_bytes_max=self.space.segment_bytes_max),
            broker_defaults=config.broker_defaults,
            incarnation_id=self._incarnation_id,
            tasks=self._tasks,
        )
        self.leader_side = LeaderSide(
            replicas,
            clock=host.clock,
            message_bytes=config.replication_message_bytes,
            has_readers=config.replica_selector_class == RACK_AWARE_SELECTOR,
        )
        self.follower_side = FollowerSide(
            replicas,
            self.peers,
            self.failure_detector,
            self.agreed_clock,
            self._tasks,
            ping_s=config.replication_ping_ms / 1000,
            broker_epoch=lambda: self.session.broker_epoch,
            take_room=self.space.try_reserve,
            has_last_room=self.space.has_last_room,
            run_in_thread=LargeRequests(self._workers["event ids"], host.clock.now).run,
        )
        self.space.on_low = self.follower_side.on_low_space
        self.cluster.subscribe(self.addresses.on_image)
        self.cluster.subscribe(replicas.on_image)
        return replicas

    def _make_repairs(self) -> None:
        host = self.host
        effects = self.replicas.effects
        has_room = self.space.can_rewrite
        self.damage_reports = DamageReports(effects)
        self.diverged_logs = DivergedLogs(
            host.disk, host.clock, self.agreed_clock, self._flush_worker, effects, self._tasks, has_room=has_room
        )
        self.range_repairs = RangeRepairs(
            self.replicas, self.diverged_logs, self.peers, host.disk, host.clock, self._tasks, has_room=has_room
        )

    def _make_write_back(self) -> WriteBack:
        config, host, replicas = self.config, self.host, self.replicas
        parts = replicas.journal, host.disk, host.store, self.space, host.make_worker("write-back"), self._tasks
        journal_bytes = config.journal_bytes if config.flush_policy == "fsync" else 0
        return WriteBack(
            *parts,
            journal_bytes=journal_bytes,
            wait_for_round_end=replicas.effects.flusher.wait_for_round_end,
            settle_logs=replicas.effects.settling.settle_all,
        )

    def _make_clock_comparer(self) -> ClockComparer:
        return ClockComparer(
            self.config.node_id,
            self.host.clock,
            self._clocks,
            self.cluster,
            self._clock_agreement,
            is_registered=lambda: self.replicas.is_registered,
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

    def _make_replica_comparer(self) -> ReplicaComparer:
        worker = self._workers["digests"]
        clock = self.host.clock
        is_compacting = self.compactor.is_compacting
        server = DigestServer(
            self.replicas, self.scrubber, self.range_repairs, clock, worker, self._tasks, is_compacting=is_compacting
        )
        interval_s = self.config.scrub_interval_s
        return ReplicaComparer(self.replicas, server, self.peers, clock, worker, self._tasks, interval_s=interval_s)

    def _make_session(self, identity: StorageIdentity) -> BrokerSession:
        config = self.config
        storage_id = UUID(identity.storage_id)
        return BrokerSession(
            registration_of(config, incarnation_id=self._incarnation_id, storage_id=storage_id, levels=self.host.levels),
            self.cluster,
            self.peers,
            self.controller_client,
            self.host.clock,
            self._tasks,
            on_in_service=self.replicas.set_strays_aside,
            is_ready=lambda: not (self.replicas.is_opening or self.damage_reports.is_pending),
            was_busy=Intake(self.replicas, self.host.clock).was_high,
            is_disk_low=lambda: self.space.is_low,
            is_above_floor=self.space.is_above_floor,
            on_outdated=lambda: self._close_clients(OUTDATED),
            on_behind=None if self.has_quorum else self._observe_voter,
            heartbeat_interval_s=config.heartbeat_interval_ms / 1000,
            session_timeout_s=config.session_timeout_ms / 1000,
        )

    def _make_links(self) -> None:
        node_id = self.config.node_id
        parts = node_id, self.peers, self.cluster, self.controller_client, self.session, self._tasks
        self.link_monitor = LinkMonitor(
            *parts, voters=lambda: self.addresses.voters, is_following=self.follower_side.has_stream_from
        )
        self.isolation = Isolation(
            node_id,
            self.peers,
            self.cluster,
            self.session,
            voters=lambda: self.addresses.voters,
            close_clients=self._close_clients,
        )

    def _make_isr_updates(self) -> IsrUpdates:
        parts = self.replicas, self.changes, self.leader_side, self.cluster, self.controller_client, self.session
        return IsrUpdates(*parts, self.host.clock, self._tasks, interval_s=ISR_CHECK_S)

    def _make_slow_nodes(self) -> SlowNodes:
        parts = self.config.node_id, self.leader_side, self.cluster, self.controller_client, self.session
        delay_max_s = self.config.replica_delay_max_ms / 1000
        return SlowNodes(*parts, self.host.clock, self.host.cpu_waited_s, self._tasks, delay_max_s=delay_max_s, avoid=self._avoid)

    def _make_group_coordinator(self) -> None:
        config, host = self.config, self.host
        self.shard_snapshots = ShardSnapshots(
            self.leading,
            host.disk,
            reader=self._workers["read snapshots"],
            writer=self._workers["write snapshots"],
            has_room=self.space.can_rewrite,
            interval_bytes=config.coordinator_snapshot_bytes,
        )
        self._groups = GroupCoordinator(
            config,
            self.leading,
            self.controller_client,
            new_uuid=host.new_uuid,
            is_fresh=self._is_fresh,
            snapshots=self.shard_snapshots,
        )

    def _make_features(self) -> NodeFeatures:
        parts = NodeParts(
            config=self.config,
            host=self.host,
            peers=self.peers,
            clocks=self._clocks,
            leading=self.leading,
            changes=self.changes,
            forwarder=self.forwarder,
            controller=self.controller_client,
            topic_auto_creator=self._topic_auto_creator,
            authorizer=self._authorizer,
            groups=self._groups,
            cold_reads=self._cold_reads,
            run_in_thread=LargeRequests(self._workers["records"], self.host.clock.now).run,
            is_controller=lambda: self.controller is not None and self.controller.is_active,
            is_fresh=self._is_fresh,
        )
        return NodeFeatures(parts)

    def _make_services(self) -> Services:
        config, host, workers = self.config, self.host, self._workers
        producer_ids = ProducerIdSupply(self.controller_client, self.session, config.node_id)
        markers = MarkerWriter(self.leading, self._groups)
        transactions = self._make_transactions(producer_ids, markers)
        fetch_sessions, last_fetches = fetch_caches(config, self.replicas.reads, host.rng.randint)
        self.budgets = Budgets(
            config,
            self.clients,
            fetch_sessions,
            last_fetches,
            self.features.shares.sessions,
            self.replicas.budgets,
            host.used_memory_bytes,
            groups=self._groups.memory,
            transactional_ids=transactions.memory,
        )
        core = CoreReports(
            config,
            self.leading,
            self.compactor,
            self.scrubber,
            self.range_repairs,
            self.damage_reports,
            self.diverged_logs,
            self.controller_client,
            self._disk_activity,
        )
        cuts = self._make_cuts(transactions)
        return Services(
            config=config,
            clock=host.clock,
            cluster=self.cluster,
            failure_detector=self.failure_detector,
            isolation=self.isolation,
            replicas=self.replicas,
            range_repairs=self.range_repairs,
            diverged_logs=self.diverged_logs,
            writes=self.leading.writes,
            controller=self.controller_client,
            spread=ImageSpread(config.node_id, self.cluster, self.peers),
            topic_auto_creator=self._topic_auto_creator,
            session=self.session,
            quorum=self.quorum_view,
            new_uuid=host.new_uuid,
            throttling=self.throttling,
            audit=self.audit,
            log_levels=self.log_levels,
            large_requests=LargeRequests(workers["large requests"], host.clock.now),
            space=self.space,
            cold_reads=self._cold_reads,
            delays=self.features.delays,
            shares=self.features.shares,
            reporters=[
                *core.reporters(),
                *comparison_reporters(self.leading, self.replica_comparer),
                overdue_transactions_reporter(self.leading, config.transaction_max_timeout_ms),
                self.budgets.reporter(),
                log_levels_reporter(self.log_levels),
                address_reporter(self.addresses),
                disk_uses_reporter(self.space, host.occupied, self._workers["disk uses"]),
                stalled_work_reporter(self.compactor, self.retention),
                variables_reporter(host.unknown_variables),
                final_ends_reporter(self.leading, transactions, self._is_fresh),
                *self.features.reporters(),
            ],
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

    def _make_provider_keys(self) -> "ProviderKeys":
        """Create the cache of the identity provider's keys.

        Its libraries are imported here, so that only nodes with OAuth load them.
        """
        from .kafka.provider_keys import ProviderKeys

        return ProviderKeys(self.config.oauth_keys, self.config.token_rules, self.host.make_worker("provider keys"))

    def _make_authenticator(self) -> Authenticator:
        return Authenticator(
            self.config,
            self.host.clock,
            self._workers["passwords"],
            image=lambda: self.cluster.image,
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

    # --- running

    async def start(self) -> None:
        """Recover the files, join the cluster, and start the background tasks and the features.

        The caller opens the ports: the one for peers before this or right after it, and the Kafka ports after `registered`.
        """
        self._recover_files()
        self.addresses.start()
        self.peers.serve_stream(REPLICATION, self.leader_side.serve)
        self.range_repairs.start()
        self.diverged_logs.limit_tails()
        self.replica_comparer.start()
        self.services.spread.start()
        if self.controller is not None:
            self.controller_server.start()
            self.publisher.start()
            self.link.start(self.quorum)
            self.quorum.start()
            self.quorum_view.start()
            self.addresses.notify_of_voters(self.controller_client.on_voters, self.link.on_voters)
            self.addresses.find_voters(
                self._tasks,
                self.link.reaches,
                lambda: self.cluster.leader,
                self.quorum_view.register,
                lambda: self.replicas.is_registered,
            )
            self._tasks.spawn(remove_expired_tokens(self.controller, self.cluster, self.agreed_clock.expiry_ms), "expired tokens")
        else:
            part_size = self.config.partitions_handled_at_once_max
            self.observer = MetadataObserver(self.machine, self.addresses, self.peers, self._tasks, part_size=part_size)
            self.observer.start()
            self.addresses.notify_of_voters(self.controller_client.on_voters)
        self.session.start()
        self.link_monitor.start()
        self._tasks.spawn(self.isolation.run(), "isolation")
        self.isr_updates.start()
        self._tasks.spawn(self.replicas.handovers.run(self.controller_client, self.session, self.cluster), "handovers")
        self._tasks.spawn(self.damage_reports.run(self.controller_client, self.session), "damage reports")
        self._tasks.spawn(self.clock_comparer.run(), "comparison of clocks")
        self._tasks.spawn(self.retention.run(self.config.retention_check_interval_ms / 1000), "retention")
        self._tasks.spawn(self._watch_space(), "disk space")
        self._disk_activity.start(self._tasks)
        loads = LoadReports(self.replicas, self.changes, self.controller_client, self.session, self.host.clock)
        self._tasks.spawn(loads.run(), "load reports")
        if self._provider_keys is not None:
            self._tasks.spawn(self._provider_keys.keep_fresh(), "provider keys")
        self.compactor.start()
        self.shard_snapshots.start()
        self.scrubber.start()
        self.features.start()

    async def stop(self) -> None:
        """Shut down cleanly: hand over leadership, close the Kafka ports, stop all parts, and sync and checkpoint the logs."""
        await self.features.prepare_stop()
        await self._hand_over()
        await self.kafka.close()
        self.log_levels.close()
        await self.features.stop()
        await self.shard_snapshots.close()
        await self.replica_comparer.close()
        await self.range_repairs.close()
        for worker in self._workers.values():
            worker.close()
        await self.isr_updates.close()
        await self.follower_side.close()
        await self.session.close()
        if self.controller is not None:
            await self.link.close()
            self.quorum.stop(timeout_s=5.0)
        else:
            await self.observer.close()
        self.services.transactions.close()
        self.services.groups.close()
        await self.scrubber.close()
        await self.compactor.close()
        await self._write_back.close()
        for partition in self.replicas.by_id.values():
            restore_removed(partition, partition.log.segments)
        await self.diverged_logs.close()
        await self.replicas.close()
        self.damage_reports.close()
        await self._tasks.close()
        if self._provider_keys is not None:
            self._provider_keys.close()
        await self.features.close()

    def abandon(self) -> None:
        """Stop the quorum's thread after a failed start, so that the storage can be closed."""
        if self.controller is not None:
            self.quorum.stop(timeout_s=5.0)

    def _recover_files(self) -> None:
        """Repair the logs before they are opened: replay the journal, and copy what a failed sync may not have saved."""
        replayed = replay_journal(self.host.disk, self.host.store)
        if replayed.restored_bytes:
            logger.info("restored %d bytes of records from the journal", replayed.restored_bytes)
        if replayed.damage is not None:
            logger.error("the journal is damaged: %s. The end of each log is in doubt", replayed.damage)
        if renewed := copy_unsynced(self.host.disk, self.host.store):
            logger.warning("a sync failed before this start; copied what it may not have saved: %s", ", ".join(renewed))

    async def _hand_over(self) -> None:
        """Move the leadership of this node's partitions, and of the quorum, to other nodes before a stop."""
        timeout_s = self.config.shutdown_timeout_ms / 1000
        if timeout_s and self.session.broker_epoch >= 0 and not await self._is_stop_granted(timeout_s):
            logger.warning(
                "stopping without a handover: no controller answered within %.1f s, or most voters are gone", timeout_s
            )
        await self.replicas.leader_changes.finish()
        if self.controller is not None and self.controller.is_active:
            self.quorum.transfer_leadership()
            await self.cluster.wait_for_change(1.0)

    async def _is_stop_granted(self, timeout_s: float) -> bool:
        """Request that the controller move this node's leaderships.

        Return False if no controller responds in time, or none can.
        """
        async with background_task(self.session.request_stop(timeout_s), "handover") as requested:
            while not requested.done():
                await asyncio.wait({requested}, timeout=QUORUM_CHECK_S)
                if not requested.done() and await self._is_quorum_gone():
                    return False
            return requested.result()

    async def _is_quorum_gone(self) -> bool:
        """Whether the ports of so many voters refuse connections that the others are no majority."""
        voters = self.quorum.status().voters if self.controller is not None else tuple(self.config.voter_addresses)
        refused = await asyncio.gather(*(self.peers.is_refused(voter) for voter in voters if voter != self.config.node_id))
        return 2 * (len(voters) - sum(refused)) <= len(voters)

    async def registered(self) -> None:
        """Wait until the image shows this process's own registration, which proves that the image is current."""
        while not await self.cluster.wait_until(lambda _image: self.replicas.is_registered, timeout_s=60.0):
            logger.warning("still waiting to be registered: is a majority of the voters up?")

    def not_ready(self) -> str | None:
        """Return the reason why this node is not ready to serve; None if it is ready."""
        if self.controller is not None:
            status = self.quorum.status()
            if reason := status.unadmitted_reason or status.uncounted_vote_reason:
                return reason
        return self.readiness.unready_reason()

    async def _watch_space(self) -> None:
        """Measure the free disk space periodically, because other programs can change it."""
        while True:
            await sleep(SPACE_CHECK_S)
            self.space.check()

    # --- notifications between the parts

    def _is_fresh(self) -> bool:
        return self.session.is_fresh

    def _on_client_left(self, client: Client) -> None:
        self.features.on_disconnected(client)
        self.services.last_fetches.forget(client)

    def _on_image(self, image: Image, records: tuple[Record, ...] | None) -> None:
        """Publish a new metadata image on the event loop. Called on the quorum's thread, or on the loop of an observer."""
        if self.has_quorum:
            self._deliver(lambda: self._publish(image, records))
        else:
            self._publish(image, records)

    def _publish(self, image: Image, records: tuple[Record, ...] | None) -> None:
        try:
            self.cluster.publish(image, records)
        except Exception as error:  # a node that cannot follow the metadata must not serve by an older image
            logger.exception("the metadata image %d cannot be applied", image.index)
            self._on_fatal(error)

    def _activate(self, term: Term) -> None:
        image = self.cluster.image
        if image.brokers and image.level < self.host.levels.least:
            self._activation = self._tasks.spawn(self._activate_on_old_data(term), "look for older nodes")
        else:
            self._activate_now(term)

    async def _activate_on_old_data(self, term: Term) -> None:
        """Activate the controller, which raises the level, unless an older node still runs. Raises ClusterTooOld."""
        image = self.cluster.image
        await refuse_older_nodes(self.peers, sorted(set(image.brokers) - {self.config.node_id}))
        logger.info("raising the level from %d to %d; older versions cannot run it", image.level, self.host.levels.least)
        self._activate_now(term)

    def _activate_now(self, term: Term) -> None:
        assert self.controller is not None
        self.controller.activate(term)
        self._tasks.spawn(self.controller_server.probe_silent_brokers(), "probe brokers")

    def _deactivate(self) -> None:
        assert self.controller is not None
        if self._activation is not None:
            self._activation.cancel()
        self.controller.deactivate()

    def _close_clients(self, reason: str) -> None:
        """Close all client connections, because this node's metadata is or may be outdated.

        Clients would otherwise wait for a former leader that cannot name its successor. Without a connection, they try other
        nodes.
        """
        for connection in list(self.clients.connections):
            connection.refuse(reason)

    async def _observe_voter(self, voter: NodeId) -> None:
        await self.observer.change_to(voter)

    async def _avoid(self, node_id: NodeId) -> None:
        """Make an observer stop receiving its metadata from a slow node."""
        if self.controller is None:
            await self.observer.avoid(node_id)

    def _on_voter_gone(self, node_id: NodeId) -> None:
        assert self.controller is not None
        if self.controller.is_active:
            self._tasks.spawn(self.controller.on_process_gone(node_id), f"fence broker {node_id}")
