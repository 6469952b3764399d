"""Declares deduplication: a partition drops a record whose event id it has seen."""

from ..configs.setting import flag_setting, int_setting, long_setting
from .core import TOPICS
from .declaration import Declaration, Switch
from .state_kind import CopyOutcome, Handling, StateKind

WINDOW = long_setting(
    "quorumlog.dedup.window.ms",
    0,
    "A record is dropped and acknowledged if its partition received the same event-id header within this time. "
    "The response contains the offset of the first record. 0: no deduplication. Records of transactions are "
    "not deduplicated.",
    most=7 * 24 * 3600 * 1000,
)

SETTINGS = (
    WINDOW,
    int_setting(
        "quorumlog.dedup.ids.max",
        1_000_000,
        "Maximum number of event ids that a partition remembers within quorumlog.dedup.window.ms. Each takes "
        "about 150 bytes of memory, as long as event_id_bytes_total_max allows. "
        "If there are more, the oldest are forgotten early; this is counted and logged.",
        least=1,
        most=10_000_000,
    ),
)

BY_CONTENT = flag_setting(
    "quorumlog.dedup.by.content",
    False,
    "Whether a record with a known event-id is dropped only if its key, value and headers are the same, too. New queues have it. "
    "A request that sets quorumlog.dedup.window.ms without naming this setting switches it off.",
)

_OF_RECORDS = Handling(CopyOutcome.INCLUDED, "those of the records that arrive")
EVENT_IDS = StateKind(
    name="event ids",
    stored_in=tuple(setting.name for setting in (*SETTINGS, BY_CONTENT)),
    needs=(TOPICS,),
    mirror=_OF_RECORDS,
    bucket=Handling(CopyOutcome.INCLUDED, "except those of records that a tiered topic has deleted"),
    files=_OF_RECORDS,
    translation=None,
)

DEDUPLICATION = Declaration(
    name="deduplication",
    settings=SETTINGS,
    switch=Switch(f"{WINDOW.name} above 0", lambda topic: bool(topic.value(WINDOW)), {WINDOW.name: "0"}),
    conflicts={},
    state_kinds=(EVENT_IDS,),
)

CONTENT_COMPARISON = Declaration(
    name="deduplication by content",
    settings=(BY_CONTENT,),
    switch=Switch(f"{BY_CONTENT.name}=true", lambda topic: bool(topic.value(BY_CONTENT)), {}),
    conflicts={},
    state_kinds=(EVENT_IDS,),
)
