"""Divides the test files among the workers of pytest-xdist, so that each file is imported only once.

In its usual modes, every worker of xdist imports all tests. With `--dist each`, a worker runs whatever it has collected, so it
only has to ignore the files of the other workers. A checksum of its path assigns a file, which mixes the folders.
"""

import tempfile
import zlib
from pathlib import Path

import pytest


def start_workers(config: pytest.Config, count: int) -> None:
    """Set the options with which xdist starts `count` workers that divide the test files."""
    config.option.numprocesses = count
    config.option.dist = "each"
    config.option.maxworkerrestart = "0"  # a replacement would own no files; a crash fails the run
    folder = tempfile.TemporaryDirectory(prefix="shards-")
    config.add_cleanup(folder.cleanup)
    config.pluginmanager.register(Controller(Path(folder.name, "stop")))


def is_shard(workerinput: dict) -> bool:
    """Return whether the worker of xdist with this input collects only a part of the test files."""
    return workerinput.get("is_shard", False)


def pytest_configure(config: pytest.Config) -> None:
    if is_shard(getattr(config, "workerinput", {})):
        config.pluginmanager.register(Shard())


class Shard:
    """A plugin for a worker, which ignores the test files of the other workers, and stops when the stop file exists."""

    def pytest_ignore_collect(self, collection_path: Path, config: pytest.Config) -> bool | None:
        path = collection_path.relative_to(config.rootpath).as_posix()
        owner = f"gw{zlib.crc32(path.encode()) % config.workerinput['workercount']}"
        return None if collection_path.is_dir() or owner == config.workerinput["workerid"] else True

    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        if Path(item.config.workerinput["stop_file"]).exists():
            item.session.shouldfail = "stopping after the failures of other workers"


class Controller:
    """A plugin for xdist's controller, which marks the workers as shards, and checks that all their tests have run."""

    def __init__(self, stop_file: Path) -> None:
        self._stop_file = stop_file

    def pytest_configure_node(self, node) -> None:
        node.workerinput["is_shard"] = True
        node.workerinput["stop_file"] = str(self._stop_file)

    def pytest_sessionstart(self, session: pytest.Session) -> None:
        self._session = session
        self._count = 0
        self._finished_count = 0
        self._has_lost_worker = False

    def pytest_xdist_node_collection_finished(self, ids: list[str]) -> None:
        self._count += len(ids)

    def pytest_runtest_logstart(self) -> None:
        self._session.testscollected = self._count  # xdist has set the number of the last worker

    def pytest_runtest_logfinish(self) -> None:
        self._finished_count += 1
        if self._session.shouldfail:  # for `-x`: xdist's own request to stop waits behind all tests of a worker
            self._stop_file.touch()

    def pytest_testnodedown(self, error: object) -> None:
        self._has_lost_worker |= error is not None

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Fail a run that has lost tests. xdist counts no failure for a worker that dies outside a test."""
        has_no_failure = session.exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED)
        if has_no_failure and (self._has_lost_worker or self._finished_count != self._count):
            session.config.get_terminal_writer().line("\nNot all tests have run, because a worker has ended early.", red=True)
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
