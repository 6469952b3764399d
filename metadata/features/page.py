"""Generates `docs/reference/combinations.md` from the declarations. A test compares the two."""

from . import FEATURES
from .all_state_kinds import STATE_KINDS
from .conflicts import CONFLICTS, FeatureConflict
from .declaration import Declaration, Switch
from .state_kind import CopyMethod, CopyOutcome, Handling, StateKind

HEAD = """# Combinations of features

<!-- `python -m quorumlog.node combinations > docs/reference/combinations.md` generates this page. Do not edit it. -->

A topic can have any features together, except for these pairs:

| Feature | Cannot be combined with | Reason |
|---|---|---|
"""


MIDDLE = """
*Growth in order* means [adding partitions with `--keep-order`](../features/growth.md).

The cluster checks the effective settings of a topic, which include the defaults of its tenant and of the brokers. It refuses
the change that would create a conflict, whether that is a change of the topic, of a group, of a mirror or of a default. A
default in a node's configuration file is not checked against the topics that exist.

| Feature | A topic has it if |
|---|---|
"""

STATE_KINDS_HEAD = """
## What travels

The table says what reaches the destination of a [mirror](../features/mirror.md), a
[restore from a bucket](tiered-storage.md#restore-a-cluster) and a [file backup](../features/backup.md).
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
    conflicts = "".join(map(_conflict_row, CONFLICTS))
    switches = "".join(_row(feature, feature.switch) for feature in FEATURES if feature.switch is not None)
    state_kinds = "".join(map(_state_kind_row, STATE_KINDS))
    return HEAD + conflicts + MIDDLE + switches + STATE_KINDS_HEAD + state_kinds


def _conflict_row(conflict: FeatureConflict) -> str:
    return f"| {conflict.feature.name} | {conflict.other.name} | {conflict.reason} |\n"


def _row(feature: Declaration, switch: Switch) -> str:
    condition = switch.words.replace("_", r"\_")
    return f"| {feature.name} | {condition} |\n"


def _state_kind_row(state_kind: StateKind) -> str:
    cells = " | ".join(_cell(state_kind.handling(method)) for method in CopyMethod)
    return f"| {state_kind.name} | {cells} | {state_kind.translation or ''} |\n"


def _cell(handling: Handling) -> str:
    return WORDS[handling.outcome] + (f" ({handling.note})" if handling.note else "")
