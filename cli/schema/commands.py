"""`quorumlog schema`: the group, and the commands for one subject."""

import sys
from collections.abc import Sequence
from functools import partial
from typing import Any

import click

from quorumlog.admin import Admin, Servers, previews
from quorumlog.admin.schemas.deletion import perform_deletion, plan_deletion
from quorumlog.admin.schemas.directory import decoded, type_of
from quorumlog.admin.schemas.registry import Registry, each
from quorumlog.admin.schemas.subjects import register_version, request_body, schema_text, versions_of
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.dependents import warn_of_dependents
from quorumlog.cli.options import bootstrap_option, confirm_removal, removal_options
from quorumlog.cli.output import output_option, print_data, print_result, print_rows, printable
from quorumlog.cli.paths import UserFile
from quorumlog.cli.progress import notify
from quorumlog.cli.registry import registry_of, registry_option, url_option
from quorumlog.cli.schema.check import check, lint
from quorumlog.cli.schema.compatibility import compatibility
from quorumlog.cli.schema.difference import diff
from quorumlog.cli.schema.subjects import reference_option, subject_argument, type_option, version_option
from quorumlog.cli.schema.transfer import export, import_schemas


@click.group(cls=AliasedGroup)
def schema() -> None:
    """Register, compare and check schemas, in the registry of the cluster or in any other with Confluent's API.

    Without --registry, the registry is that of the cluster's nodes.
    """


for _command in (check, compatibility, diff, export, import_schemas, lint):
    schema.add_command(_command)


@schema.command("list")
@click.argument("prefix", default="")
@click.option("--deleted", is_flag=True, help="Include deleted subjects and versions that can still be read.")
@registry_option
@output_option
def list_subjects(prefix: str, deleted: bool, registry: Registry, output: str) -> None:
    """List the subjects whose names begin with PREFIX, with their versions and the latest schema.

    \b
    quorumlog schema list
    quorumlog schema list orders --deleted
    """
    names = [name for name in registry.subjects(with_deleted=deleted) if name.startswith(prefix)]
    rows = [row for row in each(names, lambda name: _row(registry, name, with_deleted=deleted)) if row is not None]
    print_rows(rows, output, columns=("subject", "versions", *(("deleted",) if deleted else ()), "id", "type"))


def _row(registry: Registry, subject: str, *, with_deleted: bool) -> dict[str, Any] | None:
    """Return a subject's row for `schema list`, or None if the subject was deleted since it was listed."""
    live_versions = registry.versions(subject)
    all_versions = registry.versions(subject, with_deleted=True) if with_deleted else live_versions
    if not all_versions:
        return None
    latest = registry.get("subjects", subject, "versions", all_versions[-1], deleted=with_deleted)
    deleted = {"deleted": [number for number in all_versions if number not in live_versions]} if with_deleted else {}
    return {
        "subject": subject,
        "versions": live_versions,
        **deleted,
        "id": latest["id"],
        "type": latest.get("schemaType") or "AVRO",
    }


@schema.command("describe")
@subject_argument(required=False)
@version_option
@click.option("--id", "schema_id", type=click.IntRange(min=0), help="The schema with this id, which records contain.")
@registry_option
@output_option
def get(subject: str | None, version: str, schema_id: int | None, registry: Registry, output: str) -> None:
    """Print a schema: the latest one of SUBJECT, another version, or the one with an id. JSON and YAML have all its properties.

    \b
    quorumlog schema describe orders-value > orders-value.avsc
    quorumlog schema describe --id 7
    """
    if (subject is None) == (schema_id is None):
        raise click.UsageError("give a SUBJECT or --id")
    if schema_id is not None:
        registered = {"id": schema_id} | registry.get("schemas", "ids", schema_id)
    else:
        assert subject is not None
        versions_of(registry, subject, with_deleted=version != "latest")
        registered = registry.get("subjects", subject, "versions", version, deleted=version != "latest")
    if output == "table":
        text = schema_text(registered)
        click.echo("\n".join(map(printable, text.split("\n"))) if sys.stdout.isatty() else text)
    else:
        print_data(output, registered)


@schema.command()
@subject_argument()
@click.argument("file", type=UserFile("rb"))
@type_option
@reference_option
@click.option("--normalize", is_flag=True, help="Treat schemas that differ only in their formatting as the same schema.")
@registry_option
@output_option
def register(
    subject: str,
    file: Any,
    schema_type: str | None,
    references: Sequence[dict[str, Any]],
    normalize: bool,
    registry: Registry,
    output: str,
) -> None:
    """Register the schema in FILE as the next version of SUBJECT, and print its id. `-` is the standard input.

    \b
    quorumlog schema register orders-value order.avsc
    quorumlog schema register orders-value order.proto --reference customer.proto=customers-value:2

    A schema that the subject has already gets no new version. See `quorumlog schema import` for all schemas of a directory.
    """
    body = request_body(decoded(file.name, file.read()), schema_type or type_of(file.name) or "AVRO", references)
    version, schema_id = register_version(registry, subject, body, normalize=normalize)
    print_result(
        output, {"subject": subject, "version": version, "id": schema_id}, f"{subject} version {version} has the id {schema_id}"
    )


@schema.command()
@subject_argument()
@click.option("--version", type=click.IntRange(min=1), help="Only this version. [default: all]")
@click.option("--permanent", is_flag=True, help="Delete permanently. Records with the ids of these schemas become unreadable.")
@removal_options
@url_option
@bootstrap_option
def delete(
    subject: str, version: int | None, permanent: bool, dry_run: bool, yes: bool, url: str | None, bootstrap_servers: Servers
) -> None:
    """Delete SUBJECT, or one of its versions. Its schemas can still be read by their ids, unless you give --permanent.

    \b
    quorumlog schema delete orders-value --dry-run
    quorumlog schema delete orders-value --version 3 --permanent
    """
    registry = registry_of(url, bootstrap_servers)
    read_plan = partial(plan_deletion, registry, subject, version, permanent=permanent)
    plan = read_plan()
    if url is None:
        with Admin(bootstrap_servers) as admin:
            warn_of_dependents(admin, subjects=[subject])
    else:
        notify("not checked: captures, topics, tenants (a registry that is given by its URL may belong to another cluster)")
    if confirm_removal(str(plan), dry_run=dry_run, yes=yes, pin=lambda: previews.of_schemas(read_plan())):
        perform_deletion(registry, plan)
        click.echo(f"deleted {plan}")
