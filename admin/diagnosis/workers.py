"""Warns of queues whose workers hang. The cluster stays healthy: a user's worker is no part of it."""

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError
from quorumlog.admin.queue_creation import is_queue
from quorumlog.admin.queues import hung_workers
from quorumlog.admin.shares import SHARE
from quorumlog.admin.transport import in_parallel
from quorumlog.admin.wording import join_limited

from .state import State


def worker_warnings(admin: Admin, state: State) -> list[str]:
    """Return a warning that names the queues with hung workers, if there are any.

    The check is skipped while its requests would have to wait for a node or a coordinator.
    """
    if state.complaint or state.summary.leaderless or any(node.state == "no answer" for node in state.summary.nodes):
        return []
    try:
        settings = admin.shares.settings(admin.groups.all(of_type=SHARE))
        groups = [group for group in settings if is_queue(settings[group])]
        deliveries = in_parallel(admin.shares.deliveries, groups)
    except AdminError as error:
        return [f"the workers of queues are not checked: {error}"]
    queues = [group for group, parts in zip(groups, deliveries, strict=True) if hung_workers(parts, settings[group])]
    if not queues:
        return []
    return [f"workers hang after their job timeout: {join_limited(queues)}; see `quorumlog groups explain {queues[0]}`"]
