"""A topic that grows in order: `quorumlog topics grow --keep-order`. Here a user decides when the producers are ready."""

from collections.abc import Sequence
from dataclasses import dataclass

from fastapi import APIRouter

from quorumlog.admin import growth, previews
from quorumlog.admin.wording import counted
from quorumlog.web.console.api.common import Int64, Pinned, Viewing, changes_nothing
from quorumlog.web.console.api.polled import Name

from .changes import MorePartitions, TopicShape

router = APIRouter()

TRANSACTIONS_S = 5.0
FINISH = "No group gets a new partition until you finish the growth on the topic's page."


@dataclass(frozen=True, slots=True)
class WaitingGroup:
    """A group that must read `records` more records before it gets all the new `partitions`."""

    group: str
    partitions: Sequence[int]
    records: Int64


@dataclass(frozen=True, slots=True)
class TopicGrowth:
    """The state of a topic's growth in order, and the groups that wait for it. While `is_open`, no group gets a new partition."""

    is_open: bool
    groups: Sequence[WaitingGroup]


@router.get("/topic/growth")
def describe_growth(viewer: Viewing, name: Name) -> TopicGrowth:
    """List the groups that wait for new partitions of a topic."""
    steps = growth.read_steps(viewer.admin, name)
    waiting = viewer.cache(f"growth {name} {steps}", 2.0, lambda: growth.waiting_groups(viewer.admin, name, steps))
    groups = [WaitingGroup(group.group, group.partitions, group.records) for group in waiting]
    return TopicGrowth(bool(steps) and steps[-1].ends is None, groups)


@router.post("/topic/growth/preview")
@changes_nothing
def preview_growth(viewer: Viewing, name: Name, wanted: MorePartitions) -> TopicShape:
    """Check a growth in order, and say what it requires of producers, and which groups will wait."""
    plan = growth.plan_growth(viewer.admin, name, wanted.count)
    groups = [
        f"Group {group.group} has {counted(group.records, 'record')} to read before it gets all new partitions."
        for group in plan.groups
    ]
    return TopicShape(
        plan.after, None, [plan.producers, FINISH, *groups, *plan.warnings], previews.of_growth(viewer.admin, name).state
    )


@router.post("/topic/growth")
def begin_growth(viewer: Viewing, name: Name, wanted: MorePartitions, pin: Pinned = None) -> TopicShape:
    """Add partitions, which no group gets until the growth is finished."""
    previews.of_growth(viewer.admin, name).require(pin)
    growth.begin_growth(viewer.admin, name, wanted.count)
    return TopicShape(wanted.count, None)


@router.post("/topic/growth/finish")
def finish_growth(viewer: Viewing, name: Name) -> None:
    """Record where the earlier records of the old partitions end. All producers must know the new partitions by now."""
    growth.finish_growth(viewer.admin, name, TRANSACTIONS_S)
