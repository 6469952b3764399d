"""The coordinator of transactions on this node: one shard for each partition of `__transaction_state` that it leads.

    EndTxn -> TransactionShard.end -> PrepareCommit is logged -> committed: the producer has its answer
      -> EndDecided -> markers to the leaders of all partitions, again and again -> TransactionShard.complete -> logged

After a failover, the new coordinator finds PrepareCommit in its log and continues from there. Leaders recognize repeated markers
by the coordinator's epoch and by the number of the decision.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterator
from functools import partial
from itertools import count

from quorumlog.coordinators.results import ShardResult, Waiter
from quorumlog.coordinators.transactions.shard import TransactionShard
from quorumlog.coordinators.transactions.state import ProducerIdAndEpoch, TransactionMetadata
from quorumlog.coordinators.transactions.transactions import EndDecided, TransactionConfig, TransactionRequest
from quorumlog.host.ports import PeerGone
from quorumlog.host.sleep import sleep
from quorumlog.host.waiting import pause_after
from quorumlog.metadata.configs.tenant import TenantConfig, tenants_of
from quorumlog.metadata.configs.topic import TOPIC_SETTINGS
from quorumlog.metadata.features.tenants import TRANSACTIONAL_IDS_MAX
from quorumlog.metadata.image import NO_LEADER
from quorumlog.metadata.internal_topics import TRANSACTIONS_TOPIC
from quorumlog.metadata.remote_logs import is_uploaded
from quorumlog.metadata.requests import NewTopic
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.remote.commits import CommitNote
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId, TopicPartition
from quorumlog.wire.records.markers import Marker

from ..config import NodeConfig
from ..controller.client import ControllerClient
from ..controller.producer_ids import ProducerIdSupply
from ..leading.leading import Leading
from .coordinator import Coordinator, internal_topic
from .led_shard import LedShard, ShardState
from .marker_tasks import MarkerTasks
from .markers import MarkerSender
from .memory_limit import MemoryLimit
from .messages import MarkerOrder, MarkerTarget
from .notices import Notice, Notices
from .replies import Outcome
from .snapshots import ShardSnapshots
from .tenant_limit import TenantLimit

logger = logging.getLogger(__name__)

LedTransactions = LedShard[TransactionShard]
Operation = Callable[[TransactionShard, Waiter], ShardResult]
COMMIT_TIMEOUT_S = 5.0
PRODUCER_ID_TIMEOUT_S = 5.0
PAUSE_MIN_S, PAUSE_MAX_S = 0.02, 1.0  # before markers are sent again
# The partition has seen a later epoch, which no producer gets before this transaction is complete: its marker is there.
MARKER_WRITTEN_CODES = (ErrorCode.none, ErrorCode.invalid_producer_epoch)
RETRIABLE_ERRORS = (  # refusals after which a client tries again
    ErrorCode.concurrent_transactions,
    ErrorCode.coordinator_load_in_progress,
    ErrorCode.coordinator_not_available,
    ErrorCode.not_coordinator,
)


class TransactionCoordinator(Coordinator[LedTransactions]):
    """The node's coordinator of transactions, which passes requests to its shards, and has the markers of ended ones written.

    It lives as long as the node.
    """

    def __init__(
        self,
        config: NodeConfig,
        leading: Leading,
        controller: ControllerClient,
        *,
        producer_ids: ProducerIdSupply,
        markers: MarkerSender,
        is_fresh: Callable[[], bool],
        snapshots: ShardSnapshots,
    ) -> None:
        super().__init__(new_transactions_topic(config), config, leading, controller)
        self._limit = TenantLimit(TRANSACTIONAL_IDS_MAX, self._owner_of, self._names, self._clock)
        self.memory = MemoryLimit(
            "transactional_id_bytes_total_max",
            config.transactional_id_bytes_total_max,
            self.held_bytes,
            self._clock,
            remedy="unused ids expire after transactional_id_expiration_ms",
        )
        self._producer_ids = producer_ids
        self._markers = markers
        self.marker_tasks = MarkerTasks(self._clock, self._tasks)
        self._is_fresh = is_fresh
        self._snapshots = snapshots
        self._notices = Notices()
        self._settings = TransactionConfig(
            timeout_max_ms=config.transaction_max_timeout_ms,
            id_expiration_ms=config.transactional_id_expiration_ms,
            expiration_check_interval_ms=config.transactional_id_expiration_check_interval_ms,
        )

    def _owner_of(self, transactional_id: str) -> TenantConfig | None:
        return tenants_of(self._cluster.image).owner_of_transactions(transactional_id)

    def _names(self) -> Iterator[str]:
        """Iterate over the transactional ids in the loaded shards."""
        return (name for led in self._led if led.state is ShardState.SERVING for name in led.require_loaded().names)

    def make_led(self, partition: Partition) -> LedTransactions:
        return LedShard(
            partition,
            self._leading,
            make_shard=lambda _: TransactionShard(lambda: self._settings),
            commit_timeout_s=COMMIT_TIMEOUT_S,
            load_later=self.load_later,
            perform=self._perform,
            snapshots=self._snapshots,
        )

    # --- requests of producers and leaders

    async def init_producer(self, transactional_id: str, timeout_ms: int, expected: ProducerIdAndEpoch | None) -> Outcome:
        """Give a transactional producer its id and a new epoch (InitProducerId). A refusal is returned as a ClusterError."""
        requested = TransactionRequest(0, transactional_id, expected)
        try:
            led = self.require_led_shard(transactional_id)
            spare_id = await self._spare_id(led.require_loaded().needs_producer_id_to_begin(requested))
        except ClusterError as error:
            return error

        def init(shard: TransactionShard, waiter: Waiter) -> ShardResult:
            if transactional_id not in shard.names:
                self._limit.check_new(transactional_id)
                self.memory.check_new(transactional_id)
            requested = TransactionRequest(waiter, transactional_id, expected)
            return shard.init_producer(requested, timeout_ms=timeout_ms, unused_producer_id=spare_id, wall_ms=self.stamp_ms())

        return await self._submit(transactional_id, init, keeps_floor=True)

    async def add_partitions(
        self,
        transactional_id: str,
        producer: ProducerIdAndEpoch,
        partitions: Collection[TopicPartition],
        *,
        only_verify: bool = False,
    ) -> Outcome:
        """Add partitions to a producer's transaction (AddPartitionsToTxn), or with `only_verify` check that they are in it.

        The request comes from the producer, or from a leader of the partitions.
        """

        def add(shard: TransactionShard, waiter: Waiter) -> ShardResult:
            requested = TransactionRequest(waiter, transactional_id, producer)
            if only_verify:
                return shard.verify_partitions(requested, partitions)
            return shard.add_partitions(requested, partitions, self._clock.now(), self.stamp_ms())

        return await self._submit(transactional_id, add, logs=not only_verify, keeps_floor=not only_verify)

    async def end(self, transactional_id: str, producer: ProducerIdAndEpoch, *, is_commit: bool, client_version: int) -> Outcome:
        """Commit or abort a producer's transaction (EndTxn). The reply comes when the decision is committed; markers follow."""
        requested = TransactionRequest(0, transactional_id, producer)
        try:
            led = self.require_led_shard(transactional_id)
            spare_id = await self._spare_id(led.require_loaded().needs_producer_id_to_end(requested, client_version))
        except ClusterError as error:
            return error

        def end(shard: TransactionShard, waiter: Waiter) -> ShardResult:
            requested = TransactionRequest(waiter, transactional_id, producer)
            wall_ms = self.stamp_ms()
            return shard.end(
                requested, is_commit=is_commit, client_version=client_version, unused_producer_id=spare_id, wall_ms=wall_ms
            )

        return await self._submit(transactional_id, end)

    async def _spare_id(self, is_needed: bool) -> int | None:
        """Obtain an unused producer id if one is needed, else return None. Raises COORDINATOR_NOT_AVAILABLE."""
        if not is_needed:
            return None
        try:
            return await self._producer_ids.take(PRODUCER_ID_TIMEOUT_S)
        except ClusterError as error:
            raise ClusterError(ErrorCode.coordinator_not_available, f"no producer id is available: {error}") from error

    async def _submit(
        self, transactional_id: str, operation: Operation, *, logs: bool = True, keeps_floor: bool = False
    ) -> Outcome:
        """Run an operation on the shard of a transactional id, and return its outcome.

        If this node may have been deposed, a final refusal is replaced by NOT_COORDINATOR.
        """
        try:
            outcome = await self.require_led_shard(transactional_id).submit(operation, logs=logs, keeps_floor=keeps_floor)
        except ClusterError as error:
            outcome = error
        if _is_final_refusal(outcome) and not self._is_fresh():
            # Nothing had to be committed for it, so nothing else would stop a deposed coordinator. It may know an older epoch
            # than the producer has, and would end that producer.
            reason = f"node {self._config.node_id} has lost touch with the controller"
            return ClusterError(ErrorCode.not_coordinator, reason)
        if isinstance(outcome, ClusterError) and outcome.code is ErrorCode.producer_fenced:
            self._notices.log(Notice.FENCED, transactional_id, outcome.message, self._clock.now())
        return outcome

    # --- writing the markers of decided transactions

    def _perform(self, led: LedTransactions, effect: EndDecided) -> None:
        """Start the task that writes the markers of a transaction whose decision is committed."""
        if effect.reason:
            self._notices.log(Notice.ABORTED, effect.transactional_id, effect.reason, self._clock.now())
        carry_out = partial(self._carry_out, led, effect, life=led.drop_count, decision=led.partition.high_watermark)
        self.marker_tasks.spawn(carry_out, f"markers of {effect.transactional_id}")

    async def _carry_out(self, led: LedTransactions, effect: EndDecided, *, life: int, decision: int) -> None:
        """Send a decided transaction's markers until each partition has one, and then log the transaction as complete.

        Stops if the shard is dropped. Its successor, here or on another node, takes over.
        """
        remaining = sorted(effect.transaction.partitions)
        failures = count(1)
        while remaining and _is_alive(led, life):
            remaining = await self._send(led, effect, remaining, decision)
            if remaining:
                await sleep(pause_after(next(failures), first_s=PAUSE_MIN_S, max_s=PAUSE_MAX_S))
        while _is_alive(led, life) and not self._complete(led, effect):
            await sleep(PAUSE_MAX_S)

    async def _send(
        self, led: LedTransactions, effect: EndDecided, partitions: list[TopicPartition], decision: int
    ) -> list[TopicPartition]:
        """Send the markers to the leaders of the partitions once, and return the partitions that still have none.

        Partitions of deleted topics need no marker.
        """
        by_node: dict[NodeId, dict[TopicPartition, MarkerTarget]] = {}
        remaining: list[TopicPartition] = []
        for tp in partitions:
            state = self._cluster.image.partition(tp.topic, tp.partition)
            if state is None:
                continue
            if state.leader == NO_LEADER:
                remaining.append(tp)
            else:
                target = MarkerTarget(state.topic_id, state.partition, state.leader_epoch)
                by_node.setdefault(state.leader, {})[tp] = target
        sent = [self._send_to(node_id, led, effect, targets, decision) for node_id, targets in sorted(by_node.items())]
        for unsent in await asyncio.gather(*sent):
            remaining += unsent
        return sorted(remaining)

    async def _send_to(
        self,
        node_id: NodeId,
        led: LedTransactions,
        effect: EndDecided,
        targets: dict[TopicPartition, MarkerTarget],
        decision: int,
    ) -> list[TopicPartition]:
        """Send the markers for one leader's partitions, and return those whose marker was not confirmed."""
        transaction = effect.transaction
        marker = Marker(transaction.is_commit, led.partition.leader_epoch, self._note(led, transaction, decision))
        order = MarkerOrder(transaction.producer, marker, transaction.has_epoch_of_its_own, decision, tuple(targets.values()))
        try:
            codes = await self._markers.send(node_id, order)
        except PeerGone:
            return list(targets)
        return [tp for tp, code in zip(targets, codes, strict=True) if code not in MARKER_WRITTEN_CODES]

    def _note(self, led: LedTransactions, transaction: TransactionMetadata, decision: int) -> bytes:
        """Encode the note in a commit marker that a restore from the bucket needs. It is empty if no partition is uploaded."""
        image = self._cluster.image
        if image.bucket is None or not transaction.is_commit:
            return b""
        uploaded = frozenset(
            (image.topics[topic].topic_id, partition)
            for topic, partitions in transaction.by_topic().items()
            if topic in image.topics and is_uploaded(image, topic, self._leading.replicas.broker_defaults)
            for partition in partitions
        )
        note = CommitNote(
            transaction.start_ms, transaction.update_ms, image.index, led.partition.tp.partition, decision, uploaded
        )
        return note.encode(image.bucket.bucket_id) if uploaded else b""

    def _complete(self, led: LedTransactions, effect: EndDecided) -> bool:
        """Log that the transaction is complete. Return False if the shard cannot log at present."""

        def complete(shard: TransactionShard, waiter: Waiter) -> ShardResult:
            requested = TransactionRequest(waiter, effect.transactional_id, effect.transaction.producer)
            return shard.complete(requested, self.stamp_ms())

        try:
            led.submit(complete)
        except ClusterError as error:
            logger.warning("the end of transaction %s is not logged yet: %s", effect.transactional_id, error)
            return False
        return True


def _is_final_refusal(outcome: Outcome) -> bool:
    """Return whether an outcome is a refusal that the producer does not retry, for the whole request or for a partition."""
    if isinstance(outcome, ClusterError):
        return outcome.code not in RETRIABLE_ERRORS
    return any(outcome.get("codes", {}).values())


def _is_alive(led: LedTransactions, life: int) -> bool:
    """Return whether the shard is serving, and has not been dropped since `life` was read from it."""
    return led.state is ShardState.SERVING and led.drop_count == life


def new_transactions_topic(config: NodeConfig) -> NewTopic:
    allowed = TOPIC_SETTINGS["segment.bytes"]  # the node's setting has a wider range
    segment_bytes = max(allowed.least, min(allowed.most, config.transaction_state_log_segment_bytes))
    return internal_topic(
        TRANSACTIONS_TOPIC,
        partitions=config.transaction_state_log_num_partitions,
        replication_factor=config.transaction_state_log_replication_factor,
        configs={
            "cleanup.policy": "compact",
            "compression.type": "uncompressed",
            "segment.bytes": str(segment_bytes),
            "unclean.leader.election.enable": "false",
        },
    )
