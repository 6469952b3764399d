"""What each kind of schema offers to the registry, and why data of one schema may not be readable with another."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from .tagging import Tagged, Tags

REASONS_MAX = 100  # for one place in a schema; types that are used many times would otherwise repeat theirs without end
Named = tuple[str, str]  # how a schema calls another one, and the text of that


class TooMuchWork(Exception):
    """The limit of an `Effort` is reached."""


class Effort:
    """Limits the work for data, and for schemas, that clients have chosen. A unit is about a microsecond."""

    __slots__ = ("left",)

    def __init__(self, units: int) -> None:
        self.left = units

    def spend(self, units: int) -> None:
        """Raises TooMuchWork."""
        self.left -= units
        if self.left < 0:
            raise TooMuchWork

    def pass_over(self, count: int) -> None:
        """Items without bytes cost a check nothing, however many there are."""


@dataclass(frozen=True, slots=True)
class Incompatibility:
    kind: str  # such as TYPE_MISMATCH
    place: str  # in the reader's schema
    description: str  # with {place}, {detail}, and {reader} and {writer} for "new" and "old", or the other way round
    detail: str = ""

    def text(self, *, reader: str, writer: str) -> str:
        """As Confluent's registry writes it."""
        description = self.description.format(place=self.place, detail=self.detail, reader=reader, writer=writer)
        return f"{{errorType:'{self.kind}', description:'{description}', additionalInfo:'{self.detail}'}}"


class Parsed(Protocol):
    """A valid schema."""

    @property
    def text(self) -> str:
        """The canonical text: what is stored."""
        ...

    @property
    def normal(self) -> str:
        """The text that schemas share if they differ in nothing that matters."""
        ...

    @property
    def meaning(self) -> str:
        """Schemas of one subject with the same meaning are one version. It includes the schemas to which they refer."""
        ...

    def former_texts(self) -> list[str]:
        """The canonical and the normal text as a version has them that is not exact: see `Version.is_exact`."""
        ...

    def shown(self, format_name: str) -> str:
        """The text in another form that a client can request; in the canonical one if there is no such form."""
        ...

    def check_new(self) -> None:
        """What older schemas need not fulfil. Raises ValueError."""
        ...

    def check_strictly(self) -> None:
        """What a schema must fulfil if the configuration says `validateFields`. Raises ValueError."""
        ...

    def tags(self) -> list[Tagged]:
        """The places that have tags, the outer ones first."""
        ...

    def tagged(self, added: Tags, removed: Tags) -> str:
        """The canonical text with other tags. Raises ValueError for a place that does not exist."""
        ...

    def has_field(self, name: str) -> bool:
        """Whether the type that the schema defines has such a field."""
        ...

    def incompatibilities(self, writer: "Parsed", *, is_lenient: bool = False) -> list[Incompatibility]:
        """What prevents this schema from reading data of another one of its kind. `is_lenient` is the policy LENIENT."""
        ...

    def record_names(self, indexes: Sequence[int]) -> list[str]:
        """The name by which subjects can be named. `indexes` select a message of a Protobuf schema, and can mean two of them."""
        ...

    def mismatch(self, data: bytes, indexes: Sequence[int], effort: Effort) -> str | None:
        """Why these data were not written with the schema; None if they can have been. Raises TooMuchWork."""
        ...


class Format(Protocol):
    """The class of a kind of schemas."""

    def __call__(self, text: str, referenced: tuple[Named, ...]) -> Parsed:
        """Raises ValueError."""
        ...

    def is_larger(self, text: str, bytes_max: int, /) -> bool:
        """Whether the canonical text is known to take more bytes in a record, without an examination. Raises ValueError."""
        ...
