"""The test controls that both kinds of cluster share: in-process nodes (`Cluster`) and node processes (`LocalCluster`)."""

import asyncio
import threading
import uuid
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from os import PathLike
from types import TracebackType
from typing import TYPE_CHECKING, Any, Protocol, Self

from quorumlog.admin import ErrorCode, Refused, TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.host.shield import shielded
from quorumlog.wire.wording import counted

from .layout import ALL_INTERFACES, HOST, LOG_TAIL_LINES, LocalClusterError
from .manifest import apply_manifest, check_manifest
from .probe import GroupMember, NodeProbe, NotYet, ProbedMetadata, eventually
from .records import Record, read_records
from .registry_proxy import RegistryProxy

if TYPE_CHECKING:
    from quorumlog.admin.queues import Queue
    from quorumlog.clients.jobs import Job

TIMEOUT_S = 60.0
ENDING = ("PrepareCommit", "PrepareAbort")  # states of a transaction whose markers are being written
TEST_SETTINGS: Mapping[str, object] = {  # so that the first group and the first transaction start quickly
    "group_initial_rebalance_delay_ms": 0,
    "offsets_topic_num_partitions": 1,
    "transaction_state_log_num_partitions": 1,
}


class Addresses(Protocol):
    """The id of a node, and its Kafka and HTTP addresses as host:port."""

    @property
    def node_id(self) -> int: ...
    @property
    def kafka(self) -> str: ...
    @property
    def http(self) -> str: ...


class Controls(ABC):
    """A cluster that runs within a `with` or `async with` block. Its methods raise quorumlog.testing.LocalClusterError.

    A node is *available* if it is not stopped, paused or isolated. Methods that wait do so for at most 60 s.
    """

    def __init__(self, manifest: str | PathLike[str] | None = None) -> None:
        self._manifest = manifest
        self._applied: list[str] = []
        self._throttled: set[str | None] = set()
        self._opened = ExitStack()  # `close` closes it
        self._http_hosts = [HOST]  # where the nodes listen for HTTP
        self._registry_port = 0  # of the proxies, which start at the first use of their URL
        self._registry_lock = threading.Lock()

    @abstractmethod
    def __enter__(self) -> Self:
        """Start all nodes, and wait until they are ready."""

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None, /) -> None:
        try:
            if isinstance(error, Exception) and self.is_up:
                for node in self.nodes:
                    lines = self.log(node.node_id).splitlines()[-LOG_TAIL_LINES:]
                    error.add_note("\n  ".join([f"end of the log of node {node.node_id}:", *lines]))
        finally:
            self.close()

    async def __aenter__(self) -> Self:
        starting = asyncio.get_running_loop().run_in_executor(None, self.__enter__)
        try:
            return await shielded(starting)
        except asyncio.CancelledError:  # a start cannot be interrupted, and its nodes must not remain
            await asyncio.wait({starting})
            self.close()
            raise

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None, /
    ) -> None:
        await asyncio.to_thread(self.__exit__, kind, error, traceback)

    @abstractmethod
    def close(self) -> None:
        """End all nodes. Does nothing if they have ended already."""

    @property
    @abstractmethod
    def is_up(self) -> bool:
        """Whether the cluster is running: true from the start of the `with` block until `close`."""

    @property
    def applied(self) -> list[str]:
        """The lines that say what the start has done with the manifest in `apply`, and what it has skipped."""
        return list(self._applied)

    # --- addresses

    @property
    @abstractmethod
    def nodes(self) -> Sequence[Addresses]:
        """The addresses of all nodes, in the order of their ids, which start at 1."""

    @property
    def bootstrap_servers(self) -> str:
        """The Kafka addresses of all nodes, as a value for a client's `bootstrap.servers`."""
        return ",".join(node.kafka for node in self.nodes)

    @property
    def schema_registry_url(self) -> str:
        """The URL of the schema registry, which works while any node is available. Each node also serves it at `http`."""
        first, *others = self.nodes
        if not others:
            return f"http://{first.http}"
        with self._registry_lock:
            for host in () if self._registry_port else self._http_hosts:
                proxy = RegistryProxy(host, self._registry_port, self._available_registries)
                self._registry_port = proxy.port
                self._opened.callback(self._close_registry, proxy)
            return f"http://{first.http.rpartition(':')[0]}:{self._registry_port}"

    # --- nodes

    @abstractmethod
    def states(self) -> dict[int, str]:
        """Return the state of each node by its id: `ready`, `running` (not ready), `paused` or `stopped`."""

    @abstractmethod
    def log(self, node_id: int) -> str:
        """Return what a node has logged, over all its starts."""

    @abstractmethod
    def kill(self, node_id: int) -> None:
        """End a node at once, as a crash of its process does. Its data remains."""

    @abstractmethod
    def stop(self, node_id: int) -> None:
        """Stop a node cleanly: it hands over its leadership first."""

    @abstractmethod
    def pause(self, node_id: int) -> None:
        """Freeze a node until `resume`. Its connections stay open."""

    @abstractmethod
    def resume(self, node_id: int) -> None:
        """Let a paused node continue."""

    @abstractmethod
    def start(self, node_id: int, *, wait: bool = True) -> None:
        """Start a stopped node with its data. With `wait`, wait until it is ready; that needs a majority of the voters."""

    def restart(self, node_id: int) -> None:
        """Stop a node cleanly unless it is stopped, start it, and wait until it is ready."""
        if self.states().get(node_id) != "stopped":
            self.stop(node_id)
        self.start(node_id)

    def wait_ready(self, node_ids: Iterable[int] | None = None, *, timeout_s: float = TIMEOUT_S) -> None:
        """Wait until nodes (all by default) have joined the cluster and caught up."""
        eventually(partial(self._require_ready, list(self.states() if node_ids is None else node_ids)), timeout_s)

    def settled(self, *, timeout_s: float = TIMEOUT_S) -> None:
        """Wait until the available nodes are ready, have the same metadata, lead all their partitions, and are in sync."""
        eventually(self._require_settled, timeout_s)

    def heal(self) -> None:
        """End all faults, start or resume all nodes, and wait until the cluster is settled."""
        for node_id, state in self.states().items():
            if state == "stopped":
                self.start(node_id, wait=False)
            elif state == "paused":
                self.resume(node_id)
        self.settled()
        for client_id in list(self._throttled):
            self.throttle(None, client_id=client_id)

    def throttle(self, bytes_per_s: int | None, *, client_id: str | None = None) -> None:
        """Set the produce and fetch quotas of one client id, or the default of all client ids. A rate of None removes them."""
        rates = dict.fromkeys(("producer_byte_rate", "consumer_byte_rate"), bytes_per_s)
        self._at_any_node(lambda probe: probe.quotas.alter({"client-id": client_id}, rates))
        (self._throttled.discard if bytes_per_s is None else self._throttled.add)(client_id)

    # --- topics

    def create_topic(
        self,
        name: str | None = None,
        *,
        partitions: int | None = None,
        replicas: int | None = None,
        configs: Mapping[str, object] | None = None,
    ) -> str:
        """Create a topic and return its name, by default a new one. Defaults are those of the nodes: 1 partition, 3 replicas."""
        topic = f"topic-{uuid.uuid4().hex[:12]}" if name is None else name
        counts = {"partitions": -1 if partitions is None else partitions, "replicas": -1 if replicas is None else replicas}

        def create(probe: NodeProbe) -> None:
            try:
                probe.create_topic(topic, **counts, configs=_texts(configs or {}))
            except Refused as error:
                # Only an earlier attempt, whose response came too late, can have taken a random name.
                if name is not None or error.code is not ErrorCode.topic_already_exists:
                    raise

        self._at_any_node(create)
        return topic

    def create_queue(self, name: str | None = None, **options: Any) -> str:
        """Create a job queue and return its name, by default a new one. The options are those of `Admin.queues.create`."""
        queue = f"queue-{uuid.uuid4().hex[:12]}" if name is None else name
        eventually(lambda: self._probe(self.coordinator(queue)).queues.create(queue, **options), TIMEOUT_S)
        return queue

    def delete_topic(self, name: str) -> None:
        """Delete a topic with its records and its committed offsets. Fine if it does not exist."""

        def delete(probe: NodeProbe) -> None:
            try:
                probe.topics.delete(name)
            except Refused as error:
                if error.code is not ErrorCode.unknown_topic_or_partition:
                    raise

        self._at_any_node(delete)

    def topics(self) -> list[str]:
        """Return the sorted names of all topics, except the internal ones, which begin with an underscore."""
        return sorted(name for name in self._at_any_node(NodeProbe.metadata).topics if not name.startswith("_"))

    def records(self, topic: str) -> list[Record]:
        """Return all records of a topic that a `read_committed` consumer can read now, sorted by partition and offset."""
        offsets = eventually(partial(self._readable_offsets, topic), TIMEOUT_S)
        servers = ",".join(self.nodes[node_id - 1].kafka for node_id in self._available())
        return read_records(servers, topic, offsets, timeout_s=TIMEOUT_S)

    # --- programs beside the cluster

    def run_queue(self, name: str, handler: "Callable[[Job], object] | None" = None, *, timeout_s: float = TIMEOUT_S) -> "Queue":
        """Run the due jobs of a queue until it is empty, and return its description. Retries do not wait.

        If a job's last attempt fails, its exception is raised. Without a handler, this waits for the test's own workers.
        """
        from .queues import run_until_empty, wait_until_empty

        if handler is None:
            return wait_until_empty(self.bootstrap_servers, name, timeout_s)
        return run_until_empty(self.bootstrap_servers, name, handler, timeout_s)

    def relay_outbox(self, url: str, *, table: str = "outbox", timeout_s: float = TIMEOUT_S) -> int:
        """Publish the committed events of the outbox in the database with this SQLAlchemy URL, and return their number."""
        from .outbox import relay_until_empty  # it needs SQLAlchemy

        return relay_until_empty(self.bootstrap_servers, url, table, timeout_s)

    # --- groups and transactions

    def group_members(self) -> list[GroupMember]:
        """Return the members of all consumer groups, each with `group`, `member_id` and `client_id`."""
        return eventually(
            lambda: [member for node_id in self._available() for member in self._probe(node_id).group_members()], TIMEOUT_S
        )

    def wait_assigned(
        self, group: str, members: int = 1, *, poll: Callable[[], object] = lambda: None, timeout_s: float = TIMEOUT_S
    ) -> None:
        """Wait until a group has exactly so many members, and its rebalance is over.

        `poll` is called meanwhile, for consumers that only take their partitions when the test's thread polls them.
        """

        def attempt() -> None:
            poll()
            if (assigned_count := self._probe(self.coordinator(group)).stable_members(group)) != members:
                raise NotYet(f"group {group!r} has {counted(assigned_count, 'member')} with an assignment, and not {members}")

        eventually(attempt, timeout_s)

    def expel(self, member: GroupMember) -> None:
        """Remove a member from its group, as the end of its session does. A living consumer joins again."""
        eventually(lambda: self._probe(self.coordinator(member.group)).expel(member), TIMEOUT_S)

    def configure_group(self, group: str, settings: Mapping[str, str]) -> None:
        """Change settings of a group, such as `share.auto.offset.reset`. The group need not exist."""
        eventually(lambda: self._probe(self.controller()).configs.alter(Resource.group(group), settings), TIMEOUT_S)

    def abort_transactions(self) -> None:
        """Abort all open transactions, and fence their producers."""
        eventually(self._abort_transactions, TIMEOUT_S)

    # --- roles

    def leader(self, topic: str, partition: int = 0) -> int:
        """Return the id of the node that leads a partition. Waits until that node is available."""
        return self._holder_of(
            f"the leader of {topic}-{partition}", lambda probe: probe.metadata().placement(topic, partition).leader
        )

    def controller(self) -> int:
        """Return the id of the active controller. Waits until that node is available."""
        return self._holder_of("the controller", NodeProbe.controller)

    def coordinator(self, name: str, *, is_transactional_id: bool = False) -> int:
        """Return the id of the coordinator of a group or of a transactional id. Waits until that node is available."""
        find = partial(NodeProbe.coordinator, key=name, is_transactional_id=is_transactional_id)
        return self._holder_of(f"the coordinator of {name!r}", find)

    def move(self, topic: str, partition: int = 0, *, to: int | Sequence[int]) -> None:
        """Make one node the leader of a partition, or several nodes its replicas, of which the first leads. Waits for that."""
        current_replicas = self._at_any_node(NodeProbe.metadata).placement(topic, partition).replicas
        replicas = (
            (to, *(replica for replica in current_replicas if replica != to))[: len(current_replicas)]
            if isinstance(to, int)
            else tuple(to)
        )

        def finish(probe: NodeProbe) -> None:
            if probe.metadata().placement(topic, partition).replicas != replicas:
                raise NotYet(f"{topic}-{partition} is still moving to the nodes {list(replicas)}")
            probe.elect_first_replica(topic, partition)
            self._common_metadata(self._available())

        self._at_any_node(lambda probe: probe.moves.reassign({TopicPartition(topic, partition): replicas}))
        self._at_any_node(finish)

    # --- inside

    @abstractmethod
    def _available(self) -> list[int]:
        """Return the ids of the available nodes, starting with the best one to send a request to."""

    @abstractmethod
    def _probe(self, node_id: int) -> NodeProbe:
        """Return a probe that sends requests to this node, bypassing the faults that were injected for clients."""

    def _check_manifest(self) -> None:
        if self._manifest is not None:
            check_manifest(self._manifest)

    def _apply_manifest(self) -> None:
        if self._manifest is not None:
            self._applied = apply_manifest(self._manifest, self._listening_addresses())

    def _listening_addresses(self) -> dict[int, str]:
        """Return the Kafka address at which this process reaches each node, by id."""
        return {node.node_id: node.kafka for node in self.nodes}

    def _available_registries(self) -> list[tuple[str, int]]:
        host = HOST if self._http_hosts[0] == ALL_INTERFACES else self._http_hosts[0]
        return [(host, int(self.nodes[node_id - 1].http.rpartition(":")[2])) for node_id in self._available()]

    def _close_registry(self, proxy: RegistryProxy) -> None:
        proxy.close()
        self._registry_port = 0

    def _some_available(self) -> list[int]:
        if available := self._available():
            return available
        raise LocalClusterError("all nodes are stopped, paused or isolated")

    def _at_any_node[T](self, request: Callable[[NodeProbe], T]) -> T:
        return eventually(lambda: request(self._probe(self._some_available()[0])), TIMEOUT_S)

    def _holder_of(self, role: str, find: Callable[[NodeProbe], int]) -> int:
        """Return the id of the node that `find` reports for a role. Retries until that node is available."""

        def attempt(probe: NodeProbe) -> int:
            if (node_id := find(probe)) not in self._available():
                raise NotYet(f"{role} is {f'node {node_id}, which is out of service' if node_id > 0 else 'not elected'}")
            return node_id

        return self._at_any_node(attempt)

    def _require_ready(self, node_ids: Iterable[int]) -> None:
        states = self.states()
        for node_id in node_ids:
            if (state := states.get(node_id, "unknown")) != "ready":
                raise NotYet(f"node {node_id} is {state}, and not ready; the nodes are {states}")

    def _require_settled(self) -> None:
        available = self._some_available()
        self._require_ready(available)
        for reason in self._common_metadata(available).unsettled_reasons(frozenset(available)):
            raise NotYet(f"{reason}; changes need a majority of the voters")

    def _common_metadata(self, available: Sequence[int]) -> ProbedMetadata:
        first, *others = [self._probe(node_id).metadata() for node_id in available]
        if any(other != first for other in others):
            raise NotYet(f"the nodes {sorted(available)} have different metadata")
        return first

    def _readable_offsets(self, topic: str) -> list[range]:
        """Return the range of offsets that a `read_committed` consumer can read in each partition.

        Raises NotYet while a transaction is ending, because a commit is acknowledged before its markers are written. A new leader
        may not know its end offset yet, either.
        """
        available = self._some_available()
        if ending := [name for node_id in available for name in self._probe(node_id).transactions(*ENDING)]:
            raise NotYet(f"the transaction of {ending[0]!r} is still ending")
        partitions = self._probe(available[0]).metadata().partitions(topic)
        for index, placement in enumerate(partitions):
            if placement.leader not in available:
                raise NotYet(f"{topic}-{index} has no leader in service")
        return [self._probe(placement.leader).offsets(topic, index) for index, placement in enumerate(partitions)]

    def _abort_transactions(self) -> None:
        for probe in map(self._probe, self._some_available()):
            for name in probe.transactions("Ongoing"):
                probe.fence(name)


def with_test_settings(settings: Mapping[str, object]) -> dict[str, str]:
    """Return the default node settings for tests, overridden by `settings`, with all values as strings."""
    return _texts({**TEST_SETTINGS, **settings})


def _texts(settings: Mapping[str, object]) -> dict[str, str]:
    """Convert the values to strings as a config file spells them: true and false are lower case."""
    return {name: str(value).lower() if isinstance(value, bool) else str(value) for name, value in settings.items()}
