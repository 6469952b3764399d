"""The terms in which each API says which permissions it needs.

A permission is for the whole request, or for each item of an array in it. Items without permission are refused one by one, and
the handler sees only the others (`authorization.py`). Where the result of one item depends on the others, or where a response
lists what the client did not name, the handler checks the permission itself: `by_handler`.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.values import Value

ALL_VERSIONS = range(1 << 15)


class ResourceTypeChoice(Value, frozen=True):
    """A mapping from a numeric field of a request to the ACL resource type that must be checked.

    The field is read from the item, or else from the request. Numbers that are not in `types` are left to the handler.
    """

    field: str
    types: Mapping[int, ResourceType]


@dataclass(frozen=True)
class RequiredPermission:
    """An ACL operation that an API requires, and the resources for which it is required.

    `path` leads to the resource names in the request. Without a path, the resources are those of the response, or the cluster.
    """

    operation: Operation
    resource_type: ResourceType | ResourceTypeChoice = ResourceType.CLUSTER
    path: str = ""  # such as `topics.name`
    versions: range = ALL_VERSIONS
    or_for_cluster: Operation | None = None  # a permission for the cluster that is enough, too
    or_for_item: Callable[[Any], Operation | None] | None = None  # returns another operation that is enough for an item
    hides_ids: bool = False  # the handler checks topic ids: one that the client may not describe is refused like an unknown one
    reports_missing: bool = False  # a refused client that may describe a topic learns if it does not exist
    by_handler: bool = False

    @cached_property
    def names(self) -> tuple[str, ...]:
        """The field names that make up `path`."""
        return tuple(self.path.split(".")) if self.path else ()


def versions_from(version: int) -> range:
    """Return the range of all API versions from `version` upwards."""
    return ALL_VERSIONS[version:]


TOPIC, GROUP, TRANSACTION = ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID
READ, WRITE, CREATE, DELETE = Operation.READ, Operation.WRITE, Operation.CREATE, Operation.DELETE
DESCRIBE, ALTER, ACT = Operation.DESCRIBE, Operation.ALTER, Operation.CLUSTER_ACTION
DESCRIBE_CONFIGS, ALTER_CONFIGS = Operation.DESCRIBE_CONFIGS, Operation.ALTER_CONFIGS

OF_CONFIGS = ResourceTypeChoice(
    "resource_type", {2: TOPIC, 32: GROUP, 102: GROUP} | dict.fromkeys((4, 8, 16, 100, 101), ResourceType.CLUSTER)
)
# The handler checks tenants: their users may describe their own.
OF_DESCRIBED_CONFIGS = ResourceTypeChoice(
    OF_CONFIGS.field, {number: kind for number, kind in OF_CONFIGS.types.items() if number != 101}
)
READ_GROUP = RequiredPermission(READ, GROUP, "group_id")
WRITE_TRANSACTION = RequiredPermission(WRITE, TRANSACTION, "transactional_id")
DESCRIBE_CLUSTER, ALTER_CLUSTER = RequiredPermission(DESCRIBE), RequiredPermission(ALTER)
