"""The two forms of the modules in compiled/, side by side in one process."""

import importlib
import sys
from types import ModuleType

import pytest

from quorumlog import compiled
from quorumlog.compiled import errors
from tests.support.machine import skip_or_fail

SOURCES = "sources_of_compiled"
sys.modules[SOURCES] = ModuleType(SOURCES)
sys.modules[SOURCES].__path__ = [compiled.FOLDER]
sys.modules[f"{SOURCES}.errors"] = errors


def source(name):
    return importlib.import_module(f"{SOURCES}.{name}")


def build(name):
    if not compiled.is_compiled():
        skip_or_fail("the present sources of compiled/ have no build (`make setup` needs a C compiler for it)")
    return importlib.import_module(f"quorumlog.compiled.{name}")


both_forms = pytest.mark.parametrize("form", [source, build])
