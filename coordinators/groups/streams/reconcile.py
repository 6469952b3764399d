"""Moves one member of a streams group step by step to its target, through the states of `../consumer/reconcile.py`.

A member first revokes the tasks that are not in its target. When it has confirmed that, it enters the target epoch, and gets each
missing task as soon as that is free. A standby task that is to become active is not revoked: it stays up to date until the
previous owner has released the task, and then changes its role.
"""

from collections.abc import Callable

from .records import STABLE, UNRELEASED_TASKS, UNREVOKED_TASKS, MemberTasks
from .tasks import NO_TASKS, Task, Tasks


def next_tasks(
    current: MemberTasks,
    *,
    target_epoch: int,
    target: Tasks,
    sent_epoch: int,
    owned: Tasks | None,
    may_run: Callable[[Task], bool],
    may_copy: Callable[[Task], bool],
) -> MemberTasks:
    """Return a member's tasks after one step toward `target`.

    `sent_epoch` and `owned` are from its heartbeat. `may_run` and `may_copy` test whether it can get a task as an active or as a
    standby task now.
    """
    if current.state == STABLE and current.epoch == target_epoch:
        return current
    if _may_still_own(current.revoking, owned):
        return current
    assigned = current.assigned
    kept = Tasks(assigned.active & target.active, assigned.standby & target.in_any_role)
    surplus = Tasks(assigned.active - kept.active, assigned.standby - kept.standby)
    if _may_still_own(surplus, owned):
        active_since = {task: current.active_since[task] for task in assigned.active}
        return MemberTasks(current.epoch, current.previous_epoch, UNREVOKED_TASKS, kept, surplus, active_since)

    active = kept.active.union(filter(may_run, sorted(target.active - kept.active)))
    standby = kept.standby.union(filter(may_copy, target.standby - kept.standby)) - active
    return MemberTasks(
        epoch=target_epoch,
        previous_epoch=current.previous_epoch if target_epoch == current.epoch else sent_epoch,
        state=STABLE if Tasks(active, standby) == target else UNRELEASED_TASKS,
        assigned=Tasks(active, standby),
        active_since={task: current.active_since[task] if task in kept.active else target_epoch for task in active},
    )


def _may_still_own(tasks: Tasks, owned: Tasks | None) -> bool:
    """Return whether a member may still own any of these tasks. Without a report, it is assumed to."""
    if owned is None:
        return tasks != NO_TASKS
    return not tasks.in_any_role.isdisjoint(owned.in_any_role)
