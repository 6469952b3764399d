"""Asks each node for a report about itself."""

from collections.abc import Iterable
from typing import Any

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.errors import AdminError

TIMEOUT_S = 2.0


def node_states(admin: Admin, nodes: Iterable[int], name: str) -> dict[int, Any]:
    """Return the report `name` of each node.

    Nodes that do not respond or lack this report are left out. The result is empty if the user may not describe the nodes'
    settings.
    """
    try:
        reports = admin.transport.try_each(
            nodes, lambda node: admin.configs.state(Resource.broker(node), name, node=node, timeout_s=TIMEOUT_S)
        )
    except AdminError:
        return {}
    return {node: report for node, report in sorted(reports.items()) if report}
