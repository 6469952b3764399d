"""The kinds of state that mirrors, backups and restores carry, in the order in which they must be applied."""

from collections.abc import Iterable, Iterator

from . import FEATURES
from .core import CORE
from .state_kind import CopyMethod, Outcome, StateKind


def _after_their_needs(state_kinds: Iterable[StateKind]) -> Iterator[StateKind]:
    """Yield each kind of state after the kinds that it needs, recursively. A kind can be yielded more than once."""
    for one in state_kinds:
        yield from _after_their_needs(one.needs)
        yield one


STATE_KINDS = tuple(dict.fromkeys(_after_their_needs([*CORE, *(one for feature in FEATURES for one in feature.state_kinds)])))


def state_kinds(method: CopyMethod, *outcomes: Outcome) -> list[StateKind]:
    """Return the kinds of state for which this method of copying has one of the `outcomes`, in dependency order."""
    return [one for one in STATE_KINDS if one.handling(method).outcome in outcomes]
