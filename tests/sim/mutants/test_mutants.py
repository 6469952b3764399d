"""Tests that bugs can be planted and removed, and that an outdated mutant is reported."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from tests.model.scopes import SCOPES
from tests.sim import kept
from tests.sim.mutants import CATALOGUE, Moved, Mutant, find
from tests.sim.mutants.judges import JUDGES
from tests.sim.mutants.mutant import edit, function_at


def test_each_mutant_has_a_unique_name_and_a_description() -> None:
    """Each mutant has a unique name, a known runner, and a description of what it breaks and what exposes it."""
    names = [mutant.name for mutant in CATALOGUE]
    assert len(names) == len(set(names)) >= 24
    assert all(mutant.seeds > 0 or mutant.case in {*kept.names(), *SCOPES} for mutant in CATALOGUE)
    assert all(mutant.breaks.endswith(".") and mutant.needs.endswith(".") for mutant in CATALOGUE)
    assert {mutant.judge for mutant in CATALOGUE} <= JUDGES.keys()
    assert [find(name).name for name in names] == names


def test_the_error_for_an_unknown_mutant_lists_the_valid_names() -> None:
    with pytest.raises(KeyError, match=r"there is no mutant 'nothing'; there are .*skips-the-fsync"):
        find("nothing")


class Sample:
    """A class with several kinds of methods, in which the tests plant bugs."""

    def __init__(self) -> None:
        self.__secret = 1

    def reveal(self) -> int:
        return self.__secret + 1

    @property
    def shown(self) -> int:
        return super().__hash__() * 0 + 1

    def explained(self) -> int:
        """Add two numbers, and
        return total."""
        total = 1  # return total
        # A comment between two statements.
        total += 2
        return total

    @staticmethod
    def doubled(number: int, *, times: int = 2) -> int:
        return number * times


HERE = f"{__name__}:Sample"


def planted_in(path: str, *changes: tuple[str, str]) -> Mutant:
    target = f"{HERE}.{path}"
    return Mutant("sample", "A rule.", "Nothing.", (edit(target, *changes),), seeds=1)


@pytest.mark.parametrize(
    ("path", "change", "healthy", "broken"),
    [
        ("reveal", ("+ 1", "+ 5"), 2, 6),
        ("shown", ("* 0 + 1", "* 0 + 7"), 1, 7),
        ("doubled", ("number * times", "number + times"), 6, 5),
    ],
)
def test_methods_of_every_kind_can_be_changed(path: str, change: tuple[str, str], healthy: int, broken: int) -> None:
    """A bug can be planted in a method with private names, a property that uses super(), or a static method.

    A reference that was taken before the planting also gets the bug.
    """
    sample = Sample()
    asks: dict[str, Callable[[], int]] = {
        "reveal": sample.reveal,
        "shown": lambda: sample.shown,
        "doubled": lambda: sample.doubled(3),
    }
    ask = asks[path]
    assert ask() == healthy
    with planted_in(path, change).planted():
        assert ask() == broken
    assert ask() == healthy


def test_docstrings_and_comments_do_not_count() -> None:
    """Planting ignores docstrings and comments that repeat or interrupt the text to be replaced."""
    with planted_in("explained", ("total = 1\n    total += 2", "total = 5")).planted():
        assert Sample().explained() == 5
    with planted_in("explained", ("return total", "return -total")).planted():
        assert Sample().explained() == -3


@pytest.mark.parametrize(
    ("target", "sentence"),
    [
        (f"{HERE}.gone", "does not exist any more"),
        (f"{__name__}:HERE", "is no function any more"),
        (f"{__name__}:Gone.x", "'Gone'"),
    ],
)
def test_a_missing_target_function_is_reported(target: str, sentence: str) -> None:
    with pytest.raises(Moved, match=sentence):
        function_at(target)


def test_missing_or_ambiguous_target_text_is_reported() -> None:
    with pytest.raises(Moved, match="holds 0 times"), planted_in("reveal", ("nowhere", "")).planted():
        pass
    with pytest.raises(Moved, match="holds 2 times"), planted_in("reveal", ("self", "us")).planted():
        pass


def test_nothing_is_planted_if_one_part_cannot_be() -> None:
    """If the second edit of a mutant does not match, the function of its first edit stays unchanged."""
    whole = planted_in("reveal", ("+ 1", "+ 5"))
    half = replace(whole, edits=(*whole.edits, edit(f"{HERE}.doubled", ("nowhere", ""))))
    with pytest.raises(Moved), half.planted():
        pass
    assert Sample().reveal() == 2


def test_a_mutant_is_not_planted_over_another() -> None:
    mutant = planted_in("reveal", ("+ 1", "+ 5"))
    with mutant.planted(), pytest.raises(Moved, match="planted already"), mutant.planted():
        pass
    assert Sample().reveal() == 2
