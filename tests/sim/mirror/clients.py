"""The simulated clients of a mirror's cluster: an operator and a local producer."""

import asyncio
import json
from typing import Any

from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import Record, build_batch
from tests.sim.clients.admin import Admin
from tests.sim.clients.client import Client
from tests.sim.clients.connection import DESCRIBE_CONFIGS, is_retriable
from tests.sim.clients.coordinator import Coordinator
from tests.sim.clients.producer import STORE_TIMEOUT_MS, WALL_START_MS
from tests.sim.clients.workload import Hang
from tests.sim.invariants.mirrors import LocalBatch
from tests.sim.invariants.sight import Violation
from tests.sim.mirror.source import GROUP

MIRROR, NAME, STATE = 100, "east", "quorumlog.mirror.state"


class MirrorOperator:
    """A client that changes a mirror's settings, one call at a time, and reads its status and group offsets."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.admin = Admin(client)
        self._coordinator = Coordinator(client, GROUP)
        self._busy = asyncio.Lock()

    async def change(self, settings: dict[str, str]) -> None:
        async with self._busy:
            answer = await self.admin.alter(MIRROR, NAME, settings)
        if not answer.is_done:
            raise Hang(f"the mirror does not take {settings}: {answer.last}")

    async def status(self, node_id: int) -> dict[str, Any] | None:
        """Return the mirror's status as reported by one node, or None if the node is unreachable or has none."""
        body = {"resources": [{"resource_type": MIRROR, "resource_name": NAME, "configuration_keys": [STATE]}]}
        try:
            (result,) = (await (await self.client.reach(node_id)).ask(DESCRIBE_CONFIGS, body)).results
        except ConnectionError:
            return None
        text = "".join(config.value or "" for config in result.configs if config.name.startswith(STATE))
        return json.loads(text) if text else None

    async def group_offsets(self, topics: dict[str, list[int]]) -> dict[tuple[str, int], int] | None:
        try:
            answer = await self._coordinator.fetch_offsets(topics)
        except ConnectionError:
            return None
        response_topics = answer.body.groups[0].topics
        return {
            (topic.name, partition.partition_index): partition.committed_offset
            for topic in response_topics
            for partition in topic.partitions
        }


async def produce(client: Client, topic: str, partition: int, batch: LocalBatch) -> int | None:
    """Send the batch once. Return its offset, or None if it can be retried. Raise Violation on a fatal error."""
    records = [Record(index, WALL_START_MS, b"local %d" % (batch.sequence + index), b"local") for index in range(batch.count)]
    data = build_batch(records, producer_id=batch.producer_id, producer_epoch=0, base_sequence=batch.sequence)
    body = {
        "acks": -1,
        "timeout_ms": STORE_TIMEOUT_MS,
        "topic_data": [{"name": topic, "partition_data": [{"index": partition, "records": data}]}],
    }
    if (leader := client.leader(topic, partition)) is None:
        return None
    try:
        response = await (await client.reach(leader.node_id)).ask(PRODUCE, body)
    except ConnectionError:
        client.refresh()
        return None
    (answer,) = response.responses[0].partition_responses
    if answer.error_code == ErrorCode.none:
        return int(answer.base_offset)
    if is_retriable(answer.error_code):
        client.refresh()
    elif answer.error_code != ErrorCode.policy_violation:
        raise Violation("local-producers-lose-nothing", f"{topic}-{partition} refuses {batch}: {answer.error_message}")
    return None
