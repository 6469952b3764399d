"""The schema registry of a user. It gets that user's credentials, where `admin.schemas.choice` allows that."""

from collections.abc import Iterator
from typing import Annotated

from fastapi import Depends

from quorumlog.admin.schemas.registry import Registry, Unreachable
from quorumlog.web.cluster import find_registry
from quorumlog.web.console.viewers import Viewer

from .common import Viewing

KEY = "schema registry"
FOUND_AGE_S = 30.0


def registry_for(viewer: Viewer) -> Registry:
    """Return the viewer's cached client of the schema registry. Raises Unsupported if there is no registry."""
    return viewer.cache(KEY, FOUND_AGE_S, lambda: find_registry(viewer.admin, "console"))


def _registry(viewer: Viewing) -> Iterator[Registry]:
    registry = registry_for(viewer)
    try:
        yield registry
    except Unreachable:
        viewer.cache.clear()  # the next request looks for another node
        raise


Schemas = Annotated[Registry, Depends(_registry)]
