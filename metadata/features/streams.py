"""Declares streams groups (KIP-1071). `configs/streams.py` has their settings."""

from ..configs.streams import STREAMS_GROUP_SETTINGS
from ..levels import STREAMS_PROTOCOL
from .declaration import Declaration, Downgrade
from .state_kind import CopyOutcome, Handling, StateKind

_SENT_AGAIN = Handling(CopyOutcome.OWN, "the application sends its topology again")

# Their offsets and settings travel like those of consumer groups, and their internal topics like any topic.
STREAMS_TASKS = StateKind(
    name="topologies and tasks of streams groups",
    stored_in=(
        *("StreamsGroupMetadata", "StreamsTopology", "StreamsMember"),
        *("StreamsTargetEpoch", "StreamsTarget", "StreamsAssignment"),
    ),
    needs=(),
    mirror=_SENT_AGAIN,
    bucket=_SENT_AGAIN,
    files=_SENT_AGAIN,
    translation=None,
)

STREAMS_GROUPS = Declaration(
    name="streams groups",
    level=STREAMS_PROTOCOL,
    settings=(),
    switch=None,
    state="members of streams groups",
    conflicts={},
    downgrade=Downgrade(
        lambda image: (name for name, given in image.group_configs.items() if STREAMS_GROUP_SETTINGS.keys() & given.keys()),
        "delete the streams.* settings of all groups, and stop the applications until `quorumlog groups list` shows their "
        "groups as empty. Settings or members remain in",
    ),
    state_kinds=(STREAMS_TASKS,),
)
