"""Declares the assignment intervals of groups. They have no effect, but an older controller does not know their names."""

from ..configs.group import ASSIGNMENT_INTERVAL_SETTINGS
from ..levels import GROUP_INTERVALS
from .declaration import Declaration, Downgrade

ASSIGNMENT_INTERVALS = Declaration(
    name="assignment intervals of groups",
    level=GROUP_INTERVALS,
    settings=(),
    switch=None,
    state=None,
    conflicts={},
    downgrade=Downgrade(
        lambda image: (name for name, given in image.group_configs.items() if ASSIGNMENT_INTERVAL_SETTINGS.keys() & given.keys()),
        f"delete {', '.join(ASSIGNMENT_INTERVAL_SETTINGS)} of the groups",
    ),
    state_kinds=(),  # they are settings of groups
)
