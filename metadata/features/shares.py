"""Declares share groups, their dead-letter topics, and the push subscriptions that are built on them.

`configs/share.py` and `configs/subscription.py` have the settings of a group and of a subscription.
"""

from collections.abc import Set
from functools import lru_cache, partial

from ..configs.setting import flag_setting
from ..configs.share import DEAD_LETTER_TOPIC, PAUSE_SETTINGS, QUEUE_SETTINGS, SHARE_GROUP_SETTINGS, TAKES_DEAD_LETTERS
from ..image import Image
from ..levels import DISASTER_RECOVERY, FIRST, QUEUE_CONTROLS, QUEUES
from ..persistent import PersistentMap
from .compaction import COMPACTION
from .core import GROUP_SETTINGS, TOPICS
from .declaration import Declaration, Downgrade, Switch, Until
from .deduplication import DEDUPLICATION
from .delays import DELAYS
from .mirror import MIRRORS
from .state_kind import CARRIED, INCLUDED, CopyOutcome, Handling, StateKind, carried, not_carried


def _groups_with(settings: Set[str], image: Image) -> list[str]:
    """Return the groups on which at least one of these settings is set."""
    return [name for name, given in image.group_configs.items() if not settings.isdisjoint(given)]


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
    level=3,
    settings=(),
    switch=None,
    state=None,
    conflicts={},
    downgrade=Downgrade(partial(_groups_with, SHARE_GROUP_SETTINGS.keys()), "delete the settings of the groups"),
    state_kinds=(SHARE_POSITIONS,),
)

JOB_QUEUES = Declaration(
    name="job queues",
    level=QUEUES,
    settings=(),
    switch=None,
    state=None,
    conflicts={},
    downgrade=Downgrade(partial(_groups_with, QUEUE_SETTINGS.keys()), f"delete {', '.join(QUEUE_SETTINGS)} of the groups"),
    state_kinds=(),  # a queue consists of topics, and of the settings and positions of a group
)

PAUSES_AND_PURGES = Declaration(
    name="pauses and purges of queues",
    level=QUEUE_CONTROLS,
    settings=(),
    switch=None,
    state=None,
    conflicts={},
    downgrade=Downgrade(partial(_groups_with, PAUSE_SETTINGS.keys()), f"delete {', '.join(PAUSE_SETTINGS)} of the groups"),
    state_kinds=(),  # a pause is a setting of a group, and a purge changes its positions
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
    level=FIRST,  # a topic can be prepared for them at any level
    settings=(
        flag_setting(TAKES_DEAD_LETTERS, False, "Whether share groups can write their dead-letter records to this topic."),
    ),
    switch=Switch(
        f"the topic is a group's {DEAD_LETTER_TOPIC}",
        lambda topic: topic.name in _dead_letter_topics(topic.image.group_configs),
        {},
    ),
    state=None,
    conflicts={
        COMPACTION: "one dead-letter record would replace another",
        DEDUPLICATION: "dead-letter records would be dropped as duplicates",
        DELAYS: "dead-letter records could be delayed again",
        MIRRORS: Until(DISASTER_RECOVERY, "only the mirror may append to its topic"),
    },
    downgrade=None,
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
    level=3,
    settings=(),
    switch=None,
    state=None,
    conflicts={},
    downgrade=Downgrade(lambda image: image.subscription_configs, "delete the subscriptions"),
    state_kinds=(SUBSCRIPTION_STATE, SUBSCRIPTION_SECRETS),
)

DROPPED_SUBSCRIPTION_SETTINGS = ("outage", "owner")  # by a downgrade
_LATER_SECRETS = frozenset({AUTHORIZATION_REQUIRED, "signing.older.secrets"})
LATER_SUBSCRIPTION_SETTINGS = _LATER_SECRETS.union(DROPPED_SUBSCRIPTION_SETTINGS)

SUBSCRIPTION_ADDITIONS = Declaration(
    name="subscriptions with an owner, an outage, an Authorization header or several old secrets",
    level=4,
    settings=(),
    switch=None,
    state=None,
    conflicts={},
    downgrade=Downgrade(
        lambda image: (name for name, given in image.subscription_configs.items() if not _LATER_SECRETS.isdisjoint(given)),
        "run `alter --no-authorization` or `rotate --overlap 0s` for the subscriptions",
    ),
    state_kinds=(SUBSCRIPTION_HEADERS,),
)
