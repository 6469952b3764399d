"""The exactly-once consumer for asyncio services, built on aiokafka and SQLAlchemy's asynchronous engines and sessions.

    async def bill(connection, records):
        for record in records:
            await connection.execute(insert(invoices).values(json.loads(record.value)))

    async with once.AsyncConsumer("billing", ["orders"], engine, {"bootstrap_servers": "localhost:9092"}) as consumer:
        await consumer.run(bill)

A rebalance can happen while a transaction is awaited. Its claim then has an old epoch, so the database refuses it.
"""

import asyncio
import contextlib
import logging
import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from datetime import timedelta
from functools import partial
from typing import Any, Self

from aiokafka import AIOKafkaConsumer, ConsumerRebalanceListener, ConsumerRecord, TopicPartition
from aiokafka.errors import KafkaError, OffsetOutOfRangeError

from quorumlog.admin.errors import AdminError
from quorumlog.admin.records.history import StoredPosition
from quorumlog.admin.records.tombstones import PurgeInspector, holes_in
from quorumlog.clients.histories import admin_without_retries, outcomes_of
from quorumlog.clients.once import history_table, tables
from quorumlog.clients.once.async_settings import servers_of
from quorumlog.clients.once.base import (
    RECORDS_MAX,
    REMEMBER,
    RETRY_S,
    BaseConsumer,
    Errors,
    Interval,
    Start,
    Stop,
    collect_error,
    confirm_claims,
    gap_at,
    require_tombstones,
    with_fixed,
    with_harmless_purges,
)
from quorumlog.clients.once.django_orm import WriteGuard
from quorumlog.clients.once.errors import Fenced, suppress_transient_errors
from quorumlog.clients.once.event_ids import event_id_of, forget, is_first
from quorumlog.clients.once.ownership import Claim, Partition

REPORT_EVERY_S = 5.0
AsyncHandler = Callable[[Any, Sequence[ConsumerRecord]], Awaitable[object]]
log = logging.getLogger(__name__)


def settings_of(settings: Mapping[str, Any], group: str) -> dict[str, Any]:
    """Return the aiokafka settings with those that this consumer needs. Raises OnceError if the user's conflict with them."""
    required = {"group_id": group, "enable_auto_commit": False, "auto_offset_reset": "none"}
    return {"isolation_level": "read_committed", **with_fixed(settings, required)}


def position_after(claim: Claim, records: Sequence[ConsumerRecord]) -> StoredPosition:
    """Return the position after the last of these records, which were read in the leader epoch of the claim."""
    return claim.last_known._replace(offset=records[-1].offset + 1, epoch_offset=records[-1].offset + 1)


class AsyncConsumer(BaseConsumer, ConsumerRebalanceListener):  # type: ignore[misc]  # aiokafka has no types
    """An asyncio consumer that processes each record exactly once, by storing its offset in the handler's transaction.

    It awaits the handler with a database transaction and some records of one partition. `async with` opens and closes it.
    """

    _log = log

    def __init__(
        self,
        group: str,
        topics: Sequence[str],
        database: Any,
        settings: Mapping[str, Any],
        *,
        start: Start = "earliest",
        by_event_id: bool = False,
        remember: timedelta = REMEMBER,
        records_max: int = RECORDS_MAX,
        retry_s: float = RETRY_S,
        refuse_other_writes: bool | None = None,
    ) -> None:
        """Configure the consumer, without connecting yet.

        `database` is an AsyncEngine or an async_sessionmaker of SQLAlchemy, and `settings` are aiokafka's.

        The other arguments are those of `Consumer`.
        """
        super().__init__(group, start, by_event_id, remember, records_max, retry_s)
        self._write_guard = WriteGuard(refuses=refuse_other_writes is not False)
        self._topics = topics
        self._begin = database.begin
        self._settings = settings_of(settings, group)
        self._reported: dict[TopicPartition, int] = {}
        self._reporting = Interval(REPORT_EVERY_S)
        self._admin = admin_without_retries(servers) if (servers := servers_of(settings)) else None
        self._has_histories = self._admin is not None
        self._purges = PurgeInspector(self._admin) if self._admin else None
        if self._admin is None:
            log.warning("with this SASL mechanism, only once.Consumer notices that the cluster has lost records")

    async def __aenter__(self) -> Self:
        await self._prepare()
        self._consumer = AIOKafkaConsumer(**self._settings)
        self._consumer.subscribe(list(self._topics), listener=self)
        try:
            await self._consumer.start()
            if self._admin is not None:  # it learns all nodes, because the given ones may be down at the first assignment
                with contextlib.suppress(AdminError):
                    await asyncio.to_thread(self._admin.metadata, ())
        except BaseException:
            await self._consumer.stop()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._report(is_last=True)
        await self._consumer.stop()
        if self._admin is not None:
            self._admin.close()

    async def _prepare(self) -> None:
        """Create the tables if they are missing. Continue without histories if only their table is unusable."""
        if await self._error_of(tables.check) is None:
            return
        refusal = await self._error_of(tables.create_tables)
        if missing := await self._error_of(tables.offsets_of, ""):
            raise refusal or missing
        if missing := await self._error_of(tables.check):
            self._has_histories = False
            log.warning(history_table.MISSING, refusal or missing)

    async def _error_of(self, function: Callable[..., object], *arguments: object) -> Exception | None:
        """Run a function in a transaction, and return its exception, or None if it succeeds."""
        try:
            await self._in_transaction(function, *arguments)
        except Exception as error:  # drivers have different errors for a missing table
            return error
        return None

    async def run(self, handle: AsyncHandler, stop: Stop | None = None) -> None:
        """Process records until `stop` is set. Errors of `handle` are raised after their transaction was rolled back."""
        while stop is None or not stop.is_set():
            await self.step(handle)

    async def step(self, handle: AsyncHandler, timeout_s: float = 1.0) -> int:
        """Wait up to `timeout_s` for records, and process them in one transaction per partition.

        Return the number of records whose transactions were committed.
        """
        await self._notice_moves()
        await self._claim_again()
        try:
            fetched = await self._consumer.getmany(timeout_ms=int(timeout_s * 1000), max_records=self._records_max)
        except OffsetOutOfRangeError as error:
            [(tp, offset), *_] = error.args[0].items()
            self._set_aside((*tp,))
            starts = await self._consumer.beginning_offsets([tp])
            ends = await self._consumer.end_offsets([tp])
            raise gap_at((*tp,), offset, start=starts[tp], end=ends[tp]) from error
        # A rebalance can happen while a transaction is awaited. The claims are those of the time at which the records were read.
        waiting = {(*tp,): (self._ownership.claim_of((*tp,)), records) for tp, records in fetched.items()}
        count = 0
        try:
            self._raise_failure()
            for partition in sorted(await self._in_same_epoch(waiting)):
                claim, records = waiting[partition]
                assert claim is not None
                count += await self._process(claim, records, handle)
                del waiting[partition]
            await self._report()
            await self._forget()
        finally:
            for partition, (claim, _) in waiting.items():  # after an error or an election. They are claimed and read again
                if claim is not None and self._ownership.claim_of(partition) == claim:
                    self._set_aside(partition)
        return count

    async def _process(self, claim: Claim, records: Sequence[ConsumerRecord], handle: AsyncHandler) -> int:
        """Handle one partition's records and store its offset in one transaction. Return their number, or 0 after a rollback."""
        position = position_after(claim, records)
        next_offset = position.offset
        try:
            if len(records) < next_offset - claim.offset:
                holes = holes_in(range(claim.offset, next_offset), ((record.offset, record.timestamp) for record in records))
                await asyncio.to_thread(require_tombstones, claim, holes, self._purges)
            async with self._begin() as target:
                await target.run_sync(tables.advance, self._group, claim, next_offset)
                if self._has_histories:
                    await target.run_sync(history_table.store, self._group, claim.with_position(position), next_offset)
                if new_records := [record for record in records if await self._is_new(target, record)]:
                    async with self._write_guard.watching_async():
                        await handle(target, new_records)
                    await target.run_sync(tables.check_advanced, self._group, claim.partition, next_offset)
        except Exception as error:
            if not isinstance(error, Fenced) or self._ownership.claim_of(claim.partition) == claim:
                self._on_error(claim.partition, error)
            return 0
        if self._ownership.claim_of(claim.partition) == claim:
            self._ownership.on_processed(claim.partition, next_offset, position)
            self._reported[TopicPartition(*claim.partition)] = next_offset
        return len(records)

    async def _is_new(self, target: Any, record: ConsumerRecord) -> bool:
        event_id = event_id_of(record.headers) if self._by_event_id else None
        return event_id is None or await target.run_sync(is_first, self._group, event_id)

    def _set_aside(self, partition: Partition) -> float:
        if TopicPartition(*partition) not in self._consumer.assignment():
            self._ownership.on_revoked(partition)
            return 0.0
        self._consumer.pause(TopicPartition(*partition))
        return self._ownership.on_failed(partition, time.monotonic())

    async def _notice_moves(self) -> None:
        """Periodically read the stored offsets, to detect those that `move_to` has changed."""
        if self._moves.has_passed():
            with suppress_transient_errors():
                self._ownership.on_offsets(await self._in_transaction(tables.offsets_of, self._group), time.monotonic())

    async def _claim_again(self) -> None:
        for partition, error in (await self._claim_all(self._ownership.due(time.monotonic()))).items():
            self._on_error(partition, error)

    async def _claim_all(self, partitions: Iterable[Partition]) -> Errors:
        """Claim partitions in the database, and continue with those whose positions the cluster confirms."""
        stored = {}
        errors = Errors()
        for partition in partitions:
            with collect_error(errors, partition):
                stored[partition] = await self._claim(partition)
        claims, unconfirmed = await self._confirmed(stored)
        for partition, confirmed in claims.items():
            with collect_error(errors, partition):
                claim = await asyncio.to_thread(with_harmless_purges, stored[partition], confirmed, self._purges)
                if self._has_histories and claim != stored[partition]:
                    await self._in_transaction(tables.store_confirmed, self._group, claim)
                self._continue(claim)
        return errors | unconfirmed

    async def _confirmed(self, claims: dict[Partition, Claim]) -> tuple[dict[Partition, Claim], Errors]:
        if self._admin is None or not claims:
            return claims, {}
        return await asyncio.to_thread(confirm_claims, claims.values(), partial(outcomes_of, self._admin))

    async def _in_same_epoch(self, waiting: Mapping[Partition, tuple[Claim | None, Sequence[ConsumerRecord]]]) -> set[Partition]:
        """Return the partitions whose leaders still have the topic id and epoch of the claim, and so have sent these records."""
        read = {
            partition: claim.with_position(position_after(claim, records))
            for partition, (claim, records) in waiting.items()
            if claim
        }
        claims, _ = await self._confirmed(read)
        return {partition for partition, claim in claims.items() if claim == read[partition]}

    def _continue(self, claim: Claim) -> None:
        """Resume reading a claimed partition at its offset, or forget it if it is no longer assigned."""
        partition = TopicPartition(*claim.partition)
        if partition in self._consumer.assignment():
            self._consumer.seek(partition, claim.offset)
            self._consumer.resume(partition)
            self._ownership.on_claimed(claim)
            self._reported[partition] = claim.offset  # also if it has no new records
        else:
            self._ownership.on_revoked(claim.partition)

    async def _claim(self, partition: Partition) -> Claim:
        if claim := await self._in_transaction(tables.claim, self._group, partition, self._has_histories):
            return claim
        if self._start == "latest" and not await self._in_transaction(tables.has_begun, self._group, partition[0]):
            await self._begin_at_the_ends(partition[0])
        [first] = (await self._consumer.beginning_offsets([TopicPartition(*partition)])).values()
        return await self._in_transaction(tables.begin_at, self._group, partition, first, self._has_histories)

    async def _begin_at_the_ends(self, topic: str) -> None:
        """Store the current end offsets as the starting point of a topic's partitions.

        This is done once for the whole topic: a partition that is added later has only newer records.
        """
        with self._requesting_ends(topic):
            numbers = self._consumer.partitions_for_topic(topic)
            if not numbers:
                raise KafkaError(f"the partitions of topic {topic} are not known yet")
            ends = await self._consumer.end_offsets([TopicPartition(topic, number) for number in numbers])
        await self._in_transaction(tables.begin_topic, self._group, topic, {tp.partition: end for tp, end in ends.items()})

    async def _in_transaction[Result](self, function: Callable[..., Result], *arguments: Any) -> Result:
        async with self._begin() as target:
            result: Result = await target.run_sync(function, *arguments)
            return result

    async def on_partitions_assigned(self, assigned: Collection[TopicPartition]) -> None:
        """Claim newly assigned partitions in the database, and read each from its stored offset. aiokafka calls this.

        A partition stays paused until it is claimed.
        """
        for tp in assigned:
            self._consumer.seek(tp, 0)
            self._consumer.pause(tp)
        for partition, error in (await self._claim_all((*tp,) for tp in assigned)).items():  # aiokafka would only log them
            self._on_unclaimed(partition, error)

    async def on_partitions_revoked(self, revoked: Collection[TopicPartition]) -> None:
        """Forget the claims of revoked partitions. aiokafka calls this."""
        for tp in revoked:
            self._ownership.on_revoked((*tp,))
            self._reported.pop(tp, None)

    async def _report(self, *, is_last: bool = False) -> None:
        """Periodically commit the offsets to the Kafka group, so that tools can show its lag. The consumer never reads them."""
        if self._reported and (is_last or self._reporting.has_passed()):
            offsets = self._reported
            self._reported = {}
            with contextlib.suppress(KafkaError):
                await self._consumer.commit({partition: (offset, self._note) for partition, offset in offsets.items()})

    async def _forget(self) -> None:
        """Periodically delete the event ids that are older than `remember`."""
        if self._by_event_id and self._forgetting.has_passed():
            with suppress_transient_errors():
                await self._in_transaction(forget, self._group, self._remember)
