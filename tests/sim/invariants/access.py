"""Checks that each node authorizes requests by the ACLs in its own current metadata image."""

from collections.abc import Mapping

from quorumlog.metadata.access.entries import Acl
from quorumlog.node.node import Node
from quorumlog.wire.acls import Operation, PatternType, Permission
from tests.sim.clients.access_plan import GUARDED
from tests.sim.clients.access_workload import PermissionProbe

from .sight import ClusterObservation, Violation

Rules = Mapping[Acl, bool]


class AccessWatch:
    """Records the ACLs that each node had over time, and checks its responses against them."""

    def __init__(self) -> None:
        self._nodes: dict[int, Node] = {}
        self._rules: dict[int, list[tuple[float, Rules]]] = {}

    def look(self, sight: ClusterObservation) -> None:
        for node_id in sight.moved:
            node = sight.nodes.get(node_id)
            if node is None:
                continue
            rules = self._rules.setdefault(node_id, [])
            acls = node.cluster.image.access.acls
            if self._nodes.get(node_id) is not node or rules[-1][1] is not acls:
                self._nodes[node_id] = node
                rules.append((sight.now, acls))

    def on_answer(self, asked: PermissionProbe) -> None:
        """Raise Violation if the response fits none of the ACL sets that the node had during the request."""
        rules = self._rules[asked.node_id]
        ends = [since for since, _ in rules[1:]] + [float("inf")]
        meanwhile = [
            held for (since, held), end in zip(rules, ends, strict=True) if since <= asked.answered_at and end >= asked.sent_at
        ]
        if all(permits(held, asked.operation) is asked.is_refused for held in meanwhile):
            verb = "refused" if asked.is_refused else "served"
            raise Violation(
                "served-as-permitted",
                f"node {asked.node_id} {verb} {asked.operation.name} between {asked.sent_at:.4f} and {asked.answered_at:.4f} s; "
                f"its rules: {[sorted(held) for held in meanwhile]}",
            )


def permits(rules: Rules, operation: Operation) -> bool:
    """Return whether the ACLs allow `operation` on the guarded topic, by Kafka's rules.

    This reference implementation has no index or cache, and assumes that each ACL applies to all users.
    """
    matching = [
        acl
        for acl in rules
        if acl.resource_name == GUARDED or (acl.pattern_type is PatternType.PREFIXED and GUARDED.startswith(acl.resource_name))
    ]
    denied = {acl.operation for acl in matching if acl.permission is Permission.DENY}
    allowed = {acl.operation for acl in matching if acl.permission is Permission.ALLOW}
    if denied & {operation, Operation.ALL}:
        return False
    enough = {operation, Operation.ALL} | ({Operation.READ, Operation.WRITE} if operation is Operation.DESCRIBE else set())
    return bool(allowed & enough) or not matching
