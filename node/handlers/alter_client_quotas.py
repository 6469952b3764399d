# AlterClientQuotas, v0 to v1
# v1: flexible
"""Changes quotas of users, client ids and addresses, through the controller (KIP-546)."""

from collections import Counter
from collections.abc import Sequence

from quorumlog.metadata.access.requests import AlterQuotas, ItemResult, QuotaChange, QuotaChanges
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..kafka.api import Api, Call
from ..kafka.permissions import ALTER_CONFIGS, RequiredPermission
from ..kafka.services import ControllerServices
from .shared.decisions import item_results, submit_in_parts
from .shared.quota_entities import entity_of, parts_of
from .shared.timeouts import DEFAULT_TIMEOUT_S


async def handle_alter_client_quotas(
    services: ControllerServices, call: Call[requests.AlterClientQuotas]
) -> responses.AlterClientQuotas:
    parsed: list[QuotaChanges] = []
    entries: list[responses.AlterClientQuotasEntry] = []
    for entry in call.message.entries:
        try:
            parsed.append(_changes(entry))
        except ClusterError as error:
            entries.append(_refused(entry, error))
    times_named = Counter(quota_changes.entity for quota_changes in parsed)
    repeated = [quota_changes for quota_changes in parsed if times_named[quota_changes.entity] > 1]
    message = "the entity is named several times in one request"
    entries += _entries(repeated, [ItemResult(ErrorCode.invalid_request, message)] * len(repeated))
    async for part, reply in submit_in_parts(
        services,
        [quota_changes for quota_changes in parsed if times_named[quota_changes.entity] == 1],
        lambda part: AlterQuotas(part, call.message.validate_only),
        key=lambda quota_changes: quota_changes.entity,
        weight=lambda quota_changes: len(quota_changes.changes),
        timeout_s=DEFAULT_TIMEOUT_S,
    ):
        entries += _entries(part, item_results(reply, len(part)))
    if not call.message.validate_only and any(entry["error_code"] == ErrorCode.none for entry in entries):
        await services.spread.wait_until_applied_everywhere()
    return {"entries": entries}


def _changes(entry: requests.AlterClientQuotasEntry) -> QuotaChanges:
    """Convert one entry of the request to the quota changes of an entity.

    Raises INVALID_REQUEST if the entity is invalid or a quota is changed twice.
    """
    for key, times in Counter(change.key for change in entry.ops).items():
        if times > 1:
            raise ClusterError(ErrorCode.invalid_request, f"{key!r} is changed {times} times in one request")
    changes = tuple(QuotaChange(change.key, None if change.remove else change.value) for change in entry.ops)
    return QuotaChanges(entity_of(entry.entity), changes)


def _refused(entry: requests.AlterClientQuotasEntry, error: ClusterError) -> responses.AlterClientQuotasEntry:
    return {
        "error_code": error.code,
        "error_message": error.message,
        "entity": [{"entity_type": part.entity_type, "entity_name": part.entity_name} for part in entry.entity],
    }


def _entries(changed: Sequence[QuotaChanges], results: Sequence[ItemResult]) -> list[responses.AlterClientQuotasEntry]:
    """Return the response entries that pair each changed entity with its result."""
    return [
        {"error_code": result.error_code, "error_message": result.error_message, "entity": parts_of(quota_changes.entity)}
        for quota_changes, result in zip(changed, results, strict=True)
    ]


API = Api(
    key=ApiKey.ALTER_CLIENT_QUOTAS,
    versions=range(2),
    handle=handle_alter_client_quotas,
    permissions=(RequiredPermission(ALTER_CONFIGS),),
    audited=True,
)
