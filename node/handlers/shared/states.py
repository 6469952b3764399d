"""States of a node as read-only settings with JSON values. Kafka's protocol has no other place for them.

A client sees such a setting only if it requests it by name. A value has at most 32,767 bytes, so a larger state takes several
entries of the response:

    a list       several entries with the same name, each with some of the items
    an object    NAME has a shortened object, for clients that read no more. NAME.part.0, NAME.part.1, ... have the pieces of the
                 whole text
"""

import json
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from quorumlog.metadata.configs.setting import ConfigDescription, SettingSource, SettingType
from quorumlog.wire.cursor import TEXT_BYTES_MAX

Object = dict[str, Any]


def state_named(name: str, value: str) -> ConfigDescription:
    return ConfigDescription(
        name=name,
        value=value,
        source=SettingSource.DEFAULT,
        is_default=True,
        read_only=True,
        sensitive=False,
        synonyms=(),
        type=SettingType.STRING,
        documentation="A state of this node. It is returned only if it is requested by name.",
    )


def list_state(name: str, items: Iterable[Object]) -> list[ConfigDescription]:
    return [state_named(name, json.dumps(some)) for some in portions(items, TEXT_BYTES_MAX)]


def portions(items: Iterable[Object], bytes_max: int) -> Iterator[list[Object]]:
    """At least one list. The JSON of each has at most so many bytes, if that of each single item has."""
    portion, size = list[Object](), 0
    for item in items:
        item_size = len(json.dumps(item)) + len(", ")  # JSON is written in ASCII
        if portion and size + item_size > bytes_max:
            yield portion
            portion, size = [], 0
        portion.append(item)
        size += item_size
    yield portion


def object_state(name: str, state: Object, shortened: Callable[[Object], Object]) -> list[ConfigDescription]:
    """`shortened` is applied until the object fits into one value."""
    whole = first = json.dumps(state)
    while len(first) > TEXT_BYTES_MAX:
        state = shortened(state)
        first = json.dumps(state)
    starts = range(0, len(whole), TEXT_BYTES_MAX) if first != whole else ()
    pieces = (state_named(f"{name}.part.{number}", whole[at : at + TEXT_BYTES_MAX]) for number, at in enumerate(starts))
    return [state_named(name, first), *pieces]
