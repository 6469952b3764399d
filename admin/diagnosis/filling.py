"""Warns of disks that will be full within a week, and of abandoned queues, which keep their jobs."""

from collections import Counter
from collections.abc import Collection, Iterable

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError
from quorumlog.admin.logs import Directory
from quorumlog.admin.node_states import node_states
from quorumlog.admin.wording import join_limited
from quorumlog.wire import reports

from .disk_forecast import AGE_MIN_S, DAY_S, days_until, growth
from .disks import largest_first, read_logs
from .state import State

WARNING_DAYS = 7
TOPICS_MAX = 200  # the largest ones are examined
NAMED_MAX = 5


def growth_warnings(admin: Admin, state: State) -> list[str]:
    """Return the warnings about disks and queues. The check is skipped while its requests would have to wait for a node."""
    if state.complaint or state.summary.leaderless or any(node.state == "no answer" for node in state.summary.nodes):
        return []
    return [*_filling_disks(admin, state.up), *_abandoned_queues(admin, sorted(state.up))]


def _filling_disks(admin: Admin, nodes: Collection[int]) -> list[str]:
    """Return a warning for each node whose disk will be full within a week, with the topics that grow fastest there.

    A user who may not describe the disks gets none: `health_of` has a warning about that.
    """
    disks: list[Directory] = []
    try:
        disks = [disk for disk in admin.logs.directories(nodes=nodes) if _may_fill(disk)]
        logs = read_logs(admin, list(largest_first(disks))[:TOPICS_MAX], disks)[0] if disks else {}
    except AdminError as error:
        return [] if error.is_not_permitted and not disks else [f"the growth of the disks is not checked: {error}"]
    warnings = []
    for disk in disks:
        growing = {place: each for place in disk.logs if place in logs for each in growth([logs[place]])}
        days = days_until(disk.free_bytes or 0, list(growing.values()))
        if days is not None and days <= WARNING_DAYS:
            added = Counter[str]()
            for place, each in growing.items():
                added[place.topic] += round(each.within(WARNING_DAYS))
            names = join_limited([topic for topic, _ in added.most_common()], NAMED_MAX)
            warnings.append(
                f"the disk of node {disk.node} will be full within a week, because these topics grow: {names}; "
                "see `quorumlog disk usage`, and set a retention or add space"
            )
    return warnings


def _may_fill(disk: Directory) -> bool:
    """Return whether the disk has room, and its logs would use it in time if they were as young as a forecast allows."""
    used = sum(log.size for log in disk.logs.values())
    return not disk.error and 0 < (disk.free_bytes or 0) <= used * WARNING_DAYS * DAY_S / AGE_MIN_S


def _abandoned_queues(admin: Admin, nodes: Iterable[int]) -> list[str]:
    """Return a warning that names the queues with a job that has been unfinished for more than a week."""
    by_node = node_states(admin, nodes, reports.ABANDONED_QUEUES.name)
    names = sorted({queue["name"] for report in by_node.values() for queue in report})
    if not names:
        return []
    return [
        f"queues keep jobs that have been unfinished for more than a week, and all later ones: {join_limited(names)}; "
        f"start their workers, or see `quorumlog queues describe {names[0]}`, and purge or delete them"
    ]
