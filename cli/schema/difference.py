"""`quorumlog schema diff`: what has changed between two versions, and whether their data can be read with the other one."""

import difflib
from typing import Any

import click

from quorumlog.admin.schemas.directory import decoded, type_of
from quorumlog.admin.schemas.registry import Registry
from quorumlog.admin.schemas.subjects import request_body, schema_text, versions_of
from quorumlog.cli.output import output_option, print_data, printable
from quorumlog.cli.paths import UserFile
from quorumlog.cli.registry import registry_option
from quorumlog.cli.schema.subjects import subject_argument

COLOURS = {"+": "green", "-": "red", "@": "cyan"}


@click.command()
@subject_argument()
@click.argument("versions", nargs=-1, type=click.IntRange(min=1), metavar="[OLD] [NEW]")
@click.option("--file", type=UserFile("rb"), help="Compare with the schema in this file instead of NEW.")
@registry_option
@output_option
def diff(subject: str, versions: tuple[int, ...], file: Any, registry: Registry, output: str) -> None:
    """Show the differences between two versions of SUBJECT: the latest two, or OLD and the latest, or OLD and NEW.

    \b
    quorumlog schema diff orders-value
    quorumlog schema diff orders-value 1 3
    quorumlog schema diff orders-value --file order.avsc
    """
    from quorumlog.admin.schemas.earlier import problems_between

    if len(versions) > (1 if file else 2):
        raise click.UsageError("give at most OLD and NEW; with --file, only OLD")
    existing = versions_of(registry, subject, with_deleted=len(versions) == 2)
    if not file and len(existing) + len(versions) < 2:
        raise click.ClickException(f"{subject} has only version {existing[0]}, so there is nothing to compare")
    old_number, new_number = _versions_to_compare(versions, existing, with_file=file is not None)
    old = registry.get("subjects", subject, "versions", old_number, deleted=True)
    if file:
        new_name = file.name
        new = request_body(decoded(file.name, file.read()), type_of(file.name) or "AVRO", old.get("references", ()))
    else:
        new_name = f"version {new_number}"
        new = registry.get("subjects", subject, "versions", new_number, deleted=True)
    old_lines = schema_text(old).splitlines()
    new_lines = schema_text(new).splitlines()
    lines = list(difflib.unified_diff(old_lines, new_lines, f"version {old_number}", new_name, lineterm=""))
    backward_problems, forward_problems = problems_between(registry, subject, old, new)
    if output != "table":
        problems = {
            "new_reads_old": [problem.text for problem in backward_problems],
            "old_reads_new": [problem.text for problem in forward_problems],
        }
        print_data(output, {"subject": subject, "old": old_number, "new": new_name, "diff": lines, "problems": problems})
        return
    _print(lines or ["there is no difference"])
    if not backward_problems:
        click.echo(f"{new_name} can read data of version {old_number}")
    if not forward_problems:
        click.echo(f"version {old_number} can read data of {new_name}")
    for problem in (*backward_problems, *forward_problems):
        click.echo(f"{new_name}: {printable(problem.text)}")


def _versions_to_compare(versions: tuple[int, ...], existing: list[int], *, with_file: bool) -> tuple[int, int]:
    """Return the numbers of the old and the new version to compare. Those that the user omitted default to the latest ones."""
    if len(versions) == 2:
        return versions[0], versions[1]
    return versions[0] if versions else existing[-1 if with_file else -2], existing[-1]


def _print(lines: list[str]) -> None:
    """Print the lines of a unified diff in colour."""
    from rich.console import Console
    from rich.text import Text

    console = Console(highlight=False, soft_wrap=True)
    for line in lines:
        is_head = line.startswith(("+++", "---"))
        console.print(Text(printable(line), "bold" if is_head else COLOURS.get(line[:1], "")))
