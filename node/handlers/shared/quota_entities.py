"""Converts quota entities from and to Kafka's form: pairs of a type and a name, where a null name means the default entity."""

from collections.abc import Iterable

from quorumlog.metadata.access.entries import DEFAULT_ENTITY, QuotaEntity
from quorumlog.wire import requests, responses
from quorumlog.wire.errors import ClusterError, ErrorCode

FIELDS = {"user": "user", "client-id": "client_id", "ip": "ip"}  # type -> the field of QuotaEntity


def entity_of(parts: Iterable[requests.AlterClientQuotasEntryEntity]) -> QuotaEntity:
    """Convert the (type, name) pairs of a request to a quota entity.

    Raises INVALID_REQUEST for an unknown or repeated type, and for an empty name.
    """
    names_by_field: dict[str, str] = {}
    for part in parts:
        field = FIELDS.get(part.entity_type)
        if field is None:
            raise ClusterError(ErrorCode.invalid_request, f"{part.entity_type!r} has no quotas; allowed are {', '.join(FIELDS)}")
        if field in names_by_field:
            raise ClusterError(ErrorCode.invalid_request, f"the {part.entity_type} is named twice")
        if part.entity_name == "":
            raise ClusterError(
                ErrorCode.invalid_request, f"the name of the {part.entity_type} is empty; use null for the default"
            )
        names_by_field[field] = DEFAULT_ENTITY if part.entity_name is None else part.entity_name
    return QuotaEntity(**names_by_field)


def parts_of(entity: QuotaEntity) -> list[responses.AlterClientQuotasEntryEntity]:
    """Convert a quota entity to the (type, name) pairs of a response."""
    names = {kind: getattr(entity, field) for kind, field in FIELDS.items()}
    return [{"entity_type": kind, "entity_name": name or None} for kind, name in names.items() if name is not None]
