"""Declares streams groups (KIP-1071). `configs/streams.py` has their settings."""

from .declaration import Declaration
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
    settings=(),
    switch=None,
    conflicts={},
    state_kinds=(STREAMS_TASKS,),
)
