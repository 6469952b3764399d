"""Finds the claims that cover more than the user may see. It changes nothing.

A cluster and a registry leave out of their lists what the user may not describe, so a list alone cannot show that it is
complete. A request for one name is refused, also if nothing has that name.
"""

from collections.abc import Iterable

from quorumlog.admin.acls import WILDCARD, Acl, Operation, PatternType, ResourceType
from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, Refused
from quorumlog.admin.permissions import check_topics
from quorumlog.admin.schemas.registry import Refusal, Registry
from quorumlog.metadata.topics import check_name
from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.errors import ClusterError

from .model import Claims, Manifest
from .planning import Target
from .state import INTERNAL

ANY_NAME = "any-name"  # completes a prefix to a name that has no ACL of its own
FORBIDDEN = 403


def check_visible(target: Target, manifest: Manifest) -> None:
    """Raise AdminError if the manifest claims topics, queues or subjects that the user may not see."""
    problems = []
    if manifest.sections & {"topics", "queues"}:
        problems += hidden_topics(target.admin, manifest.claims)
    if manifest.claims_in("schemas").patterns:
        problems += hidden_subjects(target.registry(), manifest.claims)
    if problems:
        first, *others = (manifest.located(None, problem) for problem in problems)
        raise AdminError(first).with_details(others)


def hidden_topics(admin: Admin, claims: Claims) -> list[str]:
    """Return a sentence for each claim that covers names of topics which the user may not describe. Raises AdminError.

    An ACL can hide a part of a prefix. That is found only if the user may list the ACLs.
    """
    acls = _topic_acls(admin) if claims.patterns else []
    problems = []
    for pattern in claims.patterns:
        names = [_name_within(pattern), *_names_of(filter(Claims((pattern,)).has_acl, acls))]
        try:
            check_topics(admin, filter(_is_ordinary_topic, names), Operation.DESCRIBE)
        except Refused as error:
            if error.code is not ErrorCode.topic_authorization_failed:
                raise
            problems.append(f"the user may not see all topics that {pattern!r} covers; it needs DESCRIBE on all these names")
    return problems


def hidden_subjects(registry: Registry, claims: Claims) -> list[str]:
    """Return a sentence for each claim that covers subjects which the user may not read. Raises AdminError."""
    problems = []
    for pattern in claims.patterns:
        try:
            registry.versions(_name_within(pattern))
        except Refusal as error:
            if error.status != FORBIDDEN:
                raise
            problems.append(f"the user may not see all subjects that {pattern!r} covers; it needs DESCRIBE on their topics")
    return problems


def _topic_acls(admin: Admin) -> list[Acl]:
    """Return the ACLs for topics, or none if the cluster does not list them for this user."""
    try:
        return [acl for acl in admin.acls.describe() if acl.resource_type is ResourceType.TOPIC]
    except AdminError as error:
        if error.code not in (ErrorCode.cluster_authorization_failed, ErrorCode.security_disabled):
            raise
        return []


def _name_within(pattern: str) -> str:
    return pattern[:-1] + ANY_NAME if pattern.endswith(WILDCARD) else pattern


def _names_of(acls: Iterable[Acl]) -> list[str]:
    """Return one name to which each ACL applies."""
    return [acl.resource_name + (ANY_NAME if acl.pattern_type is PatternType.PREFIXED else "") for acl in acls]


def _is_ordinary_topic(name: str) -> bool:
    """Return whether a topic that a claim can delete could have this name. A claim can also name a user or an address."""
    try:
        check_name(name)
    except ClusterError:
        return False
    return not name.startswith(INTERNAL)
