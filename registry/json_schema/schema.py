"""The registry's `ParsedSchema` interface, implemented for JSON Schema."""

import json
import re
from collections.abc import Iterable, Sequence
from functools import cached_property, lru_cache
from typing import Any

from ..json_values import check_numbers, exact_dumps, exact_loads, size_as_string
from ..parsed import Effort, Incompatibility, Named, ParsedSchema
from ..tagging import TaggedElement, Tags
from .acceptance import incompatibilities
from .checking import check_of
from .documents import EVERY_DRAFT, Documents, draft_of, missing_references
from .scalars import Check
from .shapes import SchemaShape, shape_of
from .tags import change_tags, tagged_elements
from .validity import JsonSchemaError, check_new, check_schema

BYTES_A_UNIT = 50
LATER = re.compile(r'"(\$ref|\$dynamicRef|\$recursiveRef|prefixItems|dependent|unevaluated|m..Contains)')  # differ from draft 7
DYNAMIC_MAX = 100  # anchors; each dynamic reference can mean all of them
REFERENCED_MAX = 1_000  # documents that are kept parsed


class JsonSchema:
    """A parsed and valid JSON Schema. `ParsedSchema` describes its methods."""

    def __init__(self, text: str, referenced: Iterable[Named]) -> None:
        """Parse the text, and check it against its meta-schema. Raises JsonSchemaError."""
        self._source = text
        self._value = _loaded(text)
        self._others = {name: _referenced(referenced_text) for name, referenced_text in referenced}
        if not isinstance(self._value, dict | bool):
            raise JsonSchemaError("a schema must be an object, true or false")
        check_schema(self._value)

    @staticmethod
    def is_larger(text: str, bytes_max: int) -> bool:
        return size_as_string(exact_dumps(_loaded(text))) > bytes_max

    @cached_property
    def text(self) -> str:
        return exact_dumps(self._value)

    @cached_property
    def normalized_text(self) -> str:
        return exact_dumps(self._value, sort_keys=True)

    @cached_property
    def comparison_text(self) -> str:
        return exact_dumps([self._value, self._others], sort_keys=True)

    def former_texts(self) -> list[str]:
        """Return the canonical and the normal text with numbers rounded to floats, as inexact versions have them."""
        value = json.loads(self._source)
        return [exact_dumps(value), exact_dumps(value, sort_keys=True)]

    def formatted(self, _format_name: str) -> str:
        return self.text

    def check_new(self) -> None:
        """Raise JsonSchemaError if the schema is too deep, or has an invalid pattern, number or reference."""
        if self._fault is not None:
            raise JsonSchemaError(self._fault)

    @cached_property
    def _fault(self) -> str | None:
        """The reason why `check_new` refuses the schema, or None."""
        try:
            check_new(self._value)
            check_numbers(self._source)
        except ValueError as error:
            return str(error)
        if sum(map(len, self._documents.dynamic.values())) > DYNAMIC_MAX:
            return f"it has more than {DYNAMIC_MAX} dynamic anchors"
        return next((f"$ref {missing[:200]} leads nowhere" for missing in missing_references(self._documents)), None)

    def check_strictly(self) -> None:
        """Do nothing: `validateFields` adds no checks for JSON Schema."""

    def tags(self) -> list[TaggedElement]:
        return tagged_elements(self._value)

    def text_with_tags(self, added: Tags, removed: Tags) -> str:
        value = _loaded(self.text)
        change_tags(value, added, removed)
        return exact_dumps(value)

    def has_field(self, name: str) -> bool:
        return isinstance(self._value, dict) and name in (self._value.get("properties") or {})

    def incompatibilities(self, writer: ParsedSchema, *, is_lenient: bool = False) -> list[Incompatibility]:
        """Return the reasons why this schema rejects some documents of the writer.

        Validators read a schema without `$schema` as draft 7 or as a later draft, so it must be compatible under both readings.
        """
        assert isinstance(writer, JsonSchema), writer
        reasons = incompatibilities(self._shape, writer._shape, is_lenient=is_lenient)
        if reasons or (self._later_shape, writer._later_shape) == (self._shape, writer._shape):
            return reasons
        return incompatibilities(self._later_shape, writer._later_shape, is_lenient=is_lenient)

    @cached_property
    def _documents(self) -> Documents:
        return Documents(self._value, self._others)

    @cached_property
    def _shape(self) -> SchemaShape:
        return shape_of(self._documents)

    @cached_property
    def _later_shape(self) -> SchemaShape:
        """The shape of the schema if documents without `$schema` are read with the keywords of all drafts."""
        is_named = all(draft_of(document, EVERY_DRAFT) != EVERY_DRAFT for document in (self._value, *self._others.values()))
        if is_named or LATER.search(self.comparison_text) is None:
            return self._shape
        return shape_of(Documents(self._value, self._others, EVERY_DRAFT))

    def record_names(self, _indexes: Sequence[int]) -> list[str]:
        title = self._documents.root.get("title")
        return [title] if isinstance(title, str) else []

    def mismatch(self, data: bytes, _indexes: Sequence[int], effort: Effort) -> str | None:
        effort.spend(1 + len(data) // BYTES_A_UNIT)
        try:
            reason = self._check(exact_loads(data) if self._has_decimals else json.loads(data), effort)
        except (ValueError, ArithmeticError) as error:
            return f"not JSON: {error}"
        except RecursionError:
            return "there are too many values within each other"
        return None if reason is None else f"the document{reason}"

    @cached_property
    def _check(self) -> Check:
        return check_of(self._documents.root)

    @cached_property
    def _has_decimals(self) -> bool:
        """Whether a float would round a number of the schema. Only then are documents parsed with decimals, which is slower."""
        return self.comparison_text != exact_dumps(json.loads(self.comparison_text), sort_keys=True)


def _loaded(text: str) -> Any:
    try:
        return exact_loads(text)
    except ValueError as error:
        raise JsonSchemaError(f"not JSON: {error}") from None


_referenced = lru_cache(maxsize=REFERENCED_MAX)(_loaded)  # nobody changes the result
