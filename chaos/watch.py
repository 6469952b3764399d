"""Observes which nodes lead, and when nodes fail. This shows that a fault has hit the cluster that has the load."""

import threading
from collections.abc import Callable, Collection

from quorumlog.admin import Admin, AdminError, Servers
from quorumlog.admin.contact import QUORUM
from quorumlog.admin.errors import Unsupported, checked
from quorumlog.admin.metadata import read_metadata
from quorumlog.wire.codes import ApiKey

from .leaders import LeaderLog
from .load.settings import CLIENT_ID
from .messages import LeaderChange, Outage
from .outages import OutageLog

PROBE_EVERY_S = 0.25
QUORUM_PROBE_EVERY_S = 0.5
QUORUM_TIMEOUT_S = 1.0


class Watch:
    """Threads that request the metadata of a topic and the quorum's leader from each node, from the constructor until `close`."""

    def __init__(self, servers: Servers, nodes: Collection[int], topic: str, now: Callable[[], float]) -> None:
        self._admin = Admin(servers, needs_quorum=False, client_id=CLIENT_ID)
        self._admin.metadata(())  # learns the addresses of the nodes
        # A client forgets a node's address after a timeout, so a shared one would delay the probes during an election.
        self._quorum_admin = Admin(servers, needs_quorum=False, client_id=CLIENT_ID)
        self._topic = topic
        self._now = now
        self._log = OutageLog(nodes, now())
        self._leaders = LeaderLog()
        self._lock = threading.Lock()
        self._closed = threading.Event()
        for node in nodes:
            threading.Thread(target=self._probe, args=(node,), name=f"watch of node {node}", daemon=True).start()
            threading.Thread(target=self._probe_quorum, args=(node,), name=f"quorum watch of node {node}", daemon=True).start()

    def leaders(self) -> list[LeaderChange]:
        with self._lock:
            return list(self._leaders.changes)

    def outages(self) -> list[Outage]:
        with self._lock:
            return self._log.outages(self._now())

    def close(self) -> None:
        self._closed.set()
        self._admin.close()
        self._quorum_admin.close()

    def _probe(self, node: int) -> None:
        while not self._closed.wait(PROBE_EVERY_S):
            try:
                topic = read_metadata(self._admin.transport, [self._topic], node=node).topics.get(self._topic)
                partitions = topic.partitions if topic else ()
                missed = {
                    replica for partition in partitions for replica in partition.replicas if replica not in partition.in_sync
                }
            except AdminError:
                partitions = ()
                missed = None
            with self._lock:
                self._log.add_probe(node, missed, self._now())
                for partition in partitions:
                    self._leaders.add_report(
                        partition.number, leader=partition.leader, epoch=partition.leader_epoch, now=self._now()
                    )

    def _probe_quorum(self, node: int) -> None:
        """Ask a node for the controller. The response can wait for an election, which must not count as an outage of the node."""
        transport = self._quorum_admin.transport
        while not self._closed.wait(QUORUM_PROBE_EVERY_S):
            try:
                response = transport.send(ApiKey.DESCRIBE_QUORUM, QUORUM, node=node, timeout_s=QUORUM_TIMEOUT_S)
                quorum = checked(checked(response).topics[0].partitions[0])
            except AdminError as error:
                if error.is_not_permitted or isinstance(error, Unsupported):
                    return
                continue
            leader = quorum.leader_id if quorum.leader_id >= 0 else None
            with self._lock:
                self._leaders.add_report(None, leader=leader, epoch=quorum.leader_epoch, now=self._now())
