"""Sends the refresh hints that `plan.py` decides on.

    a leader is fenced -> its port does not refuse connections -> Produce, Fetch and Metadata are wrapped
    the plan is over, or the leader is back -> the last connection is drained -> the wrappers are removed

At all other times, no request passes through this module.
"""

import asyncio
import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any

from quorumlog.host.ports import Peers
from quorumlog.host.sleep import sleep
from quorumlog.metadata.image import Image
from quorumlog.security.client import Client
from quorumlog.wire import requests
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.batches import read_header
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.fetch import FetchedPartition, FetchedTopic, FetchRequest, FetchResponse, FetchTopic
from quorumlog.wire.ids import NodeId, TopicPartition
from quorumlog.wire.produce import ProducedPartition, ProducedTopic, ProduceRequest, ProduceResponse, ProduceTopic

from ..controller.cluster_view import ClusterView
from ..kafka.api import AnyApi, Call
from ..kafka.clients import ClientConnections
from ..kafka.connection import KafkaConnection
from ..kafka.dispatch import Dispatcher
from ..kafka.services import Services
from ..tasks import Tasks
from .plan import Action, FailureLimit, HintPlan, fenced_leaders

logger = logging.getLogger(__name__)

PROBE_S = 0.25  # for the port of a fenced node to refuse a connection, and for the other nodes to apply the same image
CHECK_S = 0.03  # between two checks of the draining connections; less than a producer's usual backoff of 100 ms
QUIET_WAIT_MAX_S = 0.25  # then a drained connection is closed although its client still sends
HINT = ErrorCode.not_leader_or_follower
REASON = "another node has failed: refresh the metadata, and send the batch again"


class HintSender:
    """Makes a node's clients refresh their metadata after another node has failed silently. The node owns it."""

    def __init__(
        self,
        node_id: NodeId,
        cluster: ClusterView,
        peers: Peers,
        clients: ClientConnections,
        dispatcher: Dispatcher,
        tasks: Tasks,
    ) -> None:
        self._node_id = node_id
        self._cluster = cluster
        self._peers = peers
        self._clients = clients
        self._dispatcher = dispatcher
        self._tasks = tasks
        self._now = asyncio.get_running_loop().time
        self._plan: HintPlan | None = None  # of the latest failure; None while the APIs are not wrapped
        self._silent_nodes: set[NodeId] = set()  # until they are live again
        self._connections: dict[Client, KafkaConnection] = {}  # those of the plan
        self._draining: dict[Client, tuple[KafkaConnection, float]] = {}  # with the time of the first refusal
        self._failure_limit = FailureLimit()
        self.hint_count = 0

    def on_image(self, old: Image, image: Image, _records: object) -> None:
        """Probe each leader that the image fences, and end the hints for nodes that are back."""
        self._silent_nodes = {node_id for node_id in self._silent_nodes if not image.is_live(node_id)}
        if self._clients.connections:
            for node_id in fenced_leaders(old, image):
                self._tasks.spawn(self._on_fenced(node_id), f"refresh hints for node {node_id}")

    async def _on_fenced(self, node_id: NodeId) -> None:
        """Begin a plan if the node has failed silently. It replaces the plan of an earlier failure."""
        connections = {
            connection.client: connection for connection in self._clients.connections if isinstance(connection, KafkaConnection)
        }
        if not await self._is_silent(node_id):
            return
        live_nodes = self._cluster.image.live_nodes()
        if node_id in live_nodes or self._node_id not in live_nodes:
            return
        plan = HintPlan(connections, self._node_id, live_nodes, self._now())
        if not plan.recipient_count or not self._failure_limit.try_count(node_id, self._now()):
            return
        logger.info(
            "node %d has failed silently: up to %d connections get a retriable error, so that their clients find the new "
            "leaders (setting refresh_hints)",
            node_id,
            plan.recipient_count,
        )
        is_sending = self._plan is not None
        self._plan = plan
        self._connections = connections
        self._silent_nodes.add(node_id)
        if not is_sending:
            await self._send_hints()

    async def _is_silent(self, node_id: NodeId) -> bool:
        """Return False if the node's process has ended. Its machine has then closed the connections, and clients know of it."""
        deadline = self._now() + PROBE_S
        try:
            async with asyncio.timeout_at(deadline):
                if await self._peers.is_refused(node_id):
                    return False
        except TimeoutError:
            return True
        await sleep(max(0.0, deadline - self._now()))
        return True

    async def _send_hints(self) -> None:
        """Keep the APIs wrapped until the plan is over and no connection drains."""
        with (
            _wrapped(self._dispatcher, ApiKey.PRODUCE, self._handle_produce),
            _wrapped(self._dispatcher, ApiKey.FETCH, self._handle_fetch),
            _wrapped(self._dispatcher, ApiKey.METADATA, self._handle_metadata),
        ):
            while self._draining or self._current_plan() is not None:
                await sleep(CHECK_S)
                self._close_drained()
        self._plan = None
        self._connections = {}
        self._silent_nodes.clear()

    def _current_plan(self) -> HintPlan | None:
        if self._plan is None or not self._silent_nodes or self._plan.is_over(self._now()):
            return None
        return self._plan

    def _close_drained(self) -> None:
        """Close each draining connection whose requests are all answered, if possible while its client backs off.

        A request that crosses the close is not appended, but librdkafka counts it against `retries`, unlike a refused one.
        """
        now = self._now()
        for client, (connection, began_at) in list(self._draining.items()):
            is_quiet = now >= connection.received_at + CHECK_S
            if (is_quiet or now >= began_at + QUIET_WAIT_MAX_S) and connection.close_if_drained():
                del self._draining[client]

    # --- the wrappers

    def _handle_produce(self, api: AnyApi, services: Services, call: Call[ProduceRequest]) -> Any:
        client = call.client
        if client in self._draining and call.message.acks != 0:
            return _refuse_produce(services, call)
        plan = self._current_plan()
        if plan is None:
            return api.handle(services, call)
        action = plan.on_produce(
            client,
            call.message,
            self._now(),
            needs_connection=self._clients.needs_connection,
            is_resent=partial(_is_resent, services, call.message),
        )
        if action is Action.SERVE:
            return api.handle(services, call)
        if action is Action.REFUSE_AND_CLOSE:
            self._draining[client] = self._connections[client], self._now()
        self.hint_count += 1
        return _refuse_produce(services, call)

    def _handle_fetch(self, api: AnyApi, services: Services, call: Call[FetchRequest]) -> Any:
        plan = self._current_plan()
        action = Action.SERVE if plan is None else plan.on_fetch(call.client, call.message, self._now())
        if action is Action.SERVE:
            return api.handle(services, call)
        services.fetch_sessions.close(call.message.session_id)
        if action is Action.END_SESSION:
            return FetchResponse((), error_code=ErrorCode.fetch_session_id_not_found)
        self.hint_count += 1
        return _refuse_fetch(services, call)

    def _handle_metadata(self, api: AnyApi, services: Services, call: Call[requests.Metadata]) -> Any:
        if self._plan is not None and (call.message.topics is None or call.message.topics):
            self._plan.on_metadata(call.client)
        return api.handle(services, call)


@contextmanager
def _wrapped(dispatcher: Dispatcher, api_key: int, handle: Callable[[AnyApi, Services, Call[Any]], Any]) -> Iterator[None]:
    """Give the requests of an API to `handle` within the block. All other wrappers are added before the first request."""
    originals: list[AnyApi] = []

    def wrap(api: AnyApi) -> AnyApi:
        originals.append(api)
        return replace(api, handle=partial(handle, api))

    dispatcher.wrap_api(api_key, wrap)
    try:
        yield
    finally:
        dispatcher.wrap_api(api_key, lambda _: originals.pop())


def _is_resent(services: Services, request: ProduceRequest) -> bool:
    """Return whether this node has stored one of the request's batches before. Their headers must be valid."""
    for topic in request.topics:
        name = services.image.requested_name(topic.name, topic.topic_id)
        for produced in topic.partitions:
            partition = services.replicas.partitions.get(TopicPartition(name, produced.index))
            if partition is not None and partition.appender.has_stored(
                read_header(produced.records or b""), partition.log.wall_ms
            ):
                return True
    return False


def _refuse_produce(services: Services, call: Call[ProduceRequest]) -> ProduceResponse:
    """Refuse all batches of a request. The response names no leader (KIP-951), which would spare the client its refresh."""
    topics = []
    for topic in call.message.topics:
        code = _error_for(services, call, Operation.WRITE, topic)
        reason = REASON if code is HINT else None
        refused = []
        for partition in topic.partitions:
            # The batches that are pipelined behind this one must get a retriable error, too.
            call.client.unacknowledged.on_batch((topic.name or topic.topic_id, partition.index), partition.records)
            refused.append(ProducedPartition(partition.index, error_code=code, error_message=reason))
        topics.append(ProducedTopic(topic.name, topic.topic_id, tuple(refused)))
    return ProduceResponse(tuple(topics))


def _refuse_fetch(services: Services, call: Call[FetchRequest]) -> FetchResponse:
    """Refuse all partitions of a full fetch, and open no session."""
    topics = []
    for topic in call.message.topics:
        code = _error_for(services, call, Operation.READ, topic)
        refused = [FetchedPartition(wanted.partition, error_code=code, aborted_transactions=()) for wanted in topic.partitions]
        topics.append(FetchedTopic(topic.name, topic.topic_id, tuple(refused)))
    return FetchResponse(tuple(topics))


def _error_for(services: Services, call: Call[Any], operation: Operation, topic: FetchTopic | ProduceTopic) -> ErrorCode:
    """Return the hint's error code, or the denial that the client would get without a hint. A denial is audited."""
    name = services.image.requested_name(topic.name, topic.topic_id)
    if name and services.authorizer.refuses(call.client, operation, ResourceType.TOPIC, name):
        return ErrorCode.topic_authorization_failed
    return HINT
