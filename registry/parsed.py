"""The interface that each schema format implements for the registry, and the types that the formats share."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from .tagging import TaggedElement, Tags

REASONS_MAX = 100  # for one place in a schema; types that are used many times would otherwise repeat theirs without end
Named = tuple[str, str]  # the name of a reference, and the text of the referenced schema


class TooMuchWork(Exception):
    """The budget of an `Effort` is used up."""


class Effort:
    """A budget that limits the work spent on schemas and data from clients. A unit is about a microsecond."""

    __slots__ = ("left",)

    def __init__(self, units: int) -> None:
        self.left = units

    def spend(self, units: int) -> None:
        """Subtract units from the budget. Raises TooMuchWork if it is exceeded."""
        self.left -= units
        if self.left < 0:
            raise TooMuchWork

    def pass_over(self, count: int) -> None:
        """Account for `count` items that take no bytes. They are free here, because a check does not visit them."""


@dataclass(frozen=True, slots=True)
class Incompatibility:
    """One reason why a reader's schema cannot read data of a writer's schema."""

    kind: str  # such as TYPE_MISMATCH
    path: str  # the path in the reader's schema
    description: str  # with {place}, {detail}, and {reader} and {writer} for "new" and "old", or the other way round
    detail: str = ""
    field: str = ""  # the name of the innermost field that it concerns
    types: tuple[str, str] | None = None  # if a type has changed: the reader's and the writer's, in words

    def text(self, *, reader: str, writer: str) -> str:
        """Format the reason as Confluent's registry does. `reader` and `writer` are the words for the two schemas."""
        description = self.description.format(place=self.path, detail=self.detail, reader=reader, writer=writer)
        return f"{{errorType:'{self.kind}', description:'{description}', additionalInfo:'{self.detail}'}}"


class ParsedSchema(Protocol):
    """A parsed and valid schema of any format."""

    @property
    def text(self) -> str:
        """The canonical text, which the registry stores."""
        ...

    @property
    def normalized_text(self) -> str:
        """The normalized text, which is the same for schemas that differ only in irrelevant details, such as order."""
        ...

    @property
    def comparison_text(self) -> str:
        """A text for comparing schemas, which includes those that they reference.

        In one subject, schemas with the same meaning are one version.
        """
        ...

    def former_texts(self) -> list[str]:
        """Return the canonical and normalized text as an inexact version would have them: see `RegisteredVersion.is_exact`."""
        ...

    def formatted(self, format_name: str) -> str:
        """Return the text in the format that a client requested, or the canonical text if there is no such format."""
        ...

    def check_new(self) -> None:
        """Run the checks that only new schemas must pass. Raises ValueError."""
        ...

    def check_strictly(self) -> None:
        """Run the checks that the setting `validateFields` adds. Raises ValueError."""
        ...

    def tags(self) -> list[TaggedElement]:
        """Return the types and fields that have tags, the outer ones first."""
        ...

    def text_with_tags(self, added: Tags, removed: Tags) -> str:
        """Return the canonical text with tags added and removed. Raises ValueError for a path that does not exist."""
        ...

    def has_field(self, name: str) -> bool:
        """Return whether the schema's top-level type has a field of this name."""
        ...

    def incompatibilities(self, writer: ParsedSchema, *, is_lenient: bool = False) -> list[Incompatibility]:
        """Return why this schema cannot read data of the writer, a schema of the same format.

        `is_lenient` is the compatibility policy LENIENT.
        """
        ...

    def record_names(self, indexes: Sequence[int]) -> list[str]:
        """Return the name of the record type, for subjects that are named after it.

        `indexes` select a message of a Protobuf schema. They can be ambiguous, so there can be several names.
        """
        ...

    def mismatch(self, data: bytes, indexes: Sequence[int], effort: Effort) -> str | None:
        """Return why the data do not fit the schema; None if they do. Raises TooMuchWork."""
        ...


class SchemaFormat(Protocol):
    """The class of one schema format, which parses texts into `ParsedSchema` schemas."""

    def __call__(self, text: str, referenced: tuple[Named, ...]) -> ParsedSchema:
        """Parse a schema, given the texts that it references. Raises ValueError."""
        ...

    def is_larger(self, text: str, bytes_max: int, /) -> bool:
        """Return True if a quick estimate shows that the canonical text takes more than `bytes_max` in a record.

        Raises ValueError.
        """
        ...
