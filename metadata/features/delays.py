"""Declares delayed records: consumers get a record only when it is due."""

from ..configs.setting import flag_setting, int_setting, long_setting
from .core import TOPICS
from .declaration import Declaration, Switch
from .internal import INTERNAL
from .state_kind import INCLUDED, CopyOutcome, Handling, StateKind

DELAY_ENABLE, DELAY_MAX, DELAY_WAITING_MAX = (f"quorumlog.delay.{name}" for name in ("enable", "max.ms", "waiting.max"))
IGNORE_HEADERS = "quorumlog.delay.ignore.headers"
CANCEL_BY_KEY = "quorumlog.delay.cancel.by.key"

ENABLE = flag_setting(
    DELAY_ENABLE,
    False,
    "Whether a record with the header deliver-at or deliver-after-ms is appended only when it is due. Otherwise such a record "
    "is refused. If it is set to false again, the records that wait are still delivered.",
)

SETTINGS = (
    ENABLE,
    flag_setting(
        IGNORE_HEADERS,
        False,
        f"Whether a topic without {DELAY_ENABLE} stores deliver-at, deliver-after-ms and deliver-cancel as ordinary headers, "
        "instead of refusing their records. Copies and restores set it while they write.",
    ),
    long_setting(
        DELAY_MAX,
        366 * 24 * 3600 * 1000,
        "Largest delay that a record may request. A batch with a longer one is refused.",
        most=100 * 366 * 24 * 3600 * 1000,
    ),
    int_setting(
        DELAY_WAITING_MAX,
        2_000_000,
        "Maximum number of delayed records that wait in one partition. A batch that would exceed it is refused.",
    ),
)

BY_KEY = flag_setting(
    CANCEL_BY_KEY,
    False,
    "Whether a cancellation also finds the delayed records with its key in the other partitions. The cluster sets it when a "
    "topic with delayed records gets more partitions.",
)

WAITING_RECORDS = StateKind(
    name="delayed records that wait",
    stored_in=("DelayEntry", CANCEL_BY_KEY, *(setting.name for setting in SETTINGS)),
    needs=(TOPICS,),
    mirror=Handling(CopyOutcome.INCLUDED, "the copy delivers none until the mirror ends"),
    bucket=INCLUDED,
    files=Handling(CopyOutcome.INCLUDED, "those that are due by then are delivered at once"),
    translation="A mirror and a bucket keep the offsets by which they can be cancelled.",
)

DELAYS = Declaration(
    name="delayed records",
    settings=SETTINGS,
    switch=Switch(f"{DELAY_ENABLE}=true", lambda topic: bool(topic.value(ENABLE)), {DELAY_ENABLE: "false"}),
    conflicts={
        INTERNAL: "the nodes act on each record of an internal topic as soon as it is written",
    },
    state_kinds=(WAITING_RECORDS,),
)

CANCELLATIONS_BY_KEY = Declaration(
    name="cancellations across partitions",
    settings=(BY_KEY,),
    switch=Switch(f"{CANCEL_BY_KEY}=true", lambda topic: bool(topic.value(BY_KEY)), {}),
    conflicts={},
    state_kinds=(WAITING_RECORDS,),
)
