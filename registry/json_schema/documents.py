"""The documents of a JSON Schema, their subschemas, and the resolution of `$ref`."""

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import unquote, urljoin

NAMED = ("properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas")  # schemas by name
DATA = ("enum", "const", "default", "examples")  # values, which may resemble schemas
DRAFTS = {"draft-03": 3, "draft-04": 4, "draft-05": 4, "draft-06": 6, "draft-07": 7, "2019-09": 2019, "2020-12": 2020}
DEFAULT_DRAFT = 7
EVERY_DRAFT = 9999  # the keywords of all drafts count
FIRST_DRAFTS = {  # of the keywords that make demands, and that some drafts lack
    "not": 4, "const": 6, "contains": 6, "propertyNames": 6, "if": 7, "then": 7, "else": 7, "dependentRequired": 2019,
    "dependentSchemas": 2019, "minContains": 2019, "maxContains": 2019, "unevaluatedProperties": 2019, "unevaluatedItems": 2019,
    "prefixItems": 2020,
}  # fmt: skip
INDEX = re.compile(r"0|[1-9][0-9]{0,8}")
RECURSIVE = ""  # the name of the dynamic anchor that `$recursiveAnchor` sets


@dataclass(frozen=True, slots=True, eq=False)
class SchemaResource:
    """A document, or a schema within one that has an `$id`. References within it start from its `uri`."""

    value: Any
    uri: str
    draft: int
    document: Any
    anchors: dict[str, Any]


class Documents:
    """An index of a schema and the documents that it references, for resolving `$ref`.

    `others` has these documents by the names of the references. `draft` applies to documents without `$schema`.
    """

    def __init__(self, root: Any, others: Mapping[str, Any], draft: int = DEFAULT_DRAFT) -> None:
        self.resources: dict[int, SchemaResource] = {}  # by the identity of their values
        self.dynamic = defaultdict[str, list["SchemaNode"]](list)  # by the name of the anchor
        self.references: list[SchemaNode] = []  # the schemas with a `$ref`
        self._by_uri: dict[str, SchemaNode] = {}
        self.root = self._add(root, "", draft)
        self._by_name = {name: self._add(document, name, draft) for name, document in others.items()}

    def _add(self, document: Any, name: str, draft: int) -> SchemaNode:
        """Index the resources, anchors and references of a document, and return its root."""
        root = SchemaNode(document, self._resource(document, name, draft_of(document, draft), document), self)
        pending = [(document, root.resource)]
        while pending:
            value, resource = pending.pop()
            if not isinstance(value, dict):
                continue
            if value is not document and _id_of(value, resource.draft).partition("#")[0]:
                resource = self._resource(value, resource.uri, draft_of(value, resource.draft), document)
            self._note(SchemaNode(value, resource, self))
            pending += [(inner, resource) for inner in _inner(value)]
        return root

    def _resource(self, value: Any, base: str, draft: int, document: Any) -> SchemaResource:
        """Create and index the resource of a schema. Its `$id` is relative to the URI `base`."""
        own_id = _id_of(value, draft, is_root=value is document).partition("#")[0]
        resource = SchemaResource(value, _joined(base, own_id), draft, document, {})
        if isinstance(value, dict):
            self.resources[id(value)] = resource
        self._by_uri.setdefault(resource.uri, SchemaNode(value, resource, self))
        return resource

    def _note(self, node: SchemaNode) -> None:
        """Record the anchors and the `$ref` of one schema."""
        dynamic = RECURSIVE if node.get("$recursiveAnchor") is True else node.get("$dynamicAnchor")
        for anchor in (node.get("$anchor"), dynamic, _id_of(node.value, node.draft).partition("#")[2]):
            if anchor and isinstance(anchor, str):
                node.resource.anchors.setdefault(anchor, node.value)
        if isinstance(dynamic, str):
            self.dynamic[dynamic].append(node)
        if isinstance(node.get("$ref"), str):
            self.references.append(node)

    def find(self, name: str, start: SchemaResource) -> SchemaNode | None:
        """Return the root of the resource that the URI `name` means when it is used within `start`, or None."""
        uri = _joined(start.uri, name)
        if uri == start.uri:
            return SchemaNode(start.value, start, self)
        inner = self._by_uri.get(uri)
        if inner is not None and inner.resource.document is start.document:
            return inner
        return self._by_name.get(name) or self._by_name.get(uri) or inner


@dataclass(frozen=True, slots=True, eq=False)
class SchemaNode:
    """A schema within a document. True and False are schemas, too: they accept everything and nothing."""

    value: Any
    resource: SchemaResource
    documents: Documents

    def at(self, value: Any) -> SchemaNode:
        """Return the node for `value`, which is a subschema of this schema."""
        return SchemaNode(value, self.documents.resources.get(id(value), self.resource), self.documents)

    def get(self, key: str, default: Any = None) -> Any:
        return self.value.get(key, default) if isinstance(self.value, dict) else default

    @property
    def draft(self) -> int:
        return self.resource.draft

    @property
    def accepts_all(self) -> bool:
        return self.value is True or self.value == {}

    @property
    def accepts_nothing(self) -> bool:
        return self.value is False

    @property
    def is_only_reference(self) -> bool:
        """Whether the schema has a `$ref` that hides its other keywords, as it does up to draft 7."""
        return self.draft <= DEFAULT_DRAFT and isinstance(self.get("$ref"), str)

    def follow(self, reference: str) -> SchemaNode | None:
        """Return the schema to which a `$ref` leads, or None.

        A bare fragment is also looked up in the whole document: many schemas give their parts an `$id`, and still mean the
        document by `#`.
        """
        name, _, fragment = reference.partition("#")
        start = self.documents.find(name, self.resource)
        target = None if start is None else start._within(unquote(fragment))
        return target if target is not None or name else self.at(self.resource.document)._within(unquote(fragment))

    def follow_dynamic(self, reference: str) -> list[SchemaNode]:
        """Return the schemas that `$dynamicRef` or `$recursiveRef` can mean.

        Which of them applies depends on how validation reached this schema.
        """
        target = self.follow(reference)
        anchor = reference.partition("#")[2]
        candidates = self.documents.dynamic.get(anchor, [])
        if target is None or all(candidate.value is not target.value for candidate in candidates):
            return [] if target is None else [target]
        return [candidate for candidate in candidates if candidate.resource is self.documents.root.resource] or candidates

    def _within(self, fragment: str) -> SchemaNode | None:
        """Return the subschema that a URI fragment names, as an anchor or as a JSON pointer; None if there is none."""
        if fragment and not fragment.startswith("/"):
            return self.at(self.resource.anchors[fragment]) if fragment in self.resource.anchors else None
        node = self
        for part in fragment.split("/")[1:]:
            key = part.replace("~1", "/").replace("~0", "~")
            value = node.value
            if isinstance(value, dict) and key in value:
                node = node.at(value[key])
            elif isinstance(value, list) and INDEX.fullmatch(key) and int(key) < len(value):
                node = node.at(value[int(key)])
            else:
                return None
        return node


def draft_of(schema: Any, default: int) -> int:
    """Return the number of the draft that `$schema` names, or `default`."""
    named = schema.get("$schema") if isinstance(schema, dict) else None
    return next((number for name, number in DRAFTS.items() if isinstance(named, str) and name in named), default)


def by_name(schema: Mapping[str, Any], key: str) -> dict[str, Any]:
    """Return the JSON object under the keyword, or an empty one if the value is missing or has another type.

    A meta-schema does not check the keywords of other drafts.
    """
    return schema[key] if isinstance(schema.get(key), dict) else {}


def has_keyword(draft: int, key: str) -> bool:
    """Return whether the keyword has an effect in this draft. Validators ignore the keywords of other drafts."""
    if key == "dependencies":
        return draft < DRAFTS["2019-09"] or draft == EVERY_DRAFT
    return draft >= FIRST_DRAFTS.get(key, 0)


def _id_of(schema: Any, draft: int, *, is_root: bool = False) -> str:
    """Return the schema's `$id`, or `id` in old drafts; empty if it has none that counts."""
    if not isinstance(schema, dict) or (draft <= DEFAULT_DRAFT and "$ref" in schema and not is_root):
        return ""
    names = ("$id", "id") if is_root else ("id",) if draft <= DRAFTS["draft-04"] else ("$id",)
    return next((schema[name] for name in names if isinstance(schema.get(name), str)), "")


def _joined(base: str, name: str) -> str:
    """Resolve the URI `name` against `base`."""
    try:
        return urljoin(base, name) if name else base
    except ValueError:
        return name


def _inner(schema: dict[str, Any]) -> Iterator[Any]:
    """Yield the values in a schema that can be subschemas, also under unknown keywords: a reference can lead there."""
    for key, value in schema.items():
        if key not in DATA:
            yield from (
                value.values() if key in NAMED and isinstance(value, dict) else value if isinstance(value, list) else (value,)
            )


def missing_references(documents: Documents) -> list[str]:
    """Return the values of `$ref` in the root document that lead nowhere. URLs are left out, because nothing is fetched.

    If a schema within the document has an `$id` of its own, validators differ in what a reference means, and none is reported.
    """
    root = documents.root.value
    pending = list(_inner(root)) if isinstance(root, dict) else []
    while pending:
        if isinstance(value := pending.pop(), dict):
            if isinstance(value.get("$id", value.get("id")), str):
                return []
            pending += _inner(value)
    own = (node for node in documents.references if node.resource.document is root)
    return [node.get("$ref") for node in own if "://" not in node.get("$ref") and node.follow(node.get("$ref")) is None]
