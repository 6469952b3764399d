"""Declares mirrors: the nodes copy topics of another cluster. `configs/mirror.py` has the settings of a mirror."""

from .declaration import Declaration, Switch
from .state_kind import OWN, StateKind, not_carried
from .tiering import TIERS

MIRROR_STATE = StateKind(
    name="mirrors",
    stored_in=("mirror", "MirroredRecord", "CopiedRecord"),
    needs=(),
    mirror=OWN,
    bucket=not_carried("they are ended, because a bucket has no credentials. Create them again"),
    files=not_carried("create them again"),
    translation=None,
)

MIRRORS = Declaration(
    name="mirrors",
    settings=(),
    switch=Switch("a mirror copies the topic", lambda topic: topic.name in topic.image.mirrored, {}),
    conflicts={TIERS: "the source's retention decides what a mirror deletes"},
    state_kinds=(MIRROR_STATE,),
)


PAIR_STATE = StateKind(
    name="roles in pairs of clusters, and truncations",
    stored_in=("StandbyRecord", "TruncationRecord"),
    needs=(),
    mirror=OWN,
    bucket=OWN,
    files=OWN,
    translation=None,
)

FENCES = Declaration(
    name="fences of primaries",
    settings=(),
    switch=None,
    conflicts={},
    state_kinds=(PAIR_STATE,),
)
