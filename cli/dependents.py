"""Warnings about what depends on something that a command removes, printed before the command asks for confirmation."""

from typing import Any

from quorumlog.admin.client import Admin
from quorumlog.cli.progress import notify


def warn_of_dependents(admin: Admin, **removed: Any) -> bool:
    """Print a warning on stderr for everything that depends on what is being removed, and return whether it printed any.

    Kinds of dependents that could not be checked are printed and count, too. `removed` takes the fields of `Removal`.
    """
    # The other commands of a group start faster without these.
    from quorumlog.admin.dependents.removal import Removal
    from quorumlog.admin.dependents.search import dependents_of

    dependents = dependents_of(admin, Removal(**removed))
    lines = [f"warning: {description}" for description in dependents.found] + [
        f"not checked: {description}" for description in dependents.not_checked
    ]
    for line in lines:
        notify(line)
    return bool(lines)
