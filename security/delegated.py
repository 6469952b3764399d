"""The permissions that a change of settings needs, because the nodes act on it later without checking any.

A mirror writes topics and ACLs, a tenant grants permissions, the balancer moves replicas, and a share group writes to its
dead-letter topic. The client must be allowed to do these things itself. ALTER on the cluster suffices for all of them, because it
can grant any permission. `subscriptions.py` has the rules of push subscriptions, and `dead_letters.py` the later check of copies.
"""

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from quorumlog.metadata.configs import balance, mirror, subscription, tenant
from quorumlog.metadata.configs.dead_letters import dead_letter_topic, why_misnamed
from quorumlog.metadata.configs.maintenance import NODE_LISTS
from quorumlog.metadata.configs.setting import split_list
from quorumlog.metadata.configs.share import DEAD_LETTER_TOPIC
from quorumlog.metadata.image import Image
from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC
from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.requests import ConfigOperation, ResourceChanges
from quorumlog.wire.acls import CLUSTER_NAME, Operation, ResourceType
from quorumlog.wire.errors import ClusterError

from .authorizer import REFUSALS, Authorizer
from .client import Client

COPIES_RECORDS = "errors.deadletterqueue.copy.record.enable"
BALANCER_SWITCHES = (balance.DATA_ENABLE, balance.LEADERS_ENABLE, balance.RUN)
# The settings of a mirror that decide whose data it copies.
SOURCE_SETTINGS = (
    *(mirror.SERVERS, mirror.IDENTITY, "sasl.username", "ssl.certificate.pem"),
    *("security.protocol", "ssl.ca.pem", "ssl.endpoint.identification.algorithm"),
)
PATTERNS = ("topics.pattern", "groups.pattern")
LITERAL_START = re.compile(r"\^?((?:[a-zA-Z0-9_-]|\\[.-])*)(.*)", re.DOTALL)

Settings = Mapping[str, str]


class Requirement(NamedTuple):
    """A permission that the client needs, with the reason for the error message."""

    reason: str
    operation: Operation = Operation.ALTER
    resource_type: ResourceType = ResourceType.CLUSTER
    name: str = CLUSTER_NAME
    is_prefix: bool = False  # it is needed for every name that begins with `name`


def check_delegated(authorizer: Authorizer, client: Client, resource: ResourceChanges, broker_defaults: Settings) -> None:
    """Raise an authorization ClusterError if the changes would make the nodes do something that the client may not do."""
    if authorizer.allows(client, Operation.ALTER, ResourceType.CLUSTER):
        return
    match resource.kind:
        case ResourceKind.MIRROR:
            requirements = _of_mirror(authorizer.image(), resource)
        case ResourceKind.TENANT:
            requirements = _of_tenant(authorizer.image(), resource)
        case ResourceKind.BROKER:
            requirements = _of_brokers(authorizer.image(), resource)
        case ResourceKind.GROUP:
            requirements = _of_dead_letters(authorizer, client, resource, broker_defaults)
        case _:
            return
    for required in requirements:
        if not _is_met(authorizer, client, required):
            authorizer.on_denied(client, required.operation, required.resource_type, required.name)
            lack = f"{client.principal} needs the permission {required.operation.name} for {_subject(required)}"
            raise ClusterError(REFUSALS[required.resource_type], f"{lack}, because {required.reason}")


def _is_met(authorizer: Authorizer, client: Client, required: Requirement) -> bool:
    operation = required.operation
    if operation in (Operation.CREATE, Operation.DELETE) and authorizer.allows(client, operation, ResourceType.CLUSTER):
        return True  # as in CreateTopics and DeleteTopics
    allows = authorizer.allows_prefix if required.is_prefix else authorizer.allows
    return allows(client, operation, required.resource_type, required.name)


def _subject(required: Requirement) -> str:
    kind = required.resource_type.name.lower()
    if required.resource_type is ResourceType.CLUSTER:
        return "the cluster"
    if not required.is_prefix:
        return f"{kind} {required.name[:249]!r}"
    return f"all {kind}s with the prefix {required.name[:249]!r}" if required.name else f"all {kind}s"


def settings_after(current: Settings, resource: ResourceChanges) -> dict[str, str]:
    """Return the settings that a resource will have if the controller accepts the changes."""
    settings = {} if resource.replaces else dict(current)
    for change in resource.changes:
        value = (change.value or "").strip()
        if change.operation is ConfigOperation.DELETE:
            settings.pop(change.key, None)
        elif change.operation is ConfigOperation.SET:
            settings[change.key] = value
        else:
            old = set(split_list(current.get(change.key, "")))
            named = set(split_list(value))
            settings[change.key] = ",".join(sorted(old | named if change.operation is ConfigOperation.APPEND else old - named))
    return settings


def _is_on(settings: Settings, key: str) -> bool:
    return settings.get(key, "false").lower() != "false"


def _of_tenant(image: Image, resource: ResourceChanges) -> Iterator[Requirement]:
    """Yield the requirement for creating or deleting a tenant, or for changing its users."""
    old: Settings = image.access.tenants.get(resource.name, {})
    added_or_removed = old.keys() ^ settings_after(old, resource).keys()
    if any(key == tenant.PREFIX or key.startswith(tenant.USER) for key in added_or_removed):
        yield Requirement("a tenant's prefix and users decide who has permissions")


def _of_brokers(image: Image, resource: ResourceChanges) -> Iterator[Requirement]:
    """Yield the requirement for starting the balancer, or for draining or decommissioning a node."""
    old: Settings = image.broker_configs.get(resource.name, {})
    new = settings_after(old, resource)
    for key in BALANCER_SWITCHES:
        if _is_on(new, key) and not _is_on(old, key):
            yield Requirement(f"{key} moves replicas or leaders")
    for key in (*NODE_LISTS, balance.MOVING):
        if set(split_list(new.get(key, ""))) - set(split_list(old.get(key, ""))):
            yield Requirement(f"{key} moves replicas or leaders")


def _of_dead_letters(
    authorizer: Authorizer, client: Client, group: ResourceChanges, broker_defaults: Settings
) -> Iterator[Requirement]:
    """Yield the requirements for giving a group a dead-letter topic, or for having its records copied there."""
    image = authorizer.image()
    old: Settings = image.group_configs.get(group.name, {})
    new = settings_after(old, group)
    topic = new.get(DEAD_LETTER_TOPIC)
    tenants = tenant.tenants_of(image)
    if not topic:
        return
    is_new = topic != old.get(DEAD_LETTER_TOPIC)
    if is_new:
        if why_misnamed(image, topic, broker_defaults) or tenants.owner(topic) is not tenants.owner(group.name):
            return  # the controller refuses it, and names the prefix that it needs
        creation = Requirement("that dead-letter topic does not exist", Operation.CREATE, ResourceType.TOPIC, topic)
        is_used = any(dead_letter_topic(image, other) == topic for other in image.group_configs)
        if topic not in image.topics:
            yield creation
        if is_used or not _is_met(authorizer, client, creation):  # a new queue or subscription creates its own
            yield Requirement("the group's failed records are written there", Operation.WRITE, ResourceType.TOPIC, topic)
    if chooses_dead_letters(old, new) and authorizer.allows(client, Operation.READ, ResourceType.TOPIC, topic):
        reason = f"it could read the group's failed records in {topic[:249]!r}"
        yield Requirement(reason, Operation.READ, ResourceType.GROUP, group.name)
        pushed: Settings = image.subscription_configs.get(group.name, {})
        for source in (group.name, pushed.get(subscription.TOPIC, "")):  # a queue's topic has the name of its group
            if source in image.topics:
                yield Requirement(reason, Operation.READ, ResourceType.TOPIC, source)


def chooses_dead_letters(old: Settings, new: Settings) -> bool:
    """Return whether a change of a group's settings chooses another dead-letter topic, or switches on copies.

    A new topic counts even without copies, because a concurrent request could switch them on.
    """
    begins_copying = _is_on(new, COPIES_RECORDS) and not _is_on(old, COPIES_RECORDS)
    return begins_copying or new.get(DEAD_LETTER_TOPIC) != old.get(DEAD_LETTER_TOPIC)


def _of_mirror(image: Image, resource: ResourceChanges) -> Iterator[Requirement]:
    """Yield the requirements for what the changes add to a mirror, or for all that it copies if they choose its source."""
    old: Settings = image.mirror_configs.get(resource.name, {})
    new = settings_after(old, resource)
    if mirror.SERVERS in old and mirror.SERVERS not in new:  # the controller accepts this only if the mirror is deleted
        return
    names_source = any(change.key in (mirror.SERVERS, mirror.IDENTITY) for change in resource.changes)
    if names_source or any(old.get(key) != new.get(key) for key in SOURCE_SETTINGS):
        old = {}
    # The prefixes of a pattern cover more than it matches, so they justify no other pattern.
    kept = {key: value for key, value in old.items() if key not in PATTERNS or value == new.get(key)}
    granted = set(_of_copies(image, resource.name, kept)) if kept else set()
    added = [required for required in _of_copies(image, resource.name, new) if required not in granted]
    for key in (mirror.ACLS, mirror.RULES, mirror.STANDBY):
        selects_more_acls = key == mirror.ACLS and bool(added)
        if _is_on(new, key) and (selects_more_acls or not _is_on(old, key)):
            yield Requirement(f"a mirror with {key}=true changes ACLs")
    yield from added


def _of_copies(image: Image, name: str, settings: Settings) -> Iterator[Requirement]:
    """Yield the permissions with which a client could copy the topics and groups of a mirror itself."""
    groups = _names_matching(settings.get("groups.pattern", ""))
    named = [*split_list(settings.get("topics", "")), *([SCHEMAS_TOPIC] if _is_on(settings, "schemas") else [])]
    for topic, is_prefix in [*((topic, False) for topic in named), *_names_matching(settings.get("topics.pattern", ""))]:
        reason = f"a mirror creates and writes the topics that it {'names' if topic in named else 'matches'}"
        for operation in (Operation.CREATE, Operation.WRITE):
            yield Requirement(reason, operation, ResourceType.TOPIC, topic, is_prefix)
    for topic in (*split_list(settings.get(mirror.EXISTING, "")), *mirror.topics_of(image, name)):
        for operation in (Operation.WRITE, Operation.DELETE, Operation.ALTER, Operation.ALTER_CONFIGS):
            yield Requirement("the source gets control of this existing topic", operation, ResourceType.TOPIC, topic)
    for group, is_prefix in groups:
        for operation in (Operation.READ, Operation.ALTER_CONFIGS):
            yield Requirement("the mirror copies offsets and settings", operation, ResourceType.GROUP, group, is_prefix)
    if groups:
        reason = "the source chooses the dead-letter topics of mirrored groups, and the owners of their subscriptions"
        for operation in (Operation.READ, Operation.WRITE):
            yield Requirement(reason, operation, ResourceType.TOPIC, "", is_prefix=True)


def _names_matching(pattern: str) -> list[tuple[str, bool]]:
    r"""Return names (False) and prefixes (True) that cover all matches of a regular expression, and perhaps more.

    For `audit|shop\..*`, they are the name `audit` and the prefix `shop.`.
    """
    if "(?" in pattern:  # a flag can change the meaning of letters
        return [("", True)]
    names = []
    for alternative in filter(None, pattern.split("|")):
        match = LITERAL_START.fullmatch(alternative)
        assert match is not None
        literal = match[1].replace("\\", "")
        rest = match[2].removesuffix("$")
        may_be_quantified = bool(rest) and not rest.startswith((".", "[", "(", r"\d", r"\w"))
        names.append((literal[:-1] if may_be_quantified else literal, bool(rest)))
    return names
