"""Tests of the simulator's authorization invariant."""

from types import SimpleNamespace
from typing import Any

import pytest

from quorumlog.metadata.access.entries import Acl
from quorumlog.wire.acls import Operation, Permission
from tests.sim.clients.access_plan import GUARDED, RULES
from tests.sim.clients.access_workload import PermissionProbe

from .access import AccessWatch
from .sight import ClusterObservation, Violation

READ, WRITE = Operation.READ, Operation.WRITE


def rule(operation: Operation, permission: Permission) -> Acl:
    return next(acl for acl in RULES if (acl.resource_name, acl.operation, acl.permission) == (GUARDED, operation, permission))


def watch_after(*changes: tuple[float, Acl | None]) -> AccessWatch:
    """Return an AccessWatch that has observed one node whose only ACL changed at each of the given times."""
    watch, cluster = AccessWatch(), SimpleNamespace(image=None)
    node: Any = SimpleNamespace(cluster=cluster)
    for now, acl in changes:
        cluster.image = SimpleNamespace(access=SimpleNamespace(acls={} if acl is None else {acl: True}))
        watch.look(ClusterObservation(now, {1: node}, {}, [1]))
    return watch


def test_an_answer_follows_any_rules_that_the_node_had_meanwhile() -> None:
    """If an ACL changes while a request is in flight, the invariant accepts both success and refusal."""
    watch = watch_after((0.0, None), (5.0, rule(READ, Permission.DENY)))
    for is_refused in (False, True):
        watch.on_answer(PermissionProbe(1, READ, 4.9, 5.1, is_refused))
    watch.on_answer(PermissionProbe(1, READ, 5.1, 5.2, is_refused=True))


@pytest.mark.parametrize(
    ("operation", "acl", "is_refused"),
    [
        (READ, rule(READ, Permission.DENY), False),
        (WRITE, rule(READ, Permission.ALLOW), False),
        (READ, rule(READ, Permission.ALLOW), True),
        (Operation.DESCRIBE, rule(WRITE, Permission.ALLOW), True),
    ],
)
def test_a_response_that_contradicts_the_acls_is_a_violation(operation: Operation, acl: Acl, is_refused: bool) -> None:
    """The invariant fails if a node serves a forbidden request or refuses a permitted one."""
    with pytest.raises(Violation, match="served-as-permitted"):
        watch_after((0.0, None), (1.0, acl)).on_answer(PermissionProbe(1, operation, 2.0, 2.1, is_refused))
