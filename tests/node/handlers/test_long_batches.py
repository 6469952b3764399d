"""Tests that expensive batches in a Produce request do not block other clients."""

import asyncio
import struct
from functools import partial
from types import SimpleNamespace
from typing import Any
from uuid import UUID

from crc32c import crc32c

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.metadata.image import Image
from quorumlog.node.handlers.produce import handle_produce
from quorumlog.node.kafka.api import Call
from quorumlog.node.kafka.large_requests import PAUSE_S, LargeRequests
from quorumlog.node.leading import write
from quorumlog.partitions.appending import Appender
from quorumlog.partitions.checks import inspection
from quorumlog.security.client import Client
from quorumlog.wire.batches import CRC_START, read_header
from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.produce import ProducePartition, ProduceRequest, ProduceTopic
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch
from tests.fakes.virtual_time import InlineWorker, LoopClock, VirtualTimeLoop, run
from tests.node.asking import CONNECTED, UNCHECKED, leading, writes
from tests.node.handlers.acls import ALICE, permit
from tests.node.handlers.guarded_topic import WRITE_T, run_with_acls
from tests.node.handlers.stage import NodeHarness
from tests.wire.mutations import peak_bytes

BATCH = build_batch([Record(value=b"x")])


def services_with(append: Any) -> Any:
    return SimpleNamespace(
        authorizer=UNCHECKED,
        isolation=CONNECTED,
        writes=writes(),
        replicas=SimpleNamespace(get=lambda *_: leading(append)),
        image=Image("c"),
        clock=LoopClock(),
        large_requests=LargeRequests(InlineWorker(), LoopClock().now),
    )


def call_with(batches: int, client: Client) -> Call:
    partitions = tuple(ProducePartition(index, memoryview(BATCH)) for index in range(batches))
    return Call(9, ProduceRequest(None, -1, 1000, (ProduceTopic("t", UUID(int=0), partitions),)), "client", client)


def test_batches_that_take_long_are_appended_in_turns() -> None:
    """A Produce request with slow batches yields after each batch, since thousands would block the node for minutes."""

    async def main() -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, VirtualTimeLoop)
        appended: list[int] = []

        def append(*_: object, **__: object) -> None:
            loop.jump(0.006)
            appended.append(len(appended))
            raise ClusterError(ErrorCode.invalid_record, "damaged")

        client = Client("10.0.0.1")
        answer: Any = handle_produce(services_with(append), call_with(9, client))
        assert len(appended) == 2
        assert client.is_pipelining_paused, "the next request would overtake this one"
        waiting, seen = asyncio.ensure_future(answer), set[int]()
        while not waiting.done():
            await asyncio.sleep(PAUSE_S / 2)
            seen.add(len(appended))
        assert seen >= set(range(3, 10)), "others are served after each batch"
        assert [one.error_code for one in waiting.result().topics[0].partitions] == [ErrorCode.invalid_record] * 9

    run(main())


def test_a_batch_with_many_decompressed_bytes_is_inspected_beside_the_event_loop(monkeypatch: Any) -> None:
    """A batch that decompresses to many bytes is validated in a worker, and then appended in order or refused."""
    runs: list[None] = []
    inspect = Appender.inspect
    monkeypatch.setattr(Appender, "inspect", lambda *given, **named: runs.append(None) or inspect(*given, **named))
    monkeypatch.setattr(write, "DECOMPRESSED_AT_ONCE_MAX", 1_000)
    large = build_batch([Record(value=bytes(2_000))], compression=Compression.GZIP)
    damaged = large[:-20] + bytes(20)
    damaged = damaged[: CRC_START - 4] + struct.pack(">I", crc32c(damaged[CRC_START:])) + damaged[CRC_START:]

    async def main(stage: NodeHarness, _topic_id: Any) -> None:
        permit(stage, [WRITE_T])
        data = [{"index": 0, "records": records} for records in (BATCH, large, damaged, BATCH)]
        body = {"acks": -1, "timeout_ms": 10_000, "topic_data": [{"name": "t", "partition_data": data}]}
        answer = await stage.ask_as(ALICE, PRODUCE, 9, body)
        stored = answer["responses"][0]["partition_responses"]
        expected = [(ErrorCode.none, 0), (ErrorCode.none, 1), (ErrorCode.invalid_record, -1), (ErrorCode.none, 2)]
        assert [(one["error_code"], one["base_offset"]) for one in stored] == expected
        assert len(runs) == 2

    run_with_acls(main)


def test_a_batch_of_very_many_records_is_not_read_whole_on_the_event_loop(monkeypatch: Any) -> None:
    monkeypatch.setattr(inspection, "READ_AT_ONCE_MAX", 2)
    batch = build_batch([Record(offset=offset, key=b"k", timestamp=1) for offset in range(3)])
    inspect = partial(
        inspection.inspect, TopicPartition("t", 0), batch, read_header(batch), wall_ms=1, decompressed_bytes_max=999
    )
    for config in (TopicConfig(), TopicConfig(cleanup_policy=("compact",))):
        assert inspect(config, inline_bytes_max=999) is None
        assert inspect(config).refusal is None


def test_refused_batches_do_not_stay_in_memory() -> None:
    """The decompressed bytes of a refused batch are freed before the next batch, since a request can have thousands."""
    size = 1 << 20

    def decompress() -> None:
        room = bytearray(size)
        raise ValueError(f"more than {len(room)} bytes")

    def append(*_: object, **__: object) -> None:
        try:
            decompress()
        except ValueError as error:
            raise ClusterError(ErrorCode.invalid_record, str(error)) from error

    async def main() -> None:
        assert peak_bytes(lambda: handle_produce(services_with(append), call_with(20, Client("10.0.0.1")))) < 2 * size

    run(main())
