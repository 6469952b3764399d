"""Lets the workers of pytest-xdist collect each file in turn, so that only the first one compiles it.

Every worker imports all tests. In a fresh clone, two thirds of that work go into caches: bytecode, rewritten assertions, and
the constants that Hypothesis extracts from the source. Workers that reach a file together would all miss its caches.
"""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Iterator[None]:
    """Lock a file or a folder while pytest imports it or its conftest.py."""
    if isinstance(collector, pytest.Session):  # it collects the root folder meanwhile, and would wait for its own lock
        return (yield)
    with locked(collector.path):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems() -> Iterator[None]:
    """Hold a lock while the plugin of Hypothesis extracts the constants of all imported modules."""
    with locked(Path(__file__)):
        return (yield)


@contextmanager
def locked(path: Path) -> Iterator[None]:
    """Hold an exclusive lock on a file or a folder. The kernel releases it if the worker dies."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)
