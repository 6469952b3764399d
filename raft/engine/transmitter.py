"""Frames to the other voters. No frame leaves before everything that it promises is durable."""

from quorumlog.raft.engine.parts import Parts
from quorumlog.raft.engine.voter_set import VoterSet
from quorumlog.raft.messages import AppendEntries, AppendReply, Envelope, Heartbeat, Message, SnapshotChunk, SnapshotReply, encode
from quorumlog.raft.pysyncobj_core import Core


class Transmitter:
    """What one voter sends. Owned by the Engine."""

    def __init__(self, parts: Parts, core: Core, voter_set: VoterSet) -> None:
        self._node_id, self._storage_id = parts.config.node_id, parts.identity.storage_id
        self._journal, self._core, self._voter_set = parts.journal, core, voter_set
        self._send_frame = parts.send
        self.round = 0
        """Of a leader: the number of its current read round. Followers echo it."""
        self.echoed_round = 0
        """Of a follower: the round in the leader's last message."""
        self.must_send = False
        """A leader has something for its followers: the next tick does not wait for the heartbeat."""

    def send(self, peer: int, message: Message) -> bool:
        self._journal.barrier()
        core, journal = self._core, self._journal
        envelope = Envelope(
            self._node_id,
            peer,
            core.term,
            self._round_of(message),
            message,
            self._storage_id,
            self._voter_set.storage_expected_of(peer),
            last_index=journal.last.index,
            held_by_all=journal.held_by_all if core.is_leader else 0,
        )
        return self._send_frame(peer, encode(envelope))

    def _round_of(self, message: Message) -> int:
        match message:
            case AppendEntries() | Heartbeat() | SnapshotChunk():
                return self.round
            case AppendReply() | SnapshotReply():
                return self.echoed_round
            case _:
                return 0
