"""Limits the memory of the groups, or the transactional ids, that one node coordinates.

    in use                  what is refused
    below the limit         nothing; health warns from four fifths on
    up to 1.5 times it      new groups or transactional ids
    more                    also commits that would enlarge a group

Loading is never refused, so a node exceeds its limit when it takes over shards. With three nodes, it gets half as many again.
"""

import logging
from collections.abc import Callable

from quorumlog.host.ports import Clock
from quorumlog.wire.errors import ClusterError, ErrorCode

from .tenant_limit import LOG_PAUSE_S

logger = logging.getLogger(__name__)

WARNING_FRACTION = 0.8
GROWTH_FACTOR = 1.5


class MemoryLimit:
    """The limit on the estimated bytes in one coordinator's shards. The coordinator owns it."""

    def __init__(self, setting: str, bytes_max: int, used_bytes: Callable[[], int], clock: Clock, *, remedy: str) -> None:
        self.setting = setting
        self.bytes_max = bytes_max
        self.used_bytes = used_bytes  # safe to call from any thread
        self.remedy = remedy
        self._clock = clock
        self._logged_at = float("-inf")

    @property
    def may_grow(self) -> bool:
        """Whether what exists may take more memory."""
        return self.used_bytes() < GROWTH_FACTOR * self.bytes_max

    def check_new(self, name: str) -> None:
        """Raise POLICY_VIOLATION if there is no room for a new group or transactional id.

        The cause is also logged, because most of these responses have no field for a message.
        """
        if self.used_bytes() < self.bytes_max:
            return
        reason = f"{name[:200]!r} is refused: its coordinator has used up {self.setting} ({self.bytes_max:,}); {self.remedy}"
        if self._clock.now() - self._logged_at >= LOG_PAUSE_S:
            self._logged_at = self._clock.now()
            logger.warning("%s", reason)
        raise ClusterError(ErrorCode.policy_violation, reason)
