"""The keyed traffic: one application that performs its operations in turn, so that no request is in flight when days pass."""

import asyncio
import random
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING
from zlib import crc32

from quorumlog.checker.history import Outcome
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import Record, build_batch
from tests.sim.invariants.sight import Violation

from . import keyed_plan
from .admin import Admin
from .client import Client
from .connection import DELETE_GROUPS, OFFSET_COMMIT, is_retriable
from .coordinator import Coordinator, Unanswered
from .keyed_plan import KEYED, KEYS, PLAIN, WRITERS
from .member import _worst_code, commit_body
from .plan import Op
from .transactor import STORE_TIMEOUT_MS, TransactionalIdUsers, TransactionFailed, Transactor

if TYPE_CHECKING:
    from tests.sim.world import SimulatedCluster

HOUR_MS = 3_600_000
TRANSACTION_TIMEOUT_MS = 600_000  # only the passing of days exceeds it
TRIES_MAX = 20
DELETES_EVERY = 3  # records
NO_MEMBER = {"generation_id_or_member_epoch": -1, "member_id": "", "group_instance_id": None}


class KeyedWriter(Transactor):
    """A transactional producer whose records have keys, and are sometimes tombstones."""

    def __init__(self, client: Client, number: int, record_of: Callable[[int, str], Record]) -> None:
        super().__init__(client, client.name, 1 + number % 2, TRANSACTION_TIMEOUT_MS, TransactionalIdUsers())
        self.is_open = False
        self._record_of = record_of

    def _record(self, index: int, value: str) -> Record:
        return self._record_of(index, value)


class KeyedTraffic:
    """Performs the operations of `keyed_plan.py`. Create it in the context of the clients, and close it.

    The invariants and the reads from each leader check the results. `may_have_lost` returns whether a loss of committed records
    is permitted and has happened, after which a coordinator or a leader can refuse a transactional producer.
    """

    def __init__(self, world: SimulatedCluster, *, may_have_lost: Callable[[], bool] = lambda: False) -> None:
        self._world = world
        self._may_have_lost = may_have_lost
        self._rng = random.Random(f"{world.plan.seed} keyed traffic")
        self._clients: list[Client] = []
        self._client = self._new_client("keyed traffic")
        self._writers = [KeyedWriter(self._new_client(f"x{number}"), number, self._record) for number in range(WRITERS)]
        self._commits = 0
        self._deletes_keys = world.plan.seed % 4 != 2  # a purged tombstone would hide that a replica has missed only a marker

    async def perform(self, op: Op) -> None:
        """Perform one operation. If the cluster refuses it for too long, it is given up."""
        match op.action:
            case keyed_plan.WRITE:
                await self._write(op)
            case keyed_plan.COMMIT_OFFSET | keyed_plan.DELETE_GROUP:
                await self._change_group(op)
            case keyed_plan.COMPACT:
                for topic in (KEYED, OFFSETS_TOPIC, TRANSACTIONS_TOPIC):
                    await Admin(self._client).compact_topic(topic, op.count)
            case keyed_plan.HOURS_PASS:
                self._pass_hours(op.count)
            case _:
                await self._transact(self._writers[op.client], op)
        self._world.events_sent += 1

    async def end_transactions(self) -> None:
        for number in range(WRITERS):
            await self.perform(Op(0.0, number, keyed_plan.COMMIT))

    async def close(self) -> None:
        for client in self._clients:
            await client.close()

    def _pass_hours(self, hours: int) -> None:
        """Advance the wall clocks of all machines. The producers restart, and leave their transactions to time out."""
        self._world.note(f"{hours} hours pass")
        self._world.struck["days pass"] += 1
        for machine in self._world.machines.values():
            machine.clock.wall_start_ms += hours * HOUR_MS
        for writer in self._writers:
            writer.forget()
            writer.is_open = False

    async def _write(self, op: Op) -> None:
        batch = build_batch([self._record(index, value) for index, value in enumerate(_values(op))])
        topics = [{"name": op.topic, "partition_data": [{"index": op.partition, "records": batch}]}]
        for _ in range(TRIES_MAX):
            if (leader := self._client.leader(op.topic, op.partition)) is not None:
                with suppress(ConnectionError):
                    connection = await self._client.reach(leader.node_id)
                    body = {"acks": -1, "timeout_ms": STORE_TIMEOUT_MS, "topic_data": topics}
                    answer = (await connection.ask(PRODUCE, body)).responses[0].partition_responses[0]
                    if answer.error_code == ErrorCode.none:
                        self._world.watch.on_acknowledged(op.topic, op.partition, answer.base_offset + op.count - 1)
                        return
                    if not is_retriable(answer.error_code):
                        raise Violation("client: keyed", f"{op} is answered with error {answer.error_code}")
            self._client.refresh()
            await asyncio.sleep(self._client.backoff_s())

    async def _change_group(self, op: Op) -> None:
        group = f"g{op.client}"
        coordinator = Coordinator(self._client, group)
        for _ in range(TRIES_MAX):
            with suppress(Unanswered):
                if op.action == keyed_plan.DELETE_GROUP:
                    body = {"groups_names": [group]}
                    await coordinator.ask(DELETE_GROUPS, body, code_of=lambda answer: int(answer.results[0].error_code))
                else:
                    self._commits += 1
                    body = commit_body(group, "", {(op.topic, op.partition): (self._commits, -1)}) | NO_MEMBER
                    await coordinator.ask(OFFSET_COMMIT, body, code_of=_worst_code)
                return
            await asyncio.sleep(self._client.backoff_s())

    async def _transact(self, writer: KeyedWriter, op: Op) -> None:
        try:
            if op.action in (keyed_plan.COMMIT, keyed_plan.ABORT):
                if writer.is_open and await writer.end(commit=op.action == keyed_plan.COMMIT) is Outcome.OK:
                    self._world.struck[f"transaction: {op.action}"] += 1
                writer.is_open = False
                return
            if not writer.is_open:
                await writer.begin()
                writer.is_open = True
            if op.action == keyed_plan.TRANSACT:
                await writer.write(op.topic, op.partition, _values(op))
            else:
                self._commits += 1
                await writer.commit_offsets(f"g{op.client}", {(op.topic, op.partition): self._commits})
        except (TransactionFailed, Violation) as error:
            if isinstance(error, Violation) and not self._may_have_lost():
                raise
            writer.forget()
            writer.is_open = False

    def _record(self, index: int, value: str) -> Record:
        """Build a record or a tombstone from a hash of the value, with the time of the cluster's clocks."""
        chance = crc32(value.encode())
        content = None if self._deletes_keys and chance // KEYS % DELETES_EVERY == 0 else value.encode()
        return Record(index, self._world.machines[1].clock.wall_ms(), b"key %d" % (chance % KEYS), content)

    def _new_client(self, name: str) -> Client:
        client = Client(name, self._world.wire, sorted(self._world.machines), random.Random(self._rng.getrandbits(64)))
        client.want((KEYED, PLAIN))
        self._clients.append(client)
        return client


def _values(op: Op) -> tuple[str, ...]:
    return tuple(f"{op.value}.{index}" + "." * op.payload_bytes for index in range(op.count))
