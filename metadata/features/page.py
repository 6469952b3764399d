"""Generates `docs/reference/combinations.md` from the declarations. A test compares the two."""

from . import FEATURES
from .all_state_kinds import STATE_KINDS
from .conflicts import CONFLICTS, FeatureConflict
from .declaration import Declaration
from .state_kind import CopyMethod, CopyOutcome, Handling, StateKind

HEAD = """# Combinations of features

<!-- `python -m quorumlog.node combinations > docs/reference/combinations.md` generates this page. Do not edit it. -->

A topic can have any features together, except for these pairs:

| Feature | Cannot be combined with | Reason |
|---|---|---|
"""

OLDER_LEVELS_HEAD = """
*Growth in order* means [adding partitions with `--keep-order`](../features/growth.md).

A new cluster allows the following pairs. An upgraded cluster refuses them until you
[raise its level](../operations/upgrades.md#levels):

| Feature | Other feature | Reason |
|---|---|---|
"""

MIDDLE = """
The cluster checks the effective settings of a topic, which include the defaults of its tenant and of the brokers. It refuses
the change that would create a conflict, whether that is a change of the topic, of a group, of a mirror or of a default. A
default in a node's configuration file is not checked against the topics that exist.

Switching off a feature of the first column is not enough while its data remain, such as delayed records that still wait. Only
the topic's leaders know whether data remain. Switching on the other feature therefore fails with a timeout while a partition
has no leader, or a leader that runs an older version.

The [level](../operations/upgrades.md) is the one that the cluster needs for a feature. The cluster cannot go below that level
while the feature is in use.

| Feature | A topic has it if | Data that can remain | Level |
|---|---|---|--:|
"""

STATE_KINDS_HEAD = """
## What travels

The table says what reaches the destination of a [mirror](../features/mirror.md), a
[restore from a bucket](tiered-storage.md#restore-a-cluster) and a [file backup](../features/backup.md), from level 4 on.
The commands name each thing that is **left behind**, if the cluster has it. They do not name state that is *not copied*,
because each cluster has its own.

Records get new offsets when a file backup is restored, so the restore *translates* stored offsets: they point to the same
records as before. The *lineage* of a topic lists the former topics whose offsets it continues, so that stored positions
stay valid.

| State | Mirror | Bucket | File backup | Offsets and topic ids |
|---|---|---|---|---|
"""
WORDS = {
    CopyOutcome.INCLUDED: "carried",
    CopyOutcome.CARRIED: "carried",
    CopyOutcome.LEFT: "**left behind**",
    CopyOutcome.OWN: "not copied",
}


def render() -> str:
    """Return the text of `docs/reference/combinations.md`, in Markdown."""
    at_all_levels = "".join(_conflict_row(conflict) for conflict in CONFLICTS if conflict.ending_level is None)
    at_older_levels = "".join(_conflict_row(conflict) for conflict in CONFLICTS if conflict.ending_level is not None)
    pairs = at_all_levels + OLDER_LEVELS_HEAD + at_older_levels
    return HEAD + pairs + MIDDLE + "".join(map(_row, FEATURES)) + STATE_KINDS_HEAD + "".join(map(_state_kind_row, STATE_KINDS))


def _conflict_row(conflict: FeatureConflict) -> str:
    return f"| {conflict.feature.name} | {conflict.other.name} | {conflict.reason} |\n"


def _row(feature: Declaration) -> str:
    switch = "" if feature.switch is None else feature.switch.words.replace("_", r"\_")
    return f"| {feature.name} | {switch} | {feature.state or ''} | {feature.level} |\n"


def _state_kind_row(state_kind: StateKind) -> str:
    cells = " | ".join(_cell(state_kind.handling(method)) for method in CopyMethod)
    return f"| {state_kind.name} | {cells} | {state_kind.translation or ''} |\n"


def _cell(handling: Handling) -> str:
    return WORDS[handling.outcome] + (f" ({handling.note})" if handling.note else "")
