"""`kafka-acls`: add, list and remove ACLs."""

import sys
from collections.abc import Collection, Iterable, Mapping
from enum import IntEnum
from typing import NamedTuple

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.acls import (
    CLUSTER_NAME,
    OPERATIONS,
    WILDCARD,
    Acl,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
)
from quorumlog.cli.kafka_tools.arguments import Arguments, Option, Syntax, UsageError
from quorumlog.cli.kafka_tools.connection import BOOTSTRAP_SERVER, COMMAND_CONFIG, connected, target_of
from quorumlog.cli.kafka_tools.output import say, warn

NO_ZOOKEEPER = "quorumlog has no ZooKeeper, and its brokers keep the ACLs; name one with --bootstrap-server HOST:PORT"
SYNTAX = Syntax(
    "Add, list or remove ACLs.",
    [
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        Option("add", "", "Add ACLs."),
        Option("list", "", "Print the ACLs of the resources, or all."),
        Option("remove", "", "Remove ACLs. Without a principal, remove all of the resources."),
        Option("topic", "NAME", "A topic, or * for all.", is_repeatable=True),
        Option("group", "NAME", "A group, or * for all.", is_repeatable=True),
        Option("transactional-id", "NAME", "A transactional id, or * for all.", is_repeatable=True),
        Option("cluster", "[kafka-cluster]", "The cluster."),
        Option("resource-pattern-type", "TYPE", "literal (the default) or prefixed; to list or remove, also any or match."),
        Option("allow-principal", "User:NAME", "A principal that is allowed.", is_repeatable=True),
        Option("deny-principal", "User:NAME", "A principal that is denied.", is_repeatable=True),
        Option("allow-host", "ADDRESS", "An address from which it is allowed. The default is *.", is_repeatable=True),
        Option("deny-host", "ADDRESS", "An address from which it is denied. The default is *.", is_repeatable=True),
        Option("operation", "NAME", "An operation, such as Read or DescribeConfigs. The default is All.", is_repeatable=True),
        Option("producer", "", "The operations of a producer: Write, Describe and Create."),
        Option("idempotent", "", "With --producer, also IdempotentWrite on the cluster."),
        Option("consumer", "", "The operations of a consumer: Read and Describe on topics, and Read on groups."),
        Option("principal", "User:NAME", "List only the ACLs of this principal.", is_repeatable=True),
        Option("force", "", "Do not ask before ACLs are removed."),
    ],
    remedy="see `quorumlog acls --help`",
    refused={"authorizer-properties": NO_ZOOKEEPER, "authorizer": NO_ZOOKEEPER},
)
OF_CHANGES = ("allow-principal", "deny-principal", "allow-host", "deny-host", "operation", "producer", "idempotent", "consumer")
ACTIONS = {"add": OF_CHANGES, "list": ("principal",), "remove": OF_CHANGES}
RESOURCE_OPTIONS = {"topic": ResourceType.TOPIC, "group": ResourceType.GROUP, "transactional-id": ResourceType.TRANSACTIONAL_ID}
ROLES: Mapping[str, Mapping[ResourceType, Collection[Operation]]] = {  # Kafka's, which are wider than ours
    "producer": {
        ResourceType.TOPIC: (Operation.WRITE, Operation.DESCRIBE, Operation.CREATE),
        ResourceType.TRANSACTIONAL_ID: (Operation.WRITE, Operation.DESCRIBE),
    },
    "idempotent": {ResourceType.CLUSTER: (Operation.IDEMPOTENT_WRITE,)},
    "consumer": {ResourceType.TOPIC: (Operation.READ, Operation.DESCRIBE), ResourceType.GROUP: (Operation.READ,)},
}


class Pattern(NamedTuple):
    """The resources that an ACL or a filter names. `str` spells it as Kafka does."""

    kind: ResourceType
    pattern_type: PatternType
    name: str

    def __str__(self) -> str:
        return f"ResourcePattern(resourceType={self.kind.name}, name={self.name}, patternType={self.pattern_type.name})"


def run(arguments: Arguments) -> int:
    actions = {"add": _add, "list": _list, "remove": _remove}
    try:
        actions[arguments.action(ACTIONS)](arguments)
    except AdminError as error:
        say(f"Error while executing ACL command: {error}")
        raise
    return 0


def _add(arguments: Arguments) -> None:
    wanted = _acls_by_pattern(arguments)
    if not all(wanted.values()):
        raise UsageError("--add needs --allow-principal or --deny-principal")
    if any(pattern.pattern_type in (PatternType.ANY, PatternType.MATCH) for pattern in wanted):
        raise UsageError("--add needs the --resource-pattern-type literal or prefixed")
    with connected(target_of(arguments)) as admin:
        for pattern, acls in wanted.items():
            existing = _selected(admin, pattern)
            say(*(f"Acl (pattern={pattern}, entry={_entry(acl)}) already exists." for acl in acls if acl in existing))
            if new := [acl for acl in acls if acl not in existing]:
                say(f"Adding ACLs for resource `{pattern}`: \n {_entries(new)}\n")
                admin.acls.create(new)


def _list(arguments: Arguments) -> None:
    patterns = _patterns(arguments)
    principals = _principals(arguments, "principal")
    with connected(target_of(arguments)) as admin:
        acls = {acl for pattern in patterns for acl in _selected(admin, pattern)} if patterns else set(admin.acls.describe())
    if not principals:
        _print_current(acls)
    for principal in principals:
        say(f"ACLs for principal `{principal}`")
        _print_current(acl for acl in acls if acl.principal == principal)


def _remove(arguments: Arguments) -> None:
    wanted = _acls_by_pattern(arguments)
    for name in ("operation", "producer", "consumer"):
        if name in arguments and not all(wanted.values()):  # Kafka would remove the ACLs of all other operations, too
            raise UsageError(f"--remove with --{name} needs --allow-principal or --deny-principal")
    if "force" not in arguments and not (sys.stdin and sys.stdin.isatty()):
        raise UsageError("--remove needs --force if there is no terminal on which to ask")
    with connected(target_of(arguments)) as admin:
        for pattern, acls in wanted.items():
            what = f"remove ACLs: \n{_entries(acls)} \n from" if acls else "delete all ACLs for"
            if "force" not in arguments:
                say(f"Are you sure you want to {what} resource filter `{pattern}`? (y/n)")
                if sys.stdin.readline().strip().lower() != "y":
                    continue
            entries = set(map(_entry, acls))
            admin.acls.delete(acl for acl in _selected(admin, pattern) if not entries or _entry(acl) in entries)


def _selected(admin: Admin, pattern: Pattern) -> list[Acl]:
    return admin.acls.describe(AclFilter(*pattern))


def _patterns(arguments: Arguments) -> list[Pattern]:
    """Return the resources that the options name."""
    pattern_type = _member(PatternType, "resource-pattern-type", arguments.value("resource-pattern-type") or "literal")
    patterns = [
        Pattern(kind, pattern_type, name.strip())
        for option, kind in RESOURCE_OPTIONS.items()
        for name in arguments.values(option)
    ]
    if arguments.value("cluster") not in (None, "", CLUSTER_NAME):
        raise UsageError(f"--cluster is {arguments.value('cluster')!r}; the cluster's only name in ACLs is {CLUSTER_NAME}")
    if "cluster" in arguments or "idempotent" in arguments:
        patterns.append(Pattern(ResourceType.CLUSTER, PatternType.LITERAL, CLUSTER_NAME))
    return list(dict.fromkeys(patterns))


def _acls_by_pattern(arguments: Arguments) -> dict[Pattern, list[Acl]]:
    """Return the ACLs that the options describe for each resource. The lists are empty if no principal is given."""
    roles = [role for role in ROLES if role in arguments]
    for role in roles:
        for name in ("operation", "deny-principal", "deny-host"):
            arguments.at_most_one((role, name))
    for name, needed in (
        *(("producer", "topic"), ("consumer", "topic"), ("consumer", "group"), ("idempotent", "producer")),
        *(("allow-host", "allow-principal"), ("deny-host", "deny-principal")),
    ):
        if name in arguments and needed not in arguments:
            raise UsageError(f"--{name} needs --{needed}")
    patterns = _patterns(arguments)
    if not patterns:
        raise UsageError("give a resource: --topic, --group, --transactional-id or --cluster")
    subjects = [
        (principal, host.strip(), permission)
        for word, permission in (("allow", Permission.ALLOW), ("deny", Permission.DENY))
        for principal in _principals(arguments, f"{word}-principal")
        for host in dict.fromkeys(arguments.values(f"{word}-host") or [WILDCARD])
    ]
    wanted = {}
    for pattern in patterns:
        operations = _operations(arguments, roles, pattern.kind)
        if operations:
            wanted[pattern] = [
                Acl(*pattern, principal, host, operation, permission)
                for principal, host, permission in subjects
                for operation in operations
            ]
        else:
            warn(f"warning: --{roles[0]} has no ACL for {pattern}")
    return wanted


def _operations(arguments: Arguments, roles: Collection[str], kind: ResourceType) -> list[Operation]:
    """Return the operations of the roles, or else those of --operation, for one type of resource."""
    if roles:
        return sorted({operation for role in roles for operation in ROLES[role].get(kind, ())})
    operations = {_member(Operation, "operation", text) for text in arguments.values("operation")} or {Operation.ALL}
    allowed = (*OPERATIONS[kind], Operation.ALL)
    if wrong := sorted(operations.difference(allowed)):
        names = ", ".join(operation.name for operation in allowed)
        raise UsageError(f"the resource type {kind.name} has no operation {wrong[0].name}; it has {names}")
    return sorted(operations)


def _principals(arguments: Arguments, option: str) -> list[str]:
    principals = [text.strip() for text in arguments.values(option)]
    for principal in principals:
        if ":" not in principal:
            raise UsageError(f"--{option} is {principal!r}; expected a type and a name, such as User:{principal}")
    return list(dict.fromkeys(principals))


def _member[Named: IntEnum](enumeration: type[Named], option: str, text: str) -> Named:
    """Return the member that a word such as DescribeConfigs or describe_configs names."""
    by_word = {member.name.replace("_", ""): member for member in enumeration}
    member = by_word.get(text.strip().upper().replace("_", ""))
    if member is None:
        raise UsageError(f"--{option} is {text!r}; allowed are {', '.join(known.name.lower() for known in enumeration)}")
    return member


def _print_current(acls: Iterable[Acl]) -> None:
    by_pattern: dict[Pattern, list[Acl]] = {}
    for acl in sorted(acls):
        by_pattern.setdefault(Pattern(acl.resource_type, acl.pattern_type, acl.resource_name), []).append(acl)
    say(*(f"Current ACLs for resource `{pattern}`:\n{_entries(entries)}\n" for pattern, entries in by_pattern.items()))


def _entries(acls: Iterable[Acl]) -> str:
    return "\n".join(f"\t{_entry(acl)}" for acl in acls)


def _entry(acl: Acl) -> str:
    return f"(principal={acl.principal}, host={acl.host}, operation={acl.operation.name}, permissionType={acl.permission.name})"
