"""Planted bugs in streams groups, such as tasks with two owners and commits by zombie members."""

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
    Mutant(
        name="gives-a-process-a-task-twice",
        breaks="Two threads of a process never hold the same task, because they would share its directory.",
        needs="A standby task that moves to another thread of its process.",
        edits=(edit(RECONCILE, ("not group.is_held_in_process(task, member)", "True")),),
        judge="unit",
    ),
    Mutant(
        name="takes-a-zombies-commit",
        breaks="A commit with an earlier epoch counts only for the tasks that the member has had ever since.",
        needs="A commit that is delayed while its task moves to another member and back.",
        edits=(
            edit(f"{PACKAGE}.group:StreamsGroup.check_committed_partitions", ("epoch >= current.active_since[task]", "True")),
        ),
        judge="unit",
    ),
    Mutant(
        name="runs-a-task-before-its-parent",
        breaks="The task of a new partition waits until the group has finished the earlier records of its parent.",
        needs="A source topic that grows in order while the application lags.",
        edits=(edit(RECONCILE, (" and partition not in withheld(subtopology_id)", "")),),
        judge="unit",
    ),
    Mutant(
        name="downgrades-without-the-offsets",
        breaks="A streams group becomes a classic group in a downgrade, so that its offsets can still be fetched.",
        needs="An empty streams group with offsets, and a lower level.",
        edits=(edit(f"{PACKAGE}.groups:StreamsGroups.downgrade_to_level", ("self._log(GroupMetadata(", "(GroupMetadata(")),),
        judge="unit",
    ),
)
