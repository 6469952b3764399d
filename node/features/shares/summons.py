"""Directs members that fetch from one node at a time, as librdkafka does, to the node that has records for them.

Such a member would wait `fetch.wait.max.ms` at each node without records. So a leader whose records find no waiting member
summons the members that read them. The other nodes then respond to those members at once, until the summons is withdrawn. A lost
summons costs only time.
"""

import asyncio
from collections.abc import Mapping
from contextlib import closing

from quorumlog.host.ports import PeerGone
from quorumlog.host.sleep import sleep
from quorumlog.proto import shares_pb2 as pb
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.ids import NodeId, TopicIdPartition

from ...peers.parsing import parsed
from ...replication.wakeup import Wakeup
from ..feature import NodeParts
from .sessions import EarlyResponses, ShareSession, ShareSessions

METHOD = "SummonMembers"
LOCAL_FIRST_S = 0.002  # the time for a member that waits here to take the records, before others are summoned
REPEATED_S = 0.5
VALID_S = 1.5
CALL_TIMEOUT_S = 1.0
STAGGER_S = 0.003  # between two waiting members, because the first may be enough
EARLY_RESPONSES_MAX = (
    500  # for a member that never arrives at the summoning node, for example because it has lost its partition there
)


class Summons:
    """The notifications between nodes that direct librdkafka members to the node that has records for them.

    `ShareGroupService` owns it.
    """

    def __init__(self, parts: NodeParts, sessions: ShareSessions) -> None:
        self._node_id = parts.config.node_id
        self._peers = parts.peers
        self._sessions = sessions
        self._cluster = parts.leading.cluster
        self._clock = parts.leading.clock
        self._tasks = parts.leading.tasks
        self._ready: dict[str, set[TopicIdPartition]] = {}  # by group: the partitions that have records to deliver
        self._senders: dict[tuple[str, NodeId], Wakeup] = {}
        parts.peers.serve_call(METHOD, self._on_call)

    # --- on the node with records

    def set_ready(self, group_id: str, partition_id: TopicIdPartition, *, is_ready: bool) -> None:
        """Record whether a partition has records to deliver to the group, and update the summons if that has changed."""
        if is_ready != (partition_id in self._ready.get(group_id, ())):
            self._ready.setdefault(group_id, set()).symmetric_difference_update([partition_id])
            if not self._ready[group_id]:
                del self._ready[group_id]
            self.notify_other_nodes(group_id)

    def notify_other_nodes(self, group_id: str) -> None:
        """Start or wake the tasks that notify the other nodes of the group's members for which this node has records."""
        image = self._cluster.image
        if not any(session.fetches_one_node_at_a_time for session in self._sessions.in_group(group_id)):
            return
        for node_id, broker in sorted(image.brokers.items()):
            if (wakeup := self._senders.get((group_id, node_id))) is not None:
                wakeup.set()
            elif group_id in self._ready and node_id != self._node_id and not broker.fenced:
                wakeup = self._senders[group_id, node_id] = Wakeup()
                self._tasks.spawn(self._send_all(group_id, node_id, wakeup), "summons of a share group")

    def _has_records(self, session: ShareSession) -> bool:
        """Return whether a partition that the session reads has records to deliver on this node."""
        return not session.wanted.keys().isdisjoint(self._ready.get(session.group_id, ()))

    async def _send_all(self, group_id: str, node_id: NodeId, wakeup: Wakeup) -> None:
        """Keep one node informed of the group's members that this node summons, until there are none and it was notified."""
        sent = dict[str, int]()
        sent_at = 0.0
        with closing(wakeup):
            while node_id in self._cluster.image.brokers:
                await sleep(LOCAL_FIRST_S)
                sessions = self._sessions.in_group(group_id)
                epochs = {
                    session.member_id: session.epoch
                    for session in sessions
                    if session.fetches_one_node_at_a_time and self._has_records(session)
                }
                if not epochs and not sent:
                    break
                if epochs.keys() != sent.keys() or self._clock.now() >= sent_at + REPEATED_S:
                    sent = epochs
                    sent_at = self._clock.now()
                    if not await self._send(group_id, node_id, epochs):
                        await sleep(REPEATED_S)
                wakeup.set_within(REPEATED_S)
                await wakeup.wait()
        del self._senders[group_id, node_id]

    async def _send(self, group_id: str, node_id: NodeId, epochs: Mapping[str, int]) -> bool:
        """Send a node the summoned members. Return False if it is unreachable, or has no session of the group."""
        request = pb.Summons(group_id=group_id, member_ids=epochs.keys(), session_epochs=epochs.values()).SerializeToString()
        try:
            return not parsed(pb.Outcome, await self._peers.call(node_id, METHOD, request, CALL_TIMEOUT_S)).error_code
        except PeerGone:
            return False

    # --- on the other nodes

    async def _on_call(self, source: NodeId, request: bytes) -> bytes:
        """Record another node's summons in place of its previous one, and wake the summoned members' waiting fetches."""
        summons = parsed(pb.Summons, request)
        epochs = dict(zip(summons.member_ids, summons.session_epochs, strict=False))
        waiting = []
        for session in (sessions := self._sessions.in_group(summons.group_id)):
            passes = session.early_responses.setdefault(source, EarlyResponses())
            passes.until = 0.0
            if (epoch := epochs.get(session.member_id)) is not None:
                passes.left = passes.left if epoch == passes.epoch else EARLY_RESPONSES_MAX
                passes.epoch, passes.until = epoch, self._clock.now() + VALID_S
                waiting += session.wakes
        for number, wake in enumerate(waiting):
            asyncio.get_running_loop().call_later(number * STAGGER_S, wake)
        return pb.Outcome(error_code=0 if sessions else ErrorCode.share_session_not_found).SerializeToString()

    def take_early_response(self, session: ShareSession) -> bool:
        """Return whether a member's empty fetch should end now, because another node has records for it. Uses up one pass."""
        for passes in session.early_responses.values():
            if passes.left and self._clock.now() < passes.until and not self._has_records(session):
                passes.left -= 1
                return True
        return False
