"""The form in which a feature declares how mirrors, backups and restores handle its state. There are no defaults."""

from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple


class CopyMethod(Enum):
    """A way to copy a cluster: a mirror, a restore from a bucket, or a file backup."""

    MIRROR = "mirror"
    BUCKET = "bucket"
    FILES = "files"


class CopyOutcome(Enum):
    """What happens to a kind of state when a cluster is copied."""

    INCLUDED = auto()  # it arrives with the kind of state that it needs, without a step of its own
    CARRIED = auto()  # the method has a step for it
    LEFT = auto()  # an operator would miss it, so the method looks for it and names it
    OWN = auto()  # each cluster has its own


class Handling(NamedTuple):
    """The outcome that one method of copying has for a kind of state, with a note for the manual.

    If the state is left behind, the note names a remedy.
    """

    outcome: CopyOutcome
    note: str = ""


INCLUDED, CARRIED, OWN = Handling(CopyOutcome.INCLUDED), Handling(CopyOutcome.CARRIED), Handling(CopyOutcome.OWN)


def carried(note: str) -> Handling:
    """Declare that a method of copying has a step for a kind of state. The note is for the manual."""
    return Handling(CopyOutcome.CARRIED, note)


def not_carried(remedy: str) -> Handling:
    """Declare that a method of copying leaves a kind of state behind, and what the operator can do about it."""
    return Handling(CopyOutcome.LEFT, remedy)


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class StateKind:
    """A kind of cluster state, such as ACLs or group offsets, and how each method of copying handles it.

    A test checks that each topic setting and each kind of stored record belongs to one.
    """

    name: str  # a noun phrase in the plural, for messages and the manual
    stored_in: tuple[str, ...]  # names of record types, of kinds of resources with settings, and of settings of topics
    needs: tuple[StateKind, ...]  # the kinds that must be copied before this one
    mirror: Handling
    bucket: Handling
    files: Handling
    translation: str | None  # for the manual: how its offsets and topic ids are translated; None if it has none

    def handling(self, method: CopyMethod) -> Handling:
        return {CopyMethod.MIRROR: self.mirror, CopyMethod.BUCKET: self.bucket, CopyMethod.FILES: self.files}[method]
