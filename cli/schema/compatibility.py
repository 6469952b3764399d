"""`quorumlog schema compatibility`: show and change compatibility levels, and test a schema against a subject."""

from collections.abc import Sequence
from typing import Any

import click

from quorumlog.admin.schemas.directory import decoded, type_of
from quorumlog.admin.schemas.levels import INHERITED, LEVELS, change_level, own_level
from quorumlog.admin.schemas.registry import Registry, reasons_in
from quorumlog.admin.schemas.subjects import request_body, versions_of
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.output import output_option, print_data, print_row, printable
from quorumlog.cli.paths import UserFile
from quorumlog.cli.registry import registry_option
from quorumlog.cli.schema.subjects import reference_option, subject_argument, type_option, version_option


@click.group(cls=AliasedGroup)
def compatibility() -> None:
    """Show, change and test the level of compatibility.

    BACKWARD: a new schema can read data of the latest one. FORWARD: the latest schema can read data of the new one. FULL: both.
    With _TRANSITIVE, this applies to all earlier versions.
    """


@compatibility.command("describe")
@subject_argument(required=False)
@registry_option
@output_option
def get_level(subject: str | None, registry: Registry, output: str) -> None:
    """Show the compatibility level of SUBJECT, or the global level.

    \b
    quorumlog schema compatibility describe orders-value
    """
    own = own_level(registry, subject) if subject else None
    row = {"subject": subject, "level": own or registry.level(), "is_own": own is not None if subject else None}
    print_row(row, output, columns=("subject", "level", "is_own") if subject else ("level",))


@compatibility.command("alter")
@click.argument("level", type=click.Choice([*LEVELS, INHERITED], case_sensitive=False))
@subject_argument(required=False)
@registry_option
def set_level(level: str, subject: str | None, registry: Registry) -> None:
    """Set the compatibility level of SUBJECT, or the global level. With INHERITED, the global level applies to SUBJECT again.

    \b
    quorumlog schema compatibility alter FULL orders-value
    quorumlog schema compatibility alter INHERITED orders-value
    """
    if level == INHERITED and subject is None:
        raise click.UsageError("INHERITED needs a SUBJECT")
    change_level(registry, subject, level)
    click.echo(f"the level of {subject or 'all subjects without their own'} is {level}")


@compatibility.command()
@subject_argument()
@click.argument("file", type=UserFile("rb"))
@version_option
@type_option
@reference_option
@registry_option
@output_option
def test(
    subject: str,
    file: Any,
    version: str,
    schema_type: str | None,
    references: Sequence[dict[str, Any]],
    registry: Registry,
    output: str,
) -> None:
    """Test whether the schema in FILE is compatible with a version of SUBJECT. If it is not, the exit status is 1.

    \b
    quorumlog schema compatibility test orders-value order.avsc
    quorumlog schema compatibility test orders-value order.avsc --version 2

    The registry decides. `quorumlog schema check` explains more, and checks all schemas of a directory.
    """
    versions_of(registry, subject)
    body = request_body(decoded(file.name, file.read()), schema_type or type_of(file.name) or "AVRO", references)
    answer = registry.send("POST", "compatibility", "subjects", subject, "versions", version, body=body, verbose=True)
    row = {
        "subject": subject,
        "version": version,
        "is_compatible": answer["is_compatible"],
        "messages": answer.get("messages", []),
    }
    version_text = f"the latest version of {subject}" if version == "latest" else f"version {version} of {subject}"
    if output != "table":
        print_data(output, row)
    elif row["is_compatible"]:
        click.echo(f"{file.name} is compatible with {version_text}")
    if not row["is_compatible"]:
        reasons = "".join(f"\n  {printable(reason)}" for reason in reasons_in(row["messages"]))
        raise click.ClickException(f"{file.name} is not compatible with {version_text}{reasons}")
