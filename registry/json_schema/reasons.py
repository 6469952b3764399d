"""Kinds and paths of JSON Schema incompatibilities. They are those of Confluent's registry where both see the same difference."""

import re

from ..parsed import Incompatibility


def below(place: str, *parts: object) -> str:
    """Return the path `place` extended by the parts."""
    return "/".join((place.rstrip("/"), *map(str, parts)))


def different(kind: str, place: str, detail: str) -> Incompatibility:
    """Return an incompatibility which says that the reader accepts less than the writer at the path `place`."""
    description = "The {reader} schema accepts less at path '{place}' than the {writer} schema: {detail}"
    return Incompatibility(kind, place, description, detail)


def named(keyword: str) -> str:
    """Convert a keyword to upper snake case: `maxLength` becomes `MAX_LENGTH`."""
    return re.sub(r"(?<=[a-z])(?=[A-Z])", "_", keyword).upper()
