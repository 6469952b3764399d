"""The configuration of the metadata quorum on this node, and its events."""

from collections.abc import Callable, Mapping

from quorumlog.metadata.events import Voters
from quorumlog.metadata.subjects import voter_touch
from quorumlog.raft.config import QuorumConfig
from quorumlog.raft.voter_configuration import VoterConfiguration
from quorumlog.wire.ids import NodeId, Term

from ..config import NodeConfig
from .cluster_view import ClusterView

COMMAND_BYTES_MAX = 8 << 20


def quorum_config(config: NodeConfig) -> QuorumConfig:
    return QuorumConfig(
        node_id=config.node_id,
        voters=tuple(config.voter_addresses),
        stays_alone=config.quorum_stays_alone,
        election_timeout_min_s=config.election_timeout_min_ms / 1000,
        election_timeout_max_s=config.election_timeout_max_ms / 1000,
        heartbeat_s=config.raft_heartbeat_ms / 1000,
        snapshot_every_entries=config.snapshot_every_entries,
        snapshot_pieces_per_tick=config.partitions_handled_at_once_max,
        command_bytes_max=COMMAND_BYTES_MAX,
        append_batch_bytes=COMMAND_BYTES_MAX + (1 << 16),
    )


class QuorumEvents:
    """The bridge that passes the quorum's events from its thread to the cluster view and the controller on the event loop."""

    def __init__(
        self,
        cluster: ClusterView,
        deliver: Callable[[Callable[[], None]], None],
        *,
        activate: Callable[[Term], None],
        deactivate: Callable[[], None],
        on_voters: Callable[[tuple[int, ...], Mapping[int, str]], None],
    ) -> None:
        """Store the callbacks. `deliver` runs a function on the event loop; `activate` gets the term in which this node leads."""
        self._cluster = cluster
        self._deliver = deliver
        self._activate = activate
        self._deactivate = deactivate
        self._on_voters = on_voters

    def on_active(self, term: Term) -> None:
        self._deliver(lambda: self._activate(term))

    def on_inactive(self) -> None:
        self._deliver(self._deactivate)

    def on_voters(self, voters: tuple[NodeId, ...], addresses: Mapping[NodeId, str]) -> None:
        self._deliver(lambda: self._on_voters(voters, addresses))

    def on_voters_committed(self, index: int, time_ms: int, before: VoterConfiguration | None, after: VoterConfiguration) -> None:
        """Record a committed change of the voters, or of their addresses, in the history of events and the recent changes."""
        if before is None:  # the first leader of a cluster names the voters that have elected it
            return
        old_voters, new_voters = (
            admitted.voter_ids or tuple(voter for voter, _ in admitted.voters) for admitted in (before, after)
        )
        moved = tuple(pair for pair in after.addresses if pair not in before.addresses and pair[0] in old_voters)
        if old_voters != new_voters or moved:
            changed = {*old_voters} ^ {*new_voters} | {voter for voter, _ in moved}
            touches = [voter_touch(voter, is_removed=voter not in new_voters) for voter in sorted(changed)]
            self._deliver(lambda: self._cluster.changes.note(index, touches))
            change = Voters(old_voters, new_voters, moved)
            self._deliver(lambda: self._cluster.history.on_voters(index, time_ms, self._cluster.image, change))

    def on_leader(self, leader: NodeId | None, term: Term) -> None:
        self._deliver(lambda: self._cluster.on_leader(leader, term))
