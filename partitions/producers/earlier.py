"""The transfer of producers from a leader to a follower whose log begins after their records.

The follower needs them to recognize a retry of those records, in case it becomes the leader.
"""

from quorumlog.wire.ids import Offset

from ..results import EarlierState, LackedState, StatePart
from .states import ProducerStates
from .stored import PRODUCER_ID_MAX


class EarlierProducers:
    """Implements `TransferredState` for the producers of one log. They travel in pages, from the highest id downward.

    After a restart, a follower requests all pages again, because its snapshot may have been written between two of them.
    """

    def __init__(self, producers: ProducerStates) -> None:
        self._producers = producers
        self._highest_lacked_id: int | None = PRODUCER_ID_MAX  # None after the last page

    def on_truncated(self) -> None:
        """Request all pages again, because a truncation may remove the producers that were adopted."""
        self._highest_lacked_id = PRODUCER_ID_MAX

    def lacked_from(self) -> int | None:
        return self._highest_lacked_id

    def earlier_state(self, lacked: LackedState, end_offset: Offset) -> EarlierState | None:
        earlier, next_id = self._producers.before(end_offset, lacked.cursor)
        has_pages = lacked.takes_pages and (next_id is not None or lacked.cursor < PRODUCER_ID_MAX)
        if not earlier and not has_pages:
            return None
        return EarlierState(StatePart.PRODUCERS, earlier.encode(), is_last=next_id is None, next_cursor=next_id)

    def adopt(self, earlier: EarlierState, wall_ms: int) -> None:
        self._producers.adopt(earlier.encoded)
        self._highest_lacked_id = earlier.next_cursor
