"""The JSON API: one module for each area. Its types are its description in OpenAPI.

Change here: a route. A new module is added to AREAS.
"""

from . import (
    access,
    cluster,
    dependents,
    groups,
    letters,
    mirrors,
    nodes,
    operations,
    permissions,
    queues,
    records,
    schemas,
    search,
    session,
    subscriptions,
    topics,
    transactions,
)

AREAS = (
    session,
    permissions,
    search,
    cluster,
    nodes,
    operations,
    mirrors,
    topics,
    records,
    groups,
    queues,
    subscriptions,
    letters,
    transactions,
    schemas,
    access,
    dependents,
)
ROUTERS = tuple(area.router for area in AREAS)
