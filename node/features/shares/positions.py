"""Loads and stores the positions of share groups: the leaders' side, which sends them, and the coordinator's side.

    SharePartition.request -> (gRPC) -> GroupShard.load_or_store_positions -> committed in `__consumer_offsets`
      -> SharePartition.on_answer

A node has at most one call in flight per group. It carries the partitions that have changed, each in its newest state.
"""

from quorumlog.host.ports import PeerGone, StorageError
from quorumlog.host.sleep import sleep
from quorumlog.host.waiting import pause_after
from quorumlog.metadata.image import NO_LEADER
from quorumlog.proto import shares_pb2 as pb
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import NodeId

from ...peers.parsing import parsed
from ..feature import NodeParts
from .share_partition import SharePartition

METHOD = "KeepPositions"
CALL_TIMEOUT_S = 6.0
CALL_PARTITIONS_MAX = 200  # both sides handle them without a pause
CALL_BYTES_MAX = 1 << 20
PAUSE_MIN_S = 0.02
PAUSE_MAX_S = 0.5


class PositionKeeper:
    """The client and the server of the call that loads and stores share partitions at their group's coordinator.

    `ShareGroupService` owns it.
    """

    def __init__(self, parts: NodeParts) -> None:
        self._node_id = parts.config.node_id
        self._groups = parts.groups
        self._peers = parts.peers
        self._clock = parts.leading.clock
        self._tasks = parts.leading.tasks
        self._waiting: dict[str, dict[SharePartition, None]] = {}  # by group; each group here has a task that sends
        parts.peers.serve_call(METHOD, self._on_call)

    def send(self, share: SharePartition) -> None:
        """Queue a share partition for the next call to its coordinator, which loads it, stores it, or checks its lease."""
        if (waiting := self._waiting.get(share.group_id)) is None:
            waiting = self._waiting[share.group_id] = {}
            self._tasks.spawn(self._send_all(share.group_id, waiting), "positions of a share group")
        waiting[share] = None

    async def _send_all(self, group_id: str, waiting: dict[SharePartition, None]) -> None:
        """Send one group's queued requests, one call at a time, until none is left. Back off after a failed call."""
        failures = 0
        while waiting:
            shares, message = _next_call(group_id, waiting)
            answers = (await self._call(message)).answers if shares else []
            if len(answers) == len(shares):
                failures = 0
                for share, request, answer in zip(shares, message.requests, answers, strict=True):
                    share.on_answer(request, answer)
                if len(shares) == CALL_PARTITIONS_MAX:
                    await sleep(0)  # a call to this node may not have paused
                continue
            for share in dict.fromkeys([*shares, *waiting]):
                share.on_no_answer()
            failures += 1
            await sleep(pause_after(failures, first_s=PAUSE_MIN_S, max_s=PAUSE_MAX_S))
        del self._waiting[group_id]

    async def _call(self, message: pb.PositionRequests) -> pb.PositionAnswers:
        """Send requests to the group's coordinator, and return its response, which is empty if it is unreachable or not ready."""
        leader = self._groups.node_of(message.group_id)
        if leader == NO_LEADER:
            return pb.PositionAnswers()
        if leader == self._node_id:
            return await self._answer(message)
        try:
            return parsed(pb.PositionAnswers, await self._peers.call(leader, METHOD, message.SerializeToString(), CALL_TIMEOUT_S))
        except PeerGone:
            return pb.PositionAnswers()

    # --- on the coordinator

    async def _on_call(self, _source: NodeId, request: bytes) -> bytes:
        try:
            return (await self._answer(parsed(pb.PositionRequests, request))).SerializeToString()
        except StorageError as error:  # a failed write stops the node, as it does for a producer's batch
            self._tasks.on_fatal(error)
            raise

    async def _answer(self, message: pb.PositionRequests) -> pb.PositionAnswers:
        """Apply a leader's requests to the group's shard, and return the results after the commit; none if that fails."""
        outcome = await self._groups.submit(
            message.group_id, lambda shard, waiter: shard.load_or_store_positions(message, waiter, self._clock.now())
        )
        return pb.PositionAnswers() if isinstance(outcome, ClusterError) else outcome["answers"]


def _next_call(group_id: str, waiting: dict[SharePartition, None]) -> tuple[list[SharePartition], pb.PositionRequests]:
    """Remove as many share partitions from `waiting` as fit into one call, and return them with the call's message."""
    shares = list[SharePartition]()
    message = pb.PositionRequests(group_id=group_id)
    size = 0
    while waiting and len(shares) < CALL_PARTITIONS_MAX and size < CALL_BYTES_MAX:
        del waiting[share := next(iter(waiting))]
        if (request := share.request()) is not None:
            shares.append(share)
            message.requests.append(request)
            size += request.ByteSize()
    return shares, message
