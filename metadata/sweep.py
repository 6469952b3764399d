"""Completes a failover or a drain that has too many changes for one decision.

The decision that fences a broker contains only the first part of its elections. The rest follows from the image: a broker that
may not lead still leads, or is still in sync, or a partition lacks a leader. A sweep finds those partitions, and changes a
limited number of them in each decision. It has three searches, and the most urgent one goes first:

    failover    the partitions of the nodes that a decision has named
    review      all partitions; a new controller begins with it, so it completes what the last one has left
    return      the partitions of nodes whose drain has ended, which get their leadership back

Each part is decided on the newest image. If the broker returns meanwhile, it keeps what it has not lost yet.

A sweep also ends the reassignments that have waited for the repair of a link.
"""

from quorumlog.wire.ids import NodeId

from .draft import Draft, Leftovers
from .elections import add_up_to_limit, failovers, returns_to_preferred
from .image import Image
from .search import Search


class Sweep:
    """The searches that complete large changes, a limited number of partitions at a time. The controller owns it."""

    def __init__(self) -> None:
        self._failover: Search | None = None  # each is None when it is done
        self._review: Search | None = None
        self._return: Search | None = None
        self._failing: frozenset[NodeId] = frozenset()  # the nodes of the first search
        self._returning: frozenset[NodeId] = frozenset()  # and of the last

    @property
    def is_done(self) -> bool:
        return self._failover is None and self._review is None and self._return is None

    def begin(self, image: Image, leftovers: Leftovers) -> None:
        """Start to search for what a decision has left undone. A running search starts again, and keeps its nodes."""
        if leftovers.failing:
            self._failing |= leftovers.failing
            self._failover = Search(image, self._failing)
        if leftovers.is_anywhere:
            self._review = Search(image)
        if leftovers.returning:
            self._returning |= leftovers.returning
            self._return = Search(image, self._returning)

    def decide_part(self, draft: Draft) -> None:
        """Add the next changes to the draft, up to its limit. A part of a review can be empty although more is left."""
        record_count = len(draft.records)

        def has_room() -> bool:
            return len(draft.records) == record_count

        if self._failover is not None:
            add_up_to_limit(draft, failovers(draft, self._failover.next_partitions(draft.image, None)))
            if self._failover.is_done:
                self._failover = None
                self._failing = frozenset()
        if self._review is not None and has_room():
            add_up_to_limit(draft, failovers(draft, self._review.next_partitions(draft.image, draft.config.visits_at_once_max)))
            if self._review.is_done:
                self._review = None
        if self._return is not None and has_room():
            partitions = self._return.next_partitions(draft.image, None)
            add_up_to_limit(draft, returns_to_preferred(draft, partitions, self._returning))
            if self._return.is_done:
                self._return = None
                self._returning = frozenset()
