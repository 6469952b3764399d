"""`quorumlog tenants`: teams that share a cluster, each with its users, its prefix and its limits."""

from collections.abc import Callable
from dataclasses import asdict
from functools import partial
from typing import Any

import click

from quorumlog.admin import previews
from quorumlog.admin.client import Admin
from quorumlog.admin.dependents.removal import PlannedTenantChange
from quorumlog.admin.diagnosis.access import check_tenant_users
from quorumlog.admin.tenants import Tenant, limit_text
from quorumlog.admin.units import size_text
from quorumlog.admin.wording import join_limited
from quorumlog.cli.access.spelling import as_written_option, refuse_misspelling
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.dependents import warn_of_dependents
from quorumlog.cli.options import admin_option, confirm_action, confirm_removal, parse_key_value, removal_options
from quorumlog.cli.output import output_option, print_data, print_rows, say

Pairs = tuple[tuple[str, str], ...]


def _pairs_option(name: str, help_text: str) -> Callable[[Any], Any]:
    """Return a repeatable option --NAME KEY=VALUE. The command receives the pairs under the plural of `name`."""
    return click.option(f"--{name}", f"{name}s", metavar="KEY=VALUE", multiple=True, type=parse_key_value, help=help_text)


limit_option = _pairs_option("limit", "A limit, such as stored.bytes.max=50GB. Repeatable.")
default_option = _pairs_option(
    "default", "A default for the tenant's new topics: a topic setting, num.partitions, or default.replication.factor."
)


@click.group(cls=AliasedGroup)
def tenants() -> None:
    """Give teams their own prefix, users and limits.

    \b
    Limits in the whole cluster:
      partitions.max, replication.factor.min, replication.factor.max,
      stored.bytes.max, schemas.max, retention.ms.max, retention.exempts.compacted
    Limits on each node, for all users of the tenant together:
      producer_byte_rate, consumer_byte_rate, request_percentage,
      controller_mutation_rate, connections.per.node.max,
      groups.per.node.max, transactional.ids.per.node.max
    """


@tenants.command("create")
@click.argument("name")
@click.option("--prefix", help="Name prefix of the tenant's topics, groups, transactional ids and subjects.  [default: NAME.]")
@click.option("--user", "users", metavar="NAME", multiple=True, help="A user that belongs to the tenant. Repeatable.")
@limit_option
@default_option
@as_written_option
@removal_options
@admin_option
def create_tenant(
    name: str,
    prefix: str | None,
    users: tuple[str, ...],
    limits: Pairs,
    defaults: Pairs,
    as_written: bool,
    dry_run: bool,
    yes: bool,
    admin: Admin,
) -> None:
    """Create a tenant. Existing topics with its prefix then belong to the tenant.

    \b
    quorumlog tenants create shop --user ann --limit partitions.max=100
    """
    check_tenant_users(admin, users, refuse_misspelling, as_written=as_written)
    perform = partial(admin.tenants.create, name, prefix=prefix, users=users, limits=dict(limits), defaults=dict(defaults))
    has_warned = warn_of_dependents(admin, tenant=PlannedTenantChange(name, prefix, users))
    if not confirm_action(
        f"create the tenant {name}", dry_run=dry_run, yes=yes or not has_warned, check=partial(perform, validate_only=True)
    ):
        return
    perform()
    tenant = admin.tenants.describe(name)
    say(f"created the tenant {name} with the prefix {tenant.prefix!r}")
    if topics := admin.tenants.topics(tenant):
        say(f"it owns {join_limited(topics)}; other users now need an ACL that names them")


@tenants.command("list")
@admin_option
@output_option
def list_tenants(admin: Admin, output: str) -> None:
    """List the tenants, and what they use.

    \b
    quorumlog tenants list
    """
    all_tenants = admin.tenants.all()
    rows = [_row(tenant) if output == "table" else asdict(tenant) for tenant in all_tenants]
    print_rows(rows, output, columns=("tenant", "prefix", "users", "topics", "partitions", "stored"))


@tenants.command("describe")
@click.argument("name")
@admin_option
@output_option
def describe_tenant(name: str, admin: Admin, output: str) -> None:
    """Show the users, the usage, the limits and the defaults of a tenant.

    \b
    quorumlog tenants describe shop
    """
    tenant = admin.tenants.describe(name)
    if output != "table":
        print_data(output, asdict(tenant))
        return
    lines = _row(tenant) | {"users": "; ".join(tenant.users) or "none"}
    say(*(f"{key}: {'not measured yet' if value is None else value}" for key, value in lines.items()))
    say(*(f"limit {key}: {limit_text(key, value)}" for key, value in tenant.limits.items()))
    say(*(f"default {key}: {value}" for key, value in tenant.defaults.items()))


@tenants.command("alter")
@click.argument("name")
@click.option("--add-user", "added", metavar="NAME", multiple=True, help="Add this user to the tenant.")
@click.option(
    "--remove-user", "removed", metavar="NAME", multiple=True, help="Remove this user from the tenant. The user can still log in."
)
@limit_option
@default_option
@click.option("--delete-limit", "no_limits", metavar="KEY", multiple=True, help="Remove this limit.")
@click.option("--delete-default", "no_defaults", metavar="KEY", multiple=True, help="Remove this default.")
@as_written_option
@removal_options
@admin_option
def alter_tenant(name: str, as_written: bool, dry_run: bool, yes: bool, admin: Admin, **wanted: Any) -> None:
    """Change the users, limits or defaults of a tenant. Either all changes are applied, or none.

    \b
    quorumlog tenants alter shop --add-user bob --limit retention.ms.max=30d
    """
    if not any(wanted.values()):
        raise click.UsageError("give a user, a limit or a default to change")
    check_tenant_users(admin, wanted["added"], refuse_misspelling, as_written=as_written)
    limits, defaults = (_changes(wanted[kind], wanted[f"no_{kind}"]) for kind in ("limits", "defaults"))
    removed = wanted["removed"]
    perform = partial(
        admin.tenants.alter, name, added_users=wanted["added"], removed_users=removed, limits=limits, defaults=defaults
    )
    action = f"change the tenant {name}" + (f", and remove {join_limited(removed)} from it" if removed else "")
    change = PlannedTenantChange(admin.tenants.describe(name).name, added_users=wanted["added"], removed_users=removed)
    has_warned = bool(wanted["added"] or removed) and warn_of_dependents(admin, tenant=change)
    if confirm_action(
        action, dry_run=dry_run, yes=yes or not (removed or has_warned), check=partial(perform, validate_only=True)
    ):
        perform()
        say(f"changed the tenant {name}")


@tenants.command("delete")
@click.argument("name")
@click.option("--keep-topics", is_flag=True, help="Delete the tenant even if it has topics. They stay, without limits.")
@removal_options
@admin_option
def delete_tenant(name: str, keep_topics: bool, dry_run: bool, yes: bool, admin: Admin) -> None:
    """Delete a tenant. No record, offset, schema or user is deleted.

    \b
    quorumlog tenants delete shop --keep-topics
    """
    client = admin.tenants
    tenant = client.describe(name)
    if not keep_topics and (topics := client.topics(tenant)):
        raise click.ClickException(
            f"the tenant {name} still has {join_limited(topics)}: delete its topics, or give --keep-topics"
        )
    warn_of_dependents(admin, tenant=PlannedTenantChange(name, is_deleted=True))
    if confirm_removal(f"the tenant {name}", dry_run=dry_run, yes=yes, pin=lambda: previews.of_tenant(client.describe(name))):
        client.delete(name)
        say(f"deleted the tenant {name}")
        if tenant.users:
            say(f"{join_limited(tenant.users)} can still log in, and do what the ACLs allow")


def _changes(pairs: Pairs, deleted: tuple[str, ...]) -> dict[str, str | None]:
    """Merge the keys to set and to delete into one mapping, where None deletes. Raises UsageError if a key is in both."""
    if both := dict(pairs).keys() & set(deleted):
        raise click.UsageError(f"{min(both)} cannot be both set and deleted")
    return {**dict(pairs), **dict.fromkeys(deleted)}


def _row(tenant: Tenant) -> dict[str, object]:
    """Return a tenant as a table row, with its usage next to its limits."""

    def of(used: str, key: str) -> str:
        return f"{used} of {limit_text(key, tenant.limits[key])}" if key in tenant.limits else used

    usage = tenant.usage
    return {
        "tenant": tenant.name,
        "prefix": tenant.prefix,
        "users": len(tenant.users),
        "topics": usage and usage.topics,
        "partitions": usage and of(str(usage.partitions), "partitions.max"),
        "stored": usage and of(size_text(usage.stored_bytes), "stored.bytes.max"),
    }
