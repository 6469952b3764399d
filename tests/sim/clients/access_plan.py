"""The plan of the ACL workload, which creates and deletes ACLs while clients probe their permissions."""

import random
from dataclasses import dataclass, replace

from quorumlog.metadata.access.entries import Acl
from quorumlog.wire.acls import EVERYBODY, WILDCARD, Operation, PatternType, Permission, ResourceType

GUARDED = "guarded"  # no other client uses this topic, which need not exist
BEGIN_S = 0.5
ASKED = (Operation.READ, Operation.WRITE, Operation.DESCRIBE)
RULES = tuple(
    Acl(ResourceType.TOPIC, pattern, name, EVERYBODY, WILDCARD, operation, permission)
    for pattern, name in ((PatternType.LITERAL, GUARDED), (PatternType.PREFIXED, GUARDED[:5]))
    for operation in (*ASKED, Operation.ALL)
    for permission in (Permission.ALLOW, Permission.DENY)
)


@dataclass(frozen=True, slots=True)
class AccessOp:
    """A scheduled step of the ACL workload: create or delete ACL `number`, or probe a permission on node `number`."""

    at: float
    action: str  # create, delete, ask
    number: int  # of the rule, or of the node
    operation: int = 0


@dataclass(frozen=True, slots=True)
class AccessPlan:
    ops: tuple[AccessOp, ...]  # by time

    def without(self, numbers: set[int]) -> AccessPlan:
        return replace(self, ops=tuple(op for number, op in enumerate(self.ops) if number not in numbers))


def draw_access(rng: random.Random, nodes: int, lasts_s: float) -> AccessPlan:
    """Generate a random plan with a few ACL changes per second, each followed closely by several permission probes."""
    ops, at = [], BEGIN_S
    while at < lasts_s:
        ops.append(AccessOp(round(at, 4), rng.choice(("create", "create", "delete")), rng.randrange(len(RULES))))
        for _ in range(rng.randint(2, 12)):
            asked_at = at + rng.choice((rng.uniform(0.0, 0.02), rng.uniform(0.0, 0.5)))
            ops.append(AccessOp(round(asked_at, 4), "ask", rng.randrange(nodes), rng.choice(ASKED)))
        at += rng.uniform(0.02, 0.6)
    return AccessPlan(tuple(sorted(ops, key=lambda op: op.at)))
