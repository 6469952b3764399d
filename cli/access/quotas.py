"""`quorumlog quotas`: how much users, clients and addresses may use."""

from collections.abc import Mapping
from typing import Any

import click

from quorumlog.admin import Admin
from quorumlog.admin.diagnosis import spelling
from quorumlog.admin.quotas import EACH, KEYS, TYPES, Entity, Limit, Quotas, as_node_knows, value_of
from quorumlog.cli.access.spelling import as_written_option, refuse_misspelling
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.options import admin_option, click_type_from, confirm_removal, parse_key_value, removal_options
from quorumlog.cli.output import output_option, print_rows, printable


def entity_options(command: Any) -> Any:
    """Add the options that select a quota entity to a command: --user, --client-id, --ip, and a --...-default for each."""
    for kind in reversed(TYPES):
        words = {"user": "user", "client-id": "client id", "ip": "address"}[kind]
        command = click.option(
            f"--{kind}-default", is_flag=True, help=f"Select the default, which applies to each {words} without its own quota."
        )(command)
        command = click.option(
            f"--{kind}", metavar="NAME" if kind != "ip" else "ADDRESS", help=f"Select the quotas of this {words}."
        )(command)
    return command


def entity_of(options: Mapping[str, Any]) -> Entity:
    """Return the quota entity (user, client id or address) that the `entity_options` select.

    A name of None means the default entity. Raises UsageError if the options conflict.
    """
    entity: dict[str, str | None] = {}
    for kind in TYPES:
        name = options[kind.replace("-", "_")]
        is_default = options[f"{kind.replace('-', '_')}_default"]
        if name is not None and is_default:
            raise click.UsageError(f"give --{kind} or --{kind}-default, not both")
        if name is not None or is_default:
            entity[kind] = name
    if "ip" in entity and len(entity) > 1:
        raise click.UsageError("an address has quotas of its own: give --ip without --user and --client-id")
    return entity


@click_type_from
def limit_of(text: str) -> tuple[str, float]:
    """Parse a quota such as producer_byte_rate=10MB/s or request_percentage=50 into its key and its numeric value."""
    key, value = parse_key_value(text)
    return key, value_of(key, value)


@click.group(cls=AliasedGroup)
def quotas() -> None:
    """Show and change how much users, clients and addresses may use.

    A quota applies to each node separately. KEY is producer_byte_rate or consumer_byte_rate (bytes per second),
    request_percentage (of one CPU), controller_mutation_rate (partitions created or deleted per second), or for
    an --ip connection_creation_rate (connections per second).
    """


@quotas.command("list")
@entity_options
@admin_option
@output_option
def list_quotas(admin: Admin, output: str, **options: Any) -> None:
    """List the quotas, all or those of an entity.

    \b
    quorumlog quotas list --user alice
    """
    client = admin.quotas
    rows = [_row(limit) for limit in client.describe(_stored(client, entity_of(options), is_strict=False))]
    print_rows(rows, output, columns=(*TYPES, "quota", "value"))


@quotas.command("alter")
@click.argument("limits", metavar="KEY=VALUE...", nargs=-1, required=True, type=limit_of)
@entity_options
@as_written_option
@admin_option
def set_quotas(limits: tuple[tuple[str, float], ...], as_written: bool, admin: Admin, **options: Any) -> None:
    """Set quotas of an entity: quorumlog quotas alter --user alice producer_byte_rate=10MB/s"""
    entity = _required_entity(options)
    if not as_written:
        entity = as_node_knows(entity)
        refuse_misspelling(spelling.of_quota_entity(entity))
    admin.quotas.alter(entity, dict(limits))
    click.echo(f"{_title(entity)}: {', '.join(f'{key} {value:.15g}' for key, value in limits)}")


@quotas.command("delete")
@click.argument("keys", metavar="[KEY]...", nargs=-1, type=click.Choice(KEYS))
@entity_options
@removal_options
@admin_option
def delete_quotas(keys: tuple[str, ...], dry_run: bool, yes: bool, admin: Admin, **options: Any) -> None:
    """Delete quotas of an entity, all if no KEY is given.

    \b
    quorumlog quotas delete --user alice producer_byte_rate
    """
    client = admin.quotas
    entity = _stored(client, _required_entity(options), is_strict=True)
    existing_keys = [limit.key for limit in client.describe(entity, strict=True)]
    if missing := [key for key in keys or existing_keys[:1] or ("quota",) if key not in existing_keys]:
        raise click.ClickException(f"{_title(entity)} has no {missing[0]}")
    if confirm_removal(f"{', '.join(keys or existing_keys)} of {_title(entity)}", dry_run=dry_run, yes=yes):
        client.alter(entity, dict.fromkeys(keys or existing_keys))
        click.echo(f"{_title(entity)}: deleted {', '.join(keys or existing_keys)}")


def _required_entity(options: Mapping[str, Any]) -> Entity:
    """Return the quota entity that the options select. Raises UsageError if they select none."""
    entity = entity_of(options)
    if not entity:
        raise click.UsageError("give --user, --client-id or --ip, or the option for the default of one of them")
    return entity


def _stored(client: Quotas, entity: Entity, *, is_strict: bool) -> Entity:
    """Return the entity in the spelling under which its quotas are stored.

    That is the spelling that nodes use, unless quotas exist under the name as written: those must stay removable.
    """
    normalized = as_node_knows(entity)
    return entity if normalized == entity or client.describe(entity, strict=is_strict) else normalized


def _row(limit: Limit) -> dict[str, Any]:
    """Return one quota as a row of output."""
    names = {kind: (limit.entity[kind] or EACH) if kind in limit.entity else None for kind in TYPES}
    return {**names, "quota": limit.key, "value": int(limit.value) if limit.value.is_integer() else limit.value}


def _title(entity: Entity) -> str:
    """Return a quota entity as text for messages, such as "user alice, client-id shop"."""
    return printable(", ".join(f"{kind} {name or EACH}" for kind, name in entity.items()))
