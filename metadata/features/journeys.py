"""The kinds of state that mirrors, backups and restores carry, in the order in which they must be applied."""

from collections.abc import Iterable, Iterator

from . import FEATURES
from .cargo import Cargo, Outcome, Way
from .core import CORE


def _after_their_needs(cargoes: Iterable[Cargo]) -> Iterator[Cargo]:
    for one in cargoes:
        yield from _after_their_needs(one.needs)
        yield one


CARGOES = tuple(dict.fromkeys(_after_their_needs([*CORE, *(one for feature in FEATURES for one in feature.cargoes)])))


def cargoes(way: Way, *outcomes: Outcome) -> list[Cargo]:
    return [one for one in CARGOES if one.fate(way).outcome in outcomes]
