"""Quotas of users, client ids and IP addresses."""

import math
from dataclasses import dataclass
from typing import Annotated, Literal

from fastapi import APIRouter
from pydantic import Field

from quorumlog.admin import InvalidInput, NotFound
from quorumlog.admin.diagnosis import spelling
from quorumlog.admin.quotas import Entity, as_node_knows, value_of
from quorumlog.web.console.api.common import Body, Viewing

from .spelling import refuse_misspelling

router = APIRouter()


@dataclass(frozen=True, slots=True)
class Quota:
    """One quota of a user, client id or address.

    In `entity`, null is the default for all that have no quota of their own. `value` is a decimal number.
    """

    entity: dict[str, str | None]
    key: str
    value: str


class QuotaPlace(Body):
    """The entity and the key that identify a quota. In `entity`, null is the default for all that have no quota of their own."""

    entity: dict[Literal["user", "client-id", "ip"], str | None]
    key: str

    @property
    def written(self) -> Entity:
        """The entity in the form of the admin client. Raises InvalidInput if it is empty."""
        if not self.entity:
            raise InvalidInput("name a user, a client id or an address")
        return {str(kind): name for kind, name in self.entity.items()}


class NewQuota(QuotaPlace):
    """A quota to set. `value` can have a unit: 10MB/s, 50%. `as_written` accepts names that look like mistakes."""

    value: Annotated[str, Field(max_length=100)]
    as_written: bool = False


@router.get("/quotas")
def list_quotas(viewer: Viewing) -> list[Quota]:
    """List all quotas."""
    return [Quota(dict(quota.entity), quota.key, _text(quota.value)) for quota in viewer.admin.quotas.describe()]


@router.put("/quota")
def set_quota(viewer: Viewing, wanted: NewQuota) -> Quota:
    """Set one quota of an entity."""
    entity = wanted.written
    value = value_of(wanted.key, wanted.value)
    if "ip" in entity and len(entity) > 1:
        raise InvalidInput("an address has quotas of its own: name it without a user and a client id")
    if not 0 < value < math.inf:
        raise InvalidInput(f"a quota must be a number above 0, not {wanted.value!r}")
    if not wanted.as_written:
        entity = as_node_knows(entity)
        refuse_misspelling(spelling.of_quota_entity(entity))
    viewer.admin.quotas.alter(entity, {wanted.key: value})
    return Quota(dict(entity), wanted.key, _text(value))


@router.post("/quota/delete")
def delete_quota(viewer: Viewing, place: QuotaPlace) -> None:
    """Delete one quota of an entity, which is named as in the list."""
    if place.key not in {quota.key for quota in viewer.admin.quotas.describe(place.written, strict=True)}:
        raise NotFound(f"this entity has no quota {place.key!r}")
    viewer.admin.quotas.alter(place.written, {place.key: None})


def _text(value: float) -> str:
    return str(int(value)) if value.is_integer() else repr(value)
