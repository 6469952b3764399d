"""The plan of the tenant workload, in which users of two tenants try to exceed their limits and name prefixes."""

import random
from dataclasses import dataclass, replace

from tests.sim.wire import CERTIFIED

PREFIXES = {"a": "a.", "b": "b-"}  # by tenant
USERS = (f"{CERTIFIED}a", f"{CERTIFIED}b", f"{CERTIFIED}c")  # the last one changes its tenant
HOURS_MS = (3_600_000, 7_200_000)  # limits of retention; nothing expires in a run
OF_USERS = {"create": 5, "use": 2, "grow": 2, "delete": 1, "configure": 3, "produce": 14, "list": 3}  # weights
OF_OPERATOR = {"limit": 1, "move": 2}
OPERATIONS_PER_S = 20


@dataclass(frozen=True, slots=True)
class TenantOp:
    """One operation of the tenant workload, scheduled `at` seconds after the tenants are created.

    `number` selects the node, and any value that the action needs.
    """

    at: float
    action: str
    user: int
    topic: str
    number: int


@dataclass(frozen=True, slots=True)
class TenantsPlan:
    partitions_max: int
    stored_max: int
    ops: tuple[TenantOp, ...]  # by time

    def without(self, numbers: set[int]) -> TenantsPlan:
        return replace(self, ops=tuple(op for number, op in enumerate(self.ops) if number not in numbers))


def draw_tenants(rng: random.Random, lasts_s: float) -> TenantsPlan:
    """Generate a random tenant workload in which some operations name a topic outside the user's prefix."""
    ops, weights, prefixes = [], OF_USERS | OF_OPERATOR, list(PREFIXES.values())
    for at in sorted(round(rng.uniform(0.0, lasts_s), 4) for _ in range(round(OPERATIONS_PER_S * lasts_s))):
        (action,), user = rng.choices(list(weights), list(weights.values())), rng.randrange(len(USERS))
        prefix = prefixes[user] if user < len(prefixes) and rng.random() < 0.8 else rng.choice((*prefixes, "a_"))
        ops.append(TenantOp(at, action, user, f"{prefix}{rng.randrange(4)}", rng.randrange(60)))
    return TenantsPlan(rng.randint(3, 6), rng.randint(10_000, 30_000), tuple(ops))
