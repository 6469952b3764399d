"""Reads the entries of the sections `acls` and `quotas`. Each function raises Mistake."""

import math

from quorumlog.admin.acls import CLUSTER_NAME, WILDCARD, Acl, Operation, ResourceType
from quorumlog.admin.diagnosis import spelling
from quorumlog.admin.errors import InvalidInput
from quorumlog.admin.grants import TYPES, WORDS, Resource, acls_for, principal, without_meaning
from quorumlog.admin.manifest.model import DeclaredQuotas, QuotaEntity
from quorumlog.admin.quotas import as_node_knows, value_of
from quorumlog.admin.suggest import unknown
from quorumlog.metadata.access.acls import check_acl
from quorumlog.metadata.access.quotas import CLIENT_QUOTA_KEYS, IP_QUOTA_KEYS
from quorumlog.wire.errors import ClusterError

from . import values
from .document import Mistake, Node

ACL_KEYS = ("user", "allow", "deny", "resource", "prefix", "host", "as_written")
ENTITY_KEYS = {"user": "user", "client-id": "client_id", "ip": "ip"}  # the type of an entity's part -> its key in the file
QUOTA_KEYS = (
    *ENTITY_KEYS.values(),
    *(f"{key}_default" for key in ENTITY_KEYS.values()),
    *CLIENT_QUOTA_KEYS,
    *IP_QUOTA_KEYS,
    "as_written",
)
# The shared checks of spelling give advice about options of the commands. The file has keys instead.
ADVICE = {
    "leave --prefix out": "leave `prefix` out",
    "--prefix": "`prefix: true`",
    "repeat the option": "write an entry for each",
    **{f"--{kind}-default": f"`{key}_default: true`" for kind, key in ENTITY_KEYS.items()},
}


def read_acls(node: Node) -> list[Acl]:
    """Return the ACLs of one entry: one for each of its operations."""
    entries = values.fields(node, "an ACL", ACL_KEYS)
    if "user" not in entries or "resource" not in entries or ("allow" in entries) == ("deny" in entries):
        raise Mistake(node.line, "an ACL needs `user`, `resource`, and either `allow` or `deny`")
    is_as_written = _is_set(entries, "as_written")
    user = values.text(entries["user"], "user")
    resource = _resource(entries["resource"])
    permission = "allow" if "allow" in entries else "deny"
    acls = acls_for(
        [user if is_as_written and ":" in user else principal(user)],
        [(_operation(item), resource) for item in values.one_or_more(entries[permission], permission)],
        is_prefix=_is_set(entries, "prefix"),
        deny=permission == "deny",
        host=values.text(entries["host"], "host") if "host" in entries else WILDCARD,
    )
    for acl in acls:
        try:
            check_acl(acl)  # no request only validates an ACL, and ACLs are created after all other changes
        except ClusterError as error:
            raise Mistake(node.line, error.message) from None
        if not is_as_written:
            _refuse_misspelling(acl_misspelling(acl), node.line)
    return acls


def acl_misspelling(acl: Acl) -> str | None:
    """Describe why an ACL looks like a mistake, so that it needs `as_written`. Return None for any other ACL."""
    return without_meaning(acl.operation, acl.resource_type) or spelling.of_acl(acl)


def _resource(node: Node) -> Resource:
    written = values.text(node, "resource")
    word, _, name = written.partition(":")
    if word == "cluster" and name in ("", CLUSTER_NAME):
        return ResourceType.CLUSTER, CLUSTER_NAME
    if word not in TYPES or word == "cluster" or not name:
        named_types = ", ".join(kind for kind in TYPES if kind != "cluster")
        raise Mistake(node.line, f"resource is {written[:100]!r}; expected cluster, or TYPE:NAME with a type of {named_types}")
    return TYPES[word], name


def _operation(node: Node) -> Operation:
    written = values.text(node, "an operation")
    word = written.lower().replace("_", "-")
    if word not in WORDS:
        raise Mistake(node.line, unknown("operation", written[:100], WORDS))
    return WORDS[word]


def read_quotas(node: Node) -> tuple[QuotaEntity, DeclaredQuotas]:
    """Return the entity of one entry, and its quotas."""
    entries = values.fields(node, "a quota", QUOTA_KEYS)
    entity: dict[str, str | None] = {}
    for kind, key in ENTITY_KEYS.items():
        if _is_set(entries, f"{key}_default"):
            if key in entries:
                raise Mistake(node.line, f"a quota can have `{key}` or `{key}_default`, not both")
            entity[kind] = None
        elif key in entries:
            entity[kind] = values.text(entries[key], key)
    if not entity:
        raise Mistake(node.line, "a quota needs `user`, `client_id` or `ip`, or a default such as `user_default: true`")
    if "ip" in entity and len(entity) > 1:
        raise Mistake(node.line, "an address has quotas of its own: write `ip` without `user` and `client_id`")
    if not _is_set(entries, "as_written"):
        entity = dict(as_node_knows(entity))
        _refuse_misspelling(spelling.of_quota_entity(entity), node.line)

    allowed = IP_QUOTA_KEYS if "ip" in entity else CLIENT_QUOTA_KEYS
    limits = {key: _limit(key, value) for key, value in entries.items() if key in (*CLIENT_QUOTA_KEYS, *IP_QUOTA_KEYS)}
    if not limits or limits.keys() - allowed:
        raise Mistake(node.line, f"this quota needs one or more of these limits, and no others: {', '.join(allowed)}")
    return tuple(entity.items()), DeclaredQuotas(node.line, limits)


def _limit(key: str, node: Node) -> float:
    try:
        limit = value_of(key, values.number_text(node, key)[:100])
    except InvalidInput as error:
        raise Mistake(node.line, f"{key}: {error}") from None
    if not 0 < limit < math.inf:
        raise Mistake(node.line, f"{key} is {limit:g}; it must be a finite number above 0")
    return limit


def _is_set(entries: dict[str, Node], key: str) -> bool:
    return key in entries and values.flag(entries[key], key)


def _refuse_misspelling(problem: str | None, line: int) -> None:
    if problem is None:
        return
    for option, key in ADVICE.items():
        problem = problem.replace(option, key)
    raise Mistake(line, f"{problem}. If you mean exactly this, add `as_written: true`")
