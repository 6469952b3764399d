"""Names the topics and groups of a source that a mirror leaves out or cannot see. Its preview and its nodes share this.

A source lists only the topics that the user may describe. But it refuses a request for the metadata of any other name, whether
that topic exists or not. A *probe* is such a name, which stands for one resource of the source's ACLs.
"""

from collections.abc import Collection, Iterable, Iterator

from quorumlog.wire.acls import WILDCARD, PatternType, ResourceType
from quorumlog.wire.regex import compiled
from quorumlog.wire.wording import join_limited

from .access.entries import Acl
from .internal_topics import SCHEMAS_TOPIC, is_internal

NAMED_MAX = 20
ANY_TOPIC = "quorumlog-any-topic"  # the probe for topics without an ACL of their own, and the end of that for a prefix
HIDDEN_TOPICS = "any topics that the user at the source may not describe"
ACLS_UNREADABLE = f"{HIDDEN_TOPICS}: only with DESCRIBE on the cluster can it read the ACLs that hide them"
TENANTS_UNREADABLE = "any topics of tenants that the user at the source cannot see: it lacks DESCRIBE_CONFIGS on the cluster"
ONLY_GRANTED = f"{HIDDEN_TOPICS}: it sees only those that an ACL grants it. DESCRIBE on topic:* shows all"


def omitted_topics(unselected: Collection[str], pattern: str | None) -> Iterator[str]:
    """Yield sentences that name the source's topics outside the selection, except the internal ones.

    A pattern selects no name that begins with `_`, where Kafka Connect and Debezium often keep their positions.
    """
    names = sorted(name for name in unselected if not is_internal(name))
    matching = list(filter(compiled(pattern, "the pattern").fullmatch, names)) if pattern else []
    if SCHEMAS_TOPIC in names and SCHEMAS_TOPIC not in matching:
        yield "the schemas of the registry; --schemas copies them"
    for name in matching:
        yield f"topic {name}, because its name begins with _; {'--schemas' if name == SCHEMAS_TOPIC else '--topic'} copies it"
    if others := sorted(set(names) - {*matching, SCHEMAS_TOPIC}):
        yield f"topics that are not selected: {join_limited(others, NAMED_MAX)}"


def unselected_groups(groups: Iterable[str], pattern: str | None) -> list[str]:
    """Return a list with one sentence that names the groups outside the selection, or an empty list if there are none."""
    selection = compiled(pattern or "", "the pattern")
    names = sorted({group for group in groups if not (pattern and selection.fullmatch(group))})
    return [f"groups that are not selected: {join_limited(names, NAMED_MAX)}"] if names else []


def topic_probes(acls: Iterable[Acl], tenant_prefixes: Iterable[str], visible: Collection[str]) -> dict[str, str]:
    """Return the probes for the source's ACLs and tenants, each with the resource for which it stands."""
    prefixes = set(tenant_prefixes)
    probes = {}
    for acl in acls:
        if acl.resource_type is not ResourceType.TOPIC:
            continue
        if acl.pattern_type is PatternType.PREFIXED:
            prefixes.add(acl.resource_name)
        elif acl.resource_name != WILDCARD and acl.resource_name not in visible:
            probes[acl.resource_name] = f"topic:{acl.resource_name}"
    probes |= {prefix + ANY_TOPIC: f"topic:{prefix}*" for prefix in prefixes}
    return dict(sorted(probes.items()))


def hidden_topics(closed_resources: Collection[str]) -> list[str]:
    """Return a list with one sentence about the resources whose probes were refused, or an empty list if there are none."""
    return [f"{HIDDEN_TOPICS}: {join_limited(sorted(closed_resources), NAMED_MAX)}"] if closed_resources else []
