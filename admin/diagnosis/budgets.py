"""Finds the shares of memory and files that nodes have used up."""

from collections.abc import Iterable

from quorumlog.admin.client import Admin
from quorumlog.admin.node_states import node_states
from quorumlog.admin.wording import join_limited
from quorumlog.wire.reports import EXHAUSTED_SHARES


def exhausted_share_warnings(admin: Admin, nodes: Iterable[int]) -> list[str]:
    """Return a warning for each limit that clients of these nodes have noticed within the last minute."""
    nodes_by_finding: dict[tuple[str, int, str], list[str]] = {}
    for node, shares in node_states(admin, nodes, EXHAUSTED_SHARES.name).items():
        for share in shares:
            nodes_by_finding.setdefault((share["setting"], share["limit"], share["effect"]), []).append(f"node {node}")
    return [
        f"{setting} ({limit:,}) is used up on {join_limited(affected)}, so {effect}; raise it, or add nodes"
        for (setting, limit, effect), affected in sorted(nodes_by_finding.items())
    ]
