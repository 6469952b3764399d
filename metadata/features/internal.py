"""Declares the topics in which the nodes keep their own state. `configs/protection.py` guards their other settings."""

from ..internal_topics import INTERNAL_TOPICS, SCHEMAS_TOPIC
from ..levels import FIRST
from .declaration import Declaration, Switch

NAMES = sorted((*INTERNAL_TOPICS, SCHEMAS_TOPIC))

INTERNAL = Declaration(
    name="internal topics",
    level=FIRST,
    settings=(),
    switch=Switch(f"the topic is one of {', '.join(NAMES)}", lambda topic: topic.name in NAMES, {}),
    state=None,
    conflicts={},
    downgrade=None,
    state_kinds=(),
)
