"""Writes the dead-letter records of share partitions (KIP-1191).

    the record is stored as archiving -> it is read -> its dead-letter record is committed -> the record is finished

A record stays unfinished as long as its dead-letter record cannot be written. After a failover between the last two steps, the
dead-letter record is written again.
"""

import logging
from contextlib import suppress
from dataclasses import replace

from quorumlog.coordinators.deliveries.dead_letters import DeadLetterOrigin, build_dead_letter
from quorumlog.coordinators.deliveries.deliveries import DeliveryState
from quorumlog.coordinators.deliveries.ranges import RangeMap, spans_of
from quorumlog.coordinators.deliveries.states import DeadLetterPending
from quorumlog.host.ports import PeerGone
from quorumlog.host.sleep import sleep
from quorumlog.host.waiting import pause_after
from quorumlog.metadata.configs.dead_letters import why_unusable
from quorumlog.metadata.configs.share import TAKES_DEAD_LETTERS
from quorumlog.metadata.features.conflicts import needed_settings
from quorumlog.metadata.features.shares import DEAD_LETTERS
from quorumlog.metadata.requests import ConfigEntry, NewTopic
from quorumlog.security.dead_letters import why_copies_are_denied
from quorumlog.wire.batches import BatchError
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import Offset, TopicPartition
from quorumlog.wire.records.record import Record, build_batch, records_at

from ..feature import NodeParts
from .share_partition import SharePartition

logger = logging.getLogger(__name__)

BATCH_RECORDS_MAX = 500
BATCH_BYTES = 256 << 10  # the record that reaches this size is the last of its batch
PAUSE_MIN_S = 0.05
PAUSE_MAX_S = 2.0
FAILURES_UNTIL_LOGGED = 5  # a failover of the topic's leader is not worth an error


class DeadLetters:
    """The writer that appends a dead-letter record for each failed record, and then marks the failed record as finished.

    `ShareGroupService` owns it. Each share partition with archiving records has one task here.
    """

    def __init__(self, parts: NodeParts) -> None:
        self._authorizer = parts.authorizer
        self._forwarder = parts.forwarder
        self._topic_auto_creator = parts.topic_auto_creator
        self._broker_defaults = parts.config.broker_defaults
        self._cluster = parts.leading.cluster
        self._clock = parts.leading.agreed_clock  # retention would delete early what a slow clock has stamped
        self._tasks = parts.leading.tasks
        self._writing: set[SharePartition] = set()

    def write(self, share: SharePartition) -> None:
        """Start a task that writes the share partition's pending dead-letter records, unless one is running."""
        if share not in self._writing:
            self._writing.add(share)
            self._tasks.spawn(self._write_all(share), f"dead-letter records of {share.partition.tp}")

    async def _write_all(self, share: SharePartition) -> None:
        """Write dead-letter records in batches until the share partition has no archiving record. Retry failures with backoff."""
        failures = 0
        while (deliveries := share.deliveries) is not None and deliveries.archiving.size:
            chosen = _first_of(deliveries.archiving)
            if await share.wait_stored() is not None:  # or a failover could redeliver a record that is dead-lettered
                break
            try:
                written = await self._write_some(share, chosen, deliveries)
            except (ClusterError, PeerGone) as error:
                failures = failures + 1
                share.dead_letter_problem = str(error)
                if failures == FAILURES_UNTIL_LOGGED:
                    logger.error("%s: dead-letter records of group %r wait: %s", share.partition.tp, share.group_id, error)
                await sleep(pause_after(failures, first_s=PAUSE_MIN_S, max_s=PAUSE_MAX_S))
                continue
            failures = 0
            share.dead_letter_problem = ""
            for first, end in spans_of(written):
                deliveries.on_archived(first, end)
            share.on_changed()
        self._writing.remove(share)

    async def _write_some(
        self, share: SharePartition, chosen: dict[Offset, DeadLetterPending], deliveries: DeliveryState
    ) -> list[Offset]:
        """Append one batch of dead-letter records for the chosen offsets, and return the offsets that can now be finished.

        Raises ClusterError and PeerGone.
        """
        config = share.config
        partition = share.partition
        if not config.errors_deadletterqueue_topic_name:  # the operator has removed the setting
            return list(chosen)
        if config.errors_deadletterqueue_topic_name == partition.tp.topic:  # each dead-letter record would cause another
            return list(chosen)
        target = self._target(config.errors_deadletterqueue_topic_name, partition.tp.partition)
        origin = DeadLetterOrigin(
            share.group_id,
            partition.tp,
            partition.topic_id,
            config.errors_deadletterqueue_copy_record_enable,
            deliveries.position_id,
        )
        if origin.copies_records and (reason := why_copies_are_denied(self._authorizer, share.group_id, partition.tp.topic)):
            raise ClusterError(ErrorCode.topic_authorization_failed, reason)
        records = await _records(share, list(chosen)) if origin.copies_records else dict.fromkeys(chosen)
        wall_ms = self._clock.wall_ms()
        epoch_at = partition.reader.epoch_at
        replays_of = deliveries.replays_of
        letters = [
            build_dead_letter(
                origin, offset, chosen[offset], record, leader_epoch=epoch_at(offset), replays=replays_of(offset), wall_ms=wall_ms
            )
            for offset, record in records.items()
        ]
        await self._forwarder.append(target, build_batch([replace(record, offset=index) for index, record in enumerate(letters)]))
        return list(records)

    def _target(self, topic: str, source_partition: int) -> TopicPartition:
        """Return the partition of the dead-letter topic that takes the records of `source_partition`.

        Raises ClusterError if the topic is unusable, or if it is missing; its creation is then requested.
        """
        image = self._cluster.image
        if (problem := why_unusable(image, topic, self._broker_defaults)) is not None:
            raise ClusterError(ErrorCode.invalid_config, f"topic {topic} cannot take them: {problem}")
        if topic not in image.topics:
            settings = needed_settings(DEAD_LETTERS) | {TAKES_DEAD_LETTERS: "true"}
            self._topic_auto_creator.create([NewTopic(topic, configs=tuple(ConfigEntry(*pair) for pair in settings.items()))])
            raise ClusterError(ErrorCode.unknown_topic_or_partition, f"topic {topic} is being created")
        return TopicPartition(topic, source_partition % len(image.topics[topic].partitions))


def _first_of(archiving: RangeMap[DeadLetterPending]) -> dict[Offset, DeadLetterPending]:
    """Return the first archiving offsets, as many as fit into one batch, each with the cause of its failure."""
    chosen: dict[Offset, DeadLetterPending] = {}
    reasons_size = 0
    for first, end, failure in archiving:
        for offset in range(first, end):
            chosen[offset] = failure
            reasons_size += len(failure.reason) + len(failure.traceback)
            if len(chosen) == BATCH_RECORDS_MAX or reasons_size >= BATCH_BYTES:
                return chosen
    return chosen


async def _records(share: SharePartition, offsets: list[Offset]) -> dict[Offset, Record | None]:
    """Read the original records at these offsets, as many as fit into one batch of dead-letter records.

    An offset maps to None if retention or compaction has removed its record, or if the record is invalid.
    """
    records: dict[Offset, Record] = {}
    wanted = set(offsets)
    size = 0
    bytes_max = share.partition.settings.decompressed_bytes_max
    async for batch, header in share.reader.batches_with(spans_of(offsets)):
        with suppress(BatchError):
            for record in records_at(batch, header, wanted, decompressed_bytes_max=bytes_max):
                records[record.offset] = record
                size += sum(len(part or b"") for pair in ((record.key, record.value), *record.headers) for part in pair)
                if size >= BATCH_BYTES:
                    return {offset: records.get(offset) for offset in offsets if offset <= record.offset}
    return {offset: records.get(offset) for offset in offsets}
