"""`Cluster`: nodes inside the process of a test, and the faults that the test can cause."""

import atexit
import math
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from os import PathLike
from typing import Self, TypedDict, Unpack

from quorumlog.host.limits import allow_enough_open_files
from quorumlog.node.api_table import API_TABLE
from quorumlog.wire.client.conversation import Conversation, OutgoingRequest
from quorumlog.wire.codec import Struct

from ..controls import Controls, with_test_settings
from ..layout import (
    ALL_INTERFACES,
    DEFAULT_NODE_COUNT,
    HOST,
    NODE_COUNT_MAX,
    LocalClusterError,
    check_container_host,
    container_listen_host,
)
from ..probe import CLIENT_ID, REQUEST_TIMEOUT_S, NodeProbe
from .injection import Delay, Drop, Fail, Injection, error_named
from .links import CLIENTS, Link, Party
from .machine import Machine
from .machines import ClusterArguments, Machines, running_machines
from .objects import MemoryObjects


@dataclass(frozen=True, slots=True)
class MemoryNode:
    """The addresses of one node, as host:port. They do not change when the node starts again."""

    node_id: int
    kafka: str
    http: str


class Selection(TypedDict, total=False):
    """The options that select the requests for a fault: the next `times` (default 1; None for all) that match the rest."""

    times: int | None
    topic: str
    node_id: int
    client_id: str


class Cluster(Controls):
    """Production nodes on one thread of this process, with data in memory and real sockets for Kafka clients.

        with Cluster(nodes=3) as cluster:
            producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
            cluster.kill(cluster.leader(cluster.create_topic("orders")))

    `async with` works, too. Any thread may call the methods. They raise quorumlog.testing.LocalClusterError.
    """

    def __init__(
        self,
        nodes: int = DEFAULT_NODE_COUNT,
        *,
        settings: Mapping[str, object] | None = None,
        base_port: int | None = None,
        listen_host: str = HOST,
        advertised_host: str | None = None,
        container_host: str | None = None,
        object_store: MemoryObjects | None = None,
        restore_from: MemoryObjects | None = None,
        apply: str | PathLike[str] | None = None,
    ) -> None:
        """Describe the cluster, which starts in the `with` block.

        `settings` apply to every node; in them, `{node_id}` is its id. Without `base_port`, the system chooses the ports.

        The ports are on `listen_host` (IPv4), and have no authentication. Clients are sent to `advertised_host`. Its default
        is `listen_host`, or 127.0.0.1 if that is 0.0.0.0.

        With `container_host`, such as "host.docker.internal", each node has a second listener, which advertises that name to
        containers: see `container_bootstrap_servers`.

        With `object_store`, topics can be tiered. With `restore_from`, the cluster is restored from the store of an earlier one.

        `apply` is the path of a manifest, whose topics, queues, ACLs, quotas and schemas the cluster gets at its start.
        """
        if not 1 <= nodes <= NODE_COUNT_MAX:
            raise LocalClusterError(f"a cluster has 1 to {NODE_COUNT_MAX} nodes, not {nodes}")
        if advertised_host == ALL_INTERFACES or ":" in (advertised_host or ""):
            raise LocalClusterError(
                f"the advertised host is {advertised_host}; allowed is one name or IPv4 address, without a port"
            )
        if container_host is not None:
            check_container_host(container_host)
        super().__init__(apply)
        self._plan = ClusterArguments(
            nodes,
            with_test_settings({"scrub_interval_s": 0, "replica_delay_max_ms": 0, "journal_bytes": 0, **(settings or {})}),
            base_port,
            listen_host=listen_host,
            advertised_host=advertised_host or (HOST if listen_host == ALL_INTERFACES else listen_host),
            container_host=container_host,
            object_store=object_store,
            restore_from=restore_from,
        )
        self._http_hosts = [listen_host]
        if container_host and container_listen_host(listen_host) != listen_host:
            self._http_hosts.append(container_listen_host(listen_host))
        self._running: Machines | None = None

    def __enter__(self) -> Self:
        allow_enough_open_files()
        if self._running is not None:
            raise RuntimeError("this Cluster is up already")
        _require_threads()
        self._check_manifest()
        self._running = self._opened.enter_context(running_machines(self._plan))
        atexit.register(self.close)  # later, the thread of the nodes does not run any more
        try:
            self._apply_manifest()
        except BaseException:
            self.close()
            raise
        return self

    def close(self) -> None:
        atexit.unregister(self.close)
        self._running = None
        self._opened.close()

    @property
    def is_up(self) -> bool:
        return self._running is not None

    @property
    def nodes(self) -> list[MemoryNode]:
        host = self._plan.advertised_host
        machines = self._machines.all.values()
        return [
            MemoryNode(machine.node_id, str(machine.config.kafka_address), f"{host}:{machine.http[0].number}")
            for machine in machines
        ]

    @property
    def container_bootstrap_servers(self) -> str:
        """The value of `bootstrap.servers` for clients in containers. The cluster needs a `container_host`."""
        if self._plan.container_host is None:
            raise LocalClusterError('this cluster has no listener for containers: use container_host="host.docker.internal"')
        return ",".join(str(machine.config.listeners[1].advertised) for machine in self._machines.all.values())

    def advertise(self, addresses: Sequence[str]) -> None:
        """Send Kafka clients to these addresses, one host:port for each node: the ports that Docker has mapped, or proxies.

        All faults end, and all nodes start again with their data. They listen on the same ports as before.
        """
        if len(addresses) != self._plan.count:
            raise LocalClusterError(f"each of the {self._plan.count} nodes needs one address; given are {addresses!r}")
        self._machines.run(self._machines.advertise(addresses))
        self.heal()

    def states(self) -> dict[int, str]:
        machines = self._machines
        return machines.call(lambda: {node_id: machine.state for node_id, machine in machines.all.items()})

    def log(self, node_id: int) -> str:
        """Return the last 10,000 lines that a node has logged, over all its starts."""
        return "\n".join(self._machines.call(self._machine(node_id).log.copy))

    # --- nodes

    def kill(self, node_id: int) -> None:
        self._machines.call(self._machine(node_id).kill)

    def stop(self, node_id: int) -> None:
        self._machines.run(self._machine(node_id).stop())

    def pause(self, node_id: int) -> None:
        self._machines.call(self._machine(node_id).pause)

    def resume(self, node_id: int) -> None:
        self._machines.call(self._machine(node_id).resume)

    def start(self, node_id: int, *, wait: bool = True) -> None:
        self._machines.call(self._machine(node_id).start)
        if wait:
            self.wait_ready([node_id])

    def heal(self) -> None:
        self._machines.call(self._machines.repair)
        super().heal()

    # --- links

    def disconnect(self, source: Party, destination: Party, *, one_way: bool = False) -> None:
        """Let nothing pass between two nodes, or between a node and "clients". Connections stay open and are silent."""
        links = self._links(source, destination, one_way)
        self._machines.call(lambda: self._machines.surroundings.links.disconnected.update(links))

    def isolate(self, node_id: int) -> None:
        """Disconnect a node from all other nodes. Its clients still reach it."""
        links = [link for other in self._machines.all.keys() - {node_id} for link in self._links(node_id, other, one_way=False)]
        self._machines.call(lambda: self._machines.surroundings.links.disconnected.update(links))

    def slow_link(self, source: Party, destination: Party, *, seconds: float, one_way: bool = False) -> None:
        """Delay each message between two nodes, or between a node and "clients"."""
        delays_s = dict.fromkeys(self._links(source, destination, one_way), _duration(seconds))
        self._machines.call(lambda: self._machines.surroundings.links.delays_s.update(delays_s))

    def reconnect(self) -> None:
        """End the faults of all links."""
        self._machines.call(self._machines.surroundings.links.repair)

    # --- disks and clocks

    def slow_disk(self, node_id: int, *, seconds: float) -> None:
        """Let each sync of a node's records take this long."""
        self._machine(node_id).medium.sync_s = _duration(seconds)

    def fail_sync(self, node_id: int) -> None:
        """Let the next sync of a file fail. The node then stops itself, as in production."""
        self._machine(node_id).medium.fails_next_sync = True

    def fill_disk(self, node_id: int) -> None:
        """Leave no room for records on a node's disk. As a leader it refuses them, as a follower it stops copying them."""
        machine = self._machine(node_id)
        machine.medium.is_full = True
        self._machines.call(lambda: machine.notify(lambda node: node.space.check()))

    def step_clock(self, node_id: int, *, seconds: float) -> None:
        """Set a node's wall clock forward, or back with a negative number. If the other clocks disagree, it expires nothing."""
        self._machine(node_id).clock.ahead_s += math.copysign(_duration(abs(seconds)), seconds)

    def advance(self, seconds: float) -> None:
        """Let time pass for all nodes at once: records, member sessions and transactions expire. Clients keep the real time."""
        self._machines.run(self._machines.advance(_duration(seconds)))

    def expire_locks(self, group: str) -> int:
        """End the locks of a share group as if their time were over. Returns the number of their records."""
        return self._machines.run(self._machines.expire_locks(group))

    # --- the object store

    def slow_store(self, *, seconds: float) -> None:
        """Let each request to the object store take this long."""
        self._object_store.faults = replace(self._object_store.faults, delay_s=_duration(seconds))

    def fail_store(self, *, share: float = 1.0) -> None:
        """Let this share of the requests to the object store fail. `MemoryObjects.faults` has more kinds of faults."""
        if not 0 <= share <= 1:
            raise LocalClusterError(f"share is {share}; allowed are 0 to 1")
        self._object_store.faults = replace(self._object_store.faults, failing=share)

    # --- requests

    def fail(self, api: str, error: str, *, takes_effect: bool = False, **selection: Unpack[Selection]) -> Injection:
        """Respond with an error. With `takes_effect`, the request is carried out although the client sees the error.

        The names are those of Kafka's protocol guide: `fail("Produce", "NOT_ENOUGH_REPLICAS", times=3, topic="orders")`.
        """
        return self._inject(Injection(api, Fail(error_named(error), takes_effect), **selection))

    def delay(self, api: str, *, seconds: float, **selection: Unpack[Selection]) -> Injection:
        """Carry out a request, and respond later. Further requests of the connection wait for that."""
        return self._inject(Injection(api, Delay(_duration(seconds)), **selection))

    def drop(self, api: str, *, after_bytes: int = 0, **selection: Unpack[Selection]) -> Injection:
        """Carry out a request, send only `after_bytes` of the next response, and close the connection."""
        if after_bytes < 0:
            raise LocalClusterError(f"after_bytes is {after_bytes}; allowed are 0 or more")
        return self._inject(Injection(api, Drop(after_bytes), **selection))

    # --- inside

    @property
    def _machines(self) -> Machines:
        if self._running is None:
            raise RuntimeError("this Cluster is not up: use it in a with statement")
        return self._running

    @property
    def _object_store(self) -> MemoryObjects:
        if self._plan.object_store is None:
            raise LocalClusterError("this cluster has no object store: use object_store=MemoryObjects(), or --tiered")
        return self._plan.object_store

    def _machine(self, node_id: int) -> Machine:
        if node_id not in self._machines.all:
            raise LocalClusterError(f"there is no node {node_id!r}, only 1 to {len(self._machines.all)}")
        return self._machines.all[node_id]

    def _links(self, source: Party, destination: Party, one_way: bool) -> list[Link]:
        for party in (source, destination):
            if party != CLIENTS:
                self._machine(party)
        if source == destination:
            raise LocalClusterError(f"a link needs two different ends, not {source!r} twice")
        return [(source, destination)] if one_way else [(source, destination), (destination, source)]

    def _inject(self, injection: Injection) -> Injection:
        if injection.node_id is not None:
            self._machine(injection.node_id)
        self._machines.call(lambda: self._machines.inject(injection))
        return injection

    def _available(self) -> list[int]:
        return self._machines.call(self._machines.available)

    def _listening_addresses(self) -> dict[int, str]:
        host = HOST if self._plan.listen_host == ALL_INTERFACES else self._plan.listen_host
        return {node_id: f"{host}:{machine.kafka[0].number}" for node_id, machine in self._machines.all.items()}

    def _probe(self, node_id: int) -> NodeProbe:
        return NodeProbe(partial(self._send, node_id))

    def _send(self, node_id: int, request: OutgoingRequest) -> Struct:
        conversation = Conversation(CLIENT_ID)
        conversation.offered[request.api] = API_TABLE[request.api].versions
        exchange = self._machine(node_id).exchange(conversation.encode(request), REQUEST_TIMEOUT_S)
        return conversation.decode(self._machines.run(exchange))


def _require_threads() -> None:
    gevent = sys.modules.get("gevent.monkey")
    eventlet = sys.modules.get("eventlet.patcher")
    if (gevent and gevent.is_module_patched("threading")) or (eventlet and eventlet.is_monkey_patched("thread")):
        raise LocalClusterError(
            "gevent or eventlet has replaced threads, so nodes in this process would stand still while a Kafka client waits. "
            "Use node processes: LocalCluster, or the fixture quorumlog_cluster"
        )


def _duration(seconds: float) -> float:
    if not 0 <= seconds < math.inf:
        raise LocalClusterError(f"seconds is {seconds}; allowed is a finite number from 0")
    return seconds
