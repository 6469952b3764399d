"""The names for the search box, and for the suggestions of forms."""

from fastapi import APIRouter

from .common import Viewing

router = APIRouter(tags=["Names"])
MAX_AGE_S = 5


@router.get("/topics/names")
def topics(viewer: Viewing) -> list[str]:
    """List the names of the topics that the user may describe."""
    return viewer.cache("topic names", MAX_AGE_S, lambda: list(viewer.admin.topics.all()))


@router.get("/groups/names")
def groups(viewer: Viewing) -> list[str]:
    """List the names of the groups that the user may list."""
    return viewer.cache("group names", MAX_AGE_S, lambda: sorted(viewer.admin.groups.all()))
