"""Simulates a crash before a chosen operation on the disk or the store."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from tests.partitions.stage import Host

DISK = ("open", "append", "sync", "delete", "rename", "sync_directory")
STORE = ("write", "sync")


class Crash(Exception):
    pass


@contextmanager
def crash_before(host: Host, step: int) -> Iterator[list[str]]:
    """Raise Crash before disk or store operation number `step`, and yield the list of operations performed."""
    done: list[str] = []

    def watched(name: str, original: Any) -> Any:
        def call(*arguments: Any) -> Any:
            if len(done) == step:
                raise Crash
            done.append(name)
            return original(*arguments)

        return call

    for owner, names in ((host.disk, DISK), (host.store, STORE)):
        for name in names:
            setattr(owner, name, watched(name, getattr(owner, name)))
    try:
        yield done
    finally:
        for owner, names in ((host.disk, DISK), (host.store, STORE)):
            for name in names:
                delattr(owner, name)
