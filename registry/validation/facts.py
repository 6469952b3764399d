"""What a node must know about schemas to examine records, and how it gets that from the leader of `_schemas`.

A question names schemas by their ids or GUIDs, each with the GUID that the node knows already, and subjects:

    {"schemas": {"7": "", "8": "5c1…"}, "subjects": ["orders-key"]}

Each context has its own ids. Outside of the default one, they are written like subjects: ":.staging:7".

The answer has null for a schema that is not registered, and the text only if the GUID has changed. It has at most `TEXT_MAX`
characters of texts: what it leaves out must be requested again.

    {"schemas": {"7": {"guid", "type", "subjects", "text", "referenced"}, "8": null}, "subjects": {"orders-key": true}}
"""

import json
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from ..errors import RegistryError
from ..formats import named_texts, parsed
from ..parsed import Named, ParsedSchema
from ..requests.settings import alias_target
from ..schema import RegisteredVersion
from ..state import RegistryState
from ..subjects import split

QUESTIONS_MAX = 100  # schemas, and subjects, of one question about what is new
TEXT_MAX = 2 << 20


@dataclass(slots=True, eq=False)
class Fact:
    """A registered schema, with the subjects that have it in a version that is not deleted, and their aliases."""

    guid: str
    type: str
    subjects: frozenset[str]
    text: str
    referenced: tuple[Named, ...]
    parsed: ParsedSchema | None = None

    @property
    def size(self) -> int:
        """The number of characters in the schema's text and in the texts that it references."""
        return len(self.text) + sum(len(text) for _, text in self.referenced)

    def parse(self) -> ParsedSchema:
        """Parse the schema once, and return it. The first call can take seconds for the largest schemas. Raises RegistryError."""
        if self.parsed is None:
            self.parsed = parsed(self.type, self.text, self.referenced)
        return self.parsed


@dataclass(slots=True)
class KnownSchemas:
    """What a node knows about schemas and subjects.

    `schemas` is by id and by GUID; None means that there is no such schema. `subjects` says whether each subject has schemas.
    """

    schemas: dict[str, Fact | None] = field(default_factory=dict)
    subjects: dict[str, bool] = field(default_factory=dict)


@dataclass(slots=True)
class SchemaQuery:
    """The schemas and subjects to look up in the registry. Each schema has the GUID that the node knows already, if any."""

    schemas: dict[str, str] = field(default_factory=dict)
    subjects: dict[str, None] = field(default_factory=dict)

    def __bool__(self) -> bool:
        return bool(self.schemas or self.subjects)

    def add(self, other: SchemaQuery) -> None:
        self.schemas.update(other.schemas)
        self.subjects.update(other.subjects)

    def encode(self) -> bytes:
        return json.dumps({"schemas": self.schemas, "subjects": list(self.subjects)}).encode()


def answer_question(state: RegistryState, body: bytes) -> dict[str, Any]:
    """Look up the schemas and subjects of an encoded `SchemaQuery`, and return the answer. Runs on the leader of `_schemas`."""
    question = json.loads(body)
    schemas: dict[str, Any] = {}
    characters_left = TEXT_MAX
    aliases = defaultdict(list)
    for alias in sorted(name for name, config in state.configs.items() if config.get("alias")):
        aliases[alias_target(state, alias)].append(alias)
    for name, known_guid in question["schemas"].items():
        if characters_left <= 0:
            break
        version, subjects = _version_and_subjects(state, name)
        if version is None:
            schemas[name] = None
            continue
        subjects += [alias for subject in subjects for alias in aliases[subject]]
        schemas[name] = {"guid": version.schema.guid, "subjects": subjects}
        if known_guid != version.schema.guid:
            added = _texts(state, version)
            schemas[name] |= added
            characters_left -= len(added["text"]) + sum(len(text) for _, text in added["referenced"])
    return {
        "schemas": schemas,
        "subjects": {name: bool(state.versions(alias_target(state, name))) for name in question["subjects"]},
    }


def read_answer(body: bytes, known: Mapping[str, Fact | None]) -> KnownSchemas:
    """Decode the registry's answer to a `SchemaQuery`. `known` supplies the texts that the answer leaves out."""
    answer = json.loads(body)
    facts = KnownSchemas(subjects=answer["subjects"])
    for name, entry in answer["schemas"].items():
        if entry is None:
            facts.schemas[name] = None
            continue
        before = known.get(name)
        if "text" in entry:
            referenced = tuple((str(called), str(text)) for called, text in entry["referenced"])
            facts.schemas[name] = Fact(entry["guid"], entry["type"], frozenset(entry["subjects"]), entry["text"], referenced)
        elif before is not None:
            facts.schemas[name] = replace(before, subjects=frozenset(entry["subjects"]))
    return facts


def _version_and_subjects(state: RegistryState, name: str) -> tuple[RegisteredVersion | None, list[str]]:
    """Return a version whose schema has this id or GUID, or None, and the subjects in which the schema is not deleted."""
    context, name = split(name)
    if name.isdecimal():
        ids: Iterable[int] = (int(name),)
    else:
        ids = [number for id_context, number in state.guids.get(name, ()) if id_context == context]
    versions = [version for number in ids for version in state.versions_with_id(context, number)]
    living = [version for version in versions if not version.is_deleted]
    return (versions[0] if versions else None), sorted({version.subject for version in living})


def _texts(state: RegistryState, version: RegisteredVersion) -> dict[str, Any]:
    """Return the type, the text and the referenced texts of a version, for an answer.

    If a referenced schema no longer exists, all are left out, and the receiver may be unable to parse the text.
    """
    try:
        referenced = list(named_texts(state, version.subject, version.schema).items())
    except RegistryError:
        referenced = []
    return {"type": version.schema.type, "text": version.schema.text, "referenced": referenced}
