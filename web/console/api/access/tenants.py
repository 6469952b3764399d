"""Tenants: their users, limits and usage. The user of a tenant sees only its own."""

from dataclasses import dataclass
from typing import Annotated

from fastapi import APIRouter, Query
from pydantic import Field

from quorumlog.admin import previews
from quorumlog.admin.diagnosis.access import check_tenant_users
from quorumlog.admin.tenants import Tenant
from quorumlog.web.console.api.common import Body, Int64, Pinned, Viewing

from .spelling import refuse_misspelling

router = APIRouter()

Text = Annotated[str, Field(min_length=1, max_length=1_000)]
Users = Annotated[tuple[Text, ...], Field(max_length=1_000)]
Values = Annotated[dict[Text, Text | None], Field(max_length=100)]


@dataclass(frozen=True, slots=True)
class TenantRow:
    """A tenant with its limits and usage. `topics`, `partitions` and `stored_bytes` are null until a new tenant is measured."""

    name: str
    prefix: str
    users: list[str]
    limits: dict[str, str]
    defaults: dict[str, str]
    pin: str
    topics: int | None
    partitions: int | None
    stored_bytes: Int64 | None


class TenantValues(Body):
    """The name, limits and defaults of a tenant to create or change.

    Limits can have units, such as 50GB. Null removes a limit or a default. `as_written` accepts unusual names of users.
    """

    name: Text
    limits: Values = Field(default_factory=dict)
    defaults: Values = Field(default_factory=dict)
    as_written: bool = False


class NewTenant(TenantValues):
    """A tenant to create. The default prefix is the name and a dot."""

    prefix: Text | None = None
    users: Users = ()


class TenantChange(TenantValues):
    added_users: Users = ()
    removed_users: Users = ()


@router.get("/tenants")
def list_tenants(viewer: Viewing) -> list[TenantRow]:
    """List the tenants, and what they use."""
    return [_row(tenant) for tenant in viewer.admin.tenants.all()] if viewer.is_quorumlog() else []


@router.post("/tenants")
def create_tenant(viewer: Viewing, wanted: NewTenant) -> None:
    """Create a tenant. Topics that have its prefix become its own."""
    check_tenant_users(viewer.admin, wanted.users, refuse_misspelling, as_written=wanted.as_written)
    viewer.admin.tenants.create(wanted.name, **wanted.model_dump(exclude={"name", "as_written"}))


@router.put("/tenant")
def alter_tenant(viewer: Viewing, wanted: TenantChange) -> None:
    """Change users, limits and defaults of a tenant: all, or none."""
    check_tenant_users(viewer.admin, wanted.added_users, refuse_misspelling, as_written=wanted.as_written)
    viewer.admin.tenants.alter(wanted.name, **wanted.model_dump(exclude={"name", "as_written"}))


@router.delete("/tenant")
def delete_tenant(viewer: Viewing, name: Annotated[str, Query(min_length=1)], pin: Pinned = None) -> None:
    """Delete a tenant; its topics, groups, subjects and users stay."""
    previews.of_tenant(viewer.admin.tenants.describe(name)).require(pin)
    viewer.admin.tenants.delete(name)


def _row(tenant: Tenant) -> TenantRow:
    used = (
        (None, None, None) if tenant.usage is None else (tenant.usage.topics, tenant.usage.partitions, tenant.usage.stored_bytes)
    )
    pin = previews.of_tenant(tenant)
    return TenantRow(tenant.name, tenant.prefix, tenant.users, tenant.limits, tenant.defaults, pin.state, *used)
