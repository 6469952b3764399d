"""Requests the lag as the nodes count it for their metrics: in records that a consumer would get, not in offsets."""

from collections import defaultdict
from collections.abc import Mapping

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.errors import AdminError, if_permitted
from quorumlog.admin.transport import in_parallel
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.reports import LAGS, GroupLag

TIMEOUT_S = 4.0  # longer than a coordinator waits for a leader
SINGLE_REQUESTS_MAX = 20  # to each node, for a user who may not describe its settings


def counted_lags(admin: Admin, coordinators: Mapping[str, int | None]) -> dict[str, dict[TopicPartition, int]]:
    """Request from the coordinators the lag in records of these groups, by group and partition.

    Lags that this user may not see are omitted. The result is empty with Apache Kafka.
    """
    groups = defaultdict[int, list[str]](list)
    for group, node in coordinators.items():
        if node is not None:
            groups[node].append(group)
    if not groups or not admin.features.is_quorumlog():
        return {}
    lags = defaultdict[str, dict[TopicPartition, int]](dict)
    for items in in_parallel(lambda node: _lags_from_node(admin, node, groups[node]), list(groups)):
        for lag in items:
            lags[lag["group"]] |= {TopicPartition(lag["topic"], number): records for number, records in lag["records"]}
    return dict(lags)


def _lags_from_node(admin: Admin, node: int, groups: list[str]) -> list[GroupLag]:
    """Request the lags of groups from their coordinator: all at once if permitted, otherwise group by group."""

    def report(resource: Resource) -> list[GroupLag] | None:
        """Request the lag report of a broker or a group. Return None if the user lacks the permission."""
        return if_permitted(lambda: admin.configs.state(resource, LAGS.name, node=node, timeout_s=TIMEOUT_S) or [])

    try:
        if len(groups) > 1 and (lags := report(Resource.broker(node))) is not None:
            return lags
        return [item for group in groups[:SINGLE_REQUESTS_MAX] for item in report(Resource.group(group)) or ()]
    except AdminError:  # the differences of the offsets are still an upper bound
        return []
