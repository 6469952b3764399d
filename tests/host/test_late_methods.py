"""A dataclass whose methods are compiled late behaves as any other."""

import dataclasses
import sys
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import FrozenInstanceError, dataclass, field, replace
from types import FunctionType

import pytest

from quorumlog.host.late_methods import late_methods

METHODS = ("__init__", "__repr__", "__eq__", "__lt__", "__hash__", "__setattr__", "__delattr__")
both_ways = pytest.mark.parametrize("way", [nullcontext, late_methods])


@both_ways
@pytest.mark.parametrize("slots", [False, True])
def test_a_frozen_class_has_all_methods_and_keeps_the_real_ones(way: type[nullcontext[None]], slots: bool) -> None:
    def place() -> type:
        fields: list[tuple[str, type, object]] = [("topic", str, field()), ("nodes", tuple, field(default_factory=tuple))]
        return dataclasses.make_dataclass(
            "Place", fields, namespace={"__doc__": "A place."}, frozen=True, order=True, slots=slots
        )

    with way():
        made = place()
    one = made("a")
    assert repr(one) == "Place(topic='a', nodes=())"
    assert one == made(topic="a") != replace(one, nodes=(1,)) > one < made("b")
    assert hash(one) == hash(("a", ()))
    changes: list[Callable[[], None]] = [lambda: setattr(one, "topic", "b"), lambda: delattr(one, "topic")]
    for change in changes:
        with pytest.raises(FrozenInstanceError):
            change()
    with pytest.raises(TypeError, match=r"Place.__init__\(\) missing 1 required"):
        made()
    assert {type(vars(made)[name]) for name in METHODS} == {FunctionType}


@both_ways
def test_a_subclass_may_be_the_first_to_use_a_method(way: type[nullcontext[None]]) -> None:
    with way():

        @dataclass
        class Base:
            """Not frozen, so without a hash."""

            number: int

        class Derived(Base):
            def __init__(self) -> None:
                super().__init__(7)

    assert (Derived().number, Base(1).number) == (7, 1)
    assert Derived() == Derived() != Base(7)
    assert "__eq__" not in vars(Derived)
    with pytest.raises(TypeError, match="unhashable"):
        hash(Base(1))


def test_only_classes_within_the_block_are_late() -> None:
    with late_methods():
        within = dataclasses.make_dataclass("Within", ["number"])
    after = dataclasses.make_dataclass("After", ["number"])
    assert isinstance(vars(within)["__eq__"], FunctionType) == (sys.version_info >= (3, 13))
    assert isinstance(vars(after)["__eq__"], FunctionType)
