"""Finds the shares of memory and files that nodes have used up."""

from collections.abc import Iterable

from quorumlog.admin.client import Admin
from quorumlog.admin.node_states import node_states
from quorumlog.wire.reports import EXHAUSTED_SHARES, ExhaustedShare


def exhausted_share_warnings(admin: Admin, nodes: Iterable[int]) -> list[str]:
    """Return a warning for each node and each limit that its clients have noticed within the last minute, or soon will."""
    return [
        f"node {node} has used {_extent(share)} {share['setting']} ({share['limit']:,}), so {share['effect']}; "
        "give it more memory or files, or raise that setting"
        for node, shares in node_states(admin, nodes, EXHAUSTED_SHARES.name).items()
        for share in shares
    ]


def _extent(share: ExhaustedShare) -> str:
    return f"{share['used_percent']} % of" if "used_percent" in share else "up"
