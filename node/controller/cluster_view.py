"""The cluster as this node knows it: the newest image, and the parts of the node that wait for changes of it.

The metadata log is applied elsewhere (on the quorum's thread, or by the observer). Each resulting image is published here, on the
event loop, in order.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import Callable

from quorumlog.metadata.events import EventHistory
from quorumlog.metadata.image import Image
from quorumlog.metadata.recent_changes import RecentChanges
from quorumlog.metadata.records import Record
from quorumlog.metadata.subjects import touched_by_records
from quorumlog.wire.ids import NodeId, Term

from ..tasks import wait_at_most

logger = logging.getLogger(__name__)

Subscriber = Callable[[Image, Image, tuple[Record, ...] | None], None]


class ClusterView:
    """This node's newest metadata image and the quorum's leader, with notifications when they change."""

    def __init__(self, cluster_id: str) -> None:
        self.image = Image(cluster_id=cluster_id)
        self.leader: NodeId | None = None  # the quorum's leader, which is the active controller once it has applied its own no-op
        self.term: Term = 0
        self.history = EventHistory()
        self.changes = RecentChanges()
        self._subscribers: list[Subscriber] = []
        self._changed = asyncio.Event()

    def subscribe(self, subscriber: Subscriber) -> None:
        """Call `subscriber(old image, new image, records)` at each change; records is None when a whole snapshot came in."""
        self._subscribers.append(subscriber)

    def publish(self, image: Image, records: tuple[Record, ...] | None) -> None:
        """Make `image` the node's current image, and notify subscribers and waiting tasks."""
        old = self.image
        self.image = image
        if records and logger.isEnabledFor(logging.DEBUG):  # only the types: records can contain secrets
            counts = Counter(type(record).__name__ for record in records)
            logger.debug("metadata entry %d: %s", image.index, ", ".join(f"{count} {kind}" for kind, count in counts.items()))
        self.history.on_image(old, image, records)
        if records is None:
            self.changes.forget_until(image.index)
        else:
            self.changes.note(image.index, touched_by_records(old, image, records))
        for subscriber in self._subscribers:
            subscriber(old, image, records)
        self._wake()

    def on_leader(self, leader: NodeId | None, term: Term) -> None:
        self.leader, self.term = leader, term
        self._wake()

    async def wait_until(self, condition: Callable[[Image], bool], timeout_s: float) -> bool:
        """Wait until the image meets the condition; False after the timeout."""
        if condition(self.image):
            return True  # without a timer
        try:
            async with asyncio.timeout(timeout_s):
                while not condition(self.image):
                    await self._changed.wait()
        except TimeoutError:
            return False
        return True

    async def wait_for_change(self, timeout_s: float) -> None:
        """Return at the next change of image or leader, or after the timeout."""
        await wait_at_most(self._changed, timeout_s)

    def _wake(self) -> None:
        changed = self._changed
        self._changed = asyncio.Event()
        changed.set()
