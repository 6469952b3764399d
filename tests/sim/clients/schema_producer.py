"""A simulated producer that registers schemas and uses them immediately on a topic with schema validation.

Some batches contain a record that must be refused. Their keys mark them, so the log shows whether one was stored.

A few records use the next schema id, which may not be assigned yet. A node may accept or refuse such a record, but must not cache
that the schema is missing.
"""

import asyncio
import json
import random
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any

from quorumlog.registry.exchange import RegistryRequest, RegistryResponse
from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch
from tests.sim.invariants.sight import Violation

from .client import Client
from .connection import CREATE_TOPICS, is_retriable

TOPIC, PARTITIONS = "validated", 2
OWN, FOREIGN = f"{TOPIC}-value", "foreign-value"  # subjects
VALID, INVALID = b"valid", b"invalid"  # keys
UNKNOWN_ID = 1_000_000
PAUSE_S = (0.0, 0.3)
REGISTERS, SHARES, SENDS_INVALID, GUESSES = 0.4, 0.3, 0.4, 0.2  # how often
SETTINGS = {"quorumlog.schema.validation": "payload", "min.insync.replicas": "1"}

Ask = Callable[[RegistryRequest], Awaitable[RegistryResponse | None]]


class SchemaProducer:
    """A simulated producer that sends valid and invalid records, and checks which ones schema validation refuses.

    All producers share `ids`, which maps each subject to its schema ids and their data sizes. The simulation owns the producer.
    """

    def __init__(
        self, client: Client, rng: random.Random, ask: Ask, ids: dict[str, dict[int, int]], counts: Counter[str]
    ) -> None:
        self._client, self._rng, self._ask, self._ids, self._counts = client, rng, ask, ids, counts

    async def run(self, until: float, replicas: int) -> None:
        """Create the topic, and then register schemas and send batches until the time `until`.

        Each batch is retried without a timeout, so all valid batches are eventually stored.
        """
        await self._create(replicas)
        while self._client.now() < until:
            await asyncio.sleep(self._rng.uniform(*PAUSE_S))
            if self._rng.random() < REGISTERS or not self._ids[OWN]:
                await self._register(self._rng.choice((OWN, OWN, FOREIGN)))
            elif self._rng.random() < SHARES:
                await self._share()
            if self._ids[OWN]:
                await (self._guess() if self._rng.random() < GUESSES else self._send())
        await self._client.close()

    async def _create(self, replicas: int) -> None:
        configs = [{"name": name, "value": value} for name, value in SETTINGS.items()]
        topic = {"name": TOPIC, "num_partitions": PARTITIONS, "replication_factor": replicas, "configs": configs}
        while True:
            answer = await self._request(CREATE_TOPICS, {"topics": [topic], "timeout_ms": 1_000})
            if answer is not None and answer.topics[0].error_code in (ErrorCode.none, ErrorCode.topic_already_exists):
                return
            await asyncio.sleep(self._client.backoff_s())

    async def _register(self, subject: str, name: str = "") -> int | None:
        """Register an Avro `fixed` schema under the subject, and return its id, or None if the request fails.

        Any data of the right size is valid for such a schema.
        """
        size = len(name) or self._rng.randrange(1, 100)
        text = json.dumps({"type": "fixed", "name": name or f"{subject[0]}{size}", "size": size})
        path = f"/subjects/{subject}/versions"
        answer = await self._ask(RegistryRequest("POST", path, "force=true", body=json.dumps({"schema": text}).encode()))
        if answer is None or answer.status != 200:
            return None
        schema_id = int(json.loads(answer.body)["id"])
        if not name or subject == OWN:
            self._ids[subject][schema_id] = size
        return schema_id

    async def _share(self) -> None:
        """Register a schema for another topic, send a record with it prematurely, and then register it for this topic."""
        name = "s" * self._rng.randrange(1, 100)
        schema_id = await self._register(FOREIGN, name)
        if schema_id is not None:
            await self._deliver([Record(0, 0, VALID, _value(schema_id, len(name)))], None)
            await self._register(OWN, name)

    # --- sending

    async def _guess(self) -> None:
        next_id = max(*self._ids[OWN], *self._ids[FOREIGN], 0) + 1
        await self._deliver([Record(0, 0, VALID, _value(next_id, 1))], None)

    async def _send(self) -> None:
        count = self._rng.randrange(1, 4)
        invalid = {self._rng.randrange(count)} if self._rng.random() < SENDS_INVALID else set[int]()
        records = [Record(index, 0, INVALID if invalid else VALID, self._value(index in invalid)) for index in range(count)]
        await self._deliver(records, invalid)

    async def _deliver(self, records: list[Record], invalid: set[int] | None) -> None:
        """Send one batch, and retry until it is accepted or definitively refused.

        `invalid` holds the indexes of the records that must be refused, or is None if either outcome is allowed.
        """
        batch = build_batch(records, compression=self._rng.choice((Compression.NONE, Compression.ZSTD)))
        partition = self._rng.randrange(PARTITIONS)
        topics = [{"name": TOPIC, "partition_data": [{"index": partition, "records": batch}]}]
        while True:
            leader = self._client.leader(TOPIC, partition)
            body = {"acks": -1, "timeout_ms": 1_000, "topic_data": topics}
            answer = None if leader is None else await self._request(PRODUCE, body, leader.node_id)
            if answer is not None and self._is_final(answer.responses[0].partition_responses[0], invalid):
                return
            self._client.refresh()
            await asyncio.sleep(self._client.backoff_s())

    def _value(self, is_invalid: bool) -> bytes:
        schema_id, size = self._rng.choice(sorted(self._ids[OWN].items()))
        if is_invalid:
            foreign = sorted(self._ids[FOREIGN].items())
            match self._rng.randrange(4):
                case 0:
                    return b"no schema"
                case 1:
                    schema_id = UNKNOWN_ID + self._rng.randrange(100)
                case 2 if foreign:
                    schema_id, size = self._rng.choice(foreign)
                case _:
                    size -= 1
        return _value(schema_id, size)

    def _is_final(self, produced: Any, invalid: set[int] | None) -> bool:
        if is_retriable(produced.error_code):
            self._counts["sent again"] += 1
            return False
        if invalid is None:
            return True
        refused = {record_error.batch_index for record_error in produced.record_errors} if produced.error_code else set[int]()
        if produced.error_code not in (ErrorCode.none, ErrorCode.invalid_record) or refused != invalid:
            reason = f"error {produced.error_code} for {refused}, expected for {invalid}: {produced.error_message}"
            raise Violation("refused-by-schema", reason)
        self._counts["refused" if invalid else "stored"] += 1
        return True

    async def _request(self, api_key: int, body: dict[str, Any], node_id: int | None = None) -> Any:
        """Send a request to the given node or to any node, and return the response, or None if the connection fails."""
        try:
            connection = await (self._client.reach_any() if node_id is None else self._client.reach(node_id))
            return await connection.ask(api_key, body)
        except ConnectionError:
            return None


def _value(schema_id: int, size: int) -> bytes:
    return b"\x00" + schema_id.to_bytes(4, "big") + bytes(size)
