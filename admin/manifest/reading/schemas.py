"""Reads the entries of the section `schemas`, and the files that they name. Each function raises Mistake."""

from collections.abc import Mapping
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter
from pathlib import Path, PurePosixPath

from quorumlog.admin.errors import InvalidInput
from quorumlog.admin.manifest.model import DeclaredSchema
from quorumlog.admin.schemas.checking import INVALID, Outcome, check
from quorumlog.admin.schemas.directory import FILE_BYTES_MAX, SUFFIXES, Directory, SchemaFile, type_of
from quorumlog.admin.schemas.levels import LEVELS
from quorumlog.admin.schemas.references import owners_of
from quorumlog.admin.text import read_text
from quorumlog.registry.state import RegistryState
from quorumlog.registry.subjects import canonical_subject

from . import values
from .document import Mistake, Node

SCHEMA_KEYS = ("file", "text", "type", "compatibility", "references")


def read_schema(subject: str, node: Node, folder: Path) -> DeclaredSchema:
    """Return the schema of one subject. The path of its file is relative to `folder`."""
    what = f"subject {subject!r}"
    if not subject or subject != subject.strip() or not subject.isprintable() or subject != canonical_subject(subject):
        raise Mistake(node.line, f"{what}: the name is empty, has blanks around it or control characters, or begins with :.:")
    entries = values.fields(node, what, SCHEMA_KEYS)
    if ("file" in entries) == ("text" in entries):
        raise Mistake(node.line, f"{what} needs either `file` or `text`")
    path = ""
    if "file" in entries:
        path = str(PurePosixPath(values.text(entries["file"], f"{what}: file")))
        text = _file_text(folder / path, entries["file"].line)
    else:
        text = values.text(entries["text"], f"{what}: text")
    schema_type = values.choice(entries["type"], f"{what}: type", SUFFIXES) if "type" in entries else type_of(path) or "AVRO"
    level = values.choice(entries["compatibility"], f"{what}: compatibility", LEVELS) if "compatibility" in entries else None
    named = values.mapping(entries["references"], f"{what}: references") if "references" in entries else {}
    references = {name: values.text(used, f"{what}: the reference {name!r}") for name, used in named.items()}
    return DeclaredSchema(node.line, SchemaFile(subject, path, schema_type, text, references), level)


def _file_text(path: Path, line: int) -> str:
    try:
        if path.exists() and not path.is_file():  # a pipe would block
            raise InvalidInput(f"{path} is no regular file")
        return read_text(path, bytes_max=FILE_BYTES_MAX)
    except (OSError, ValueError) as error:
        raise Mistake(line, str(error)) from None


def linked(schemas: Mapping[str, DeclaredSchema]) -> dict[str, DeclaredSchema]:
    """Add the references between the schemas that are in files, and sort all so that each comes after those that it uses."""
    files = [schema.file for schema in schemas.values() if schema.file.path]
    found = owners_of((file.subject, file.path, file.type, file.text) for file in files)
    complete = {
        subject: replace(schema, file=replace(schema.file, references={**found.get(subject, {}), **schema.file.references}))
        for subject, schema in schemas.items()
    }
    uses = {
        subject: sorted({*schema.file.references.values()} & complete.keys() - {subject}) for subject, schema in complete.items()
    }
    try:
        return {subject: complete[subject] for subject in TopologicalSorter(uses).static_order()}
    except CycleError as error:
        cycle = error.args[1]
        raise Mistake(schemas[cycle[0]].line, f"these schemas use each other: {' -> '.join(cycle)}") from None


def invalid_schemas(schemas: Mapping[str, DeclaredSchema]) -> list[Mistake]:
    """Return a mistake for each invalid schema. Schemas with references are checked later, with the registry's versions."""
    files = tuple(schema.file for schema in schemas.values() if not schema.file.references)
    return [
        Mistake(schemas[outcome.subject].line, f"subject {outcome.subject!r}: {problems_text(outcome)}")
        for outcome in check(Directory(files), RegistryState())
        if outcome.status == INVALID
    ]


def problems_text(outcome: Outcome) -> str:
    """Join the problems of a schema to one text, with the place of each in the schema."""
    source = outcome.path or "the schema"
    return "; ".join(problem.text + (f" ({source}, line {problem.line})" if problem.line else "") for problem in outcome.problems)
