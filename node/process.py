"""The life of a node's process: from a checked configuration to the exit status."""

import asyncio
import gc
import logging
import os
import random
import shlex
import signal
import sys
import sysconfig
import time
from collections.abc import Coroutine, Sequence
from importlib.util import cache_from_source
from typing import Any

from quorumlog.compiled import is_compiled
from quorumlog.host.ballast import HAS_BALLAST, Ballast
from quorumlog.host.clock import SystemClock
from quorumlog.host.cpu import read_waited_s
from quorumlog.host.disk import RealDisk
from quorumlog.host.disk_counters import DiskCounters
from quorumlog.host.disk_uses import occupied_by_path
from quorumlog.host.garbage import collect_old_garbage
from quorumlog.host.grpc_peers import GrpcPeers
from quorumlog.host.loop import run as run_loop
from quorumlog.host.malloc import release_freed_memory, tune_malloc
from quorumlog.host.memory import read_used_bytes
from quorumlog.host.object_stores import open_object_store
from quorumlog.host.objects import ObjectStore, ObjectStoreError
from quorumlog.host.peer_identity import PeerRefused
from quorumlog.host.ports import StorageError
from quorumlog.host.store import RocksStore
from quorumlog.host.store_integrity import StoreDamaged
from quorumlog.host.worker import ThreadWorker
from quorumlog.raft.errors import DiskRolledBack, Fatal, StorageRefused
from quorumlog.raft.identity import StorageIdentity, adopt_voters, read_identity
from quorumlog.raft.thread import QuorumThread

from .compaction.process_cleaner import ProcessCleaner
from .config import ConfigError, NodeConfig, parse_address
from .config.risks import unusable_values
from .config.variables import describe_unknown, unknown_variables
from .controller.ignored_rules import IgnoredRules
from .controller.second_node import SecondNodeCheck
from .data_directory import EXIT_REFUSED, open_storage, rebuild_advice, refuse_lost_identity
from .http.listener import HttpListener, read_users
from .http.login import LoginRules
from .http.schemas import SchemaRoutes
from .kafka.tls.certificates import Certificates
from .listening import check_listeners, explaining_bind_errors
from .machine import Host
from .measures.decisions import Decisions
from .measures.starvation import Starvation
from .node import Node
from .peers.last_release import ClusterTooOld
from .tasks import Tasks, background_task
from .telemetry.logs import apply_log_levels, set_up_logging
from .telemetry.observed import Sources
from .telemetry.telemetry import Telemetry

logger = logging.getLogger("quorumlog.node")

EXIT_FATAL = 70  # EX_SOFTWARE: the storage failed or an invariant broke; what is durable is no longer known


def run_node(config: NodeConfig, warnings: Sequence[str] = ()) -> int:
    """Run a node until SIGTERM or SIGINT, and return the exit status. It first logs the `warnings` about its settings."""
    started = time.monotonic()
    set_up_logging(config)
    for warning in (*warnings, *unusable_values(config), *describe_unknown(os.environ)):
        logger.warning("%s", warning)
    _warn_without_bytecode()
    _warn_without_build()
    tune_malloc(config.memory_bytes)
    return run_loop(_run(config, started))


def _warn_without_build() -> None:
    if not is_compiled():
        logger.warning(
            "each record costs several times the CPU time, because the installation has no compiled modules for this machine. "
            "Install quorumlog from its source, or build its wheel, on such a machine with a C compiler and Python's headers"
        )


def _warn_without_bytecode() -> None:
    """Log a warning if the installation has no bytecode, and this process has not stored any either."""
    if not os.path.exists(cache_from_source(__file__)):
        packages = os.path.dirname(os.path.dirname(__file__))
        command = shlex.join([sys.executable, "-m", "compileall", "-q", packages, sysconfig.get_path("purelib")])
        logger.warning(
            "each start compiles all modules, because the installation has no bytecode. As its owner, run: %s", command
        )


def _log_budgets(config: NodeConfig) -> None:
    logger.info(
        "this node has %d MiB of memory, and files for %d connections and %d open segments",
        config.memory_bytes >> 20,
        config.connections_max,
        config.segment_files_open_max,
    )


async def _run(config: NodeConfig, started: float) -> int:
    """Open and check the storage, ports and certificates, run the node until a signal stops it, and return the exit status."""
    stop = asyncio.Event()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(signal_number, stop.set)
    try:
        _require_directory(config)
        with open_storage(config.data_dir) as (disk, store):
            disk.check_syncs()
            refuse_lost_identity(disk, store, config.data_dir)
            identity = _check_identity(store, config)
            check_listeners(config)
            certificates = Certificates(config)
            if config.http_users_file:
                read_users(config.http_users_file)  # raises ConfigError
            if certificates.all:
                asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, certificates.refresh)
                signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGHUP])  # blocked by `quorumlog host`
            async with background_task(certificates.watch(), "watch certificates"):
                await _serve(config, disk, store, identity, certificates, stop, started)
    except StoreDamaged as error:
        logger.error("%s. %s", error, rebuild_advice(config.data_dir))
        return EXIT_REFUSED
    except (StorageError, StorageRefused, Fatal, ConfigError, PeerRefused, ObjectStoreError, OSError, ValueError) as error:
        logger.error("%s", error)
        return EXIT_REFUSED
    return 0


async def _serve(
    config: NodeConfig,
    disk: RealDisk,
    store: RocksStore,
    identity: StorageIdentity,
    certificates: Certificates,
    stop: asyncio.Event,
    started: float,
) -> None:
    """Start the node and its ports, serve until `stop` is set, and shut everything down."""
    peers = _make_peers(config, certificates)
    if certificates.of_node is not None:
        certificates.of_node.on_new = peers.renew
    node: Node | None = None
    objects = open_object_store(config.remote_storage_url) if config.remote_storage_url else None
    second_node = SecondNodeCheck(config, _make_peers(config, certificates))
    try:
        await second_node.check()
        node = Node(config, _make_host(disk, store, peers, objects), on_fatal=_stop_at_once)
        node.log_levels.subscribe(apply_log_levels)
        second_node.serve(peers, node.cluster)
        ignored_rules = IgnoredRules(config, store)
        ignored_rules.serve(node.peers)
        is_open = asyncio.Event()
        node.cluster.subscribe(ignored_rules.on_image)
        schema_routes = _make_schema_routes(node, is_open)
        telemetry = _make_telemetry(node, certificates, schema_routes)
        tasks = Tasks(_stop_at_once)
        telemetry.start(tasks)
        http = HttpListener(
            tasks,
            not_ready=lambda: node.not_ready() or (None if is_open.is_set() else "not open to clients yet"),
            render_metrics=telemetry.render,
            warning=lambda: node.space.warning() or certificates.warning() or ignored_rules.warning,
            tls=certificates.of_http,
            needs_tls=config.http_tls,
            users_file=config.http_users_file,
            routes=schema_routes.routes,
        )
        peer_listen = parse_address("peer_listen", config.peer_listen)
        await node.start()
        release_freed_memory()  # a replay has read the whole journal
        with explaining_bind_errors("peer_listen", peer_listen):
            await peers.start(peer_listen.host, peer_listen.port)
        await http.start(*config.http_addresses.values())
        logger.info("node %d of cluster %s is up after %.2f s", config.node_id, config.cluster_id, time.monotonic() - started)
        _log_budgets(config)
        # Clients may connect when the image is current. With an empty image they would learn that their topics are gone.
        refusal = None
        async with background_task(second_node.watch(_exit_refused), "check the node id"):
            is_registered = await _first_of(node.registered(), stop.wait())
        if is_registered:
            others = await ignored_rules.request_openness(node.peers, node.cluster.image)
            refusal = ignored_rules.check(node.cluster.image, others)
        if is_registered and refusal is None:
            await _open_to_clients(config, node, certificates)
            tasks.spawn(collect_old_garbage(config.memory_bytes, read_used_bytes), "collect garbage")
            is_open.set()
            await stop.wait()
        logger.info("stopping")
        await node.stop()
        await http.close()
        await tasks.close()
        await telemetry.close()
        logger.info("stopped")
    except BaseException:
        if node is not None:
            node.abandon()
        raise
    finally:
        await peers.stop(grace_s=0.5)
        if objects is not None:
            objects.close()
    if refusal is not None:
        raise ConfigError(refusal)


def _make_peers(config: NodeConfig, certificates: Certificates) -> GrpcPeers:
    return GrpcPeers(
        cluster_id=config.cluster_id,
        node_id=config.node_id,
        credentials=None if certificates.of_node is None else certificates.of_node.value,
        trusts_network=config.allow_anonymous_peers,
    )


def _make_telemetry(node: Node, certificates: Certificates, schema_routes: SchemaRoutes) -> Telemetry:
    decisions = Decisions(node.config.node_id, lambda: node.replicas.is_registered)
    node.cluster.subscribe(decisions.on_image)
    sources = Sources(
        services=node.services,
        hint_sender=node.hint_sender,
        compactor=node.compactor,
        scrubber=node.scrubber,
        replica_comparer=node.replica_comparer,
        dispatcher=node.dispatcher,
        clients=node.clients,
        budgets=node.budgets,
        findings=node.findings,
        decisions=decisions,
        starvation=Starvation(node.host.clock.now, session_timeout_s=node.config.session_timeout_ms / 1000),
        is_controller=lambda: node.controller is not None and node.controller.is_active,
        features=list(node.features),
        schema_answers=schema_routes.answers,
        expiries=certificates.expiries,
    )
    return Telemetry(sources)


def _make_schema_routes(node: Node, is_open: asyncio.Event) -> SchemaRoutes:
    return SchemaRoutes(
        node.features.schema_registry.serve,
        node.services.authorizer,
        node.services.authenticator,
        LoginRules.of(node.config),
        incarnation=lambda: node.cluster.image.incarnation,
        on_change=node.audit.changed_schemas,
        is_open=is_open,
    )


def _make_host(disk: RealDisk, store: RocksStore, peers: GrpcPeers, objects: ObjectStore | None) -> Host:
    return Host(
        SystemClock(),
        disk,
        store,
        peers,
        random.Random(),
        make_worker=ThreadWorker,
        make_driver=QuorumThread,
        make_cleaner=lambda: ProcessCleaner(disk.root, ThreadWorker("compacting process")),
        volume=disk.volume,
        occupied=lambda: occupied_by_path(disk.root),
        ballast=Ballast(disk.root) if HAS_BALLAST else None,
        object_store=objects,
        cpu_waited_s=read_waited_s,
        used_memory_bytes=read_used_bytes,
        disk_counters=DiskCounters(os.stat(disk.root).st_dev),
        unknown_variables=unknown_variables(os.environ),
    )


async def _open_to_clients(config: NodeConfig, node: Node, certificates: Certificates) -> None:
    for listener in config.listeners:
        with explaining_bind_errors("kafka_listen", listener.listen):
            await node.kafka.start(listener, certificates.of_listeners.get(listener.name))
    gc.freeze()  # what exists now stays: collections need not search it


async def _first_of(wanted: Coroutine[Any, Any, Any], otherwise: Coroutine[Any, Any, Any]) -> bool:
    """Run two coroutines until one ends, and cancel the other. Return whether `wanted` has ended."""
    async with background_task(wanted, "wanted") as first, background_task(otherwise, "otherwise") as second:
        await asyncio.wait({first, second}, return_when=asyncio.FIRST_COMPLETED)
        return first.done()


def _check_identity(store: RocksStore, config: NodeConfig) -> StorageIdentity:
    """Return the identity of the storage. Raises StorageRefused unless it was formatted for this node of this cluster."""
    identity = read_identity(store)
    if identity is None:
        raise _unformatted(config)
    if (identity.cluster_id, identity.node_id) != (config.cluster_id, config.node_id):
        raise StorageRefused(
            f"{config.data_dir} belongs to node {identity.node_id} of cluster {identity.cluster_id!r}, "
            f"not to node {config.node_id} of cluster {config.cluster_id!r}"
        )
    if not identity.voters:
        return adopt_voters(store, sorted(config.voter_addresses))
    return identity


def _require_directory(config: NodeConfig) -> None:
    if not os.path.isdir(config.data_dir):
        raise _unformatted(config)


def _unformatted(config: NodeConfig) -> StorageRefused:
    user = " --add-scram 'SCRAM-SHA-512=[name=NAME,passwordfile=FILE]'  # the first user, if the cluster is new"
    return StorageRefused(
        f"{config.data_dir} is not formatted; run: quorumlog format --data-dir {config.data_dir} "
        f"--cluster-id {config.cluster_id} --node-id {config.node_id}{user * config.needs_passwords}"
    )


def _exit_refused(error: StorageRefused) -> None:
    """Log the error and exit the process at once, with EXIT_REFUSED.

    The node is not registered, so it has nothing to hand over.
    """
    logger.error("%s", error)
    logging.shutdown()
    os._exit(EXIT_REFUSED)


def _stop_at_once(error: BaseException) -> None:
    """Exit the process after a fatal error, without clean-up or responses: a client could learn of records that are not on disk.

    A node on an older copy of its disk starts again in the same process, as a node with another disk.
    """
    if isinstance(error, ClusterTooOld):
        _exit_refused(error)
    if isinstance(error, DiskRolledBack):
        logger.warning("%s; starting again", error)
        logging.shutdown()
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])
    logger.critical("this node cannot go on: %r", error, exc_info=error)
    if isinstance(error, StoreDamaged):
        logger.critical("%s", rebuild_advice("DATA_DIR"))
    logging.shutdown()
    os._exit(EXIT_FATAL)
