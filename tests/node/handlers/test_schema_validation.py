"""Tests of producing to topics that validate records against schemas (`quorumlog.schema.validation`)."""

import asyncio
import json
from typing import Any

from quorumlog.node.features.schemas.feature import Schemas
from quorumlog.node.features.schemas.validation import ANSWER_WITHIN_S, REFRESH_S
from quorumlog.registry.errors import RegistryError, RegistryErrorCode
from quorumlog.registry.exchange import RegistryRequest, RegistryResponse
from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch
from tests.fakes.virtual_time import run
from tests.node.handlers.stage import NodeHarness

FIND_COORDINATOR, CREATE_TOPICS, INIT_PRODUCER_ID, ADD_PARTITIONS_TO_TXN = 10, 19, 22, 24
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "string"}]}


def framed(schema_id: int, data: bytes = b"\x02a") -> bytes:
    return b"\0" + schema_id.to_bytes(4, "big") + data


class SchemaValidationHarness(NodeHarness):
    """A node harness with the topic `orders`, which validates schemas, and the topic `other`, which does not."""

    async def start(self) -> None:
        await super().start()
        configs = [{"name": "quorumlog.schema.validation", "value": "payload"}]
        topics = [{"name": name, "num_partitions": 1, "replication_factor": 1} for name in ("orders", "other")]
        await self.ask(CREATE_TOPICS, 7, {"topics": [topics[0] | {"configs": configs}, topics[1]], "timeout_ms": 1_000})

    async def register(self, schema: object) -> int:
        body = json.dumps({"schema": json.dumps(schema)}).encode()
        answer = await self.node.features.schema_registry.serve(
            RegistryRequest("POST", "/subjects/orders-value/versions", body=body)
        )
        assert answer.status == 200, answer
        return int(json.loads(answer.body)["id"])

    async def produce(self, *batches: bytes, topics: tuple[str, ...] = ("orders",), **more: Any) -> list[Any]:
        """Send one batch to each topic in a single Produce request, and return the result for each batch."""
        data = [
            {"name": name, "partition_data": [{"index": 0, "records": batch}]}
            for name, batch in zip(topics, batches, strict=True)
        ]
        body = {"transactional_id": None, "acks": -1, "timeout_ms": 1_000, "topic_data": data, **more}
        answer = await self.ask(PRODUCE, 9, body)
        return [one for topic in answer.topics for one in topic.partitions]


def run_scenario(main: Any) -> None:
    async def play() -> None:
        shop = SchemaValidationHarness()
        await shop.start()
        await main(shop)
        await shop.node.stop()
        assert shop.fatal == []

    run(play())


def test_refused_records_are_named_and_nothing_of_their_batch_is_stored() -> None:
    """A batch with invalid records is refused with their indexes and counted, while other topics' batches are stored."""

    async def main(shop: SchemaValidationHarness) -> None:
        good = framed(await shop.register(ORDER))
        mixed = build_batch([Record(0, value=good), Record(1, value=b"{}"), Record(2, value=framed(99))])
        refused, other = await shop.produce(mixed, mixed, topics=("orders", "other"))
        assert refused.error_code == ErrorCode.invalid_record
        assert [one.batch_index for one in refused.record_errors] == [1, 2]
        assert other.error_code == ErrorCode.none
        assert shop.node.services.writes.traffic.refused == {"orders": 2}
        (stored,) = await shop.produce(build_batch([Record(value=good)], compression=Compression.LZ4))
        assert (stored.error_code, stored.base_offset) == (ErrorCode.none, 0)

    run_scenario(main)


def test_without_the_registry_only_new_schemas_must_wait() -> None:
    """While the registry is down, cached schemas still validate, and an uncached schema gets a retriable error."""

    async def main(shop: SchemaValidationHarness) -> None:
        checks, loop = shop.node.features.get(Schemas).checks, asyncio.get_running_loop()
        known = build_batch([Record(value=framed(await shop.register(ORDER)))])
        assert (await shop.produce(known))[0].error_code == ErrorCode.none
        new = build_batch([Record(value=framed(await shop.register(ORDER | {"doc": "an order"})))])
        serve = checks._serve

        async def nobody_answers(_request: RegistryRequest) -> RegistryResponse:
            await asyncio.sleep(2 * ANSWER_WITHIN_S)
            return RegistryResponse.of_error(RegistryError(RegistryErrorCode.UNKNOWN_LEADER, "no leader"))

        checks._serve = nobody_answers
        started = loop.time()
        assert (await shop.produce(new))[0].error_code == ErrorCode.not_enough_replicas
        assert loop.time() - started < 2 * ANSWER_WITHIN_S
        await asyncio.sleep(2 * REFRESH_S)
        assert (await shop.produce(known))[0].error_code == ErrorCode.none
        checks._serve = serve
        await asyncio.sleep(2 * ANSWER_WITHIN_S)
        assert (await shop.produce(new))[0].error_code == ErrorCode.none

    run_scenario(main)


def test_deleted_schemas_are_forgotten() -> None:
    """New records with a deleted schema are refused, but the retry of an already stored batch is acknowledged."""

    async def main(shop: SchemaValidationHarness) -> None:
        value = framed(await shop.register(ORDER))
        first = build_batch([Record(value=value)], producer_id=7, producer_epoch=0, base_sequence=0)
        assert (await shop.produce(first))[0].base_offset == 0
        await shop.node.features.schema_registry.serve(RegistryRequest("DELETE", "/subjects/orders-value"))
        await asyncio.sleep(2 * REFRESH_S)
        assert (await shop.produce(build_batch([Record(value=value)])))[0].error_code == ErrorCode.invalid_record
        assert (await shop.produce(first))[0].base_offset == 0

    run_scenario(main)


def test_records_of_transactions_are_checked_too() -> None:
    """Transactional records are validated both before and after the coordinator has verified the transaction."""

    async def main(shop: SchemaValidationHarness) -> None:
        value = framed(await shop.register(ORDER))
        await shop.ask(FIND_COORDINATOR, 4, {"key_type": 1, "coordinator_keys": ["x"]})
        await asyncio.sleep(10)
        answer = await shop.ask(INIT_PRODUCER_ID, 4, {"transactional_id": "x", "transaction_timeout_ms": 60_000})
        producer = {name: answer[name] for name in ("producer_id", "producer_epoch")}
        topics = [{"name": "orders", "partitions": [0]}]
        added = {"transactional_id": "x", "topics": topics, **producer}
        await shop.ask(ADD_PARTITIONS_TO_TXN, 3, {f"v3_and_below_{name}": value for name, value in added.items()})
        codes = []
        for sequence, data in ((0, b"{}"), (0, value), (1, b"{}"), (1, value)):
            batch = build_batch([Record(value=data)], base_sequence=sequence, is_transactional=True, **producer)
            codes.append((await shop.produce(batch, transactional_id="x"))[0].error_code)
        assert codes == [ErrorCode.invalid_record, ErrorCode.none] * 2

    run_scenario(main)


def test_a_large_batch_is_examined_in_a_thread() -> None:
    """A batch of 10,000 records is stored or refused by schema validation just like a small batch."""

    async def main(shop: SchemaValidationHarness) -> None:
        value = framed(await shop.register(ORDER))
        records = [Record(index, value=value) for index in range(10_000)]
        assert (await shop.produce(build_batch(records, compression=Compression.ZSTD)))[0].error_code == ErrorCode.none
        records[7_000] = Record(7_000, value=value[:-1])
        (refused,) = await shop.produce(build_batch(records))
        assert [one.batch_index for one in refused.record_errors] == [7_000]

    run_scenario(main)


def test_a_cancellation_needs_no_schema_whatever_shares_its_batch() -> None:
    async def main(shop: SchemaValidationHarness) -> None:
        good = framed(await shop.register(ORDER))
        delays = [{"name": "quorumlog.delay.enable", "config_operation": 0, "value": "true"}]
        resources = [{"resource_type": 2, "resource_name": "orders", "configs": delays}]
        await shop.ask(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, {"resources": resources})
        cancellation, delayed = Record(0, value=b"", headers=(("deliver-cancel", b"a"),)), (("deliver-after-ms", b"9"),)
        for others in ([], [Record(1, value=good)]):
            (stored,) = await shop.produce(build_batch([cancellation, *others]))
            assert stored.error_code == ErrorCode.none
        (refused,) = await shop.produce(build_batch([cancellation, Record(1, value=b""), Record(2, value=b"", headers=delayed)]))
        assert [one.batch_index for one in refused.record_errors] == [1, 2]

    run_scenario(main)
