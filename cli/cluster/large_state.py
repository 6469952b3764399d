"""Reads a JSON object that a node returns as a setting. A large one comes in pieces: NAME.part.0, NAME.part.1, ..."""

import json
from collections.abc import Mapping
from itertools import count, takewhile
from typing import Any


def state_in(values: Mapping[str, str], name: str) -> dict[str, Any] | None:
    """`values` are the settings of a response by name. None if the node does not know this state."""
    pieces = takewhile(bool, (values.get(f"{name}.part.{number}", "") for number in count()))
    text = "".join(pieces) or values.get(name)
    state: dict[str, Any] | None = json.loads(text) if text else None
    return state
