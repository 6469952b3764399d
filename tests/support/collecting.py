"""Lets the workers of pytest-xdist import test files in turn, so that only one of them fills each cache.

In a fresh clone, most of the collection goes into caches: bytecode, rewritten assertions, and the tables of Hypothesis. Workers
that need the same module at the same time would all miss its caches.
"""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager

import pytest


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Iterator[None]:
    """Hold the lock while pytest imports a test file, or the conftest.py of a folder."""
    if isinstance(collector, pytest.Session):  # it collects the root folder meanwhile, and would wait for its own lock
        return (yield)
    with locked():
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems() -> Iterator[None]:
    """Hold a lock while the plugin of Hypothesis extracts the constants of all imported modules."""
    with locked():
        return (yield)


@contextmanager
def locked() -> Iterator[None]:
    """Hold a lock that all workers share. The kernel releases it if the worker dies."""
    descriptor = os.open(__file__, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)
