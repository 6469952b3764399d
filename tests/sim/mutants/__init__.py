"""Deliberately planted bugs that the simulator or a unit test must detect (`python -m tests.sim.mutants`)."""

from .catalogue import CATALOGUE, find
from .mutant import Moved, Mutant

__all__ = ["CATALOGUE", "Moved", "Mutant", "find"]
