"""The simulator's admin client, which manages topics and deletes records, with retries."""

import asyncio
import contextlib
from dataclasses import dataclass
from typing import Any

from quorumlog.metadata.features.compaction import COMPACTION_REQUEST
from quorumlog.metadata.growth import GROWTH, Step, steps_text
from quorumlog.wire.codec import Struct
from quorumlog.wire.errors import ErrorCode

from .client import NO_LEADER, Client
from .connection import (
    CREATE_PARTITIONS,
    CREATE_TOPICS,
    DELETE_RECORDS,
    DELETE_TOPICS,
    INCREMENTAL_ALTER_CONFIGS,
    LIST_OFFSETS,
    is_retriable,
)
from .plan import TopicPlan

SERVER_TIMEOUT_MS = 4_000
SERVER_EXTRA_S = 4.0
TOPIC, SET = 2, 0
GIVE_UP_AFTER_S = 30.0
DELETION_TRIES, DELETION_TIMEOUT_MS = 5, 1_000
ANY_TIME = {"message.timestamp.after.max.ms": str((1 << 63) - 1)}  # wall clocks of nodes are days behind the clients'


@dataclass(frozen=True, slots=True)
class Answer:
    """The outcome of an admin operation: whether the cluster confirmed it, and otherwise the last error.

    An unconfirmed operation may still take effect.
    """

    is_done: bool
    last: str


class Admin:
    """A simulated admin client that retries each request until it succeeds or times out.

    A workload owns it.
    """

    def __init__(self, client: Client) -> None:
        self.client = client
        self._steps: list[Step] = []  # of the one topic that grows in order

    async def create_topic(self, topic: TopicPlan) -> Answer:
        wanted = {
            "name": topic.name,
            "num_partitions": topic.partitions,
            "replication_factor": topic.replication_factor,
            "configs": [{"name": name, "value": value} for name, value in (ANY_TIME | topic.configs).items()],
        }
        body = {"topics": [wanted], "timeout_ms": SERVER_TIMEOUT_MS}
        return await self._retry_until_done(CREATE_TOPICS, body, lambda answer: answer.topics[0], ErrorCode.topic_already_exists)

    async def delete_topic(self, name: str) -> Answer:
        """Delete a topic, treating a missing topic as success because an earlier attempt may have deleted it."""
        body = {"topics": [{"name": name}], "timeout_ms": SERVER_TIMEOUT_MS}
        return await self._retry_until_done(
            DELETE_TOPICS, body, lambda answer: answer.responses[0], ErrorCode.unknown_topic_or_partition
        )

    async def create_partitions(self, name: str, count: int) -> Answer:
        body = {"topics": [{"name": name, "count": count, "assignments": None}], "timeout_ms": SERVER_TIMEOUT_MS}
        return await self._retry_until_done(
            CREATE_PARTITIONS, body, lambda answer: answer.results[0], ErrorCode.invalid_partitions
        )

    async def grow_in_order(self, name: str, before: int, after: int, wait_s: float) -> None:
        """Add partitions as `quorumlog topics grow --keep-order` does, retrying each step until it succeeds."""
        while not (await self.alter_topic(name, {GROWTH: steps_text([*self._steps, Step(before, after)])})).is_done:
            pass
        while not (await self.create_partitions(name, after)).is_done:
            pass
        await asyncio.sleep(wait_s)
        self._steps.append(Step(before, after, tuple([await self._end_of(name, number) for number in range(before)])))
        while not (await self.alter_topic(name, {GROWTH: steps_text(self._steps)})).is_done:
            pass

    async def _end_of(self, topic: str, partition: int) -> int:
        wanted = {"name": topic, "partitions": [{"partition_index": partition, "current_leader_epoch": -1, "timestamp": -1}]}
        while True:
            with contextlib.suppress(ConnectionError):
                if (leader := self.client.leader(topic, partition)) is not None:
                    connection = await self.client.reach(leader.node_id)
                    answer = await connection.ask(LIST_OFFSETS, {"replica_id": -1, "isolation_level": 0, "topics": [wanted]})
                    if not (result := answer.topics[0].partitions[0]).error_code:
                        return int(result.offset)
            self.client.refresh()
            await asyncio.sleep(self.client.backoff_s())

    async def compact_topic(self, name: str, number: int) -> Answer:
        """Request a compaction of the topic, treating a topic that does not exist yet as success."""
        return await self.alter_topic(name, {COMPACTION_REQUEST: str(number)})

    async def alter_topic(self, name: str, configs: dict[str, str]) -> Answer:
        return await self.alter(TOPIC, name, configs)

    async def alter(self, resource_type: int, name: str, configs: dict[str, str]) -> Answer:
        changes = [{"name": key, "config_operation": SET, "value": value} for key, value in configs.items()]
        resource = {"resource_type": resource_type, "resource_name": name, "configs": changes}
        body = {"resources": [resource], "validate_only": False}
        return await self._retry_until_done(
            INCREMENTAL_ALTER_CONFIGS, body, lambda answer: answer.responses[0], ErrorCode.unknown_topic_or_partition
        )

    async def delete_records(self, topic: str, partition: int, offset: int) -> int | None:
        """Delete the records before `offset` and return the low watermark, or None if no attempt was confirmed."""
        wanted = {"name": topic, "partitions": [{"partition_index": partition, "offset": offset}]}
        for _ in range(DELETION_TRIES):
            leader = self.client.leader(topic, partition)
            try:
                if leader is not None:
                    connection = await self.client.reach(leader.node_id)
                    body = {"topics": [wanted], "timeout_ms": DELETION_TIMEOUT_MS}
                    result = (await connection.ask(DELETE_RECORDS, body, extra_s=SERVER_EXTRA_S)).topics[0].partitions[0]
                    if result.error_code == ErrorCode.none:
                        return int(result.low_watermark)
                    if not is_retriable(result.error_code):
                        return None  # so far nothing is committed
                    self.client.refresh()
            except ConnectionError:
                self.client.refresh()
            await asyncio.sleep(self.client.backoff_s())
        return None

    async def close(self) -> None:
        await self.client.close()

    async def _retry_until_done(self, api_key: int, body: dict[str, Any], result_of: Any, done_before: ErrorCode) -> Answer:
        """Retry a request until it succeeds or the deadline passes, and return the outcome.

        The error `done_before` also counts as success, because it shows that an earlier attempt took effect.
        """
        last = "nothing was heard"
        deadline = self.client.now() + GIVE_UP_AFTER_S
        while self.client.now() < deadline:
            try:
                result = result_of(await self._ask(api_key, body))
            except ConnectionError as error:
                last = str(error)
            else:
                if result.error_code in (ErrorCode.none, done_before):
                    return Answer(True, "done")
                last = f"error {result.error_code}: {result.error_message}"
            await asyncio.sleep(self.client.backoff_s())
        return Answer(False, last)

    async def _ask(self, api_key: int, body: dict[str, Any]) -> Struct:
        """Send a request to the known controller or to a random node, and return the response or raise ConnectionError."""
        client = self.client
        knows = client.controller_id != NO_LEADER and client.rng.random() < 0.5
        connection = await (client.reach(client.controller_id) if knows else client.reach_any())
        return await connection.ask(api_key, body, extra_s=SERVER_EXTRA_S)
