"""The parser of `.proto` files, which follows the grammar of `protoc`."""

from collections.abc import Callable
from typing import NoReturn

from .tokens import FLOAT, STRING, integer_of, token_location, tokens_of, unescaped
from .tree import (
    Element,
    EnumValue,
    Import,
    Literal,
    Method,
    ProtoBlock,
    ProtobufError,
    ProtoField,
    ProtoFile,
    ProtoOption,
    RangesStatement,
    Value,
    Word,
)

DEPTH_MAX = 96  # of braces. Protobuf's library reads 100 levels of a descriptor, and the options of a field take four
LABELS = ("optional", "required", "repeated")
CLOSING = {"{": "}", "<": ">"}


def parse(text: str) -> ProtoFile:
    """Parse the text of a `.proto` file into a tree. Raises ProtobufError."""
    return Parser(text).file()


class Parser:
    """A recursive-descent parser for one `.proto` text.

    Each method consumes the construct that it names. `former.py` overrides some of the public methods.
    """

    def __init__(self, text: str) -> None:
        self.text = text
        self.tokens = [*tokens_of(text), "", "", ""]
        self.index = 0
        self._depth = 0

    def file(self) -> ProtoFile:
        file = ProtoFile()
        keyword = self._take("syntax", "edition")
        if keyword is not None:
            self._expect("=")
            name = self.string()
            if keyword == "syntax" and name not in ("proto2", "proto3"):
                self._refuse('the syntax must be "proto2" or "proto3"', back=1)
            file.syntax, file.edition = (name, "") if keyword == "syntax" else ("editions", name)
            self._expect(";")
        while self._next():
            if self._take("package"):
                file.package = self._dotted()
                self._expect(";")
            elif self._take("import"):
                kind = self._take("public", "weak", "option") or ""
                file.imports.append(Import(self.string(), kind))
                self._expect(";")
            elif self._take("service"):
                file.elements.append(ProtoBlock("service", self._name(), self._body(self._method)))
            elif not self._take(";"):
                file.elements.append(self._option_statement() or self._definition() or self._unexpected("a definition"))
        return file

    def _definition(self) -> ProtoBlock | None:
        is_qualified = self._next(1) in ("message", "enum") and self._next(2) != "="
        visibility = (self._take("export", "local") if is_qualified else None) or ""
        if self._take("message"):
            return ProtoBlock("message", self._name(), self._body(self._in_message), visibility)
        if self._take("enum"):
            return ProtoBlock("enum", self._name(), self._body(self._in_enum), visibility)
        return ProtoBlock("extend", self._type(), self._fields()) if self._take("extend") else None

    def _body[T](self, read: Callable[[], T]) -> list[T | ProtoOption]:
        """Parse a block in braces. `read` parses each statement that is not an option."""
        self._expect("{")
        self._descend()
        elements = list[T | ProtoOption]()
        while not self._take("}"):
            if not self._take(";"):
                elements.append(self._option_statement() or read())
        self._depth -= 1
        return elements

    def _fields(self) -> list[Element]:
        return [*self._body(self.field)]

    def _in_message(self) -> Element:
        if kind := self._take("reserved", "extensions"):
            return self._ranges(kind)
        if self._take("oneof"):
            return ProtoBlock("oneof", self._name(), self._fields())
        return self._definition() or self.field()

    def _in_enum(self) -> Element:
        if self._take("reserved"):
            return self._ranges("reserved")
        name = self._name()
        self._expect("=")
        value = EnumValue(name, self.integer(), self._options())
        self._expect(";")
        return value

    def field(self) -> ProtoField:
        label = self._take(*LABELS) or ""
        key = ""
        if not label and self._next(1) == "<" and self._take("map"):
            self._expect("<")
            key = self._type()
            self._expect(",")
        kind = self._type()
        if key:
            self._expect(">")
        name = self._name()
        self._expect("=")
        field = ProtoField(name, self.integer(), kind, label, self._options(), key)
        if kind == "group" and not key:
            field.body = self._body(self._in_message)
        else:
            self._expect(";")
        return field

    def _ranges(self, kind: str) -> RangesStatement:
        ranges = RangesStatement(kind)
        while not (ranges.ranges or ranges.names) or self._take(","):
            if kind == "reserved" and self._is_string():
                ranges.names.append(self.string())
            elif kind == "reserved" and self._next().isidentifier():
                ranges.names.append(Word(self._name()))
            else:
                ranges.ranges.append((self.integer(), (self._take("max") or self.integer()) if self._take("to") else None))
        ranges.options = self._options() if kind == "extensions" else []
        self._expect(";")
        return ranges

    def _method(self) -> Element:
        self._expect("rpc")
        name, (streams_input, given) = self._name(), self._argument()
        self._expect("returns")
        streams_output, returned = self._argument()
        options = [] if self._take(";") else self._body(lambda: self._option_statement() or self._unexpected("an option"))
        return Method(name, given, returned, streams_input, streams_output, options)

    def _argument(self) -> tuple[bool, str]:
        """Parse the request or response of an `rpc`, and return whether it is a stream, and its type."""
        self._expect("(")
        argument = self._take("stream") is not None, self._type()
        self._expect(")")
        return argument

    # --- options

    def _option_statement(self) -> ProtoOption | None:
        if not self._take("option"):
            return None
        option = self._option()
        self._expect(";")
        return option

    def _options(self) -> list[ProtoOption]:
        if not self._take("["):
            return []
        options = [self._option()]
        while self._take(","):
            options.append(self._option())
        self._expect("]")
        return options

    def _option(self) -> ProtoOption:
        parts = list[str]()
        while not parts or self._take("."):
            if self._take("("):
                parts.append(f"({self._type()})")
                self._expect(")")
            else:
                parts.append(self._name())
        self._expect("=")
        return ProtoOption(".".join(parts), self._value() if self._next() == "{" else self.scalar())

    def _value(self) -> Value:
        """Parse a scalar, a list or a message in Protobuf's text format."""
        opening = self._take("{", "<", "[")
        if opening is None:
            return self.scalar()
        self._descend()
        value = self._list() if opening == "[" else self._literal(CLOSING[opening])
        self._depth -= 1
        return value

    def _list(self) -> Value:
        items = list[Value]()
        while not self._take("]"):
            if items:
                self._expect(",")
            items.append(self._value())
        return items

    def _literal(self, closing: str) -> Value:
        fields = []
        while not self._take(closing):
            if self._take("["):
                name = self._type()
                while self._take("/"):
                    name += f"/{self._dotted()}"
                self._expect("]")
                name = f"[{name}]"
            else:
                name = self._name()
            self._take(":")
            fields.append(ProtoOption(name, self._value()))
            self._take(",", ";")
        return Literal(fields)

    def scalar(self) -> str | Word:
        if self._is_string():
            return self.string()
        sign = "-" if self._take("-", "+") == "-" else ""
        token = self._next()
        number = integer_of(token)
        if number is not None:
            text = str(number)
        elif FLOAT.fullmatch(token):
            text = str(float(token))
        else:
            return Word(sign + self._dotted())
        self.index += 1
        return Word(sign + text)

    # --- tokens

    def string(self) -> str:
        """Parse a string literal. Adjacent literals are concatenated."""
        parts = list[bytes]()
        while not parts or self._is_string():
            if STRING.fullmatch(self._next()) is None:
                self._unexpected("a string with both quotes in one line")
            try:
                parts.append(unescaped(self._next()[1:-1]))
            except ValueError as error:
                self._refuse(str(error))
            self.index += 1
        return b"".join(parts).decode(errors="surrogateescape")

    def integer(self) -> int:
        sign = -1 if self._take("-") else 1
        number = integer_of(self._next())
        if number is None or not -(1 << 31) <= sign * number < 1 << 31:
            self._unexpected("an integer of 32 bits")
        self.index += 1
        return sign * number

    def _type(self) -> str:
        return (self._take(".") or "") + self._dotted()

    def _dotted(self) -> str:
        parts = [self._name()]
        while self._take("."):
            parts.append(self._name())
        return ".".join(parts)

    def _name(self) -> str:
        token = self.tokens[self.index]
        if not (token.isidentifier() and token.isascii()):
            self._unexpected("a name")
        self.index += 1
        return token

    def _is_string(self) -> bool:
        return self.tokens[self.index].startswith(('"', "'"))

    def _next(self, ahead: int = 0) -> str:
        """Return the next token, or a later one, without consuming it. It is empty at the end of the text."""
        return self.tokens[self.index + ahead]

    def _take(self, *wanted: str) -> str | None:
        """Consume and return the next token if it is one of `wanted`; otherwise return None."""
        token = self.tokens[self.index]
        if token not in wanted:
            return None
        self.index += 1
        return token

    def _expect(self, wanted: str) -> None:
        if self.tokens[self.index] != wanted:
            self._unexpected(f"'{wanted}'")
        self.index += 1

    def _descend(self) -> None:
        """Enter one more level of nesting, and raise ProtobufError beyond the limit."""
        self._depth += 1
        if self._depth > DEPTH_MAX:
            self._refuse(f"more than {DEPTH_MAX} types or values within each other", back=1)

    def _unexpected(self, wanted: str) -> NoReturn:
        self._refuse(f"expected {wanted}, found {repr(self._next()[:40]) if self._next() else 'the end of the text'}")

    def _refuse(self, reason: str, *, back: int = 0) -> NoReturn:
        """Raise ProtobufError with the line and column of the next token, or of the one `back` tokens before it."""
        raise ProtobufError(f"{token_location(self.text, self.index - back)}: {reason}")
