"""Tasks, the units of work in a streams group. A task processes the partitions of one number in the inputs of a subtopology."""

from collections.abc import Iterable
from itertools import groupby
from operator import itemgetter

from quorumlog.wire.values import Value

from ...results import Body

Task = tuple[str, int]  # the id of a subtopology, and a partition number


class Tasks(Value, frozen=True):
    """The tasks of one member by role. It processes its active tasks, and keeps a copy of the state of its standby tasks."""

    active: frozenset[Task] = frozenset()
    standby: frozenset[Task] = frozenset()

    @property
    def in_any_role(self) -> frozenset[Task]:
        return self.active | self.standby


NO_TASKS = Tasks()


def by_subtopology(tasks: Iterable[Task]) -> list[tuple[str, list[int]]]:
    """Return each subtopology of these tasks with its partition numbers, all sorted."""
    return [(name, [partition for _, partition in alike]) for name, alike in groupby(sorted(tasks), itemgetter(0))]


def tasks_body(tasks: Tasks) -> Body:
    """Return the three fields in which a response lists tasks. Warm-up tasks are never assigned."""
    roles = {"active_tasks": tasks.active, "standby_tasks": tasks.standby, "warmup_tasks": frozenset[Task]()}
    return {
        role: [{"subtopology_id": name, "partitions": partitions} for name, partitions in by_subtopology(in_role)]
        for role, in_role in roles.items()
    }
