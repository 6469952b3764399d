"""Declares share groups, their dead-letter topics, and the push subscriptions that are built on them.

`configs/share.py` and `configs/subscription.py` have the settings of a group and of a subscription.
"""

from functools import lru_cache

from ..configs.setting import flag_setting, long_setting
from ..configs.share import DEAD_LETTER_TOPIC, TAKES_DEAD_LETTERS
from ..persistent import PersistentMap
from .compaction import COMPACTION
from .core import GROUP_SETTINGS, TOPICS
from .declaration import Declaration, Switch
from .deduplication import DEDUPLICATION
from .delays import DELAYS
from .state_kind import CARRIED, INCLUDED, CopyOutcome, Handling, StateKind, carried, not_carried

FINISHED_RETENTION = "quorumlog.finished.retention.ms"
FINISHED_RETENTION_MS = 14 * 24 * 3600 * 1000  # of a queue without a retention


@lru_cache(maxsize=4)
def _dead_letter_topics(group_configs: PersistentMap[str, PersistentMap[str, str]]) -> frozenset[str | None]:
    return frozenset(given.get(DEAD_LETTER_TOPIC) for given in group_configs.values())


SHARE_POSITIONS = StateKind(
    name="positions of share groups",
    stored_in=("SharePosition", "ShareChange", "ShareGroupEpoch"),
    needs=(TOPICS, GROUP_SETTINGS),
    mirror=carried("with `--groups`, from the oldest unfinished record on"),
    bucket=CARRIED,
    files=carried("from the oldest unfinished record on"),
    translation=(
        "A position refers to the copy of its topic. A position beyond the copied records is lowered to their end. "
        "A file backup translates the positions."
    ),
)

SHARE_GROUPS = Declaration(
    name="share groups",
    settings=(
        long_setting(
            FINISHED_RETENTION,
            -1,
            "Records that are older than this are deleted when the share group with the topic's name and the topic's push "
            "subscriptions have finished them and all earlier ones. A queue without a retention has 14 days. -1: no limit.",
            least=-1,
        ),
    ),
    switch=None,
    conflicts={},
    state_kinds=(SHARE_POSITIONS,),
)


REPLAY_NOTES = StateKind(
    name="dead-letter records, and which of them were replayed",
    stored_in=(TAKES_DEAD_LETTERS,),
    needs=(TOPICS,),
    mirror=INCLUDED,
    bucket=INCLUDED,
    files=INCLUDED,
    translation="A file backup translates the offsets that identify the replayed records.",
)

DEAD_LETTERS = Declaration(
    name="dead-letter records",
    settings=(
        flag_setting(TAKES_DEAD_LETTERS, False, "Whether share groups can write their dead-letter records to this topic."),
    ),
    switch=Switch(
        f"the topic is a group's {DEAD_LETTER_TOPIC}",
        lambda topic: topic.name in _dead_letter_topics(topic.image.group_configs),
        {},
    ),
    conflicts={
        COMPACTION: "one dead-letter record would replace another",
        DEDUPLICATION: "dead-letter records would be dropped as duplicates",
        DELAYS: "dead-letter records could be delayed again",
    },
    state_kinds=(REPLAY_NOTES,),
)

SUBSCRIPTION_STATE = StateKind(
    name="push subscriptions",
    stored_in=("subscription",),
    needs=(TOPICS, SHARE_POSITIONS),
    mirror=carried("with `--groups`; paused. When a standby takes over, it resumes those that ran at the source"),
    bucket=carried("paused"),
    files=carried("paused"),
    translation="A subscription refers to the copy of its topic.",
)

_ROTATE = not_carried("run `quorumlog subscriptions rotate NAME`, and then `resume`")
SUBSCRIPTION_SECRETS = StateKind(
    name="signing secrets of push subscriptions",
    stored_in=(),
    needs=(SUBSCRIPTION_STATE,),
    mirror=Handling(CopyOutcome.INCLUDED, "if the user at the source may read them"),
    bucket=_ROTATE,
    files=_ROTATE,
    translation=None,
)

AUTHORIZATION_REQUIRED = "authorization.required"
_ALTER = not_carried("run `quorumlog subscriptions alter NAME --authorization-file FILE`")
SUBSCRIPTION_HEADERS = StateKind(
    name="Authorization headers of push subscriptions",
    stored_in=(),
    needs=(SUBSCRIPTION_STATE,),
    mirror=SUBSCRIPTION_SECRETS.mirror,
    bucket=_ALTER,
    files=_ALTER,
    translation=None,
)

SUBSCRIPTIONS = Declaration(
    name="push subscriptions",
    settings=(),
    switch=None,
    conflicts={},
    state_kinds=(SUBSCRIPTION_STATE, SUBSCRIPTION_SECRETS, SUBSCRIPTION_HEADERS),
)
