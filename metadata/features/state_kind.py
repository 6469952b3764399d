"""The form in which a feature declares what becomes of its state when a cluster moves. There are no defaults."""

from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple


class CopyMethod(Enum):
    MIRROR = "mirror"
    BUCKET = "bucket"
    FILES = "files"


class Outcome(Enum):
    INCLUDED = auto()  # it arrives with the kind of state that it needs, without a step of its own
    CARRIED = auto()  # the method has a step for it
    LEFT = auto()  # an operator would miss it, so the method looks for it and names it
    OWN = auto()  # each cluster has its own


class Handling(NamedTuple):
    """What one method of copying does with a kind of state. The note is for the manual, and names a remedy if state is left."""

    outcome: Outcome
    note: str = ""


INCLUDED, CARRIED, OWN = Handling(Outcome.INCLUDED), Handling(Outcome.CARRIED), Handling(Outcome.OWN)


def carried(note: str) -> Handling:
    return Handling(Outcome.CARRIED, note)


def left(remedy: str) -> Handling:
    return Handling(Outcome.LEFT, remedy)


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class StateKind:
    """One kind of state. A test checks that each setting of topics and each kind of stored record belongs to one."""

    name: str  # a noun phrase in the plural, for messages and the manual
    stored_in: tuple[str, ...]  # names of record types, of kinds of resources with settings, and of settings of topics
    needs: tuple["StateKind", ...]  # what must arrive before it
    mirror: Handling
    bucket: Handling
    files: Handling
    translation: str | None  # of the offsets and topic ids in it; None if it has none

    def handling(self, method: CopyMethod) -> Handling:
        return {CopyMethod.MIRROR: self.mirror, CopyMethod.BUCKET: self.bucket, CopyMethod.FILES: self.files}[method]
