"""Views and projections: tables that are derived from topics.

`View` has the latest value of each key of a compacted topic. `Projection` fills tables of a database.

Change here: how tables are derived from topics, rebuilt and switched.
"""

from typing import TYPE_CHECKING

from quorumlog.clients.projections.entries import ViewError
from quorumlog.clients.projections.view import View

if TYPE_CHECKING:
    from quorumlog.clients.projections.projection import Progress, Projection, progress_bar
    from quorumlog.clients.projections.versions import ProjectionError, Version, drop, roll_back, switch_to, versions_of

__all__ = [
    "Progress",
    "Projection",
    "ProjectionError",
    "Version",
    "View",
    "ViewError",
    "drop",
    "progress_bar",
    "roll_back",
    "switch_to",
    "versions_of",
]


def __getattr__(name: str) -> object:
    """Import the names for projections on first use, because they need SQLAlchemy and views do not."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from quorumlog.clients.projections import projection, versions

    return getattr(projection if hasattr(projection, name) else versions, name)
