"""Checks with the coordinator, for the leaders on this node, that a partition takes part in a producer's transaction (KIP-890).

    produce of a transaction's first batch -> TransactionVerifier.verify -> (gRPC) TransactionCoordinator
      -> batch appended, or refused

While a request is open, later batches for the same partition wait for the same answer, so batches keep their order. All
requests of one turn of the loop are sent together.
"""

import asyncio
import logging
from collections.abc import Callable

from quorumlog.coordinators.transactions.state import ProducerIdAndEpoch
from quorumlog.host.ports import PeerGone, Peers, StorageError
from quorumlog.host.sleep import sleep
from quorumlog.metadata.image import NO_LEADER
from quorumlog.metadata.internal_topics import TRANSACTIONS_TOPIC
from quorumlog.partitions.checks.verification import VerificationGuard
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId, TopicPartition

from ..controller.cluster_view import ClusterView
from ..tasks import Tasks
from .coordinator import partition_of
from .messages import VerificationRequest, decode_codes, decode_question, encode_codes, encode_question
from .replies import Outcome
from .transactions import RETRIABLE_ERRORS, TransactionCoordinator

logger = logging.getLogger(__name__)

METHOD = "VerifyTransaction"
CALL_TIMEOUT_S = 5.0
BUSY_PAUSE_S, BUSY_TRIES = 0.005, 20  # while the last transaction of the producer is being completed (KIP-890: 100 ms)

Asker = tuple[str, ProducerIdAndEpoch, bool]  # of a VerificationRequest
GuardedPartition = tuple[TopicPartition, VerificationGuard]
Verdict = asyncio.Future[ErrorCode]
OnAnswer = Callable[[ErrorCode], None]
Waiting = tuple[Verdict, OnAnswer]


class TransactionVerifier:
    """Checks with the transaction coordinator that a partition belongs to a producer's transaction, before a batch is appended.

    It also answers such checks for other nodes. Owned by the node. The limit on concurrent requests limits the waiting batches.
    """

    def __init__(
        self, node_id: NodeId, coordinator: TransactionCoordinator, cluster: ClusterView, peers: Peers, tasks: Tasks
    ) -> None:
        self._node_id = node_id
        self._coordinator = coordinator
        self._cluster = cluster
        self._peers = peers
        self.tasks = tasks
        self._waiting: dict[Asker, dict[GuardedPartition, list[Waiting]]] = {}  # not sent yet
        self._under_way: dict[tuple[Asker, GuardedPartition], list[Waiting]] = {}  # sent, and not answered yet
        peers.serve_call(METHOD, self._on_call)

    def verify(
        self,
        tp: TopicPartition,
        guard: VerificationGuard,
        transactional_id: str,
        producer: ProducerIdAndEpoch,
        *,
        is_adding: bool,
        on_answer: OnAnswer = lambda code: None,
    ) -> Verdict:
        """Start to check that `tp` is in the producer's transaction, and return a future of the coordinator's error code.

        `on_answer` appends the batch. It is called for all waiting batches before any other request is handled: a later batch
        could otherwise be appended first. It is not called if the future was cancelled.
        """
        verdict: Verdict = asyncio.get_running_loop().create_future()
        asker = (transactional_id, producer, is_adding)
        guarded = (tp, guard)
        if (asker, guarded) in self._under_way:
            self._under_way[asker, guarded].append((verdict, on_answer))
            return verdict
        if asker not in self._waiting:
            self._waiting[asker] = {}
            self.tasks.spawn(self._resolve(asker), f"verify {transactional_id}")
        self._waiting[asker].setdefault(guarded, []).append((verdict, on_answer))
        return verdict

    async def _resolve(self, asker: Asker) -> None:
        """Send one producer's waiting checks to the coordinator in one request, and deliver the result to each waiting batch."""
        by_partition = self._waiting.pop(asker)
        self._under_way |= {(asker, guarded): waiting for guarded, waiting in by_partition.items()}
        codes = [ErrorCode.coordinator_not_available] * len(by_partition)
        try:
            codes = await self._codes(VerificationRequest(*asker, tuple(tp for tp, _ in by_partition)))
        finally:
            for guarded, code in zip(by_partition, codes, strict=True):
                for verdict, on_answer in self._under_way.pop((asker, guarded)):
                    if not verdict.done():
                        _deliver(verdict, on_answer, code)

    async def _codes(self, question: VerificationRequest) -> list[ErrorCode]:
        """Send a request to the transaction's coordinator, local or remote, and return an error code for each partition."""
        image = self._cluster.image
        index = partition_of(question.transactional_id, image, TRANSACTIONS_TOPIC)
        state = None if index is None else image.partition(TRANSACTIONS_TOPIC, index)
        if state is None or state.leader == NO_LEADER:
            return [ErrorCode.coordinator_not_available] * len(question.partitions)
        if state.leader == self._node_id:
            return await self._answer(question)
        try:
            answer = await self._peers.call(state.leader, METHOD, encode_question(question), CALL_TIMEOUT_S)
            return decode_codes(answer, len(question.partitions))
        except PeerGone:
            return [ErrorCode.network_exception] * len(question.partitions)

    async def _answer(self, question: VerificationRequest) -> list[ErrorCode]:
        """Answer a verification request as the coordinator, with an error code for each partition."""
        outcome = await self._outcome(question)
        if isinstance(outcome, ClusterError):
            return [outcome.code] * len(question.partitions)
        codes = outcome.get("codes", {})
        return [codes.get(tp, ErrorCode.none) for tp in question.partitions]

    async def _outcome(self, question: VerificationRequest) -> Outcome:
        """Verify or add the partitions in the local coordinator.

        Adding is retried briefly while the producer's previous transaction is being completed. Otherwise leaders would have to
        retry, at the cost of a call each time.
        """
        for _ in range(BUSY_TRIES):
            outcome = await self._coordinator.add_partitions(
                question.transactional_id, question.producer, question.partitions, only_verify=not question.is_adding
            )
            is_busy = isinstance(outcome, ClusterError) and outcome.code is ErrorCode.concurrent_transactions
            if not (is_busy and question.is_adding):
                break
            await sleep(BUSY_PAUSE_S)
        return outcome

    async def _on_call(self, _source: NodeId, request: bytes) -> bytes:
        question = decode_question(request)
        try:
            return encode_codes(await self._answer(question))
        except StorageError as error:
            self.tasks.on_fatal(error)
            raise


def _deliver(verdict: Verdict, on_answer: OnAnswer, code: ErrorCode) -> None:
    """Call `on_answer` with the code, and complete the verdict. An exception is only logged, so that other batches go on."""
    try:
        on_answer(code)
    except Exception:
        logger.exception("a batch of a transaction could not be appended: a bug")
    verdict.set_result(code)


def refusal(code: ErrorCode, tp: TopicPartition, *, knows_abortable: bool, knows_concurrent: bool) -> ClusterError | None:
    """Translate the coordinator's verification code into an error that the producer's version understands.

    None means that the batch may be appended.
    """
    if code is ErrorCode.none:
        return None
    sent = code
    if code is ErrorCode.transaction_abortable and not knows_abortable:
        sent = ErrorCode.invalid_txn_state
    elif code is ErrorCode.producer_fenced:
        sent = ErrorCode.invalid_producer_epoch
    elif code in _PASSING and not (knows_concurrent and code is ErrorCode.concurrent_transactions):
        sent = ErrorCode.not_enough_replicas  # each producer tries again, without a search for the leader (as Kafka does)
    return ClusterError(sent, f"{tp}: the transaction coordinator has not verified the batch: {code.name}")


_PASSING = (*RETRIABLE_ERRORS, ErrorCode.network_exception)
