"""Leadership transfer: a leader that is about to stop hands over, so that no election timeout has to pass."""

from quorumlog.raft.engine.parts import Parts
from quorumlog.raft.engine.voter_set import VoterSet
from quorumlog.raft.pysyncobj_core import AT_ONCE, Core


class Transfer:
    """One leader's attempt to hand over. It takes no proposals meanwhile, and gives up after a timeout. Owned by the Engine."""

    def __init__(self, parts: Parts, core: Core, voter_set: VoterSet) -> None:
        self._config, self._clock, self._core, self._voter_set = parts.config, parts.clock, core, voter_set
        self._deadline: float | None = None
        self._retry_at = AT_ONCE

    @property
    def is_under_way(self) -> bool:
        return self._deadline is not None

    def begin(self) -> None:
        if self._core.is_leader and self._voter_set.others:
            self._deadline = self._clock.now() + self._config.election_timeout_max_s
            self._retry_at = AT_ONCE

    def go_on(self) -> None:
        """Request the follower with the longest log to stand. While none has the whole log, each call tries again."""
        if self._deadline is None or not self._core.is_leader:
            return
        now = self._clock.now()
        if now >= self._deadline:
            self._deadline = None
        elif now >= self._retry_at and self._core.transfer_leadership():
            self._retry_at = now + self._config.heartbeat_s

    def end(self) -> None:
        self._deadline = None
