# DeleteRecords, v0 to v2
# v2: flexible
"""Moves the start of a log forward. Clients can no longer read the records before it, and their segments are deleted.

The response waits until the whole ISR has the new start on its disks, up to the client's timeout. Then the deleted
records do not return, whichever node leads next or loses power. After REQUEST_TIMED_OUT the deletion may still take effect, and
the client may repeat it. Delayed records that are not due yet are moved to the end of the log first.

For a tiered topic, the controller first records the new start. The objects are deleted later, so this needs no object store,
unless delayed records must be moved.

A special offset gives up a corrupt range of this node's replica instead (`wire/giving_up.py`). The response does not wait.
"""

import asyncio
from contextlib import suppress

from quorumlog.metadata.configs.protection import check_unprotected
from quorumlog.metadata.configs.topic import TOPIC_SETTINGS, topic_value
from quorumlog.metadata.features.compaction import CLEANUP_POLICY
from quorumlog.metadata.image import Image
from quorumlog.metadata.internal_topics import is_internal
from quorumlog.metadata.requests import TrimRemote
from quorumlog.partitions.appending import HIGH_WATERMARK
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.giving_up import given_up_start
from quorumlog.wire.ids import TopicPartition

from ..kafka.api import Api, Call
from ..kafka.permissions import DELETE, TOPIC, RequiredPermission
from ..kafka.request_parts import parts
from ..kafka.services import RecordServices
from .shared.timeouts import request_timeout_s

NO_OFFSET = -1


class RecordsDeletion:
    """The progress and the result of deleting one partition's records before an offset."""

    def __init__(self, tp: TopicPartition, wanted_offset: int, image: Image) -> None:
        """Note which topic has the partition's name in `image`. The deletion may begin later, but only in that topic."""
        self.tp = tp
        self._topic_id = image.topics[tp.topic].topic_id if tp.topic in image.topics else None
        self._offset = wanted_offset
        self._partition: Partition | None = None  # set only while the deletion waits for the ISR
        self._low_watermark = NO_OFFSET
        self._error_code = ErrorCode.request_timed_out  # stays if the deletion has no other result before the deadline

    async def begin(self, services: RecordServices, deadline: float) -> None:
        """Advance the log start offset on this leader, and notify the followers. An error is kept for the response."""
        try:
            if (start_offset := given_up_start(self._offset)) is not None:
                services.range_repairs.give_up(self._replica(services), start_offset)
                self._error_code = ErrorCode.none
                return
            if is_internal(self.tp.topic):
                raise ClusterError(
                    ErrorCode.invalid_topic_exception, f"{self.tp.topic} is an internal topic; clients cannot delete its records"
                )
            check_unprotected(services.image, self.tp.topic, services.config.broker_defaults, "its records are needed")
            partition = self._replica(services)
            partition.status.check_leads()
            _check_policy(services, self.tp)
            await self._release_delayed(services, partition, deadline)
            if partition.config.remote_storage_enable:
                self._offset = await _trim_remote(services, partition, self._offset, deadline)
            self._offset = partition.appender.delete_records(self._offset)
        except ClusterError as error:
            self._error_code = error.code
            return
        self._partition = partition
        services.replicas.effects.perform(partition)

    def _replica(self, services: RecordServices) -> Partition:
        """Return this node's replica of the partition. Raises ClusterError, also if its topic is newer than the request."""
        partition = services.replicas.get(self.tp, services.image)
        if partition.topic_id != self._topic_id:
            raise ClusterError(ErrorCode.unknown_topic_or_partition, f"{self.tp} was created while the request waited")
        return partition

    async def _release_delayed(self, services: RecordServices, partition: Partition, deadline: float) -> None:
        """Move the waiting delayed records out of the range to delete, to the end of the log. Gives up at the deadline."""
        high_watermark = partition.high_watermark
        offset = high_watermark if self._offset == HIGH_WATERMARK else self._offset
        if partition.kept_from < offset <= high_watermark:
            self._offset = offset
            with suppress(TimeoutError):  # the deletion is then refused
                async with asyncio.timeout_at(deadline):
                    await services.delays.release(partition, offset)

    def is_over(self) -> bool:
        """Update the result, and return whether it is final: the whole ISR has deleted the records, or the deletion has failed.

        It also fails if this node no longer leads the partition.
        """
        if self._partition is None:
            return True
        if self._partition.role is not ReplicaRole.LEADER:
            self._partition = None
            self._error_code = ErrorCode.not_leader_or_follower
            self._low_watermark = NO_OFFSET
            return True
        low_watermark = self._partition.leader.low_watermark  # of the local logs
        self._low_watermark = min(low_watermark, self._partition.log_start_offset)
        if low_watermark < self._offset:
            return False
        self._partition = None
        self._error_code = ErrorCode.none
        return True

    def answer(self) -> responses.DeleteRecordsTopicPartition:
        """Return the partition's entry in the response: its low watermark and error code."""
        return {"partition_index": self.tp.partition, "low_watermark": self._low_watermark, "error_code": self._error_code}


async def handle_delete_records(services: RecordServices, call: Call[requests.DeleteRecords]) -> responses.DeleteRecords:
    topics = [
        (
            topic.name,
            [
                RecordsDeletion(TopicPartition(topic.name, wanted.partition_index), wanted.offset, services.image)
                for wanted in topic.partitions
            ],
        )
        for topic in call.message.topics
    ]
    deletions = [deletion for _, topic_deletions in topics for deletion in topic_deletions]
    deadline = asyncio.get_running_loop().time() + request_timeout_s(call)
    for deletion in deletions:
        await deletion.begin(services, deadline)
    await _wait_for_deletions(services, [deletion for deletion in deletions if not deletion.is_over()], deadline)
    return {
        "topics": [
            {"name": name, "partitions": [deletion.answer() for deletion in topic_deletions]} for name, topic_deletions in topics
        ]
    }


async def _trim_remote(services: RecordServices, partition: Partition, offset: int, deadline: float) -> int:
    """Record a tiered partition's new start offset with the controller, and return that offset. Raises ClusterError."""
    offset = partition.high_watermark if offset == HIGH_WATERMARK else offset
    if not 0 <= offset <= partition.high_watermark:
        raise ClusterError(
            ErrorCode.offset_out_of_range,
            f"{partition.tp}: offset {offset} is out of range; the high watermark is {partition.high_watermark}",
        )
    if offset > partition.kept_from:
        raise ClusterError(ErrorCode.request_timed_out, f"{partition.tp}: its delayed records are not moved and uploaded yet")
    if offset > partition.log_start_offset or (offset > 0 and partition.tier.recorded is None):
        request = TrimRemote(partition.topic_id, partition.tp.partition, partition.leader_epoch, offset)
        await services.controller.request(request, timeout_s=deadline - asyncio.get_running_loop().time())
        if partition.tier.recorded is None or partition.tier.recorded.start_offset < offset:
            raise ClusterError(ErrorCode.request_timed_out, f"{partition.tp}: this node has not received the new start yet")
    return offset


async def _wait_for_deletions(services: RecordServices, pending: list[RecordsDeletion], deadline: float) -> None:
    """Wait until each deletion has a result, or until the deadline."""
    if not pending:
        return
    unfinished = dict.fromkeys(pending)
    done = asyncio.Event()

    def check(deletion: RecordsDeletion) -> None:
        if deletion in unfinished and deletion.is_over():
            del unfinished[deletion]
            if not unfinished:
                done.set()

    checks = [(deletion.tp, lambda deletion=deletion: check(deletion)) for deletion in pending]
    waits = services.replicas.low_watermarks
    for tp, callback in checks:
        waits.add([tp], callback)
    try:
        async with asyncio.timeout_at(deadline):
            await done.wait()
    except TimeoutError:
        pass  # the unfinished deletions report REQUEST_TIMED_OUT
    finally:
        for tp, callback in checks:
            waits.remove([tp], callback)


def _check_policy(services: RecordServices, tp: TopicPartition) -> None:
    """Raise POLICY_VIOLATION if the topic is only compacted, as Kafka does: it must keep the last record of each key."""
    if topic_value(TOPIC_SETTINGS[CLEANUP_POLICY], services.image, tp.topic, services.config.broker_defaults) == "compact":
        raise ClusterError(ErrorCode.policy_violation, f"{tp}: {CLEANUP_POLICY} is compact, without delete")


API = Api(
    key=ApiKey.DELETE_RECORDS,
    versions=range(3),
    handle=handle_delete_records,
    permissions=(RequiredPermission(DELETE, TOPIC, "topics.name"),),
    audited=True,
    parts=parts("topics.partitions", "topics.partitions"),
)
