"""Reads a whole manifest: its sections, and the rules that concern several entries."""

from collections.abc import Iterator
from contextlib import contextmanager
from os import PathLike
from pathlib import Path

from quorumlog.admin.acls import WILDCARD, Acl
from quorumlog.admin.errors import InvalidInput
from quorumlog.admin.manifest.model import (
    Claims,
    DeclaredQueue,
    DeclaredQuotas,
    DeclaredSchema,
    DeclaredTopic,
    Manifest,
    QuotaEntity,
    entity_text,
)
from quorumlog.admin.text import read_text
from quorumlog.metadata.image import collision_key

from . import values
from .access import read_acls, read_quotas
from .document import Mistake, Node, parse_document
from .schemas import invalid_schemas, linked, read_schema
from .topics import read_queue, read_topic

SECTIONS = ("claims", "topics", "queues", "acls", "quotas", "schemas")
FILE_BYTES_MAX = 16 << 20
MISTAKES_SHOWN = 20


def read_manifest(path: str | PathLike[str]) -> Manifest:
    """Read and validate a manifest, without a cluster.

    Raises InvalidInput, which names the file and the line of the first mistake. Its `details` have the further ones.
    """
    return parse_manifest(read_text(path, bytes_max=FILE_BYTES_MAX), str(path))


def parse_manifest(text: str, path: str) -> Manifest:
    """Validate the text of the manifest at `path`, and read the files of its schemas. Raises InvalidInput."""
    mistakes: list[Mistake] = []
    manifest = Manifest(path)
    with _collected(mistakes):
        manifest = _manifest(parse_document(text), path, mistakes)
    if not mistakes:
        return manifest
    first, *others = (manifest.located(mistake.line, str(mistake)) for mistake in sorted(mistakes, key=lambda one: one.line))
    rest = [f"and {len(others) - MISTAKES_SHOWN} more"] if len(others) > MISTAKES_SHOWN else []
    raise InvalidInput(first).with_details(others[:MISTAKES_SHOWN] + rest)


def claims_of(patterns: list[str]) -> Claims:
    """Validate patterns such as `orders` and `shop.*`. Raises InvalidInput."""
    for pattern in patterns:
        if not pattern or WILDCARD in pattern[:-1] or pattern != pattern.strip():
            raise InvalidInput(f"{pattern[:100]!r} is neither a name, nor a prefix with one * at its end, such as shop.*")
    return Claims(tuple(patterns))


def _manifest(root: Node, path: str, mistakes: list[Mistake]) -> Manifest:
    """Build the manifest from the valid entries, and add the first mistake of each other entry to `mistakes`."""
    given = values.fields(root, "the file", SECTIONS)
    if not given:
        raise Mistake(root.line, f"the file is empty; it needs one or more of the keys {', '.join(SECTIONS)}")
    sections = dict.fromkeys(SECTIONS, Node(1, None)) | given

    patterns: list[str] = []
    for node in values.items(sections["claims"], "claims"):
        try:
            patterns += claims_of([values.text(node, "a claim")]).patterns
        except InvalidInput as error:
            mistakes.append(Mistake(node.line, f"the claim {error}"))

    topics: dict[str, DeclaredTopic] = {}
    for name, node in values.mapping(sections["topics"], "topics").items():
        with _collected(mistakes):
            topics[name] = read_topic(name, node)

    queues: dict[str, DeclaredQueue] = {}
    for name, node in values.mapping(sections["queues"], "queues").items():
        with _collected(mistakes):
            queues[name] = read_queue(name, node)
    mistakes += _name_conflicts(topics, queues)

    acls: dict[Acl, int] = {}
    for node in values.items(sections["acls"], "acls"):
        with _collected(mistakes):
            acls.update(dict.fromkeys(read_acls(node), node.line))

    quotas: dict[QuotaEntity, DeclaredQuotas] = {}
    for node in values.items(sections["quotas"], "quotas"):
        with _collected(mistakes):
            entity, declared = read_quotas(node)
            if entity in quotas:
                raise Mistake(node.line, f"the quotas of {entity_text(entity)} are already in line {quotas[entity].line}")
            quotas[entity] = declared

    schemas: dict[str, DeclaredSchema] = {}
    for subject, node in values.mapping(sections["schemas"], "schemas").items():
        with _collected(mistakes):
            schemas[subject] = read_schema(subject, node, Path(path).parent)
    schemas = linked(schemas)
    mistakes += invalid_schemas(schemas)
    return Manifest(path, frozenset(given), Claims(tuple(patterns)), topics, queues, acls, quotas, schemas)


def _name_conflicts(topics: dict[str, DeclaredTopic], queues: dict[str, DeclaredQueue]) -> Iterator[Mistake]:
    """Yield a mistake for each entry that needs the same topic as another, or one that the cluster cannot tell from it."""
    needed = [(name, f"queue {name!r}", queue.line) for name, queue in queues.items()]
    needed += [(f"dlq.{name}", f"the dead-letter topic of queue {name!r}", queue.line) for name, queue in queues.items()]
    needed += [(name, f"topic {name!r}", topic.line) for name, topic in topics.items()]
    holders: dict[str, tuple[str, str]] = {}
    for name, what, line in needed:
        if collision_key(name) in holders:
            held_name, holder = holders[collision_key(name)]
            relation = "has the same name as" if held_name == name else "differs only in '.' and '_' from"
            yield Mistake(line, f"{what} {relation} {holder}")
        holders[collision_key(name)] = (name, f"{what} in line {line}")


@contextmanager
def _collected(mistakes: list[Mistake]) -> Iterator[None]:
    """Add a Mistake that the block raises to the list, so that one run reports those of all entries."""
    try:
        yield
    except Mistake as mistake:
        mistakes.append(mistake)
