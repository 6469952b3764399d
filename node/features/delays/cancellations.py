"""Cancels delayed records in all partitions of a topic that has grown (docs/architecture/delays.md).

    find      each leader returns its committed records with the id and the key of a cancellation
    cancel    their leaders append CANCELLED, and respond when it is committed

The second step names single records, so it can be repeated or arrive late without harm to newer ones.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import Any
from uuid import UUID

from quorumlog.host.ports import PeerGone, StorageError
from quorumlog.host.sleep import sleep
from quorumlog.metadata.image import NO_LEADER
from quorumlog.partitions.delays.headers import DELAYED_MAX, is_offset, key_of
from quorumlog.partitions.delays.table import CANCELLED_AT_ONCE_MAX, WaitingTable
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.proto import peers_pb2 as pb
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId
from quorumlog.wire.records.delay_entries import CancellationTarget, decode_targets, encode_targets

from ...leading.partition_tasks import PartitionTasks
from ...peers.parsing import parsed
from ...slices import InParts
from ..feature import NodeParts
from .runner import Runner

FIND = "FindDelayed"
CANCEL = "CancelDelayed"
TIMEOUT_S = 5.0
CALL_TIMEOUT_S = 6.0
REPLAY_S = 0.01
DRIFT = 0.001  # the allowed relative difference between the rates of two nodes' clocks
READ_AT_ONCE_MAX = 200  # ids, or records of one id
TARGETS_MAX = DELAYED_MAX  # a leader ends its search when it has found more


class Cancellations:
    """The client and the server of the calls that find and cancel delayed records in all partitions of a topic.

    The feature `DelayedRecords` owns it. Its methods raise a retriable ClusterError, after which producers resend their batch.
    """

    def __init__(self, parts: NodeParts, runners: PartitionTasks[Runner]) -> None:
        self._node_id = parts.config.node_id
        self._peers = parts.peers
        self._is_fresh = parts.is_fresh
        self._leading = parts.leading
        self._runners = runners
        self._servers = {
            FIND: partial(self._serve, pb.DelayedSearch, self._find_here),
            CANCEL: partial(self._serve, pb.DelayedRecords, self._cancel_here),
        }
        for method, serve in self._servers.items():
            parts.peers.serve_call(method, serve)

    async def find(self, partition: Partition, keyed: Sequence[tuple[bytes, bytes]], first_at: float) -> list[CancellationTarget]:
        """Search all partitions of the topic for waiting records with these (id, key) pairs that arrived before `first_at`.

        If there are more than TARGETS_MAX, some may be missing from the result.
        """
        cancellations = [pb.DelayedSearch.Cancellation(id=record_id, key=key) for record_id, key in keyed]
        topic_id = partition.topic_id.bytes
        own_number = partition.tp.partition
        age_s = (self._leading.clock.now() - first_at) * (1 - DRIFT)
        requests = {
            leader: pb.DelayedSearch(
                topic_id=topic_id, partitions=numbers, cancellations=cancellations, own_partition=own_number, age_s=age_s
            )
            for leader, numbers in self._by_leader(partition).items()
        }
        return await self._call_all(partition, FIND, requests)

    async def cancel(self, partition: Partition, targets: Sequence[CancellationTarget]) -> None:
        """Have the leaders of the topic's partitions cancel these waiting records, and wait until that is committed."""
        requests = {}
        by_number = _by_partition(targets)
        for leader, numbers in self._by_leader(partition).items():
            if encoded := encode_targets(target for number in numbers for target in by_number.get(number, ())):
                requests[leader] = pb.DelayedRecords(topic_id=partition.topic_id.bytes, targets=encoded)
        await self._call_all(partition, CANCEL, requests)

    def _by_leader(self, partition: Partition) -> dict[NodeId, list[int]]:
        """Return the numbers of all partitions of this partition's topic, grouped by their leader."""
        topic = self._leading.cluster.image.topic(partition.tp.topic)
        numbers = defaultdict(list)
        for number, state in sorted(topic.partitions.items()) if topic is not None else ():
            numbers[state.leader].append(number)
        return numbers

    async def _call_all(
        self, partition: Partition, method: str, requests: Mapping[NodeId, pb.DelayedSearch | pb.DelayedRecords]
    ) -> list[CancellationTarget]:
        """Send each leader its request, and return the targets of all responses. Raises ClusterError if one fails."""
        calls = (self._call(leader, method, request.SerializeToString()) for leader, request in requests.items())
        responses = await asyncio.gather(*calls)
        if error := next((response.error for response in responses if response.error), None):
            reason = f"{partition.tp}: a cancellation needs the other partitions of its topic, but {error}"
            raise ClusterError(ErrorCode.not_enough_replicas, reason)
        return [target for response in responses for target in decode_targets(response.targets)]

    async def _call(self, leader: NodeId, method: str, request: bytes) -> pb.DelayedRecords:
        """Send a request to one leader, which may be this node. A failure is returned in the `error` of the response."""
        if leader == NO_LEADER:
            return pb.DelayedRecords(error="one of them has no leader")
        if leader == self._node_id:
            return parsed(pb.DelayedRecords, await self._servers[method](leader, request))
        try:
            return parsed(pb.DelayedRecords, await self._peers.call(leader, method, request, CALL_TIMEOUT_S))
        except PeerGone:
            return pb.DelayedRecords(error=f"node {leader} does not respond")

    # --- on each leader

    async def _serve(
        self, kind: Any, work: Callable[[Any], Awaitable[list[CancellationTarget]]], _source: NodeId, request: bytes
    ) -> bytes:
        """Parse a request as the message type `kind`, run `work` with a timeout, and respond with its targets or its error."""
        try:
            async with asyncio.timeout(TIMEOUT_S):
                response = pb.DelayedRecords(targets=encode_targets(await work(parsed(kind, request))))
        except (ClusterError, TimeoutError) as error:
            response = pb.DelayedRecords(error=str(error) or f"those on node {self._node_id} need more than {TIMEOUT_S:.0f} s")
        except StorageError as error:
            self._leading.tasks.on_fatal(error)
            raise
        return response.SerializeToString()

    async def _find_here(self, search: pb.DelayedSearch) -> list[CancellationTarget]:
        """Return the waiting records that match a search in the partitions that this node leads, once they are committed."""
        keys = defaultdict[bytes, set[bytes]](set)
        targets = list[CancellationTarget]()
        for cancellation in search.cancellations:
            keys[cancellation.id].add(cancellation.key)
        runners = self._runners_of(search.topic_id, search.partitions)
        first_at = self._leading.clock.now() - search.age_s
        pairs = (
            (number, record_id)
            for number in runners
            for record_id in keys
            if number != search.own_partition or is_offset(record_id)
        )
        async for part in InParts(pairs, READ_AT_ONCE_MAX):
            for number, record_id in part:
                targets += await self._search(runners[number], record_id, keys[record_id], first_at, TARGETS_MAX - len(targets))
        await self._committed(runners.values())
        return targets

    async def _search(
        self, runner: Runner, record_id: bytes, keys: set[bytes], first_at: float, limit: int
    ) -> list[CancellationTarget]:
        """Return one partition's waiting records with this id and one of the keys that arrived before `first_at`.

        The search stops when it has more than `limit` records.
        """
        targets = list[CancellationTarget]()
        after = -1
        end = runner.end_at(first_at)
        while len(targets) <= limit:
            items = [
                item
                for item in islice((await self._table(runner)).by_id(record_id, after), READ_AT_ONCE_MAX)
                if item.origin < end
            ]
            targets += (
                CancellationTarget(runner.partition.tp.partition, item.origin, item.due_ms)
                for item in items
                if key_of(item) in keys
            )
            if len(items) < READ_AT_ONCE_MAX:
                break
            after = items[-1].origin
            await sleep(0)
        return targets

    async def _cancel_here(self, request: pb.DelayedRecords) -> list[CancellationTarget]:
        """Cancel the requested records that still wait on this node, and wait for the commit. Return an empty list."""
        targets = _by_partition(decode_targets(request.targets))
        runners = self._runners_of(request.topic_id, targets)
        for number, runner in runners.items():
            async for part in InParts(targets[number], CANCELLED_AT_ONCE_MAX):
                table = await self._table(runner)
                if origins := [target.origin for target in part if table.has(target)]:
                    runner.cancel(origins)
        await self._committed(runners.values())
        return []

    def _runners_of(self, topic_id: bytes, numbers: Iterable[int]) -> dict[int, Runner]:
        """Return the runners of those partitions that have delayed records, by partition number.

        Raises ClusterError unless this node surely leads all the partitions: a deposed leader may lack some records.
        """
        runners = {}
        for number in numbers:
            partition = self._leading.replicas.find((UUID(bytes=topic_id), number))
            if partition is None or partition.role is not ReplicaRole.LEADER or not self._is_fresh():
                raise ClusterError(ErrorCode.not_leader_or_follower, f"node {self._node_id} may not lead partition {number}")
            partition.status.check_undamaged()
            if partition.has_delayed_records:
                if (runner := self._runners.get(partition)) is None:
                    raise ClusterError(ErrorCode.not_leader_or_follower, f"node {self._node_id} is stopping")
                runners[number] = runner
        return runners

    async def _table(self, runner: Runner) -> WaitingTable:
        """Wait until the runner's table has replayed the whole log, and return it. Raises ClusterError at a leader change."""
        while True:
            self._check_leads(runner)
            if (table := runner.current_table()) is not None:
                return table
            await sleep(REPLAY_S)

    async def _committed(self, runners: Iterable[Runner]) -> None:
        """Wait until all entries that the runners have replayed are committed.

        If a response were sent earlier, a failover could undo a cancellation that it depends on.
        """
        for runner, end in [(runner, (await self._table(runner)).position.offset) for runner in runners]:
            self._check_leads(runner)
            if runner.partition.high_watermark < end:
                await self._leading.replicas.committed.wait_for(runner.partition.tp, end)

    def _check_leads(self, runner: Runner) -> None:
        """Raise NOT_LEADER_OR_FOLLOWER if the runner was closed or replaced, as it is in a new leader epoch."""
        if self._runners.get(runner.partition) is not runner:
            raise ClusterError(ErrorCode.not_leader_or_follower, f"{runner.partition.tp} has a new leader")


def _by_partition(targets: Iterable[CancellationTarget]) -> dict[int, list[CancellationTarget]]:
    by_partition = defaultdict(list)
    for target in targets:
        by_partition[target.partition].append(target)
    return by_partition
