"""The schema registry: subjects, versions, differences and compatibility. Schemas are always passed as text."""

import difflib
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, Any, Literal

from fastapi import APIRouter, Query
from pydantic import Field

from quorumlog.admin import InvalidInput, NotFound, previews
from quorumlog.admin.schemas.deletion import Deletion, perform_deletion, plan_deletion
from quorumlog.admin.schemas.directory import FILE_BYTES_MAX
from quorumlog.admin.schemas.levels import change_level, own_level
from quorumlog.admin.schemas.registry import Registry
from quorumlog.admin.schemas.subjects import referring, register_version, request_body, schema_text, versions_of
from quorumlog.admin.wording import join_limited

from .common import Body, Viewing, changes_nothing
from .registry import Schemas

router = APIRouter(tags=["Schemas"])

NUMBER_MAX = 2**31 - 1
LATEST_AGE_S = 15.0  # the list of the latest versions has the text of each one
REFERENCES_MAX = 1_000
ALL_CONTEXTS = ":*:"
DIFF_LINES_MAX = 20_000  # of both versions; comparing more takes too long

Subject = Annotated[str, Query(min_length=1)]
Number = Annotated[int, Query(ge=1, le=NUMBER_MAX)]
OptionalNumber = Annotated[int | None, Query(ge=1, le=NUMBER_MAX)]


@dataclass(frozen=True, slots=True)
class SubjectRow:
    """A subject in the list of subjects.

    `version`, `id` and `type` are those of the latest version; null if the registry does not list them.
    """

    subject: str
    is_deleted: bool
    version: int | None
    id: int | None
    type: str | None


@dataclass(frozen=True, slots=True)
class Subjects:
    registry: str
    level: str
    subjects: list[SubjectRow]


@dataclass(frozen=True, slots=True)
class SubjectVersion:
    subject: str
    version: int


@dataclass(frozen=True, slots=True)
class SchemaReference:
    """A reference to another schema. `name` is the name by which the referring schema uses it."""

    name: Annotated[str, Field(min_length=1)]
    subject: Annotated[str, Field(min_length=1)]
    version: Annotated[int, Field(ge=1, le=NUMBER_MAX)]


@dataclass(frozen=True, slots=True)
class SchemaVersion:
    """One version of a subject, with its schema text and references.

    `versions` lists all versions of the subject. Those that are also in `deleted` can still be read.
    """

    subject: str
    version: int
    id: int
    type: str
    text: str
    references: list[SchemaReference]
    referenced_by: list[SubjectVersion]
    versions: list[int]
    deleted: list[int]
    level: str
    is_own_level: bool


@dataclass(frozen=True, slots=True)
class DiffLine:
    """One line of a schema diff.

    `old` and `new` are its line numbers in the two versions. One of them is null if the line was added or removed.
    """

    old: int | None
    new: int | None
    text: str


@dataclass(frozen=True, slots=True)
class SchemaProblem:
    text: str
    line: int | None


@dataclass(frozen=True, slots=True)
class SchemaDiff:
    """The differences between two versions of a schema, and their compatibility.

    `new_reads_old` is what prevents the new version from reading data of the old one; `old_reads_new` is the reverse.
    """

    lines: list[DiffLine]
    new_reads_old: list[SchemaProblem]
    old_reads_new: list[SchemaProblem]


@dataclass(frozen=True, slots=True)
class SchemaCheck:
    """The result of a compatibility check. `status` is new, unchanged, compatible, incompatible or invalid."""

    status: str
    level: str
    problems: list[SchemaProblem]


@dataclass(frozen=True, slots=True)
class RegisteredSchema:
    subject: str
    version: int
    id: int


@dataclass(frozen=True, slots=True)
class SchemaDeletion:
    """The versions that a deletion would delete. The registry refuses it while `referenced_by` has undeleted versions."""

    versions: list[RegisteredSchema]
    referenced_by: list[SubjectVersion]


class NewSchema(Body):
    subject: Annotated[str, Field(min_length=1)]
    type: Literal["AVRO", "PROTOBUF", "JSON"] = "AVRO"
    text: Annotated[str, Field(max_length=FILE_BYTES_MAX)]
    references: Annotated[tuple[SchemaReference, ...], Field(max_length=REFERENCES_MAX)] = ()

    def for_registry(self) -> dict[str, Any]:
        if not self.text.strip():
            raise InvalidInput("the schema is empty")
        return request_body(self.text.removeprefix("\ufeff"), self.type, self.model_dump()["references"])


class NewLevel(Body):
    """A compatibility level to set for a subject. Without `subject`, it is the registry's general level."""

    subject: Annotated[str | None, Field(min_length=1)] = None
    level: Literal[
        "BACKWARD", "FORWARD", "FULL", "BACKWARD_TRANSITIVE", "FORWARD_TRANSITIVE", "FULL_TRANSITIVE", "NONE", "INHERITED"
    ]


@router.get("/schemas")
def list_subjects(viewer: Viewing, registry: Schemas) -> Subjects:
    """List the subjects with their latest versions, and the deleted ones that can still be read."""
    living = set(registry.subjects())
    latest = viewer.cache("latest schemas", LATEST_AGE_S, lambda: _latest(registry, living))
    rows = [
        (latest.get(name) if name in living else None) or SubjectRow(name, name not in living, None, None, None)
        for name in registry.subjects(with_deleted=True)
    ]
    return Subjects(str(registry), registry.level(), rows)


@router.get("/schema")
def describe_schema(registry: Schemas, subject: Subject, version: OptionalNumber = None) -> SchemaVersion:
    """Describe one version of a subject, or the latest one."""
    every = versions_of(registry, subject, with_deleted=True)
    living = registry.versions(subject)
    number = version or (living or every)[-1]
    schema = _version(registry, subject, number, every)
    own = own_level(registry, subject)
    return SchemaVersion(
        subject=subject,
        version=number,
        id=schema["id"],
        type=schema.get("schemaType") or "AVRO",
        text=schema_text(schema),
        references=[
            SchemaReference(reference["name"], reference["subject"], reference["version"])
            for reference in schema.get("references") or ()
        ],
        referenced_by=_referring(registry, subject, [number] if number in living else []),
        versions=every,
        deleted=[candidate for candidate in every if candidate not in living],
        level=own or registry.level(subject),
        is_own_level=own is not None,
    )


@router.get("/schema/diff")
def compare_versions(registry: Schemas, subject: Subject, old: Number, new: Number) -> SchemaDiff:
    """Compare two versions line by line, and say whether each one can read data of the other."""
    from quorumlog.admin.schemas.earlier import problems_between  # the parsers of all formats are large

    every = versions_of(registry, subject, with_deleted=True)
    before, after = (_version(registry, subject, number, every) for number in (old, new))
    lines = _differences(schema_text(before).split("\n"), schema_text(after).split("\n"))
    reads_old, is_read = problems_between(registry, subject, before, after)
    return SchemaDiff(lines, *([SchemaProblem(problem.text, None) for problem in problems] for problems in (reads_old, is_read)))


@router.post("/schemas/check")
@changes_nothing
def check_new_schema(registry: Schemas, wanted: NewSchema) -> SchemaCheck:
    """Say whether a schema may be the next version of a subject, and if not, why."""
    from quorumlog.admin.schemas.earlier import check_body

    outcome = check_body(registry, wanted.subject, wanted.for_registry())
    problems = [SchemaProblem(problem.text, problem.line) for problem in outcome.problems]
    return SchemaCheck(outcome.status, registry.level(wanted.subject), problems)


@router.post("/schemas")
def register_schema(registry: Schemas, wanted: NewSchema) -> RegisteredSchema:
    """Register a schema as the next version of a subject, unless the subject has it already."""
    return RegisteredSchema(wanted.subject, *register_version(registry, wanted.subject, wanted.for_registry()))


@router.put("/schemas/level")
def set_level(registry: Schemas, wanted: NewLevel) -> None:
    """Set the level of compatibility of a subject, or the general one."""
    change_level(registry, wanted.subject, wanted.level)


@router.get("/schema/deletion")
def preview_deletion(
    registry: Schemas, subject: Subject, version: OptionalNumber = None, permanent: bool = False
) -> SchemaDeletion:
    """List what a deletion would delete, and the schemas that refer to it."""
    plan = plan_deletion(registry, subject, version, permanent=permanent)
    living = set(registry.versions(subject))
    return SchemaDeletion(_deleted(plan), _referring(registry, subject, [number for number in plan.ids if number in living]))


@router.delete("/schema")
def delete_schema(
    registry: Schemas, subject: Subject, version: OptionalNumber = None, permanent: bool = False, last: OptionalNumber = None
) -> list[RegisteredSchema]:
    """Delete a subject or one version; with the `last` version of a preview, only if that is still the last one."""
    plan = plan_deletion(registry, subject, version, permanent=permanent)
    previews.of_schemas(plan).require(None if last is None else str(last))
    perform_deletion(registry, plan)
    return _deleted(plan)


def _latest(registry: Registry, subjects: set[str]) -> dict[str, SubjectRow]:
    has_contexts = any(name.startswith(":.") for name in subjects)  # a registry without them does not know the wildcard
    # Not every registry has this list.
    schemas = registry.find("schemas", latestOnly=True, subjectPrefix=has_contexts and ALL_CONTEXTS) or ()
    return {
        schema["subject"]: SubjectRow(
            schema["subject"], False, schema["version"], schema["id"], schema.get("schemaType") or "AVRO"
        )
        for schema in schemas
    }


def _version(registry: Registry, subject: str, number: int, versions: list[int]) -> Mapping[str, Any]:
    if number not in versions:
        raise NotFound(f"{subject} has no version {number}; it has {join_limited(versions)}")
    return dict(registry.get("subjects", subject, "versions", number, deleted=True))


def _referring(registry: Registry, subject: str, versions: list[int]) -> list[SubjectVersion]:
    return [SubjectVersion(*referrer) for referrer in referring(registry, subject, versions)]


def _deleted(plan: Deletion) -> list[RegisteredSchema]:
    return [RegisteredSchema(plan.subject, number, schema_id) for number, schema_id in plan.ids.items()]


def _differences(old: list[str], new: list[str]) -> list[DiffLine]:
    if len(old) + len(new) > DIFF_LINES_MAX:
        raise InvalidInput(
            f"the versions have more than {DIFF_LINES_MAX:,} lines; compare them with `quorumlog schema diff SUBJECT OLD NEW`"
        )
    lines = []
    for change, old_start, old_end, new_start, new_end in _changes(old, new):
        if change == "equal":
            lines += [DiffLine(index + 1, index - old_start + new_start + 1, old[index]) for index in range(old_start, old_end)]
        else:
            lines += [DiffLine(index + 1, None, old[index]) for index in range(old_start, old_end)]
            lines += [DiffLine(None, index + 1, new[index]) for index in range(new_start, new_end)]
    return lines


def _changes(old: list[str], new: list[str]) -> list[tuple[str, int, int, int, int]]:
    """Return difflib's opcodes for two texts, shifted where possible so that added or removed lines begin at an opening brace."""
    opcodes: list[tuple[str, int, int, int, int]] = list(difflib.SequenceMatcher(None, old, new).get_opcodes())
    for index in range(1, len(opcodes) - 1):
        before, (change, old_start, old_end, new_start, new_end), after = opcodes[index - 1 : index + 2]
        if change not in ("insert", "delete"):
            continue
        lines, start, end = (new, new_start, new_end) if change == "insert" else (old, old_start, old_end)
        for step in range(after[2] - after[1]):
            if lines[start + step].strip() == "{":
                opcodes[index - 1] = ("equal", before[1], old_start + step, before[3], new_start + step)
                opcodes[index] = (change, old_start + step, old_end + step, new_start + step, new_end + step)
                opcodes[index + 1] = ("equal", old_end + step, after[2], new_end + step, after[4])
                break
            if lines[start + step] != lines[end + step]:
                break
    return opcodes
