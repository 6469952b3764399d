"""Compares the schemas of a manifest with those of a registry. It changes nothing."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import Any

from quorumlog.admin.schemas.checking import BAD, NEW, UNCHANGED, Outcome, check, with_levels
from quorumlog.admin.schemas.directory import Directory, SchemaFile, in_order
from quorumlog.admin.schemas.earlier import of_registry, opinion_of
from quorumlog.admin.schemas.importing import IMPORT, version_of
from quorumlog.admin.schemas.registry import Refusal, Registry, each
from quorumlog.admin.schemas.subjects import referring, request_body, schema_text
from quorumlog.admin.wording import join_limited

from .model import Manifest
from .reading.schemas import problems_text
from .steps import CHANGE, CREATE, DELETE, SCHEMA, DeleteSubject, Difference, RegisterSchema, SetCompatibility, Step

Body = Mapping[str, Any]  # one version of a subject, as the registry describes it

READ_ONLY = ("READONLY", "READONLY_OVERRIDE")


def compare_schemas(registry: Registry, manifest: Manifest) -> list[Step]:
    """Return the steps for the declared subjects, and the deletions of the other claimed ones. Raises AdminError."""
    subjects = list(manifest.schemas)
    latest = dict(zip(subjects, each(subjects, partial(latest_version, registry)), strict=True))
    level_steps = dict(zip(subjects, each(subjects, partial(_level_step, registry, manifest)), strict=True))
    differing = [subject for subject in subjects if not _is_latest(manifest.schemas[subject].file, latest[subject])]
    outcomes = _checked(registry, manifest, differing)
    steps = []
    for subject, declared in manifest.schemas.items():
        if level_step := level_steps[subject]:  # first, because the new schema was checked with the new level
            steps.append(level_step)
        outcome = outcomes.get(subject)
        body = latest[subject]
        if outcome is None:
            continue
        if outcome.status == UNCHANGED:
            steps += _return_to_earlier(registry, declared.file, declared.line, body)
            continue
        is_new = body is None or outcome.status == NEW
        differences = [] if body is None else [Difference("schema", f"version {body['version']}", "a new version")]
        refusal = f"the schema is {outcome.status}: {problems_text(outcome)}" if outcome.status in BAD else None
        action = CREATE if is_new else CHANGE
        steps.append(Step(action, SCHEMA, subject, declared.line, RegisterSchema(declared.file), differences, refusal=refusal))
    return each([*steps, *_undeclared(registry, manifest)], partial(_refused_by_mode, registry))


def _return_to_earlier(registry: Registry, file: SchemaFile, line: int | None, latest: Body | None) -> list[Step]:
    """Return a list with a refused step if a registered schema is not its subject's latest, and otherwise an empty one.

    A registry does not add a version for a schema that the subject has.
    """
    number = version_of(registry, file)
    if latest is None or number is None or number == latest["version"]:
        return []
    refusal = (
        f"the file has its version {number}, which cannot become the latest again. Declare the latest one, or delete each later "
        f"one, as with `quorumlog schema delete {file.subject} --version {latest['version']}`"
    )
    difference = Difference("schema", f"version {latest['version']}", f"version {number}")
    return [Step(CHANGE, SCHEMA, file.subject, line, RegisterSchema(file), [difference], refusal=refusal)]


def _level_step(registry: Registry, manifest: Manifest, subject: str) -> Step | None:
    """Return the step that gives a subject its declared compatibility level, or None if it has that."""
    declared = manifest.schemas[subject]
    current, default = levels_of(registry, subject)
    wanted = declared.compatibility or default
    if wanted == current:
        return None
    return Step(CHANGE, SCHEMA, subject, declared.line, SetCompatibility(wanted), [Difference("compatibility", current, wanted)])


def levels_of(registry: Registry, subject: str) -> tuple[str | None, str | None]:
    """Return the subject's own compatibility level, and the one that it gets if a file states none. None is no own level.

    A registry removes a level only together with the subject's other configuration, such as an alias or rules for encryption.
    So a subject that has any gets the global level as its own.
    """
    config = dict(registry.find("config", subject) or {})
    level = config.pop("compatibilityLevel", None)
    has_other_configuration = any(value is not None for value in config.values())
    return level, registry.level() if level and has_other_configuration else None


def _refused_by_mode(registry: Registry, step: Step) -> Step:
    """Return the step, with a refusal if the mode of its subject forbids it."""
    try:
        mode = registry.get("mode", step.name, defaultToGlobal=True)["mode"]
    except Refusal:  # some registries have no modes, or show them only to administrators
        return step
    if mode in READ_ONLY or (mode == IMPORT and isinstance(step.request, RegisterSchema)):
        return replace(step, refusal=step.refusal or f"the registry has the mode {mode} for it")
    return step


def latest_version(registry: Registry, subject: str) -> Body | None:
    """Return the latest version of a subject, or None if it has none."""
    body: Body | None = registry.find("subjects", subject, "versions", "latest")
    return body


def references_of(body: Body) -> dict[str, str]:
    """Return the subject for each name that a registered schema uses."""
    return {reference["name"]: reference["subject"] for reference in body.get("references") or ()}


def _is_latest(file: SchemaFile, body: Body | None) -> bool:
    """Return whether a schema is the subject's latest version, whichever versions of other subjects that refers to."""
    return (
        body is not None
        and (body.get("schemaType") or "AVRO") == file.type
        and references_of(body) == file.references
        and schema_text(body) == schema_text(request_body(file.text, file.type))
    )


def _checked(registry: Registry, manifest: Manifest, subjects: list[str]) -> dict[str, Outcome]:
    """Check the schemas of these subjects against the registry's versions, at the levels that the subjects will have."""
    if not subjects:
        return {}
    directory = Directory(tuple(manifest.schemas[subject].file for subject in subjects))
    global_level = registry.level()
    wanted = {subject: manifest.schemas[subject].compatibility or global_level for subject in subjects}
    earlier, levels = of_registry(registry, directory, wanted)
    new_levels = {subject: level for subject, level in wanted.items() if level != levels[subject]}
    outcomes = check(directory, with_levels(earlier, new_levels), partial(opinion_of, registry), unjudged=new_levels)
    return {outcome.subject: outcome for outcome in outcomes}


def _undeclared(registry: Registry, manifest: Manifest) -> Iterator[Step]:
    """Yield the deletions of the claimed subjects that the file does not declare, each after those that refer to it."""
    claims = manifest.claims_in("schemas")
    existing = registry.subjects() if claims.patterns else []
    doomed = [subject for subject in existing if subject not in manifest.schemas and claims.has_name(subject)]
    users = {subject: {user for user, _ in referring(registry, subject, registry.versions(subject))} for subject in doomed}
    for subject, declared in manifest.schemas.items():
        for used in users.keys() & declared.file.references.values():
            users[used].add(subject)
    for subject in in_order({subject: sorted(users[subject] & users.keys() - {subject}) for subject in doomed}):
        staying = sorted(users[subject] - users.keys())
        refusal = f"other subjects refer to it: {join_limited(staying)}. Declare it in the file" if staying else None
        yield Step(DELETE, SCHEMA, subject, None, DeleteSubject(), refusal=refusal)
