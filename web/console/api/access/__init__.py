"""Users, ACLs, quotas and tenants.

Change here: a route about what users may do.
"""

from fastapi import APIRouter

from . import acls, quotas, tenants, users

router = APIRouter(tags=["Access"])
for _part in (users, acls, quotas, tenants):
    router.include_router(_part.router)
