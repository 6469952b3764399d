"""Warns of queues whose workers hang. The cluster stays healthy: a user's worker is no part of it."""

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Kind
from quorumlog.admin.errors import if_permitted
from quorumlog.admin.queue_creation import is_queue
from quorumlog.admin.queues import hung_workers
from quorumlog.admin.shares import SHARE
from quorumlog.admin.transport import in_parallel
from quorumlog.admin.wording import join_limited


def worker_warnings(admin: Admin) -> list[str]:
    """Return a warning that names the queues with hung workers, if there are any. Raises AdminError."""
    if if_permitted(lambda: admin.configs.resources(Kind.GROUP)) == []:  # a queue has settings; this saves a request to each node
        return []
    settings = admin.shares.settings(admin.groups.all(of_type=SHARE))
    groups = [group for group in settings if is_queue(settings[group])]
    deliveries = in_parallel(admin.shares.deliveries, groups)
    queues = [group for group, parts in zip(groups, deliveries, strict=True) if hung_workers(parts, settings[group])]
    if not queues:
        return []
    return [f"workers hang after their job timeout: {join_limited(queues)}; see `quorumlog groups explain {queues[0]}`"]
