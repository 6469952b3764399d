"""A `.proto` file as a tree, without its comments. Names and the order of options are as the author wrote them."""

from dataclasses import dataclass, field

NUMBER_MAX, ENUM_MAX = (1 << 29) - 1, (1 << 31) - 1


class ProtobufError(ValueError):
    """The text is not a Protobuf schema."""


@dataclass(frozen=True, slots=True)
class Word:
    """A value without quotes: a name, or a number in decimal digits."""

    text: str


@dataclass(slots=True)
class Option:
    """An option's name and value, or a field of a `Literal`.

    In a string, a byte that is not UTF-8 is a surrogate (`surrogateescape`).
    """

    name: str
    value: "Value"


@dataclass(slots=True)
class Literal:
    """A message as a value: `{ tags: "PII" }`."""

    fields: list[Option]


Value = str | Word | Literal | list["Value"]


@dataclass(slots=True)
class Field:
    """A field of a message. For a map, `key` is the type of its keys. A group has a `body`, and the name of its message."""

    name: str
    number: int
    type: str
    label: str = ""
    options: list[Option] = field(default_factory=list)
    key: str = ""
    body: "list[Element] | None" = None


@dataclass(slots=True)
class EnumValue:
    name: str
    number: int
    options: list[Option]


@dataclass(slots=True)
class Ranges:
    """A `reserved` or `extensions` statement, as `kind` says.

    A range has its first number and its last one, which can be `max` or None.
    """

    kind: str
    ranges: list[tuple[int, int | str | None]] = field(default_factory=list)
    names: list[str | Word] = field(default_factory=list)
    options: list[Option] = field(default_factory=list)


@dataclass(slots=True)
class Method:
    name: str
    input: str
    output: str
    streams_input: bool
    streams_output: bool
    options: list[Option]


@dataclass(slots=True)
class Block:
    """A definition in braces: a `message`, `enum`, `oneof`, `extend` or `service`. `visibility` is `export`, `local` or empty."""

    kind: str
    name: str
    elements: "list[Element]"
    visibility: str = ""


Element = Option | Field | EnumValue | Ranges | Method | Block


@dataclass(frozen=True, slots=True)
class Import:
    """An import statement. `kind` is `public`, `weak`, `option` or empty."""

    name: str
    kind: str = ""


@dataclass(slots=True)
class File:
    """The syntax tree of a `.proto` file. If it has an edition, its syntax is `editions`."""

    syntax: str = "proto2"
    edition: str = ""
    package: str = ""
    imports: list[Import] = field(default_factory=list)
    elements: list[Element] = field(default_factory=list)


def kind_of(element: Element) -> str:
    """Return the kind of an element: the keyword of a block or of ranges; otherwise `option`, `group` or `member`."""
    if isinstance(element, Block | Ranges):
        return element.kind
    if isinstance(element, Option):
        return "option"
    return "group" if isinstance(element, Field) and element.body is not None else "member"


def options_in(elements: list[Element]) -> list[Option]:
    return [element for element in elements if isinstance(element, Option)]
