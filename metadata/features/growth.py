"""Declares growth in order: a group reads a new partition only after the earlier records of its keys (`metadata/growth.py`)."""

from ..configs.setting import SettingDefinition, SettingType, long_setting
from ..growth import GROWTH, GROWTH_WAIT, PATTERN, WAIT_MS
from .compaction import COMPACTION
from .core import TOPICS
from .declaration import Declaration, Switch
from .state_kind import CARRIED, INCLUDED, StateKind

STEPS = SettingDefinition(
    GROWTH,
    SettingType.STRING,
    "",
    "History of the partition increases that kept the order of keys; `quorumlog topics grow TOPIC COUNT --keep-order` sets it. "
    "Without it, no group waits for a partition.",
    pattern=PATTERN,
    form="steps such as 2>4:310,295;4>12",
)

SETTINGS = (
    STEPS,
    long_setting(
        GROWTH_WAIT,
        WAIT_MS,
        "After `quorumlog topics grow TOPIC COUNT --keep-order`: how long a group without a committed offset in an old partition "
        "waits for the new ones.",
    ),
)

GROWTHS = StateKind(
    name="partitions added with `--keep-order`",
    stored_in=tuple(setting.name for setting in SETTINGS),
    needs=(TOPICS,),
    mirror=INCLUDED,
    bucket=CARRIED,
    files=CARRIED,
    translation=(
        "A group must reach a stored offset in an old partition before it gets the new ones. If the copy ends earlier, "
        "that offset is lowered to its end. A file backup translates the offset."
    ),
)

ORDERED_GROWTH = Declaration(
    name="growth in order",
    settings=SETTINGS,
    switch=Switch(f"{GROWTH} is set", lambda topic: bool(topic.value(STEPS)), {}),
    conflicts={COMPACTION: "the last value of a key would stay in its old partition for ever"},
    state_kinds=(GROWTHS,),
)
