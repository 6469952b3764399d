"""Warns of disks that will be full within a week."""

from collections import Counter
from collections.abc import Collection

from quorumlog.admin.client import Admin
from quorumlog.admin.logs import Directory, missing_disks
from quorumlog.admin.wording import join_limited

from .disk_forecast import AGE_MIN_S, DAY_S, days_until, growth
from .disks import largest_first, read_logs

WARNING_DAYS = 7
TOPICS_MAX = 200  # the largest ones are examined
NAMED_MAX = 5


def growth_warnings(admin: Admin, nodes: Collection[int]) -> list[str]:
    """Return a warning for each node whose disk will be full within a week, with the topics that grow fastest there.

    Raises AdminError.
    """
    directories = admin.logs.directories(nodes=nodes)
    if error := missing_disks(directories, nodes):
        raise error
    disks = [disk for disk in directories if _may_fill(disk)]
    logs = read_logs(admin, list(largest_first(disks))[:TOPICS_MAX], disks)[0] if disks else {}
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
