"""Names what depends on a removal, before a command asks for its confirmation."""

from typing import Any

from quorumlog.admin.client import Admin
from quorumlog.cli.progress import notify


def warn_of_dependents(admin: Admin, **removed: Any) -> bool:
    """Takes the fields of `Removal`, writes to stderr, and returns whether there was anything to say."""
    # The other commands of a group start faster without these.
    from quorumlog.admin.dependents.removal import Removal
    from quorumlog.admin.dependents.search import dependents_of

    dependents = dependents_of(admin, Removal(**removed))
    lines = [f"warning: {one}" for one in dependents.found] + [f"not checked: {one}" for one in dependents.not_checked]
    for line in lines:
        notify(line)
    return bool(lines)
