"""The registry's `ParsedSchema` interface, implemented for Avro."""

from collections.abc import Iterable, Sequence
from functools import cached_property

from ..parsed import Effort, Incompatibility, Named, ParsedSchema
from ..tagging import TaggedElement, Tags
from .decoding import DataCheck
from .newness import check_new
from .parsing import parse
from .resolution import incompatibilities
from .tags import change_tags, tagged_elements
from .writing import canonical_text, normalized_text


class AvroSchema:
    """A parsed and valid Avro schema. `ParsedSchema` describes its methods."""

    def __init__(self, text: str, referenced: Iterable[Named]) -> None:
        """Parse the text, which may use the named types of the referenced schemas. Raises AvroError."""
        self._source = text, [referenced_text for _, referenced_text in referenced]
        self._type, self._elsewhere = parse(*self._source)

    @staticmethod
    def is_larger(_text: str, _bytes_max: int) -> bool:
        """Return False: for Avro, the size check after parsing is early enough."""
        return False

    @cached_property
    def text(self) -> str:
        return canonical_text(self._type, self._elsewhere)

    @cached_property
    def normalized_text(self) -> str:
        """The normalized text. It is parsed and written once more, because Confluent's registry stores it that way."""
        text = normalized_text(self._type, self._elsewhere)
        referenced = self._source[1]
        return canonical_text(parse(text, referenced)[0], self._elsewhere)

    @cached_property
    def comparison_text(self) -> str:
        """The normalized text, including the types of referenced schemas: a client may send them all in one text."""
        return normalized_text(self._type)

    def former_texts(self) -> list[str]:
        text = normalized_text(self._type, self._elsewhere, is_exact=False)
        return [] if text == normalized_text(self._type, self._elsewhere) else [self.text, text]

    def formatted(self, format_name: str) -> str:
        """Return the canonical text. The format `resolved` includes the types of referenced schemas."""
        return canonical_text(self._type) if format_name == "resolved" else self.text

    def check_new(self) -> None:
        check_new(self._type)

    def check_strictly(self) -> None:
        """Do nothing: `validateFields` adds no checks for Avro."""

    def tags(self) -> list[TaggedElement]:
        return tagged_elements(self._type)

    def text_with_tags(self, added: Tags, removed: Tags) -> str:
        schema, _ = parse(*self._source)  # once more, because these types are changed
        change_tags(schema, self._elsewhere, added, removed)
        return canonical_text(schema, self._elsewhere)

    def has_field(self, name: str) -> bool:
        return any(field.name == name for field in self._type.fields)

    def incompatibilities(self, writer: ParsedSchema, *, is_lenient: bool = False) -> list[Incompatibility]:
        assert isinstance(writer, AvroSchema), writer
        return incompatibilities(self._type, writer._type)

    def record_names(self, _indexes: Sequence[int]) -> list[str]:
        return [self._type.full_name]

    def mismatch(self, data: bytes, _indexes: Sequence[int], effort: Effort) -> str | None:
        if self._type.kind == "bytes":
            return None  # Confluent's serializers write them without their length
        try:
            return self._data_check.mismatch(data, effort)
        except RecursionError:
            return "there are too many records within each other"

    @cached_property
    def _data_check(self) -> DataCheck:
        return DataCheck(self._type)
