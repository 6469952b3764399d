"""Probes the links to other nodes, and reports the broken ones to the controller.

    LinkMonitor._probe -> WatchedPeers.connect -> Reachability -> the next heartbeat -> LinkWatch.report

A probe opens a new connection, because a firewall can spare the existing ones. A node is probed if a connection or a call to it
has failed, by a few others if it has just entered service, while it is fenced, and otherwise only now and then. A node without
contact with the controller probes the others. They forward its report, and it learns from them whether it has been replaced.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import replace

from quorumlog.host.ports import PeerGone, PeerStream
from quorumlog.host.sleep import sleep
from quorumlog.metadata.codec import REQUEST, encode_request
from quorumlog.metadata.image import Image
from quorumlog.metadata.links.broken import BrokenLink, ReportLinks
from quorumlog.proto import peers_pb2 as pb
from quorumlog.proto.controller_pb2 import ControllerRequest
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import NodeId

from ..controller.broker_session import BrokerSession
from ..controller.client import ControllerClient
from ..controller.cluster_view import ClusterView
from ..peers.parsing import parsed
from ..tasks import Tasks
from .probe_schedule import TICK_S, ProbeSchedule, neighbours_of
from .watched_peers import WatchedPeers

logger = logging.getLogger(__name__)

SERVICE = "ProbeLink"
PROBE_TIMEOUT_S = 1.0
REPORT_TIMEOUT_S = 1.0


class LinkMonitor:
    """The task that probes other nodes and reports broken links, and the server of other nodes' probes. The node owns it.

    `is_following(node)` returns whether this node has a replication stream from that one.
    """

    def __init__(
        self,
        node_id: NodeId,
        peers: WatchedPeers,
        cluster: ClusterView,
        controller: ControllerClient,
        session: BrokerSession,
        tasks: Tasks,
        *,
        voters: Callable[[], list[NodeId]],
        is_following: Callable[[NodeId], bool],
    ) -> None:
        self._node_id = node_id
        self._peers = peers
        self._reachability = peers.reachability
        self._cluster = cluster
        self._controller = controller
        self._session = session
        self._tasks = tasks
        self._voters = voters
        self._is_following = is_following
        self._others: list[NodeId] = []  # the registered nodes, sorted
        self._fenced: set[NodeId] = set()
        self._probing: set[NodeId] = set()
        self._forwarding: set[NodeId] = set()  # the nodes whose report is on its way to the controller
        self._schedule = ProbeSchedule(node_id, self._reachability)

    def start(self) -> None:
        self._session.broken_links = self.broken_links
        self._cluster.subscribe(self._on_image)
        self._peers.serve_stream(SERVICE, self._serve)
        self._tasks.spawn(self._run(), "links")

    def broken_links(self) -> tuple[BrokenLink, ...]:
        """Return the links from this node to the registered nodes that it cannot reach, whether they run or not."""
        return tuple(
            replace(link, is_following=self._is_following(link.target))
            for link in self._peers.broken_links()
            if link.target in self._cluster.image.brokers
        )

    def _on_image(self, old: Image, image: Image, _records: object) -> None:
        """Check the link to each neighbour that has entered service, and to all neighbours if this node has."""
        if image.brokers is old.brokers:
            return
        self._others = sorted(image.brokers.keys() - {self._node_id})
        self._fenced = {node_id for node_id in self._others if not image.is_live(node_id)}
        returned = {node_id for node_id in image.live_nodes() if not old.is_live(node_id)}
        for node_id in self._others:
            if node_id in old.brokers and old.brokers[node_id].broker_epoch != image.brokers[node_id].broker_epoch:
                self._reachability.forget(node_id)
        for node_id in neighbours_of(self._node_id, self._others):
            if node_id in returned or self._node_id in returned:
                self._reachability.doubt(node_id)

    async def _run(self) -> None:
        while True:
            await sleep(TICK_S)
            if not self._others:
                continue
            due = self._schedule.next_tick(
                self._others, fenced=self._fenced, voters=self._voters(), has_controller=self._session.is_fresh
            )
            for node_id in sorted(due - self._probing):
                self._probing.add(node_id)
                self._tasks.spawn(self._probe(node_id), f"probe node {node_id}")

    async def _probe(self, node_id: NodeId) -> None:
        try:
            stream = await self._peers.connect(node_id, SERVICE, PROBE_TIMEOUT_S)
            try:
                await self._serve(stream)
            finally:
                await stream.close()
        except PeerGone:
            pass  # `WatchedPeers` has noted it
        finally:
            self._probing.discard(node_id)

    async def _serve(self, stream: PeerStream) -> None:
        """Exchange one message with the other end of a probe, and act on it. Raises PeerGone."""
        try:
            async with asyncio.timeout(PROBE_TIMEOUT_S):
                await stream.send([self._message_for(stream.node_id).SerializeToString()])
                message = parsed(pb.LinkProbe, await stream.receive())
        except TimeoutError:
            return
        await self._on_message(stream.node_id, message)

    def _message_for(self, node_id: NodeId) -> pb.LinkProbe:
        image = self._cluster.image
        message = pb.LinkProbe(index=image.index, is_receiver_fenced=not image.is_live(node_id))
        if not self._session.is_fresh:
            message.report.CopyFrom(ControllerRequest.FromString(encode_request(ReportLinks(self._node_id, self.broken_links()))))
        return message

    async def _on_message(self, node_id: NodeId, message: pb.LinkProbe) -> None:
        if message.report.HasField("report_links") and self._session.is_fresh:
            self._forward(ReportLinks(node_id, REQUEST.from_message(message.report).broken))
        if message.is_receiver_fenced and message.index > self._cluster.image.index:
            await self._session.on_fenced_elsewhere(message.index)

    def _forward(self, report: ReportLinks) -> None:
        """Send another node's report to the controller in the background, unless its last one is still on the way."""
        if report.node_id not in self._forwarding:
            self._forwarding.add(report.node_id)
            self._tasks.spawn(self._send(report), f"report the links of node {report.node_id}")

    async def _send(self, report: ReportLinks) -> None:
        try:
            await self._controller.request(report, timeout_s=REPORT_TIMEOUT_S)
        except ClusterError as error:
            logger.debug("the links of node %d were not reported: %s", report.node_id, error)
        finally:
            self._forwarding.discard(report.node_id)
