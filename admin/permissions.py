"""The client's own user and permissions, for a program in which a refusal would look like an empty result."""

from collections.abc import Iterable

from quorumlog.wire.acls import Operation, ResourceType, is_unauthorized
from quorumlog.wire.codes import ApiKey, ErrorCode

from .acls import OPERATIONS
from .client import Admin
from .errors import Refused, Unsupported, if_offered

USER = 101  # a kind of coordinator that only quorumlog has
UNKNOWN = -1  # in place of the bits of authorized operations
DESCRIBING = {  # by the type of a group
    "classic": ApiKey.DESCRIBE_GROUPS,
    "consumer": ApiKey.CONSUMER_GROUP_DESCRIBE,
    "share": ApiKey.SHARE_GROUP_DESCRIBE,
    "streams": ApiKey.STREAMS_GROUP_DESCRIBE,
}


def check_topics(admin: Admin, names: Iterable[str], operation: Operation) -> None:
    """Raise AdminError if the user may not perform the operation on one of the topics. A missing topic passes."""
    named = [{"name": name} for name in sorted(set(names))]
    body = {"topics": named, "allow_auto_topic_creation": False, "include_topic_authorized_operations": True}
    for topic in admin.transport.request(ApiKey.METADATA, body).topics:
        is_lacking = not topic.error_code and is_unauthorized(topic.topic_authorized_operations, operation)
        if is_lacking or topic.error_code == ErrorCode.topic_authorization_failed:
            raise Refused(ErrorCode.topic_authorization_failed, f"the user lacks {operation.name} for topic {topic.name!r}")


def check_group(admin: Admin, group: str) -> None:
    """Raise AdminError if the user may not read the group.

    It sends a heartbeat without a member. That changes nothing, and each node checks the permission first.
    """
    body = {"group_id": group, "generation_id": -1, "member_id": ""}
    response = admin.transport.persist(lambda: admin.transport.send(ApiKey.HEARTBEAT, body))
    if response.error_code == ErrorCode.group_authorization_failed:
        raise Refused(response.error_code, f"the user lacks READ for group {group!r}")


def has_cluster_permission(admin: Admin, operation: Operation) -> bool:
    """Return whether the user may perform an operation on the cluster resource, or the cluster does not say."""
    return not is_unauthorized(_operations_of_cluster(admin), operation)


def lacking_operations(admin: Admin, kind: ResourceType, name: str = "") -> set[Operation]:
    """Return the operations that the user may not perform on the cluster, a topic or a group. Raises AdminError.

    The result is empty if the cluster does not say, as for a topic that does not exist.
    """
    if kind is ResourceType.TOPIC:
        body = {"topics": [{"name": name}], "allow_auto_topic_creation": False, "include_topic_authorized_operations": True}
        bits = getattr(admin.transport.request(ApiKey.METADATA, body).topics[0], "topic_authorized_operations", UNKNOWN)
    elif kind is ResourceType.GROUP:
        bits = _operations_of_group(admin, name)
    else:
        bits = _operations_of_cluster(admin)
    return {operation for operation in OPERATIONS[kind] if is_unauthorized(bits, operation)}


def _operations_of_cluster(admin: Admin) -> int:
    body = {"include_cluster_authorized_operations": True}
    cluster = if_offered(lambda: admin.transport.request(ApiKey.DESCRIBE_CLUSTER, body))
    return UNKNOWN if cluster is None else int(cluster.cluster_authorized_operations)


def _operations_of_group(admin: Admin, name: str) -> int:
    group = admin.groups.find(name)
    if group is None or group.type not in DESCRIBING:
        return UNKNOWN
    body = {"groups" if group.type == "classic" else "group_ids": [name], "include_authorized_operations": True}
    (entry,) = admin.transport.request(DESCRIBING[group.type], body, node=group.coordinator).groups
    return int(getattr(entry, "authorized_operations", UNKNOWN))


def may_lack_topics(admin: Admin) -> bool:
    """Return whether ACLs may hide topics from the user, who does not manage them. A cluster omits hidden topics silently."""
    return not has_cluster_permission(admin, Operation.ALTER)


def user_of(admin: Admin) -> str:
    """Log in, and request the name that ACLs have for this client. Raises AdminError."""
    response = admin.transport.send(ApiKey.FIND_COORDINATOR, {"key_type": USER}, versions=range(1, 4))
    if response.error_code:
        raise Unsupported("the nodes do not name the user of a token: that needs a newer version of quorumlog")
    return str(response.host)
