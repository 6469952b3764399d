"""Quotas of users, clients and addresses (KIP-546, KIP-599, KIP-612)."""

import ipaddress
import math
from functools import partial

from quorumlog.wire.errors import ClusterError, ErrorCode

from ..draft import Draft
from .entries import QuotaEntity
from .records import QuotaRecord
from .requests import AlterQuotas, ItemResult, ItemResults, QuotaChange, QuotaChanges

PRODUCER_BYTE_RATE, CONSUMER_BYTE_RATE = "producer_byte_rate", "consumer_byte_rate"  # bytes/s on each broker
REQUEST_PERCENTAGE = "request_percentage"  # of one CPU core's time, on each broker
CONTROLLER_MUTATION_RATE = "controller_mutation_rate"  # partitions created or deleted per second
CONNECTION_CREATION_RATE = "connection_creation_rate"  # connections/s on each broker
CLIENT_QUOTA_KEYS = (PRODUCER_BYTE_RATE, CONSUMER_BYTE_RATE, REQUEST_PERCENTAGE, CONTROLLER_MUTATION_RATE)
IP_QUOTA_KEYS = (CONNECTION_CREATION_RATE,)
NAME_LENGTH_MAX = 256  # of a user or client id with quotas; longer names of clients are compared up to here
INTEGER_QUOTA_KEYS = (PRODUCER_BYTE_RATE, CONSUMER_BYTE_RATE, CONNECTION_CREATION_RATE)  # their values must be whole numbers


def alter_quotas(draft: Draft, request: AlterQuotas) -> ItemResults:
    """Set or delete quotas, and return a result for each entity. The changes of one entity are made together or not at all."""
    results = [
        draft.decide_item(partial(_alter, draft, entity_changes), keep=not request.validate_only)
        for entity_changes in request.entities
    ]
    return ItemResults(
        tuple(ItemResult(result.code, result.message) if isinstance(result, ClusterError) else result for result in results)
    )


def _alter(draft: Draft, entity_changes: QuotaChanges) -> ItemResult:
    """Validate the quota changes of one entity, and add a record for each value that differs from the current one."""
    check_entity(entity_changes.entity)
    for change in entity_changes.changes:
        _check_change(entity_changes.entity, change)
        current_quotas = draft.image.access.quotas.get(entity_changes.entity)
        if (current_quotas.get(change.key) if current_quotas is not None else None) != change.value:
            draft.add(QuotaRecord(entity_changes.entity, change.key, change.value))
    return ItemResult()


def check_entity(entity: QuotaEntity) -> None:
    """Validate the entity of a quota.

    Raises INVALID_REQUEST if it is empty, combines an IP address with a user or client id, or has an invalid name or address.
    """
    is_client = entity.user is not None or entity.client_id is not None
    if not is_client and entity.ip is None:
        raise ClusterError(ErrorCode.invalid_request, "the quota names no entity; allowed are user, client-id and ip")
    if is_client and entity.ip is not None:
        raise ClusterError(ErrorCode.invalid_request, "a quota for an ip cannot also name a user or client-id")
    if max(len(entity.user or ""), len(entity.client_id or "")) > NAME_LENGTH_MAX:
        raise ClusterError(ErrorCode.invalid_request, f"a name is longer than {NAME_LENGTH_MAX} characters")
    if entity.ip:
        _check_address(entity.ip)


def _check_address(text: str) -> None:
    """Validate an IP address. Raises INVALID_REQUEST if it is malformed, or is an IPv6 address not in its shortest form."""
    try:
        address = str(ipaddress.ip_address(text))
    except ValueError:
        raise ClusterError(ErrorCode.invalid_request, f"{text!r} is no IP address") from None
    if address != text:
        raise ClusterError(ErrorCode.invalid_request, f"the address {text!r} must be written {address!r}")


def _check_change(entity: QuotaEntity, change: QuotaChange) -> None:
    allowed = CLIENT_QUOTA_KEYS if entity.ip is None else IP_QUOTA_KEYS
    if change.key not in allowed:
        raise ClusterError(ErrorCode.invalid_request, f"unknown quota {change.key!r}; allowed are {', '.join(allowed)}")
    value = change.value
    if value is None:
        return
    if not math.isfinite(value) or value <= 0:
        raise ClusterError(ErrorCode.invalid_request, f"quota {change.key} is {value:g}; it must be more than 0")
    if change.key in INTEGER_QUOTA_KEYS and value != int(value):
        raise ClusterError(ErrorCode.invalid_request, f"quota {change.key} is {value:g}; it must be a whole number")
