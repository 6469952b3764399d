"""Warns of push subscriptions that should deliver, but do not. The cluster stays healthy: a user's receiver is no part of it."""

from collections import defaultdict
from collections.abc import Iterator

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import partly
from quorumlog.admin.subscriptions.stored import DENIED, DISABLED, RUNNING, StoredSubscription, read_all_subscriptions
from quorumlog.admin.wording import join_limited
from quorumlog.metadata.configs.subscription import lost_position

from .state import State

STOPPED = {
    DISABLED: "disabled, because the receiver responded with status 410",
    DENIED: "stopped, because the owner is deleted or lacks READ",
}


def subscription_warnings(admin: Admin, state: State) -> Iterator[str]:
    """Yield a warning for each cause why push subscriptions do not deliver. Then raise AdminError if one was not examined."""
    subscriptions, errors = read_all_subscriptions(admin)
    running = [candidate.name for candidate in subscriptions.values() if candidate.state == RUNNING]
    groups, group_errors = partly(lambda: admin.groups.find_each(running)) if running else ({}, {})
    starts, start_errors = partly(lambda: admin.shares.starts(running)) if running else ({}, {})
    unserved = {name for name, group in groups.items() if group is None or not group.members}
    names = defaultdict[str, list[str]](list)
    for subscription in subscriptions.values():
        topic = state.topics.get(subscription.topic)
        if starts.get(subscription.name) == {} and topic is not None and str(topic.id) == subscription.topic_id:
            names[lost_position("NAME")].append(subscription.name)
        elif cause := _cause(subscription, has_gateway=subscription.name not in unserved):
            names[cause].append(subscription.name)
    for cause, affected in names.items():
        yield f"subscription{'s' * (len(affected) > 1)} {join_limited(affected)}: {cause}"
    for error in (errors | group_errors | start_errors).values():
        raise error


def _cause(subscription: StoredSubscription, *, has_gateway: bool) -> str | None:
    """Return why a subscription does not deliver, or None if it works or was stopped on purpose."""
    if subscription.state != RUNNING:
        return STOPPED.get(subscription.state)
    if subscription.outage is not None:
        return f"the receiver accepts no {subscription.outage.of}"
    return None if has_gateway else "no gateway reaches the receiver"
