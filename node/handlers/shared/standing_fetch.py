"""Serves a consumer that keeps up: its repeated Fetch is a standing subscription, which a commit answers from memory.

    a request   -> only the partitions that it has moved are looked at -> it waits, without a task
    a commit    -> the partition wakes the subscription -> PartitionReader.read_tail -> the response

The subscription is a fetch session, or the last request of a connection without one (`node/kafka/watched.py`). It stores no
decision: each read applies the rules of `fetch_rules.py`, and the dispatcher applies the quotas to each response. For all that
is unusual, such as an error, a transaction, or records that are not in memory, the request continues as an ordinary `Fetch`.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Self

from quorumlog.partitions.results import ReadResult
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.fetch import READ_COMMITTED, FetchedPartition, FetchRequest, FetchResponse

from ...kafka.api import Call
from ...kafka.memory.responses import SMALL_BYTES
from ...kafka.services import RecordServices
from ...kafka.waiting import Waiting
from ...kafka.watched import WantedPartition, WatchedPartitions
from .fetch_rules import apply_acl_changes, readable_partition, response_bytes_max, wait_max_s

CHANGED_MAX = 100  # partitions; more are read with pauses, if necessary

# Serves the request as an ordinary fetch that has waited for so many seconds.
Ordinary = Callable[[float], FetchResponse | Awaitable[FetchResponse]]


class StandingFetch(Waiting[FetchResponse]):
    """One Fetch request that any record satisfies, and whose partitions are all known from earlier requests."""

    __slots__ = ("_began_at", "_call", "_epoch", "_is_over", "_is_woken", "_ordinary", "_services", "_timer", "_watched")

    def __init__(
        self, services: RecordServices, call: Call[FetchRequest], watched: WatchedPartitions, ordinary: Ordinary
    ) -> None:
        super().__init__()
        self._services = services
        self._call = call
        self._watched = watched
        self._epoch = watched.epoch
        self._ordinary = ordinary
        self._began_at = services.clock.now()
        self._timer: asyncio.TimerHandle | None = None
        self._is_over = call.message.max_wait_ms <= 0
        self._is_woken = False

    def poll(self) -> FetchResponse | Awaitable[FetchResponse] | Self:
        self._is_woken = False
        try:
            reads = self._read_changed()
        except ClusterError:
            reads = None  # the ordinary fetch meets the same error, reports it, and audits a denial
        if reads is None:
            self.abandon()
            return self._ordinary(self._services.clock.now() - self._began_at)
        if self._is_over or any(result.size for result in reads.values()):
            self.abandon()
            return self._respond(reads)
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(wait_max_s(self._call.message), self._on_timeout)
            self._watched.subscribe(self._on_change)
        return self

    def abandon(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._watched.unsubscribe(self._on_change)

    def _on_change(self) -> None:
        if not self._is_woken:
            self._is_woken = True
            asyncio.get_running_loop().call_soon(self.notify)

    def _on_timeout(self) -> None:
        self._is_over = True
        self.notify()

    def _read_changed(self) -> dict[WantedPartition, ReadResult] | None:
        """Read the partitions that may have changed, and return those that belong in the response.

        Return None if one needs an ordinary read. Raises ClusterError if the request breaks a rule.
        """
        services = self._services
        watched = self._watched
        apply_acl_changes(services, watched)
        if watched.epoch != self._epoch or not watched.is_open or watched.changed_count > CHANGED_MAX:
            return None
        reads = {}
        client = self._call.client
        is_committed = self._call.message.isolation_level == READ_COMMITTED
        free_bytes = max(SMALL_BYTES, services.responses.room(client))  # a small response never waits for memory
        room = min(response_bytes_max(services, self._call), free_bytes)
        for item in watched.changed:
            if item.watched is None:
                return None
            wanted = item.wanted
            partition = readable_partition(services, client, item, item.watched, audits_denial=False)
            result = partition.reader.read_tail(
                wanted.fetch_offset,
                max_bytes=min(room, wanted.partition_max_bytes),
                leader_epoch=wanted.current_leader_epoch,
                last_fetched_epoch=wanted.last_fetched_epoch,
                isolation_committed=is_committed,
            )
            if result is None:
                return None
            if result.size or not watched.note_idle(item, self._fetched(item, result)):
                reads[item] = result
                room -= result.size
        return reads

    def _respond(self, reads: dict[WantedPartition, ReadResult]) -> FetchResponse:
        bytes_out = self._services.writes.traffic.bytes_out
        answers = {}
        for item, result in reads.items():
            answers[item] = self._fetched(item, result)
            if result.size and item.watched is not None:
                bytes_out[item.watched.topic] += result.size
        return self._watched.respond_at_end(answers)

    def _fetched(self, item: WantedPartition, result: ReadResult) -> FetchedPartition:
        return FetchedPartition(
            item.wanted.partition,
            0,
            result.high_watermark,
            result.last_stable_offset,
            result.log_start_offset,
            result.buffers,
            () if self._call.message.isolation_level == READ_COMMITTED else None,
        )
