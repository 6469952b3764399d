"""Chooses the cases to run against a planted bug, and their order.

The seed that found each bug last is cached in `build/`. It is not committed, because most changes of the nodes
change what a seed does.
"""

import json
from collections.abc import Iterable
from pathlib import Path

from tests.model.scopes import SMALL
from tests.sim import kept

from .catalogue import CATALOGUE
from .hunt import Outcome
from .judges import Case
from .mutant import Mutant

KNOWN_SEEDS = Path(__file__).resolve().parents[3] / "build" / "planted-bugs" / "known_seeds.json"


def cases_of(mutant: Mutant, *, judge: str | None = None, first: int = 0, count: int | None = None) -> list[Case]:
    """Return the seeds, saved plans or scopes to run against the mutant.

    The seed that last found it comes first, unless the caller sets `judge` or the seeds. That seed can miss after a code change.
    """
    if mutant.case and judge in (None, mutant.judge):
        return [mutant.case]
    if judge == "plan":
        return list(kept.names())
    if judge == "model":
        return [scope.name for scope in SMALL]
    seeds = range(first, first + (mutant.seeds if count is None else count))
    known = _known_seeds().get(mutant.name) if (judge, first, count) == (None, 0, None) else None
    return list(seeds if known is None else dict.fromkeys([known, *seeds]))


def remember(outcomes: Iterable[Outcome]) -> None:
    """Store the seeds that have found bugs, and drop those of bugs that the catalogue no longer has."""
    seeds = _known_seeds() | {one.name: one.case for one in outcomes if isinstance(one.case, int)}
    current = {mutant.name: seeds[mutant.name] for mutant in CATALOGUE if mutant.name in seeds}
    KNOWN_SEEDS.parent.mkdir(parents=True, exist_ok=True)
    KNOWN_SEEDS.write_text(json.dumps(current, indent=2) + "\n")


def _known_seeds() -> dict[str, int]:
    """Return the cached seeds; none if the cache is missing, or if an interrupted run has left half of it."""
    try:
        return json.loads(KNOWN_SEEDS.read_text())
    except FileNotFoundError, json.JSONDecodeError:
        return {}
