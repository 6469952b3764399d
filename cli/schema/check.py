"""`quorumlog schema check` and `lint`: checks for CI. Their exit status is 1 if a schema must not be merged as it is."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from quorumlog.admin.schemas.directory import Directory, Files, files_in, read_directory
from quorumlog.admin.schemas.levels import LEVELS
from quorumlog.admin.schemas.rules import RULES
from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.paths import UserPath
from quorumlog.cli.progress import notify
from quorumlog.cli.registry import registry_of, url_option

if TYPE_CHECKING:
    from quorumlog.admin.schemas.checking import Outcome
    from quorumlog.admin.schemas.registry import Registry

FORMATS = ("text", "json", "sarif", "junit")
directory_argument = click.argument("directory", type=UserPath(exists=True, file_okay=False, path_type=Path), metavar="DIR")
report_option = click.option(
    "--output", type=click.Choice(FORMATS), default="text", show_default=True, help="Format of the report."
)


@click.command()
@directory_argument
@click.option(
    "--against",
    metavar="URL|REVISION",
    help="Compare with this registry, or with this git commit, branch or tag. [default: the registry]",
)
@click.option(
    "--compatibility",
    "level",
    type=click.Choice(LEVELS, case_sensitive=False),
    help="The compatibility level to check for all subjects. [default: the levels in the registry or in schemas.yaml]",
)
@report_option
@url_option
@bootstrap_option
def check(
    directory: Path, against: str | None, level: str | None, output: str, url: str | None, bootstrap_servers: Servers
) -> None:
    """Check whether the schemas in DIR are valid, and compatible with those in a registry or in git. Nothing is changed.

    \b
    quorumlog schema check schemas --against origin/main
    quorumlog schema check schemas --against https://registry.example --output sarif > schemas.sarif

    The file orders-value.avsc is a schema of the subject orders-value: .avsc is Avro, .proto Protobuf, .json JSON Schema. The
    file schemas.yaml in DIR can say more: see docs/operations/check-schemas.md. A comparison with git needs no registry. The exit
    status is 1 if a schema is invalid or incompatible.
    """
    contents = read_schema_files(directory, files_of(directory))
    if against is None or against.startswith(("http://", "https://")):
        outcomes = check_with_registry(registry_of(against or url, bootstrap_servers), contents, level)
    else:
        outcomes = _check_with_git(directory, against, contents, level)
    report_and_exit(outcomes, directory, output)


def check_with_registry(registry: "Registry", found: Directory, level: str | None = None) -> "list[Outcome]":
    """Check a directory's schemas for compatibility with those in the registry, and return an outcome for each.

    `level` applies to all subjects. Without it, the levels in `schemas.yaml` apply, and otherwise those of the registry.
    """
    from quorumlog.admin.schemas.checking import check as check_all
    from quorumlog.admin.schemas.checking import with_levels
    from quorumlog.admin.schemas.earlier import of_registry, opinion_of

    wanted = dict.fromkeys((schema.subject for schema in found.schemas), level) if level else found.levels
    state, levels = of_registry(registry, found, wanted)
    overrides = {subject: level for subject, level in wanted.items() if subject and level != levels.get(subject)}
    return check_all(
        found, with_levels(state, overrides), lambda subject, schema: opinion_of(registry, subject, schema), overrides
    )


def _check_with_git(directory: Path, revision: str, contents: Directory, level: str | None) -> "list[Outcome]":
    """Check a directory's schemas for compatibility with the same directory at a git revision."""
    from quorumlog.admin.schemas.checking import check as check_all
    from quorumlog.admin.schemas.checking import of_directory, with_levels
    from quorumlog.admin.schemas.revision import files_at

    if revision.startswith("-"):
        raise click.UsageError(f"{revision!r} is not a git revision")
    state = of_directory(read_directory(files_at(directory, revision)))
    state = with_levels(state, dict.fromkeys(("", *contents.levels), level) if level else contents.levels)
    return check_all(contents, state, called=lambda _number: f"the schema in {revision}")


@click.command()
@directory_argument
@click.option("--ignore", "ignored", type=click.Choice(list(RULES)), multiple=True, help="Leave this rule out. Repeatable.")
@click.option("--strict", is_flag=True, help="Exit with status 1 for warnings, too.")
@report_option
def lint(directory: Path, ignored: Sequence[str], strict: bool, output: str) -> None:
    """Find invalid schemas in DIR, and valid ones that cause trouble when they change. No registry is needed.

    \b
    quorumlog schema lint schemas
    quorumlog schema lint schemas --strict --ignore NO_DIALECT

    The exit status is 1 if a schema is invalid.
    """
    from quorumlog.admin.schemas.linting import lint as lint_all

    outcomes = lint_all(read_schema_files(directory, files_of(directory)), ignored)
    report_and_exit(outcomes, directory, output, strict=strict)


def files_of(directory: Path) -> Files:
    """Return the schema files in a directory, and name the skipped files and folders on stderr."""
    skipped = list[str]()
    files = files_in(directory, skipped.append)
    for path in skipped:
        reason = (
            "the folder is not searched" if path.endswith("/") else "it is hidden, or does not end with .avsc, .proto or .json"
        )
        notify(f"skipped {directory / path}: {reason}")
    return files


def read_schema_files(directory: Path, files: Files) -> Directory:
    """Parse the files of a directory into its schemas and their settings. Raises ClickException if there are no schemas."""
    contents = read_directory(files)
    if not contents.schemas and not contents.mapping["subjects"]:
        raise click.ClickException(f"there are no schemas in {directory}: files that end with .avsc, .proto or .json")
    return contents


def report_and_exit(outcomes: "Sequence[Outcome]", directory: Path, output: str, *, strict: bool = False) -> None:
    """Print the report and the summary, and exit with status 1 if a schema failed or, with `strict`, has a warning."""
    from quorumlog.cli.schema.reports import is_bad, report, summary

    if text := report(outcomes, directory, output):
        click.echo(text)
    click.echo(summary(outcomes), err=True)
    if any(is_bad(outcome) or (strict and outcome.problems) for outcome in outcomes):
        raise click.exceptions.Exit(1)
