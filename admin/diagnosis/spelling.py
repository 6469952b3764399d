"""Detects likely misspellings in ACLs and quotas: names that are valid, but that hardly any client or resource has.

Kafka's protocol accepts them all, and so does the node. Each function returns what is wrong, or None.
"""

import re

from quorumlog.admin.acls import WILDCARD, Acl, PatternType, ResourceType
from quorumlog.admin.quotas import EACH, Entity
from quorumlog.security.authorizer import address_of


def of_acl(acl: Acl) -> str | None:
    """Describe a likely mistake in an ACL's principal, resource name or host, or return None."""
    kind, _, user = acl.principal.partition(":")
    if kind != "User":
        return f"no client is {acl.principal!r}: each principal begins with User:"
    return (
        (None if user == WILDCARD else of_user(user))
        or _of_resource(acl)
        or (None if acl.host == WILDCARD else of_address(acl.host))
    )


def of_quota_entity(entity: Entity) -> str | None:
    """Describe a likely mistake in the names of a quota's entity, such as a wildcard, or return None."""
    checks = {"user": of_user, "client-id": of_name, "ip": of_address}
    for kind, name in entity.items():
        if name in ("*", "<default>", EACH):
            return f"{name} is no wildcard in a quota; --{kind}-default means each one"
        if name is not None and (problem := checks[kind](name)):
            return problem
    return None


def of_user(name: str) -> str | None:
    """Describe a likely mistake in a user name, or return None."""
    if re.match(r"(user|group):", name, re.IGNORECASE):
        return f"no user is named {name!r}: write NAME or User:NAME; there are no groups of users"
    if re.match(r"\w+=", name):  # the subject of a certificate
        has_blank = re.search(r"(?<!\\),\s", name)
        return f"the subject {name!r} has a blank after a comma; those of certificates have none" if has_blank else None
    return f"{name!r} is one name and no list; repeat the option" if "," in name else of_name(name)


def of_name(name: str) -> str | None:
    """Describe what is wrong with a name that is empty, has surrounding blanks or contains `*`, or return None."""
    if not name:
        return "the name is empty"
    if name != name.strip():
        return f"the name {name!r} begins or ends with a blank"
    return f"* is no wildcard in the name {name!r}" if WILDCARD in name else None


def of_address(text: str) -> str | None:
    """Describe why `text` cannot be a client's IP address, or return None."""
    address = address_of(text)
    if address is None:
        return f"{text!r} is no IP address; the node resolves no names, and has no ranges"
    return f"no client has the address {text}" if address in ("0.0.0.0", "::") else None


def _of_resource(acl: Acl) -> str | None:
    """Describe a likely mistake in an ACL's resource name, or return None."""
    name = acl.resource_name
    is_prefix = acl.pattern_type is PatternType.PREFIXED
    if name == WILDCARD:
        return "with --prefix, * means only names that begin with *; leave --prefix out" if is_prefix else None
    if acl.resource_type is ResourceType.USER and not (name.startswith("User:") or (is_prefix and "User:".startswith(name))):
        return f"the resource of a user is named as its principal: user:User:{name}"
    if name.endswith(WILDCARD):
        return f"{of_name(name)}; for the names that begin with {name.rstrip('.*')!r}, write that with --prefix"
    # Subjects of the registry have the permissions of a topic of their name, so not every other character is a mistake.
    if acl.resource_type is ResourceType.TOPIC and (invalid := re.search(r"[,?\s]", name)):
        return f"no topic has {invalid[0]!r} in its name, as {name!r} has"
    return of_name(name)
