"""The health of one replica as a state machine: all its transitions, and the step of repair that each state calls for. No I/O.

`ReplicaStatus` owns the state. The steps (`steps.py`) report what has happened as events. The table keeps two rules:

  1. A replica that counts as complete is never truncated at its damage, except at a torn tail when the controller elects it.
  2. Any other replica is truncated only after it has made sure, under the present leader, that this destroys no last copy.
"""

from enum import Enum, auto
from typing import assert_never


class DamageKind(Enum):
    """Why a replica cannot use its log from some offset on."""

    # Recovery has stopped at these, so the files may have valid batches beyond the end of the log.
    TORN_TAIL = auto()  # invalid bytes at the end, which may never have been synced
    TORN_BEFORE_VALID_BATCHES = auto()  # the same, but valid batches follow, so it may rather be a corrupt range
    SYNCED_BYTES = auto()  # invalid or missing bytes that were certainly synced
    JOURNAL_HOLE = auto()  # the same, because the journal that had them was damaged
    # The log ends with its last valid batch.
    FOUND_LATER = auto()  # the replica was working, and cannot be patched
    OUTDATED = auto()  # the bytes are valid, but compaction has made them unfit for the leader's log (`replication/purges.py`)


TORN_KINDS = frozenset({DamageKind.TORN_TAIL, DamageKind.TORN_BEFORE_VALID_BATCHES})
PATCHABLE_KINDS = frozenset({DamageKind.TORN_BEFORE_VALID_BATCHES, DamageKind.SYNCED_BYTES, DamageKind.JOURNAL_HOLE})


class Health(Enum):
    """The state of a replica. In all but the first two it is *damaged*, and neither accepts nor fetches records."""

    HEALTHY = "no fault is known"
    CORRUPT = "works on, and patches its corrupt ranges"
    PATCHING = "tries a quick patch, to stay eligible"
    UNREPORTED = "tells the controller"
    REPORTED = "still counts as complete, and waits"
    EXCLUDED = "is in neither the ISR nor the ELR, and looks for last copies"
    CLEARED = "asks the leader whether it may truncate"


class Event(Enum):
    """What can happen to a replica's health."""

    READ_FAILED = "a read meets an invalid batch"
    RANGES_PATCHED = "no corrupt range is left"
    DAMAGE_FOUND = "new damage is found"
    PATCH_FAILED = "the patch fails"
    WAIT_OVER = "the wait is over"
    REPORT_ANSWERED = "the controller answers"
    EXCLUDED = "it leaves the ISR and the ELR"
    INCLUDED = "it is in the ISR or the ELR"
    EPOCH_BEGUN = "a leader epoch begins"
    COPIES_SECURED = "no last copy is at risk"
    TRUNCATED = "it truncates its log"
    ELECTED_AS_IT_IS = "it is elected with a torn tail or outdated records"


# An event that is not listed leaves the state unchanged. A successful patch of damage ends the replica: the log is opened again.
TRANSITIONS: dict[Health, dict[Event, Health]] = {
    Health.HEALTHY: {
        Event.READ_FAILED: Health.CORRUPT,
        Event.DAMAGE_FOUND: Health.UNREPORTED,
    },
    Health.CORRUPT: {
        Event.RANGES_PATCHED: Health.HEALTHY,
        Event.DAMAGE_FOUND: Health.UNREPORTED,
    },
    Health.PATCHING: {
        Event.DAMAGE_FOUND: Health.UNREPORTED,
        Event.PATCH_FAILED: Health.UNREPORTED,
        Event.WAIT_OVER: Health.UNREPORTED,
        Event.EXCLUDED: Health.EXCLUDED,
        Event.ELECTED_AS_IT_IS: Health.HEALTHY,
    },
    Health.UNREPORTED: {
        Event.REPORT_ANSWERED: Health.REPORTED,
        Event.EXCLUDED: Health.EXCLUDED,
        Event.ELECTED_AS_IT_IS: Health.HEALTHY,
    },
    Health.REPORTED: {
        Event.DAMAGE_FOUND: Health.UNREPORTED,
        Event.WAIT_OVER: Health.UNREPORTED,
        Event.EXCLUDED: Health.EXCLUDED,
        Event.ELECTED_AS_IT_IS: Health.HEALTHY,
    },
    Health.EXCLUDED: {
        Event.INCLUDED: Health.UNREPORTED,
        Event.COPIES_SECURED: Health.CLEARED,
        Event.ELECTED_AS_IT_IS: Health.HEALTHY,
    },
    Health.CLEARED: {
        Event.DAMAGE_FOUND: Health.EXCLUDED,
        Event.INCLUDED: Health.UNREPORTED,
        Event.EPOCH_BEGUN: Health.EXCLUDED,
        Event.TRUNCATED: Health.HEALTHY,
        Event.ELECTED_AS_IT_IS: Health.HEALTHY,
    },
}

WAITS_S = {  # the states that WAIT_OVER ends
    Health.PATCHING: 3.0,  # the node stays fenced meanwhile
    Health.REPORTED: 10.0,  # the controller may decide otherwise by then (`metadata/torn_tails.py`)
}


class Step(Enum):
    """What the repair of a replica does next."""

    NOTHING = auto()
    WAIT = auto()  # a patch follows, but the controller must know first: the damage may hide more than a patch can restore
    PATCH_RANGES = auto()
    PATCH_DAMAGE = auto()
    # Each of these ends with COPIES_SECURED, unless a patch has succeeded.
    SECURE_TORN_TAIL = auto()
    PATCH_OR_SECURE_HIDDEN_BATCHES = auto()
    PATCH_OR_SECURE_LATER_BATCHES = auto()
    SECURE_LOG_END = auto()


def initial_health(kind: DamageKind | None) -> Health:
    """Return the state of a replica whose log was just opened, with or without damage.

    A report could make the controller elect it with a torn tail, and so truncate valid batches, or take the last reachable
    replicas out of the ELR. A patch that avoids this comes first.
    """
    if kind is None:
        return Health.HEALTHY
    return Health.PATCHING if kind in (DamageKind.TORN_BEFORE_VALID_BATCHES, DamageKind.SYNCED_BYTES) else Health.UNREPORTED


def after(health: Health, event: Event) -> Health:
    """Return the state that follows an event."""
    return TRANSITIONS[health].get(event, health)


def next_step(health: Health, kind: DamageKind | None, *, has_leader: bool) -> Step:
    """Return the next step of repair for a replica in this state, with this kind of damage."""
    if kind is None:
        return Step.PATCH_RANGES if health is Health.CORRUPT else Step.NOTHING
    if health is Health.EXCLUDED and has_leader:
        return _step_before_truncation(kind)
    if health is Health.CLEARED or kind not in PATCHABLE_KINDS:
        return Step.NOTHING
    return Step.WAIT if health is Health.UNREPORTED and kind not in TORN_KINDS else Step.PATCH_DAMAGE


def _step_before_truncation(kind: DamageKind) -> Step:
    match kind:
        case DamageKind.TORN_TAIL:
            return Step.SECURE_TORN_TAIL
        case DamageKind.TORN_BEFORE_VALID_BATCHES:
            return Step.PATCH_OR_SECURE_HIDDEN_BATCHES
        case DamageKind.SYNCED_BYTES | DamageKind.JOURNAL_HOLE:
            return Step.PATCH_OR_SECURE_LATER_BATCHES
        case DamageKind.FOUND_LATER | DamageKind.OUTDATED:
            return Step.SECURE_LOG_END
        case _:
            assert_never(kind)
