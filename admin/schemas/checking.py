"""Checks whether the schemas of a directory are compatible with earlier versions, by the rules of `registry/` but offline.

Directory, RegistryState of the earlier schemas -> check -> an Outcome for each schema
"""

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace

from quorumlog.admin.schemas.directory import Directory, SchemaFile
from quorumlog.admin.schemas.lines import line_of, line_of_error
from quorumlog.registry.compatibility import level_of
from quorumlog.registry.errors import TOO_DEEP, RegistryError
from quorumlog.registry.formats import parse
from quorumlog.registry.parsed import Incompatibility, ParsedSchema
from quorumlog.registry.records import CONFIG, SCHEMA, Key, encode_json, encode_key, schema_value
from quorumlog.registry.requests.settings import config_of
from quorumlog.registry.schema import Reference, RegisteredVersion, Schema
from quorumlog.registry.state import RegistryState

__all__ = ["Outcome", "Problem", "check", "of_directory"]

NEW, UNCHANGED, COMPATIBLE, INCOMPATIBLE, INVALID = "new", "unchanged", "compatible", "incompatible", "invalid"
BAD = (INCOMPATIBLE, INVALID)
TYPE_CHANGED, INVALID_SCHEMA, REFUSED = "TYPE_CHANGED", "INVALID_SCHEMA", "REFUSED_BY_REGISTRY"
DETAIL_MAX = 300  # characters

# What prevents the new schema from reading data of an earlier version, and what prevents that one from reading new data.
WORDS = {
    "READER_FIELD_MISSING_DEFAULT_VALUE": (
        "the new field {detail} has no default, and data of {version} does not have it",
        "the field {detail} is gone, and {version} has no default for it",
    ),
    "MISSING_ENUM_SYMBOLS": (
        "the symbols {detail} are gone, data of {version} can have them, and the enum has no default",
        "the symbols {detail} are new, {version} does not know them, and its enum has no default",
    ),
}
OTHERS = ("it cannot read data of {version}: {text}", "{version} cannot read data of it: {text}")
GENERAL = re.compile(r"^The \{reader\} schema .* at path '\{place\}': ")  # says the same as OTHERS
CHANGE = re.compile(r"(.+) is now (.+)")
NAMES = {"AVRO": "Avro", "PROTOBUF": "Protobuf", "JSON": "JSON Schema"}


@dataclass(frozen=True, slots=True)
class Problem:
    """An error or a warning about a schema. `rule` identifies its kind for programs, such as TYPE_MISMATCH."""

    rule: str
    text: str
    line: int | None = None
    is_warning: bool = False


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of checking one schema: its status, such as "compatible" or "invalid", and its problems."""

    subject: str
    path: str
    status: str
    problems: tuple[Problem, ...] = ()


class NoOpinion(Exception):
    """The registry cannot check the compatibility of a new schema."""


# The registry's own check of a schema: None if it has the schema, otherwise the reasons to refuse it, if any.
SecondOpinion = Callable[[str, Schema], list[str] | None]


def numbered(version: int) -> str:
    """Return the name of a version in messages, such as "version 3"."""
    return f"version {version}"


def check(
    directory: Directory,
    earlier: RegistryState,
    consult: SecondOpinion | None = None,
    unjudged: Collection[str] = (),
    called: Callable[[int], str] = numbered,
) -> list[Outcome]:
    """Check each schema of a directory against the earlier versions, and return the outcomes in the directory's order.

    A schema can refer to new ones before it. If `consult` is given, its verdict takes precedence, because registries differ in
    details and the one in use must accept the schema. It is not called for the subjects in `unjudged`. `called` returns the name
    of an earlier version for messages.
    """
    accepted, every, outcomes, changed = (
        earlier,
        earlier,
        [],
        set[str](),
    )  # `every` also has the new schemas that are incompatible
    for file in directory.schemas:
        schema = schema_of(file, accepted)
        outcome = _outcome(file, schema, accepted, called)
        if outcome.status == INVALID and every is not accepted:  # perhaps it needs one of these
            outcome = _outcome(file, schema_of(file, every), every, called)
        if consult and file.subject not in unjudged and not changed & {*file.references.values()}:
            outcome = _reconsidered(outcome, schema, consult)
        if outcome.status != UNCHANGED:
            changed.add(file.subject)
        if outcome.status in (NEW, COMPATIBLE):
            accepted = with_schema(accepted, file.subject, schema)
        if outcome.status in (NEW, COMPATIBLE, INCOMPATIBLE):
            every = with_schema(every, file.subject, schema_of(file, every))
        outcomes.append(outcome)
    return outcomes


def check_one(subject: str, schema: Schema, earlier: RegistryState, consult: SecondOpinion) -> Outcome:
    """Check one schema against the earlier versions of its subject. It is in no file, and its references name their versions."""
    file = SchemaFile(subject, "", schema.type, schema.text)
    return _reconsidered(_outcome(file, schema, earlier), schema, consult)


def _reconsidered(outcome: Outcome, schema: Schema, consult: SecondOpinion) -> Outcome:
    """Return the outcome corrected by the registry's own compatibility check, if the registry can make one."""
    if outcome.status not in (COMPATIBLE, INCOMPATIBLE):
        return outcome
    try:
        reasons = consult(outcome.subject, schema)
    except NoOpinion:
        return outcome
    if not reasons:
        return Outcome(outcome.subject, outcome.path, UNCHANGED if reasons is None else COMPATIBLE)
    problems = outcome.problems or tuple(Problem(REFUSED, reason) for reason in reasons)
    return replace(outcome, status=INCOMPATIBLE, problems=problems)


def _outcome(file: SchemaFile, schema: Schema, state: RegistryState, called: Callable[[int], str] = numbered) -> Outcome:
    """Classify one schema as invalid, new, unchanged, compatible or incompatible, by the local rules."""

    def invalid(text: str, line: int = 1) -> Outcome:
        return Outcome(file.subject, file.path, INVALID, (Problem(INVALID_SCHEMA, text, line),))

    if missing := sorted({subject for subject in file.references.values() if not state.versions(subject)}):
        return invalid(f"it refers to the subject {missing[0]}, which has no valid schema")
    if not file.text.strip():
        return invalid("the file is empty")
    try:
        new = parse(state, file.subject, schema, is_new=True)
    except RegistryError as error:
        text = str(error).partition(" Error: ")[2] or str(error)
        return invalid(f"it is not valid {NAMES[file.type]}: {text}", line_of_error(file.text, file.type, text))
    versions = state.versions(file.subject)
    if not versions:
        return Outcome(file.subject, file.path, NEW)
    if any(_is_same(new, schema, version, state) for version in versions):
        return Outcome(file.subject, file.path, UNCHANGED)
    problems = tuple(_problems(schema, versions, state, called))
    return Outcome(file.subject, file.path, INCOMPATIBLE if problems else COMPATIBLE, problems)


def _is_same(new: ParsedSchema, schema: Schema, version: RegisteredVersion, state: RegistryState) -> bool:
    return (
        schema.type == version.schema.type
        and parse(state, version.subject, version.schema).comparison_text == new.comparison_text
    )


def _problems(
    schema: Schema, versions: list[RegisteredVersion], state: RegistryState, called: Callable[[int], str]
) -> list[Problem]:
    """Return the incompatibilities that the subject's level forbids, from the latest version that has any."""
    level = level_of(config_of(state, versions[0].subject))
    for version in reversed(versions if level.is_transitive else versions[-1:]):
        reads_old, is_read = compared(schema, version, state, called(version.number))
        if problems := (reads_old if level.reads_old else []) + (is_read if level.is_read_by_old else []):
            return list(dict.fromkeys(problems))
    return []


def compared(new: Schema, version: RegisteredVersion, state: RegistryState, name: str) -> tuple[list[Problem], list[Problem]]:
    """Compare a new schema with an earlier version, and return the backward and the forward incompatibilities.

    The first list says why the new schema cannot read old data, the second why the old one cannot read new data. `name` is what
    the messages call the earlier version. Raises RegistryError if a schema is invalid.
    """
    if new.type != version.schema.type:
        problem = Problem(TYPE_CHANGED, f"it is {NAMES[new.type]}, and {name} is {NAMES[version.schema.type]}", 1)
        return [problem], [problem]
    parsed = parse(state, version.subject, new)
    old = parse(state, version.subject, version.schema)
    return _unreadable(new, parsed, old, name, is_reader=True), _unreadable(new, old, parsed, name, is_reader=False)


def _unreadable(new: Schema, reader: ParsedSchema, writer: ParsedSchema, name: str, *, is_reader: bool) -> list[Problem]:
    """Return the reasons why `reader` cannot read data of `writer`. `is_reader` says whether the new schema is the reader."""
    try:
        problems = (_problem(new, found, name, is_reader=is_reader) for found in reader.incompatibilities(writer))
        return list(dict.fromkeys(problems))  # several branches of a union can have the same one
    except (ValueError, RecursionError) as error:
        reason = TOO_DEEP if isinstance(error, RecursionError) else error
        return [Problem(INVALID_SCHEMA, f"it cannot be compared with {name}: {reason}", 1)]


def _problem(new: Schema, incompatibility: Incompatibility, version: str, *, is_reader: bool) -> Problem:
    """Describe an incompatibility for the user, with its line in the new schema.

    `is_reader` means that the new schema cannot read old data. Otherwise the path refers to the earlier schema, and only its
    parent is sure to be the same in the new one.
    """
    words = WORDS.get(incompatibility.kind, OTHERS)[0 if is_reader else 1]
    path = incompatibility.path if is_reader or new.type == "PROTOBUF" else incompatibility.path.rpartition("/")[0]
    text = words.format(
        version=version, detail=incompatibility.detail[:DETAIL_MAX], text=_text(incompatibility, is_reader=is_reader)
    )
    if incompatibility.types:
        now, before = incompatibility.types if is_reader else incompatibility.types[::-1]
        of_field = f" of the field {incompatibility.field}" if incompatibility.field else ""
        text = f"the type{of_field} is now {now[:DETAIL_MAX]}, and was {before[:DETAIL_MAX]} in {version}"
    return Problem(incompatibility.kind, text, line_of(new.text, new.type, path))


def _text(incompatibility: Incompatibility, *, is_reader: bool) -> str:
    """Return the text that says what differs between the two schemas, and where."""
    reader, writer = ("new", "earlier") if is_reader else ("earlier", "new")
    description = incompatibility.description
    detail = incompatibility.detail[:DETAIL_MAX]
    if GENERAL.match(description):
        change = None if is_reader else CHANGE.fullmatch(detail)  # which the earlier schema sees the other way round
        return f"{f'{change[2]} is now {change[1]}' if change else detail}, at {incompatibility.path}"
    text = description.format(place=incompatibility.path, detail=detail, reader=reader, writer=writer)
    return text if not detail or detail in text else f"{text} ({detail})"


# --- a state of earlier schemas


def schema_of(one: SchemaFile, state: RegistryState) -> Schema:
    """Convert a schema file to a `Schema` whose references name the latest versions in `state`."""
    references = []
    for name, subject in sorted(one.references.items()):
        latest = state.version(subject, -1)
        references.append(Reference(name, subject, latest.number if latest else -1))
    return Schema(one.text, one.type, tuple(references))


def with_schema(state: RegistryState, subject: str, schema: Schema) -> RegistryState:
    """Return the state with the schema added as the next version of the subject."""
    latest = state.version(subject, -1, with_deleted=True)
    return with_versions(state, [RegisteredVersion(subject, latest.number + 1 if latest else 1, _next_id(state), schema)])


def with_versions(state: RegistryState, versions: Iterable[RegisteredVersion]) -> RegistryState:
    """Return the state with these schema versions added."""
    for version in versions:
        value = schema_value(version, is_deleted=version.is_deleted)
        state = state.replay(encode_key(Key(SCHEMA, version.subject, version.number)), value)
    return state


def with_levels(state: RegistryState, levels: Mapping[str, str]) -> RegistryState:
    """Return the state with these compatibility levels, by subject. The level of "" applies to all other subjects."""
    for subject, level in levels.items():
        state = state.replay(encode_key(Key(CONFIG, subject)), encode_json({"compatibilityLevel": level}))
    return state


def _next_id(state: RegistryState) -> int:
    return max(state.last_ids.values(), default=0) + 1


def of_directory(directory: Directory) -> RegistryState:
    """Return a registry state with each schema of a directory as the first version of its subject. Invalid ones are left out."""
    state = RegistryState()
    for file in directory.schemas:
        schema = schema_of(file, state)
        if _outcome(file, schema, state).status == NEW:
            state = with_schema(state, file.subject, schema)
    return state
