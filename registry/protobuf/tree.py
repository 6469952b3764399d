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
class ProtoOption:
    """An option's name and value, or a field of a `Literal`.

    In a string, a byte that is not UTF-8 is a surrogate (`surrogateescape`).
    """

    name: str
    value: Value


@dataclass(slots=True)
class Literal:
    """A message as a value: `{ tags: "PII" }`."""

    fields: list[ProtoOption]


Value = str | Word | Literal | list["Value"]


@dataclass(slots=True)
class ProtoField:
    """A field of a message. For a map, `key` is the type of its keys. A group has a `body`, and the name of its message."""

    name: str
    number: int
    type: str
    label: str = ""
    options: list[ProtoOption] = field(default_factory=list)
    key: str = ""
    body: list[Element] | None = None


@dataclass(slots=True)
class EnumValue:
    name: str
    number: int
    options: list[ProtoOption]


@dataclass(slots=True)
class RangesStatement:
    """A `reserved` or `extensions` statement, as `kind` says.

    A range has its first number and its last one, which can be `max` or None.
    """

    kind: str
    ranges: list[tuple[int, int | str | None]] = field(default_factory=list)
    names: list[str | Word] = field(default_factory=list)
    options: list[ProtoOption] = field(default_factory=list)


@dataclass(slots=True)
class Method:
    name: str
    input: str
    output: str
    streams_input: bool
    streams_output: bool
    options: list[ProtoOption]


@dataclass(slots=True)
class ProtoBlock:
    """A definition in braces: a `message`, `enum`, `oneof`, `extend` or `service`. `visibility` is `export`, `local` or empty."""

    kind: str
    name: str
    elements: list[Element]
    visibility: str = ""


Element = ProtoOption | ProtoField | EnumValue | RangesStatement | Method | ProtoBlock


@dataclass(frozen=True, slots=True)
class Import:
    """An import statement. `kind` is `public`, `weak`, `option` or empty."""

    name: str
    kind: str = ""


@dataclass(slots=True)
class ProtoFile:
    """The syntax tree of a `.proto` file. If it has an edition, its syntax is `editions`."""

    syntax: str = "proto2"
    edition: str = ""
    package: str = ""
    imports: list[Import] = field(default_factory=list)
    elements: list[Element] = field(default_factory=list)


def kind_of(element: Element) -> str:
    """Return the kind of an element: the keyword of a block or of ranges; otherwise `option`, `group` or `member`."""
    if isinstance(element, ProtoBlock | RangesStatement):
        return element.kind
    if isinstance(element, ProtoOption):
        return "option"
    return "group" if isinstance(element, ProtoField) and element.body is not None else "member"


def options_in(elements: list[Element]) -> list[ProtoOption]:
    return [element for element in elements if isinstance(element, ProtoOption)]
