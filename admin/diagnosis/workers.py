"""Warns of queues whose workers hang. The cluster stays healthy: a user's worker is no part of it."""

from collections.abc import Iterator

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Kind, Resource, values_of
from quorumlog.admin.errors import if_permitted, partly
from quorumlog.admin.queue_creation import is_queue
from quorumlog.admin.queues import hung_workers
from quorumlog.admin.shares import SHARE
from quorumlog.admin.transport import in_parallel
from quorumlog.admin.wording import join_limited


def worker_warnings(admin: Admin) -> Iterator[str]:
    """Yield a warning that names the queues with hung workers, if any. Then raise AdminError if a group was not examined."""
    if if_permitted(lambda: admin.configs.resources(Kind.GROUP)) == []:  # a queue has settings; this saves a request to each node
        return
    share_groups = admin.groups.all(of_type=SHARE)
    described, errors = partly(lambda: admin.configs.describe_all(map(Resource.group, share_groups)))
    settings = {resource.name: values_of(configs) for resource, configs in described.items()}
    groups = [group for group in settings if is_queue(settings[group])]
    deliveries = in_parallel(admin.shares.deliveries, groups)
    queues = [group for group, parts in zip(groups, deliveries, strict=True) if hung_workers(parts, settings[group])]
    if queues:
        yield f"workers hang after their job timeout: {join_limited(queues)}; see `quorumlog groups explain {queues[0]}`"
    for error in errors.values():
        raise error
