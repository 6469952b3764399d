"""Authorizes a request item by item, so that its handler sees only what the client has permission for.

    OffsetCommit of topics a, b, c  ->  a and c to the handler, b refused  ->  one response with all three

Only names are checked, so a refusal does not reveal whether a resource exists, unless the client may describe it.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any

from quorumlog.metadata.image import Image
from quorumlog.security.authorizer import not_permitted
from quorumlog.security.client import Client
from quorumlog.security.tenancy import PREFIXED
from quorumlog.wire.acls import CLUSTER_NAME, Operation, ResourceType
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID

from .permissions import RequiredPermission, ResourceTypeChoice
from .refusals import refusal, refusal_of_items
from .request_parts import join
from .services import Basics


@dataclass(slots=True)
class AuthorizedRequest:
    """The result of authorizing one request: the part that the handler may see, and the refused parts."""

    api_key: int
    version: int
    message: Any  # the permitted part of the request; None if nothing is permitted
    refused: list[tuple[Any, ClusterError]] = field(default_factory=list)  # copies of the request with only refused items
    refused_whole: ClusterError | None = None  # set if the request is refused as a whole

    @property
    def is_whole(self) -> bool:
        """Whether the whole request is permitted."""
        return not self.refused and self.refused_whole is None

    def refusals(self, requested: Any) -> Any:
        """Build the response body that reports the errors for the refused parts of the request `requested`."""
        if self.refused_whole is not None:
            return refusal(self.api_key, self.version, requested, self.refused_whole)
        body, *more_bodies = [refusal_of_items(self.api_key, self.version, part, error) for part, error in self.refused]
        for more in more_bodies:
            body = with_refusals(body, more)
        return body


def with_refusals(body: Any, refusals: Any) -> Any:
    """Add the refused items to the handler's response body. A body with a top-level error is returned unchanged."""
    (array,) = refusals  # it is the only field
    return join(body, refusals, (array,), depth=0)


def check(
    result: AuthorizedRequest, permissions: Iterable[RequiredPermission], services: Basics, client: Client
) -> Iterator[None]:
    """Check the client's permissions for a request, and move what is denied from `result.message` to the refusals.

    This generator yields before each item of an array, so that the caller can pause. It must be run to its end.
    """
    for permission in permissions:
        resources = getattr(result.message, permission.names[0]) if permission.names else CLUSTER_NAME
        if isinstance(resources, tuple):
            yield from _divide(result, permission, resources, services, client)
            if resources and not getattr(result.message, permission.names[0]):
                result.message = None
                return
        elif resources is not None and (error := _refused(permission, services, client, result.message, resources)) is not None:
            result.message = None
            result.refused_whole = error
            return


def _divide(
    result: AuthorizedRequest, permission: RequiredPermission, items: tuple[Any, ...], services: Basics, client: Client
) -> Iterator[None]:
    """Split the items of one array of the request into permitted and refused ones, in `result`. Yields before each item."""
    kept = []
    refused = dict[ErrorCode, tuple[ClusterError, list[Any]]]()
    for item in items:
        yield
        error = _refused(permission, services, client, result.message, item)
        if error is None:
            kept.append(item)
        else:
            refused.setdefault(error.code, (error, []))[1].append(item)
    if refused:
        array = permission.names[0]
        message = result.message
        result.refused += [
            (replace(message, **{array: tuple(refused_items)}), error) for error, refused_items in refused.values()
        ]
        result.message = replace(message, **{array: tuple(kept)})


def _refused(permission: RequiredPermission, services: Basics, client: Client, message: Any, item: Any) -> ClusterError | None:
    """Return the authorization error if the client lacks `permission` for one resource of the request; otherwise None."""
    authorizer = services.authorizer
    image = services.image
    if permission.hides_ids and _has_id(item):
        return None
    resource_type = _type_of(permission, message, item)
    name = CLUSTER_NAME if resource_type is ResourceType.CLUSTER else _name_of(permission, image, item)
    if resource_type is None or name is None:
        return None  # the handler knows what is wrong
    if authorizer.allows(client, permission.operation, resource_type, name):
        return None
    if permission.or_for_cluster is not None and authorizer.allows(client, permission.or_for_cluster, ResourceType.CLUSTER):
        return None
    alternative = permission.or_for_item(item) if permission.or_for_item else None
    if alternative is not None and authorizer.allows(client, alternative, resource_type, name):
        return None
    authorizer.on_denied(client, permission.operation, resource_type, name)
    if (
        permission.reports_missing
        and name not in image.topics
        and authorizer.allows(client, Operation.DESCRIBE, resource_type, name)
    ):
        return ClusterError(ErrorCode.unknown_topic_or_partition, "there is no such topic")
    error = not_permitted(client, permission.operation, resource_type)
    if resource_type in PREFIXED and (tenant := authorizer.tenant_of(client)) is not None:
        return ClusterError(error.code, f"{error.message}; the names of its tenant begin with {tenant.prefix!r}")
    return error


def _type_of(permission: RequiredPermission, message: Any, item: Any) -> ResourceType | None:
    """Return the type of the resource to check. None if the request names a type that the permission does not cover."""
    choice = permission.resource_type
    if not isinstance(choice, ResourceTypeChoice):
        return choice
    return choice.types.get(getattr(item if hasattr(type(item), choice.field) else message, choice.field))


def _has_id(item: Any) -> bool:
    """Return whether an item of a request identifies its topic by id."""
    # Test the class: an instance would build an error message for the missing field.
    return hasattr(type(item), "topic_id") and item.topic_id != NO_TOPIC_ID


def _name_of(permission: RequiredPermission, image: Image, item: Any) -> str | None:
    """Return the name of the resource that an item of a request refers to. None for an unknown topic id."""
    if isinstance(item, str):
        return item
    return image.topic_names.get(item.topic_id) if _has_id(item) else getattr(item, permission.names[1])
