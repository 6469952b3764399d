"""Planted bugs in streams groups, such as tasks with two owners."""

from .mutant import Mutant, edit

PACKAGE = "quorumlog.coordinators.groups.streams"
RECONCILE = f"{PACKAGE}.update:reconcile"

STREAMS: tuple[Mutant, ...] = (
    Mutant(
        name="runs-a-task-twice",
        breaks="A task becomes active only when its previous owner has released it.",
        needs="A second process that joins a streams group whose tasks are assigned.",
        edits=(edit(RECONCILE, ("return is_free and ", "return ")),),
        seeds=40,
        judge="groups",
    ),
)
