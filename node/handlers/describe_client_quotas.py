# DescribeClientQuotas, v0 to v1
# v1: flexible
"""Returns the quotas of the entities that a filter selects (KIP-546).

Each component of the filter applies to one entity type. It matches an exact name, the default entity, or any name. An entity must
match all components. With `strict` it must have no other types.
"""

from collections.abc import Mapping, Sequence

from quorumlog.metadata.access.entries import DEFAULT_ENTITY, QuotaEntity
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..kafka.api import Api, Call
from ..kafka.permissions import DESCRIBE_CONFIGS, RequiredPermission
from ..kafka.services import Basics
from .shared.quota_entities import FIELDS, parts_of

EXACT, DEFAULT, ANY = 0, 1, 2
Wanted = dict[str, str | None]  # field of QuotaEntity -> its name; None: any


def handle_describe_client_quotas(services: Basics, call: Call[requests.DescribeClientQuotas]) -> responses.DescribeClientQuotas:
    try:
        wanted = _parse_filter(call.message.components)
    except ClusterError as error:
        return {"error_code": error.code, "error_message": error.message, "entries": None}
    quotas = services.image.access.quotas
    selected = [entity for entity in quotas if _is_selected(entity, wanted, is_strict=call.message.strict)]
    entries: list[responses.DescribeClientQuotasEntry] = [
        {"entity": parts_of(entity), "values": _values(quotas[entity])} for entity in selected
    ]
    return {"entries": sorted(entries, key=str)}


def _values(limits: Mapping[str, float]) -> list[responses.DescribeClientQuotasEntryValue]:
    return [{"key": key, "value": value} for key, value in sorted(limits.items())]


def _is_selected(entity: QuotaEntity, wanted: Wanted, *, is_strict: bool) -> bool:
    """Return whether a quota entity matches a filter. With `is_strict` it must have no types beyond the filter's."""
    names = {field: name for field in FIELDS.values() if (name := getattr(entity, field)) is not None}
    if is_strict and names.keys() != wanted.keys():
        return False
    return all(field in names and name in (None, names[field]) for field, name in wanted.items())


def _parse_filter(components: Sequence[requests.DescribeClientQuotasComponent]) -> Wanted:
    """Convert the components of a quota filter to the required name for each entity field.

    Raises INVALID_REQUEST, or UNSUPPORTED_VERSION for a type that has no quotas.
    """
    wanted: Wanted = {}
    for component in components:
        kind = component.entity_type
        field = FIELDS.get(component.entity_type)
        if not kind:
            raise ClusterError(ErrorCode.invalid_request, "the entity type of a quota filter must not be empty")
        if field is None:
            raise ClusterError(ErrorCode.unsupported_version, f"{kind!r} has no quotas; allowed are {', '.join(FIELDS)}")
        if field in wanted:
            raise ClusterError(ErrorCode.invalid_request, f"the filter has two components for {kind}")
        wanted[field] = _wanted_name(kind, component.match_type, component.match)
    if "ip" in wanted and len(wanted) > 1:
        raise ClusterError(ErrorCode.invalid_request, "a filter for an ip cannot also name a user or client-id")
    return wanted


def _wanted_name(kind: str, match_type: int, match: str | None) -> str | None:
    """Return the entity name that a filter component requires, or None if any name matches. Raises INVALID_REQUEST."""
    if match_type not in (EXACT, DEFAULT, ANY):
        raise ClusterError(ErrorCode.invalid_request, f"unknown match type {match_type} for {kind}; allowed are {EXACT} to {ANY}")
    if (match is None) == (match_type == EXACT):
        expected = "needs a name" if match_type == EXACT else "takes no name"
        raise ClusterError(ErrorCode.invalid_request, f"match type {match_type} for {kind} {expected}")
    return DEFAULT_ENTITY if match_type == DEFAULT else match


API = Api(
    key=ApiKey.DESCRIBE_CLIENT_QUOTAS,
    versions=range(2),
    handle=handle_describe_client_quotas,
    permissions=(RequiredPermission(DESCRIBE_CONFIGS),),
)
