"""The simulator's tenant workload: the users of two tenants, and an operator that changes limits and membership."""

import asyncio
import random
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.codec import Struct
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import Record, build_batch
from tests.sim.invariants.sight import Violation
from tests.sim.invariants.tenants import TenantResponse, TenantWatch
from tests.sim.wire import SimWire

from .client import Client
from .connection import CREATE_PARTITIONS, CREATE_TOPICS, DELETE_TOPICS, INCREMENTAL_ALTER_CONFIGS, METADATA
from .tenant_plan import HOURS_MS, OF_OPERATOR, PREFIXES, USERS, TenantOp, TenantsPlan

TOPIC, TENANT = 2, 101
TIMEOUT_MS = 1_000
BATCH = build_batch([Record(offset=0, timestamp=1 << 41, key=b"k", value=bytes(1_000))])
SETTINGS = (
    *({"retention.ms": value} for value in (None, "-1", str(HOURS_MS[0]), str(HOURS_MS[1]))),
    {"cleanup.policy": "compact"},
    {"segment.ms": None},
)
STAMPED = {"message.timestamp.type": "LogAppendTime"}
FILL_PAUSE_S, KNOWN_AFTER_S = 0.1, 2.0  # docs/reference/tenants.md promises the second
SETTLE_WITHIN_S = 30.0


class TenantWorkload:
    """A single-use workload that performs the planned tenant operations, and reports each response to a `TenantWatch`.

    `now` returns the simulated time in seconds, with which the responses are stamped.
    """

    def __init__(
        self,
        plan: TenantsPlan,
        wire: SimWire,
        node_ids: Sequence[int],
        rng: random.Random,
        now: Callable[[], float],
        watch: TenantWatch,
    ) -> None:
        self._plan = plan
        self._node_ids = list(node_ids)
        self._now = now
        self._watch = watch
        clients = [Client(name, wire, node_ids, random.Random(rng.getrandbits(64))) for name in ("landlord", *USERS)]
        self._operator, *self._users = clients

    async def run(self) -> None:
        for (tenant, prefix), user in zip(PREFIXES.items(), USERS, strict=False):
            numbers = {"partitions.max": self._plan.partitions_max, "stored.bytes.max": self._plan.stored_max}
            settings = {key: str(value) for key, value in (numbers | {"retention.ms.max": HOURS_MS[0]}).items()}
            defaults = {f"topic.{key}": value for key, value in STAMPED.items()}
            wanted = {"prefix": prefix, f"user.{user}": "true", **settings, **defaults}
            while not await self._alter(tenant, wanted):  # noqa: ASYNC110 - a request is repeated; no event is awaited
                await asyncio.sleep(self._operator.backoff_s())
        loop = asyncio.get_running_loop()
        begun_at = loop.time()

        async def perform(op: TenantOp) -> None:
            await asyncio.sleep(max(0.0, begun_at + op.at - loop.time()))
            with suppress(ConnectionError):
                await (self._operate(op) if op.action in OF_OPERATOR else self._act(op))

        await asyncio.gather(*map(perform, self._plan.ops))

    async def finish(self) -> None:
        """After the faults, check that the tenants survived, and that one of them can fill exactly its storage limit.

        That tenant first deletes its topics, and then writes to all partitions of a new one.
        """
        self._watch.check_survival()
        client, topic = self._users[0], f"{PREFIXES['a']}last"
        async with asyncio.timeout(SETTLE_WITHIN_S):
            while (held := self._watch.topics_of("a")) != [topic]:
                others = [{"name": name} for name in held if name != topic]
                request = (DELETE_TOPICS, {"topics": others, "timeout_ms": TIMEOUT_MS}) if others else _creation(topic, 3, 1)
                with suppress(ConnectionError):
                    await (await client.reach_any()).ask(*request)
                await asyncio.sleep(FILL_PAUSE_S)
            await asyncio.sleep(KNOWN_AFTER_S)
            await self._fill(client, topic)
        for open_client in (self._operator, *self._users):
            await open_client.close()

    async def _fill(self, client: Client, topic: str) -> None:
        """Produce to the topic until every partition refuses records because of the tenant's storage limit.

        The old copy of a moved replica counts until the nodes have measured again. An early refusal in that time is retried.
        """
        most, slack = self._plan.stored_max, len(BATCH) * round(KNOWN_AFTER_S / FILL_PAUSE_S)
        open_partitions = [0, 1, 2]
        replicas, moved_at = self._watch.replicas_of(topic), float("-inf")
        while open_partitions:
            partition = open_partitions.pop(0)
            code = None
            with suppress(ConnectionError):
                code = await self._produce(client, topic, partition)
            if (current_replicas := self._watch.replicas_of(topic)) != replicas:
                replicas, moved_at = current_replicas, self._now()
            stored = self._watch.stored("a")
            if stored > most + slack:
                raise Violation("tenants-keep-limits", f"tenant a stores {stored} bytes; its limit is {most}, the slack {slack}")
            if code != ErrorCode.policy_violation:
                open_partitions.append(partition)
            elif stored + len(BATCH) < most:
                if self._now() > moved_at + KNOWN_AFTER_S:
                    raise Violation("tenants-get-their-room", f"tenant a is refused at {stored} bytes; its limit is {most}")
                open_partitions.append(partition)
            await asyncio.sleep(FILL_PAUSE_S)

    # --- the operator

    async def _operate(self, op: TenantOp) -> None:
        """Move a user to another tenant or change a tenant's limit, ignoring a refusal."""
        tenant, other = sorted(PREFIXES, reverse=bool(op.number % 2))
        if op.action == "move":
            await self._alter(other, {f"user.{USERS[-1]}": None})
            await self._alter(tenant, {f"user.{USERS[-1]}": "true"})
        elif op.number % 3:
            await self._alter(tenant, {"partitions.max": str(3 + op.number % 5)})
        else:
            await self._alter(tenant, {"retention.ms.max": str(HOURS_MS[op.number // 30])})

    async def _alter(self, tenant: str, settings: Mapping[str, str | None]) -> bool:
        try:
            answer = await (await self._operator.reach_any()).ask(*_alteration(TENANT, tenant, settings))
        except ConnectionError:
            return False
        return bool(answer.responses[0].error_code == ErrorCode.none)

    # --- the users

    async def _act(self, op: TenantOp) -> None:
        client, node_id = self._users[op.user], self._node_ids[op.number % len(self._node_ids)]
        if op.action == "produce":
            await self._produce(client, op.topic, op.number % 2, node_id)
            return
        api_key, body = _request(op)
        sent_at = self._now()
        answer = await (await client.reach(node_id)).ask(api_key, body)
        if op.action == "list":
            results = {topic.name: topic.error_code for topic in answer.topics}
        else:
            results = {op.topic: _first_result(api_key, answer).error_code}
        self._watch.on_answer(TenantResponse(client.name, op.action, node_id, sent_at, self._now(), results))

    async def _produce(self, client: Client, topic: str, partition: int, otherwise: int | None = None) -> int:
        """Send one batch to the partition's actual leader, bypassing the user's metadata, and return the error code."""
        node_id = self._watch.leader_of(topic, partition) or otherwise or self._node_ids[0]
        data = [{"name": topic, "partition_data": [{"index": partition, "records": BATCH}]}]
        sent_at = self._now()
        answer = await (await client.reach(node_id)).ask(PRODUCE, {"acks": -1, "timeout_ms": TIMEOUT_MS, "topic_data": data})
        code: int = answer.responses[0].partition_responses[0].error_code
        self._watch.on_answer(TenantResponse(client.name, "produce", node_id, sent_at, self._now(), {topic: code}))
        if code == ErrorCode.none:
            self._watch.on_stored(node_id, topic, partition, len(BATCH))
        return code


Request = tuple[int, dict[str, Any]]


def _request(op: TenantOp) -> Request:
    named = {"name": op.topic}
    match op.action:
        case "create":
            return _creation(op.topic, 1 + op.number % 3, -1)
        case "use":
            return METADATA, {"topics": [named], "allow_auto_topic_creation": True}
        case "grow":
            topics = [named | {"count": 2 + op.number % 4, "assignments": None}]
            return CREATE_PARTITIONS, {"topics": topics, "timeout_ms": TIMEOUT_MS}
        case "delete":
            return DELETE_TOPICS, {"topics": [named], "timeout_ms": TIMEOUT_MS}
        case "configure":
            return _alteration(TOPIC, op.topic, SETTINGS[op.number // 10])
        case _:
            return METADATA, {"topics": None}


def _creation(topic: str, partitions: int, replicas: int) -> Request:
    wanted = {"name": topic, "num_partitions": partitions, "replication_factor": replicas}
    return CREATE_TOPICS, {"topics": [wanted], "timeout_ms": TIMEOUT_MS}


def _alteration(kind: int, name: str, settings: Mapping[str, str | None]) -> Request:
    configs = [{"name": key, "config_operation": int(value is None), "value": value} for key, value in settings.items()]
    return INCREMENTAL_ALTER_CONFIGS, {"resources": [{"resource_type": kind, "resource_name": name, "configs": configs}]}


def _first_result(api_key: int, answer: Struct) -> Struct:
    array = {CREATE_TOPICS: "topics", METADATA: "topics", CREATE_PARTITIONS: "results"}.get(api_key, "responses")
    result: Struct = getattr(answer, array)[0]
    return result
