"""The simulator's transaction workload, which runs transactional producers and checks exactly-once processing.

    transactions = TransactionWorkload(plan, wire, node_ids, rng, record, note, clocks_apart_s)
    await transactions.run()              during the faults
    await transactions.finish(timeout_s)  after all faults, and all writes to the topic `in`

At the end, every transaction must have ended, including abandoned ones. A read_committed consumer must reach the end of each
partition, see all or none of each transaction, and find exactly one output for each record of `in`.
"""

import asyncio
import random
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from quorumlog.checker.history import Operation, Outcome, Poll, Send
from quorumlog.wire.catalogue import FETCH
from quorumlog.wire.errors import ErrorCode
from tests.sim.invariants.sight import Violation
from tests.sim.wire import SimWire

from .client import Client
from .connection import LIST_OFFSETS, OFFSET_FETCH
from .coordinator import Coordinator, Unanswered
from .fetched import read_fetched
from .processes import Processes
from .transaction_plan import INPUT, OUTPUT, TransactionOp, TransactionsPlan, WriterPlan
from .transactor import TransactionalIdUsers, TransactionFailed, Transactor
from .workload import Hang, _all_of

PROCESSES_FROM = 2_000_000  # numbers of the history that the other workloads will not come to
FETCH_BYTES = 1 << 16
MADE_OF = ">"  # between a record of `in` and the attempt that made something of it
COMMITTED, UNCOMMITTED = 1, 0
LATEST = -1
LOOK_EVERY_S = 0.1

Key = tuple[str, int]


class TransactionAttempt(NamedTuple):
    """One attempted transaction: its writer, the values that it wrote, and the outcome that the writer saw."""

    name: str
    values: tuple[str, ...]
    outcome: Outcome


class TransactionWorkload:
    """A single-use workload that runs the planned transactions, and then checks their atomicity.

    `finish` or `close` closes all its clients.
    """

    def __init__(
        self,
        plan: TransactionsPlan,
        wire: SimWire,
        node_ids: Sequence[int],
        rng: random.Random,
        record: Callable[[Operation], None],
        note: Callable[[str], None],
        clocks_apart_s: float,
    ) -> None:
        self.plan = plan
        self._wire = wire
        self._node_ids = list(node_ids)
        self._rng = rng
        self._record = record
        self._note = note
        self._processes = Processes(first=PROCESSES_FROM)
        self._loop = asyncio.get_running_loop()
        self._begun_at = self._loop.time()
        self._clients: list[Client] = []
        self._tried: list[TransactionAttempt] = []
        self._attempts = 0
        self._doing: dict[str, None] = {}
        self._places: dict[Transactor, dict[Key, int]] = {}  # that a mover's last transaction has committed
        self._seats = TransactionalIdUsers(clocks_apart_s)
        self._writers = [self._instance(writer) for writer in plan.writers]
        self._reader = self._client("looks at transactions")

    # --- running

    async def run(self) -> None:
        """Run each planned transaction at its time, sequentially per writer, with rival instances running concurrently."""
        self._begun_at = self._loop.time()
        await _all_of([self._drive(number) for number in range(len(self.plan.writers))])

    async def _drive(self, number: int) -> None:
        usurpers: list[asyncio.Task[None]] = []
        try:
            for op in self.plan.ops:
                if op.writer == number:
                    await asyncio.sleep(max(0.0, self._begun_at + op.at - self._loop.time()))
                    if op.usurps:
                        usurpers.append(self._loop.create_task(self._usurp(op)))
                    else:
                        await self._do(op, self._writers[number])
            for usurper in usurpers:
                await usurper
        finally:
            for usurper in usurpers:
                usurper.cancel()

    async def _usurp(self, op: TransactionOp) -> None:
        await self._do(op, self._instance(self.plan.writers[op.writer]))

    async def _do(self, op: TransactionOp, writer: Transactor) -> None:
        plan = self.plan.writers[op.writer]
        doing = f"{op.value} of {plan.name}, begun at {op.at} s"
        self._doing[doing] = None
        for number in range(1 + op.more):
            await writer.begin()
            if plan.moves:
                await self._move(op.writer, writer, op.partitions, op.ends, at_once=number > 0)
            else:
                await self._write(op, writer, op.value if number == 0 else f"{op.value}+{number}")
        del self._doing[doing]

    async def _write(self, op: TransactionOp, writer: Transactor, value: str) -> None:
        if op.ends == "abort" and op.count > 1:  # at once, before anything was sent: perhaps before the last one is complete
            await writer.end(commit=False)
            return
        writes = {
            (OUTPUT, partition): tuple(f"{value}.{partition}.{number}" for number in range(op.count))
            for partition in op.partitions
        }
        await self._try(writer, {}, writes, {}, op.ends)

    async def _move(self, number: int, writer: Transactor, partitions: Sequence[int], ends: str, *, at_once: bool = False) -> int:
        """Copy new input records to the output and commit the offsets in one transaction, and return the record count.

        With `at_once`, reuse the offsets of the writer's last committed transaction, and commit them again if no record is new.
        """
        group = f"group of {writer.name}"
        known = self._places.pop(writer, None)
        committed = known if at_once else None
        goes_on = committed is not None
        if committed is None:
            committed = await self._committed(group, [(INPUT, partition) for partition in partitions])
        read = {key: await self._fetch(key, max(0, offset)) for key, offset in committed.items()}
        taken = {
            key: (records, next_offset) for key, (records, next_offset) in read.items() if next_offset > max(0, committed[key])
        }
        values = [value for records, _ in taken.values() for _, value in records]
        if not taken and not goes_on:
            return 0
        self._attempts += 1
        attempt = f"{writer.name}.{self._attempts}"
        writes = {(OUTPUT, number): tuple(f"{value}{MADE_OF}{attempt}" for value in values)} if values else {}
        polled = {key: tuple(records) for key, (records, _) in taken.items() if records}
        place = committed | {key: next_offset for key, (_, next_offset) in taken.items()}
        offsets = {key: offset for key, offset in place.items() if offset >= 0}
        if await self._try(writer, polled, writes, offsets, ends) is Outcome.OK:
            self._places[writer] = place
        return len(values)

    async def _try(
        self,
        writer: Transactor,
        polled: dict[Key, tuple[tuple[int, str], ...]],
        writes: dict[Key, tuple[str, ...]],
        offsets: dict[Key, int],
        ends: str,
    ) -> Outcome:
        """Run one transaction, record it as one operation in the history, and return its outcome."""
        invoked = self._loop.time()
        sent = {(key, value): None for key, values in writes.items() for value in values}
        written_offsets: dict[tuple[Key, str], int | None] = dict(sent)
        outcome = await self._carry_out(writer, writes, offsets, ends, written_offsets)
        steps: list[Send | Poll] = [Poll(f"{topic}-{number}", records) for (topic, number), records in polled.items()]
        steps += [Send(f"{topic}-{number}", value, offset) for ((topic, number), value), offset in written_offsets.items()]
        completed = None if outcome is Outcome.UNKNOWN else self._loop.time()
        self._record(Operation(self._processes.new(), "txn", invoked, completed, outcome, tuple(steps)))
        self._tried.append(TransactionAttempt(writer.name, tuple(value for _, value in sent), outcome))
        return outcome

    async def _carry_out(
        self,
        writer: Transactor,
        writes: dict[Key, tuple[str, ...]],
        offsets: dict[Key, int],
        ends: str,
        found: dict[tuple[Key, str], int | None],
    ) -> Outcome:
        try:
            if offsets and self._rng.random() < 0.5:
                await writer.commit_offsets(f"group of {writer.name}", offsets)
                offsets = {}
            for key, values in writes.items():
                offsets_written = await writer.write(*key, values)
                found |= {(key, value): offset for value, offset in zip(values, offsets_written, strict=True)}
            if offsets:
                await writer.commit_offsets(f"group of {writer.name}", offsets)
        except TransactionFailed:
            await self._give_up(writer)
            return Outcome.FAIL
        if ends == "leave":
            writer.forget()
            return Outcome.FAIL
        outcome = await writer.end(commit=ends == "commit")
        if ends == "abort":
            return Outcome.FAIL
        return outcome

    async def _give_up(self, writer: Transactor) -> None:
        """Abandon the writer's transaction, randomly either aborting it or leaving it to be fenced or to time out."""
        if self._rng.random() < 0.5:
            await writer.end(commit=False)
        writer.forget()

    # --- reading

    async def _committed(self, group: str, keys: Sequence[Key]) -> dict[Key, int]:
        """Return the group's committed offsets, waiting until no pending transaction can change them."""
        coordinator = Coordinator(self._reader, group)
        body = {
            "groups": [
                {
                    "group_id": group,
                    "member_id": None,
                    "member_epoch": -1,
                    "topics": [{"name": INPUT, "partition_indexes": [partition for _, partition in keys]}],
                }
            ],
            "require_stable": True,
        }
        while True:
            try:
                answer = await coordinator.ask(OFFSET_FETCH, body, code_of=lambda answer: int(answer.groups[0].error_code))
            except Unanswered:
                await asyncio.sleep(LOOK_EVERY_S)
                continue
            results = [result for topic in answer.body.groups[0].topics for result in topic.partitions]
            if answer.code == ErrorCode.none and all(result.error_code == ErrorCode.none for result in results):
                return {(INPUT, result.partition_index): result.committed_offset for result in results}
            codes = {answer.code, *(result.error_code for result in results)} - {ErrorCode.none, ErrorCode.unstable_offset_commit}
            if codes:
                raise Violation("client: group", f"{group}: OffsetFetch is answered with errors {sorted(codes)}")
            await asyncio.sleep(LOOK_EVERY_S)

    async def _fetch(self, key: Key, offset: int) -> tuple[list[tuple[int, str]], int]:
        """Fetch committed records from `offset` on, retrying on errors, and return them with the next offset."""
        while True:
            leader = self._reader.leader(*key)
            if leader is not None:
                try:
                    response = await self._fetch_from(leader.node_id, key, offset)
                except ConnectionError:
                    response = None
                if response is not None and response.error_code == ErrorCode.none:
                    aborted = [(entry.producer_id, entry.first_offset) for entry in response.aborted_transactions]
                    fetched = read_fetched(
                        f"{key[0]}-{key[1]}",
                        response.records or b"",
                        offset=offset,
                        epoch=-1,
                        high_watermark=response.last_stable_offset,
                        aborted=aborted,
                    )
                    if (
                        response.records or offset >= response.last_stable_offset
                    ):  # otherwise they are on their way from the object store
                        return fetched.records, fetched.next_offset
                self._reader.refresh()
            await asyncio.sleep(LOOK_EVERY_S)

    async def _fetch_from(self, node_id: int, key: Key, offset: int) -> Any:
        partition = {
            "partition": key[1],
            "current_leader_epoch": -1,
            "fetch_offset": offset,
            "last_fetched_epoch": -1,
            "log_start_offset": -1,
            "partition_max_bytes": FETCH_BYTES,
        }
        body = {
            "max_wait_ms": 0,
            "min_bytes": 1,
            "max_bytes": FETCH_BYTES,
            "isolation_level": COMMITTED,
            "session_id": 0,
            "session_epoch": -1,
            "topics": [{"topic_id": self._reader.topics[key[0]].topic_id, "partitions": [partition]}],
        }
        answer = await (await self._reader.reach(node_id)).ask(FETCH, body)
        return answer.responses[0].partitions[0] if answer.responses else None

    # --- the end

    async def finish(self, timeout_s: float) -> None:
        """End all transactions, check atomicity and exactly-once processing, and close the clients.

        Raise Hang on a timeout, and Violation if a check fails.
        """
        try:
            async with asyncio.timeout(timeout_s):
                await self._judge(await self._end_for_good())
        except TimeoutError:
            raise Hang(f"transactions are not over {timeout_s} s after all faults: {', '.join(self._doing)}") from None
        finally:
            await self.close()

    async def close(self) -> None:
        for client in self._clients:
            await client.close()

    async def _end_for_good(self) -> list[int | None]:
        """Process all input and end all transactions, and return the final end offsets of the input topic.

        Repeat until those offsets are stable, because a batch that its producer gave up may still arrive.
        """
        while True:
            ends = await self._input_ends()
            await self._end_all()
            await self._until_stable()
            if None not in ends and ends == await self._input_ends():
                return ends

    async def _input_ends(self) -> list[int | None]:
        return [await self._find_end((INPUT, number), UNCOMMITTED) for number in range(self.plan.input_partitions)]

    async def _end_all(self) -> None:
        """Process the remaining input, and fence the open transactions that would take too long to time out."""
        for number, plan in enumerate(self.plan.writers):
            self._doing = {f"{plan.name} comes to its end": None}
            if plan.moves:
                writer = self._instance(plan)
                await writer.begin()
                while await self._move(number, writer, range(self.plan.input_partitions), "commit"):
                    await writer.begin()
            elif plan.timeout_ms > 10_000:
                await self._instance(plan).begin()

    async def _until_stable(self) -> None:
        keys = [(INPUT, number) for number in range(self.plan.input_partitions)]
        keys += [(OUTPUT, number) for number in range(self.plan.output_partitions)]
        for key in keys:
            while True:
                ends = [await self._find_end(key, isolation) for isolation in (COMMITTED, UNCOMMITTED)]
                self._doing = {f"{key[0]}-{key[1]} is stable up to {ends[0]} of {ends[1]}": None}
                if None not in ends and ends[0] == ends[1]:
                    break
                await asyncio.sleep(LOOK_EVERY_S)
        self._note("no transaction is open")

    async def _find_end(self, key: Key, isolation: int) -> int | None:
        leader = self._reader.leader(*key)
        if leader is None:
            return None
        partition = {"partition_index": key[1], "current_leader_epoch": -1, "timestamp": LATEST}
        body = {"replica_id": -1, "isolation_level": isolation, "topics": [{"name": key[0], "partitions": [partition]}]}
        try:
            answer = await (await self._reader.reach(leader.node_id)).ask(LIST_OFFSETS, body)
        except ConnectionError:
            return None
        result = answer.topics[0].partitions[0]
        if result.error_code != ErrorCode.none:
            self._reader.refresh()
            return None
        return int(result.offset)

    async def _judge(self, input_ends: list[int | None]) -> None:
        seen = Counter(
            [value for number in range(self.plan.output_partitions) for value in await self._read_all((OUTPUT, number))]
        )
        for tried in self._tried:
            visible = [value for value in tried.values if seen[value]]
            if visible and len(visible) < len(tried.values):
                raise Violation("torn-transaction", f"{tried.name}: of {tried.values} only {visible} can be read")
            if visible and tried.outcome is Outcome.FAIL:
                raise Violation("aborted-read", f"{tried.name}: {visible} can be read, and were never committed")
            if tried.values and not visible and tried.outcome is Outcome.OK:
                raise Violation("lost-transaction", f"{tried.name}: {tried.values} were committed, and cannot be read")
        processed = [Counter(_origins(seen, plan)) for plan in self.plan.writers if plan.moves]
        inputs = Counter([value for number, end in enumerate(input_ends) for value in await self._read_all((INPUT, number), end)])
        for plan, counts in zip([plan for plan in self.plan.writers if plan.moves], processed, strict=True):
            if counts != inputs:
                raise Violation(
                    "exactly-once",
                    f"{plan.name}: lost {sorted((inputs - counts).elements())}, twice {sorted((counts - inputs).elements())}",
                )
        ended = Counter(tried.outcome.value for tried in self._tried)
        self._note(f"of {len(self._tried)} transactions {dict(ended)}, {inputs.total()} records moved")

    async def _read_topic(self, topic: str, partitions: int) -> Counter[str]:
        return Counter([value for number in range(partitions) for value in await self._read_all((topic, number))])

    async def _read_all(self, key: Key, end: int | None = None) -> list[str]:
        """Return the committed values of a partition up to `end`, or by default up to its last stable offset."""
        values: list[str] = []
        offset = 0
        if end is None:
            end = await self._find_end(key, COMMITTED)
        while end is None:
            await asyncio.sleep(LOOK_EVERY_S)
            end = await self._find_end(key, COMMITTED)
        while offset < end:
            records, offset = await self._fetch(key, offset)
            values += [value for at, value in records if at < end]
        return values

    # --- inside

    def _instance(self, plan: WriterPlan) -> Transactor:
        client = self._client(f"{plan.name} instance {len(self._clients)}")
        return Transactor(client, plan.name, plan.version, plan.timeout_ms, self._seats)

    def _client(self, name: str) -> Client:
        client = Client(name, self._wire, self._node_ids, random.Random(self._rng.getrandbits(64)))
        client.want((INPUT, OUTPUT))
        self._clients.append(client)
        return client


def _origins(seen: Counter[str], plan: WriterPlan) -> dict[str, int]:
    """Count, for each input record, how many output records the given writer produced from it."""
    origins: Counter[str] = Counter()
    for value, count in seen.items():
        origin, _, attempt = value.partition(MADE_OF)
        if attempt.startswith(f"{plan.name}."):
            origins[origin] += count
    return origins
