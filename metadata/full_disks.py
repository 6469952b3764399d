"""What the controller knows of the nodes' disks from their heartbeats, and the requests that it refuses while one is full.

Every node stores all metadata. So while the disk of any live node is below its floor, clients cannot *add* to the metadata.
Changes of what exists are no additions, because a lower retention or a new password may be needed then. Nor are internal topics,
without which no consumer can join a group.
"""

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId

from .access.requests import AlterCredentials, AlterQuotas, CreateAcls, PutToken
from .image import Image
from .internal_topics import is_internal
from .records import ResourceKind
from .requests import (
    AlterConfigs,
    BrokerHeartbeat,
    ConfigOperation,
    CreatePartitions,
    CreateTopics,
    DiskShortage,
    MirrorTopic,
    Request,
    ResourceChanges,
)


class FullDisks:
    """The nodes whose disks were short of room at their last heartbeats. The controller owns it, and does not log it."""

    def __init__(self) -> None:
        self._shortages: dict[NodeId, DiskShortage] = {}  # without the nodes that have room

    def note_heartbeat(self, heartbeat: BrokerHeartbeat) -> None:
        if heartbeat.disk_shortage is DiskShortage.NONE:
            self._shortages.pop(heartbeat.node_id, None)
        else:
            self._shortages[heartbeat.node_id] = heartbeat.disk_shortage

    def shortage_of(self, node_id: NodeId) -> DiskShortage:
        return self._shortages.get(node_id, DiskShortage.NONE)

    def are_all_low(self, image: Image) -> bool:
        """Return whether all live nodes refuse records."""
        return bool(self._shortages) and all(node in self._shortages for node in image.brokers if image.is_live(node))

    def check_room_for(self, request: Request, image: Image) -> None:
        """Raise POLICY_VIOLATION if the request is an addition, and the disk of a live node is below its floor."""
        full = [node for node in self._shortages if self._shortages[node] >= DiskShortage.BELOW_FLOOR and image.is_live(node)]
        if full and is_addition(request, image):
            raise ClusterError(ErrorCode.policy_violation, f"the disk of node {min(full)} is full; see `quorumlog disk usage`")


def is_addition(request: Request, image: Image) -> bool:
    """Return whether the request asks for a partition of users, an ACL, a user, a token, or the settings of a new name."""
    access = image.access
    match request:
        case CreateTopics():  # programs create their topics at each start, and expect TOPIC_ALREADY_EXISTS
            return not all(is_internal(topic.name) or topic.name in image.topics for topic in request.topics)
        case CreatePartitions():
            return not all(is_internal(topic.name) for topic in request.topics)
        case MirrorTopic():
            return request.name not in image.topics or request.partitions > len(image.topics[request.name].partitions)
        case CreateAcls():
            return not all(acl in access.acls for acl in request.acls)
        case AlterCredentials():
            wanted = [(change.user, change.mechanism) for change in request.changes if change.credential is not None]
            return not all(key in access.credentials for key in wanted)
        case AlterQuotas():
            new = [quotas for quotas in request.entities if quotas.entity not in access.quotas]
            return any(change.value is not None for quotas in new for change in quotas.changes)
        case PutToken():
            return request.token_id not in access.tokens
        case AlterConfigs():
            return any(_configures_new_name(resource, image) for resource in request.resources)
        case _:
            return False


def _configures_new_name(resource: ResourceChanges, image: Image) -> bool:
    """Return whether the changes give a group or a subscription to client metrics its first setting. Any name can have them."""
    configs = {ResourceKind.GROUP: image.group_configs, ResourceKind.CLIENT_METRICS: image.client_metrics_configs}
    is_new = resource.kind in configs and resource.name not in configs[resource.kind]
    return is_new and any(change.operation is not ConfigOperation.DELETE for change in resource.changes)
