"""The last check of a run: each replica leads in turn, and a `read_committed` consumer must get the same from all of them."""

import asyncio
import random
from contextlib import suppress
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from quorumlog.metadata.configs.balance import DATA_ENABLE
from quorumlog.metadata.configs.maintenance import drained_nodes
from quorumlog.metadata.image import CLUSTER_DEFAULT
from quorumlog.wire.ids import TopicIdPartition
from quorumlog.wire.records.record import Record
from tests.sim.clients.byte_reader import read_from_leader
from tests.sim.clients.client import Client
from tests.sim.clients.connection import ALTER_PARTITION_REASSIGNMENTS, ELECT_LEADERS
from tests.sim.clients.operator import PREFERRED, Operator
from tests.sim.invariants.allowances import Allowance
from tests.sim.invariants.copies import ObservedReplica
from tests.sim.invariants.differences import stored_difference
from tests.sim.invariants.sight import Violation

if TYPE_CHECKING:
    from tests.sim.world import SimulatedCluster

NAME = "leaders-serve-the-same"
ROUND_WITHIN_S = 40.0
RETRY_EVERY_S, LOOK_EVERY_S = 0.2, 0.01
REQUEST_TIMEOUT_MS = 1_000


class Served(NamedTuple):
    """What one replica has served as the leader: its earliest offset, and its records from there on."""

    node_id: int | None  # None for the committed log that the invariants have recorded
    start: int
    records: list[Record]


class LeaderReads:
    """Makes each running replica the leader of its partition, reads the partition, and compares the results.

    Create it in the context of the clients. Internal topics are read, too. The order of the replicas is changed for good.
    """

    def __init__(self, world: SimulatedCluster) -> None:
        self._world = world
        self._model = world.watch.model
        self._rng = random.Random(f"{world.plan.seed} leader reads")
        self._node_ids = [node_id for node_id, machine in world.machines.items() if machine.is_up]
        self._client = Client("reader of each leader", world.wire, self._node_ids, self._rng)
        self._ends: dict[TopicIdPartition, int] = {}  # the greatest last stable offset of any replica, at the beginning
        self._served: dict[TopicIdPartition, list[Served]] = {}

    async def check(self) -> None:
        """Raise Violation if two replicas serve different records, or if one cannot lead or does not serve its whole log."""
        await self._end_maintenance()
        for key in self._model.states:
            if end := max((copy.partition.last_stable_offset for copy in self._running(key)), default=0):
                self._ends[key] = end
                self._served[key] = []
        while turns := {key: node_id for key in self._ends if (node_id := self._next_leader(key)) is not None}:
            await self._read_round(turns)
        await self._client.close()
        for key, results in self._served.items():
            if key not in self._model.states:
                continue
            try:
                for other in results[1:]:
                    self._compare(key, results[0], other)
            except Violation:
                if key not in self._model.given_up or not await self._is_difference_reported(key):
                    raise
                self._model.allowances.use(Allowance.OLDER_VALUES_DIFFER, key)
            if results and self._world.has_one_history(key):
                self._compare_with_ledger(key, results[0])
        self._world.note(f"{sum(map(len, self._served.values()))} replicas have served the same as leaders")

    async def _is_difference_reported(self, key: TopicIdPartition) -> bool:
        """Return whether the partition's leader finds out by itself, and soon, that the replicas differ."""
        for _ in range(round(ROUND_WITHIN_S / RETRY_EVERY_S)):
            if any(copy.is_leading and stored_difference(copy) for copy in self._running(key)):
                return True
            await asyncio.sleep(RETRY_EVERY_S)
        return False

    async def _end_maintenance(self) -> None:
        """Let drained replicas lead again, and stop the balancer, which would move the replicas and their leadership."""
        operator = Operator(self._world.wire, self._node_ids, self._rng)
        if DATA_ENABLE in self._model.newest.broker_configs.get(CLUSTER_DEFAULT, {}):
            await operator.end_balance()
        holders = {node_id for state in self._model.states.values() for node_id in state.replicas}
        for node_id in sorted(holders.intersection(drained_nodes(self._model.newest))):
            await operator.take_back(node_id)
        await operator.finish()

    def _running(self, key: TopicIdPartition) -> list[ObservedReplica]:
        copies = self._model.copies.get(key, {}).values()
        return [copy for copy in copies if not copy.is_frozen and copy.node_id in self._model.states[key].replicas]

    def _place(self, key: TopicIdPartition) -> tuple[str, int]:
        return self._model.newest.topic_names[key[0]], key[1]

    def _next_leader(self, key: TopicIdPartition) -> int | None:
        """Return a replica that was not read yet, and the present leader if possible. Return None if all were read."""
        if (state := self._model.states.get(key)) is None:  # a delayed request has deleted the topic
            return None
        unread = set(self._node_ids) - {served.node_id for served in self._served[key]}
        return next((node_id for node_id in (state.leader, *state.replicas) if node_id in unread), None)

    async def _read_round(self, turns: dict[TopicIdPartition, int]) -> None:
        """Read each partition from the given replica. If a leader finds damage and resigns, it is elected again.

        The time counts from the last finished read, because readers take turns if the cache has room for only one object.
        """
        loop = asyncio.get_running_loop()
        waiting_count = 0
        reads = {key: loop.create_task(self._read(key, node_id)) for key, node_id in turns.items()}
        try:
            while waiting := {key: turns[key] for key, read in reads.items() if not read.done()}:
                if len(waiting) != waiting_count:
                    waiting_count, deadline = len(waiting), loop.time() + ROUND_WITHIN_S
                if loop.time() > deadline:
                    raise self._stuck(*next(iter(waiting.items())))
                await self._elect(waiting)
                await asyncio.wait(reads.values(), timeout=RETRY_EVERY_S)
            for read in reads.values():
                read.result()
        finally:
            for read in reads.values():
                read.cancel()

    async def _elect(self, turns: dict[TopicIdPartition, int]) -> None:
        """Make each given replica the first one of its partition, and request an election of the preferred leaders."""
        orders: dict[str, dict[int, list[int]]] = {}
        for key, node_id in turns.items():
            state = self._model.states.get(key)
            if state is not None and state.leader != node_id and node_id in state.replicas and not state.is_moving:
                topic, number = self._place(key)
                orders.setdefault(topic, {})[number] = [node_id, *(other for other in state.replicas if other != node_id)]
        if not orders:
            return
        moves = [
            {"name": topic, "partitions": [{"partition_index": number, "replicas": order} for number, order in of_topic.items()]}
            for topic, of_topic in orders.items()
        ]
        elections = [{"topic": topic, "partitions": list(of_topic)} for topic, of_topic in orders.items()]
        with suppress(ConnectionError):
            connection = await self._client.reach_any()
            await connection.ask(ALTER_PARTITION_REASSIGNMENTS, {"topics": moves, "timeout_ms": REQUEST_TIMEOUT_MS})
            await connection.ask(
                ELECT_LEADERS, {"election_type": PREFERRED, "topic_partitions": elections, "timeout_ms": REQUEST_TIMEOUT_MS}
            )

    async def _read(self, key: TopicIdPartition, node_id: int) -> None:
        while (state := self._model.states.get(key)) is not None and node_id in state.replicas:
            copy = self._model.copies[key].get(node_id)
            if copy is None or not copy.is_leading or copy.stand.leader_epoch != state.leader_epoch:
                await asyncio.sleep(LOOK_EVERY_S)
                continue
            end = self._readable_end(key, copy)
            result = await read_from_leader(self._client, node_id, key[0], *self._place(key), end, reader_count=len(self._ends))
            if result is not None:
                self._served[key].append(Served(node_id, *result))
                return
            await asyncio.sleep(self._client.backoff_s())

    def _readable_end(self, key: TopicIdPartition, leader: ObservedReplica) -> int:
        """Return the offset up to which a leader must serve: the last stable offset, unless a lost marker keeps it behind a gap.

        A consumer passes a gap with the next batch, which the transaction that is open again holds back.
        """
        end = self._ends[key]
        first_offsets = leader.partition.log.producers.transactions.first_offsets
        producer_id = next((producer_id for producer_id, offset in first_offsets.items() if offset == end), None)
        if producer_id is None or not leader.is_keyed or not self._world.may_have_lost_marker(key, producer_id, end):
            return end
        gap_start = max((header.next_offset for header in leader.headers if header.next_offset <= end), default=end)
        if gap_start < end:
            self._model.allowances.use(Allowance.LOST_MARKER, key)
        return gap_start

    def _stuck(self, key: TopicIdPartition, node_id: int) -> Violation:
        stable = {copy.node_id: copy.partition.last_stable_offset for copy in self._running(key)}
        return Violation(
            NAME,
            f"node {node_id} has not served {self._place(key)} up to offset {self._ends[key]} within {ROUND_WITHIN_S} s; "
            f"the last stable offsets are {stable}, and the state is {self._model.states[key]}",
        )

    def _compare_with_ledger(self, key: TopicIdPartition, served: Served) -> None:
        """Check a compacted topic against its committed records. The history of the clients covers the other topics."""
        if last := self._model.ledgers[key].last:
            records = sorted((record for record in last.values() if record.offset < self._ends[key]), key=attrgetter("offset"))
            self._compare(key, Served(None, 0, records), served)

    def _compare(self, key: TopicIdPartition, first: Served, second: Served) -> None:
        start = max(first.start, second.start)  # retention continues between the reads
        one, other = ([record for record in served.records if record.offset >= start] for served in (first, second))
        if any(copy.is_keyed for copy in self._running(key)):
            # A record that was written during the reads lets compaction remove the earlier ones of its key.
            rewritten = {name for name, last in self._model.ledgers[key].last.items() if last.offset >= self._ends[key]}
            one, other = (_table(records, without=rewritten) for records in (one, other))
        if one != other:
            only = [[record for record in own if record not in rest][:2] for own, rest in ((one, other), (other, one))]
            name = "the committed log" if first.node_id is None else f"node {first.node_id}"
            raise Violation(NAME, f"{self._place(key)}: only {name} has {only[0]}, and only node {second.node_id} {only[1]}")


def _table(records: list[Record], *, without: set[bytes]) -> list[Record]:
    """Return the last record of each key that is not deleted, in the order of the log."""
    last = {record.key: record for record in records}
    return [record for record in records if last[record.key] is record and record.value is not None and record.key not in without]
