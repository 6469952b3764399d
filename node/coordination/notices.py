"""Log lines about transactions that the coordinator ends, and about producers that it fences.

A client that tries again in a loop must not fill the log: each transactional id has one line of a kind within a minute, and all
ids together have 50.
"""

import logging
from enum import Enum

logger = logging.getLogger(__name__)

WINDOW_S = 60.0
LINES_MAX = 50


class Notice(Enum):
    ABORTED = "aborted"
    FENCED = "fenced"


class Notices:
    """A rate-limited log of aborted transactions and fenced producers. Owned by the transaction coordinator."""

    def __init__(self) -> None:
        self._since = float("-inf")
        self._logged: set[tuple[Notice, str]] = set()

    def log(self, kind: Notice, transactional_id: str, text: str, now: float) -> None:
        """Log `text` as a warning, unless this id already has a line of this kind in the window, or the window is full.

        `now` is monotonic time in seconds.
        """
        if now - self._since >= WINDOW_S:
            self._since = now
            self._logged.clear()
        if (kind, transactional_id) in self._logged or len(self._logged) > LINES_MAX:
            return
        self._logged.add((kind, transactional_id))
        if len(self._logged) <= LINES_MAX:
            logger.warning("%s", text)
        else:
            logger.warning(
                "more than %d transactions and producers were ended within %.0f s; the others are not logged", LINES_MAX, WINDOW_S
            )
