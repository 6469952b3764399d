"""The default of a field in a descriptor: a text in the form that `protoc` gives it."""

import struct

from google.protobuf.descriptor_pb2 import FieldDescriptorProto
from google.protobuf.text_encoding import CEscape

from .tokens import unescaped
from .tree import ProtobufError, Value, Word

FLOAT_END = 2.0**128 - 2.0**103  # from here on, a float of 32 bits is infinite


def default_text(value: Value, kind: str) -> str:
    """Return a field's default as `protoc` writes it in a descriptor. `kind` is the field's type name. Raises ProtobufError."""
    if isinstance(value, str):
        data = value.encode(errors="surrogateescape")
        return CEscape(data, False) if kind == "bytes" else data.decode(errors="replace")
    if not isinstance(value, Word):
        raise ProtobufError("a message cannot be a default")
    if kind not in ("float", "double"):
        return "0" if value.text == "-0" else value.text
    try:
        number = float(value.text)
    except ValueError:
        raise ProtobufError(f"the default {value.text[:40]} is not a number") from None
    if kind == "double":
        return f"{number:.15g}" if float(f"{number:.15g}") == number else f"{number:.17g}"
    return float_text(number)


def float_text(number: float) -> str:
    """Format a number as a 32-bit float: with 6 digits if they are exact, and otherwise with 9."""
    number = _single(number)
    return f"{number:.6g}" if _single(float(f"{number:.6g}")) == number else f"{number:.9g}"


def _single(number: float) -> float:
    """Round a number to a 32-bit float."""
    return number * float("inf") if abs(number) >= FLOAT_END else float(struct.unpack("f", struct.pack("f", number))[0])


def default_value(field: FieldDescriptorProto) -> Value:
    """Return the default in a field's descriptor as a value of the tree. Raises ValueError."""
    text = string_of(field.default_value)
    if field.type == field.TYPE_BYTES:
        return string_of(unescaped(text))
    return text if field.type == field.TYPE_STRING else Word(text)


def string_of(value: str | bytes) -> str:
    """Return a descriptor's string as `str`. Protobuf's library returns bytes for a string that is not UTF-8."""
    return value if isinstance(value, str) else value.decode(errors="surrogateescape")
