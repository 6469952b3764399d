"""The settings of one node of the metadata quorum, and their validation."""

from dataclasses import dataclass

from quorumlog.wire.ids import NodeId

ENTRY_OVERHEAD_BYTES = 16
"""The bytes that an entry takes in a frame in addition to its command: tags, lengths and the term."""
FRAME_OVERHEAD_BYTES = 4096
_LIMITS = (
    "snapshot_every_entries",
    "command_bytes_max",
    "in_flight_commands_max",
    "in_flight_bytes_max",
    "in_flight_reads_max",
    "snapshot_pieces_per_tick",
    "snapshot_chunk_bytes",
    "snapshot_chunks_in_flight",
    "snapshot_bytes_max",
)


@dataclass(frozen=True, slots=True)
class QuorumConfig:
    """The Raft settings of one node: timeouts in seconds, and limits in entries or bytes.

    The constructor raises a ValueError that names the first invalid setting.
    """

    node_id: NodeId
    voters: tuple[NodeId, ...]
    """The voters with which a new cluster begins. Later voter sets are in the log."""
    stays_alone: bool = False
    """The only voter refuses to add others. So it cannot have lost the disk of a larger quorum, and need not wait for one."""
    election_timeout_min_s: float = 0.5
    election_timeout_max_s: float = 1.0
    heartbeat_s: float = 0.1
    early_election_step_s: float = 0.05
    """After the leader's process has ended, the other voters start elections one after the other, with this interval."""
    snapshot_every_entries: int = 5000
    trailing_entries: int = 1000
    """How many entries the log keeps before a snapshot. A follower that lacks only some of them needs no snapshot."""
    command_bytes_max: int = 1 << 20
    append_batch_bytes: int = (1 << 20) + (1 << 16)
    in_flight_commands_max: int = 10_000
    in_flight_bytes_max: int = 64 << 20
    in_flight_reads_max: int = 10_000
    snapshot_pieces_per_tick: int = 1000
    snapshot_chunk_bytes: int = 16 << 10
    """Small, because a follower hears nothing from its leader while a chunk is on a slow link."""
    snapshot_chunks_in_flight: int = 64
    snapshot_bytes_max: int = 256 << 20

    def __post_init__(self) -> None:
        for violation in self._violations():
            raise ValueError(violation)

    def _violations(self) -> list[str]:
        """Return an error message for each invalid setting."""
        low, high = self.election_timeout_min_s, self.election_timeout_max_s
        has_valid_ids = len(set(self.voters)) == len(self.voters) and all(0 <= voter < 1 << 31 for voter in self.voters)
        rules = (
            (bool(self.voters), "voters must name at least one node"),
            (not self.stays_alone or self.voters == (self.node_id,), "stays_alone is only for the only voter"),
            (has_valid_ids, f"voters {self.voters} must be distinct ids in 0..2^31-1"),
            (0 < self.heartbeat_s * 3 < low, f"heartbeat_s {self.heartbeat_s} must be above 0 and under a third of {low}"),
            (low < high, f"election_timeout_max_s {high} must exceed election_timeout_min_s {low}"),
            # The library pickles a larger command.
            (
                self.append_batch_bytes > self.command_bytes_max + 1,
                f"append_batch_bytes {self.append_batch_bytes} must exceed command_bytes_max {self.command_bytes_max} + 1",
            ),
            *((getattr(self, name) >= 1, f"{name} {getattr(self, name)} must be at least 1") for name in _LIMITS),
            (self.trailing_entries >= 0, f"trailing_entries {self.trailing_entries} must not be negative"),
            (self.early_election_step_s >= 0, f"early_election_step_s {self.early_election_step_s} must not be negative"),
        )
        return [violation for is_valid, violation in rules if not is_valid]

    @property
    def peers(self) -> tuple[NodeId, ...]:
        """The ids of the initial voters other than this node, in ascending order."""
        return tuple(sorted(voter for voter in self.voters if voter != self.node_id))

    @property
    def frame_bytes_max(self) -> int:
        """The size of the largest valid frame. A transport may refuse larger ones."""
        largest_append = self.append_batch_bytes + self.command_bytes_max + ENTRY_OVERHEAD_BYTES
        return max(largest_append, self.snapshot_chunk_bytes) + FRAME_OVERHEAD_BYTES
