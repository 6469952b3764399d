"""The simulator's ACL workload: an admin client changes ACLs, and one client per node probes its permissions."""

import asyncio
import random
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from quorumlog.metadata.access.entries import Acl
from quorumlog.wire.acls import Operation, PatternType, Permission, ResourceType
from quorumlog.wire.catalogue import FETCH, PRODUCE
from quorumlog.wire.codec import Struct
from quorumlog.wire.errors import ErrorCode
from tests.sim.invariants.sight import Violation
from tests.sim.wire import SimWire

from .access_plan import GUARDED, RULES, AccessOp, AccessPlan
from .client import Client
from .connection import CREATE_ACLS, DELETE_ACLS, DESCRIBE_ACLS, LIST_OFFSETS

FETCH_BY_NAME = 12
TRIES_MAX = 5


class PermissionProbe(NamedTuple):
    """The result of one permission probe: the node, the operation, its timing, and whether it was refused."""

    node_id: int
    operation: Operation
    sent_at: float
    answered_at: float
    is_refused: bool


class AccessWorkload:
    """A single-use workload that changes ACLs and passes the result of each permission probe to `on_answer`.

    `now` returns the simulated time in seconds, with which the probes are stamped.
    """

    def __init__(
        self,
        plan: AccessPlan,
        wire: SimWire,
        node_ids: Sequence[int],
        rng: random.Random,
        now: Callable[[], float],
        on_answer: Callable[[PermissionProbe], None],
    ) -> None:
        self._plan = plan
        self._node_ids = list(node_ids)
        self._now = now
        self._on_answer = on_answer
        self._admin = Client("acl-admin", wire, node_ids, random.Random(rng.getrandbits(64)))
        self._askers = {node: Client(f"asker-{node}", wire, [node], random.Random(rng.getrandbits(64))) for node in node_ids}
        self._in_force: dict[Acl, bool] = {}  # by the last answer
        self._unsure: set[Acl] = set()  # an attempt without an answer may take effect at any time

    async def run(self) -> None:
        loop = asyncio.get_running_loop()
        begun_at = loop.time()

        async def drive(ops: list[AccessOp], perform: Callable[[AccessOp], Any]) -> None:
            for op in ops:
                await asyncio.sleep(max(0.0, begun_at + op.at - loop.time()))
                await perform(op)

        changes = [op for op in self._plan.ops if op.action != "ask"]
        probes_by_node = [
            [op for op in self._plan.ops if op.action == "ask" and op.number == n] for n in range(len(self._node_ids))
        ]
        await asyncio.gather(drive(changes, self._change), *(drive(ops, self._ask) for ops in probes_by_node))

    async def finish(self) -> None:
        """Check that every node has the last acknowledged ACLs once the faults have ended, and close the clients."""
        for node_id in self._node_ids:
            connection = await self._askers[node_id].reach(node_id)
            listed = _rules_in(await connection.ask(DESCRIBE_ACLS, _filter(None)))
            for acl, is_in_force in self._in_force.items():
                if acl not in self._unsure and (acl in listed) is not is_in_force:
                    raise Violation("acls-survive", f"node {node_id}: {acl} should {'' if is_in_force else 'not '}be in force")
        for client in (self._admin, *self._askers.values()):
            await client.close()

    # --- operations

    async def _change(self, op: AccessOp) -> None:
        acl = RULES[op.number]
        api_key, body = (CREATE_ACLS, _creation(acl)) if op.action == "create" else (DELETE_ACLS, {"filters": [_filter(acl)]})
        for _ in range(TRIES_MAX):
            try:
                answer = await (await self._admin.reach_any()).ask(api_key, body)
            except ConnectionError:
                self._unsure.add(acl)
            else:
                (result,) = answer.results if op.action == "create" else answer.filter_results
                if result.error_code == ErrorCode.none:
                    self._in_force[acl] = op.action == "create"
                    return
                self._unsure.add(acl)
            await asyncio.sleep(self._admin.backoff_s())

    async def _ask(self, op: AccessOp) -> None:
        node_id, operation = self._node_ids[op.number], Operation(op.operation)
        api_key, version, body, code_of = QUESTIONS[operation]
        sent_at = self._now()
        try:
            answer = await (await self._askers[node_id].reach(node_id)).ask(api_key, body, version=version)
        except ConnectionError:
            return
        is_refused = code_of(answer) == ErrorCode.topic_authorization_failed
        self._on_answer(PermissionProbe(node_id, operation, sent_at, self._now(), is_refused))


PARTITION = {"partition_index": 0, "timestamp": -1, "current_leader_epoch": -1}
TO_READ = {"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1_000, "current_leader_epoch": -1}
QUESTIONS: dict[Operation, tuple[int, int | None, dict[str, Any], Callable[[Struct], int]]] = {
    Operation.DESCRIBE: (
        LIST_OFFSETS,
        None,
        {"topics": [{"name": GUARDED, "partitions": [PARTITION]}]},
        lambda answer: int(answer.topics[0].partitions[0].error_code),
    ),
    Operation.READ: (
        FETCH,
        FETCH_BY_NAME,
        {"max_wait_ms": 0, "min_bytes": 0, "max_bytes": 1_000, "topics": [{"topic": GUARDED, "partitions": [TO_READ]}]},
        lambda answer: int(answer.responses[0].partitions[0].error_code),
    ),
    Operation.WRITE: (
        PRODUCE,
        None,
        {"acks": -1, "timeout_ms": 1_000, "topic_data": [{"name": GUARDED, "partition_data": [{"index": 0, "records": None}]}]},
        lambda answer: int(answer.responses[0].partition_responses[0].error_code),
    ),
}


# --- rules on the wire


def _creation(acl: Acl) -> dict[str, Any]:
    resource = {"resource_type": acl.resource_type, "resource_name": acl.resource_name, "resource_pattern_type": acl.pattern_type}
    rule = {"principal": acl.principal, "host": acl.host, "operation": acl.operation, "permission_type": acl.permission}
    return {"creations": [resource | rule]}


def _filter(acl: Acl | None) -> dict[str, Any]:
    """Return the request filter that matches exactly this ACL, or all ACLs for None."""
    return {
        "resource_type_filter": acl.resource_type if acl else ResourceType.ANY,
        "resource_name_filter": acl.resource_name if acl else None,
        "pattern_type_filter": acl.pattern_type if acl else PatternType.ANY,
        "principal_filter": acl.principal if acl else None,
        "host_filter": acl.host if acl else None,
        "operation": acl.operation if acl else Operation.ANY,
        "permission_type": acl.permission if acl else Permission.ANY,
    }


def _rules_in(answer: Struct) -> set[Acl]:
    return {
        Acl(
            ResourceType(resource.resource_type),
            PatternType(resource.pattern_type),
            resource.resource_name,
            entry.principal,
            entry.host,
            Operation(entry.operation),
            Permission(entry.permission_type),
        )
        for resource in answer.resources
        for entry in resource.acls
    }
