"""Adapters that let the chaos workloads consume with kafka-python and aiokafka."""

import asyncio
from collections.abc import Callable, Coroutine, Mapping
from typing import Any

import aiokafka
import kafka

from quorumlog.chaos.load.consuming import RECORDS_MAX, REQUEST_S, ConfluentConsumer, Consumer, Read, isolation_level

from .loops import run_bounded

START_S = 5.0


class KafkaPythonConsumer:
    def __init__(self, bootstrap: str, topic: str, *, committed: bool = False) -> None:
        self._topic = topic
        self._consumer = kafka.KafkaConsumer(
            bootstrap_servers=bootstrap.split(","),
            group_id=None,
            isolation_level=isolation_level(committed),
            auto_offset_reset="earliest",
            fetch_max_wait_ms=200,
            max_poll_records=RECORDS_MAX,
            request_timeout_ms=int(REQUEST_S * 1000),
            bootstrap_timeout_ms=int(START_S * 1000),
            reconnect_backoff_max_ms=1000,
            metadata_max_age_ms=5000,
        )

    def assign(self, offsets: Mapping[int, int]) -> None:
        self._consumer.assign([kafka.TopicPartition(self._topic, partition) for partition in offsets])
        for partition, offset in offsets.items():
            self._consumer.seek(kafka.TopicPartition(self._topic, partition), offset)

    def poll(self, timeout_s: float) -> dict[int, list[Read]]:
        return _by_partition(self._consumer.poll(int(timeout_s * 1000)))

    def ends(self, partitions: list[int], timeout_s: float) -> dict[int, int]:
        places = [kafka.TopicPartition(self._topic, partition) for partition in partitions]
        end_offsets = self._consumer.end_offsets(places, timeout_ms=int(timeout_s * 1000))
        return {place.partition: end for place, end in end_offsets.items()}

    def close(self) -> None:
        self._consumer.close(autocommit=False, timeout_ms=int(REQUEST_S * 1000))


class AiokafkaConsumer:
    """A synchronous adapter for aiokafka's consumer, whose event loop runs only during method calls."""

    def __init__(self, bootstrap: str, topic: str, *, committed: bool = False) -> None:
        self._topic = topic
        self._loop = asyncio.new_event_loop()
        try:
            self._run(self._start(bootstrap, isolation_level(committed)), START_S)
        except BaseException:
            self._loop.close()
            raise

    async def _start(self, bootstrap: str, isolation: str) -> None:
        self._consumer = aiokafka.AIOKafkaConsumer(
            bootstrap_servers=bootstrap,
            isolation_level=isolation,
            auto_offset_reset="earliest",
            fetch_max_wait_ms=200,
            request_timeout_ms=int(REQUEST_S * 1000),
            metadata_max_age_ms=5000,
        )
        try:
            await self._consumer.start()
        except BaseException:
            await self._consumer.stop()
            raise

    def assign(self, offsets: Mapping[int, int]) -> None:
        self._run(self._assign(offsets), REQUEST_S)

    async def _assign(self, offsets: Mapping[int, int]) -> None:
        self._consumer.assign([aiokafka.TopicPartition(self._topic, partition) for partition in offsets])
        for partition, offset in offsets.items():
            self._consumer.seek(aiokafka.TopicPartition(self._topic, partition), offset)

    def poll(self, timeout_s: float) -> dict[int, list[Read]]:
        fetching = self._consumer.getmany(timeout_ms=int(timeout_s * 1000), max_records=RECORDS_MAX)
        return _by_partition(self._run(fetching, timeout_s + REQUEST_S))

    def ends(self, partitions: list[int], timeout_s: float) -> dict[int, int]:
        places = [aiokafka.TopicPartition(self._topic, partition) for partition in partitions]
        end_offsets = self._run(self._consumer.end_offsets(places), timeout_s)
        return {place.partition: end for place, end in end_offsets.items()}

    def close(self) -> None:
        try:
            self._run(self._consumer.stop(), REQUEST_S)
        finally:
            self._loop.close()

    def _run(self, work: Coroutine[Any, Any, Any], timeout_s: float) -> Any:
        return run_bounded(self._loop, work, timeout_s)


def _by_partition(polled: Mapping[Any, list[Any]]) -> dict[int, list[Read]]:
    return {
        place.partition: [(record.offset, record.key, record.value) for record in records]
        for place, records in polled.items()
        if records
    }


CONSUMERS: dict[str, Callable[..., Consumer]] = {
    "confluent-kafka": ConfluentConsumer,
    "kafka-python": KafkaPythonConsumer,
    "aiokafka": AiokafkaConsumer,
}
