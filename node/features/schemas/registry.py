"""The schema registry of the cluster. Every node accepts requests, and the leader of the topic `_schemas` executes them.

    request -> serve -> (gRPC, if another node is the leader) -> a thread decides from the current state
      -> LedSchemas.submit -> the records are logged and committed -> response

No schema id is assigned twice: an id is returned only after its record is committed, and the next leader has every committed
record. Reads have their own threads, so they do not wait for the registration of a large schema.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import asdict

from quorumlog.host.ports import PeerGone, StorageError, Worker
from quorumlog.metadata.configs.tenant import tenants_of
from quorumlog.metadata.features.schemas import CONTEXT_NAME
from quorumlog.metadata.image import NO_LEADER
from quorumlog.metadata.requests import NewTopic
from quorumlog.partitions.partition import Partition
from quorumlog.proto import peers_pb2 as pb
from quorumlog.registry.errors import RegistryError, RegistryErrorCode
from quorumlog.registry.exchange import Cost, RegistryRequest, RegistryResponse, decide
from quorumlog.registry.records import Record
from quorumlog.registry.state import RegistryState
from quorumlog.registry.subjects import context_named
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import NodeId

from ...config import NodeConfig
from ...coordination.coordinator import Coordinator, internal_topic
from ...peers.parsing import parsed
from ..feature import NodeParts
from .shard import LedSchemas, SchemaShard

logger = logging.getLogger(__name__)

TOPIC = "_schemas"
METHOD = "ServeRegistry"
COMMIT_TIMEOUT_S = 5.0
CALL_TIMEOUT_S = 8.0
SERVE_TIMEOUT_S = 15.0  # a failover takes less
PAUSE_S = 0.1
FIRST_RECORD_BYTES_MAX = 1 << 20  # until there is a topic with its own limit


class SchemaRegistry(Coordinator[LedSchemas]):
    """A node's schema registry, which executes requests if the node leads `_schemas`, and else forwards them to the leader.

    The feature `Schemas` owns it, and it lives as long as the node.
    """

    def __init__(self, parts: NodeParts) -> None:
        """Create the registry and its worker threads, which `close` ends. A client's schema can take long to process."""
        super().__init__(new_schemas_topic(parts.config), parts.config, parts.leading, parts.controller)
        self._peers = parts.peers
        self._is_fresh = parts.is_fresh
        self._worker = parts.host.make_worker("schemas")
        self._readers = {cost: parts.host.make_worker(f"schemas-{cost.value}") for cost in (Cost.READS, Cost.PARSES)}
        self._is_closed = False
        self._turn = asyncio.Lock()  # one write at a time: each starts from the state that the previous one left
        parts.peers.serve_call(METHOD, self._on_call)

    def close(self) -> None:
        super().close()
        self._is_closed = True
        for worker in (self._worker, *self._readers.values()):
            worker.close()

    def partition_of(self, _key: str) -> int | None:
        """Return the partition of `_schemas` for any key: 0, or None if the topic does not exist.

        This also holds if another program has created the topic with more partitions.
        """
        return 0 if TOPIC in self._cluster.image.topics else None

    def make_led(self, partition: Partition) -> LedSchemas:
        """Create the object that loads and serves the partition of `_schemas` while this node leads it."""
        if partition.config.is_deleting:
            logger.warning("%s loses schemas by its age and size: set its cleanup.policy to compact", partition.tp)
        led = LedSchemas(
            partition,
            self._leading,
            make_shard=lambda _: SchemaShard(),
            commit_timeout_s=COMMIT_TIMEOUT_S,
            load_later=lambda _: self.load_later(led),
        )
        return led

    def loaded_state(self) -> RegistryState | None:
        """Return the registry's state, or None if this node does not lead `_schemas` or is still loading it.

        Safe to call from any thread.
        """
        try:
            return next((led.require_loaded().state for led in self.led_shards()), None)
        except ClusterError:
            return None

    async def serve(self, request: RegistryRequest) -> RegistryResponse:
        """Execute a client's request at the registry's leader, and return the response.

        Retries for up to `SERVE_TIMEOUT_S`, for example during a failover. An error is returned as a response, and is not raised.
        """
        deadline = self._clock.now() + SERVE_TIMEOUT_S
        while (answer := await self._try(request)) is None:
            if self._clock.now() >= deadline or self._is_closed:
                return RegistryResponse.of_error(
                    RegistryError(RegistryErrorCode.UNKNOWN_LEADER, f"The topic {TOPIC} has no leader that can answer.")
                )
            await self._cluster.wait_for_change(PAUSE_S)
        return answer

    async def _try(self, request: RegistryRequest) -> RegistryResponse | None:
        """Make one attempt to execute the request, here or at the leader. Return None if it is safe to try again."""
        leader = self._cluster.image.leader_of(TOPIC, 0)
        if leader == NO_LEADER:
            return await self._begin(request)
        if leader == self._config.node_id:
            return await self._answer(request)
        try:
            message = pb.RegistryRequest(**asdict(request)).SerializeToString()
            answer = parsed(pb.RegistryAnswer, await self._peers.call(leader, METHOD, message, CALL_TIMEOUT_S))
        except PeerGone as error:
            if request.can_repeat:
                return None
            return RegistryResponse.of_error(
                RegistryError(
                    RegistryErrorCode.FORWARDING_FAILED, f"It is unknown whether node {leader} has applied the request: {error}"
                )
            )
        subjects = tuple(subject.decode(errors="surrogatepass") for subject in answer.about)
        return RegistryResponse(answer.status, answer.body, subjects) if answer.status else None

    async def _begin(self, request: RegistryRequest) -> RegistryResponse | None:
        """Handle a request while `_schemas` has no leader. Return None if the caller must try again.

        If the topic does not exist, the response comes from an empty registry. The first request that writes creates the topic.
        """
        if TOPIC in self._cluster.image.topics or not self._is_fresh() or self._is_closed:
            return None
        answer, records = await self._readers.get(request.cost, self._worker).run(self._decision(RegistryState(), request))
        if not records:
            return answer
        await self._create_topic()
        return None

    def _decision(
        self, state: RegistryState, request: RegistryRequest
    ) -> Callable[[], tuple[RegistryResponse, tuple[Record, ...]]]:
        """Return a function for a worker thread that computes the request's response and the records to log."""
        now_ms = self._clock.wall_ms()
        image = self._cluster.image
        bytes_max = next((led.record_bytes_max for led in self.led_shards()), FIRST_RECORD_BYTES_MAX)

        def context_of(topic: str) -> str:
            settings = image.topic_configs.get(topic)
            return context_named(settings[CONTEXT_NAME]) if settings and CONTEXT_NAME in settings else ""

        return lambda: decide(
            state,
            request,
            now_ms=now_ms,
            cluster_id=image.cluster_id,
            record_bytes_max=bytes_max,
            context_of_topic=context_of,
            tenants=tenants_of(image),
        )

    # --- on the leader

    async def _on_call(self, _source: NodeId, data: bytes) -> bytes:
        """Execute a request that another node has forwarded. Status 0 in the response means that it should try again."""
        message = parsed(pb.RegistryRequest, data)
        answer = await self._answer(
            RegistryRequest(message.method, message.path, message.query, message.takes_all, message.body)
        ) or RegistryResponse(0, b"")
        subjects = [subject.encode(errors="surrogatepass") for subject in answer.about]
        return pb.RegistryAnswer(status=answer.status, about=subjects, body=answer.body).SerializeToString()

    async def _answer(self, request: RegistryRequest) -> RegistryResponse | None:
        """Execute a request on the leader, as a read or as a possible write. Return None if it is safe to try again."""
        reader = self._readers.get(request.cost)
        return await (self._decide(request) if reader is None else self._read(request, reader))

    async def _read(self, request: RegistryRequest, reader: Worker) -> RegistryResponse | None:
        """Execute a read-only request on a reader thread, concurrently with writes. Return None if it must be tried again.

        The response waits until the state that it has seen is committed.
        """
        if self._is_closed:
            return None
        try:
            led = self.require_led_shard(TOPIC)
            state = led.current_state()
            loaded = led.require_loaded()
            answer, _ = await reader.run(self._decision(state, request))
            if led.require_loaded() is not loaded:
                return None
            outcome = await led.submit(lambda shard, waiter: shard.log(state, answer, (), waiter), logs=False)
        except ClusterError as error:
            logger.debug("the registry cannot serve yet: %s", error)
            return None
        return answer if not isinstance(outcome, ClusterError) and self._is_fresh() else None

    async def _decide(self, request: RegistryRequest) -> RegistryResponse | None:
        """Execute a request that may change the registry, one at a time, and wait until its records are committed.

        Return None if it is safe to try again: nothing was done, or the request is repeatable.
        """
        if self._is_closed:
            return None
        try:
            async with self._turn:
                led = self.require_led_shard(TOPIC)
                before = led.current_state()
                answer, records = await self._worker.run(self._decision(before, request))
                if led.current_state() is not before:
                    return None
                if records and not led.partition.is_writable:
                    copied = f"mirror {led.partition.mirror} copies them, until it is promoted"
                    reason = f"The schemas are read-only: {copied if led.partition.mirror else led.partition.read_only_reason}."
                    return RegistryResponse.of_error(RegistryError(RegistryErrorCode.OPERATION_NOT_PERMITTED, reason))
                logged = led.submit(lambda shard, waiter: shard.log(before, answer, records, waiter), logs=bool(records))
        except ClusterError as error:
            logger.debug("the registry cannot serve yet: %s", error)
            return None
        except StorageError as error:  # a failed write stops the node, as it does for a producer's batch
            self._tasks.on_fatal(error)
            raise
        outcome = await logged
        if isinstance(outcome, ClusterError):
            if not records or request.can_repeat:
                return None
            return RegistryResponse.of_error(
                RegistryError(RegistryErrorCode.TIMED_OUT, f"It is unknown whether the request was applied: {outcome}")
            )
        if not records and not self._is_fresh():
            return None  # nothing had to be committed, so nothing else would stop a leader that was replaced
        final_answer = outcome["answer"]
        assert isinstance(final_answer, RegistryResponse), outcome
        return final_answer


def new_schemas_topic(config: NodeConfig) -> NewTopic:
    """Return the definition of the topic `_schemas`: one compacted partition, without unclean elections."""
    configs = {"cleanup.policy": "compact", "unclean.leader.election.enable": "false"}
    return internal_topic(TOPIC, partitions=1, replication_factor=config.offsets_topic_replication_factor, configs=configs)
