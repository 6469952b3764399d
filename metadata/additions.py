"""Finds the requests with which clients can enlarge the metadata at will. A controller refuses them while its disk is full.

Changes of what exists are no additions, because a lower retention or a new password may be needed then. Nor are internal topics,
without which no consumer can join a group.
"""

from .access.requests import AlterCredentials, AlterQuotas, CreateAcls, PutToken
from .image import Image
from .internal_topics import is_internal
from .records import ResourceKind
from .requests import AlterConfigs, ConfigOperation, CreatePartitions, CreateTopics, Request, ResourceChanges


def is_addition(request: Request, image: Image) -> bool:
    """Return whether the request asks for a partition of users, an ACL, a user, a token, or the settings of a new name."""
    access = image.access
    match request:
        case CreateTopics() | CreatePartitions():
            return not all(is_internal(topic.name) for topic in request.topics)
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
