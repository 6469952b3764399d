"""The messages between nodes that verify transactions and order their markers, with codecs. Decoders raise PeerGone."""

from collections.abc import Sequence
from typing import NamedTuple
from uuid import UUID

from quorumlog.coordinators.transactions.state import ProducerIdAndEpoch
from quorumlog.host.ports import PeerGone
from quorumlog.proto import peers_pb2 as pb
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.ids import LeaderEpoch, TopicPartition
from quorumlog.wire.records.markers import Marker
from quorumlog.wire.values import Value

from ..peers.parsing import parsed


class VerificationRequest(Value, frozen=True):
    """A partition leader's request that the coordinator confirm these partitions as part of a producer's transaction.

    With `is_adding`, the coordinator adds them to the transaction (transactions of version 2, KIP-890).
    """

    transactional_id: str
    producer: ProducerIdAndEpoch
    is_adding: bool
    partitions: tuple[TopicPartition, ...]


class MarkerTarget(NamedTuple):
    """A partition that gets a marker, and the epoch in which its leader is addressed."""

    topic_id: UUID
    partition: int
    leader_epoch: LeaderEpoch


class MarkerOrder(Value, frozen=True):
    """A coordinator's request that one node append a transaction's commit or abort marker to the `targets`.

    `decision` is the coordinator's number for the end of this transaction (see `Verifications`).
    """

    producer: ProducerIdAndEpoch
    marker: Marker
    is_strict: bool  # the end of the transaction has a producer epoch of its own
    decision: int
    targets: tuple[MarkerTarget, ...]


def encode_question(question: VerificationRequest) -> bytes:
    message = pb.TransactionQuestion(transactional_id=question.transactional_id, is_adding=question.is_adding)
    message.producer_id, message.producer_epoch = question.producer
    for topic, partition in question.partitions:
        message.partitions.add(topic=topic, partition=partition)
    return message.SerializeToString()


def decode_question(data: bytes) -> VerificationRequest:
    message = parsed(pb.TransactionQuestion, data)
    partitions = tuple(TopicPartition(tp.topic, tp.partition) for tp in message.partitions)
    return VerificationRequest(
        message.transactional_id, ProducerIdAndEpoch(message.producer_id, message.producer_epoch), message.is_adding, partitions
    )


def encode_codes(codes: Sequence[int]) -> bytes:
    return pb.ErrorCodes(codes=codes).SerializeToString()


def decode_codes(data: bytes, expected: int) -> list[ErrorCode]:
    codes = parsed(pb.ErrorCodes, data).codes
    try:
        return [ErrorCode(code) for code, _ in zip(codes, range(expected), strict=True)]
    except ValueError as error:
        raise PeerGone(f"cannot decode {len(data)} bytes as {expected} error codes: {error}") from error


def encode_orders(orders: Sequence[MarkerOrder]) -> bytes:
    message = pb.MarkerOrders()
    for order in orders:
        encoded = message.orders.add(is_commit=order.marker.is_commit, is_strict=order.is_strict, decision=order.decision)
        (encoded.producer_id, encoded.producer_epoch), encoded.coordinator_epoch = order.producer, order.marker.coordinator_epoch
        encoded.note = order.marker.note
        for topic_id, partition, leader_epoch in order.targets:
            encoded.targets.add(topic_id=topic_id.bytes, partition=partition, leader_epoch=leader_epoch)
    return message.SerializeToString()


def decode_orders(data: bytes) -> list[MarkerOrder]:
    return [
        MarkerOrder(
            ProducerIdAndEpoch(order.producer_id, order.producer_epoch),
            Marker(order.is_commit, order.coordinator_epoch, order.note),
            order.is_strict,
            order.decision,
            tuple(MarkerTarget(UUID(bytes=target.topic_id), target.partition, target.leader_epoch) for target in order.targets),
        )
        for order in parsed(pb.MarkerOrders, data).orders
    ]
