"""Declares the topics in which the nodes keep their own state. `configs/protection.py` guards their other settings."""

from ..internal_topics import INTERNAL_TOPICS, SCHEMAS_TOPIC
from .declaration import Declaration, Switch

NAMES = sorted((*INTERNAL_TOPICS, SCHEMAS_TOPIC))

INTERNAL = Declaration(
    name="internal topics",
    settings=(),
    switch=Switch(f"the topic is one of {', '.join(NAMES)}", lambda topic: topic.name in NAMES, {}),
    conflicts={},
    state_kinds=(),
)
