"""Declares deduplication: a partition drops a record that repeats the event id and the content of an earlier one."""

from ..configs.setting import long_setting
from .core import TOPICS
from .declaration import Declaration, Switch
from .state_kind import CopyOutcome, Handling, StateKind

WINDOW = long_setting(
    "quorumlog.dedup.window.ms",
    0,
    "A record with an event-id header is dropped and acknowledged if its partition received one with the same key, value and "
    "headers within this time. The response contains the offset of the first record. 0: no deduplication. Records of "
    "transactions are not deduplicated.",
    most=7 * 24 * 3600 * 1000,
)

_OF_RECORDS = Handling(CopyOutcome.INCLUDED, "those of the records that arrive")
EVENT_IDS = StateKind(
    name="event ids",
    stored_in=(WINDOW.name,),
    needs=(TOPICS,),
    mirror=_OF_RECORDS,
    bucket=Handling(CopyOutcome.INCLUDED, "except those of records that a tiered topic has deleted"),
    files=_OF_RECORDS,
    translation=None,
)

DEDUPLICATION = Declaration(
    name="deduplication",
    settings=(WINDOW,),
    switch=Switch(f"{WINDOW.name} above 0", lambda topic: bool(topic.value(WINDOW)), {WINDOW.name: "0"}),
    conflicts={},
    state_kinds=(EVENT_IDS,),
)
