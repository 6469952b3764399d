"""The decoders that a user can choose for keys and values. Numbers are big-endian, as Kafka's serializers write them."""

import struct
from collections.abc import Callable, Mapping
from typing import Literal

from confluent_kafka import Message

from quorumlog.admin.records.decoding import Content, LenientDecoder, shown
from quorumlog.admin.schemas.decoder import KEY, Part
from quorumlog.admin.schemas.registry import Registry

from .internal import CODECS, internal_json

Choice = Literal["auto", "text", "hex", "integer", "float"]
NUMBERS = {"integer": {2: ">h", 4: ">i", 8: ">q"}, "float": {4: ">f", 8: ">d"}}  # by size
ESCAPES = {code: f"\\x{code:02x}" for code in range(32) if chr(code) not in "\t\n\r"}


class ChosenDecoder(LenientDecoder):
    """A decoder that applies the user's choice for keys and for values.

    With "auto", internal topics are decoded by their format, and others by the registry. What does not fit stays as stored.
    """

    def __init__(self, registry: Callable[[], Registry], choices: Mapping[Part, Choice]) -> None:
        super().__init__(registry)
        self._choices = choices

    def decoded(self, message: Message, part: Part) -> bytes | None:
        if (content := self._own(message, part)) is None:
            return super().decoded(message, part)
        try:
            return self._convert(message, part, content)
        except ValueError:
            return content

    def shown(self, message: Message, part: Part, size_max: int) -> Content | None:
        if (content := self._own(message, part)) is None:
            return super().shown(message, part, size_max)
        try:
            return shown(self._convert(message, part, content), size_max, size=len(content))
        except ValueError as error:
            return shown(content, size_max, problem=str(error))

    def _own(self, message: Message, part: Part) -> bytes | None:
        """Return the key or value if this class converts it, or None if it is left to the registry's decoder."""
        if self._choices[part] == "auto" and message.topic() not in CODECS:
            return None
        return message.key() if part == KEY else message.value()

    def _convert(self, message: Message, part: Part, content: bytes) -> bytes:
        match choice := self._choices[part]:
            case "auto":
                key, value = internal_json(message.topic() or "", message.key() or b"", None if part == KEY else content)
                return key if part == KEY else value
            case "text":
                return content.decode(errors="backslashreplace").translate(ESCAPES).encode()
            case "hex":
                return content.hex(" ").encode()
        if (layout := NUMBERS[choice].get(len(content))) is None:
            raise ValueError(f"the decoder {choice} needs {' or '.join(map(str, NUMBERS[choice]))} bytes, not {len(content):,}")
        return str(struct.unpack(layout, content)[0]).encode()
