"""Explains an unknown setting of a node. It is often a typing error, or a line of Kafka's server.properties."""

import difflib
from dataclasses import fields

from .kafka.table import setting_for
from .node_config import NodeConfig


def unknown_setting(name: str, value: object) -> str:
    """Return the error message for an unknown setting, with the setting that was probably meant, or else all known ones."""
    while isinstance(value, dict) and value:  # TOML reads a key with dots as nested tables
        part, value = next(iter(value.items()))
        name += f".{part}"
    specs = fields(NodeConfig)
    dotted = name.lower().replace("_", ".")
    node_name = setting_for(dotted)
    if node_name is None and name.startswith("log."):
        return f"unknown setting {name!r}; `quorumlog configs alter broker --all-brokers` sets the defaults of topics"
    setting_names = sorted(spec.name for spec in specs)
    if nearest := [node_name] if node_name else difflib.get_close_matches(dotted.replace(".", "_"), setting_names, n=1):
        return f"unknown setting {name!r}; did you mean {nearest[0]!r}?"
    return f"unknown setting {name!r}; known are {', '.join(setting_names)}"
