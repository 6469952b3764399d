"""Finds the limits on memory and files that nodes have reached."""

from collections.abc import Iterable

from quorumlog.admin.client import Admin
from quorumlog.admin.node_states import node_states
from quorumlog.wire.reports import EXHAUSTED_LIMITS, ExhaustedLimit


def exhausted_limit_warnings(admin: Admin, nodes: Iterable[int]) -> list[str]:
    """Return a warning for each node and each limit that its clients have noticed within the last minute, or soon will."""
    return [
        f"node {node} has used {_extent(limit)} {limit['setting']} ({limit['limit']:,}), so {limit['effect']}; "
        "give it more memory or files, or raise that setting"
        for node, exhausted in node_states(admin, nodes, EXHAUSTED_LIMITS.name).items()
        for limit in exhausted
    ]


def _extent(limit: ExhaustedLimit) -> str:
    return f"{limit['used_percent']} % of" if "used_percent" in limit else "up"
