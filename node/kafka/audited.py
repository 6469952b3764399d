"""Writes requests that change something for others to the audit log."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from typing import Any

from ..audit import Audit
from .dispatch import Api, Body, Call, Result
from .services import Services

CHANGES = frozenset({
    *("create_topics", "delete_topics", "delete_records", "create_partitions"),
    *("alter_configs", "incremental_alter_configs", "alter_replica_log_dirs", "update_features"),
    *("elect_leaders", "alter_partition_reassignments", "unregister_broker"),
    *("add_raft_voter", "remove_raft_voter", "update_raft_voter"),
    *("create_acls", "delete_acls", "alter_client_quotas", "alter_user_scram_credentials"),
    *("create_delegation_token", "renew_delegation_token", "expire_delegation_token"),
    *("delete_groups", "offset_delete", "write_txn_markers"),
})  # fmt: skip


def _is_outside_group(commit: Any) -> bool:
    """A reset of offsets. A consumer that assigns partitions to itself sends the same request."""
    return bool(commit.generation_id_or_member_epoch < 0 and not commit.member_id)


def _removes_others(leave: Any) -> bool:
    """A member that leaves names its own id. Kafka's admin client names instance ids, or gives this reason."""
    return any(not one.member_id or "removed by an admin" in (one.reason or "") for one in leave.members)


# Ordinary clients use these APIs, too. The function says whether a request is that of an administrator.
CHANGES_IF: Mapping[str, Callable[[Any], bool]] = {"offset_commit": _is_outside_group, "leave_group": _removes_others}


def audited(table: dict[int, Api], audit: Audit) -> dict[int, Api]:
    """The table of APIs, in which those that change something write to the audit log."""
    if not audit.is_on:
        return table
    return {key: _audited(api, audit) if api.name in CHANGES or api.name in CHANGES_IF else api for key, api in table.items()}


def _audited(api: Api, audit: Audit) -> Api:
    is_change = CHANGES_IF.get(api.name)

    def write(call: Call, body: Body) -> None:
        audit.changed(call.client, call.client_id, api.name, call.message, body, is_frequent=is_change is not None)

    async def written_later(call: Call, result: Awaitable[Body]) -> Body:
        body = None
        try:
            body = await result
        finally:  # also if the client goes away: the change may have happened
            write(call, body)
        return body

    def handle(services: Services, call: Call) -> Result:
        result = api.handle(services, call)
        if is_change is not None and not is_change(call.message):
            return result
        if isinstance(result, Awaitable):
            return written_later(call, result)
        write(call, result)
        return result

    return replace(api, handle=handle)
