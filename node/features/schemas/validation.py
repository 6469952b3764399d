"""Validates the batches for topics with `quorumlog.schema.validation` before they are appended.

    examine        -> BatchValidation.run: a small batch with cached schemas is finished here
    examine_slowly -> (thread) BatchValidation.run -> lookups at the leader of `_schemas` -> (thread) BatchValidation.run -> ...

This node caches the schemas of the records that it has received. It never refuses a record because of the cache alone, since the
schema may have been registered a millisecond ago: it requests the current state first. If the registry does not respond, the
client gets a retriable error. Every `REFRESH_S`, the node refreshes the whole cache, because schemas can be deleted.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import replace

from quorumlog.host.ports import Clock
from quorumlog.partitions.checks.admission import admitted_bytes_max
from quorumlog.partitions.checks.inspection import InspectedBatch
from quorumlog.partitions.checks.topic_rules import RecordsRefused
from quorumlog.partitions.partition import Partition
from quorumlog.registry.exchange import QUESTION, RegistryRequest, RegistryResponse
from quorumlog.registry.parsed import Effort, TooMuchWork
from quorumlog.registry.validation.examination import BatchValidation
from quorumlog.registry.validation.facts import KnownSchemas, SchemaQuery, read_answer
from quorumlog.registry.validation.rules import rules_of
from quorumlog.wire.batches import BatchError
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.produce import RecordError

from ...leading.write import WriteStep
from ...tasks import wait_at_most

logger = logging.getLogger(__name__)

OK = 200  # the HTTP status
AT_ONCE_UNITS = 2_000  # of `Effort`: the work that may block the event loop
AT_ONCE_RECORDS_MAX = 500  # more would probably use up those units, and be checked again in a thread
UNITS_MAX = 3_000_000  # of `Effort`: the work that a thread may do for one batch
AT_ONCE_BYTES_MAX = 1 << 20  # decompressed
PART_BYTES_MAX = 1 << 20  # of a key or value; more if `max.message.bytes` is higher. Decoded data take up to 50 times as much
ANSWER_WITHIN_S = 2.0  # the client waits, also with its batches for other topics
REFRESH_S = 30.0
REPORT_S = 10.0  # between two log lines about refused records. Most clients do not show the reason to their users
REMEMBERED_MAX = 2_000  # cached schemas, and cached subjects
TEXTS_MAX = 8 << 20  # characters in the texts of the cached schemas

RunInThread = Callable[[Callable[[], None]], Awaitable[None]]


class SchemaChecks(WriteStep):
    """The write step that validates produced records against their schemas, with a cache of the registry's schemas.

    The feature `Schemas` owns it.
    """

    def __init__(
        self, serve: Callable[[RegistryRequest], Awaitable[RegistryResponse]], clock: Clock, run_in_thread: RunInThread
    ) -> None:
        """Create the step with an empty cache. `serve` sends a request to the schema registry."""
        self._serve = serve
        self._clock = clock
        self._run_in_thread = run_in_thread
        self._known = KnownSchemas()  # only of schemas that exist
        self._question = SchemaQuery()  # the lookups for the next request, whose result goes to `_waiting`
        self._waiting: list[asyncio.Future[KnownSchemas | None]] = []
        self._has_question = asyncio.Event()
        self._report_at = 0.0

    # --- for produced batches

    def examine(self, partition: Partition, batch: InspectedBatch) -> InspectedBatch | None:
        """Validate a batch on the event loop with cached schemas, and return it, with a refusal if a record is invalid.

        Return None if the batch needs `examine_slowly`, because it takes too much work or needs a lookup.
        """
        if batch.refusal is not None:
            return batch
        if batch.header.record_count > AT_ONCE_RECORDS_MAX:
            return None
        try:
            examination = self._examination(partition, batch, decompressed_bytes_max=AT_ONCE_BYTES_MAX)
            examination.run(Effort(AT_ONCE_UNITS), may_parse=False)
        except BatchError, TooMuchWork:
            return None
        return None if examination.question else self._judged(partition, batch, examination)

    async def examine_slowly(self, partition: Partition, batch: InspectedBatch) -> InspectedBatch:
        """Validate a batch in a worker thread, and look up missing schemas in the registry.

        The returned batch has a refusal if a record is invalid, or if the registry does not respond in time.
        """
        if batch.refusal is not None:
            return batch
        bytes_max = admitted_bytes_max(batch.config, partition.settings)
        examination = self._examination(partition, batch, decompressed_bytes_max=bytes_max)
        deadline = self._clock.now() + ANSWER_WITHIN_S
        while True:
            try:
                await self._run_in_thread(lambda: _examine(examination))
            except BatchError as error:
                return replace(batch, refusal=ClusterError(ErrorCode.invalid_record, f"{partition.tp}: {error}"))
            if not examination.question:
                return self._judged(partition, batch, examination)
            facts = await self._look_up(examination.question, deadline - self._clock.now())
            if facts is None:
                reason = f"{partition.tp}: the schema registry does not respond, and the batch has schemas that are new here"
                return replace(batch, refusal=ClusterError(ErrorCode.not_enough_replicas, reason))
            examination.learn(facts)

    def _examination(self, partition: Partition, batch: InspectedBatch, *, decompressed_bytes_max: int) -> BatchValidation:
        return BatchValidation(
            batch.records,
            batch.header,
            rules_of(partition.tp.topic, batch.config),
            self._known,
            part_bytes_max=max(PART_BYTES_MAX, batch.config.max_message_bytes),
            decompressed_bytes_max=decompressed_bytes_max,
            exempt=() if batch.split is None else batch.split.cancellations,  # no consumer gets them
        )

    def _judged(self, partition: Partition, batch: InspectedBatch, examination: BatchValidation) -> InspectedBatch:
        """Return the batch, with a refusal if the finished examination has found errors. Log a refusal now and then."""
        if not examination.errors:
            return batch
        refusal = RecordsRefused.of(partition.tp, ErrorCode.invalid_record, tuple(examination.errors))
        if self._clock.now() >= self._report_at:
            self._report_at = self._clock.now() + REPORT_S
            logger.warning("a batch is refused because of its schemas: %s", refusal)
        return replace(batch, refusal=refusal)

    # --- questions to the leader of `_schemas`

    async def _look_up(self, question: SchemaQuery, timeout_s: float) -> KnownSchemas | None:
        """Queue a lookup of schemas for the next request to the registry, and wait for the result.

        The result never comes from a request that was sent before this call. Return None if there is none in time.
        """
        if len(self._question.schemas) > REMEMBERED_MAX:
            return None  # the registry has not responded for a while
        answer: asyncio.Future[KnownSchemas | None] = asyncio.get_running_loop().create_future()
        self._question.add(question)
        self._waiting.append(answer)
        self._has_question.set()
        try:
            async with asyncio.timeout(max(0.0, timeout_s)):
                return await answer
        except TimeoutError:
            return None

    async def run(self) -> None:
        """Send the queued lookups of all waiting batches to the registry, one request at a time, until cancelled.

        Every `REFRESH_S`, the request also refreshes the cache.
        """
        refresh_at = self._clock.now() + REFRESH_S
        while True:
            has_question = await wait_at_most(self._has_question, max(0.0, refresh_at - self._clock.now()))
            self._has_question.clear()
            question, self._question = self._question, SchemaQuery()
            waiting, self._waiting = self._waiting, []
            if not has_question or self._clock.now() >= refresh_at:
                refresh_at = self._clock.now() + REFRESH_S
                question.add(self._refresh_question(question))
            if not question:
                continue
            facts = await self._request(question)
            for answer in waiting:
                if not answer.done():
                    answer.set_result(facts)

    def _refresh_question(self, question: SchemaQuery) -> SchemaQuery:
        """Return a lookup of all cached schemas and subjects. For a schema that `question` has too, its entry is kept."""
        schemas = {name: fact.guid for name, fact in self._known.schemas.items() if fact is not None}
        return SchemaQuery(schemas | question.schemas, dict.fromkeys(self._known.subjects))

    async def _request(self, question: SchemaQuery) -> KnownSchemas | None:
        """Send a lookup to the registry, and cache and return the result. If it fails, return None and keep the cache."""
        answer = await self._serve(RegistryRequest(QUESTION, "", body=question.encode()))
        if answer.status != OK:
            logger.warning("the schema registry does not respond: %s", answer.body.decode(errors="replace")[:200])
            return None
        facts = read_answer(answer.body, self._known.schemas)
        self._remember(facts)
        return facts

    def _remember(self, facts: KnownSchemas) -> None:
        """Update the cache with the registry's facts, drop schemas that no longer exist, and evict the oldest entries."""
        schemas = self._known.schemas
        subjects = self._known.subjects
        schemas.update(facts.schemas)
        for name in [name for name, fact in facts.schemas.items() if fact is None]:
            del schemas[name]
        subjects.update(facts.subjects)
        text_size = sum(fact.size for fact in schemas.values() if fact is not None)
        while len(schemas) > REMEMBERED_MAX or text_size > TEXTS_MAX:
            fact = schemas.pop(next(iter(schemas)))
            text_size -= 0 if fact is None else fact.size
        while len(subjects) > REMEMBERED_MAX:
            del subjects[next(iter(subjects))]


def _examine(examination: BatchValidation) -> None:
    """Run an examination with the full work limit, and record an error in it if it exceeds the limit.

    Runs in a worker thread. Raises BatchError.
    """
    try:
        examination.run(Effort(UNITS_MAX), may_parse=True)
    except TooMuchWork:
        examination.question = SchemaQuery()
        examination.errors.append(RecordError(examination.index, "To check the records up to this one takes too long."))
