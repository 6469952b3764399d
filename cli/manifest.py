"""`quorumlog apply`, `diff` and `export`: topics, queues, ACLs, quotas and schemas in one YAML file."""

from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

import click

from quorumlog.admin import Admin, AdminError, InvalidInput
from quorumlog.admin.acls import Acl, Permission
from quorumlog.admin.diagnosis.access import beyond_tenants, read_policy
from quorumlog.admin.grants import without_effect
from quorumlog.admin.manifest.applying import apply_steps
from quorumlog.admin.manifest.exporting import export_manifest
from quorumlog.admin.manifest.json_schema import json_schema
from quorumlog.admin.manifest.model import Manifest
from quorumlog.admin.manifest.planning import check_possible, plan, refusal_text, target_of, validated
from quorumlog.admin.manifest.reading.file import claims_of, read_manifest
from quorumlog.admin.manifest.steps import CREATE, DELETE, QUEUE, SCHEMA, TOPIC, ChangeAcl, Step
from quorumlog.admin.manifest.visibility import check_visible
from quorumlog.admin.wording import counted
from quorumlog.cli.dependents import warn_of_dependents
from quorumlog.cli.options import admin_option, confirm
from quorumlog.cli.output import output_option, print_data, print_result, say
from quorumlog.cli.paths import UserPath
from quorumlog.cli.progress import notify
from quorumlog.cli.registry import url_option

DIFFERENT_STATUS = 3  # 1 is an error, and 2 a wrong usage

file_argument = click.argument("file", type=UserPath(path_type=Path, readable=False))


@click.command()
@file_argument
@click.option("--delete", is_flag=True, help="Also delete what FILE claims and does not declare.")
@click.option("--dry-run", is_flag=True, help="Check and show what would happen, and change nothing.")
@click.option("--yes", is_flag=True, help="Confirm changes that delete, discard records, move keys or deny access. For scripts.")
@url_option
@admin_option
@output_option
def apply(file: Path, delete: bool, dry_run: bool, yes: bool, url: str | None, admin: Admin, output: str) -> None:
    """Create and change the topics, queues, ACLs, quotas and schemas that FILE declares. The command can be repeated.

    It validates and shows all changes before it makes the first. docs/reference/manifest.md describes the file.

    \b
    quorumlog apply quorumlog.yaml --dry-run
    quorumlog apply quorumlog.yaml --delete --yes
    """
    manifest = read_manifest(file)
    if delete and not manifest.claims.patterns:
        raise InvalidInput(manifest.located(None, "--delete needs the names that the file owns, such as `claims: [shop.*]`"))
    target = target_of(admin, url, notify)
    if delete:
        check_visible(target, manifest)
    planned = plan(target, manifest)
    kept = [] if delete else [step for step in planned if step.action == DELETE]
    steps = validated(admin, [step for step in planned if delete or step.action != DELETE])
    check_possible(manifest, steps)

    for line in _preview(manifest, steps):
        (say if output == "table" else notify)(line)
    for step in kept:
        notify(f"not in the file, and kept without --delete: {step.title}")
    _warn(admin, steps)
    result = {"file": manifest.path, "changes": _rows(steps), "kept": _rows(kept), "is_done": not dry_run}
    if dry_run:
        print_result(output, result, f"would make {counted(len(steps), 'change')}")
        return
    _confirm(steps, yes=yes)

    done: list[Step] = []
    try:
        remaining = apply_steps(target, manifest, steps, done.append)
    except AdminError:
        for step in done:
            notify(f"done: {step}")
        raise
    previewed = set(map(str, steps))
    for step in done:
        if str(step) not in previewed:
            notify(f"also done: {step}")
    if remaining:
        error = AdminError(f"{manifest.path}: the planned changes were made, but further differences appeared. Apply it again")
        raise error.with_details(_preview(manifest, remaining))
    print_result(output, result | {"changes": _rows(done)}, f"made {counted(len(done), 'change')}")


@click.command()
@file_argument
@url_option
@admin_option
@output_option
def diff(file: Path, url: str | None, admin: Admin, output: str) -> None:
    """Show how the cluster differs from FILE, including what FILE claims and does not declare. Nothing is changed.

    The exit status is 0 if they are equal, 3 if they differ, and 1 or 2 after an error.

    \b
    quorumlog diff quorumlog.yaml --output json
    """
    manifest = read_manifest(file)
    target = target_of(admin, url, notify)
    check_visible(target, manifest)
    steps = plan(target, manifest)
    result = {"file": manifest.path, "is_equal": not steps, "changes": _rows(steps)}
    print_result(output, result, *_preview(manifest, steps), counted(len(steps), "difference") if steps else "no differences")
    if steps:
        raise click.exceptions.Exit(DIFFERENT_STATUS)


def _print_json_schema(context: click.Context, _option: click.Parameter, is_given: bool) -> None:
    if is_given and not context.resilient_parsing:
        print_data("json", json_schema())
        context.exit()


@click.command()
@click.argument("names", nargs=-1, metavar="[NAME]...")
@click.option(
    "--json-schema",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_print_json_schema,
    help="Print the JSON Schema of the file instead, for editors. It needs no cluster.",
)
@url_option
@admin_option
def export(names: tuple[str, ...], url: str | None, admin: Admin) -> None:
    """Print the topics, queues, ACLs, quotas and schemas of the cluster as a file for `quorumlog apply`. It has no secrets.

    A NAME that ends with * is a prefix. With names, only those are exported, and the file claims them. The exit status is 1 if
    the file is incomplete.

    \b
    quorumlog export 'shop.*' > quorumlog.yaml
    """
    try:
        claims = claims_of(list(names))
    except InvalidInput as error:
        raise click.UsageError(str(error)) from error
    exported = export_manifest(target_of(admin, url, notify), claims)
    click.echo(exported.text.encode(), nl=False)  # as UTF-8, whatever the locale; YAML escapes control characters
    if exported.omissions:
        raise AdminError("the file is incomplete, or needs corrections:").with_details(exported.omissions)


def _preview(manifest: Manifest, steps: Sequence[Step]) -> list[str]:
    """Return a line for each step, followed by its risks or its refusal."""
    lines = []
    for step in steps:
        lines += [str(step), *(f"  {risk}" for risk in step.risks)]
        if step.refusal:
            lines.append(f"  {refusal_text(manifest, step)}")
    return lines


def _rows(steps: Sequence[Step]) -> list[dict[str, object]]:
    return [
        {
            "action": step.action,
            "kind": step.kind,
            "name": step.name,
            "line": step.line,
            "differences": [asdict(difference) for difference in step.differences],
            "risks": list(step.risks),
            "needs_confirmation": step.needs_confirmation,
            "refusal": step.refusal,
        }
        for step in steps
    ]


def _warn(admin: Admin, steps: Sequence[Step]) -> None:
    """Warn of what depends on the things that the steps delete or revoke, and of new ACLs that have no effect."""
    deleted = {kind: [step.name for step in steps if step.action == DELETE and step.kind == kind] for kind in (TOPIC, SCHEMA)}
    new_acls = _acls(steps, CREATE)
    policy = read_policy(admin) if new_acls else None
    is_open = policy is not None and policy.allow_without_acl  # then the first ACL of a resource excludes all other users
    old_acls = _acls(steps, DELETE)
    revokes = old_acls or is_open or any(acl.permission is Permission.DENY for acl in new_acls)
    if revokes or any(deleted.values()):
        warn_of_dependents(admin, topics=deleted[TOPIC], subjects=deleted[SCHEMA], acls=old_acls, new_acls=new_acls)
    for step in steps:
        if step.action == DELETE and step.kind == QUEUE:
            warn_of_dependents(admin, topics=admin.queues.check_delete(step.name), groups=[step.name], owner=step.name)
    tenant_warnings = beyond_tenants(admin, new_acls) if policy is not None and policy.is_enforced else []
    for warning in (*without_effect(new_acls, policy), *tenant_warnings):
        notify(f"warning: {warning}")


def _acls(steps: Sequence[Step], action: str) -> list[Acl]:
    return [step.request.acl for step in steps if isinstance(step.request, ChangeAcl) and step.action == action]


def _confirm(steps: Sequence[Step], *, yes: bool) -> None:
    """Ask for confirmation if a step needs it. Without a terminal and without --yes, raise ConsentNeeded."""
    if risky := [str(step) for step in steps if step.needs_confirmation]:
        question = f"Make {counted(len(steps), 'change')}, including {len(risky)} with the risks or deletions above?"
        confirm(question, yes=yes, risks=risky)
