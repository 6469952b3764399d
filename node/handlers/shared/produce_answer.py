"""Waits until the batches of a Produce request are durable, and builds the response.

acks=all and acks=1 wait for the high watermark. In a topic with early acks, acks=1 waits only for this node's own flush. acks=0
waits for nothing and has no response.
"""

import asyncio
from collections.abc import Awaitable
from typing import Self
from uuid import UUID

from msgspec import Struct

from quorumlog.partitions.checks.topic_rules import RecordsRefused
from quorumlog.partitions.producers.unacknowledged import Successor
from quorumlog.security.client import Client
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.produce import ProducedPartition, ProducedTopic, ProduceResponse

from ...coordination.verifier import Verdict
from ...kafka.api import BadRequest
from ...kafka.large_requests import STRUCTS_AT_ONCE_MAX
from ...kafka.services import RecordServices
from ...kafka.waiting import Waiting
from .freshness import check_fresh
from .leader_hints import endpoints_of, leader_hint

ALL, LEADER, NONE = -1, 1, 0
TIMEOUT_MAX_S = 3600.0
LEADER_TIMEOUT_MIN_MS = 5_000  # Kafka ignores the timeout of acks=1, so a client may send one that is too short for a commit


class ProducedBatch(Struct):
    """The state of one partition's batch in a Produce request: its offsets and the wait for its durability, or its error.

    It keeps no bytes of the request.
    """

    tp: TopicPartition
    topic: tuple[str | None, UUID]  # the name and the id in the request; the name is None if the request uses ids
    is_pipelined: bool  # the batch directly follows one of the same connection that is not acknowledged
    successor: Successor | None  # identifies the batch to `UnacknowledgedBatches.on_settled`
    produced: ProducedPartition | None = None  # set by the append; sent only if `error` stays None
    error: ClusterError | None = None
    stored: asyncio.Future[None] | None = None  # completes when the batch is as durable as `acks` requires; None: no wait
    is_early: bool = False  # that wait ends before the commit


class PendingProduceResponse(Waiting[ProduceResponse | None]):
    """The pending response to one Produce request, which waits until the batches are as durable as `acks` requires.

    It does not keep the request, because many responses may wait and each request may be large.
    """

    __slots__ = ("_acks", "_client", "_expiry", "_services", "_timeout_ms", "_unchecked", "outcomes", "verdicts")

    def __init__(self, services: RecordServices, client: Client, *, acks: int, timeout_ms: int) -> None:
        super().__init__()
        self._services = services
        self._client = client
        self._acks = acks
        self._timeout_ms = max(timeout_ms, LEADER_TIMEOUT_MIN_MS) if acks == LEADER else timeout_ms
        self.outcomes: list[ProducedBatch] = []
        # Verifications of transactions. Each completes when the coordinator has responded, and its batch is appended or refused.
        self.verdicts: list[Verdict] = []
        self._unchecked: list[ProducedBatch] = []  # those whose waits `poll` has not seen end; the last one first
        self._expiry: asyncio.TimerHandle | None = None

    def respond(self) -> ProduceResponse | Awaitable[ProduceResponse | None] | None:
        """Return the Produce response if it is ready, otherwise an awaitable of it. With acks=0 the response is None.

        Raises BadRequest if a batch with acks=0 was refused.
        """
        if self.verdicts or len(self.outcomes) > STRUCTS_AT_ONCE_MAX:
            return self.wait_and_respond()
        self._begin_waiting()
        return self.poll()

    def poll(self) -> ProduceResponse | Self | None:
        """Return the response if no batch waits any more, otherwise this object."""
        if (stored := self._next_wait()) is not None:
            stored.add_done_callback(self.notify)
            return self
        return self._response() if self._settle() else None

    async def wait_and_respond(self) -> ProduceResponse | None:
        """Wait until all batches are verified and durable, or have failed, and return the response (None with acks=0)."""
        try:
            if self.verdicts:
                await asyncio.wait(self.verdicts)
            self._begin_waiting()
            while (stored := self._next_wait()) is not None:
                await asyncio.wait([stored])
        except BaseException:
            self.abandon()
            raise
        if not self._settle():
            return None
        return (
            await self._services.large_requests.run(self._response)
            if len(self.outcomes) > STRUCTS_AT_ONCE_MAX
            else self._response()
        )

    def abandon(self) -> None:
        """Cancel all waits of the request, because its response will not be sent, for example if the client has disconnected."""
        if self._expiry is not None:
            self._expiry.cancel()
        for verdict in self.verdicts:
            verdict.cancel()
        for outcome in self.outcomes:
            if outcome.stored is not None and not outcome.stored.cancel() and not outcome.stored.cancelled():
                outcome.stored.exception()  # or asyncio would report an error that was never retrieved

    # --- waiting

    def _begin_waiting(self) -> None:
        """Start the request's timeout, if a batch has to become durable. That includes one whose wait has failed already."""
        self._unchecked = [outcome for outcome in reversed(self.outcomes) if outcome.stored is not None]
        if self._unchecked:  # one timer per request: a timeout for each wait would cost a third of the whole response
            timeout_s = min(TIMEOUT_MAX_S, max(0.0, self._timeout_ms / 1000))
            self._expiry = asyncio.get_running_loop().call_later(timeout_s, self._expire)

    def _next_wait(self) -> asyncio.Future[None] | None:
        """Return the wait of a batch that is not durable yet, or None. The failures of ended waits go into the outcomes."""
        while self._unchecked:
            stored = self._unchecked[-1].stored
            assert stored is not None
            if not stored.done():
                return stored
            outcome = self._unchecked.pop()
            if isinstance(error := stored.exception(), ClusterError):
                outcome.error = error
        if self._expiry is not None:
            self._expiry.cancel()
            if self._acks == LEADER:
                self._check_still_leads()
        return None

    def _check_still_leads(self) -> None:
        """Refuse early acknowledgments if the sync has taken so long that another leader may have been elected."""
        try:
            check_fresh(self._services)
        except ClusterError as error:
            for outcome in self.outcomes:
                if outcome.is_early:
                    outcome.error = outcome.error or error

    def _expire(self) -> None:
        """Fail each batch that is still waiting for its acknowledgment with REQUEST_TIMED_OUT."""
        for outcome in self.outcomes:
            if outcome.stored is not None and not outcome.stored.done():
                reason = f"{outcome.tp}: stored here, but not acknowledged by all in sync within {self._timeout_ms} ms"
                outcome.stored.set_exception(ClusterError(ErrorCode.request_timed_out, reason))

    # --- responding

    def _settle(self) -> bool:
        """Count refused records, stop tracking the batches whose result is final, and return whether the client expects a
        response.

        Raises BadRequest if a batch with acks=0 was refused.
        """
        for outcome in self.outcomes:
            error = outcome.error
            if isinstance(error, RecordsRefused) and error.record_errors:
                self._services.writes.traffic.refused[outcome.tp.topic] += len(error.record_errors)
            if self._acks == NONE:
                if error is not None:  # the only way to notify a producer that expects no response
                    raise BadRequest(f"produce with acks=0 has failed: {error}")
            elif error is None or not error.code.retriable:
                name, topic_id = outcome.topic
                self._client.unacknowledged.on_settled((name or topic_id, outcome.tp.partition), outcome.successor)
        return self._acks != NONE

    def _response(self) -> ProduceResponse:
        """Build the Produce response from the outcomes of all partitions. Safe to call from a worker thread."""
        topics: dict[tuple[str | None, UUID], list[ProducedPartition]] = {}
        hints = []
        topic = None
        for outcome in self.outcomes:
            if outcome.topic is not topic:
                topic = outcome.topic
                partitions = topics.setdefault(topic, [])
            produced = outcome.produced if outcome.error is None else self._refusal(outcome.tp, outcome.error)
            assert produced is not None
            partitions.append(produced)
            if produced.current_leader is not None:
                hints.append(produced.current_leader)
        return ProduceResponse(
            tuple([ProducedTopic(*topic, tuple(partitions)) for topic, partitions in topics.items()]),
            node_endpoints=endpoints_of(self._services.image, self._client.listener, hints) if hints else (),
        )

    def _refusal(self, tp: TopicPartition, error: ClusterError) -> ProducedPartition:
        """Return the response entry for a partition whose batch failed, with a leader hint if another node leads."""
        # Never hint at this node: if two responses in a row redirect librdkafka away and back, it stays at the wrong node.
        hint = leader_hint(self._services.image, tp, error.code)
        return ProducedPartition(
            tp.partition,
            error_code=error.code,
            error_message=error.message,
            record_errors=error.record_errors if isinstance(error, RecordsRefused) else (),
            current_leader=None if hint is None or hint.leader_id == self._services.config.node_id else hint,
        )
