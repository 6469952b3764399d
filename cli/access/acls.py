"""`quorumlog acls`: what users may do, and why."""

from collections.abc import Callable, Sequence
from functools import cache, partial
from typing import Any

import click
from confluent_kafka import KafkaError, KafkaException

from quorumlog.admin.settings.servers import Servers
from quorumlog.admin.suggest import unknown
from quorumlog.cli.access import spelling
from quorumlog.cli.access.acl_requests import create, delete, described
from quorumlog.cli.clients import admin_client, cluster_at, metadata
from quorumlog.cli.configs.described import broker_settings
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_data, print_rows, printable
from quorumlog.security.authorizer import AccessPolicy, Decision, Question, allows_any, decide
from quorumlog.security.vocabulary import (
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

Resource = tuple[ResourceType, str]

TYPES = {one.name.lower().replace("_", "-"): one for one in ResourceType if one is not ResourceType.ANY}
WORDS = {one.name.lower().replace("_", "-"): one for one in Operation if one is not Operation.ANY}
COLUMNS = ("principal", "permission", "operation", "resource", "host")
UNNAMED_HOST = "quorumlog.unnamed"  # an address that no ACL names
NOT_ENFORCED = (
    "the cluster does not enforce ACLs. At its next start, each node needs a listener that authenticates, or authorization=none"
)
BY_CLUSTER = {  # for topics: the same permission for the cluster is enough for these requests, as in Kafka
    Operation.CREATE: "which is enough to create any topic",
    Operation.DELETE: "which is enough to delete any topic, though not single records",
}


def resource(text: str) -> Resource:
    """TYPE:NAME, for `type=`. The cluster has no name."""
    word, _, name = text.partition(":")
    kind = TYPES.get(word)
    if kind is None:
        raise click.BadParameter(unknown("type of resource", word, TYPES))
    if kind is ResourceType.CLUSTER:
        return kind, CLUSTER_NAME
    if not name:
        raise click.BadParameter(f"{text!r} is not TYPE:NAME, such as topic:orders; topic:* means all topics")
    return kind, name


def operation(text: str) -> Operation:
    """For `type=`."""
    word = text.lower().replace("_", "-")
    if word not in WORDS:
        raise click.BadParameter(unknown("operation", text, WORDS))
    return WORDS[word]


def principal(text: str) -> str:
    """The name of a user, for `type=`."""
    return text if text.startswith("User:") else f"User:{text}"


user_option = click.option("--user", type=principal, metavar="NAME", help="This user; '*' in an ACL means every user.")
resource_option = click.option("--resource", type=resource, metavar="TYPE:NAME", help="Such as topic:orders, or cluster.")
operation_option = click.option("--operation", type=operation, metavar="WORD", help="Such as read, write, describe, or all.")


@click.group()
def acls() -> None:
    """Show and change what users may do.

    TYPE is topic, group, cluster, transactional-id, delegation-token or user. A user may do what an ACL allows, unless another
    one denies it.
    """


@acls.command("list")
@user_option
@resource_option
@operation_option
@bootstrap_option
@output_option
def list_acls(
    user: str | None, resource: Resource | None, operation: Operation | None, bootstrap_servers: Servers, output: str
) -> None:
    """List the ACLs, all or those for a user, a resource or an operation.

    \b
    quorumlog acls list --resource topic:orders
    """
    with cluster_at(bootstrap_servers):
        found = described(bootstrap_servers, _filter(user, resource, operation))
    print_rows([_row(acl) for acl in found], output, columns=COLUMNS)
    for acl in found:
        if problem := spelling.of_acl(acl):
            click.echo(printable(f'warning: "{_sentence(acl)}" may never apply: {problem}'), err=True)


@acls.command("create")
@click.option(
    "--user", "users", type=principal, metavar="NAME", multiple=True, required=True, help="'*' means every user. Repeatable."
)
@click.option("--resource", "resources", type=resource, metavar="TYPE:NAME", multiple=True, required=True, help="Repeatable.")
@click.option("--operation", "operations", type=operation, metavar="WORD", multiple=True, required=True, help="Repeatable.")
@click.option("--prefix", "is_prefix", is_flag=True, help="For all resources whose names begin with NAME.")
@click.option("--deny", is_flag=True, help="Deny the operations. This overrides each ACL that allows them.")
@click.option("--host", default=WILDCARD, metavar="ADDRESS", help="Only for connections from this IP address.")
@spelling.as_written_option
@bootstrap_option
def create_acls(
    users: Sequence[str],
    resources: Sequence[Resource],
    operations: Sequence[Operation],
    is_prefix: bool,
    deny: bool,
    host: str,
    as_written: bool,
    bootstrap_servers: Servers,
) -> None:
    """Allow operations, or deny them.

    For example: quorumlog acls create --user alice --operation read --resource topic:orders --resource group:billing
    """
    pattern = PatternType.PREFIXED if is_prefix else PatternType.LITERAL
    permission = Permission.DENY if deny else Permission.ALLOW
    wanted = [
        Acl(kind, PatternType.LITERAL if kind is ResourceType.CLUSTER else pattern, name, user, host, one, permission)
        for user in users
        for kind, name in resources
        for one in operations
    ]
    for acl in wanted:
        _check_meaning(acl)
        if not as_written:
            spelling.refuse(spelling.of_acl(acl))
    with cluster_at(bootstrap_servers):
        policy = _policy(bootstrap_servers)  # before: the new rules may take this permission away
        create(bootstrap_servers, wanted)
    for acl in wanted:
        click.echo(_sentence(acl))
    if policy is not None and not policy.is_enforced:
        click.echo(f"warning: {NOT_ENFORCED}", err=True)
    elif policy is not None and deny:
        for user in sorted(policy.super_users.intersection(users)):
            click.echo(printable(f"warning: {user} is a super user, to whom no ACL applies"), err=True)


@acls.command("delete")
@user_option
@resource_option
@operation_option
@click.option("--all", "is_all", is_flag=True, help="All ACLs of the cluster, if no other option selects some.")
@click.option("--yes", is_flag=True, help="Delete without confirmation.")
@bootstrap_option
@output_option
def delete_acls(
    user: str | None,
    resource: Resource | None,
    operation: Operation | None,
    is_all: bool,
    yes: bool,
    bootstrap_servers: Servers,
    output: str,
) -> None:
    """Delete the ACLs for a user, a resource or an operation, after they were shown.

    \b
    quorumlog acls delete --user alice --resource topic:orders
    """
    if is_all is bool(user or resource or operation):
        raise click.UsageError("give --user, --resource or --operation, or --all alone")
    with cluster_at(bootstrap_servers):
        found = described(bootstrap_servers, _filter(user, resource, operation))
        if not found:
            raise click.ClickException("there is no such ACL")
        print_rows([_row(acl) for acl in found], output, columns=COLUMNS)
        if not yes:
            click.confirm(f"Delete {'this ACL' if len(found) == 1 else f'these {len(found)} ACLs'}?", abort=True, err=True)
        delete(bootstrap_servers, found)
    click.echo(f"{len(found)} deleted", err=True)


@acls.command()
@click.option("--user", type=principal, metavar="NAME", required=True, help="This user.")
@click.option("--operation", type=operation, metavar="WORD", required=True, help="Such as read, write or describe.")
@click.option("--resource", type=resource, metavar="TYPE:NAME", required=True, help="Such as topic:orders, or cluster.")
@click.option("--host", metavar="ADDRESS", default=UNNAMED_HOST, help="From this address. [default: one that no ACL names]")
@bootstrap_option
@output_option
def explain(user: str, operation: Operation, resource: Resource, host: str, bootstrap_servers: Servers, output: str) -> None:
    """Say whether a user may do something, and which ACL decides. The exit status is 1 if the user may not.

    \b
    quorumlog acls explain --user alice --operation write --resource topic:orders
    """
    if host not in (UNNAMED_HOST, WILDCARD) and (problem := spelling.of_address(host)):
        raise click.UsageError(problem)
    kind, name = resource
    with cluster_at(bootstrap_servers):
        policy, rules = _policy(bootstrap_servers), cache(partial(described, bootstrap_servers))
        operations = OPERATIONS[kind] if operation is Operation.ALL else (operation,)
        answers = [_explained(rules, policy, (user, host, one, kind, name)) for one in operations]
    decision, reason = next((answer for answer in answers if not answer[0].is_allowed), answers[0])
    if output != "table":
        row = None if decision.acl is None else _row(decision.acl)
        print_data(output, {"is_allowed": decision.is_allowed, "reason": reason, "acl": row})
    else:
        click.echo(f"{'allowed' if decision.is_allowed else 'denied'}: {reason}")
    if not decision.is_allowed:
        raise click.exceptions.Exit(1)


def _explained(rules: Callable[[AclFilter], list[Acl]], policy: AccessPolicy | None, question: Question) -> tuple[Decision, str]:
    """As the node decides: by the ACLs for the resource, or by another permission that is enough, too."""
    user, host, operation, kind, name = question
    assumed, about = policy or AccessPolicy(is_enforced=True), rules(AclFilter(kind, PatternType.MATCH, name))
    decision = decide(about, assumed, question)
    if not decision.is_allowed and kind is ResourceType.TOPIC and operation in BY_CLUSTER:
        other, reason = _explained(rules, policy, (user, host, operation, ResourceType.CLUSTER, CLUSTER_NAME))
        if other.is_allowed:
            return other, f"{reason if other.acl else 'there is no ACL for the cluster'}, {BY_CLUSTER[operation]}"
    if not decision.is_allowed and operation is Operation.IDEMPOTENT_WRITE:
        of_topics = rules(AclFilter(ResourceType.TOPIC))
        if allows_any(of_topics, assumed, user, host, Operation.WRITE):
            return Decision(True), printable(f"{user} may write to a topic, which is enough")
    reason = _reason(decision, policy, user, bool(about))
    hosts = sorted({acl.host for acl in about} - {WILDCARD}) if host == UNNAMED_HOST else []
    if others := [
        one for one in hosts if decide(about, assumed, (user, one, operation, kind, name)).is_allowed is not decision.is_allowed
    ]:
        reason += printable(f"; but {'denied' if decision.is_allowed else 'allowed'} from {', '.join(others)}")
    return decision, reason


def _policy(servers: Servers) -> AccessPolicy | None:
    """What the configuration of a node says; None if the client may not know it."""
    client = admin_client(servers)
    try:
        settings = broker_settings(client, min(metadata(client).brokers))
    except KafkaException as error:
        if error.args[0].code() == KafkaError.CLUSTER_AUTHORIZATION_FAILED:
            return None
        raise
    return AccessPolicy(
        is_enforced=bool(settings["authorizer.class.name"].value),
        super_users=frozenset(text.strip() for text in (settings["super.users"].value or "").split(";")),
        allow_without_acl=settings["allow.everyone.if.no.acl.found"].value == "true",
    )


def _reason(decision: Decision, policy: AccessPolicy | None, user: str, has_acls: bool) -> str:
    if decision.acl is not None:
        return _sentence(decision.acl)
    if policy is not None and not policy.is_enforced:
        return "the cluster does not enforce ACLs (setting authorization)"
    if decision.is_allowed:
        return f"{user} is a super user" if policy and user in policy.super_users else "there is no ACL for this resource"
    unsure = "" if policy else ", unless the user is a super user: only a client that may describe the cluster's settings knows"
    return ("no ACL for this resource applies" if has_acls else "there is no ACL for this resource") + unsure


def _filter(user: str | None, resource: Resource | None, operation: Operation | None) -> AclFilter:
    kind, name = resource or (ResourceType.ANY, None)
    return AclFilter(kind, PatternType.ANY, name, user, operation=operation or Operation.ANY)


def _check_meaning(acl: Acl) -> None:
    """Raises UsageError for an operation that no request performs on such a resource."""
    known = OPERATIONS[acl.resource_type]
    if acl.operation is not Operation.ALL and acl.operation not in known:
        words = ", ".join(sorted(_word(one) for one in known))
        raise click.UsageError(f"{_word(acl.operation)} has no meaning for a {_word(acl.resource_type)}: {words}, or all")


def _word(one: Operation | ResourceType | Permission) -> str:
    return one.name.lower().replace("_", "-")


def _resource_text(acl: Acl) -> str:
    if acl.resource_type is ResourceType.CLUSTER:
        return _word(acl.resource_type)
    suffix = "..." if acl.pattern_type is PatternType.PREFIXED else ""
    return f"{_word(acl.resource_type)}:{acl.resource_name}{suffix}"


def _sentence(acl: Acl) -> str:
    place = "" if acl.host == WILDCARD else f" from {acl.host}"
    is_allowed = acl.permission is Permission.ALLOW
    action = _word(acl.operation)
    if acl.operation is Operation.ALL:
        action = "do everything with" if is_allowed else "do anything with"
    return printable(f"{acl.principal} {'may' if is_allowed else 'may not'} {action} {_resource_text(acl)}{place}")


def _row(acl: Acl) -> dict[str, Any]:
    return {
        "principal": acl.principal,
        "permission": _word(acl.permission),
        "operation": _word(acl.operation),
        "resource": _resource_text(acl),
        "host": acl.host,
        "resource_type": _word(acl.resource_type),
        "resource_name": acl.resource_name,
        "pattern_type": acl.pattern_type.name.lower(),
    }
