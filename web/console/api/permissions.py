"""What the user may not do, so that the pages do not offer it. The cluster still decides about each request."""

from fastapi import APIRouter

from quorumlog.admin.acls import ResourceType
from quorumlog.admin.diagnosis.access import word_of
from quorumlog.admin.permissions import lacking_operations

from .common import Viewing
from .polled import Name

router = APIRouter(tags=["Session"])


@router.get("/permissions/lacking")
def list_lacking(viewer: Viewing, topic: Name | None = None, group: Name | None = None) -> list[str]:
    """List the permissions that the user lacks for the cluster, and for one topic or group, such as `topic:delete`."""
    resources = {ResourceType.CLUSTER: "", ResourceType.TOPIC: topic, ResourceType.GROUP: group}
    return sorted(
        f"{word_of(kind)}:{word_of(operation)}"
        for kind, name in resources.items()
        if name is not None
        for operation in lacking_operations(viewer.admin, kind, name)
    )
