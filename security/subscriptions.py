"""Authorization of push subscriptions. A gateway reads with its own permissions, but only while the owner may read, too."""

from collections.abc import Mapping

from quorumlog.metadata.configs.subscription import DENIED, OWNER, PAUSED, RUNNING, STATE, TOPIC
from quorumlog.wire.acls import Operation, ResourceType

from .authorizer import Authorizer
from .owners import client_of, is_deleted


def why_denied(authorizer: Authorizer, name: str, given: Mapping[str, str]) -> str | None:
    """Return the reason why the owner of subscription `name`, with the settings `given`, may not read its topic or group.

    Return None if the owner may read, if there is no owner, or if authorization is off.
    """
    if OWNER not in given or not authorizer.is_enforced:
        return None
    owner = client_of(given[OWNER])
    if is_deleted(given[OWNER], authorizer.image()):
        return f"its owner {owner.principal} does not exist"
    for resource_type, resource in ((ResourceType.TOPIC, given[TOPIC]), (ResourceType.GROUP, name)):
        if not authorizer.allows(owner, Operation.READ, resource_type, resource):
            return f"its owner {owner.principal} lacks READ on {resource_type.name.lower()} {resource!r}"
    return None


def state_of(authorizer: Authorizer, name: str, given: Mapping[str, str]) -> str:
    """Return a subscription's effective state: the stored one, or `denied` if it is running and its owner may not read.

    `denied` is never stored, so it ends when the permission returns. Gateways of all versions push only in the state `running`.
    """
    state = given.get(STATE, PAUSED)
    return DENIED if state == RUNNING and why_denied(authorizer, name, given) else state
