"""Whether the schemas of a directory may follow earlier ones. Nothing here needs a registry: the rules are those of `registry/`.

Directory, State of the earlier schemas -> check -> an Outcome for each schema
"""

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace

from quorumlog.admin.schemas.directory import Directory, SchemaFile
from quorumlog.admin.schemas.lines import line_of, line_of_error
from quorumlog.registry.compatibility import level_of
from quorumlog.registry.errors import TOO_DEEP, RegistryError
from quorumlog.registry.formats import parse
from quorumlog.registry.parsed import Incompatibility, Parsed
from quorumlog.registry.records import CONFIG, SCHEMA, Key, schema_value, written, written_key
from quorumlog.registry.requests.settings import config_of
from quorumlog.registry.schema import Reference, Schema, Version
from quorumlog.registry.state import State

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
TYPES = re.compile(r"reader type: (\w+) not compatible with writer type: (\w+)")
NAMES = {"AVRO": "Avro", "PROTOBUF": "Protobuf", "JSON": "JSON Schema"}


@dataclass(frozen=True, slots=True)
class Problem:
    """`rule` is a word for programs, such as TYPE_MISMATCH."""

    rule: str
    text: str
    line: int | None = None
    is_warning: bool = False


@dataclass(frozen=True, slots=True)
class Outcome:
    subject: str
    path: str
    status: str
    problems: tuple[Problem, ...] = ()


class NoOpinion(Exception):
    """The registry cannot judge new schemas."""


# What the registry says of a schema that it can judge itself: None if it has the schema, otherwise why it refuses it.
SecondOpinion = Callable[[str, Schema], list[str] | None]


def numbered(version: int) -> str:
    return f"version {version}"


def check(
    directory: Directory,
    earlier: State,
    consult: SecondOpinion | None = None,
    unjudged: Collection[str] = (),
    called: Callable[[int], str] = numbered,
) -> list[Outcome]:
    """In the order of the directory. A schema can refer to new ones before it.

    `consult` decides where it can: registries differ in details, and the one that is used must accept the schema. It cannot do so
    for the subjects in `unjudged`. `called` says in reasons which earlier version it is.
    """
    accepted, every, found, changed = earlier, earlier, [], set[str]()  # `every` also has the new schemas that are incompatible
    for one in directory.schemas:
        schema = schema_of(one, accepted)
        outcome = _outcome(one, schema, accepted, called)
        if outcome.status == INVALID and every is not accepted:  # perhaps it needs one of these
            outcome = _outcome(one, schema_of(one, every), every, called)
        if consult and one.subject not in unjudged and not changed & {*one.references.values()}:
            outcome = _reconsidered(outcome, schema, consult)
        if outcome.status != UNCHANGED:
            changed.add(one.subject)
        if outcome.status in (NEW, COMPATIBLE):
            accepted = with_schema(accepted, one.subject, schema)
        if outcome.status in (NEW, COMPATIBLE, INCOMPATIBLE):
            every = with_schema(every, one.subject, schema_of(one, every))
        found.append(outcome)
    return found


def check_one(subject: str, schema: Schema, earlier: State, consult: SecondOpinion) -> Outcome:
    """As `check`, for a schema that is in no file, and that names the versions to which it refers."""
    one = SchemaFile(subject, "", schema.type, schema.text)
    return _reconsidered(_outcome(one, schema, earlier), schema, consult)


def _reconsidered(outcome: Outcome, schema: Schema, consult: SecondOpinion) -> Outcome:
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


def _outcome(one: SchemaFile, schema: Schema, state: State, called: Callable[[int], str] = numbered) -> Outcome:
    def invalid(text: str, line: int = 1) -> Outcome:
        return Outcome(one.subject, one.path, INVALID, (Problem(INVALID_SCHEMA, text, line),))

    if missing := sorted({other for other in one.references.values() if not state.versions(other)}):
        return invalid(f"it refers to the subject {missing[0]}, which has no valid schema")
    if not one.text.strip():
        return invalid("the file is empty")
    try:
        new = parse(state, one.subject, schema, is_new=True)
    except RegistryError as error:
        text = str(error).partition(" Error: ")[2] or str(error)
        return invalid(f"it is not valid {NAMES[one.type]}: {text}", line_of_error(one.text, one.type, text))
    versions = state.versions(one.subject)
    if not versions:
        return Outcome(one.subject, one.path, NEW)
    if any(_is_same(new, schema, version, state) for version in versions):
        return Outcome(one.subject, one.path, UNCHANGED)
    problems = tuple(_problems(schema, versions, state, called))
    return Outcome(one.subject, one.path, INCOMPATIBLE if problems else COMPATIBLE, problems)


def _is_same(new: Parsed, schema: Schema, version: Version, state: State) -> bool:
    return schema.type == version.schema.type and parse(state, version.subject, version.schema).meaning == new.meaning


def _problems(schema: Schema, versions: list[Version], state: State, called: Callable[[int], str]) -> list[Problem]:
    """Those with the latest version that has any."""
    level = level_of(config_of(state, versions[0].subject))
    for version in reversed(versions if level.is_transitive else versions[-1:]):
        reads_old, is_read = compared(schema, version, state, called(version.number))
        if found := (reads_old if level.reads_old else []) + (is_read if level.is_read else []):
            return list(dict.fromkeys(found))
    return []


def compared(new: Schema, version: Version, state: State, name: str) -> tuple[list[Problem], list[Problem]]:
    """What prevents the new schema from reading data of an earlier version, and this one from reading data of the new one.

    `name` is the one of the earlier version in the reasons. Raises RegistryError if a schema is invalid.
    """
    if new.type != version.schema.type:
        problem = Problem(TYPE_CHANGED, f"it is {NAMES[new.type]}, and {name} is {NAMES[version.schema.type]}", 1)
        return [problem], [problem]
    parsed, old = parse(state, version.subject, new), parse(state, version.subject, version.schema)
    return _unreadable(new, parsed, old, name, is_reader=True), _unreadable(new, old, parsed, name, is_reader=False)


def _unreadable(new: Schema, reader: Parsed, writer: Parsed, name: str, *, is_reader: bool) -> list[Problem]:
    try:
        return [_problem(new, found, name, is_reader=is_reader) for found in reader.incompatibilities(writer)]
    except (ValueError, RecursionError) as error:
        reason = TOO_DEEP if isinstance(error, RecursionError) else error
        return [Problem(INVALID_SCHEMA, f"it cannot be compared with {name}: {reason}", 1)]


def _problem(new: Schema, found: Incompatibility, version: str, *, is_reader: bool) -> Problem:
    """`is_reader`: the new schema cannot read old data. Otherwise the place is one of the earlier schema, and may be another one
    here: only its parent is sure.
    """
    words = WORDS.get(found.kind, OTHERS)[0 if is_reader else 1]
    place = found.place if is_reader or new.type == "PROTOBUF" else found.place.rpartition("/")[0]
    text = words.format(version=version, detail=found.detail[:DETAIL_MAX], text=_text(found, is_reader=is_reader))
    if types := TYPES.fullmatch(found.detail):
        now, before = types.groups() if is_reader else types.groups()[::-1]
        text = f"the type is now {now.lower()}, and was {before.lower()} in {version}"
    return Problem(found.kind, text, line_of(new.text, new.type, place))


def _text(found: Incompatibility, *, is_reader: bool) -> str:
    """What differs, and where."""
    reader, writer = ("new", "earlier") if is_reader else ("earlier", "new")
    description, detail = found.description, found.detail[:DETAIL_MAX]
    if GENERAL.match(description):
        change = None if is_reader else CHANGE.fullmatch(detail)  # which the earlier schema sees the other way round
        return f"{f'{change[2]} is now {change[1]}' if change else detail}, at {found.place}"
    text = description.format(place=found.place, detail=detail, reader=reader, writer=writer)
    return text if not detail or detail in text else f"{text} ({detail})"


# --- a state of earlier schemas


def schema_of(one: SchemaFile, state: State) -> Schema:
    """With the latest versions of the schemas that it uses."""
    references = []
    for name, subject in sorted(one.references.items()):
        latest = state.version(subject, -1)
        references.append(Reference(name, subject, latest.number if latest else -1))
    return Schema(one.text, one.type, tuple(references))


def with_schema(state: State, subject: str, schema: Schema) -> State:
    """As the next version of the subject."""
    latest = state.version(subject, -1, with_deleted=True)
    return with_versions(state, [Version(subject, latest.number + 1 if latest else 1, _next_id(state), schema)])


def with_versions(state: State, versions: Iterable[Version]) -> State:
    for one in versions:
        value = schema_value(one, is_deleted=one.is_deleted)
        state = state.replay(written_key(Key(SCHEMA, one.subject, one.number)), value)
    return state


def with_levels(state: State, levels: Mapping[str, str]) -> State:
    """By subject; the level of "" applies to all others."""
    for subject, level in levels.items():
        state = state.replay(written_key(Key(CONFIG, subject)), written({"compatibilityLevel": level}))
    return state


def _next_id(state: State) -> int:
    return max(state.last_ids.values(), default=0) + 1


def of_directory(directory: Directory) -> State:
    """The schemas of another directory, as the first version of each subject. Invalid ones are left out."""
    state = State()
    for one in directory.schemas:
        schema = schema_of(one, state)
        if _outcome(one, schema, state).status == NEW:
            state = with_schema(state, one.subject, schema)
    return state
