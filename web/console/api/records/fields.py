"""Picks fields of a JSON value for the columns of a list. They are not parsed, so numbers keep their digits."""

from codecs import BOM_UTF8
from collections.abc import Mapping, Sequence

import msgspec
from msgspec import Raw

CONTAINER = msgspec.json.Decoder(dict[str, Raw] | list[Raw])


def fields_of(value: bytes | None, paths: Sequence[str]) -> list[bytes | None]:
    """Return the JSON text at each path of a value, such as customer.city or items.0.price; None for a missing path."""
    members = _members((value or b"").removeprefix(BOM_UTF8))
    return [_field(members, path) for path in paths]


def _field(members: Mapping[str, Raw], path: str) -> bytes | None:
    if path in members:  # a name may contain dots
        return bytes(members[path])
    name, _, rest = path.partition(".")
    return _field(_members(members[name]), rest) if name in members else None


def _members(text: bytes | Raw) -> Mapping[str, Raw]:
    """Return the members of a JSON object, or the items of an array by index. Empty for anything else."""
    try:
        container = CONTAINER.decode(text)
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return {}
    return container if isinstance(container, dict) else {str(index): item for index, item in enumerate(container)}
