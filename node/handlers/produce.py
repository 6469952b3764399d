# Produce, v3 to v13
# v3: record batches, transactions    v5: log start offset    v7: zstd    v8: record errors    v9: flexible
# v10: leader hints (KIP-951)    v11: TRANSACTION_ABORTABLE    v12: implicit AddPartitionsToTxn (KIP-890)    v13: topic ids
"""Appends record batches, each in two steps: inspect, then append. `shared/produce_answer.py` waits and builds the response.

    handle_produce -> Appends.append_round -> Writes.inspect_if_small -> Writes.append     for each batch
                                           -> Effects.perform_appends                      once
                   -> PendingProduceResponse.respond                                       once

The appends happen before the handler returns, so batches are appended in the order of their arrival. There are two exceptions:

- If the request is very large, has used up its time slice, or has a batch that needs the slow inspection, the handler continues
  asynchronously, so that other clients can run. The connection's next request waits meanwhile (`Client.is_pipelining_paused`).
- The first batch of a transaction on a partition is first verified with the coordinator, and later batches wait behind it.
"""

from collections.abc import Awaitable, Iterator
from functools import partial
from itertools import chain, islice

from quorumlog.coordinators.transactions.state import ProducerIdAndEpoch
from quorumlog.host.ports import StorageError
from quorumlog.metadata.internal_topics import is_internal
from quorumlog.partitions.checks.inspection import InspectedBatch
from quorumlog.partitions.checks.verification import VerificationGuard
from quorumlog.partitions.partition import Partition
from quorumlog.security.authorizer import not_permitted
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.batches import COMPRESSION_MASK, MAGIC, TRANSACTIONAL, Buffer
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.produce import (
    VERSIONS,
    ProducedPartition,
    ProduceRequest,
    ProduceResponse,
    decode_produce,
    encode_produce_response,
)
from quorumlog.wire.records.compression import Compression

from ..coordination.verifier import refusal
from ..kafka.api import Api, Call
from ..kafka.large_requests import PART_ITEMS, TIME_SLICE_S, TURN_S
from ..kafka.permissions import TOPIC, TRANSACTION, WRITE, RequiredPermission
from ..kafka.services import RecordServices
from ..leading.write import WriteRound
from .shared.freshness import check_fresh, check_not_replaced
from .shared.produce_answer import ALL, LEADER, NONE, PendingProduceResponse, ProducedBatch

# The first versions that allow zstd, know TRANSACTION_ABORTABLE, and add the partition to the transaction implicitly.
ZSTD_FROM, ABORTABLE_FROM, ADDING_FROM = 7, 11, 12
MAGIC_AT, ATTRIBUTES_AT = 16, 22  # byte positions in a batch: the magic byte, and the low byte of the attributes

Wanted = tuple[ProducedBatch, Buffer | None]


def handle_produce(
    services: RecordServices, call: Call[ProduceRequest]
) -> ProduceResponse | Awaitable[ProduceResponse | None] | None:
    """Append the batches of a Produce request, and return the response, an awaitable of it, or None with acks=0."""
    appends = Appends(services, call)
    entries = appends.requested_batches()
    if call.client.is_pipelining_paused:  # the request is very large
        return _append_with_pauses(appends, entries)
    postponed = appends.append_round(entries, TIME_SLICE_S) or next(entries, None)
    if postponed is not None:
        call.client.is_pipelining_paused = True
        return _append_with_pauses(appends, chain([postponed], entries))
    return appends.answer.respond()


async def _append_with_pauses(appends: Appends, entries: Iterator[Wanted]) -> ProduceResponse | None:
    """Append the remaining batches of a request with pauses for other clients, and then wait for the response."""
    try:
        async for first in appends.services.large_requests.iterate_with_pauses(entries, part_items=1):
            slow = appends.append_round(chain([first], islice(entries, PART_ITEMS - 1)), TURN_S)
            if slow is not None:
                await appends.inspect_and_append(*slow)
    except BaseException:
        appends.answer.abandon()
        raise
    return await appends.answer.wait_and_respond()


class Appends:
    """The validation and the appending of all batches of one Produce request.

    Each batch has an *outcome* in `answer`: a `ProducedBatch` that receives its offsets or its error.
    """

    __slots__ = ("_call", "_refusal", "_request", "answer", "services")

    def __init__(self, services: RecordServices, call: Call[ProduceRequest]) -> None:
        self.services = services
        self._call = call
        self._request = call.message
        self.answer = PendingProduceResponse(services, call.client, acks=call.message.acks, timeout_ms=call.message.timeout_ms)
        self._refusal = self._refusal_of_transaction()

    def requested_batches(self) -> Iterator[Wanted]:
        """Yield a new outcome and the records for each partition of the request. Each outcome is also added to the answer."""
        unacknowledged = self._call.client.unacknowledged
        for topic in self._request.topics:
            name = self.services.image.requested_name(topic.name, topic.topic_id)
            name_and_id = topic.name, topic.topic_id
            for partition in topic.partitions:
                pipelining = unacknowledged.on_batch((topic.name or topic.topic_id, partition.index), partition.records)
                outcome = ProducedBatch(TopicPartition(name, partition.index), name_and_id, *pipelining)
                self.answer.outcomes.append(outcome)
                yield outcome, partition.records

    def append_round(self, entries: Iterator[Wanted], duration_max_s: float) -> Wanted | None:
        """Inspect and append batches without waiting, and store each one's offsets or error in its outcome.

        The round ends early when its time is used up, or at a batch that needs the slow inspection. That batch is returned.
        The later ones stay in `entries`.
        """
        writes = self.services.writes
        now = self.services.clock.now
        ends_at = now() + duration_max_s
        admitted_topic = None
        with writes.begin_round() as write_round:
            for outcome, records in entries:
                try:
                    if outcome.topic is not admitted_topic:
                        self._check_topic(outcome)
                        admitted_topic = outcome.topic
                    partition, present_records = self._led_partition(outcome, records)
                    batch = writes.inspect_if_small(write_round, partition, present_records)
                    if batch is None:
                        return outcome, records
                    if self._request.transactional_id is None or not self._try_start_verification(partition, outcome, batch):
                        self._append(write_round, partition, outcome, batch)
                except ClusterError as error:
                    outcome.error = error.bare()
                if now() > ends_at:
                    break
        return None

    async def inspect_and_append(self, outcome: ProducedBatch, records: Buffer | None) -> None:
        """Inspect one batch in a thread, and then append it. An error is stored in the outcome.

        The inspection may also wait for the schema registry or, for delayed records, for the clock readings of other nodes. The
        checks of topic and partition are therefore repeated after it.
        """
        services = self.services
        try:
            self._check_topic(outcome)
            inspected_for, records = self._led_partition(outcome, records)
            batch = await services.writes.inspect(inspected_for, records, services.large_requests.run)
            self._check_topic(outcome)
            partition, _ = self._led_partition(outcome, records)
            if partition is not inspected_for:  # a new topic of this name may have other rules
                raise ClusterError(ErrorCode.not_leader_or_follower, f"{outcome.tp} was replaced while the batch was inspected")
            if not self._try_start_verification(partition, outcome, batch):
                self._append_alone(partition, outcome, batch)
        except ClusterError as error:
            outcome.error = error.bare()

    # --- before the inspection

    def _refusal_of_transaction(self) -> ClusterError | None:
        """Return the error for a request with transactional batches whose transactional id is missing or denied, otherwise None.

        As in Kafka, the error applies to the whole request.
        """
        authorizer = self.services.authorizer
        client = self._call.client
        transactional_id = self._request.transactional_id
        if (transactional_id is not None and not authorizer.is_enforced) or not _is_transactional(self._request):
            return None
        if transactional_id is None:
            reason = "a transactional batch in a request without transactional id"
        elif authorizer.refuses(client, Operation.WRITE, ResourceType.TRANSACTIONAL_ID, transactional_id):
            reason = f"{client.principal} may not write in this transaction"
        else:
            return None
        return ClusterError(ErrorCode.transactional_id_authorization_failed, reason)

    def _check_topic(self, outcome: ProducedBatch) -> None:
        """Raise ClusterError unless the client may append to the batch's topic with this request."""
        services = self.services
        client = self._call.client
        acks = self._request.acks
        tp = outcome.tp
        if self._refusal is not None:
            raise self._refusal
        if outcome.topic[0] is None and not tp.topic:
            raise ClusterError(ErrorCode.unknown_topic_id, f"there is no topic with id {outcome.topic[1]}")
        if services.authorizer.is_enforced and services.authorizer.refuses(client, Operation.WRITE, ResourceType.TOPIC, tp.topic):
            raise not_permitted(client, Operation.WRITE, ResourceType.TOPIC)
        if acks not in (ALL, LEADER, NONE):
            raise ClusterError(ErrorCode.invalid_required_acks, f"acks is {acks}; allowed are -1 (all), 0 and 1")
        if is_internal(tp.topic):
            raise ClusterError(
                ErrorCode.invalid_topic_exception, f"{tp.topic} is an internal topic; only its coordinators can write to it"
            )

    def _led_partition(self, outcome: ProducedBatch, records: Buffer | None) -> tuple[Partition, Buffer]:
        """Return the partition and the records of a batch. Raises ClusterError unless both exist, and this node leads."""
        services = self.services
        tp = outcome.tp
        if records is None:
            raise ClusterError(ErrorCode.invalid_record, f"the request has no records for {tp}")
        partition = services.replicas.get(tp, services.image)
        name, topic_id = outcome.topic
        if name is None and partition.topic_id != topic_id:  # the topic was created again while the request waited
            raise ClusterError(ErrorCode.unknown_topic_id, f"there is no topic with id {topic_id}")
        if self._call.version < ZSTD_FROM and _attributes(records) & COMPRESSION_MASK == Compression.ZSTD:
            # A client of such a version could not read what it writes (KIP-110).
            message = f"{tp}: zstd is allowed in produce requests from version {ZSTD_FROM} on"
            raise ClusterError(ErrorCode.unsupported_compression_type, message)
        partition.status.check_leads()
        check_not_replaced(services, tp)
        return partition, records

    # --- after the inspection

    def _try_start_verification(self, partition: Partition, outcome: ProducedBatch, batch: InspectedBatch) -> bool:
        """Ask the coordinator to verify a batch that would begin a transaction here (KIP-890). Return False for any other.

        Such a batch is appended when the coordinator has verified the transaction.
        """
        transactional_id = self._request.transactional_id
        header = batch.header
        guard = (
            partition.appender.transaction_to_verify(header) if transactional_id is not None and header.is_transactional else None
        )
        if transactional_id is None or guard is None:
            return False
        producer = ProducerIdAndEpoch(header.producer_id, header.producer_epoch)
        is_adding = self._call.version >= ADDING_FROM
        on_answer = partial(self._on_verified, outcome, batch, guard)
        verdict = self.services.verifier.verify(
            outcome.tp, guard, transactional_id, producer, is_adding=is_adding, on_answer=on_answer
        )
        self.answer.verdicts.append(verdict)
        return True

    def _on_verified(self, outcome: ProducedBatch, batch: InspectedBatch, guard: VerificationGuard, code: ErrorCode) -> None:
        """Append a transactional batch after the coordinator has verified it, or store the error in its outcome."""
        services = self.services
        version = self._call.version
        try:
            error = refusal(code, outcome.tp, knows_abortable=version >= ABORTABLE_FROM, knows_concurrent=version >= ADDING_FROM)
            if error is not None:
                raise error
            self._append_alone(services.replicas.get(outcome.tp, services.image), outcome, batch, guard)
        except ClusterError as refused:
            if refused.code is ErrorCode.concurrent_transactions and version < ADDING_FROM:  # older versions do not know it
                refused = ClusterError(ErrorCode.not_enough_replicas, str(refused))
            outcome.error = refused.bare()
        except StorageError as failure:  # the client may be gone, so nothing else would stop the node
            services.verifier.tasks.on_fatal(failure)

    def _append_alone(
        self, partition: Partition, outcome: ProducedBatch, batch: InspectedBatch, guard: VerificationGuard | None = None
    ) -> None:
        """Append a batch that had to wait, in a round of its own. Raises ClusterError."""
        with self.services.writes.begin_round() as write_round:
            self._append(write_round, partition, outcome, batch, guard)

    def _append(
        self,
        write_round: WriteRound,
        partition: Partition,
        outcome: ProducedBatch,
        batch: InspectedBatch,
        guard: VerificationGuard | None = None,
    ) -> None:
        """Write a batch to the partition, and store its offsets and the wait for its durability in the outcome.

        Raises ClusterError.
        """
        writes = self.services.writes
        acks = self._effective_acks(partition)
        tp = partition.tp
        if acks != ALL:  # without the wait for followers, a deposed leader would acknowledge the batch
            check_fresh(self.services)
        appended = writes.append(write_round, partition, batch, acks=acks, guard=guard, is_pipelined=outcome.is_pipelined)
        outcome.produced = ProducedPartition(
            tp.partition,
            base_offset=appended.answered_offset,
            log_append_time_ms=appended.log_append_time_ms,
            log_start_offset=appended.log_start_offset,
        )
        end_offset = appended.last_offset + 1
        if acks == ALL and partition.replica.high_watermark < end_offset:
            outcome.stored = self.services.replicas.committed.wait_for(tp, end_offset)
        elif acks == LEADER and partition.replica.flushed_offset < end_offset:
            outcome.stored = self.services.replicas.flushed.wait_for(tp, end_offset)
            outcome.is_early = True

    def _effective_acks(self, partition: Partition) -> int:
        """Return what the acknowledgment of a batch waits for: acks=1 counts as acks=all, unless the topic has early acks.

        Raises NOT_LEADER_OR_FOLLOWER while such a topic's leader sends its last records (`replication/leader_changes.py`).
        """
        acks = self._request.acks
        if partition.config.quorumlog_early_acks_enable:
            if self.services.image.leader_of(*partition.tp) != self.services.config.node_id:
                raise ClusterError(ErrorCode.not_leader_or_follower, f"{partition.tp} is getting another leader")
            if partition.replica.is_followed_by_isr:  # a follower that has not begun would not wait for the last records
                return acks
        return ALL if acks == LEADER else acks


def _attributes(records: Buffer) -> int:
    """Return the low byte of a batch's attributes, or 0 if the bytes are too short or not in the current batch format.

    Older formats have a part of their timestamp at this position. They are refused later, with their own error.
    """
    return records[ATTRIBUTES_AT] if len(records) > ATTRIBUTES_AT and records[MAGIC_AT] == MAGIC else 0


def _is_transactional(request: ProduceRequest) -> bool:
    """Return whether any batch of the request is transactional."""
    for topic in request.topics:
        for partition in topic.partitions:
            if partition.records is not None and _attributes(partition.records) & TRANSACTIONAL:
                return True
    return False


API = Api(
    key=ApiKey.PRODUCE,
    versions=VERSIONS,
    handle=handle_produce,
    permissions=(
        RequiredPermission(WRITE, TRANSACTION, "transactional_id", by_handler=True),
        RequiredPermission(WRITE, TOPIC, "topics.name", by_handler=True),
    ),
    decode=decode_produce,
    encode=lambda version, body: (encode_produce_response(version, body),),
    # Unless v0 is listed, librdkafka before 2.11.1 silently sends gzip, snappy and lz4 uncompressed. Kafka 4 also lists
    # versions that it refuses, for this reason (KAFKA-18659).
    advertised_from=0,
)
